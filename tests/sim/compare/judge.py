"""Play scenarios with the product that Python finds, and add up what the client has seen.

    python -m sim.compare.judge FIRST COUNT    print the `Result` of each scenario as a line of JSON
    python -m sim.compare.judge NUMBER         print the timeline of one

This knows nothing of the election.
"""

from __future__ import annotations

import contextlib
import functools
import itertools
import math
import traceback
from collections.abc import Callable, Iterator, Sequence

from sim import versions
from sim.compare import scenarios
from sim.compare.result import Result
from sim.compare.scenarios import Scenario
from sim.compare.site import STEP_MS, Sample, ScenarioSite
from sim.memo import shared_decoding

WARM_UP_S = 14
"""By then, r1 serves, and the standbys have all their results."""
RECOVERY_S = 20
"""The site is watched for this time and two dead intervals after the last change."""


def play(scenario: Scenario) -> tuple[Result, list[str]]:
    """Return the result and the timeline of a scenario."""
    with shared_decoding():
        site = ScenarioSite(scenario.number, scenario.setup)
        with contextlib.closing(site.world):
            keepalive_ms, _ = scenario.setup.intervals_ms
            site.wait(WARM_UP_S + site.world.rng.randrange(keepalive_ms) / 1000)
            assert site.samples[-1].is_served, "the site does not serve its client before the first fault"
            del site.samples[:-1]  # the last one shows where a move at the time 0 begins
            site.world.log.clear()
            zero_ms = site.world.now
            _cause_outages(site, scenario)
            timeline = _timeline(site.world.log, site.samples, zero_ms)
    return _add_up(scenario, site), timeline


def _cause_outages(site: ScenarioSite, scenario: Scenario) -> None:
    zero_s = site.now_s()
    # A standing state may move the group. An earlier connection would then be broken before any fault.
    changes: list[tuple[float, Callable[[], None]]] = [
        (scenario.standing.settled_s(scenario.setup), site.open_connection)
    ]
    changes += [(outage.begin_s, functools.partial(site.cause, outage.fault)) for outage in scenario.outages]
    ending = (outage for outage in scenario.outages if math.isfinite(outage.end_s))
    changes += [(outage.end_s, functools.partial(site.end, outage.fault)) for outage in ending]
    for at_s, change in sorted(changes, key=lambda change: change[0]):
        site.wait(max(0, zero_s + at_s - site.now_s()))
        change()
    site.wait(RECOVERY_S + 2 * scenario.setup.dead_s)


def _add_up(scenario: Scenario, site: ScenarioSite) -> Result:
    def seconds(moments: Iterator[bool]) -> float:
        return list(moments).count(True) * STEP_MS / 1000

    samples = site.samples
    lost_s = seconds(sample.could_be_served and not sample.is_served for sample in samples)
    routers = [router for router, _ in itertools.groupby(sample.router for sample in samples if sample.router)]
    return Result(
        scenario.number,
        lost_s=lost_s,
        excess_s=round(max(0, lost_s - len(scenario.faults) * scenario.setup.dead_s), 1),
        twice_s=seconds(sample.is_twice for sample in samples),
        green_s=seconds(bool(sample.falsely_green) for sample in samples),
        owner_green_s=seconds(not sample.falsely_green.isdisjoint(sample.holders) for sample in samples),
        broken=1 if site.connection and site.connection.end else 0,
        moves=len(routers) - 1,
    )


def _timeline(log: Sequence[str], samples: Sequence[Sample], zero_ms: int) -> list[str]:
    """Return the simulator's log, together with each change of what the client sees."""
    entries = [(int(at_ms) - zero_ms, text) for at_ms, text in (line.split(maxsplit=1) for line in log)]
    step = 0
    for text, alike in itertools.groupby(map(_describe, samples)):
        entries.append((step * STEP_MS - zero_ms % STEP_MS, f"client {text}"))
        step += len(list(alike))
    return [f"{at_ms / 1000:8.2f} {text}" for at_ms, text in sorted(entries, key=lambda entry: entry[0])]


def _describe(sample: Sample) -> str:
    remarks = {
        f"is served by {sample.router}": sample.is_served,
        "is not served": not sample.is_served,
        "no router could serve": not sample.could_be_served,
        "two routers serve": sample.is_twice,
        f"the status is green on {' and '.join(sorted(sample.falsely_green))}": sample.falsely_green,
    }
    return "; ".join(remark for remark, applies in remarks.items() if applies)


def _result(number: int) -> Result:
    try:
        result, _ = play(scenarios.draw(number))
    except Exception as error:  # an error of one commit is a result, too
        return Result(number, error=traceback.format_exception_only(error)[-1].strip())
    return result


def _report(number: int) -> list[str]:
    result, timeline = play(scenarios.draw(number))
    return [*timeline, str(result)]


if __name__ == "__main__":
    versions.print_results(_result, _report)
