"""Frozen and late members, clock changes, short intervals, and services after a kill (docs/protocol.md)."""

from __future__ import annotations

import pytest

from core.lab import REPEATS_MS
from sim.build import SHARED, group
from sim.cluster import D, K, cluster, hand_over, moves, reasons, transcript
from sim.schedules import sampled
from vyos_api.states import Reason, State


def test_timer_at_rest_expires_only_to_send_a_frame() -> None:
    """A wake-up for the dead interval of a peer that was heard in the meantime would only cost CPU time."""
    world = cluster("abc", keepalive_ms=100, dead_ms=350, init_dead_ms=1_000)
    world.run(REPEATS_MS)  # until the announcements are over
    for host in world.hosts.values():
        assert host.node is not None
        deadlines_ms = set()
        for _ in range(2_000):
            world.run(1)
            if host.node.deadline <= host.now + 1:  # a peer's frame postpones the time at which it would be late
                deadlines_ms.add(host.node.deadline)
        assert len(deadlines_ms) <= 2_000 // 100 + 1


def test_member_that_lost_the_newest_frames_claims_nothing() -> None:
    """The receive buffer of a frozen member dropped the newest frames. The member must not conclude that its peers are
    dead: docs/protocol.md [SLEEP-4].
    """
    world = cluster("abc", keepalive_ms=100, dead_ms=300, init_dead_ms=1_000)
    world.hosts["c"].freeze()
    world.run(30_000)
    since = world.now
    world.hosts["c"].thaw()
    world.run(3_000)
    assert moves(world, since) == [], transcript(world)
    assert world.owners() == {"a"}
    assert Reason.SLEPT in reasons(world, "c", since)


@pytest.mark.rule("SLEEP-8")
@pytest.mark.parametrize("by_ms", sampled([-3_600_000, -1_000, 60, 1_000, 3_600_000]))
@pytest.mark.parametrize("frozen_ms", [0, 700, 10_000])
def test_wall_clock_step_marks_no_member_as_dead(by_ms: int, frozen_ms: int) -> None:
    """NTP steps the clock, which is common after a resume: docs/protocol.md [SLEEP-8]."""
    world = cluster("abc")
    world.hosts["c"].freeze()
    world.run(frozen_ms)
    world.hosts["c"].clock.step_wall(by_ms)
    since = world.now
    world.hosts["c"].thaw()
    world.hosts["a"].clock.step_wall(by_ms)
    world.run(3 * D)
    assert moves(world, since) == [], transcript(world)
    assert world.without_holder_ms(since) == 0


@pytest.mark.parametrize("seed", sampled(range(8)))
def test_expired_address_does_not_stay_when_a_frozen_daemon_continues(seed: int) -> None:
    """A process may freeze between the decision to renew an address and the netlink call, which would add the expired
    address again: docs/protocol.md [LEASE-5] [LEASE-6].
    """
    world = cluster(seed=seed, keepalive_ms=1_000, dead_ms=5_000)
    world.netlink_ms = (3, 9)
    owner = world.hosts["a"]
    renewals = world.network.frames["a"]
    while world.network.frames["a"] == renewals:
        world.run(1)
    owner.freeze()  # its renewal has not reached the kernel yet
    world.run(3 * 5_000 + 100 * seed)
    assert world.holders() == {"b"}
    since = world.now
    owner.thaw()
    world.run(3 * 5_000)
    assert world.holders() == {"b"}
    assert 0 < world.overlap_ms(since) <= 9, "the call cannot be stopped, and the next one undoes it"


@pytest.mark.parametrize("effect", ["Send", "Hold", "Announce", "AnnounceAgain", "Persist", "Decided", "Serve"])
@pytest.mark.parametrize("frozen_ms", sampled([900, 1_500, 2_900, 8_000]))
def test_freeze_between_a_decision_and_its_effect(effect: str, frozen_ms: int) -> None:
    """The node may lose the right to hold an address in between: docs/protocol.md [LEASE-5]."""
    world = cluster("abc", units=("ssh.service",))
    host = world.hosts["a"]
    host.trap = effect
    host.on_trap = lambda: world.at(world.now + frozen_ms, host.thaw)
    world.hosts["b"].power_off()  # member a must now decide something
    world.run(75_000)
    if effect not in ("Decided", "Persist", "Serve", "Announce"):
        assert Reason.SLEPT in reasons(world, "a") or frozen_ms < 1_500
    assert len(world.holders()) == 1, transcript(world)
    assert world.owners() == world.holders()


@pytest.mark.rule("LEASE-5")
@pytest.mark.parametrize("effect", ["Announce", "AnnounceAgain"])
def test_announcement_is_dropped_if_the_lease_ends_before_it_is_sent(effect: str) -> None:
    world = cluster(announcements=(5, 10_000, 60_000))  # so that the first burst is not over yet
    world.hosts["a"].trap = effect
    world.run(20_000)
    assert world.hosts["a"].frozen
    world.hosts["a"].thaw()
    assert set(world.arp.values()) == {"b"}, transcript(world)


def test_frozen_owner_that_missed_a_claim_holds_nothing_until_acknowledged() -> None:
    """The receive buffer dropped the new owner's claim: docs/protocol.md [SLEEP-4]."""
    world = cluster("abc", delay_ms=(20, 20))
    world.netlink_ms = (0, 0)
    world.hosts["a"].freeze()
    world.cut = {("b", "a"), ("c", "a")}
    world.run(3 * D)
    assert world.holders() == {"b"}
    world.heal()
    since = world.now
    world.hosts["a"].thaw()
    world.run(2 * D)
    assert world.overlap_ms(since) == 0, transcript(world)
    assert world.holders() == {"b"}


@pytest.mark.parametrize("alone", [False, True])
def test_late_owner_resumes_when_acknowledged_or_alone(alone: bool) -> None:
    """A late owner continues when this is safe: docs/protocol.md [SLEEP-5]."""
    world = cluster()
    if alone:
        world.hosts["b"].power_off()
        world.run(2 * D)
    since = world.now
    world.hosts["a"].freeze()
    world.run(D + 500 if alone else 2_000)
    world.hosts["a"].thaw()
    back_ms = D + 50 if alone else 50
    world.run(back_ms)
    assert world.owners() == {"a"}
    assert Reason.RESUMED in reasons(world, "a", since), transcript(world)
    assert world.history.states["g"]["a"] is State.OWNER
    if alone:
        assert moves(world, since) == []


@pytest.mark.parametrize("cut_clients", [False, True])
@pytest.mark.parametrize("seed", sampled(range(4)))
def test_arp_caches_have_the_remaining_owner_after_a_partition(seed: int, cut_clients: bool) -> None:
    """After a partition, the last gratuitous ARP that clients receive must be the remaining owner's: docs/protocol.md
    [SETTLE-5].
    """
    world = cluster("abc", seed=seed)
    sides = ("a", "bc") if not cut_clients else ("ab", "c")
    world.partition(*sides)
    world.run(2 * D + 37 * seed)
    assert len(world.holders()) == 2
    world.heal()
    since = world.now
    while len(world.owners()) > 1 and world.now < since + 3 * K:
        world.run(1)
    (winner,) = world.owners()
    world.run(2 + 2 + 5 + 25)
    flips = [client.cache.get(SHARED) for client in world.clients.all]
    assert set(flips) == {winner}, transcript(world)
    healed = world.now
    world.run(4 * D)
    assert {c.cache[SHARED] for c in world.clients.all} == {winner}
    assert world.without_holder_ms(since) == 0
    assert world.now - healed == 4 * D


def test_two_owners_do_not_repeat_announcements() -> None:
    """Each side of a partition announces its addresses as if it were alone: docs/protocol.md [ARP-4]."""
    world = cluster("ab")
    world.partition("a", "b")
    world.run(D + REPEATS_MS)
    assert len(world.holders()) == 2
    announcers: list[str] = []
    original = world.clients.announced

    def announced(host: str, addresses: object) -> None:
        announcers.append(host)
        original(host, addresses)  # type: ignore[arg-type]

    world.clients.announced = announced  # type: ignore[method-assign]
    world.run(10 * D)
    assert len(announcers) <= 2 + 5


def test_sub_second_failover() -> None:
    """The kernel's whole seconds are longer than such a short dead interval: docs/protocol.md [LEASE-8]."""
    world = cluster("ab", keepalive_ms=10, dead_ms=30, init_dead_ms=100, delay_ms=(0, 1))
    since = world.now
    world.hosts["a"].power_off()
    world.run(40)
    assert world.holders() == {"b"}
    assert world.without_holder_ms(since) <= 30 + 5
    world.hosts["a"].start()
    world.run(500)
    since = world.now
    world.hosts["b"].kill()
    world.run(4_000)
    assert world.overlap_ms(since) <= 1_000 + 1_100
    assert world.holders() == {"a"}


def test_group_moves_without_a_gap_at_the_shortest_intervals() -> None:
    """A planned move and the end of a partition, with the shortest intervals."""
    world = cluster("ab", keepalive_ms=10, dead_ms=30, init_dead_ms=100, delay_ms=(0, 1))
    world.run(2_000)
    since = world.now
    hand_over(world, "force standby")
    world.run(2_000)
    assert (world.holders(), world.without_holder_ms(since)) == ({"b"}, 0)
    world.cut = {("a", "b"), ("b", "a")}
    world.run(2_000)
    assert world.owners() == {"a", "b"}
    world.heal()
    world.run(10 + 5)  # the next frame, and its answers
    assert len(world.owners()) == 1, transcript(world)


def test_services_of_a_killed_agent_stop_before_the_next_owner_starts_them() -> None:
    """systemd stops them when their lease ends: docs/protocol.md [SERVICE-1]."""
    world = cluster("ab", groups=[group(units=("ssh.service",))])
    world.hosts["a"].kill()
    world.run(2 * D)
    assert world.serving() == {"b"}, transcript(world)
    assert "services once" not in {invariant for invariant, _ in world.history.excuses}


@pytest.mark.parametrize("ppm", [-500, 500])
def test_no_second_holder_with_fast_and_slow_clocks(ppm: int) -> None:
    """The guarantee holds with clocks that are wrong by 0.05 %: docs/protocol.md [LEASE-7]."""
    for seed in range(4):
        world = cluster(seed=seed, keepalive_ms=1_000, dead_ms=10_000, delay_ms=(0, 1))
        world.hosts["a"].clock.run_at(ppm)
        world.hosts["b"].clock.run_at(-ppm)
        world.run(600_000)
        assert len(moves(world)) == 1
        world.hosts["a"].kill()
        world.run(3 * 10_000)
        assert world.overlap_ms(0) == 0
        assert world.holders() == {"b"}
