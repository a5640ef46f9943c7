"""`make bench WHAT=page`: writes the newest result of each measurement to docs/benchmarks.md, and says who is ahead."""

from __future__ import annotations

import json
import statistics
from collections.abc import Iterable, Iterator, Sequence

from benchmarks.failover.results import table
from benchmarks.failover.results.store import DOCS, HISTORY
from benchmarks.failover.results.table import Row, number
from benchmarks.failover.systems import SYSTEMS
from testbed.shell import TestbedError, progress

PAGE, PUBLISHED = DOCS.with_suffix(".md"), DOCS / "newest.jsonl"
BEGIN, END = "<!-- make bench WHAT=page writes from here -->", "<!-- to here -->"
OURS = "vyoscluster"
KEY = ("fault", "setting", "clusters", "members", "groups", "network", "system")
LEVEL = 0.05
"""Values that differ by at most this share count as equal."""


def publish() -> None:
    """Merge the history into the published rows, and write the page."""
    if not HISTORY.exists():
        raise TestbedError(f"{HISTORY} does not exist: run make bench first")
    lines = [line for path in (PUBLISHED, HISTORY) if path.exists() for line in path.read_text().splitlines()]
    rows = newest(map(json.loads, lines))
    before, _, rest = PAGE.read_text().partition(BEGIN)
    if END not in rest:
        raise TestbedError(f"{PAGE} has no place for the tables: add the lines {BEGIN} and {END}")
    PUBLISHED.write_text("".join(json.dumps(row) + "\n" for row in rows))
    PAGE.write_text("\n\n".join([before + BEGIN, *paragraphs(rows), END + rest.partition(END)[2]]))
    progress(f"wrote {PAGE} and {PUBLISHED}")


def newest(rows: Iterable[Row]) -> list[Row]:
    """Return the newest row of each measurement, except those of standbys and those without a valid trial.

    A run measures the CPU time at rest only once. `cpu_runs` has its value in each run of the same versions
    of this system and ours.
    """
    usable = sorted((r for r in rows if r.get("role") != "standby" and r.get("n") != 0), key=lambda r: r["started"])
    found: dict[tuple[object, ...], Row] = {}
    for row in usable:
        key = tuple((field in row, row.get(field)) for field in KEY)
        before = found.get(key, {})
        if "cpu_ms_per_s" in row:
            same = all(before.get("versions", {}).get(s) == row["versions"].get(s) for s in (OURS, row["system"]))
            earlier = before.get("cpu_runs", {}) if same else {}
            row = {**row, "cpu_runs": earlier | row.get("cpu_runs", {row["started"]: row["cpu_ms_per_s"]})}
        found[key] = row
    return [found[key] for key in sorted(found)]


def paragraphs(rows: Sequence[Row]) -> Iterator[str]:
    """Return the generated section of the page."""
    yield "## Newest results"
    yield f"Lower is better. Values within {LEVEL:.0%} are level. A value with † is from another run than ours."
    faults = [{**r, "detail": _trials(r)} for r in rows if "fault" in r]
    both = [{**r, "share": 100 * r["both_n"] / r["n"]} for r in faults if r["fault"] in ("kill", "oom", "freeze")]
    rest = [{**r, "memory_mib": r["memory_kib"] / 1024} for r in rows if "role" in r]
    cpu = [{**r, "cpu": statistics.median(r["cpu_runs"].values()), "detail": _runs(r)} for r in rest]
    trial, size = ("fault", "setting"), ("setting", "clusters", "groups")
    yield from _compare("Outage for the client in milliseconds, median:", faults, trial, "median_ms")
    yield from _compare("Percentage of trials in which both routers had the address:", both, trial, "share")
    yield from _compare("CPU time of the owner at rest, in milliseconds per second, median of runs:", cpu, size, "cpu")
    yield from _compare("Memory of the owner in MiB; ours includes the guardian:", rest, size, "memory_mib")
    if starts := [r for r in rest if r["loop_lag_ms"] is not None]:
        yield "Time from hearing the last cluster until our daemon owns all groups, and the lag of its event loop:"
        cells = [[*(str(r[field]) for field in size), *(number(r[field]) for field in table.START)] for r in starts]
        yield table.markdown((*size, *table.START.values()), cells)
    if large := [r for r in rows if "members" in r]:
        yield "One large cluster at 5 s / 20 s, in which each group has up to 9 members:"
        yield table.large(large)
    yield "The results are from these runs:"
    yield "\n".join(sorted(set(map(_run, rows))))


def _compare(title: str, rows: Sequence[Row], key: Sequence[str], field: str) -> Iterator[str]:
    systems = [name for name in SYSTEMS if any(r["system"] == name for r in rows)]
    lines = []
    for ours in (r for r in rows if r["system"] == OURS):
        same = {r["system"]: r for r in rows if all(r[part] == ours[part] for part in key)}
        cells = [_cell(same[name], ours, field) if name in same else "" for name in systems]
        verdict = _verdict(ours[field], {name: r[field] for name, r in same.items() if r is not ours})
        lines.append([*(str(ours[part]) for part in key), *cells, verdict])
    if lines:
        yield title
        yield table.markdown((*key, *systems, "VyosCluster is"), lines)


def _cell(row: Row, ours: Row, field: str) -> str:
    detail = f" ({row['detail']})" if row.get("detail") else ""
    return number(row[field]) + detail + ("" if row["started"] == ours["started"] else " †")


def _trials(row: Row) -> str:
    return f"n = {table.trials(row)}" + (f", {row['links']} links" if row.get("links", 1) > 1 else "")


def _runs(row: Row) -> str:
    runs = row["cpu_runs"].values()
    return f"{number(min(runs))} to {number(max(runs))}, n = {len(runs)}" if len(runs) > 1 else ""


def _verdict(ours: float, others: dict[str, float]) -> str:
    """Compare our value with the best of the others."""
    if not others:
        return "not compared"
    best, name = min((value, name) for name, value in others.items())
    if abs(ours - best) <= LEVEL * max(ours, best):
        return f"level with {name}"
    return "ahead" if ours < best else f"behind {name}"


def _run(row: Row) -> str:
    versions = ", ".join(f"{name} {version}" for name, version in row["versions"].items())
    return f"* {row['started']}, `{row['run']}`: {versions}. {row['machine']}."
