"""Run a scenario: bursts of faults and quiet periods in turn, until its time is over or an invariant fails.

A transcript has the seed and the bursts. `sim.long_simulation --replay` runs it again, and `shrink` shortens it.
"""

from __future__ import annotations

import collections
import dataclasses
import itertools
from collections.abc import Iterable

from sim.checks import bounds, failover_ready, service
from sim.checks.frame_checks import Broken
from sim.faults import api, fast_takeover, gateway, life, net, spec, work
from sim.faults.driver import Driver
from sim.faults.kinds import Fault
from sim.scenario import SERVED, Burst, Scenario

CATALOGUE = (life, net, spec, work, api, gateway, fast_takeover)
"""The modules that register kinds of faults when they are imported."""


@dataclasses.dataclass(slots=True)
class Outcome:
    """The result of one run."""

    seed: str
    keepalive_ms: int
    simulated_ms: int
    done: collections.Counter[str]
    transitions: collections.Counter[tuple[str, str, str]]
    facts: collections.Counter[str]
    excuses: collections.Counter[tuple[str, str]]
    armed: collections.Counter[str]
    bursts: list[Burst]
    broken: Broken | Exception | None = None
    log: list[str] = dataclasses.field(default_factory=list)


def play(
    scenario: Scenario, bursts: Iterable[Burst] | None = None, *, until_ms: int = 2**62, off: Iterable[str] = ()
) -> Outcome:
    """Run these bursts, or those of the seed for `until_ms`. `off` has the names of invariants that are not checked."""
    driver = scenario.driver()
    world = driver.world
    if world.invariants is not None:
        world.invariants.off |= set(off)
    begun_ms = world.now
    done: list[Burst] = []
    broken: Exception | None = None
    try:
        if SERVED not in scenario.seed:  # such a site starts while its first fault waits
            world.run(bounds.of(world).placed_ms + scenario.spec.init_dead_ms)
        for burst in scenario.bursts() if bursts is None else bursts:
            if world.now - begun_ms >= until_ms:
                break
            done.append(burst)
            _suffer(driver, burst)
    except Exception as error:
        broken = error
    world.close()
    return Outcome(
        seed=scenario.seed,
        keepalive_ms=scenario.spec.keepalive_ms,
        simulated_ms=world.now - begun_ms,
        done=driver.done,
        transitions=collections.Counter(
            {(b.name, a.name, r.value): n for (b, a, r), n in world.history.transitions.items()}
        ),
        facts=world.history.facts,
        excuses=world.history.excuses,
        armed=world.history.armed,
        bursts=done,
        broken=broken,
        log=world.log,
    )


def _suffer(driver: Driver, burst: Burst) -> None:
    world = driver.world
    if burst.quiet == "owner-dies":
        _judge_the_status(driver, burst)
        return
    if burst.quiet == "served":
        world.history.facts[service.judge(driver, burst.faults)] += 1
        return
    for fault in burst.faults:
        driver.inflict(fault)
    if burst.quiet == "none":
        return
    driver.heal()
    limits = bounds.of(world)
    delayed_ms = limits.dead_ms if world.now < world.quiet.replayed_ms + limits.placed_ms else 0
    world.run((limits.settled_ms if burst.quiet == "settled" else limits.placed_ms) + 2 * delayed_ms + 100)
    if world.invariants is not None:
        world.invariants.settled()


def _judge_the_status(driver: Driver, burst: Burst) -> None:
    driver.world.invariants, driver.lasting = None, True  # the other invariants expect each fault to end
    trial = failover_ready.Trial(driver)
    for fault in burst.faults:
        driver.inflict(fault)
    trial.kill_an_owner_if_ready()


def write(seed: str, bursts: Iterable[Burst]) -> str:
    """Return the transcript of a run."""
    lines = [f"scenario {seed}"]
    for burst in bursts:
        lines += [f.text for f in burst.faults]
        lines.append(f"quiet {burst.quiet}")
    return "\n".join(lines) + "\n"


def read(text: str) -> tuple[Scenario, list[Burst]]:
    """Parse a transcript. Lines that begin with # are comments."""
    lines = [line for line in text.splitlines() if line.strip() and not line.startswith("#")]
    word, seed = lines[0].split(maxsplit=1)
    assert word == "scenario", lines[0]
    bursts: list[Burst] = []
    for is_quiet, chunk in itertools.groupby(lines[1:], lambda line: line.startswith("quiet ")):
        if is_quiet:
            quiets = [line.split()[1] for line in chunk]
            if bursts and bursts[-1].quiet == "":
                bursts[-1] = dataclasses.replace(bursts[-1], quiet=quiets.pop(0))
            bursts += [Burst((), p) for p in quiets]
        else:
            bursts.append(Burst(tuple(Fault.parse(line) for line in chunk), ""))
    return Scenario.drawn(seed), [b if b.quiet else dataclasses.replace(b, quiet="placed") for b in bursts]
