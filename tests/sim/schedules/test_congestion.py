"""Other clusters of the daemon are in so many handovers that this one's moves must wait (docs/protocol.md [MOVE-4])."""

from __future__ import annotations

import msgspec
import pytest

from sim.build import SHARED, check, group
from sim.cluster import D, cordon, plug, reconfigure, transcript
from sim.ports import GUESTS, HOSTS, run, site, smallest
from sim.world import World
from vyos_agent.core.ownership.handover import MovePhase

pytestmark = pytest.mark.rule("MOVE-4")

CHECKS = [check(), check("required", releases=True)]


def congest(world: World, name: str, phase: MovePhase = MovePhase.PREPARING) -> None:
    agent = world.hosts[name].agent
    for number in range(16):
        agent.call(agent.daemon._shared.pace.record, f"c{number}", phase)  # noqa: SLF001 (one cluster is simulated)


@pytest.mark.parametrize("cause", ["web", "required", "cordon", "failback"])
def test_planned_move_waits_for_room(cause: str) -> None:
    """An edit waits for room by itself. So it comes first, and the standby's failed check holds the move until then."""
    world = site(groups=[group(checks=CHECKS)])
    world.hosts["b"].check("g", "web", passes=False)
    world.run(D)
    if cause == "cordon":
        cordon(world, "a")
    elif cause == "failback":
        for name in "ab":
            reconfigure(world, name, groups=(group("g", "ba", checks=CHECKS, auto_failback=True),))
    world.run(D)
    congest(world, "a")
    world.hosts["b"].check("g", "web", passes=True)
    if cause in ("web", "required"):
        world.hosts["a"].check("g", cause, passes=False)
    world.run(10 * D)
    assert world.holders() == {"a"}, transcript(world)
    congest(world, "a", MovePhase.NONE)
    world.run(200)
    assert world.holders() == {"b"}, transcript(world)


@pytest.mark.parametrize("fault", ["power", "cable"])
def test_takeover_and_release_do_not_wait(fault: str) -> None:
    def takeover_ms(*, is_congested: bool) -> int:
        world = site(groups=[group(checks=CHECKS)])
        for name in "ab" * is_congested:
            congest(world, name)
        since_ms = world.now
        if fault == "power":
            world.hosts["a"].power_off()
        else:
            plug(world, "a", up=False)
        while world.holders() != {"b"} and world.now < since_ms + 10 * D:
            world.run(10)
        return world.now - since_ms

    assert takeover_ms(is_congested=True) == takeover_ms(is_congested=False) < 2 * D


def test_move_from_a_silent_port_does_not_wait_although_a_check_fails_too() -> None:
    world = site(groups=[group(checks=CHECKS)])
    congest(world, "a")
    world.hosts["a"].check("g", "required", passes=False)
    run(world, 20_000, a="silent")
    assert "b" in world.holders(), transcript(world)


def test_port_that_is_down_on_both_members_lets_no_move_jump_the_queue() -> None:
    world = site(groups=[msgspec.structs.replace(group(checks=CHECKS), addresses=(SHARED, GUESTS))])
    for name in "ab":
        plug(world, name, up=False, interface=GUESTS.interface)
    world.run(D)
    congest(world, "a")
    world.hosts["a"].check("g", "web", passes=False)
    world.run(10 * D)
    assert world.holders() == {"a"}, transcript(world)
    congest(world, "a", MovePhase.NONE)
    world.run(200)
    assert world.holders() == {"b"}, transcript(world)


@pytest.mark.rule("PORT-5")
def test_owner_that_a_peer_has_left_searches_fast_until_a_neighbor_replies() -> None:
    """Without a neighbor, its claim would lose against that of a peer that starts behind a blocked port."""
    world = smallest()
    known = world.neighbors.known["a", "eth0"]
    with_departed_first = {f"192.168.0.{20 + number}": None for number in range(8)} | known
    known.clear()
    known.update(with_departed_first)
    world.hosts["b"].terminate()
    run(world, 2_000, b="silent")
    world.hosts["b"].start()
    world.neighbors.known["b", "eth0"][HOSTS[0]] = None
    run(world, 36_000, b="silent")
    run(world, 10_000)
    assert world.holders() == {"a"}, transcript(world)
