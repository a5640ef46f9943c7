"""Formats rows as Markdown tables, for a terminal and for docs/benchmarks. Rows are grouped by fault."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Any

Row = Mapping[str, Any]

HEAD = (
    "set",
    "fault",
    "system",
    "n",
    "outage ms",
    "lost",
    "over dead",
    "both own",
    "nobody",
    "heal: outage",
    "heal: lost",
)
START = {"owned_ms": "all owned, ms", "start_lag_ms": "lag at start, ms", "loop_lag_ms": "lag at rest, ms"}
REST_HEAD = (
    "set",
    "clusters",
    "groups",
    "system",
    "role",
    "memory MiB",
    "CPU ms/s",
    "bytes/s",
    "frames/s",
    *START.values(),
)
LARGE = {
    "members": "members",
    "groups": "groups",
    "bytes_per_s": "bytes/s, all members",
    "owner_cpu_ms_per_s": "CPU ms/s, owner",
    "standby_cpu_ms_per_s": "standby",
    "owner_memory_mib": "memory MiB, owner",
    "standby_memory_mib": "standby",
    "both_ms": "both own, ms",
}
SOAK_HEAD = ("phase", "set", "groups", "system", "role", "minutes", "memory MiB", "CPU ms/s", "takeovers")


def large(rows: Iterable[Row]) -> str:
    """Format the table of large clusters."""
    cells = [
        (r["network"], *(number(r.get(field)) for field in LARGE), number(r.get("settled_ms")) or "failed")
        for r in sorted(rows, key=lambda r: (r["network"], r["members"], r["groups"]))
    ]
    return markdown(("network", *LARGE.values(), "settled after power-off, ms"), cells)


def soak_lines(rows: Iterable[Row]) -> list[tuple[str, ...]]:
    """Return the cells of a soak's rows."""
    return [
        (
            r["phase"],
            r["setting"],
            str(r["groups"]),
            r["system"],
            r["role"],
            f"{r['seconds'] / 60:.1f}",
            " -> ".join(f"{r[f'memory_{when}_kib'] / 1024:.1f}" for when in ("first", "last")),
            f"{r['cpu_ms_per_s']:.2f}",
            str(r["takeovers"]),
        )
        for r in rows
    ]


def lines(rows: Iterable[Row]) -> list[tuple[str, ...]]:
    """Return the cells of each row: median (smallest to largest)."""
    found = []
    for row in rows:
        found.append(_cells(row))
        if "one_link" in row:
            found.append(_cells({**row, **row["one_link"], "one_link": None}))
    return found


def rest_lines(rows: Iterable[Row]) -> list[tuple[str, ...]]:
    """Return the cells of the rows about costs at rest."""
    return [
        (
            r["setting"],
            str(r["clusters"]),
            str(r["groups"]),
            r["system"],
            r["role"],
            f"{r['memory_kib'] / 1024:.1f}",
            f"{r['cpu_ms_per_s']:.2f}",
            f"{r['bytes_per_s']:.0f}",
            f"{r['frames_per_s']:.1f}",
            *(number(r[field]) for field in START),
        )
        for r in sorted(rows, key=lambda r: (r["setting"], r["clusters"], r["groups"], r["system"], r["role"]))
    ]


def markdown(head: Sequence[str], cells: Sequence[Sequence[str]]) -> str:
    """Format a table with aligned columns."""
    widths = [max(3, *(len(line[i]) for line in (head, *cells))) for i in range(len(head))]
    rule = ["-" * width for width in widths]
    rows = (" | ".join(map(str.ljust, line, widths)) for line in (head, rule, *cells))
    return "\n".join(f"| {row} |" for row in rows)


def trials(row: Row) -> str:
    """Format the number of trials, with those that failed."""
    n = str(row["n"])
    if row["moved_n"] < row["n"]:
        n += f" ({row['n'] - row['moved_n']} without end)"
    if row["invalid_n"]:
        n += f" (+{row['invalid_n']} void)"
    return n


def _cells(row: Row) -> tuple[str, ...]:
    fault = row["fault"]
    if fault == "link-cut":
        fault += f" ({row['links']} link{'s' if row['links'] > 1 else ''})"
    both = _spread(row, "both_", "_ms")
    if both:
        both += f", {row['both_n']} of {row['n']}"
    return (
        row["setting"],
        fault,
        row["system"],
        trials(row),
        _spread(row, "", "_ms"),
        _spread(row, "lost_", ""),
        _spread(row, "over_dead_", "_ms"),
        both,
        _spread(row, "nobody_", "_ms"),
        _spread(row, "heal_outage_", "_ms"),
        _spread(row, "heal_lost_", ""),
    )


def _spread(row: Row, name: str, unit: str) -> str:
    if row.get(f"{name}median{unit}") is None:
        return ""
    median, least, most = (row[f"{name}{what}{unit}"] for what in ("median", "min", "max"))
    return f"{number(median)} ({number(least)} to {number(most)})" if least != most else number(median)


def number(value: float | None) -> str:
    """Format a value; empty if it was not measured."""
    if value is None:
        return ""
    return f"{value:.0f}" if abs(value) >= 10 or value == int(value) else f"{value:.1f}"
