"""Run rows of the tables on real daemons, on several sites side by side. A complete run writes its report."""

from __future__ import annotations

import argparse
import collections
import contextlib
import sys
import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import msgspec

from testbed import commits
from testbed.matrix import image
from testbed.matrix.healthy.table import HealthyOwner
from testbed.matrix.judge import Outcome
from testbed.matrix.runner import RowT, Table
from testbed.matrix.smallest.table import SmallestManifest
from testbed.matrix.table import Faults
from testbed.paths import REPO
from testbed.programs import packages
from testbed.shell import TestbedError, exit_code
from vyos_cluster.output.diagnostics import CommandError

TABLES: dict[str, Table[Any, Any]] = {"faults": Faults(), "healthy": HealthyOwner(), "smallest": SmallestManifest()}


def run_row(table: Table[RowT, Any], row: RowT, results: Path, layers: Sequence[Path]) -> Outcome | None:
    """Run a row, and print, save and return its outcome. None if it could not be run."""
    kept = results / str(row)
    try:
        outcome = table.run(row, kept, layers)
    except (AssertionError, CommandError, OSError, TestbedError) as error:
        print(f"{row}: error: {error}", flush=True)
        return None
    (kept / "outcome.json").write_bytes(msgspec.json.encode(outcome))
    print(f"{row}: {outcome}", flush=True)
    return outcome


def run_table(table: Table[RowT, Any], rows: list[RowT], results: Path, options: argparse.Namespace) -> bool:
    """Return whether all rows have run, and none of VyosCluster is wrong."""
    if not all(map(table.is_ours, rows)):
        packages.require(["keepalived"])
    commit = options.product or commits.current()
    # The repeats are short, so they fill the sites that become idle at the end.
    rows = rows + [repeat for row in rows for repeat in table.repeats(row)]
    with contextlib.ExitStack() as stack:
        layers = stack.enter_context(image.layers(options.product)) if table.has_machines else []
        threads = stack.enter_context(ThreadPoolExecutor(options.sites or table.sites))
        tried = list(threads.map(lambda row: run_row(table, row, results, layers), rows))
    outcomes = table.combine({row: outcome for row, outcome in zip(rows, tried, strict=True) if outcome})
    for row, outcome in outcomes.items():
        if outcome.trials_lost_s:
            print(f"{row}: the median of its trials is {outcome.lost_s:g} s")
    verdicts = collections.Counter(outcome.verdict for row, outcome in outcomes.items() if table.is_ours(row))
    counts = ", ".join(f"{verdicts[verdict]} {verdict}" for verdict in ("right", "excepted", "wrong"))
    print(f"VyosCluster: {counts}; {tried.count(None)} not run; logs are in {results}")
    if None in tried:
        return False
    if not options.rows:
        # Without machines, each daemon starts from the working tree, so that must not have changed meanwhile.
        if commit and not options.product and (table.has_machines or commits.is_checked_out(commit)):
            print(f"wrote {table.write(outcomes, commit, results, REPO)}")
        else:
            print(f"wrote {table.write(outcomes, options.product or 'unknown', results, results)}")
            print("only a run of the working tree's committed code is published")
    return not verdicts["wrong"]


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("table", choices=[*TABLES, "all"])
    parser.add_argument("rows", nargs="*", help="patterns, which README.md explains; by default, all rows")
    parser.add_argument("--product", metavar="COMMIT", help="install this commit instead of the working tree")
    parser.add_argument("--sites", type=int, help="how many run side by side")
    options = parser.parse_args()
    tables = {name: table for name, table in TABLES.items() if options.table in (name, "all")}
    if options.product and not all(table.has_machines for table in tables.values()):
        parser.error("the faults run only with the working tree: use PRODUCT with TABLE=healthy or TABLE=smallest")
    try:
        rows = {name: table.select(options.rows or table.everything) for name, table in tables.items()}
    except ValueError as error:
        parser.error(str(error))
    began = time.strftime("%Y%m%d-%H%M%S")
    passed = [run_table(tables[name], rows[name], REPO / f"build/matrix/{name}-{began}", options) for name in tables]
    return 0 if all(passed) else 1


if __name__ == "__main__":
    sys.exit(exit_code("matrix", main, "interrupted"))
