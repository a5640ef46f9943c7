"""The simulator detects faults that are put into the product, and repeats its runs."""

from __future__ import annotations

import asyncio
import inspect

import pytest

from sim import episode, shrink
from sim.checks.frame_checks import Broken
from sim.cluster import D, cluster
from sim.faults.kinds import Fault
from sim.scenario import Burst, Scenario
from vyos_agent.core.ownership import guards
from vyos_agent.core.ownership.group import GroupMachine
from vyos_agent.guardian import process as guardian
from vyos_api.states import Quorum


def test_violation_is_detected_and_its_schedule_is_shortened(monkeypatch: pytest.MonkeyPatch) -> None:
    """The core is changed to report Standby too early. The simulator must fail and shorten the schedule."""
    monkeypatch.setattr(guards, "_holds_none", lambda machine, turn, **but: True)
    scenario = Scenario.drawn("check/2/any")
    noise = Burst((Fault(5, "wall-step", ("a", "50")), Fault(5, "hint", ("b", "g0", "3"))), "settled")
    apart = Fault(5, "partition", ("a|b,c,d,e,f,g,h", str(4 * scenario.shape.dead_ms)))
    cut = Burst((apart, Fault(5, "wall-step", ("b", "50"))), "placed")
    outcome = episode.play(scenario, [noise, cut, noise])
    assert isinstance(outcome.broken, Broken)
    short = shrink.shrink(scenario, outcome.bursts)
    assert shrink.cause(short) == outcome.broken.name
    assert sum(len(b.faults) for b in short.bursts) < sum(len(b.faults) for b in outcome.bursts)


@pytest.mark.parametrize("quorum", [Quorum.NONE, Quorum.MAJORITY])
def test_missing_takeover_is_detected(quorum: Quorum, monkeypatch: pytest.MonkeyPatch) -> None:
    world = cluster("abc", quorum=quorum, dead_ms=4_000)
    monkeypatch.setattr(GroupMachine, "take_over", lambda machine, snap: None)
    world.hosts["a"].power_off()
    with pytest.raises(Broken, match="has a holder"):
        world.run(6_000)


def test_guardian_that_leaves_the_addresses_is_detected(monkeypatch: pytest.MonkeyPatch) -> None:
    """Without a guardian, this dead interval would excuse the overlap."""
    world = cluster(keepalive_ms=100, dead_ms=400, init_dead_ms=400, guarded=True)
    monkeypatch.setattr(guardian.Guardian, "release", lambda self, numbers: None)
    world.run(D)
    world.hosts["a"].kill()
    with pytest.raises(Broken, match="one holder"):
        world.run(D)


def test_process_can_be_killed_in_the_body_of_a_task_group():
    async def parent():
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(asyncio.sleep(60))
            await asyncio.sleep(60)  # in simulated time, and the kill comes first

    world = cluster()
    host = world.hosts["a"]
    work = parent()
    host.agent.process.run(lambda: asyncio.get_running_loop().create_task(work))
    world.run(10)
    host.kill()
    assert inspect.getcoroutinestate(work) == inspect.CORO_CLOSED
