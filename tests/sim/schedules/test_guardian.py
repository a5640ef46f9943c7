"""The guardian releases what a killed or frozen daemon holds (docs/protocol.md, section 28)."""

from __future__ import annotations

import pytest

from sim.build import SHARED, group
from sim.cluster import D, K, cluster, moves, reasons, transcript
from sim.machine.kernel import LATE_MS
from sim.schedules import sampled
from vyos_agent.core.events import Forced, LinkChanged
from vyos_api.agent.node_config import Address
from vyos_api.states import Force, Quorum, Reason, State

MOVE_MS = 50
"""The longest time without a holder that the guardian may cause."""
INTERVALS = [(1_000, 3_000), (100, 300), (10, 30), (500, 3_000), (5_000, 20_000)]


@pytest.mark.rule("GUARD-1")
@pytest.mark.parametrize(("keepalive_ms", "dead_ms"), INTERVALS)
@pytest.mark.parametrize("seed", sampled(range(2)))
def test_takeover_from_a_killed_daemon_takes_milliseconds(keepalive_ms: int, dead_ms: int, seed: int) -> None:
    world = cluster("abc", guarded=True, seed=seed, keepalive_ms=keepalive_ms, dead_ms=dead_ms, init_dead_ms=dead_ms)
    world.run(seed * keepalive_ms // 5)
    since = world.now
    world.hosts["a"].kill()
    world.run(2 * dead_ms)
    assert world.holders() == {"b"}, transcript(world)
    assert world.overlap_ms(since) == 0, transcript(world)
    assert world.without_holder_ms(since) <= MOVE_MS
    ((_, owner, reason),) = moves(world, since)
    assert owner == "b"
    assert reason in (Reason.PEER_LEFT, Reason.PEER_RELEASED), "b may hear from c first that a no longer owns the group"
    world.hosts["a"].start()
    world.run(3 * dead_ms)
    assert world.holders() == world.owners() == {"b"}
    assert world.overlap_ms(since) == 0


@pytest.mark.rule("GUARD-5")
@pytest.mark.rule("GUARD-6")
@pytest.mark.parametrize(("keepalive_ms", "dead_ms"), INTERVALS)
@pytest.mark.parametrize("seed", sampled(range(2)))
def test_group_of_a_frozen_daemon_moves_before_the_dead_interval(keepalive_ms: int, dead_ms: int, seed: int) -> None:
    world = cluster("abc", guarded=True, seed=seed, keepalive_ms=keepalive_ms, dead_ms=dead_ms, init_dead_ms=dead_ms)
    world.netlink_ms = (0, 1)
    world.run(seed * keepalive_ms // 5)
    since = world.now
    world.hosts["a"].freeze()
    world.run(dead_ms // 2 + MOVE_MS)
    assert world.holders() == {"b"}, transcript(world)
    assert world.without_holder_ms(since) <= MOVE_MS
    world.run(seed * dead_ms)
    world.hosts["a"].thaw()
    world.run(3 * dead_ms)
    assert world.holders() == world.owners() == {"b"}, transcript(world)
    assert world.overlap_ms(since) == 0, transcript(world)
    assert Reason.SLEPT in reasons(world, "a", since)
    world.hosts["b"].kill()
    world.run(MOVE_MS)
    assert world.holders() == {"a"}, transcript(world)


@pytest.mark.rule("GUARD-5")
@pytest.mark.parametrize(("keepalive_ms", "dead_ms"), INTERVALS)
def test_guardian_never_acts_while_the_daemon_runs(keepalive_ms: int, dead_ms: int) -> None:
    """The lease of the owner ends because no link accepts its frames: docs/protocol.md [LEASE-9]."""
    world = cluster("ab", guarded=True, keepalive_ms=keepalive_ms, dead_ms=dead_ms, init_dead_ms=dead_ms)
    owner = world.hosts["a"].guardian
    assert owner is not None
    world.run(3 * dead_ms)
    world.links_without_carrier.add(("a", "eth0"))
    world.recalculate()
    world.run(4 * dead_ms)
    world.links_without_carrier.clear()
    world.recalculate()
    world.run(4 * dead_ms)
    assert owner.count == 0, transcript(world)


@pytest.mark.rule("GUARD-1")
@pytest.mark.parametrize("steps", range(6))
@pytest.mark.parametrize("frozen", [False, True])
@pytest.mark.parametrize("seed", sampled(range(2)))
def test_no_second_holder_if_the_guardian_dies_at_any_step(steps: int, frozen: bool, seed: int) -> None:
    world = cluster("abc", guarded=True, seed=seed, keepalive_ms=K, dead_ms=D, units=("ssh.service",))
    host = world.hosts["a"]
    assert host.guardian is not None
    host.guardian.steps_left = steps
    since = world.now
    host.freeze() if frozen else host.kill()
    world.run(2 * D)
    assert world.holders() == {"b"}, transcript(world)
    host.thaw() if frozen else host.start()
    world.run(4 * D)
    assert world.overlap_ms(since) == 0, transcript(world)
    assert world.holders() == world.owners() == {"b"}, transcript(world)


@pytest.mark.rule("GUARD-6")
@pytest.mark.parametrize("after_ms", [*range(8), 25, 45])
@pytest.mark.parametrize("seed", sampled(range(2)))
def test_daemon_that_continues_while_its_guardian_releases(after_ms: int, seed: int) -> None:
    """The daemon's next frames are older than the leave frame, and its pending additions are undone."""
    world = cluster("abc", guarded=True, seed=seed, keepalive_ms=10, dead_ms=30, init_dead_ms=100, delay_ms=(0, 1))
    world.netlink_ms = (0, 2)
    since = world.now
    host = world.hosts["a"]
    assert host.guardian is not None
    host.freeze()
    while not host.guardian.count:
        world.run(1)
    world.run(after_ms)
    host.thaw()
    world.run(500)
    assert len(world.holders()) == 1, transcript(world)
    assert world.owners() == world.holders()
    assert world.overlap_ms(since) == 0, transcript(world)
    assert not world.history.facts["RolledBack"], "it must know the sequence of the leave frame"


@pytest.mark.rule("GUARD-6")
def test_daemon_that_continues_after_its_release_holds_nothing() -> None:
    """The daemon's lease has not ended, and the daemon was not late by the rules of docs/protocol.md, section 15."""
    world = cluster("abc", guarded=True, keepalive_ms=1_000, dead_ms=20_000, delay_ms=(20, 20))
    since = world.now
    world.hosts["a"].freeze()
    world.cut = {("b", "a"), ("c", "a")}
    world.run(12_000)
    assert world.holders() == {"b"}
    world.heal()
    world.hosts["a"].thaw()
    world.run(20_000)
    assert world.overlap_ms(since) == 0, transcript(world)
    assert world.holders() == {"b"}


@pytest.mark.rule("GUARD-4")
def test_addresses_stay_if_no_other_member_can_take_over() -> None:
    other = Address("192.168.0.124", 24, "eth0")
    world = cluster(
        "ab", guarded=True, dead_ms=10_000, groups=[group("g"), group("h", address=other, maintenance=("b",))]
    )
    assert world.holders(SHARED) == world.holders(other) == {"a"}
    since = world.now
    world.hosts["a"].kill()
    world.run(500)
    assert world.holders(SHARED) == {"b"}
    assert world.holders(other) == {"a"}
    world.hosts["a"].start()
    world.run(30_000)
    assert world.without_holder_ms(since, other) == 0, transcript(world)
    assert world.overlap_ms(since) == 0


@pytest.mark.rule("GUARD-4")
def test_guardian_knows_of_a_new_candidate_before_the_next_heartbeat() -> None:
    world = cluster("ab", guarded=True, keepalive_ms=5_000, dead_ms=20_000, init_dead_ms=20_000)
    world.hosts["b"].feed(LinkChanged("eth0", up=False, carries=True))
    world.run(100)
    owner = world.hosts["a"]
    while owner.node is not None and owner.node.deadline < owner.now + 4_000:  # until it has just sent a heartbeat
        world.run(100)
    world.hosts["b"].feed(LinkChanged("eth0", up=True))
    world.run(100)
    world.hosts["a"].kill()
    world.run(500)
    assert world.holders() == {"b"}, transcript(world)


@pytest.mark.rule("GUARD-4")
def test_restarted_single_member_adopts_its_addresses() -> None:
    world = cluster("ab", guarded=True, dead_ms=10_000)
    world.hosts["b"].power_off()
    world.run(15_000)
    since = world.now
    world.hosts["a"].kill()
    world.run(1_000)
    world.hosts["a"].start()
    world.run(30_000)
    assert world.without_holder_ms(since) == 0, transcript(world)


@pytest.mark.rule("GUARD-4")
@pytest.mark.parametrize(("members", "released"), [("ab", False), ("abc", True)])
def test_guardian_releases_only_if_the_other_members_have_a_quorum(members: str, released: bool) -> None:
    world = cluster(members, guarded=True, dead_ms=10_000, quorum=Quorum.WITNESS)
    world.run(60_000)
    assert world.holders() == {"a"}
    since = world.now
    world.hosts["a"].kill()
    world.run(500)
    assert world.holders() == ({"b"} if released else {"a"}), transcript(world)
    world.hosts["a"].start()
    world.run(60_000)
    assert world.overlap_ms(since) == 0
    assert len(world.holders()) == 1


def test_overlap_after_a_kill_during_a_handover_is_short() -> None:
    """Without a guardian, the addresses of a killed old owner stay for 1 s plus the delay of the kernel."""
    for seed in range(10):
        world = cluster("ab", guarded=True, seed=seed)
        since = world.now
        world.hosts["a"].feed(Forced(Force.STANDBY))
        while world.history.states["g"].get("a") is not State.GIVING:
            world.run(1)
        world.run(seed)
        world.hosts["a"].kill()
        world.run(3 * D)
        assert world.holders() == {"b"}, transcript(world)
        assert world.overlap_ms(since) <= MOVE_MS < LATE_MS
        assert world.without_holder_ms(since) <= MOVE_MS


@pytest.mark.threat("LAN-4")
def test_replayed_leave_frame_does_not_affect_the_next_incarnation() -> None:
    world = cluster("ab", guarded=True)
    world.tape = []
    world.hosts["a"].kill()
    world.run(D)
    recorded = {data for source, _, data in world.tape if source == "a"}
    assert len(recorded) == 1, "the three copies must be one frame"
    world.hosts["a"].start()
    world.run(D)
    world.hosts["b"].kill()
    world.run(100)
    world.hosts["b"].start()
    world.run(2 * D)
    assert world.holders() == {"a"}
    since = world.now
    for i in range(100):
        world.deliver("b", "eth0", recorded.copy().pop(), i * K // 10)
    world.run(4 * D)
    assert moves(world, since) == [], transcript(world)
    assert world.without_holder_ms(since) == 0
