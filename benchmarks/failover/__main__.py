"""`make bench`, its variants and `make soak`: measure, save the results, and write tables and plots."""

from __future__ import annotations

import argparse
import math
import os
import sys
import time
from collections.abc import Sequence

from benchmarks.failover import lanes, large, plan, soak
from benchmarks.failover.environment import machine
from benchmarks.failover.environment.lan import SHARED_ADDRESSES
from benchmarks.failover.plan import Limits, Work
from benchmarks.failover.results import pages, summary, table
from benchmarks.failover.results.rows import Row
from benchmarks.failover.results.store import BUILD, Store, remember, write
from benchmarks.failover.systems import SYSTEMS
from benchmarks.failover.words import SETTINGS, Fault
from testbed.shell import TestbedError, exit_code, progress
from vyos_api.limits import GROUPS
from vyos_api.runtime import env_settings

BENCH_MINUTES, DEFAULTS_MINUTES = 108.0, 240.0
"""No new trial starts after this time. `make bench` takes at most 110 minutes, including preparation and plots."""
LANES, DEFAULTS_LANES = 4, 6
"""Number of parallel lanes. There are more at 5 s / 20 s, where trials mostly wait."""


def main(argv: Sequence[str] | None = None) -> int:
    """Run the benchmark and return the exit code."""
    options = _parse(argv)
    stopped = "interrupted; namespaces and processes were removed, results so far are in build/"
    return exit_code("bench", lambda: _run(options), stopped)


def _run(options: argparse.Namespace) -> None:
    if options.what == "page":
        summary.publish()
        return
    if os.geteuid() != 0:
        raise TestbedError("the routers are network namespaces of this machine: run it as root (sudo make bench)")
    if options.what == "soak":
        soak.run(options.rest_minutes, options.load_minutes, options.systems)
    elif options.what == "large":
        _large(options.members, options.groups or plan.LARGE_GROUPS, options.lanes)
    else:
        _bench(options)


def _large(members: Sequence[int], groups: Sequence[int], count: int | None) -> None:
    if max(members) > 1 + min(groups) * large.SECONDARIES:
        raise TestbedError(f"GROUPS={min(groups)} cannot name {max(members)} members: use more groups")
    run = machine.prepare(["vyoscluster"]) | {"run": "make bench WHAT=large"}
    found: list[Row] = []
    BUILD.mkdir(exist_ok=True)
    try:
        for part in plan.large_parts(members, groups):
            lanes.work(count or len(part), part, math.inf, lambda _, row: found.append(row | run))
    finally:
        write(BUILD / "bench-large.json", found)
        remember(found)
        with env_settings.readable(end=False):
            print(table.large(found))


def _bench(options: argparse.Namespace) -> None:
    begin_s = time.monotonic()
    faults = tuple(map(Fault, options.faults))
    limits = Limits(options.systems, options.settings, faults, options.n, options.groups, options.clusters)
    if options.what == "defaults":
        name, minutes, count = "bench-defaults", DEFAULTS_MINUTES, options.lanes or DEFAULTS_LANES
        counts = plan.DEFAULTS_N
    else:
        name, minutes, count = "bench", BENCH_MINUTES, options.lanes or LANES
        counts = plan.BENCH_N
    todo = [] if limits.n == 0 else plan.jobs(counts, limits)
    rests = [] if limits.faults or limits.n else plan.rests(counts, limits)
    systems = sorted({job.system for job in todo} | {job.system for job in rests})
    if not systems:
        raise TestbedError("no trial matches SYSTEMS, SETTINGS and FAULTS")
    command = "make bench WHAT=defaults" if options.what == "defaults" else "make bench"
    store = Store(name, machine.prepare(systems) | {"run": command, "lanes": count})
    progress(f"{sum(job.trials for job in todo)} trials and {len(rests)} pairs at rest, in at most {minutes:g} minutes")
    deadline_s = begin_s + minutes * 60
    missed: list[Work] = []
    try:
        for part, at_once in plan.parts(rests, todo, count):
            missed += lanes.work(at_once, part, deadline_s, store.take)
    finally:
        store.close()
        with env_settings.readable(end=False):
            print("\n\n".join(pages.tables(store.rows, store.rest)))
    for job in missed:
        progress(f"skipped, because the time was over: {job}")
    whole = limits == Limits() and not (missed or store.lost)
    for path in pages.draw(name, store.rows, store.rest, pages.DOCS if whole else pages.PARTIAL):
        progress(f"wrote {path}")
    progress(f"{(time.monotonic() - begin_s) / 60:.0f} minutes; results are in build/{name}.json")


def _parse(argv: Sequence[str] | None) -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="bench", description=__doc__, allow_abbrev=False)
    add = parser.add_argument
    add("what", choices=("bench", "defaults", "large", "page", "soak"))
    add("--systems", nargs="+", default=(), choices=list(SYSTEMS))
    add("--settings", nargs="+", default=(), choices=list(SETTINGS))
    add("--faults", nargs="+", default=(), choices=[fault.value for fault in Fault])
    add("--n", type=int, help="trials for each system, setting and fault; 0: only the costs at rest")
    add("--groups", nargs="+", default=(), type=int, choices=range(1, GROUPS + 1), metavar="N", help="at rest")
    add(
        "--clusters",
        nargs="+",
        default=(),
        type=int,
        choices=range(1, len(SHARED_ADDRESSES) + 1),
        metavar="N",
        help="at rest",
    )
    add("--members", nargs="+", default=plan.LARGE_MEMBERS, type=int, choices=plan.LARGE_MEMBERS, help="large")
    add("--lanes", type=int, help=f"number of parallel lanes (default: {LANES}, defaults: {DEFAULTS_LANES})")
    add("--rest-minutes", type=int, help=f"soak: minutes at rest (default: {soak.REST_MINUTES})")
    add("--load-minutes", type=int, help=f"soak: minutes with busy CPUs (default: {soak.LOAD_MINUTES})")
    return parser.parse_args(argv)


if __name__ == "__main__":
    with env_settings.readable():
        sys.exit(main())
