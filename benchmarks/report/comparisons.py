"""Selects what the page compares. Its plots, its tables and its list of where we are behind all show these values."""

from __future__ import annotations

import dataclasses
import statistics
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence

from benchmarks.failover.plan import AT_REST, MAIN_SETTING
from benchmarks.failover.words import SETTINGS, Fault
from benchmarks.gateway.growth import LANS
from benchmarks.gateway.takeover import DISTURBANCES, DISTURBED_S, TIMEOUTS_MS
from benchmarks.gateway.trials import CONNECTIONS, FLOWS, ROUND_TRIP_MS
from benchmarks.results import Results, Row

OURS = "VyosCluster"
NAMES = {
    "vyoscluster": OURS,
    "vyoscluster-vmac": OURS,
    "keepalived-v3": "keepalived",
    "keepalived-best": "keepalived",
    "keepalived-vmac": "keepalived",
    "keepalived-fast": "fast keepalived",
    "keepalived-newest": "newest keepalived",
    "heartbeat": "heartbeat",
    "conntrackd": "conntrackd",
}
"""The name on the page of each system in the rows."""
FAULTS = {
    "power-off": "power-off",
    "silent power-off": "silent power-off",
    "partition": "partition",
    "link-cut": "link cut",
    "kill": "daemon killed",
    "freeze": "daemon frozen",
    "stop": "daemon stopped",
    "switchover": "planned move",
    "failback": "failback",
}


@dataclasses.dataclass(frozen=True, slots=True)
class Spread:
    """The trials of one system in one case."""

    median: float
    least: float
    most: float
    n: int


Case = dict[str, Spread]
"""By the system's name on the page."""


@dataclasses.dataclass(frozen=True, slots=True)
class Comparison:
    """One quantity in several cases."""

    title: str
    cases: Mapping[str, Case]
    more_is_better: bool = False
    plotted: bool = True

    def leader(self, case: str) -> str | None:
        """Return the best system if its median is better than our best trial. Smaller differences may be chance."""
        sign, values = -1 if self.more_is_better else 1, self.cases[case]
        if OURS not in values:
            return None
        best = min(values, key=lambda name: sign * values[name].median)
        our_best = min(sign * values[OURS].least, sign * values[OURS].most)
        return best if sign * values[best].median < our_best else None


def behind(comparisons: Iterable[Comparison]) -> Iterator[str]:
    """Return a list item for each comparison with cases in which another system leads."""
    for comparison in comparisons:
        cases = [
            f"{name}: {number(case[OURS].median)} against {number(case[leader].median)} ({leader})"
            for name, case in comparison.cases.items()
            if (leader := comparison.leader(name))
        ]
        if cases:
            yield f"* **{comparison.title}.** " + "\n  ".join(f"{case[0].upper()}{case[1:]}." for case in cases)


def systems(comparisons: Iterable[Comparison]) -> list[str]:
    """Return the systems that have a value, ours first."""
    measured = {name for comparison in comparisons for case in comparison.cases.values() for name in case}
    return [name for name in dict.fromkeys(NAMES.values()) if name in measured]


def sections(results: Results) -> dict[str, list[Comparison]]:
    """Return the comparisons of each plot, without the cases that were not measured."""
    by_section = {
        "failover": _failover(results.failover),
        "connections": _connections(results.gateway),
        "growth": _growth(results.gateway),
        "takeover": _takeover(results.takeover),
        "rest": _rest(results.rest),
        "sync": _sync(results.gateway),
    }
    return {name: list(_measured(comparisons)) for name, comparisons in by_section.items()}


def _measured(comparisons: Iterable[Comparison]) -> Iterator[Comparison]:
    for comparison in comparisons:
        if cases := {name: case for name, case in comparison.cases.items() if case}:
            yield dataclasses.replace(comparison, cases=cases)


def _failover(rows: Sequence[Row]) -> Iterator[Comparison]:
    def case(field: str, fault: str, setting: str = MAIN_SETTING) -> Case:
        """`field` has {} in place of median, min and max."""
        median, least, most = map(field.format, ("median", "min", "max"))
        return {
            NAMES[row["system"]]: Spread(row[median], row[least], row[most], row["n"])
            for row in _matching(rows, fault=fault, setting=setting)
            if median in row
        }

    def by_fault(field: str, faults: Iterable[str]) -> dict[str, Case]:
        return {FAULTS[fault]: case(field, fault) for fault in faults}

    def by_setting(field: str) -> dict[str, Case]:
        return {_intervals(setting): case(field, Fault.POWER_OFF, setting) for setting in SETTINGS}

    yield Comparison("Outage, ms", by_fault("{}_ms", FAULTS))
    yield Comparison("Takeover beyond the dead interval, ms", by_setting("over_dead_{}_ms"))
    yield Comparison("Outage after a power-off, ms", by_setting("{}_ms"), plotted=False)
    healed = by_fault("heal_outage_{}_ms", (Fault.PARTITION, Fault.FREEZE))
    yield Comparison("Outage when the fault ends, ms", healed, plotted=False)
    running = (Fault.KILL, Fault.FREEZE, Fault.SWITCHOVER)
    yield Comparison("Lost pings", by_fault("lost_{}", running), plotted=False)
    yield Comparison("Both routers have the address, ms", by_fault("both_{}_ms", running), plotted=False)


def _connections(rows: Sequence[Row]) -> Iterator[Comparison]:
    def by_fault(trial: str, field: str) -> dict[str, Case]:
        return {name: _case(rows, lambda row: row[field], trial=trial, fault=fault) for fault, name in FAULTS.items()}

    survivors = by_fault("survival", "survived")
    yield Comparison(f"Connections that survive, of {CONNECTIONS:,}", survivors, more_is_better=True)
    yield Comparison("Stall of a busy connection, ms", by_fault("survival", "stall_ms"))
    yield Comparison("Outage with a virtual MAC, ms", by_fault("outage", "outage_ms"))
    yield Comparison("Duplicates with a virtual MAC", by_fault("outage", "duplicates"), plotted=False)
    yield Comparison("New connections lost, at 1,000 per second", by_fault("opening", "lost"), plotted=False)
    distant = by_fault("distant", "lost")
    yield Comparison(f"New connections lost, with a server {ROUND_TRIP_MS} ms away", distant, plotted=False)


def _growth(rows: Sequence[Row]) -> Iterator[Comparison]:
    def by_size(value: Callable[[Row], float]) -> dict[str, Case]:
        return {f"{n} LAN{'s' * (n > 1)}": _case(rows, value, trial="growth", lans=n) for n in LANS}

    yield Comparison("Outage in a planned move, ms", by_size(lambda row: row["move_outage_ms"]))
    yield Comparison("Last LAN works after the dead interval, ms", by_size(lambda row: row["over_dead_ms"]))
    yield Comparison("CPU time of a move, ms", by_size(lambda row: row["move_cpu_ms"]))
    yield Comparison("CPU of both daemons at rest, % of one core", by_size(lambda row: row["rest_ms_per_s"] / 10))


def _takeover(rows: Sequence[Row]) -> Iterator[Comparison]:
    def by_timeout(value: Callable[[Row], float], suffix: str = "", **match: str) -> dict[str, Case]:
        return {
            f"timeout {ms} ms{suffix}": _case([row for row in rows if row["timeout_ms"] in (ms, None)], value, **match)
            for ms in TIMEOUTS_MS
        }

    yield Comparison("Outage after a silent power-off, ms", by_timeout(lambda row: row["outage_ms"], trial="outage"))
    owner = by_timeout(lambda row: row["cpu_ms_per_s"][0] / 10, ", owner", trial="rest")
    standby = by_timeout(lambda row: row["cpu_ms_per_s"][1] / 10, ", standby", trial="rest")
    yield Comparison("CPU of the heartbeat daemon, % of one core", owner | standby)
    total = by_timeout(lambda row: row["cpu_ms_per_s"][1] / 10, trial="rest with network")
    yield Comparison("CPU of the standby with the network's work, % of one core", total, plotted=False)
    counts: dict[str, Case] = {}
    for name in DISTURBANCES:
        counts |= by_timeout(lambda row: row["false_takeovers"], f", {name}", disturbance=name)
    yield Comparison(f"False takeovers in {DISTURBED_S} s", counts)
    survivors = by_timeout(lambda row: row["survived"], trial="survival")
    title = f"Connections that survive a silent power-off, of {CONNECTIONS:,}"
    yield Comparison(title, survivors, more_is_better=True, plotted=False)


def _rest(rows: Sequence[Row]) -> Iterator[Comparison]:
    def cases(value: Callable[[Row], float], sizes: Iterable[tuple[str, int]]) -> dict[str, Case]:
        return {
            f"{_intervals(setting)}, {groups} group{'s' * (groups > 1)}": _case(
                rows, value, role="owner", setting=setting, groups=groups
            )
            for setting, groups in sizes
        }

    yield Comparison("CPU at rest, % of one core", cases(lambda row: row["cpu_ms_per_s"] / 10, AT_REST))
    yield Comparison("Memory at rest, MiB", cases(lambda row: row["memory_kib"] / 1024, AT_REST[-1:]))


def _sync(rows: Sequence[Row]) -> Iterator[Comparison]:
    rows = [row | {"system": "conntrackd"} if row["system"] == "keepalived-best" else row for row in rows]

    def by_role(field: str, scale: float = 1) -> dict[str, Case]:
        return {
            "owner": _case(rows, lambda row: row[field][0] * scale, trial="cost"),
            "standby": _case(rows, lambda row: row[field][1] * scale, trial="cost"),
        }

    yield Comparison("CPU per new flow, µs", {"both routers": _case(rows, lambda row: row["cpu_us"], trial="cost")})
    yield Comparison(f"CPU with {FLOWS:,} idle flows, % of one core", by_role("idle_ms_per_s", 0.1))
    yield Comparison(f"Peak memory with {FLOWS:,} flows, MiB", by_role("mib"))


def _case(rows: Sequence[Row], value: Callable[[Row], float | None], **match: object) -> Case:
    """Return the spreads of rows that are single trials."""
    values: dict[str, list[float]] = {}
    for row in _matching(rows, **match):
        if (sample := value(row)) is not None:
            values.setdefault(NAMES[row["system"]], []).append(sample)
    return {
        name: Spread(statistics.median(samples), min(samples), max(samples), len(samples))
        for name, samples in values.items()
    }


def _matching(rows: Sequence[Row], **match: object) -> list[Row]:
    return [row for row in rows if match.items() <= row.items()]


def _intervals(setting: str) -> str:
    both = SETTINGS[setting].keepalive_ms, SETTINGS[setting].dead_ms
    return " / ".join(f"{ms // 1000} s" if ms >= 1000 else f"{ms} ms" for ms in both)


def number(value: float) -> str:
    """Format a value with two significant digits, or as a whole number."""
    return f"{value:,.0f}" if abs(value) >= 10 else f"{round(value, 3):.2g}"
