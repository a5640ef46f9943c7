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
from pathlib import Path

from benchmarks.recording import BUILD
from testbed import commits, measurements
from testbed.lan import many_clusters
from testbed.paths import REPO
from testbed.shell import TestbedError, exit_code, progress

TEMPLATE = Path(__file__).with_suffix(".template")
SIZES = (10, 100)
"""The numbers of clusters on the pair, and of addresses in the files."""
RUNS = 3
INTERVALS = {"keepaliveInterval": "500ms", "deadInterval": "3s"}
QUERIES = ("status", "show status", "explain", "history", "watch --once")


def main(runs: int = RUNS) -> None:
    """Measure, and write the report. Only that of committed code with the usual number of runs is published."""
    if os.geteuid() != 0:
        raise TestbedError("the routers are network namespaces of this machine: run it as root")
    commit = commits.current()
    load = os.getloadavg()[0]
    times_ms: dict[str, list[list[float]]] = {}  # by the command, for each size
    for size in SIZES:
        with tempfile.TemporaryDirectory(prefix="bench-") as folder:
            directory = Path(folder)
            for name, times_s in (*_with_daemons(directory, size, runs), *_with_files(directory, size, runs)):
                times_ms.setdefault(f"`{name}`", []).append([1000 * time_s for time_s in times_s])

    def table(cell: Callable[[list[float]], str]) -> str:
        lines = ([name, *map(cell, by_size)] for name, by_size in times_ms.items())
        return measurements.table(["command", *(f"size {size}" for size in SIZES)], lines)

    fields = {
        "table": table(lambda times: f"{statistics.median(times):,.0f}"),
        "ranges": table(lambda times: f"{min(times):,.0f} to {max(times):,.0f}"),
        "runs": runs,
        "load": f"{load:.1f}",
        "provenance": measurements.provenance(commit or "unknown"),
    }
    print(fields["table"])
    is_published = runs == RUNS and commit and commits.is_checked_out(commit)
    path = measurements.write("commands", TEMPLATE, fields, REPO if is_published else BUILD / "bench")
    progress(f"wrote {path.relative_to(REPO)}")


def _with_files(directory: Path, size: int, runs: int) -> Iterator[tuple[str, list[float]]]:
    manifest = directory / "cluster.yaml"
    manifest.write_text(json.dumps(many_clusters.manifest(0, size, **INTERVALS)))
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


def _with_daemons(directory: Path, size: int, runs: int) -> Iterator[tuple[str, list[float]]]:
    with many_clusters.pair(directory, size, 1, **INTERVALS) as network:
        sockets = [f"--socket={router.socket}" for router in network.routers.values()]
        for query in QUERIES:
            yield query, [_time_s([*query.split(), sockets[0]]) for _ in range(runs)]
        bundles = (f"--file={directory}/bundle-{run}.tar.gz" for run in range(runs))
        yield "support-bundle", [_time_s(["support-bundle", bundle, sockets[0]]) for bundle in bundles]
        yield "drill", [_time_s(["drill", "c0", sockets[1]]) for _ in range(runs)]
        owners = itertools.cycle(network.routers.values())  # each of these commands leaves all groups on the other
        for move in ("force standby", "restart"):
            times_s = []
            for owner in itertools.islice(owners, runs):
                many_clusters.await_ready(network, owner.name, size)
                times_s.append(_time_s([*move.split(), f"--socket={owner.socket}"]))
            yield move, times_s


def _time_s(words: Sequence[str]) -> float:
    began_s = time.monotonic()
    subprocess.run([Path(sys.executable).with_name("vyos-cluster"), *words], check=True, capture_output=True)
    return time.monotonic() - began_s


if __name__ == "__main__":
    sys.exit(exit_code("bench", main, "interrupted"))
