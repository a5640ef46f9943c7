"""The five lines of results with which the page begins."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence

from benchmarks.gateway.trials import CONNECTIONS
from benchmarks.report import comparisons as compared
from benchmarks.report.comparisons import OURS, Comparison, Verdict, number


def lines(comparisons: Sequence[Comparison]) -> list[str]:
    """Return the items of a list. A dash stands for what the run has not measured."""
    by_title = {comparison.title: comparison.cases for comparison in comparisons}

    def both(title: str, case: str, unit: str = "") -> str:
        spreads = by_title.get(title, {}).get(case, {})
        ours, theirs = (
            f"{number(spreads[name].median)}{unit}" if name in spreads else "–" for name in (OURS, "keepalived")
        )
        return f"**{ours}** ({theirs})"

    power_off = both(compared.OUTAGE, "power-off", " ms")
    move = both(compared.OUTAGE, "planned move", " ms")
    survivors = both(compared.SURVIVORS, "power-off")
    ipv4 = both(compared.PACKET_COST, "IPv4: default", " %")
    ipv6 = both(compared.PACKET_COST, "IPv6: default", " %")
    cpu = both(compared.REST_CPU, "100 ms / 300 ms, 1 group", " %")
    memory = both(compared.REST_MEMORY, "100 ms / 300 ms, 1 group", " MiB")
    verdicts = Counter(comparison.keepalived(case) for comparison in comparisons for case in comparison.cases)
    counts = ", ".join(f"{verdict.value} in {verdicts[verdict]}" for verdict in Verdict)
    return [
        f"* With a dead interval of 300 ms, a power-off costs a client {power_off}, and a planned move {move}.",
        f"* Of {CONNECTIONS:,} connections through a NAT gateway, {survivors} survive a power-off.",
        f"* A forwarded packet needs {ipv4} more CPU time than with a plain router, and {ipv6} in IPv6.",
        f"* At rest, with ten heartbeats a second, the owner needs {cpu} of a core and {memory}.",
        f"* Of the cases on this page, [keepalived is {counts}](#where-others-are-better-or-level).",
    ]
