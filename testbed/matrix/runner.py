"""Run rows of a table, each on a new site. Several threads may do that at once."""

from __future__ import annotations

import abc
import contextlib
import shutil
import tempfile
import threading
import time
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from typing import Generic, TypeVar

from testbed import measurements
from testbed.matrix.judge import Outcome
from testbed.paths import cache

STAGGER_S = 8
"""The shortest time between the starts of two sites with machines. A boot keeps a processor busy for some seconds."""
_starting = threading.Lock()
"""Only one site starts at a time, because that keeps a processor busy."""
_NOT_KEPT = shutil.ignore_patterns("*.sock", "state", "disk", "hooks", "client", "server")

RowT = TypeVar("RowT")
SiteT = TypeVar("SiteT")


class Table(abc.ABC, Generic[RowT, SiteT]):
    """Rows, the site and the rules of each, and the report of a complete run. `str` of a row is its name."""

    report: str
    """The name of the report in benchmarks/results/."""
    template: Path
    everything: Sequence[str]
    """The patterns of a complete run."""
    sites: int
    """How many run side by side."""
    has_machines = True
    """Whether the routers boot a Debian, with a copy of the product."""

    @abc.abstractmethod
    def matching(self, pattern: str) -> list[RowT]:
        """Return the rows of a pattern. Raises ValueError if there are none."""

    @abc.abstractmethod
    def site(self, row: RowT, directory: Path, layers: Sequence[Path]) -> contextlib.AbstractContextManager[SiteT]:
        """Create the network, and start the routers. `layers` are the root file system of machines."""

    @abc.abstractmethod
    def judge(self, row: RowT, site: SiteT) -> Outcome:
        """Run a row on a site that has just started. Raises AssertionError if r1 does not serve at first."""

    @abc.abstractmethod
    def describe(self, row: RowT) -> str:
        """Return in sentences what happens in a row of a complete run."""

    @abc.abstractmethod
    def fields(self, outcomes: Mapping[RowT, Outcome], results: Path, root: Path) -> dict[str, object]:
        """Return this table's own fields of the template, and write its plots below `root`."""

    def is_ours(self, row: RowT) -> bool:
        """Return whether VyosCluster runs in a row. Other rows are only compared, and need not be right."""
        return True

    def repeats(self, row: RowT) -> list[RowT]:
        """Return the further trials of a row's outage, if one says too little."""
        return []

    def combine(self, outcomes: Mapping[RowT, Outcome]) -> Mapping[RowT, Outcome]:
        """Return one outcome for each row and its repeats."""
        return outcomes

    def select(self, patterns: Iterable[str]) -> list[RowT]:
        return list(dict.fromkeys(row for pattern in patterns for row in self.matching(pattern)))

    def run(self, row: RowT, kept: Path, layers: Sequence[Path] = ()) -> Outcome:
        """Run a row on a new site, and leave the routers' logs and manifests in `kept`."""
        with contextlib.ExitStack() as stack:
            # A socket needs a short path. Machines have their disks in the cache, like the testbed's nodes.
            directory = stack.enter_context(tempfile.TemporaryDirectory(dir=cache() if self.has_machines else None))
            stack.callback(shutil.copytree, directory, kept, ignore=_NOT_KEPT, dirs_exist_ok=True)
            with _starting:
                next_start_s = time.monotonic() + (STAGGER_S if self.has_machines else 0)
                site = stack.enter_context(self.site(row, Path(directory), layers))
                time.sleep(max(0, next_start_s - time.monotonic()))
            return self.judge(row, site)

    def write(self, outcomes: Mapping[RowT, Outcome], commit: str, results: Path, root: Path) -> Path:
        """Write the report below `root`, and return its path. `results` has the files of the rows."""
        ours = {row: outcome for row, outcome in outcomes.items() if self.is_ours(row)}
        not_right = [self._explain(row, outcome) for row, outcome in ours.items() if outcome.findings]
        headings = ["row that is not right", "what was noticed", "why"]
        fields = {
            "rows": len(ours),
            "right": len(ours) - len(not_right),
            "not_right": f"\n{measurements.table(headings, not_right)}\n" if not_right else "",
            "provenance": measurements.provenance(commit),
        }
        return measurements.write(self.report, self.template, fields | self.fields(outcomes, results, root), root)

    def _explain(self, row: RowT, outcome: Outcome) -> list[str]:
        seen = (f"After the repair: {seen}" if phase == "repair" else seen for _, seen, phase, _ in outcome.findings)
        excuses = dict.fromkeys(finding.excuse or "**This is not expected.**" for finding in outcome.findings)
        return [self.describe(row), " ".join(seen), " ".join(excuses)]
