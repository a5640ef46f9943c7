"""The table with which the page begins: what clients notice, and what the routers' owners pay."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from benchmarks.gateway.growth import LANS
from benchmarks.gateway.takeover import DISTURBED_S, FROZEN, TIMEOUTS_MS
from benchmarks.gateway.trials import CONNECTIONS
from benchmarks.report import comparisons as compared
from benchmarks.report.comparisons import NO_FAULT, OURS, Comparison, Verdict, number
from testbed import measurements

_LEADERS = {Verdict.BETTER: "keepalived", Verdict.WORSE: OURS}


def table(comparisons: Sequence[Comparison]) -> str:
    """Return our medians beside those of keepalived. A dash stands for what the run has not measured."""
    by_title = {comparison.title: comparison for comparison in comparisons}

    def row(label: str, title: str, case: str, unit: str = "", other: str = "keepalived") -> list[str]:
        spreads = by_title[title].cases.get(case, {}) if title in by_title else {}
        medians = (f"{number(spreads[name].median)}{unit}" if name in spreads else "–" for name in (OURS, other))
        return [label, *medians]

    survivors = f"connections through a NAT gateway that survive a power-off, of {CONNECTIONS:,}"
    last_reply = f"time from the dead interval until the last of [{LANS[-1]} LANs](#many-lans) replies"
    fast = "outage after a power-off with [`fastTakeover`, or faster heartbeats](#fast-takeover)"
    false_takeovers = f"false takeovers with these, if the owner's daemon pauses once a second for {DISTURBED_S} s"
    newest_memory = "the owner's memory at rest, beside the newest keepalived"
    timeout = f"timeout {TIMEOUTS_MS[0]} ms"
    one_group = "100 ms / 300 ms, 1 group"
    rows = [
        row("outage after a power-off", compared.OUTAGE, "power-off", " ms"),
        row("outage after a link cut", compared.OUTAGE, "link cut", " ms"),
        row("outage in a planned move", compared.OUTAGE, "planned move", " ms"),
        row("the same probe without a fault", compared.OUTAGE, NO_FAULT, " ms"),
        row(survivors, compared.SURVIVORS, "power-off"),
        row(last_reply, compared.LAST_REPLY, f"{LANS[-1]} LANs", " ms"),
        row(fast, compared.FAST_OUTAGE, timeout, " ms", other="fast keepalived"),
        row(false_takeovers, compared.FALSE_TAKEOVERS, f"{timeout}, {FROZEN}", other="fast keepalived"),
        row("the owner's share of a core at rest", compared.REST_CPU, one_group, " %"),
        row("the owner's memory at rest", compared.REST_MEMORY, one_group, " MiB"),
        row(newest_memory, compared.REST_MEMORY, one_group, " MiB", other="newest keepalived"),
        row("added CPU time of a forwarded packet, IPv4", compared.PACKET_COST, "IPv4: default", " %"),
        row("the same, IPv6", compared.PACKET_COST, "IPv6: default", " %"),
    ]
    return measurements.table(["", OURS, "keepalived"], rows)


def leads(comparisons: Sequence[Comparison]) -> Iterator[str]:
    """Return a list item for each system that has the shorter outage in some fault."""
    outages = next((comparison for comparison in comparisons if comparison.title == compared.OUTAGE), None)
    if outages is None:
        return
    for verdict, leader in _LEADERS.items():
        faults = [
            f"{fault} (by {number(abs(spreads[OURS].median - spreads['keepalived'].median))} ms)"
            for fault, spreads in outages.cases.items()
            if "keepalived" in outages.rivals(fault) and outages.verdict(fault, "keepalived") is verdict
        ]
        if faults:
            yield f"* Clients wait less with {leader} in these cases: {', '.join(faults)}."
