"""Fills page.template with the outcomes of one complete run."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path

from testbed import measurements
from testbed.matrix.smallest import exceptions
from testbed.matrix.smallest.judge import Outcome
from testbed.matrix.smallest.rows import KINDS, LIMIT_S, ROWS, SETUPS, Row
from testbed.measurements import table

TEMPLATE = Path(__file__).with_name("page.template")


def write(outcomes: Mapping[Row, Outcome], commit: str, root: Path) -> Path:
    """Write the report below `root`, and return its path."""
    lines = (
        [KINDS[str(row)], f"`{row}`", _lost(outcome), exceptions.verdict(row, outcome)]
        for row, outcome in sorted(outcomes.items())
    )
    fields = dict(
        right=sum(1 for outcome in outcomes.values() if not outcome.findings),
        rows=len(outcomes),
        simulated=len(ROWS),
        setups=table(["set-up", "what runs"], SETUPS.items()),
        outcomes=table(["what happens", "row", "seconds lost", "result"], lines),
        exceptions="\n".join(f"* `{excuse.name}`: {excuse.reason}" for excuse in exceptions.UNDECIDABLE),
        limit_s=LIMIT_S,
        provenance=measurements.provenance(commit),
    )
    return measurements.write("smallest-manifest", TEMPLATE, fields, root)


def _lost(outcome: Outcome) -> str:
    repair_s = outcome.lost_s.get("repair")
    return f"{outcome.lost_s['event']:g}" + (f" ({repair_s:g})" if repair_s else "")
