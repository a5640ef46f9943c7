"""`make bench WHAT=commands`: times each command, and a move of all clusters, at the usual size and at ten times that.

A time is that of the whole process, from its start to its exit. `force` ends when the new owner serves every group.
"""

from __future__ import annotations

import itertools
import json
import os
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from pathlib import Path

from benchmarks import false_takeovers, machine, moves
from benchmarks.recording import BUILD
from testbed import commits, measurements
from testbed.lan import many_clusters
from testbed.paths import REPO
from testbed.shell import exit_code, progress

TEMPLATE = Path(__file__).with_suffix(".template")
SIZES = (10, 100)
"""The numbers of clusters on the pair, and of addresses in the files."""
RUNS = 3
QUERIES = ("status", "show status", "explain", "history", "watch --once")
Times = dict[str, dict[int, list[float]]]
"""By the name of a row, and by the size."""


def main(runs: int = RUNS) -> None:
    """Measure, and write the report. Only that of committed code with the usual number of runs is published."""
    facts = machine.prepare((), ["keepalived"])
    commit = facts["commit"]
    load = os.getloadavg()[0]
    commands_s: Times = {}
    moves_s: Times = {}
    false_counts: dict[str, int] = {}
    for size in SIZES:
        with_daemons = false_takeovers.repeated(partial(_with_daemons, size, runs), f"commands, {size}", false_counts)
        with tempfile.TemporaryDirectory(prefix="bench-") as directory:
            with_files = dict(_with_files(Path(directory), size, runs))
        for name, times_s in ((with_daemons or {}) | with_files).items():
            commands_s.setdefault(f"`{name}`", {})[size] = times_s
        for _, how, system in itertools.product(range(runs), moves.WAYS, moves.SYSTEMS):
            name = f"{how}, {system}"
            measure = partial(moves.time_s, system, how, size)
            if time_s := false_takeovers.repeated(measure, f"{name}, {size}", false_counts):
                moves_s.setdefault(name, {}).setdefault(size, []).append(time_s)

    fields = {
        "table": table("command", commands_s, _median),
        "moves": table("move of all", moves_s, _median),
        "ranges": table("command or move", commands_s | moves_s, _range),
        "false_takeovers": false_takeovers.sentence(false_counts),
        "keepalived": facts["versions"]["keepalived"],
        "runs": runs,
        "load": f"{load:.1f}",
        "provenance": measurements.provenance(commit or "unknown"),
    }
    print(fields["table"], fields["moves"], fields["false_takeovers"], sep="\n\n")
    is_published = runs == RUNS and commit and commits.is_checked_out(commit)
    path = measurements.write("commands", TEMPLATE, fields, REPO if is_published else BUILD / "bench")
    progress(f"wrote {path.relative_to(REPO)}")


def table(heading: str, times_s: Times, cell: Callable[[list[float]], str]) -> str:
    """Return a table in Markdown. A dash stands for a measurement that false takeovers have prevented."""
    lines = (
        [name, *(cell(by_size[size]) if size in by_size else "–" for size in SIZES)]
        for name, by_size in times_s.items()
    )
    return measurements.table([heading, *(f"size {size}" for size in SIZES)], lines)


def _median(times_s: list[float]) -> str:
    return f"{1000 * statistics.median(times_s):,.0f}"


def _range(times_s: list[float]) -> str:
    return f"{1000 * min(times_s):,.0f} to {1000 * max(times_s):,.0f}"


def _with_files(directory: Path, size: int, runs: int) -> Iterator[tuple[str, list[float]]]:
    manifest = directory / "cluster.yaml"
    manifest.write_text(json.dumps(many_clusters.manifest(0, size, **moves.INTERVALS)))
    shared = "".join(f"    {ip}/8\n" for ip in many_clusters.addresses(size))
    routers = []
    for name, priority in (("r1", 200), ("r2", 100)):
        instance = (
            f"  interface eth0\n  virtual_router_id 1\n  priority {priority}\n  virtual_ipaddress {{\n{shared}  }}\n"
        )
        (directory / f"{name}.conf").write_text(f"vrrp_instance g {{\n{instance}}}\n")
        routers.append(f"{name}={directory}/{name}.conf")
    for words in (["--help"], ["lint", str(manifest)], ["convert", *routers], ["manifest", "systemd-unit"]):
        yield words[0], [_time_s(words) for _ in range(runs)]


def _with_daemons(size: int, runs: int) -> dict[str, list[float]]:
    """Return the times of each command. Raises FalseTakeover."""
    with moves.running("VyosCluster", size) as (network, takeovers):
        sockets = [f"--socket={router.socket}" for router in network.routers.values()]
        times_s = {query: [_time_s([*query.split(), sockets[0]]) for _ in range(runs)] for query in QUERIES}
        bundles = (f"--file={network['r1'].directory}/bundle-{run}.tar.gz" for run in range(runs))
        times_s["support-bundle"] = [_time_s(["support-bundle", bundle, sockets[0]]) for bundle in bundles]
        takeovers.expect(*network.routers)
        times_s["drill"] = [_time_s(["drill", "c0", sockets[1]]) for _ in range(runs)]
        # Each of these commands leaves all groups on the other router.
        roles = itertools.cycle(itertools.permutations(network.routers.values()))
        for move in ("force standby", "restart"):
            times_s[move] = []
            for owner, standby in itertools.islice(roles, runs):
                many_clusters.await_ready(network, owner.name, size)
                takeovers.expect(standby.name)
                times_s[move].append(_time_s([*move.split(), f"--socket={owner.socket}"]))
        return times_s


def _time_s(words: Sequence[str]) -> float:
    began_s = time.monotonic()
    subprocess.run([Path(sys.executable).with_name("vyos-cluster"), *words], check=True, capture_output=True)
    return time.monotonic() - began_s


if __name__ == "__main__":
    sys.exit(exit_code("bench", main, "interrupted"))
