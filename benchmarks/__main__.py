"""`make bench`: measure failovers, costs at rest, a gateway, fast takeovers and commands, and write the reports."""

from __future__ import annotations

import argparse
import sys
import time
import traceback
from collections.abc import Iterator, Sequence
from functools import partial
from typing import Any

from benchmarks import commands, false_takeovers, machine
from benchmarks.failover import lanes, plan, rows
from benchmarks.failover.systems import SYSTEMS
from benchmarks.failover.words import SETTINGS, Fault
from benchmarks.gateway import forwarding, growth, takeover
from benchmarks.gateway import plan as gateway_plan
from benchmarks.gateway import systems as gateway_systems
from benchmarks.gateway import trials as gateway_trials
from benchmarks.recording import BUILD, Results, Row
from testbed import commits
from testbed.paths import REPO
from testbed.shell import TestbedError, exit_code, progress

Job = partial[Row] | partial[Iterator[Row]]
PARTS = ("failover", "rest", "gateway", "sync", "growth", "forwarding", "takeover")
FAILOVER_N = 8
GATEWAY_N = 3
TAKEOVER_N = 10
COSTS_N = 3
FAILOVER_LANES, REST_LANES = 4, 2
"""Trials mostly wait, so four pairs do not disturb each other on two CPUs. CPU time is more sensitive."""
LIMIT_MINUTES = 90
"""No trial starts after this time, so that a slow machine ends, too."""


def main() -> int:
    """Run the benchmark and return the exit code."""
    options = _parse()
    return exit_code("bench", lambda: _run(options), "interrupted; the results so far are in build/")


def _run(options: argparse.Namespace) -> int:
    results = Results.load() if options.what == "draw" else _measure(options)
    from benchmarks.report import page  # the lanes are forked, and should not inherit matplotlib

    publish = results.run["complete"] and results.run["commit"]
    path = page.write(results, REPO if publish else BUILD / "bench")
    print(page.tables(results))
    progress(f"wrote {path.relative_to(REPO)}" + ("" if publish else "; only a full run of a commit is published"))
    for job in results.run["failed"]:
        progress(f"failed: {job}")
    if options.what == "all" and not _is_limited(options):
        commands.main(options.n or commands.RUNS)
    return 1 if results.run["failed"] else 0


def _is_limited(options: argparse.Namespace) -> bool:
    return bool(options.systems or options.settings or options.faults)


def _measure(options: argparse.Namespace) -> Results:
    begun_s, stolen_s = time.monotonic(), machine.stolen_s()
    deadline_s = begun_s + LIMIT_MINUTES * 60
    what, n, systems, settings, faults = options.what, options.n, options.systems, options.settings, options.faults
    limited, costs_n = _is_limited(options), min(n or COSTS_N, COSTS_N)
    failovers, rests, gateways, takeovers = [], [], [], []
    side_by_side = []
    if what in ("all", "failover"):
        failovers = plan.failovers(n or FAILOVER_N, systems, settings, [*map(Fault, faults)])
    if what == "rest" or (what == "all" and not limited):
        rests = plan.rests(costs_n, systems, settings)
    if what == "gateway" or (what == "all" and not limited):
        gateways = gateway_plan.jobs(n or GATEWAY_N, costs_n, systems, faults)
    elif what == "sync":
        gateways = gateway_plan.sync_jobs(n or GATEWAY_N, systems)
    if what == "growth" or (what == "all" and not limited):
        gateways += growth.jobs(costs_n, systems)
        side_by_side += growth.rest_jobs(costs_n, systems)
    if what == "forwarding" or (what == "all" and not limited):
        side_by_side += forwarding.jobs(costs_n, systems)
    if what == "takeover" or (what == "all" and not limited):
        takeovers = takeover.jobs(n or TAKEOVER_N, systems, faults)
    if not (failovers or rests or gateways or side_by_side or takeovers):
        raise TestbedError("no measurement matches SYSTEMS, SETTINGS and FAULTS")
    packages = gateway_plan.PACKAGES * bool(gateways or side_by_side or takeovers)
    facts = machine.prepare(sorted({job.system for job in failovers + rests}), packages)
    if not facts["commit"]:
        progress("the code has uncommitted changes or is not in Git, so the page will not be published")
    results = Results(facts | {"complete": False, "failed": [], "false_takeovers": {}})

    def take(kind: str, content: Any) -> None:
        {"trial": results.trials, "rest": results.rest, "failed": results.run["failed"]}[kind].append(content)

    try:
        lanes.work(min(FAILOVER_LANES, len(failovers)), failovers, deadline_s, take)
        lanes.work(min(REST_LANES, len(rests)), rests, deadline_s, take)
        results.gateway += in_turn([*gateways, *side_by_side], deadline_s, results.run)
        results.takeover += in_turn(takeovers, deadline_s, results.run)
        results.run["complete"] = what == "all" and not (limited or n) and time.monotonic() < deadline_s
    finally:
        if facts["commit"] and not commits.is_checked_out(facts["commit"]):  # the daemons start from the working tree
            results.run["commit"] = facts["commit"] = None
        took_s = time.monotonic() - begun_s
        results.run |= {"minutes": round(took_s / 60), "steal": round((machine.stolen_s() - stolen_s) / took_s, 4)}
        results.save()  # the trials must outlast a bug in what follows
        results.failover = [row | facts for row in rows.rows(results.trials)]
        results.save()
    return results


def in_turn(jobs: Sequence[Job], deadline_s: float, run: Row) -> Iterator[Row]:
    """Run jobs on the gateway one after another, and yield their rows. Note failures and false takeovers in `run`."""
    for job in jobs:
        if time.monotonic() > deadline_s:
            break
        name = ", ".join(["gateway", job.func.__name__, *map(str, job.args)])
        measured = None
        try:
            measured = false_takeovers.repeated(partial(_rows, job), name, run["false_takeovers"])
        except Exception:  # one trial must not end a run of an hour
            progress(f"{name}: failed:\n{traceback.format_exc()}")
        if measured is None:
            run["failed"].append(name)
        else:
            progress(name)
            yield from measured


def _rows(job: Job) -> list[Row]:
    result = job()
    return [result] if isinstance(result, dict) else list(result)


def _parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="bench", description=__doc__, allow_abbrev=False)
    parser.add_argument("what", choices=("all", *PARTS, "draw"))
    gateway = sys.argv[1:2] in (["gateway"], ["sync"], ["growth"], ["forwarding"])
    systems = [*gateway_systems.SYSTEMS, *gateway_systems.WITH_VIRTUAL_MAC] if gateway else [*SYSTEMS]
    faults = [*gateway_trials.FAULTS] if gateway else [fault.value for fault in Fault]
    if sys.argv[1:2] == ["takeover"]:
        systems, faults = [*takeover.SYSTEMS], ["power-off"]
    parser.add_argument("--systems", nargs="+", default=(), choices=systems)
    parser.add_argument("--settings", nargs="+", default=(), choices=[*SETTINGS])
    parser.add_argument("--faults", nargs="+", default=(), choices=faults)
    parser.add_argument("--n", type=int, help="trials for each system, setting and fault")
    options = parser.parse_args()
    if options.n is not None and options.n < 1:
        parser.error("N must be at least 1")
    return options


if __name__ == "__main__":
    sys.exit(main())
