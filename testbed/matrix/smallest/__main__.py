"""Run rows of the smallest manifests on real daemons, each on a new site. Several sites run side by side."""

from __future__ import annotations

import argparse
import contextlib
import sys
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import msgspec

from testbed import commits
from testbed.matrix.healthy import sites
from testbed.matrix.smallest import exceptions, judge, page
from testbed.matrix.smallest.judge import Outcome
from testbed.matrix.smallest.rows import EVENTS, KINDS, Row, select
from testbed.matrix.smallest.site import ONLY_SIMULATED, site
from testbed.paths import REPO
from testbed.shell import TestbedError, exit_code
from vyos_cluster.output.diagnostics import CommandError

SITES = 8


def run(row: Row, layers: Sequence[Path], results: Path) -> Outcome | None:
    """Run a row, and print, save and return its outcome. None if it could not be run."""
    kept = results / str(row)
    try:
        with sites.directory(kept) as directory, contextlib.ExitStack() as stack:
            with sites.turn_to_start():
                built = stack.enter_context(site(directory, row, layers))
            outcome = judge.run(built, row)
    except (AssertionError, CommandError, OSError, TestbedError) as error:
        print(f"error {row}: {error}", flush=True)
        return None
    (kept / "outcome.json").write_bytes(msgspec.json.encode(outcome))
    lost = ", ".join(f"the {phase} lost {lost_s:g} s" for phase, lost_s in outcome.lost_s.items())
    print(f"{row}: {exceptions.verdict(row, outcome)}; {lost}", flush=True)
    return outcome


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("rows", nargs="*", default=list(KINDS), metavar="EVENT[@SETUP]")
    parser.add_argument("--results", type=Path, required=True, help="a directory for the outcomes and journals")
    parser.add_argument("--product", metavar="COMMIT", help="install this commit instead of the working tree")
    parser.add_argument("--sites", type=int, default=SITES)
    options = parser.parse_args()
    try:
        rows = select(options.rows)
    except ValueError as error:
        parser.error(str(error))
    for row in rows:
        if any(fault.kind in ONLY_SIMULATED for fault in EVENTS[row.event].faults):
            parser.error(f"only the simulator has {row}: leave it out, or use make matrix ON=sim")
    commit = options.product or commits.current()
    with sites.layers(options.product) as layers, ThreadPoolExecutor(options.sites) as threads:
        results = list(threads.map(lambda row: run(row, layers, options.results), rows))
    outcomes = {row: outcome for row, outcome in zip(rows, results, strict=True) if outcome is not None}
    right = sum(1 for outcome in outcomes.values() if not outcome.findings)
    wrong = sum(1 for row, outcome in outcomes.items() if exceptions.unexcused(row, outcome))
    print(f"{right} right, {len(outcomes) - right - wrong} excepted, {wrong} wrong, {results.count(None)} not run")
    print(f"logs are in {options.results}")
    if set(map(str, outcomes)) == set(KINDS):
        is_published = commit and not options.product
        print(f"wrote {page.write(outcomes, commit or 'unknown', REPO if is_published else options.results)}")
    return int(wrong > 0 or None in results)


if __name__ == "__main__":
    sys.exit(exit_code("matrix", main, "interrupted"))
