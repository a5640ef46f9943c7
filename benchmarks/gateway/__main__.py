"""`make bench WHAT=gateway`: run all trials, print their medians, and write build/bench-gateway.json and a plot."""

from __future__ import annotations

import argparse
import itertools
import json
import os
import statistics
import sys
from collections.abc import Iterator, Sequence
from pathlib import Path

from matplotlib.figure import Figure

from benchmarks.gateway import trials
from benchmarks.gateway.systems import SYSTEMS, WITH_VIRTUAL_MAC
from benchmarks.gateway.trials import FAULTS, VIRTUAL_MAC_FAULTS, Row
from testbed.product import ROOT
from testbed.programs import packages
from testbed.shell import TestbedError, exit_code, progress

RESULTS = ROOT / "build/bench-gateway.json"
PER_SOCKET = (10, 50_000)
"""Flows from one socket. With many, each new translation makes the kernel search those of the same source."""


def _rows(systems: Sequence[str], faults: Sequence[str], count: int, idle_s: int, *, costs: bool) -> Iterator[Row]:
    """The systems take turns, so that a slow minute of the machine affects all."""
    for _ in range(count):
        yield from (trials.survival(system, fault) for fault in faults for system in systems)
    if costs:
        yield from _outages(count)
        yield from (trials.opening(system, fault) for fault in ("switchover", "power-off") for system in systems)
        for per_socket in PER_SOCKET:
            yield from (trials.cost(system, per_socket, idle_s * (per_socket == PER_SOCKET[0])) for system in systems)


def _outages(count: int) -> Iterator[Row]:
    for _ in range(count):
        yield from (trials.outage(system, fault) for fault in VIRTUAL_MAC_FAULTS for system in WITH_VIRTUAL_MAC)


def _values(rows: Sequence[Row], field: str, **match: object) -> list[float]:
    return [row[field] for row in rows if match.items() <= row.items() and row.get(field) is not None]


def _spread(values: Sequence[float]) -> str:
    return f"{statistics.median(values):,.0f} ({min(values):,.0f} to {max(values):,.0f})" if values else "-"


def _print(rows: Sequence[Row], systems: Sequence[str], faults: Sequence[str]) -> None:
    print(f"| fault | system | of {trials.CONNECTIONS:,} connections survive | stall, ms |\n| --- | --- | --- | --- |")
    for fault in faults:
        for system in systems:
            cells = (_spread(_values(rows, field, system=system, fault=fault)) for field in ("survived", "stall_ms"))
            print(f"| {fault} | {system} | {' | '.join(cells)} |")


def _print_outages(rows: Sequence[Row]) -> None:
    print("| fault | system | outage, ms | duplicates |\n| --- | --- | --- | --- |")
    for fault, system in itertools.product(VIRTUAL_MAC_FAULTS, WITH_VIRTUAL_MAC):
        cells = (_spread(_values(rows, field, system=system, fault=fault)) for field in ("outage_ms", "duplicates"))
        print(f"| {fault} | {system} | {' | '.join(cells)} |")


def _plot(rows: Sequence[Row], systems: Sequence[str], faults: Sequence[str], path: Path) -> None:
    lost = [row | {"lost": row["opened"] - row["survived"]} for row in rows if row["trial"] == "survival"]
    panels: list[tuple[str, Sequence[Row], str, str, Sequence[object]]] = [
        (f"Connections lost, of {trials.CONNECTIONS:,}", lost, "lost", "fault", faults),
        ("Stall of the surviving ones, ms", rows, "stall_ms", "fault", faults),
        ("CPU time per flow, µs\nby flows from one socket", rows, "cpu_us", "per_socket", PER_SOCKET),
    ]
    figure = Figure(figsize=(13, 4), layout="constrained")
    for axes, (title, found, field, key, cases) in zip(
        figure.subplots(1, 3, width_ratios=(4, 4, 3)), panels, strict=True
    ):
        for number, system in enumerate(systems):
            medians = [statistics.median(_values(found, field, system=system, **{key: case}) or [0]) for case in cases]
            places = [place + (number - (len(systems) - 1) / 2) * 0.28 for place in range(len(cases))]
            axes.bar_label(axes.bar(places, medians, 0.26, label=system), fmt="{:,.0f}", fontsize=8)
        axes.set(title=title, xticks=range(len(cases)), xticklabels=cases)
        axes.spines[["top", "right"]].set_visible(False)
    figure.legend(*figure.axes[0].get_legend_handles_labels(), loc="outside lower center", ncols=3, frameon=False)
    figure.savefig(path, dpi=100)


def _run(options: argparse.Namespace) -> None:
    if os.geteuid() != 0:
        raise TestbedError("the routers are network namespaces of this machine: run it as root (sudo make bench)")
    packages.install(["conntrack", "conntrackd", "keepalived", "nftables"])
    systems, faults = options.systems, options.faults or list(FAULTS)
    rows: list[Row] = []
    RESULTS.parent.mkdir(exist_ok=True)
    everything = _rows(systems, faults, options.n, options.idle, costs=not options.faults)
    for row in _outages(options.n) if options.virtual_mac else everything:
        progress(", ".join(f"{name} {value}" for name, value in row.items()))
        rows.append(row)
        RESULTS.write_text(json.dumps(rows, indent=1))
    _print_outages(rows)
    if options.virtual_mac:
        return
    _print(rows, systems, faults)
    _plot(rows, systems, faults, RESULTS.with_suffix(".png"))
    progress(f"results are in build/{RESULTS.name}, and their plot is beside it")


def main() -> int:
    """Run the benchmark and return the exit code."""
    parser = argparse.ArgumentParser(prog="bench", description=__doc__, allow_abbrev=False)
    parser.add_argument("--systems", nargs="+", default=list(SYSTEMS), choices=list(SYSTEMS))
    parser.add_argument("--faults", nargs="+", choices=list(FAULTS), help="only these, and no costs")
    parser.add_argument("--virtual-mac", action="store_true", help="only the outages with a virtual MAC")
    parser.add_argument("--n", type=int, default=5, help="trials for each system and fault")
    parser.add_argument("--idle", type=int, default=300, help="seconds for the CPU time with idle entries")
    options = parser.parse_args()
    return exit_code("bench", lambda: _run(options), "interrupted; the results so far are in build/")


if __name__ == "__main__":
    sys.exit(main())
