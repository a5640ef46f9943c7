"""The sentences with which the page begins: what clients notice, and what the routers' owners pay."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from benchmarks.gateway.growth import LANS
from benchmarks.gateway.takeover import DISTURBED_S, FROZEN, TIMEOUTS_MS
from benchmarks.gateway.trials import CONNECTIONS
from benchmarks.report import comparisons as compared
from benchmarks.report.comparisons import NO_FAULT, OURS, Comparison, Verdict, number

_LEADERS = {Verdict.BETTER: "keepalived", Verdict.WORSE: OURS}


def lines(comparisons: Sequence[Comparison]) -> list[str]:
    """Return the lines of a list. A dash stands for what the run has not measured."""
    by_title = {comparison.title: comparison for comparison in comparisons}

    def both(title: str, case: str, unit: str = "", other: str = "keepalived") -> str:
        spreads = by_title[title].cases.get(case, {}) if title in by_title else {}
        ours, theirs = (f"{number(spreads[name].median)}{unit}" if name in spreads else "–" for name in (OURS, other))
        return f"**{ours}** ({theirs})"

    power_off = both(compared.OUTAGE, "power-off", " ms")
    cut = both(compared.OUTAGE, "link cut", " ms")
    move = both(compared.OUTAGE, "planned move", " ms")
    control = both(compared.OUTAGE, NO_FAULT, " ms")
    survivors = both(compared.SURVIVORS, "power-off")
    last_reply = both(compared.LAST_REPLY, f"{LANS[-1]} LANs", " ms")
    timeout = f"timeout {TIMEOUTS_MS[0]} ms"
    fast = both(compared.FAST_OUTAGE, timeout, " ms", "fast keepalived")
    false_takeovers = both(compared.FALSE_TAKEOVERS, f"{timeout}, {FROZEN}", other="fast keepalived")
    ipv4 = both(compared.PACKET_COST, "IPv4: default", " %")
    ipv6 = both(compared.PACKET_COST, "IPv6: default", " %")
    cpu = both(compared.REST_CPU, "100 ms / 300 ms, 1 group", " %")
    memory = both(compared.REST_MEMORY, "100 ms / 300 ms, 1 group", " MiB")
    return [
        f"* With a dead interval of 300 ms, a client waits {power_off} after a power-off, {cut} after a link cut,",
        f"  and {move} in a planned move. Without any fault, the probe measures {control}.",
        *(_leads(by_title[compared.OUTAGE]) if compared.OUTAGE in by_title else ()),
        f"* Of {CONNECTIONS:,} connections through a NAT gateway, {survivors} survive a power-off.",
        f"* With {LANS[-1]} LANs, the last one replies to its clients {last_reply} after the dead interval.",
        f"* With [`fastTakeover`, and faster heartbeats for keepalived](#fast-takeover), a power-off costs {fast}.",
        f"  If the owner's daemon then pauses once a second for {DISTURBED_S} s, the number of false takeovers is",
        f"  {false_takeovers}.",
        f"* At rest, with ten heartbeats a second, the owner needs {cpu} of a core and {memory}.",
        f"  A forwarded packet needs {ipv4} more CPU time than with a plain router, and {ipv6} in IPv6.",
    ]


def _leads(outages: Comparison) -> Iterator[str]:
    """Return a list item for each system that has the shorter outage in some fault."""
    for verdict, leader in _LEADERS.items():
        leads = [
            f"{fault} (by {number(abs(spreads[OURS].median - spreads['keepalived'].median))} ms)"
            for fault, spreads in outages.cases.items()
            if "keepalived" in outages.rivals(fault) and outages.verdict(fault, "keepalived") is verdict
        ]
        if leads:
            yield f"* Clients wait less with {leader} in these cases: {', '.join(leads)}."
