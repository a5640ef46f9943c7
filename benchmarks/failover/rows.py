"""Converts trials to the rows of build/bench.json, one for each system, setting and fault. README.md explains the
fields.
"""

from __future__ import annotations

import statistics
from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from benchmarks.failover.words import CUTS, SETTINGS, Fault
from benchmarks.recording import Row

Trial = Mapping[str, Any]

SPREADS = {
    "took_ms": "took",
    "over_dead_ms": "over_dead",
    "both_ms": "both",
    "nobody_ms": "nobody",
    "thaw_both_ms": "thaw_both",
    "heal_outage_ms": "heal_outage",
    "heal_both_ms": "heal_both",
    "heal_nobody_ms": "heal_nobody",
    "heal_settled_ms": "heal_settled",
}
"""Values of a trial for which a row has the median, the smallest and the largest."""


def rows(trials: Iterable[Trial]) -> list[Row]:
    """Return all rows, ordered by setting and fault."""
    groups: dict[tuple[str, str, str], list[Trial]] = {}
    for trial in trials:
        groups.setdefault((trial["setting"], trial["fault"], trial["system"]), []).append(trial)
    order = {name: i for i, name in enumerate([*SETTINGS, *Fault])}
    keys = sorted(groups, key=lambda key: (order[key[0]], order[key[1]], key[2]))
    return [_row(groups[key]) for key in keys]


def _spread(name: str, values: Iterable[float | None], unit: str = "_ms") -> Row:
    """Return the median, smallest and largest value, or an empty dict if there are no values."""
    known = sorted(sample for sample in values if sample is not None)
    if not known:
        return {}
    figures = {"median": statistics.median(known), "min": known[0], "max": known[-1]}
    return {f"{name}{what}{unit}": round(value, 2) for what, value in figures.items()}


def _row(trials: Sequence[Trial]) -> Row:
    first = trials[0]
    # a trial that started with another owner, or with two, does not measure this fault, and is only counted
    good = [t for t in trials if t["valid"]]
    setting = SETTINGS[first["setting"]]
    row: Row = {
        "system": first["system"],
        "setting": first["setting"],
        "fault": first["fault"],
        "n": len(good),
        **_spread("", (t["outage_ms"] for t in good)),
        **_spread("lost_", (t["lost"] for t in good), ""),
        "moved_n": sum(t["ok"] for t in good),
        "invalid_n": len(trials) - len(good),
        "links": first["links"],
        "keepalive_ms": setting.keepalive_ms,
        "dead_ms": first["dead_ms"],
    }
    cut = first["fault"] in CUTS
    without = {"both_ms", "nobody_ms"} if cut else set()  # after a cut, each side has its own owner
    if first["links"] > 1:
        without.add("over_dead_ms")  # the other link still carries frames, so the last frame is no reference
    for figure, name in SPREADS.items():
        if figure not in without:
            row |= _spread(f"{name}_", (t.get(figure) for t in good))
    if not cut:
        row["both_n"] = sum(t["both_ms"] > 0 or t.get("thaw_both_ms", 0) > 0 for t in good)
    if any("heal_lost" in t for t in good):
        row |= _spread("heal_lost_", (t.get("heal_lost") for t in good), "")
    row |= _spread("floor_", (t["floor_ms"] for t in good))
    row["stalls"] = sum(t["stalls"] for t in good)
    row["load"] = statistics.median(t["load"] for t in trials)
    row["date"] = min(t["at"] for t in trials)
    return row
