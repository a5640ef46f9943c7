"""The standby pings the owner's kernel (docs/protocol.md, section 31)."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import msgspec
import pytest

from sim import episode
from sim.build import SHARED, group
from sim.checks import bounds
from sim.cluster import UNITS, D, K, cluster, moves, reconfigure, transcript
from sim.scenario import PINGS, Scenario
from sim.schedules import sampled
from sim.world import World
from vyos_agent.core.events import Listing
from vyos_agent.core.report import FastTakeoverReport
from vyos_api.agent.node_config import Address
from vyos_api.states import Arming, Fence, Quorum, Reason, State

T = 100
LINKS = ("eth0", "eth1")


def pair(members: str = "ab", timeout_ms: int = T, **settings: Any) -> World:
    return cluster(members, interfaces=LINKS, fast_takeover_ms=timeout_ms, **settings)


def report(world: World, name: str = "b") -> FastTakeoverReport:
    node = world.hosts[name].node
    assert node is not None
    return node.fast_takeover()


def power_off(world: World) -> list[Reason]:
    """Power off a, and return why b takes over."""
    since = world.now
    world.hosts["a"].power_off()
    world.run(D + K)
    return [reason for _, _, reason in moves(world, since)]


def blip(world: World, for_ms: int = 150) -> None:
    world.partition("a", "b")
    world.run(for_ms)
    world.heal()


def pause(world: World, for_ms: int, name: str = "a") -> None:
    world.hosts[name].pause()
    world.run(for_ms)
    world.hosts[name].resume()


def unplug(world: World, name: str, *links: str) -> None:
    """Pull cables. The kernel reports that half a second later."""
    world.network.cut_on |= {(x, y, link) for x, y in ("ab", "ba") for link in links}
    world.run(500)
    for link in links:
        world.links_without_carrier.add((name, link))
        world.hosts[name].kernel.set_carrier(link, up=False)


@pytest.mark.rule("FAST-1", "FAST-2")
@pytest.mark.parametrize("timeout_ms", [20, T])
def test_power_cut_costs_the_timeout_and_at_most_one_gap(timeout_ms: int) -> None:
    world = pair(timeout_ms=timeout_ms, syncs=True)
    since = world.now
    assert (report(world, "a").state, report(world).state) == (Arming.NOT_STANDBY, Arming.ARMED)
    assert power_off(world) == [Reason.FAST_TAKEOVER]
    assert timeout_ms - 2 <= world.without_holder_ms(since) <= timeout_ms * 4 / 3 + 15
    world.hosts["a"].start()
    world.run(2 * D)
    assert (report(world, "a").state, report(world).false_takeover) == (Arming.ARMED, None)


def test_each_member_pings_the_other_if_both_own_a_group() -> None:
    world = pair(groups=[group(), group("other", "ba", address=Address("192.168.0.124", 24, "eth0"))])
    assert report(world, "a").state is report(world).state is Arming.ARMED
    blip(world)
    world.run(200)
    assert len(world.owners()) == len(world.owners("other")) == 1


def freeze_owner(world: World) -> None:
    world.hosts["a"].freeze()
    world.run(200)
    world.hosts["a"].thaw()


def refuse_requests(world: World) -> None:
    world.network.refusing_icmp.add("b")
    freeze_owner(world)


HARMLESS: dict[str, tuple[Callable[[World], object], Arming]] = {
    "frozen_daemon": (freeze_owner, Arming.ARMED),
    "paused_standby": (lambda world: pause(world, 500, "b"), Arming.ARMED),
    "short_pause": (lambda world: pause(world, T // 2), Arming.ARMED),
    "loss": (lambda world: setattr(world, "loss", 0.05), Arming.ARMED),
    "dropped_requests": (lambda world: world.network.dropping_icmp.add("a"), Arming.NO_ECHO_REPLY),
    "refused_requests": (refuse_requests, Arming.NO_ECHO_REPLY),
    "one_cable": (lambda world: unplug(world, "b", "eth0"), Arming.TOO_FEW_LINKS),
}


@pytest.mark.threat("LAN-14")
@pytest.mark.rule("FAST-2", "FAST-3")
@pytest.mark.parametrize("fault", HARMLESS)
def test_healthy_owner_keeps_the_group(fault: str) -> None:
    world, (inflict, state) = pair(), HARMLESS[fault]
    since = world.now
    inflict(world)
    world.run(2 * D)
    assert (moves(world, since), report(world).state) == ([], state), transcript(world)


@pytest.mark.rule("FAST-3", "FAST-7")
@pytest.mark.parametrize(
    ("round_trip_ms", "drops_icmp", "owner"), [(110, False, "b"), (90, False, "a"), (70, True, "b"), (50, True, "a")]
)
def test_slow_network_moves_the_group_only_if_both_replies_are_late(
    round_trip_ms: int, drops_icmp: bool, owner: str
) -> None:
    """An echo reply may take the whole timeout. The frame is requested later, and has only 58 ms of it."""
    world = pair()
    world.run(2 * bounds.of(world).settled_ms)  # from then on, the invariants reject a takeover without a cause
    world.quiet.may_move(None)
    network = world.network
    network.slow_ms = round_trip_ms // 2
    network.delay_ms = (network.slow_ms, network.slow_ms)
    if drops_icmp:
        network.dropping_icmp.add("a")
    since = world.now
    world.run(D)
    assert world.owners() == world.holders() == {owner}, transcript(world)
    assert world.without_holder_ms(since) == 0
    assert (report(world).false_takeover is not None) == (owner == "b")


def share_a_device(world: World) -> None:
    world.hosts["b"].lower_devices["eth1"] = "eth0"
    world.hosts["b"].start()


DISARMED: dict[str, tuple[Callable[[World], object], Arming]] = {
    "one_link": (lambda world: unplug(world, "b", "eth1"), Arming.TOO_FEW_LINKS),
    "one_device": (share_a_device, Arming.SHARED_DEVICE),
    "no_copy": (lambda world: world.stalled_copies.add("b"), Arming.NOT_IN_SYNC),
    "not_forwarding": (lambda world: world.not_forwarding.add("b"), Arming.STANDBY_UNHEALTHY),
    "owner_lists": (lambda world: world.hosts["a"].feed(Listing(active=True)), Arming.LISTING_CONNTRACK),
    "standby_lists": (lambda world: world.hosts["b"].feed(Listing(active=True)), Arming.LISTING_CONNTRACK),
    "owner_lacks_the_field": (lambda world: reconfigure(world, "a", fast_takeover_ms=0), Arming.NOT_ENABLED),
}


@pytest.mark.rule("FAST-4")
@pytest.mark.parametrize("cause", DISARMED)
def test_disarmed_standby_says_why_and_waits_for_the_dead_interval(cause: str) -> None:
    world, (inflict, state) = pair(syncs=True), DISARMED[cause]
    inflict(world)
    world.run(30_000 if cause == "not_forwarding" else D)
    assert (report(world).state, power_off(world)) == (state, [Reason.PEER_DEAD])


@pytest.mark.rule("FAST-4")
@pytest.mark.parametrize("name", "ab")
def test_silence_that_begins_during_a_listing_does_not_count(name: str) -> None:
    world = pair()
    world.hosts[name].feed(Listing(active=True))
    world.run(5)
    world.hosts["a"].pause()
    world.run(T - 5)
    world.hosts[name].feed(Listing(active=False))
    world.run(T)
    world.hosts["a"].resume()
    world.run(D)
    assert (world.owners(), report(world).state) == ({"a"}, Arming.ARMED)


@pytest.mark.rule("FAST-4")
@pytest.mark.parametrize(("members", "quorum"), [("abc", Quorum.NONE), ("ab", Quorum.WITNESS)])
def test_daemon_does_not_arm_where_the_api_would_reject_the_field(members: str, quorum: Quorum) -> None:
    assert report(pair(members, quorum=quorum, dead_ms=6_000)).state is Arming.NOT_ENABLED


@pytest.mark.rule("FAST-1")
def test_standby_without_replies_pings_once_a_second_until_they_return() -> None:
    world = pair()
    world.network.dropping_icmp.add("a")
    world.run(K)
    sent = world.history.facts["echo request on eth0"]
    world.run(10_000)
    assert world.history.facts["echo request on eth0"] - sent <= 10
    world.network.dropping_icmp.clear()
    world.run(2_000)
    assert report(world).state is Arming.ARMED


@pytest.mark.rule("FAST-5")
def test_owner_that_dies_while_it_yields_is_still_watched() -> None:
    world = pair()
    owner = world.hosts["a"]
    assert owner.node is not None
    owner.netlink_ms = (300, 300)
    world.links_without_carrier.add(("a", "eth0"))
    owner.kernel.set_carrier("eth0", up=False)
    world.run(100)
    assert owner.node.state("g") is State.YIELDING
    assert power_off(world) == [Reason.FAST_TAKEOVER]


@pytest.mark.rule("FAST-6", "FAST-7", "FAST-8")
@pytest.mark.parametrize("silence", [blip, pause])
@pytest.mark.parametrize("for_ms", [150, 1_750])
def test_wrong_verdict_ends_at_once_and_no_service_runs_twice(silence: Callable[..., None], for_ms: int) -> None:
    world = pair(units=UNITS)
    silence(world, for_ms)
    assert world.owners() == {"a", "b"}
    for elapsed_ms in range(0, 1_000, 5):
        assert len(world.serving()) <= 1
        assert elapsed_ms < 40 or world.holders() == {"b"}
        world.run(5)
    wrong = report(world).false_takeover
    assert wrong is not None
    assert abs(wrong.silence_ms - for_ms) < 50
    assert (world.serving(), world.arp[SHARED], report(world, "a").state) == ({"b"}, "b", Arming.BACKING_OFF)


@pytest.mark.rule("FAST-6")
def test_wrong_verdict_ends_at_once_before_a_heartbeat_is_late() -> None:
    world = pair(keepalive_ms=5_000, dead_ms=20_000)
    blip(world)
    assert world.owners() == {"a", "b"}
    world.run(40)
    assert world.holders() == {"b"}


@pytest.mark.rule("FAST-8")
def test_services_of_a_dead_owner_start_after_its_dead_interval() -> None:
    world = pair(units=UNITS)
    world.hosts["a"].power_off()
    world.run(D - K)
    assert (world.holders(), world.serving()) == ({"b"}, set())
    world.run(2 * K)
    assert world.serving() == {"b"}


@pytest.mark.threat("LAN-14")
@pytest.mark.rule("FAST-7")
def test_pause_after_a_wrong_verdict_grows() -> None:
    world = pair(auto_failback=True)
    for pause_ms in (30_000, 60_000):
        blip(world)
        world.run(pause_ms - D)
        blip(world)
        assert (world.owners(), report(world).state) == ({"a"}, Arming.BACKING_OFF)
        world.run(D + K)
        assert report(world).state is Arming.ARMED


@pytest.mark.rule("FAST-7", "FAST-9")
def test_owner_that_hears_nothing_gets_the_group_back() -> None:
    world = pair(units=UNITS)
    since, world.cut = world.now, {("b", "a")}
    world.run(2 * K)
    assert [reason for _, _, reason in moves(world, since)] == [Reason.FAST_TAKEOVER]
    assert world.holders() == world.serving() == {"a"}
    world.heal()
    world.run(2 * K)
    assert world.arp[SHARED] == "a"


@pytest.mark.rule("FAST-9")
def test_owner_whose_frames_are_only_late_does_not_get_the_group_back() -> None:
    world = pair(keepalive_ms=100, check=False)  # the invariants know no such delays
    since, world.network.queued_ms["a"] = world.now, 1_000
    world.run(60)
    world.hosts["a"].feed(Listing(active=True))  # a frame from before the verdict
    world.run(10)
    world.network.queued_ms["a"] = 1_300
    world.run(D)
    assert (world.holders(), world.without_holder_ms(since)) == ({"b"}, 0), transcript(world)


@pytest.mark.rule("FAST-1")
def test_link_that_begins_to_work_later_is_pinged() -> None:
    world = cluster(interfaces=(*LINKS, "eth2"), fast_takeover_ms=T, settle=False)
    world.network.cut_on.add(("a", "b", "eth2"))
    world.run(D)
    world.heal()
    world.run(D)
    assert world.history.facts["echo request on eth2"]


@pytest.mark.rule("FAST-9")
def test_member_that_returns_a_group_for_a_lost_carrier_does_not_claim_its_own_release() -> None:
    """`make sim SEED=55116968` found that it did so without end."""
    addresses = SHARED, Address("10.3.0.1", 24, "eth2")
    world = pair(groups=[msgspec.structs.replace(group(), addresses=addresses)], check=False)
    since = world.now
    world.hosts["a"].power_off()
    world.run(2 * T)
    world.hosts["b"].kernel.set_carrier("eth2", up=False)
    world.run(D + K)
    assert (len(moves(world, since)), world.holders()) == (2, {"b"})


@pytest.mark.rule("FAST-9")
def test_standby_that_has_lost_both_cables_gives_the_group_back() -> None:
    world = pair()
    unplug(world, "b", *LINKS)
    assert world.owners() == {"a", "b"}
    world.run(100)
    assert world.owners() == world.holders() == {"a"}


@pytest.mark.parametrize("fence", [Fence.LIFETIME, Fence.NFTABLES])
def test_fence_still_precedes_the_takeover_from_a_killed_agent(fence: Fence) -> None:
    world = pair(fence=fence)
    since = world.now
    world.hosts["a"].shut_down()
    world.run(D + K)
    assert (world.holders(), world.overlap_ms(since)) == ({"b"}, 0)


@pytest.mark.parametrize("fence", [Fence.LIFETIME, Fence.NFTABLES])
def test_fence_closes_within_the_dead_interval_if_the_kernel_falls_silent_too(fence: Fence) -> None:
    world = pair(fence=fence)
    world.hosts["a"].shut_down()
    world.network.dropping_icmp.add("a")
    world.run(2 * T)
    assert world.holders() == {"a", "b"}
    world.run(D - 2 * T)
    assert world.holders() == {"b"}


@pytest.mark.slow
@pytest.mark.parametrize("number", sampled(range(3)))
def test_random_faults_break_no_invariant(number: int) -> None:
    assert episode.play(Scenario.drawn(f"1/{number}{PINGS}fast"), until_ms=300_000).broken is None
