"""Handovers with faults, and with every reason for a move (docs/protocol.md sections 11 and 12)."""

from __future__ import annotations

import msgspec
import pytest

from sim.build import SHARED, group
from sim.cluster import MOTIVES, UNITS, VALIDITY_MS, D, K, cluster, hand_over, moves, reasons, reconfigure, transcript
from sim.golden import SECOND
from sim.machine.kernel import LATE_MS
from sim.schedules import sampled
from vyos_agent.core.events import Forced
from vyos_api.agent.node_config import Address
from vyos_api.states import Fence, Force, Reason, State

pytestmark = pytest.mark.essential


@pytest.mark.rule("HAND-13")
@pytest.mark.parametrize("reason", MOTIVES)
@pytest.mark.parametrize("seed", sampled(range(4)))
def test_every_planned_move_is_a_handover_with_one_claim(reason: str, seed: int) -> None:
    """Every planned move is a handover with one claim: docs/protocol.md [HAND-1] [HAND-13]."""
    world = cluster("abc", units=UNITS, monitors=("192.0.2.1",), seed=seed)
    since = world.now
    hand_over(world, reason)
    world.run(4 * K + 400)
    assert world.holders() == world.owners() == world.serving() == {"b"}, transcript(world)
    assert world.without_holder_ms(since) == 0
    assert world.overlap_ms(since) <= 2 + 5 + 20 + 6 + 5
    assert [who for _, who, _ in moves(world, since)] == ["b"]
    states = [d.after for at, d in world.hosts["a"].decisions if at >= since]
    assert states[:2] == [State.ASKING, State.GIVING], transcript(world)
    assert MOTIVES[reason] in reasons(world, "a", since)


@pytest.mark.parametrize("netlink_ms", [30, 100, 300])
def test_the_target_claims_when_its_kernel_holds_the_addresses(netlink_ms: int) -> None:
    """The target claims the group only when its kernel holds the addresses, because the old owner removes them 20 ms
    after the claim. A busy kernel may take longer to add them.
    """
    world = cluster("ab", units=UNITS)
    world.hosts["b"].netlink_ms = (netlink_ms, netlink_ms)
    world.hosts["b"].netlink_bounds_ms.append(netlink_ms)
    since = world.now
    hand_over(world, "force standby")
    world.run(D)
    assert world.holders() == world.owners() == {"b"}, transcript(world)
    assert world.without_holder_ms(since) == 0, transcript(world)


@pytest.mark.rule("HAND-22")
@pytest.mark.parametrize(("fence", "netlink_ms"), [(Fence.LIFETIME, 600), (Fence.NONE, 900)])
def test_large_group_gets_more_time_for_its_addresses(fence: Fence, netlink_ms: int) -> None:
    addresses = (SHARED, *(Address(f"10.0.{n}.1", 24, "eth0") for n in range(63)))
    large = msgspec.structs.replace(group(), addresses=addresses)
    world = cluster("ab", groups=[large], keepalive_ms=100, fence=fence, guarded=True)
    world.hosts["b"].netlink_ms = (netlink_ms, netlink_ms)
    world.hosts["b"].netlink_bounds_ms.append(netlink_ms)
    since = world.now
    hand_over(world, "force standby")
    world.run(D)
    assert world.holders() == world.owners() == {"b"}, transcript(world)
    assert world.without_holder_ms(since) == 0, transcript(world)


@pytest.mark.rule("HAND-8")
def test_old_owner_does_not_wait_for_an_address_that_the_target_must_not_add_yet() -> None:
    """The new address waits for member c, which does not have the configuration yet ([SKEW-2])."""
    world = cluster("abc")
    shared = group(members="abc")
    more = msgspec.structs.replace(shared, addresses=(*shared.addresses, SECOND))
    since = world.now
    for name in "ab":
        reconfigure(world, name, groups=(more,))
    world.run(K + 20)
    hand_over(world, "force standby")
    world.run(D)
    assert world.holders() == {"b"}, transcript(world)
    assert world.overlap_ms(since) <= 2 + 5 + 20 + 6 + 5


@pytest.mark.rule("SKEW-2")
def test_target_adds_a_new_address_that_the_old_owner_has() -> None:
    """Member c does not get the configuration. a has waited long enough for it, but b gets it much later than a."""
    world = cluster("abc")
    more = (msgspec.structs.replace(group(members="abc"), addresses=(SHARED, SECOND)),)
    world.run(reconfigure(world, "a", groups=more).init_dead_ms + K)
    reconfigure(world, "b", groups=more)
    world.run(K + 20)
    since = world.now
    hand_over(world, "force standby")
    world.run(D)
    assert (world.holders(SECOND), world.without_holder_ms(since, SECOND)) == ({"b"}, 0), transcript(world)


def test_outdated_go_is_ignored() -> None:
    """GO counts only if it acknowledges a recent frame of the target: docs/protocol.md [HAND-6]."""
    world = cluster("ab", interfaces=("eth0", "eth1"), dead_ms=20_000, delay_ms=(5, 5))
    since = world.now
    hand_over(world, "force standby")
    while world.history.states["g"]["a"] is not State.GIVING:
        world.run(1)
        assert world.now < since + D, transcript(world)
    world.run(22)
    # The target loses its link before GO arrives, so that it cannot hold the addresses, and receives nothing
    # afterwards.
    world.hosts["b"].kernel.set_carrier("eth0", up=False)
    world.run(4)
    world.cut = {("a", "b"), ("b", "a")}
    world.run(VALIDITY_MS + 200)
    world.hosts["b"].kernel.set_carrier("eth0", up=True)
    world.run(5_000)
    assert "b" not in world.owners(), transcript(world)
    assert world.holders() == {"a"}


@pytest.mark.parametrize("after_ms", sampled([0, 2, 5, 12, 22, 24, 26, 28, 32, 45]))
def test_killed_old_owner_leaves_its_address_for_at_most_2100_ms(after_ms: int) -> None:
    """Two members can hold the address for 1 s plus the kernel's lateness: docs/protocol.md [HAND-5] [LEASE-8]."""
    world = cluster("ab", keepalive_ms=1_000, dead_ms=10_000)
    since = world.now
    hand_over(world, "force standby")
    world.run(after_ms)
    world.hosts["a"].kill()
    world.run(3 * 10_000)
    assert world.holders() == {"b"}, transcript(world)
    assert world.overlap_ms(since) <= 1_000 + LATE_MS + 5


def test_services_start_after_the_claim_without_a_second_holder() -> None:
    """Slow services must not make two members answer ARP requests: docs/protocol.md [HAND-7]."""
    world = cluster("ab", units=UNITS)
    for host in world.hosts.values():
        host.systemd.job_ms = (800, 800)
    since = world.now
    hand_over(world, "force standby")
    while "b" not in world.owners():
        world.run(1)
        assert world.now < since + D, transcript(world)
    assert world.serving() == set(), "the services stopped before GO, and started after the claim"
    world.run(5_000)
    assert world.holders() == world.serving() == {"b"}, transcript(world)
    assert world.overlap_ms(since) <= 2 + 5 + 20 + 6 + 5
    assert world.without_holder_ms(since) == 0


def test_taking_a_group_back_skips_an_epoch() -> None:
    """GO is lost, and the group is then given to another member: docs/protocol.md [HAND-10]."""
    world = cluster("abc")
    epoch = world.hosts["a"].disk["g"]
    since = world.now
    hand_over(world, "force standby")
    while world.history.states["g"]["a"] is not State.GIVING and world.now < since + D:
        world.run(1)
    assert world.history.states["g"]["a"] is State.GIVING, transcript(world)
    world.hosts["b"].power_off()
    world.run(3 * D)
    assert Reason.TAKEN_BACK in reasons(world, "a", since), transcript(world)
    assert world.hosts["a"].disk["g"] >= epoch + 2
    assert world.without_holder_ms(since) == 0
    assert len(world.holders()) == 1


STUCK_MS = 35_000
"""A unit has 30 s to stop, and 5 s more after it was killed."""


def test_failed_stop_of_services_cancels_a_soft_move() -> None:
    """The owner's services do not stop: docs/protocol.md [SERVICE-3]."""
    world = cluster("ab", units=UNITS)
    world.hosts["a"].systemd.stuck.add(UNITS[0])
    since = world.now
    hand_over(world, "force standby")
    world.run(STUCK_MS + D)
    assert world.owners() == world.holders() == {"a"}, transcript(world)
    assert world.serving() == {"a"}
    assert world.without_holder_ms(since) == 0


def test_failed_stop_of_services_on_shutdown_hands_over_only_addresses() -> None:
    """The target starts services only when the old owner has stopped them or is dead: docs/protocol.md [SERVICE-3]."""
    world = cluster("ab", units=UNITS)
    world.hosts["a"].systemd.stuck.add(UNITS[0])
    since = world.now
    hand_over(world, "maintenance")
    world.run(STUCK_MS - D)
    world.quiet.may_move(None)  # the invariants expect a handover to end sooner
    world.run(2 * D)
    assert world.holders() == {"b"}, transcript(world)
    assert world.serving() == {"a"}, "the services run only where they do not stop"
    world.hosts["a"].systemd.stuck.clear()
    world.run(30_000 + D)  # the daemon looks again after its backoff
    assert world.serving() == {"b"}, transcript(world)
    assert world.without_holder_ms(since) == 0


@pytest.mark.parametrize("reason", ["force standby", "force active", "cordon"])
def test_owner_keeps_the_group_if_no_member_accepts_a_soft_move(reason: str) -> None:
    """With a soft motive, the owner keeps a group that no member takes: docs/protocol.md [MOVE-4]."""
    world = cluster("ab")
    world.hosts["b"].kernel.set_carrier("eth0", up=False)
    world.run(K + 20)
    since = world.now
    hand_over(world, reason)
    world.run(4 * D)
    assert world.owners() == world.holders() == {"a"}, transcript(world)
    assert world.without_holder_ms(since) == 0


def test_target_whose_kernel_refuses_the_address_does_not_retry_the_same_go() -> None:
    """The owner repeats GO in its frames: docs/protocol.md [HAND-16]."""
    world = cluster("abc", delay_ms=(2, 3))
    world.hosts["b"].kernel.refuses.add(SHARED)
    since = world.now
    hand_over(world, "maintenance")
    world.run(3 * D)
    assert [who for _, who, _ in moves(world, since)].count("b") == 1, transcript(world)
    assert world.holders() == world.owners() == {"c"}, transcript(world)
    assert world.without_holder_ms(since) == 0, transcript(world)


def test_leaving_owner_asks_the_next_member_if_the_first_does_not_answer() -> None:
    """The best target is silent: docs/protocol.md [HAND-14]."""
    world = cluster("abc", dead_ms=10_000)
    world.hosts["b"].freeze()
    world.run(10)
    since = world.now
    hand_over(world, "sigterm")
    world.run(VALIDITY_MS + 500)
    assert world.holders() == {"c"}, transcript(world)
    assert world.without_holder_ms(since) == 0
    assert world.hosts["a"].node is None


@pytest.mark.parametrize(("reason", "netlink_ms"), [("sigterm", 200), ("maintenance", 900)])
@pytest.mark.parametrize("after_ms", [40, 60, 120])
def test_leaving_owner_waits_for_the_former_owner_to_release(reason: str, netlink_ms: int, after_ms: int) -> None:
    """A second move begins before the first one has finished: docs/protocol.md [HAND-17]."""
    world = cluster("ab")
    world.hosts["b"].feed(Forced(Force.ACTIVE, "g"))
    world.run(D)
    assert world.holders() == {"b"}
    world.hosts["b"].netlink_ms = (netlink_ms, netlink_ms)
    world.hosts["b"].netlink_bounds_ms.append(netlink_ms)
    since = world.now
    world.hosts["a"].feed(Forced(Force.ACTIVE, "g"))
    world.run(after_ms)
    hand_over(world, reason)
    world.run(2 * D)
    assert world.holders() == world.owners() == {"b"}, transcript(world)
    assert world.without_holder_ms(since) == 0, transcript(world)


def test_force_active_is_only_a_request_to_the_owner() -> None:
    """An administrator sends the request to the target, not to the owner: docs/protocol.md [MOVE-6]."""
    world = cluster("abc")
    since = world.now
    world.cut = {("c", "a"), ("c", "b")}
    give_c = world.hosts["c"]
    give_c.feed(Forced(Force.ACTIVE, "g"))
    world.run(VALIDITY_MS)
    assert world.owners() == {"a"}
    world.cut = set()
    world.run(D)
    assert moves(world, since) == [], "the request expires after V"
    give_c.feed(Forced(Force.ACTIVE, "g"))
    world.quiet.may_move(None)
    world.run(2 * K)
    assert world.owners() == world.holders() == {"c"}, transcript(world)


def test_force_active_during_a_failback_starts_after_it() -> None:
    """The new owner starts no move before the old one has released the group: docs/protocol.md [HAND-11]."""
    only = msgspec.structs.replace(group(members="abc", auto_failback=True), failback_delay_ms=0)
    world = cluster("abc", groups=[only])
    since = world.now
    world.hosts["c"].feed(Forced(Force.ACTIVE, "g"))
    world.run(D)
    assert [who for _, who, _ in moves(world, since)] == ["c", "a"], transcript(world)
    assert world.without_holder_ms(since) == 0
    for _, holders in world.history.spans[SHARED]:
        assert len(holders) <= 2
    let_go = next(at for at, d in world.hosts["a"].decisions if d.after is State.STANDBY and at > since)
    asked_ms = next(at for at, d in world.hosts["c"].decisions if d.after is State.ASKING)
    assert asked_ms >= let_go, transcript(world)


@pytest.mark.parametrize("after_ms", sampled(range(6, 34, 3)))
def test_handover_to_a_removed_member_is_cancelled(after_ms: int) -> None:
    """Seed 14001/1444/fast: before GO, an owner cancels a move to a member that its newer configuration has removed
    from the group. That member would return the group when it receives the same configuration.
    """
    world = cluster("abc", delay_ms=(5, 5))
    since = world.now
    world.quiet.may_move(None)
    world.hosts["b"].feed(Forced(Force.ACTIVE, "g"))
    world.run(after_ms)  # a asks after 5 ms, receives READY after 15 ms, and sends GO 20 ms later
    assert world.history.states["g"]["a"] in (State.ASKING, State.GIVING)
    reconfigure(world, "a", groups=(group(members="ac"),))
    world.run(D)
    assert moves(world, since) == [], transcript(world)
    assert world.holders() == world.owners() == {"a"}
    for name in "bc":
        reconfigure(world, name, groups=(group(members="ac"),))
    world.run(3 * D)
    assert moves(world, since) == [], transcript(world)


@pytest.mark.parametrize("gap_ms", [0, 14, 40, 60])
def test_members_that_all_leave_release_immediately(gap_ms: int) -> None:
    """A cluster is deleted. The second member has just taken the group from the first one when it learns of it."""
    world = cluster("ab", asks_first=True)
    world.hosts["a"].terminate()
    world.quiet.may_move(None)
    world.run(gap_ms)
    world.hosts["b"].terminate()
    world.run(100)
    assert world.holders() == set(), transcript(world)
