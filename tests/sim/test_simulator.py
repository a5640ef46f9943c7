"""Tests of the simulator: its clocks, queues and networks behave as described, and it detects violated invariants."""

from __future__ import annotations

import random

import pytest

from hack import shrink
from hack.long_simulation import Total
from hack.state_table import ROWS
from sim import episode
from sim.build import SHARED, config, group
from sim.checks import bounds
from sim.checks.frame_checks import Broken
from sim.cluster import D
from sim.faults.kinds import KINDS, SLOW_TIME_KEPT_MS, Fault, draw, draw_api
from sim.machine.clock import Clock
from sim.machine.kernel import LATE_MS, Kernel
from sim.machine.sockets import QUEUE_MAX, Sockets
from sim.machine.transport import PORT
from sim.scenario import Burst, Scenario
from sim.world import World
from vyos_agent.core.ownership import guards


def test_full_receive_buffer_drops_the_newest_frames() -> None:
    sockets, clock = Sockets(), Clock(0, local_ms=1)
    taken = [sockets.receive(bytes([i % 256]), "eth0", PORT, clock.wall_offset_ms + i) for i in range(QUEUE_MAX + 10)]
    assert taken == [True] * QUEUE_MAX + [False] * 10
    assert [f.at_ms for f, _ in sockets.drain(5_000, clock)] == [5_000] * QUEUE_MAX, (
        "none is dated before the previous drain"
    )


def test_simulated_kernel_removes_addresses_late_but_never_early() -> None:
    for seed in range(50):
        kernel = Kernel(random.Random(seed))
        kernel.apply({SHARED: 2_000}, 0)
        assert kernel.holds(1_999) == {SHARED}
        assert kernel.holds(2_000 + LATE_MS) == frozenset()
        assert kernel.left_ms(1_500) == {SHARED: 500}


def test_every_kind_of_fault_can_be_drawn_and_parsed() -> None:
    for seed in range(5):
        shape = Scenario.drawn(f"kinds/{seed}").shape
        rng = random.Random(seed)
        for name, kind in KINDS.items():
            fault = Fault(rng.randint(0, 9_999), name, kind.draw(rng, shape))
            assert Fault.parse(fault.text) == fault
    drawn = {draw(rng, shape, 0).kind for _ in range(5_000)}
    assert drawn | {draw_api(rng, shape, 0).kind for _ in range(100)} == set(KINDS)


def test_shortened_run_is_reported_as_incomplete() -> None:
    missing = Total().missing()
    assert len([m for m in missing if m.startswith("fault ")]) == len(KINDS)
    assert len([m for m in missing if m.startswith("transition ")]) == len(ROWS)


def test_violation_is_detected_and_its_schedule_is_shortened(monkeypatch: pytest.MonkeyPatch) -> None:
    """The core is changed to report Standby too early. The simulator must fail and shorten the schedule."""
    monkeypatch.setattr(guards, "_is_swept", lambda machine, turn, **but: True)
    scenario = Scenario.drawn("check/2/any")
    noise = Burst((Fault(5, "wall-step", ("a", "50")), Fault(5, "hint", ("b", "g0", "3"))), "settled")
    apart = Fault(5, "partition", ("a|b,c,d,e,f,g,h", str(4 * scenario.shape.dead_ms)))
    cut = Burst((apart, Fault(5, "wall-step", ("b", "50"))), "placed")
    outcome = episode.play(scenario, [noise, cut, noise])
    assert isinstance(outcome.broken, Broken)
    short = shrink.shrink(scenario, outcome.bursts)
    assert shrink.cause(short) == outcome.broken.name
    assert sum(len(b.faults) for b in short.bursts) < sum(len(b.faults) for b in outcome.bursts)


def test_equal_seeds_give_equal_runs() -> None:
    logs = []
    for _ in range(2):
        world = World([config(m, [group(members="abc")]) for m in "abc"], seed=9)
        world.start()
        world.loss = 0.2
        world.run(6 * D)
        logs.append(world.log)
    assert logs[0] == logs[1]


def test_time_limits_use_the_slowest_pending_kernel_call() -> None:
    """Seed 14001/28/fast: a call of 400 ms was judged by the maximum of a later, faster period, 20 ms."""
    driver = Scenario.drawn("1/1/fast").driver()
    driver.inflict(Fault(0, "slow-netlink", ("a", "400", "400")))
    driver.inflict(Fault(500, "slow-netlink", ("a", "20", "300")))
    assert bounds.of(driver.world).netlink_ms == 400
    driver.world.run(SLOW_TIME_KEPT_MS)
    assert bounds.of(driver.world).netlink_ms == 20
    driver.world.run(400)
    assert bounds.of(driver.world).netlink_ms < 20


def test_removed_group_may_move_until_every_member_has_the_removal() -> None:
    """Seed 16001/555/any: a member without new configurations still owned a group that had been removed."""
    driver = Scenario.drawn("1/1/fast").driver()
    world = driver.world
    world.start()
    driver.inflict(Fault(20_000, "extra-group", ("30000",)))
    world.run(10_000)
    driver.inflict(Fault(0, "no-config", (next(iter(world.hosts)), "200000")))
    world.run(60_000)
    assert "extra" not in world.groups
    quiet_ms = world.quiet.quiet_since("extra")
    driver.heal()
    assert world.quiet.quiet_since("extra") > quiet_ms
