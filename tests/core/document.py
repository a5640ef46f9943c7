"""Read the tables of docs/protocol.md."""

from __future__ import annotations

import itertools
import re
from pathlib import Path

TEXT = (Path(__file__).resolve().parents[2] / "docs/protocol.md").read_text(encoding="utf-8")


def tables(heading: str) -> list[list[list[str]]]:
    """Return the cells of each table between this heading and the next one, without the title row."""
    section = re.search(rf"^#+ {re.escape(heading)}\n(.*?)(?=^#|\Z)", TEXT, re.MULTILINE | re.DOTALL)
    assert section is not None, f"no section {heading!r} in the document"
    blocks = itertools.groupby(section[1].splitlines(), lambda line: line.startswith("|"))
    return [[_cells(line) for line in list(block)[2:]] for is_table, block in blocks if is_table]


def transitions() -> list[tuple[str, str, frozenset[str] | None]]:
    """Return the table of states as (from, to, reasons). None as reasons: the reason that the group had before."""
    return [
        (state, to, None if reasons == "as before" else frozenset(re.findall(r"[A-Z]\w+", reasons)))
        for state, _, to, _, reasons in tables("8 The states")[1]
    ]


def _cells(line: str) -> list[str]:
    return [cell.strip() for cell in line.strip("|").split("|")]


def camel(name: str) -> str:
    """Convert a name such as NOT_STANDBY to NotStandby."""
    return "".join(part.capitalize() for part in name.split("_"))
