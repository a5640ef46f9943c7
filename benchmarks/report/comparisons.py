"""Selects what the page compares. Its plots, its tables and its lists of who is better all show these values."""

from __future__ import annotations

import dataclasses
import enum
import statistics
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence

from benchmarks.failover.plan import AT_REST, MAIN_SETTING
from benchmarks.failover.probe import EVERY_NS
from benchmarks.failover.words import FREEZES, KILLS, SETTINGS, Fault
from benchmarks.gateway import forwarding
from benchmarks.gateway.growth import LANS
from benchmarks.gateway.takeover import DISTURBANCES, DISTURBED_S, TIMEOUTS_MS
from benchmarks.gateway.trials import CONNECTIONS, CONTROL, DATAGRAM_MS, FLOWS, ROUND_TRIP_MS
from benchmarks.recording import Results, Row
from vyos_cluster.lab.traffic import TICK_S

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
NO_FAULT = "no fault"
"""The end of the name of a control, which shows what a probe measures when nothing happens."""
FAULTS = {
    CONTROL: NO_FAULT,
    "power-off": "power-off",
    "silent power-off": "silent power-off",
    "partition": "partition",
    "link-cut": "link cut",
    "kill-child": "child killed",
    "kill-parent": "parent killed",
    "kill": "both killed",
    "freeze-child": "child frozen",
    "freeze-parent": "parent frozen",
    "freeze": "both frozen",
    "stop": "daemon stopped",
    "switchover": "planned move",
    "failback": "failback",
}
# The titles of the comparisons that the summary quotes.
OUTAGE = "Outage, ms"
SURVIVORS = f"Connections that survive, of {CONNECTIONS:,}"
PACKET_COST = "Added CPU time of a packet, %"
REST_CPU = "CPU at rest, % of one core"
REST_MEMORY = "Memory at rest, MiB"
LAST_REPLY = "Last LAN's reply after the dead interval, ms"
FAST_OUTAGE = "Outage after a silent power-off, ms"
FALSE_TAKEOVERS = f"False takeovers in {DISTURBED_S} s"

VERDICT_N = 3
"""Fewer trials cannot tell a difference from chance."""
MEDIAN_N = 8
"""From so many trials, a system can be better although some of its trials are not."""


class Verdict(enum.Enum):
    """How another system compares with ours."""

    BETTER = "better"
    LEVEL = "level"
    WORSE = "worse"


@dataclasses.dataclass(frozen=True, slots=True)
class Spread:
    """The trials of one system in one case."""

    median: float
    least: float
    most: float
    n: int
    floor: float = 0
    """The largest difference that the probe itself may cause, in the same unit."""


Case = dict[str, Spread]
"""By the system's name on the page."""


@dataclasses.dataclass(frozen=True, slots=True)
class Comparison:
    """One quantity in several cases."""

    title: str
    cases: Mapping[str, Case]
    more_is_better: bool = False
    plotted: bool = True
    judged: bool = True
    """False for a property of the probe."""

    def verdict(self, case: str, other: str) -> Verdict:
        """Compare another system with ours. The same rule applies in both directions."""
        spreads = self.cases[case]
        if self._beats(spreads[other], spreads[OURS]):
            return Verdict.BETTER
        return Verdict.WORSE if self._beats(spreads[OURS], spreads[other]) else Verdict.LEVEL

    def rivals(self, case: str) -> list[str]:
        """Return the other systems for which a case allows a verdict."""
        if not self.judged or case.endswith(NO_FAULT):
            return []
        names = [name for name, spread in self.cases[case].items() if spread.n >= VERDICT_N]
        return [name for name in names if name != OURS] if OURS in names else []

    def keepalived(self, case: str) -> Verdict | None:
        """Return the best verdict of keepalived's variants and conntrackd, or None if the case has none of them."""
        verdicts = {self.verdict(case, name) for name in self.rivals(case) if name != "heartbeat"}
        return next((verdict for verdict in Verdict if verdict in verdicts), None)

    def _beats(self, one: Spread, other: Spread) -> bool:
        """Return whether a lead is due neither to the probe nor to chance.

        The fewer the trials, the stricter the rule, so that it names a winner between equal systems in about one case
        of twenty at most. For example, three trials of one are all better than those of the other in one case of ten.
        """
        if self.more_is_better:
            one = _negated(one)
            other = _negated(other)
        lead = other.median - one.median
        if lead <= max(one.floor, other.floor):
            return False
        n = min(one.n, other.n)
        if n >= MEDIAN_N:
            return one.median < other.least
        if n > VERDICT_N:
            return one.most < other.least
        return lead > (one.most - one.least) + (other.most - other.least)


def _negated(spread: Spread) -> Spread:
    return dataclasses.replace(spread, median=-spread.median, least=-spread.most, most=-spread.least)


def behind(comparisons: Iterable[Comparison]) -> Iterator[str]:
    """Return a list item for each comparison with cases in which another system is better."""
    for comparison in comparisons:
        cases = []
        for case, spreads in comparison.cases.items():
            better = [name for name in comparison.rivals(case) if comparison.verdict(case, name) is Verdict.BETTER]
            if better:
                theirs = ", ".join(f"{number(spreads[name].median)} ({name})" for name in sorted(better))
                cases.append(f"{case[0].upper()}{case[1:]}: {number(spreads[OURS].median)} against {theirs}.")
        if cases:
            yield f"* **{comparison.title}.** " + "\n  ".join(cases)


def level(comparisons: Iterable[Comparison]) -> Iterator[str]:
    """Return a list item for each comparison with cases in which keepalived is level."""
    for comparison in comparisons:
        if cases := [case for case in comparison.cases if comparison.keepalived(case) is Verdict.LEVEL]:
            yield f"* **{comparison.title}:** {'; '.join(cases)}."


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
        "forwarding": _forwarding(results.gateway),
        "rest": _rest(results.rest),
        "sync": _sync(results.gateway),
    }
    return {name: list(_measured(comparisons)) for name, comparisons in by_section.items()}


def _measured(comparisons: Iterable[Comparison]) -> Iterator[Comparison]:
    for comparison in comparisons:
        if cases := {name: case for name, case in comparison.cases.items() if case}:
            yield dataclasses.replace(comparison, cases=cases)


def _floored(cases: Mapping[str, Case], resolution: float, *controls: Case) -> dict[str, Case]:
    """Return the cases with their probe's floor: its resolution, or the highest median of a control if that is more."""
    own_controls = [case for label, case in cases.items() if label.endswith(NO_FAULT)]
    floor = max([resolution, *(spread.median for case in (*controls, *own_controls) for spread in case.values())])
    return {
        label: {name: dataclasses.replace(spread, floor=floor) for name, spread in case.items()}
        for label, case in cases.items()
    }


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

    def timed(cases: Mapping[str, Case]) -> dict[str, Case]:
        return _floored(cases, EVERY_NS / 1e6, case("{}_ms", CONTROL))

    yield Comparison(OUTAGE, timed(by_fault("{}_ms", FAULTS)))
    yield Comparison("Takeover beyond the dead interval, ms", timed(by_setting("over_dead_{}_ms")))
    yield Comparison("Outage after a power-off, ms", timed(by_setting("{}_ms")), plotted=False)
    healed = by_fault("heal_outage_{}_ms", (Fault.PARTITION, *FREEZES))
    yield Comparison("Outage when the fault ends, ms", timed(healed), plotted=False)
    running = (CONTROL, *KILLS, *FREEZES, Fault.SWITCHOVER)
    yield Comparison("Lost pings", _floored(by_fault("lost_{}", running), 1), plotted=False)
    yield Comparison("Both routers have the address, ms", timed(by_fault("both_{}_ms", running)), plotted=False)


def _connections(rows: Sequence[Row]) -> Iterator[Comparison]:
    def by_fault(trial: str, field: str) -> dict[str, Case]:
        return {name: _case(rows, lambda row: row[field], trial=trial, fault=fault) for fault, name in FAULTS.items()}

    survivors = by_fault("survival", "survived")
    yield Comparison(SURVIVORS, survivors, more_is_better=True)
    yield Comparison("Stall of a busy connection, ms", _floored(by_fault("survival", "stall_ms"), 1000 * TICK_S))
    yield Comparison("Outage with a virtual MAC, ms", _floored(by_fault("outage", "outage_ms"), DATAGRAM_MS))
    yield Comparison("Duplicates with a virtual MAC", by_fault("outage", "duplicates"), plotted=False)
    yield Comparison("New connections lost, at 1,000 per second", by_fault("opening", "lost"), plotted=False)
    distant = by_fault("distant", "lost")
    yield Comparison(f"New connections lost, with a server {ROUND_TRIP_MS} ms away", distant, plotted=False)


def _growth(rows: Sequence[Row]) -> Iterator[Comparison]:
    def by_size(value: Callable[[Row], float], trial: str = "growth") -> dict[str, Case]:
        return {f"{n} LAN{'s' * (n > 1)}": _case(rows, value, trial=trial, lans=n) for n in LANS}

    intervals = by_size(lambda row: row["ping_interval_ms"])
    controls = by_size(lambda row: row["control_outage_ms"])
    moves: dict[str, Case] = {}
    for size, case in by_size(lambda row: row["move_outage_ms"]).items():
        # An outage may begin up to one interval before its first lost ping, and end up to one after its last.
        resolution_ms = 2 * max((spread.median for spread in intervals[size].values()), default=0)
        moves |= _floored({f"{size}, {NO_FAULT}": controls[size], size: case}, resolution_ms)
    yield Comparison(LAST_REPLY, _floored(by_size(lambda row: row["over_dead_ms"]), 1))
    yield Comparison("Outage in a planned move, at least, ms", moves)
    yield Comparison("The probe's longest time between two pings, ms", intervals, judged=False)
    yield Comparison("CPU time of a move, ms", by_size(lambda row: row["move_cpu_ms"]))
    at_rest = by_size(lambda row: row["rest_ms_per_s"] / 10, "growth at rest")
    yield Comparison("CPU of both daemons at rest, % of one core", at_rest)


def _forwarding(rows: Sequence[Row]) -> Iterator[Comparison]:
    def percent(row: Row) -> float:
        return round(100 * float(row["added_ns"] / row["plain_ns"]), 1)

    cases = {
        f"{version}: {setup.options}": _case(rows, percent, trial="forwarding", version=version, options=setup.options)
        for version in forwarding.SERVERS
        for setup in forwarding.SETUPS
    }
    yield Comparison(PACKET_COST, _floored(cases, 1))


def _takeover(rows: Sequence[Row]) -> Iterator[Comparison]:
    def by_timeout(value: Callable[[Row], float], suffix: str = "", **match: str) -> dict[str, Case]:
        return {
            f"timeout {ms} ms{suffix}": _case([row for row in rows if row["timeout_ms"] in (ms, None)], value, **match)
            for ms in TIMEOUTS_MS
        }

    outages = {NO_FAULT: _case(rows, lambda row: row["outage_ms"], trial="control")}
    outages |= by_timeout(lambda row: row["outage_ms"], trial="outage")
    yield Comparison(FAST_OUTAGE, _floored(outages, DATAGRAM_MS))
    owner = by_timeout(lambda row: row["cpu_ms_per_s"][0] / 10, ", owner", trial="rest")
    standby = by_timeout(lambda row: row["cpu_ms_per_s"][1] / 10, ", standby", trial="rest")
    yield Comparison("CPU of the heartbeat daemon, % of one core", owner | standby)
    total = by_timeout(lambda row: row["cpu_ms_per_s"][1] / 10, trial="rest with network")
    yield Comparison("CPU of the standby with the network's work, % of one core", total, plotted=False)
    counts: dict[str, Case] = {}
    for name in DISTURBANCES:
        counts |= by_timeout(lambda row: row["false_takeovers"], f", {name}", disturbance=name)
    yield Comparison(FALSE_TAKEOVERS, counts)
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

    yield Comparison(REST_CPU, cases(lambda row: row["cpu_ms_per_s"] / 10, AT_REST))
    sizes = [(setting, groups) for setting, groups in AT_REST if setting == MAIN_SETTING]
    yield Comparison(REST_MEMORY, _floored(cases(lambda row: row["memory_kib"] / 1024, sizes), 1))


def _sync(rows: Sequence[Row]) -> Iterator[Comparison]:
    rows = [row | {"system": "conntrackd"} if row["system"] == "keepalived-best" else row for row in rows]

    def by_role(field: str, scale: float = 1) -> dict[str, Case]:
        return {
            "owner": _case(rows, lambda row: row[field][0] * scale, trial="cost"),
            "standby": _case(rows, lambda row: row[field][1] * scale, trial="cost"),
        }

    yield Comparison("CPU per new flow, µs", {"both routers": _case(rows, lambda row: row["cpu_us"], trial="cost")})
    yield Comparison(f"CPU with {FLOWS:,} idle flows, % of one core", by_role("idle_ms_per_s", 0.1))
    yield Comparison(f"Peak memory with {FLOWS:,} flows, MiB", _floored(by_role("mib"), 1))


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
    return f"{value:,.0f}" if abs(value) >= 10 else f"{round(value, 3):z.2g}"
