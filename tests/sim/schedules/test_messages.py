"""What `status` and the hook verdict-changed say about a fault, a move and a repair."""

from __future__ import annotations

import contextlib
import logging
from collections.abc import Callable, Iterator
from typing import Any

import pytest

from sim.build import check
from sim.cluster import UNITS, cluster, reconfigure
from sim.machine.host import Host
from sim.readiness import dangers
from sim.world import World
from vyos_agent.core.events import Forced
from vyos_agent.core.model import Keyring
from vyos_agent.daemon.host import verdict_hook
from vyos_api.agent.control_protocol import ClusterStatus
from vyos_api.states import Force, HookEvent, Reason

SENT_MS = 15_000
"""Long enough for a changed verdict to settle, and to be sent."""
QUIET_MS = 150_000
"""Long enough for a backoff to end, and for a message about that."""
NEW_SECRET = Keyring(1, {1: bytes(32)})
Start = Callable[..., World]


@pytest.fixture
def start() -> Iterator[Start]:
    """Return a function that starts a healthy cluster whose members have the hook. r1 is the owner."""
    with contextlib.ExitStack() as worlds:

        def start(members: tuple[str, ...] = ("r1", "r2"), **settings: Any) -> World:
            world = worlds.enter_context(contextlib.closing(cluster(members, check=False, settle=False, **settings)))
            for host in world.hosts.values():
                host.hooks_ms = {HookEvent.VERDICT_CHANGED: 10, HookEvent.ACQUIRE: 10}
            world.run(20_000)
            assert world.owners() == {"r1"}
            return world

        yield start


def sent(world: World, name: str) -> list[tuple[str, bool]]:
    """Return the text of each message of a member since the last call, and whether it was marked as healthy."""
    host = world.hosts[name]
    messages = [(facts["VYOS_CLUSTER_VERDICT"], facts["VYOS_CLUSTER_HEALTHY"] == "1") for facts in host.messages]
    host.messages.clear()
    return messages


def moves_in(text: str) -> set[Reason]:
    """Return the reasons that a message gives for a move. That is its second sentence."""
    _, _, move = text.partition(". ")
    return {reason for reason in Reason if f"({reason})" in move}


def status(world: World, name: str) -> ClusterStatus:
    agent = world.hosts[name].agent
    assert agent is not None
    return agent.status().clusters[0]


def crash_service(world: World) -> None:
    world.hosts["r1"].systemd.fails.add(UNITS[0])
    world.hosts["r1"].systemd.crash(UNITS[0])


@pytest.mark.rule("MOVE-17")
def test_owner_gives_no_all_clear_until_the_blamed_standby_is_tested(start: Start) -> None:
    world = start(units=UNITS)
    crash_service(world)
    world.run(QUIET_MS)
    assert world.owners() == {"r2"}
    assert dangers(world, "r1") == {"ServiceFailed"}
    assert dangers(world, "r2") == {"StandbyUnhealthy"}
    assert [is_healthy for _, is_healthy in sent(world, "r2")] == [False]
    text, _ = sent(world, "r1")[-1]
    assert UNITS[0] in text
    assert "vyos-cluster force active" in text

    world.hosts["r1"].systemd.fails.clear()
    world.hosts["r1"].feed(Forced(Force.ACTIVE))
    world.run(QUIET_MS)
    for name in world.hosts:
        assert dangers(world, name) == set()
        assert [is_healthy for _, is_healthy in sent(world, name)] == [True]


def test_dead_owner_and_dead_standby_send_different_messages(start: Start, caplog: pytest.LogCaptureFixture) -> None:
    """Both end with r2 as the owner and r1 down. Only the first is a move, and its repair is none."""
    world = start()
    caplog.set_level(logging.INFO, verdict_hook.__name__)
    verdict_hook.logger.addHandler(caplog.handler)  # the simulator keeps the daemons' lines from the root logger
    messages = []
    try:
        for change in [world.hosts["r1"].power_off, world.hosts["r1"].start] * 2:
            change()
            world.run(QUIET_MS)
            messages += sent(world, "r2")
    finally:
        verdict_hook.logger.removeHandler(caplog.handler)

    assert [is_healthy for _, is_healthy in messages] == [False, True, False, True]
    assert [moves_in(text) for text, _ in messages] == [{Reason.PEER_DEAD}, set(), set(), set()]
    assert all(text in caplog.text for text, _ in messages)


MOVES: dict[Reason, Callable[[World], object]] = {
    Reason.HANDOVER_REQUESTED: lambda world: world.hosts["r2"].feed(Forced(Force.ACTIVE)),
    Reason.CHECK_FAILED: lambda world: world.hosts["r1"].check("g", "web", passes=False),
}


@pytest.mark.parametrize("reason", MOVES)
def test_both_members_send_the_reason_of_a_move_once(start: Start, reason: Reason) -> None:
    world = start(checks=[check()])
    MOVES[reason](world)
    world.run(QUIET_MS)
    for name in world.hosts:
        ((text, is_healthy),) = sent(world, name)
        assert moves_in(text) == {reason}
        assert is_healthy == (reason is Reason.HANDOVER_REQUESTED)


def test_third_member_names_the_previous_owner_but_guesses_no_reason(start: Start) -> None:
    world = start(("r1", "r2", "r3"))
    world.hosts["r2"].feed(Forced(Force.ACTIVE))
    world.run(SENT_MS)
    ((text, _),) = sent(world, "r3")
    assert "r1" in text.partition(". ")[2]
    assert moves_in(text) == set()


def test_move_is_repeated_until_a_message_is_delivered(start: Start) -> None:
    world = start()
    world.hosts["r2"].is_webhook_down = True
    world.hosts["r1"].power_off()
    world.run(2 * SENT_MS)
    world.hosts["r2"].is_webhook_down = False
    world.hosts["r1"].start()
    world.run(QUIET_MS)
    ((text, is_healthy),) = sent(world, "r2")
    assert is_healthy
    assert moves_in(text) == {Reason.PEER_DEAD}


def test_secret_on_one_member_is_shown_at_once_and_sent_late(start: Start) -> None:
    world = start(keepalive_ms=5_000, dead_ms=20_000)  # few frames make ten minutes quick to simulate
    reconfigure(world, "r2", keyring=NEW_SECRET, generation=1)
    world.run(595_000)
    assert [notice.state for notice in status(world, "r2").notices] == ["EditPending"]
    assert status(world, "r2").problems == ()
    assert sent(world, "r2") == []

    world.run(QUIET_MS)
    ((text, is_healthy),) = sent(world, "r2")
    assert "secret" in text
    assert is_healthy
    assert dangers(world, "r1") == dangers(world, "r2") == set()

    reconfigure(world, "r1", keyring=NEW_SECRET, generation=1)
    world.run(QUIET_MS)
    assert status(world, "r2").notices == ()
    ((text, _),) = sent(world, "r2")
    assert "secret" not in text
    assert sent(world, "r1") == []


def test_slow_acquire_is_shown_but_not_sent(start: Start) -> None:
    world = start()
    world.hosts["r2"].hooks_ms[HookEvent.ACQUIRE] = 100_000
    world.hosts["r2"].feed(Forced(Force.ACTIVE))
    world.run(25_000)
    assert status(world, "r2").notices == ()
    assert len(sent(world, "r2")) == 1  # the move

    world.run(10_000)
    assert [(notice.kind, notice.name) for notice in status(world, "r2").notices] == [("Hook", "acquire")]
    assert status(world, "r2").problems == ()
    assert dangers(world, "r2") == set()

    world.run(QUIET_MS)
    assert status(world, "r2").notices == ()
    assert sent(world, "r2") == []


def test_crashed_daemon_is_not_reported_like_a_stopped_one(start: Start) -> None:
    def message_after(end: Callable[[Host], None]) -> str:
        world = start(guarded=True)
        end(world.hosts["r1"])
        world.run(SENT_MS)
        ((text, _),) = sent(world, "r2")
        assert moves_in(text) & {Reason.PEER_LEFT, Reason.LEAVING}
        return text

    assert message_after(Host.kill).count("crashed") == 2  # in the verdict, and as the cause of the move
    assert "crashed" not in message_after(Host.terminate)


def test_loss_of_a_faulty_third_member_does_not_read_like_its_repair(start: Start) -> None:
    world = start(("r1", "r2", "r3"), checks=[check()])
    world.hosts["r3"].check("g", "web", passes=False)
    world.run(SENT_MS)
    world.hosts["r3"].power_off()
    world.run(2 * SENT_MS)
    assert [("r3" in text, is_healthy) for text, is_healthy in sent(world, "r1")] == [(True, False), (True, True)]


def test_outage_during_maintenance_is_sent_as_promptly_as_any_other(start: Start) -> None:
    world = start(maintenance=["r2"])
    world.run(QUIET_MS)
    assert len(sent(world, "r2")) == 1
    world.hosts["r1"].power_off()
    world.run(2 * SENT_MS)
    ((text, is_healthy),) = sent(world, "r2")
    assert "r1" in text
    assert not is_healthy
