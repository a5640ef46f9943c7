"""The table of the smallest manifests on real daemons, and its report."""

from __future__ import annotations

import contextlib
from collections.abc import Mapping, Sequence
from pathlib import Path

from testbed.matrix import judge
from testbed.matrix.judge import Outcome
from testbed.matrix.runner import Table
from testbed.matrix.smallest import exceptions, rows, trial
from testbed.matrix.smallest.rows import EVENTS, KINDS, LIMIT_S, ROWS, SETUPS, Row
from testbed.matrix.smallest.site import ONLY_SIMULATED, SmallestSite, site
from testbed.measurements import table

_NAMES = {"floating": "a floating IP", "service": "a host service", "nat": "a NAT gateway"}


class SmallestManifest(Table[Row, SmallestSite]):
    report = "smallest-manifest"
    template = Path(__file__).with_name("page.template")
    everything = tuple(KINDS)
    sites = 8

    def matching(self, pattern: str) -> list[Row]:
        selected = rows.select(pattern)
        for row in selected:
            if any(fault.kind in ONLY_SIMULATED for fault in EVENTS[row.event].faults):
                raise ValueError(f"only the simulator has {row}: leave it out, or use make matrix ON=sim")
        return selected

    def site(
        self, row: Row, directory: Path, layers: Sequence[Path]
    ) -> contextlib.AbstractContextManager[SmallestSite]:
        return site(directory, row, layers)

    def judge(self, row: Row, site: SmallestSite) -> Outcome:
        judge.await_service(site)
        return trial.run(site, row)

    def describe(self, row: Row) -> str:
        return f"{KINDS[str(row)]} Tried with {_NAMES[row.setup]}."

    def fields(self, outcomes: Mapping[Row, Outcome], results: Path, root: Path) -> dict[str, object]:
        lines = (
            [KINDS[str(row)], f"`{row}`", f"{outcome.lost_s:g}", f"{outcome.repair_lost_s:g}", outcome.verdict]
            for row, outcome in sorted(outcomes.items())
        )
        return {
            "simulated": len(ROWS),
            "setups": table(["set-up", "what runs"], SETUPS.items()),
            "outcomes": table(["what happens", "row", "seconds lost", "in the repair", "result"], lines),
            "exceptions": "\n".join(f"* {excuse.reason}" for excuse in exceptions.UNDECIDABLE),
            "limit_s": LIMIT_S,
        }
