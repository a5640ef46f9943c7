"""Which frames are believed, with replays, restarts, floods and cloned machines (docs/protocol.md section 6)."""

from __future__ import annotations

import pytest

from sim.cluster import D, K, cluster, moves, reasons, transcript
from sim.network import Recorded
from sim.schedules import sampled
from vyos_agent.core.model import Drop
from vyos_api.states import Reason


def _replay(world: object, tape: list[Recorded], target: str, gap_ms: int, interface: str | None = None) -> None:
    from sim.world import World

    assert isinstance(world, World)
    for i, frame in enumerate(tape):
        world.deliver(target, interface or frame.interface, frame.data, 1 + i * gap_ms)


def test_frame_from_before_its_death_does_not_revive_a_member() -> None:
    """A member is believed again only if it acknowledges a frame that was sent within the last dead interval, and
    after the receiver stopped believing it. Two mutants each remove one of these conditions.
    """
    world = cluster("ab")
    world.network.cut = {("a", "b")}
    world.recalculate()
    begun = world.now
    world.run(D + K)
    world.hosts["a"].power_off()
    ended = next(at for at, who, _ in moves(world) if who == "b")
    late = [r for r in world.network.tape if r.source == "a" and begun <= r.at_ms < ended]
    world.heal()
    _replay(world, late, "b", 1)
    world.run(len(late) + 20)
    node = world.hosts["b"].node
    assert node is not None
    assert node.report().peers[0].state == "Dead", transcript(world)
    assert node.drops[Drop.UNPROVED] >= len(late) // 2


@pytest.mark.threat("LAN-12")
def test_withheld_frame_released_after_the_dead_interval_proves_nothing() -> None:
    """An acknowledgement that is older than a dead interval proves nothing: docs/protocol.md [BELIEF-12]."""
    world = cluster("ab")
    begun = world.now
    world.network.cut = {("a", "b")}
    world.recalculate()
    world.run(D + 4 * K)  # b no longer believes a; a continues to acknowledge b
    withheld = [r for r in world.network.tape if r.source == "a" and r.at_ms > begun + D + K]
    world.hosts["a"].power_off()
    world.heal()
    world.run(D + K)
    assert withheld
    _replay(world, withheld, "b", 3)
    world.run(len(withheld) * 3 + 5)
    node = world.hosts["b"].node
    assert node is not None
    assert node.report().peers[0].state == "Dead", transcript(world)


@pytest.mark.threat("LAN-12")
def test_withheld_frames_delay_a_takeover_by_at_most_one_dead_interval() -> None:
    """An attacker withholds frames and releases them within a dead interval: docs/protocol.md [BELIEF-12]."""
    world = cluster("abc")
    world.cut = {("a", "b")}  # c reports that a is alive
    begun = world.now
    world.run(6 * D)
    withheld = [r for r in world.network.tape if r.source == "a" and r.at_ms > begun]
    since = world.now
    world.hosts["a"].power_off()
    world.heal()
    _replay(world, withheld, "b", D - 10)
    world.run(6 * D)
    assert world.holders() == {"b"}, transcript(world)
    assert world.without_holder_ms(since) <= 2 * D + K


@pytest.mark.parametrize("members", ["ab", "abcd", "abcdefgh"])
def test_members_that_start_together_believe_each_other_after_three_messages(members: str) -> None:
    """Unproved frames must be answered at once. Otherwise no member would ever believe another: docs/protocol.md
    [BELIEF-1] [BELIEF-5].
    """
    world = cluster(members, keepalive_ms=1_000, dead_ms=5_000, init_dead_ms=30_000, settle=False)
    world.run(3 * 1_000)
    assert world.owners() == world.holders() == {"a"}, transcript(world)
    assert all(r[2] is Reason.FIRST_CLAIM for r in moves(world))
    first = next(at for at, _, _ in moves(world))
    assert first < 1_000 + 500, "all members are believed long before the second keepalive"


@pytest.mark.threat("LAN-6")
@pytest.mark.parametrize("lives", [3, 12])
def test_flood_of_old_incarnations_does_not_hide_the_current_one(lives: int) -> None:
    """An attacker replays frames of many earlier incarnations: docs/protocol.md [BELIEF-6]."""
    world = cluster("ab", init_dead_ms=60_000)
    for _ in range(lives):
        for name in "ab":
            world.hosts[name].power_off()
            world.hosts[name].start()
            world.run(K)
    tape = list(world.network.tape)
    world.partition("a", "b")
    for name in "ab":
        world.hosts[name].power_off()
        world.hosts[name].start()
    for name, other in ("ab", "ba"):
        old = [r for r in tape if r.source == other]
        _replay(world, (old * (5_000 // len(old) + 1))[:5_000], name, 1)
    world.run(1_000)  # each has received every earlier incarnation of the other, but not the current one
    world.heal()
    world.run(2 * K)
    for host in world.hosts.values():
        assert host.node is not None
        assert host.node.report().peers[0].state == "Alive", transcript(world)


def test_unproved_frames_are_answered_at_most_once_in_10_ms() -> None:
    """Replayed frames must not make a member send without limit: docs/protocol.md [BELIEF-5]."""
    world = cluster("ab", init_dead_ms=D)
    tape = [r for r in world.network.tape if r.source == "a"]
    world.hosts["a"].power_off()
    world.hosts["a"].start()
    world.run(2 * D)
    world.hosts["a"].power_off()
    world.run(2 * D)
    before = world.network.frames["b"]
    for i in range(1_000):
        world.deliver("b", "eth0", tape[i % len(tape)].data, i)
    world.run(1_000)
    answers = world.network.frames["b"] - before
    assert 50 <= answers <= 1_000 // 10 + 1_000 // K + 2


def test_copied_frame_can_make_another_link_look_healthy() -> None:
    """An attacker copies a frame from eth0 to eth1: docs/protocol.md [LIFE-5]."""
    world = cluster("ab", interfaces=("eth0", "eth1"))
    # An attacker copies what b sends on eth0 to a's eth1. Member a receives nothing from b directly.
    world.network.cut_on |= {("b", "a", "eth0"), ("b", "a", "eth1")}
    world.recalculate()
    since = world.now
    carried = 0
    for step in range(80):
        if step == 70:
            world.hosts["a"].kernel.set_carrier("eth0", up=False)  # the link of the shared address
        world.run(K // 10)
        newest = [r for r in list(world.network.tape)[-12:] if r.source == "b" and r.at_ms > carried]
        carried = world.now
        _replay(world, [r for r in newest if r.interface == "eth0"], "a", 1, "eth1")
    assert Reason.LINK_LOST not in reasons(world, "a", since), transcript(world)


@pytest.mark.threat("LAN-3")
@pytest.mark.parametrize("rate_ms", sampled([50, 3]))
def test_replayed_frames_change_no_decision_and_delay_it_by_at_most_one_dead_interval(rate_ms: int) -> None:
    """With replayed frames the cluster makes the same decisions as without: docs/protocol.md [BELIEF-11]."""

    def run(*, replayed: bool) -> tuple[list[tuple[int, str, Reason]], set[str]]:
        world = cluster("abc", interfaces=("eth0", "eth1"), seed=5)
        for step, wait_ms in enumerate((D, 2 * D, 2 * D, 3 * D)):
            if replayed:
                world.network.replay(wait_ms // rate_ms, rate_ms, "abc")
            match step:
                case 0:
                    world.hosts["a"].power_off()
                case 1:
                    world.hosts["a"].start()
                case 2:
                    world.hosts["b"].kill()
                case _:
                    world.hosts["b"].start()
            world.run(wait_ms)
        return moves(world), world.holders()

    plain, holders = run(replayed=False)
    under_replay, same = run(replayed=True)
    assert holders == same
    assert [(who, why) for _, who, why in plain] == [(who, why) for _, who, why in under_replay]
    assert all(abs(x[0] - y[0]) <= D for x, y in zip(plain, under_replay, strict=True))


def test_rolled_back_machine_restarts_with_a_new_incarnation() -> None:
    """The machine receives an acknowledgement of a frame that it never sent: docs/protocol.md [BELIEF-7]."""
    world = cluster("abc")
    saved = world.hosts["b"].snapshot()
    assert saved is not None
    world.run(4 * D)
    world.hosts["b"].roll_back(saved)
    life = world.hosts["b"].life
    world.run(2 * D)
    assert world.hosts["b"].life > life, "it started a new incarnation"
    assert world.hosts["b"].node is not None
    assert world.holders() == {"a"}
    assert len(moves(world)) == 1, transcript(world)


@pytest.mark.rule("ELECT-3")
@pytest.mark.parametrize("owner_dies", [False, True])
def test_restart_of_the_relaying_member_neither_causes_nor_delays_a_takeover(owner_dies: bool) -> None:
    """b knows the owner a only through c, which hears a again only some time after its restart."""
    world = cluster("abc")
    world.cut = {("a", "b"), ("b", "a")}
    world.hosts["b"].power_off()
    world.hosts["b"].start()
    world.run(2 * D)
    world.cut = {("a", "b"), ("b", "a"), ("a", "c")}
    world.hosts["c"].power_off()
    world.hosts["c"].start()
    if owner_dies:
        world.hosts["a"].power_off()
    world.run(K)
    world.cut = {("a", "b"), ("b", "a")}
    world.run(D - K)
    assert world.owners() == ({"b"} if owner_dies else {"a"}), transcript(world)


def test_restart_with_a_one_way_connection_needs_a_third_member() -> None:
    """A restarted member cannot believe a member that does not hear it: docs/protocol.md section 24."""
    world = cluster("abc")
    world.cut = {("b", "a")}
    world.hosts["b"].power_off()
    world.run(D + K)
    world.hosts["b"].start()
    world.run(6 * D)
    assert world.owners() == {"a"}, transcript(world)
    assert len(moves(world)) == 1
