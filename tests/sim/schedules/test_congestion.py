"""Other clusters of the daemon are in so many handovers that this one's moves must wait (docs/protocol.md [MOVE-4])."""

from __future__ import annotations

import pytest

from sim.build import check, group
from sim.cluster import D, cordon, plug, reconfigure, transcript
from sim.ports import site
from sim.world import World
from vyos_agent.core.ownership.handover import MovePhase

pytestmark = pytest.mark.rule("MOVE-4")

CHECKS = [check(), check("required", releases=True)]


def congest(world: World, name: str, phase: MovePhase = MovePhase.PREPARING) -> None:
    agent = world.hosts[name].agent
    for number in range(16):
        agent.call(agent.daemon._shared.pace.record, f"c{number}", phase)  # noqa: SLF001 (one cluster is simulated)


@pytest.mark.parametrize("cause", ["web", "required", "cordon", "maintenance", "failback"])
def test_planned_move_waits_for_room(cause: str) -> None:
    world = site(groups=[group(checks=CHECKS)])
    congest(world, "a")
    if cause == "cordon":
        cordon(world, "a")
    elif cause in ("web", "required"):
        world.hosts["a"].check("g", cause, passes=False)
    else:
        edited = group(checks=CHECKS, maintenance="a")
        if cause == "failback":
            edited = group("g", "ba", checks=CHECKS, auto_failback=True)
        for name in "ab":
            reconfigure(world, name, groups=(edited,))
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
