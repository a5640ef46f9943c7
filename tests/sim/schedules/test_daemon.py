"""Schedules in which the daemon's components matter: hooks, the fence, host services, and the machine's clocks."""

from __future__ import annotations

from typing import Any

import pytest

from sim import episode
from sim.build import SHARED, group
from sim.cluster import MOTIVES, UNITS, D, K, cluster, hand_over, moves, reasons, reconfigure, transcript
from sim.scenario import Scenario
from sim.schedules import sampled
from sim.world import World
from vyos_api.states import Fence, Quorum, Reason


def hooked(hook_ms: int, **settings: object) -> World:
    """Return a settled cluster whose members have the hook before-acquire."""
    world = cluster(settle=False, **settings)  # type: ignore[arg-type]
    for host in world.hosts.values():
        host.hooks_ms = {"before-acquire": hook_ms}
    world.run(3 * D)
    return world


@pytest.mark.rule("HAND-20")
@pytest.mark.parametrize("hook_ms", [1_500, 60_000])
@pytest.mark.parametrize("motive", MOTIVES)
def test_planned_move_waits_for_a_slow_hook_without_a_gap(motive: str, hook_ms: int) -> None:
    world = hooked(hook_ms, keepalive_ms=200, units=UNITS, monitors=("192.0.2.1",))
    since = world.now
    hand_over(world, motive)
    world.run(400)
    assert world.holders() == world.serving() == {"a"}, transcript(world)
    world.run(D)
    assert [who for _, who, _ in moves(world, since)] == ["b"], transcript(world)
    assert world.holders() == world.serving() == {"b"}
    assert world.without_holder_ms(since) == 0


@pytest.mark.rule("HAND-21")
def test_takeover_is_delayed_only_by_the_time_of_the_hook() -> None:
    world = hooked(600)
    world.hosts["a"].power_off()
    world.run(2 * D)
    claimed_ms, who, _ = moves(world)[-1]
    assert {who} == world.holders() == {"b"}
    assert 600 <= world.history.since_ms(world.groups["g"].addresses[0]) - claimed_ms <= 610


@pytest.mark.rule("SLEEP-3")
@pytest.mark.rule("QUORUM-7")
@pytest.mark.parametrize("suspend", [True, False], ids=["suspended", "paused"])
def test_suspended_machine_knows_that_it_is_late(suspend: bool) -> None:
    """It is cut off when it resumes, so only its clocks can show that another member has taken over."""
    world = cluster("abc", quorum=Quorum.MAJORITY, dead_ms=6_000)
    world.hosts["a"].pause(suspend=suspend)
    world.run(20_000)
    world.partition("a", "bc")
    since = world.now
    world.hosts["a"].resume()
    world.run(K)
    assert (Reason.SLEPT in reasons(world, "a", since)) is suspend, transcript(world)


@pytest.mark.rule("SKEW-13")
@pytest.mark.parametrize("after_ms", sampled(range(0, 5_000, 1_200)))
@pytest.mark.parametrize(
    ("fence", "change"),
    [
        (Fence.LIFETIME, {"fence": Fence.NFTABLES}),
        (Fence.NONE, {"fence": Fence.LIFETIME}),
        (Fence.LIFETIME, {"keepalive_ms": 1_000, "dead_ms": 3_000}),
        (Fence.NONE, {"keepalive_ms": 1_000, "dead_ms": 3_000}),
        (Fence.NFTABLES, {"dead_ms": 10_001}),
    ],
    ids=["fence", "short lifetimes", "shorter intervals", "shorter intervals with quiet addresses", "shorter fence"],
)
def test_edit_at_any_moment_takes_no_address_away(fence: Fence, change: dict[str, Any], after_ms: int) -> None:
    world = cluster(keepalive_ms=5_000, dead_ms=20_000, init_dead_ms=20_000, guarded=True, fence=fence)
    world.run(after_ms)
    since = world.now
    for name in "ab":
        reconfigure(world, name, **change)
    world.run(20_000)
    assert (moves(world, since), world.without_holder_ms(since)) == ([], 0), transcript(world)


def test_fence_ends_the_overlap_that_a_short_dead_interval_would_allow() -> None:
    for fence in Fence:
        world = cluster(keepalive_ms=100, dead_ms=400, init_dead_ms=400, fence=fence)
        world.hosts["a"].kill()
        world.run(32_000)
        assert world.holders() == {"b"}
        assert (world.overlap_ms(0) == 0) is (fence is Fence.NFTABLES), transcript(world)


@pytest.mark.parametrize("dead_ms", [1_200, 8_000])
def test_member_that_was_rolled_back_adopts_its_addresses(dead_ms: int) -> None:
    world = cluster(keepalive_ms=200, dead_ms=dead_ms, init_dead_ms=dead_ms)
    since, saved = world.now, world.hosts["a"].snapshot()
    assert saved is not None
    world.run(600)
    world.hosts["a"].roll_back(saved)
    world.run(2 * dead_ms)
    assert reasons(world, "a", since) == [Reason.ADOPTED], transcript(world)
    assert world.without_holder_ms(since) == 0


@pytest.mark.parametrize("seed", sampled(range(4)))
def test_renamed_group_does_not_stop_the_units_of_its_successor(seed: int) -> None:
    world = cluster(units=UNITS, seed=seed)
    for name in "ba":
        reconfigure(world, name, groups=(group("renamed", units=UNITS),))
        world.run(K)
    world.run(2 * D)
    assert Reason.SERVICE_FAILED not in reasons(world, "a"), transcript(world)
    assert world.hosts["a"].systemd.running == list(UNITS)


def test_fence_of_a_killed_daemon_is_removed_if_it_was_turned_off_meanwhile() -> None:
    """Seed 1/59/fast: the table stayed, and dropped all packets when its member became the owner."""
    world = cluster(fence=Fence.NFTABLES)
    world.hosts["b"].kill()
    for name in "ab":
        reconfigure(world, name, fence=Fence.NONE)
    world.hosts["b"].start()
    world.run(D)
    world.hosts["a"].power_off()
    world.run(2 * D)
    assert world.holders() == {"b"}, transcript(world)


@pytest.mark.rule("GUARD-1")
def test_guardian_removes_an_address_whose_renewal_the_kernel_has_refused() -> None:
    """Seed 1/86/fast: the address was no longer in the guardian's plan, although the kernel still had it."""
    world = cluster(guarded=True, dead_ms=8_000)
    world.hosts["a"].kernel.refuses.add(SHARED)
    world.hosts["a"].trap = "Decided"
    world.run(8_000)
    assert world.holders() == {"b"}
    assert world.overlap_ms(0) == 0, transcript(world)


@pytest.mark.rule("HAND-21")
def test_address_that_waits_for_a_hook_is_not_added_when_its_group_is_renamed() -> None:
    """Seed 1/142/fast: the member kept an address for the new group that it had never held."""
    world = hooked(1_500)
    world.hosts["a"].power_off()
    while world.owners() != {"b"}:
        world.run(100)
    reconfigure(world, "b", groups=(group("renamed"),))
    world.run(1_000)
    assert world.holders() == set(), transcript(world)
    world.run(D)
    assert world.holders() == {"b"}, transcript(world)


def test_address_that_is_added_while_the_fence_is_replaced_answers_when_nft_has_ended() -> None:
    """Seed 1/155/lan/fast: the limit in docs/protocol.md, section 24."""
    assert episode.play(Scenario.drawn("1/155/lan/fast"), until_ms=340_000).broken is None
