"""The only link of a pair loses its carrier. The pair has the default intervals."""

from __future__ import annotations

import pytest

from sim.build import group
from sim.cluster import UNITS, plug, transcript
from sim.ports import DEFAULT_DEAD_MS, damaged, new_owners, run, smallest
from sim.world import World
from vyos_agent.core.events import Forced
from vyos_api.agent.node_config import Address
from vyos_api.states import Fence, Force, Quorum

UNIT = UNITS[0]


def unplug(world: World, names: str, down_ms: int, up_ms: int, times: int = 1) -> str:
    """Pull the cables of these members, and plug them in again. Returns the members that have got the group."""
    since_ms = world.now
    for is_up, for_ms in times * [(False, down_ms), (True, up_ms)]:
        for name in names:
            plug(world, name, up=is_up)
            world.run(300)
        world.run(for_ms)
    return new_owners(world, since_ms)


@pytest.mark.rule("PORT-11")
@pytest.mark.parametrize(("down_ms", "up_ms"), [(8_000, 10_000), (3_000, 3_000)])
def test_group_leaves_a_loose_cable_once_and_returns_after_the_repair(down_ms: int, up_ms: int) -> None:
    world = smallest(auto_failback=True)
    assert unplug(world, "a", down_ms, up_ms, times=4) == "b", transcript(world)
    for _ in range(6):
        assert (unplug(world, "a", down_ms, up_ms), damaged(world)) == ("", "a"), transcript(world)
    world.run(150_000)
    assert (world.holders(), damaged(world)) == ({"a"}, "")


@pytest.mark.rule("PORT-11")
@pytest.mark.parametrize(
    ("names", "down_ms", "up_ms", "times"),
    [("a", 1_000, 60_000, 2), ("a", 500, 20_000, 4), ("ba", 6_000, 12_000, 2), ("ba", 6_000, 12_000, 4)],
    ids=["network is configured twice", "short losses", "switch restarts twice", "switch restarts often"],
)
def test_other_losses_of_the_carrier_move_nothing(names: str, down_ms: int, up_ms: int, times: int) -> None:
    world = smallest()
    since_ms = world.now
    unplug(world, names, down_ms, up_ms, times)
    world.run(150_000)
    assert (new_owners(world, since_ms), damaged(world)) == ("", ""), transcript(world)


@pytest.mark.rule("PORT-11")
def test_restarts_of_the_switch_move_nothing_if_the_owners_port_returns_last() -> None:
    world = smallest()
    since_ms = world.now
    for _ in range(3):
        for name, is_up, for_ms in (("a", False, 0), ("b", False, 1_200), ("b", True, 700), ("a", True, 10_000)):
            plug(world, name, up=is_up)
            world.run(for_ms)
    assert new_owners(world, since_ms) == "", transcript(world)


@pytest.mark.rule("PORT-11")
@pytest.mark.parametrize("seed", range(3))
def test_restarts_of_the_switch_move_nothing_if_each_member_owns_a_group(seed: int) -> None:
    other = group("h", "ba", address=Address("192.168.0.99", 24, "eth0"))
    world = smallest(groups=[group(), other], seed=seed)
    since_ms = world.now
    for _ in range(3):
        for name, is_up, for_ms in (("a", False, 0), ("b", False, 3_000), ("b", True, 700), ("a", True, 40_000)):
            plug(world, name, up=is_up)
            world.run(for_ms)
    world.run(60_000)
    assert new_owners(world, since_ms) == "", transcript(world)


@pytest.mark.rule("PORT-11")
def test_owner_leaves_only_for_the_losses_that_it_had_as_the_owner() -> None:
    world = smallest()
    unplug(world, "b", 3_000, 10_000, times=2)
    world.hosts["a"].feed(Forced(Force.STANDBY))
    world.run(1_000)
    assert unplug(world, "b", 3_000, 10_000, times=2) == "", transcript(world)
    assert unplug(world, "b", 3_000, 10_000) == "a", transcript(world)


@pytest.mark.rule("PORT-8")
def test_owner_is_not_replaced_after_its_carrier_has_returned() -> None:
    """It still says for a keepalive interval that it is cut off."""
    world = smallest()
    since_ms = world.now
    for name, is_up, for_ms in (("b", False, 5_000), ("a", False, 13_000), ("b", True, 300), ("a", True, 10_000)):
        plug(world, name, up=is_up)
        world.run(for_ms)
    assert new_owners(world, since_ms) == "", transcript(world)


@pytest.mark.rule("LIFE-11")
def test_one_lost_frame_causes_more_frames_for_some_seconds() -> None:
    world = smallest()
    assert run(world, 5_000, a="no-tx") + run(world, 15_000) == ""
    hurried = world.network.frames["a"]
    world.run(20_000)
    assert world.network.frames["a"] - hurried == 4, "the usual rate has returned"


@pytest.mark.rule("LIFE-11")
@pytest.mark.parametrize("seed", range(4))
def test_group_leaves_a_cable_that_loses_half_of_the_frames(seed: int) -> None:
    assert run(smallest(seed=seed), DEFAULT_DEAD_MS + 15_000, a="loss") == "b"


@pytest.mark.rule("LINK-6")
def test_unplugged_owner_does_not_run_its_service_beside_the_new_owner() -> None:
    world = smallest(units=[UNIT])
    plug(world, "a", up=False)
    for _ in range(600):
        world.run(100)
        assert len(world.running(UNIT)) <= 1, transcript(world)
    assert world.running(UNIT) == {"b"}


@pytest.mark.rule("LINK-6")
def test_short_loss_of_the_carrier_stops_no_service() -> None:
    world = smallest(units=[UNIT])
    plug(world, "a", up=False)
    world.at(world.now + 2_000, lambda: plug(world, "a", up=True))
    for _ in range(300):
        world.run(100)
        assert world.running(UNIT) == {"a"}, transcript(world)


@pytest.mark.rule("LINK-6")
def test_service_returns_to_its_owner_after_a_long_restart_of_the_switch() -> None:
    world = smallest(units=[UNIT])
    unplug(world, "ba", 3 * DEFAULT_DEAD_MS, 3_000)
    assert len(world.holders()) == 1, transcript(world)
    assert world.running(UNIT) == world.holders(), transcript(world)


@pytest.mark.rule("LINK-6")
@pytest.mark.parametrize("later_ms", range(0, 5_000, 1_000))
def test_lease_that_ends_in_a_short_restart_of_the_switch_moves_nothing(later_ms: int) -> None:
    world = smallest(units=[UNIT])
    world.run(later_ms)
    assert (unplug(world, "ba", 6_000, 12_000), world.running(UNIT)) == ("", {"a"}), transcript(world)


@pytest.mark.rule("SLEEP-4")
def test_pair_with_a_witness_serves_as_soon_as_it_meets_after_a_restart_of_the_switch() -> None:
    world = smallest(quorum=Quorum.WITNESS, fence=Fence.LIFETIME)
    assert world.holders() == {"a"}
    unplug(world, "ab", 3 * DEFAULT_DEAD_MS, 3_000)
    assert len(world.holders()) == 1, transcript(world)
