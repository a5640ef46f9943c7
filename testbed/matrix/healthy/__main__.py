"""Run events in which the owner stays healthy, each on a new site. Several sites run side by side."""

from __future__ import annotations

import argparse
import contextlib
import fnmatch
import sys
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import msgspec

from testbed import commits
from testbed.lan.gateway import gateway
from testbed.matrix.healthy import page, sites
from testbed.matrix.healthy.events import ROWS, EventRow
from testbed.matrix.healthy.installations import INSTALLATIONS
from testbed.matrix.healthy.switches import KINDS, Switches
from testbed.matrix.healthy.witnesses import Observation, observe
from testbed.matrix.status import NOT_READY
from testbed.paths import REPO
from testbed.shell import TestbedError, exit_code
from vyos_api.condition_reasons import FailoverReason
from vyos_cluster.output.diagnostics import CommandError

SITES = 14
_BLAME = (f"r1:{FailoverReason.FORWARDING_FAILED}(internet)", f"{NOT_READY}{FailoverReason.FORWARDING_FAILED}")
"""What stays reported after r1 has failed the check `internet`, and its successor has passed it."""


def select(patterns: Sequence[str]) -> list[EventRow]:
    """Return the rows that match any pattern of the form EVENT[:INSTALLATION[:SWITCH]]. Raises TestbedError."""
    selected = []
    for pattern in patterns:
        rows = [row for row in ROWS if fnmatch.fnmatch(f"{row}:", f"{pattern}:*")]
        if not rows:
            raise TestbedError(f"{pattern} matches no row: use {' '.join(map(str, ROWS))}")
        selected += rows
    return list(dict.fromkeys(selected))


def run(row: EventRow, layers: Sequence[Path], kept: Path) -> Observation:
    """Run a row on a new site, and leave the routers' journals and manifests in `kept`."""
    installation = INSTALLATIONS[row.installation]
    with sites.directory(kept) as directory, contextlib.ExitStack() as stack:
        with sites.turn_to_start():
            routers = stack.enter_context(gateway(directory, interfaces=installation.interfaces))
            routers.traffic.probe_s = 1  # it is not judged
            site = installation(routers, Switches(routers, KINDS[row.switch]), layers)
            site.start()
        return observe(site, row.action, row.outage_s)


def judge(row: EventRow, layers: Sequence[Path], results: Path) -> Observation | None:
    """Run a row, and print, save and return what was observed. None if it could not be run."""
    kept = results / str(row)
    try:
        observation = run(row, layers, kept)
    except (AssertionError, CommandError, OSError, TestbedError) as error:
        print(f"error {row}: {error}", flush=True)
        return None
    (kept / "observation.json").write_bytes(msgspec.json.encode(observation))
    harm = "; ".join(observation.harm())
    print(f"wrong {row}: {harm}" if harm else f"right {row}", flush=True)
    return observation


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("rows", nargs="*", default=["*"], metavar="EVENT[:INSTALLATION[:SWITCH]]")
    parser.add_argument("--results", type=Path, required=True, help="a directory for the observations and journals")
    parser.add_argument("--product", metavar="COMMIT", help="install this commit instead of the working tree")
    parser.add_argument("--sites", type=int, default=SITES)
    options = parser.parse_args()
    rows = select(options.rows)
    commit = options.product or commits.current()
    observations = _judge_all(rows, options.product, options.sites, options.results)
    right = sum(1 for observation in observations.values() if not observation.harm())
    print(f"{right} right, {len(observations) - right} wrong, {len(rows) - len(observations)} not run")
    print(f"logs are in {options.results}")
    if len(observations) == len(ROWS):
        root = REPO if commit and not options.product else options.results
        print(f"wrote {page.write(observations, commit or 'unknown', root)}")
    return 0 if all(_is_expected(row, observations.get(row)) for row in rows) else 1


def _is_expected(row: EventRow, observation: Observation | None) -> bool:
    if observation is None:
        return False
    if row.may_move and observation.moves == 1 and observation.hook_runs == ["release"]:
        other_reports = [report for report in observation.still_reported if report not in _BLAME]
        observation = msgspec.structs.replace(observation, moves=0, hook_runs=[], still_reported=other_reports)
    return not observation.harm()


def _judge_all(rows: list[EventRow], product: str | None, at_once: int, results: Path) -> dict[EventRow, Observation]:
    with sites.layers(product) as layers, ThreadPoolExecutor(at_once) as threads:
        observations = list(threads.map(lambda row: judge(row, layers, results), rows))
    return {row: observation for row, observation in zip(rows, observations, strict=True) if observation}


if __name__ == "__main__":
    sys.exit(exit_code("matrix", main, "interrupted"))
