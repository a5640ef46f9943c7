"""Services that fail on all members, and short link failures (docs/protocol.md [MOVE-5], [MOVE-9], [LINK-1])."""

from __future__ import annotations

from unittest import mock

import pytest

from sim.build import SHARED, group
from sim.cluster import UNITS, D, K, cluster, moves, reasons, reconfigure, transcript
from sim.schedules import sampled
from sim.world import World
from vyos_agent.daemon.host import service_lease
from vyos_api.states import Reason, State

pytestmark = pytest.mark.essential


def test_services_that_fail_on_all_members_do_not_move_the_group_repeatedly() -> None:
    """If no candidate is left, the addresses stay where they are: docs/protocol.md [MOVE-5] [MOVE-9]."""
    world = cluster("ab", units=UNITS)
    since = world.now
    world.quiet.may_move(None)
    for host in world.hosts.values():
        host.systemd.fails.add(UNITS[0])
    world.hosts["a"].systemd.crash(UNITS[-1])
    world.run(29_000)
    assert [who for _, who, _ in moves(world, since)] == ["b"], transcript(world)
    assert world.holders() == world.owners() == {"b"}
    for _ in range(20):
        world.quiet.may_move(None)  # a service that does not start continues to move the group sometimes
        world.run(30_000)
    assert len(moves(world, since)) <= 12, "the member is a candidate again after 30 s, 60 s, 120 s and so on"
    assert world.without_holder_ms(since) == 0
    for host in world.hosts.values():
        host.systemd.fails.clear()
    world.run(300_000)  # the longest backoff of a unit
    assert world.serving() == world.holders(), "the services are started again"


@pytest.mark.parametrize(
    ("remaining", "moves_on"), [((), False), (("slow.service",), False), (UNITS[:1], True)], ids=["none", "new", "bad"]
)
def test_failure_of_a_removed_unit_moves_no_group(remaining: tuple[str, ...], moves_on: bool) -> None:
    """The unit has failed on both members, and b owns the group. The edit comes a second before a's backoff ends."""
    world = cluster("ab", units=UNITS, check=False)
    for host in world.hosts.values():
        host.systemd.fails.add(UNITS[0])
    world.hosts["a"].systemd.crash(UNITS[0])
    world.run(30_000)
    assert world.owners() == {"b"}
    if "slow.service" in remaining:
        world.hosts["b"].systemd.job_ms = (3_000, 3_000)
    since = world.now
    for name in "ab":
        reconfigure(world, name, groups=(group(units=remaining),))
    world.run(20_000)
    assert bool(moves(world, since)) == moves_on, transcript(world)


@pytest.mark.rule("HAND-1")
@pytest.mark.parametrize("recovers", [True, False])
def test_stop_hands_over_to_a_member_to_which_an_earlier_hard_move_has_failed(recovers: bool) -> None:
    world = cluster("ab", units=UNITS, check=False)
    a = world.hosts["a"]
    world.hosts["b"].power_off()
    if not recovers:
        a.systemd.fails.add(UNITS[0])
        world.hosts["b"].systemd.absent.add(UNITS[0])  # b is no candidate, so that the failure moves nothing
    a.systemd.crash(UNITS[0])
    world.run(15_000)
    assert Reason.CANCELLED in reasons(world, "a"), "a must have asked b, which it still took for alive"
    world.hosts["b"].start()
    world.run(3 * D)
    assert world.owners() == {"a"}

    since = world.now
    a.terminate()
    world.run(D)
    assert State.ASKING in [decision.after for at, decision in a.decisions if at >= since], transcript(world)


def stall_until_the_lease_expires(world: World) -> None:
    """Stall the owner a. Then wait for longer than it needs to resume, but not for the backoff of a unit."""
    world.quiet.may_move(None)
    world.hosts["a"].freeze()
    world.run(service_lease.life_ms(dead_ms=D, keepalive_ms=K) + 200)
    assert world.serving() == set(), "the lease must have stopped the services"
    world.hosts["a"].thaw()
    world.run(4_000)


@pytest.mark.parametrize(("standby", "pause_s", "is_prompt"), [("off", 290, False), ("in maintenance", 300, True)])
def test_owner_without_a_candidate_starts_what_its_lease_has_stopped(
    standby: str, pause_s: int, is_prompt: bool
) -> None:
    """A second stop within five minutes waits for the backoff."""
    world = cluster("ab", units=UNITS)
    if standby == "off":
        world.hosts["b"].power_off()
    else:
        for name in "ab":
            reconfigure(world, name, groups=(group(units=UNITS, maintenance=("b",)),))
    world.run(2 * D)
    stall_until_the_lease_expires(world)
    assert world.serving() == {"a"}, transcript(world)

    world.run(1_000 * pause_s)
    stall_until_the_lease_expires(world)
    assert world.serving() == ({"a"} if is_prompt else set())
    world.run(30_000)
    assert world.serving() == {"a"}


def test_owner_whose_standby_does_not_forward_starts_what_its_lease_has_stopped() -> None:
    world = cluster("ab", syncs=True, units=UNITS)
    world.not_forwarding = {"b"}
    world.run(10_000)
    stall_until_the_lease_expires(world)
    assert world.serving() == {"a"}, transcript(world)


def test_owner_that_loses_its_standby_while_the_lease_stops_a_slow_unit_waits_for_the_backoff() -> None:
    """The failure is known only when the unit has stopped, after 6 s. By then, the standby has been dead for 5 s."""
    world = cluster("ab", units=UNITS)
    systemd = world.hosts["a"].systemd
    systemd.job_ms = (6_000, 6_000)
    world.network.partition("a", "b")
    world.quiet.may_move(None)
    world.hosts["a"].freeze()
    world.run(service_lease.life_ms(dead_ms=D, keepalive_ms=K) + 200)
    with mock.patch.object(systemd, "queue", wraps=systemd.queue) as queue:
        world.hosts["a"].thaw()
        world.run(9_000)
    assert world.serving() == {"b"}, transcript(world)
    assert not any(job.kwargs["start"] for job in queue.call_args_list)


def test_owner_that_loses_its_standby_during_the_stall_waits_for_the_backoff() -> None:
    """A standby that falls silent now may be cut off, and run the services."""
    world = cluster("ab", units=UNITS)
    world.network.partition("a", "b")
    stall_until_the_lease_expires(world)
    assert world.serving() == {"b"}, transcript(world)


def test_owner_with_a_candidate_does_not_start_what_its_lease_has_stopped() -> None:
    world = cluster("ab", units=UNITS)
    systemd = world.hosts["a"].systemd
    with mock.patch.object(systemd, "queue", wraps=systemd.queue) as queue:
        stall_until_the_lease_expires(world)
    assert world.serving() == world.holders() == {"b"}, transcript(world)
    assert not any(job.kwargs["start"] for job in queue.call_args_list)


@pytest.mark.parametrize("back_ms", sampled(range(10, 23, 4)))
def test_former_owner_does_not_compete_with_a_claiming_member(back_ms: int) -> None:
    """The old owner's link returns while the others claim the group: docs/protocol.md [ELECT-13]."""
    world = cluster("abc", delay_ms=(5, 5), interfaces=("eth0", "eth1"))
    since = world.now
    world.quiet.may_move(None)
    world.hosts["a"].kernel.set_carrier("eth0", up=False)
    world.run(back_ms)
    world.hosts["a"].kernel.set_carrier("eth0", up=True)
    world.run(2 * D)
    assert len(world.owners()) == 1
    claims = [
        d.epoch for host in world.hosts.values() for at, d in host.decisions if at >= since and d.after is State.OWNER
    ]
    assert len(claims) == len(set(claims)), transcript(world)


@pytest.mark.parametrize("after_ms", sampled(range(24, 42, 2)))
def test_handover_target_that_loses_its_link_returns_the_group(after_ms: int) -> None:
    """The old owner keeps its addresses until the target has them, and takes the group back if the target releases it:
    docs/protocol.md [HAND-10] [HAND-13].
    """
    world = cluster("abc", interfaces=("eth0", "eth1"))
    since = world.now
    world.quiet.may_move(None)
    world.hosts["a"].terminate()
    world.run(after_ms)
    world.hosts["b"].kernel.set_carrier("eth0", up=False)
    world.run(2 * D)
    assert world.holders() == world.owners() == {"c"}, transcript(world)
    # After 30 ms the old owner has released the group, so that a lost link interrupts the service.
    limit_ms = 0 if after_ms <= 30 else 5
    assert world.without_holder_ms(since) <= limit_ms, transcript(world)


def test_overlap_limit_starts_when_a_frozen_claiming_member_continues() -> None:
    """Seed 14001/1054/fast: two owners may overlap until two keepalives after contact, so not while one is frozen."""
    world = cluster("ab", auto_failback=False)
    world.quiet.may_move(None)
    world.cut = {("a", "b"), ("b", "a")}
    world.hosts["b"].trap = "Announce"
    world.run(D + 400)
    assert world.hosts["b"].frozen
    world.cut = set()
    world.run(3 * D)
    world.hosts["a"].netlink_ms = (100, 150)
    world.hosts["a"].netlink_bounds_ms.append(150)
    world.hosts["b"].thaw()
    world.run(D)
    assert len(world.owners()) == len(world.holders()) == 1, transcript(world)


@pytest.mark.parametrize("cut_ms", [20, D - K])
def test_takeover_waits_for_a_releasing_owner_known_only_from_reports(cut_ms: int) -> None:
    """Seed 17001/1606/fast: a relayed report arrives before the frame itself: docs/protocol.md [LIFE-9]."""
    world = cluster("abc", check=False)
    since = world.now
    world.hosts["a"].netlink_ms = (400, 400)
    world.cut = {("a", "b")}
    reconfigure(world, "a", groups=())
    world.run(cut_ms)
    world.cut = set()
    world.run(2 * K)
    assert world.overlap_ms(since) == 0, transcript(world)
    assert world.holders() == {"b"}
    assert world.without_holder_ms(since) < 2 * K


@pytest.mark.rule("ELECT-10")
@pytest.mark.parametrize("members", ["ab", "abc"])
def test_members_retry_less_and_less_often_if_all_kernels_refuse_an_address(members: str) -> None:
    world = cluster(members, check=False)
    since = world.now
    for host in world.hosts.values():
        host.kernel.refuses.add(SHARED)
    world.run(60_000)
    assert len(moves(world, since)) <= 8 * len(members), transcript(world)
    world.hosts["b"].kernel.refuses.clear()
    world.run(30_000 + D)
    assert world.holders() == {"b"}, transcript(world)


@pytest.mark.rule("ELECT-10")
def test_last_member_retries_a_rejected_address_every_30_s():
    world = cluster("ab", check=False)
    world.hosts["b"].kernel.refuses.add(SHARED)
    world.hosts["a"].power_off()
    world.run(110_000)  # its third failure has just begun a backoff of two minutes
    world.hosts["b"].kernel.refuses.clear()
    world.run(30_000 + D)
    assert world.holders() == {"b"}, transcript(world)
