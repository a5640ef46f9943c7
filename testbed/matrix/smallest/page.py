"""Fills page.template with the outcomes of one complete run."""

from __future__ import annotations

import string
import time
from collections.abc import Mapping
from pathlib import Path

from testbed.matrix.page import table
from testbed.matrix.smallest import exceptions
from testbed.matrix.smallest.judge import Outcome
from testbed.matrix.smallest.rows import KINDS, LIMIT_S, ROWS, SETUPS, Row

TEMPLATE = Path(__file__).with_name("page.template")


def write(outcomes: Mapping[Row, Outcome], commit: str, directory: Path) -> Path:
    """Write smallest-manifest.md, and return its path."""
    lines = (
        [KINDS[str(row)], f"`{row}`", _lost(outcome), exceptions.verdict(row, outcome)]
        for row, outcome in sorted(outcomes.items())
    )
    text = string.Template(TEMPLATE.read_text()).substitute(
        right=sum(1 for outcome in outcomes.values() if not outcome.findings),
        rows=len(outcomes),
        simulated=len(ROWS),
        setups=table(["set-up", "what runs"], SETUPS.items()),
        outcomes=table(["what happens", "row", "seconds lost", "result"], lines),
        exceptions="\n".join(f"* `{excuse.name}`: {excuse.reason}" for excuse in exceptions.UNDECIDABLE),
        limit_s=LIMIT_S,
        date=time.strftime("%Y-%m-%d"),
        commit=commit,
    )
    path = directory / "smallest-manifest.md"
    path.write_text(text)
    return path


def _lost(outcome: Outcome) -> str:
    repair_s = outcome.lost_s.get("repair")
    return f"{outcome.lost_s['event']:g}" + (f" ({repair_s:g})" if repair_s else "")
