"""Run rows of the matrix in real time, on several idle sites side by side. A second run resumes the first."""

from __future__ import annotations

import argparse
import collections
import os
import secrets
import sys
from collections.abc import Iterable, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import msgspec

from testbed import commits, sources
from testbed.matrix import comparison, faults, page
from testbed.matrix.faults import Row
from testbed.matrix.runner import run, select
from testbed.matrix.systems import SYSTEMS
from testbed.matrix.trial import Outcome
from testbed.paths import REPO
from testbed.programs import packages
from testbed.shell import TestbedError
from vyos_cluster.output.diagnostics import CommandError

EVERYTHING = (
    "gateway,plain,keepalived=singles",
    "ipv6,virtual-mac,fast,three,second-lan=ports",
    "gateway=hard",
    "gateway=traps",
    "gateway=random",
)
SITES_PER_CPU = 7
"""A site at rest needs about 3 % of a processor."""


def judge(system: str, row: Row, number: int, results: Path) -> Outcome | None:
    """Print and return the outcome of a row's trial, and run it unless it has one. None if it could not be run.

    Only trial 1 is complete. The others repeat the outage.
    """
    is_repeat = number > 1
    name = f"{faults.name(row)}.{number}" if is_repeat else faults.name(row)
    path = results / system / name / "outcome.json"
    try:
        if not path.exists():
            path.write_bytes(msgspec.json.encode(run(system, row, path.parent, only_outage=is_repeat)))
    except (AssertionError, CommandError, OSError, TestbedError) as error:
        print(f"error {system} {name}: {error}", flush=True)
        return None
    outcome = msgspec.json.decode(path.read_bytes(), type=Outcome)
    if is_repeat:
        print(f"repeated {system} {name}: {', '.join([f'lost {outcome.lost_s} s', *outcome.marks])}", flush=True)
        return outcome
    ending = f"green within {outcome.green_s:g} s" if outcome.green_s is not None else f"still {outcome.still_reported}"
    print(
        f"{','.join(outcome.marks) or 'right'} {system} {name}: lost {outcome.lost_s} s, "
        f"held by {'+'.join(outcome.holders) or 'nobody'}, reported {' '.join(outcome.reported) or 'nothing'}; "
        f"the repair lost {outcome.repair_lost_s} s, {ending}",
        flush=True,
    )
    return outcome


def judge_all(selected: Sequence[tuple[str, Row]], sites: int, results: Path) -> list[Outcome | None]:
    """Return the outcome of each row, or None if one of its trials could not be run."""
    jobs = [(system, row, number + 1) for system, row in selected for number in range(comparison.trials(system, row))]
    jobs.sort(key=lambda job: job[2])  # the repeats are short, so they fill the sites that become idle at the end
    trials: dict[tuple[str, Row], list[Outcome | None]] = {key: [] for key in selected}

    def judge_job(job: tuple[str, Row, int]) -> Outcome | None:
        return judge(*job, results)

    with ThreadPoolExecutor(sites) as threads:
        for (system, row, _), outcome in zip(jobs, threads.map(judge_job, jobs), strict=True):
            trials[system, row].append(outcome)
    return [None if None in of_row else comparison.combined([*filter(None, of_row)]) for of_row in trials.values()]


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("rows", nargs="*", default=EVERYTHING, metavar="[SYSTEM,...=]ROWS")
    results = REPO / "build/matrix" / sources.code_digest()
    parser.add_argument("--results", type=Path, default=results, help="a directory; rows that it has are not run again")
    parser.add_argument("--sites", type=int, default=SITES_PER_CPU * len(os.sched_getaffinity(0)))
    options = parser.parse_args()
    options.results.mkdir(parents=True, exist_ok=True)
    seed = options.results / "seed"
    is_resumed = seed.exists()
    if not is_resumed:
        seed.write_text(str(secrets.randbelow(10**9)))
    try:
        selected = select(options.rows, seed.read_text())
    except ValueError as error:
        parser.error(str(error))
    if not all(SYSTEMS[system].is_ours for system, _ in selected):
        packages.install(["keepalived"])
    # A resumed run is not published, because it gives a row that ended with an error a second chance.
    commit = None if is_resumed else commits.current()
    outcomes = judge_all(selected, options.sites, options.results)
    verdicts: dict[str, collections.Counter[str]] = collections.defaultdict(collections.Counter)
    for (system, row), outcome in zip(selected, outcomes, strict=True):
        if outcome and outcome.trials_lost_s:
            print(f"median {system} {faults.name(row)}: lost {outcome.lost_s} s")
        verdicts[system][_verdict(outcome)] += 1
    for system, counts in verdicts.items():
        summary = ", ".join(f"{count} {verdict}" for verdict, count in counts.most_common())
        print(f"{system}: {summary}; logs are in {options.results / system}")
    if None in outcomes:
        return 1
    if options.rows == EVERYTHING:
        _write_page(zip(selected, filter(None, outcomes), strict=True), commit, options.results)
    return int(any(counts["wrong"] for system, counts in verdicts.items() if SYSTEMS[system].is_ours))


def _write_page(outcomes: Iterable[tuple[tuple[str, Row], Outcome]], commit: str | None, results: Path) -> None:
    """Write to the repository if the code of `commit` has run, and otherwise to `results`."""
    by_system: dict[str, dict[Row, Outcome]] = collections.defaultdict(dict)
    for (system, row), outcome in outcomes:
        by_system[system][row] = outcome
    if commit and commits.is_checked_out(commit):
        print(f"wrote {page.write(by_system, commit, results, REPO)}")
    else:
        print(f"wrote {page.write(by_system, 'unknown', results, results)}")
        print("only a first run of committed code is published")


def _verdict(outcome: Outcome | None) -> str:
    if outcome is None:
        return "not run"
    return "wrong" if outcome.marks else "right"


if __name__ == "__main__":
    sys.exit(main())
