"""`make bench WHAT=commands`: times each command, and a move of all clusters, at the usual size and at ten times that.

A time is that of the whole process, from its start to its exit. `force` ends when the new owner serves every group.
"""

from __future__ import annotations

import json
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from pathlib import Path

from benchmarks.recording import BUILD
from testbed.lan import many_clusters
from testbed.shell import exit_code
from vyos_cluster.output.formats import columns

SIZES = (10, 100)
"""The numbers of clusters on the pair, and of addresses in the files."""
RUNS = 5
INTERVALS = {"keepaliveInterval": "500ms", "deadInterval": "3s"}
QUERIES = ("status", "explain", "history", "watch --once")


def main() -> int:
    """Print the medians, and save them in build/bench-commands.json."""
    medians_ms: dict[str, dict[int, int]] = {}
    for size in SIZES:
        with tempfile.TemporaryDirectory(prefix="bench-") as directory:
            for name, times_s in (*_with_files(Path(directory), size), *_with_daemons(Path(directory), size)):
                medians_ms.setdefault(name, {})[size] = round(1000 * statistics.median(times_s))
    BUILD.mkdir(exist_ok=True)
    (BUILD / "bench-commands.json").write_text(json.dumps(medians_ms, indent=1) + "\n")
    header = [f"ms, median of {RUNS}", *(f"size {size}" for size in SIZES)]
    print(columns([header, *([name, *map(str, by_size.values())] for name, by_size in medians_ms.items())]), end="")
    return 0


def _with_files(directory: Path, size: int) -> Iterator[tuple[str, list[float]]]:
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
    for words in (["--help"], ["lint", str(manifest)], ["convert", *routers]):
        yield words[0], [_time_s(words) for _ in range(RUNS)]


def _with_daemons(directory: Path, size: int) -> Iterator[tuple[str, list[float]]]:
    with many_clusters.pair(directory, size, 1, **INTERVALS) as network:
        sockets = [f"--socket={router.socket}" for router in network.routers.values()]
        for query in QUERIES:
            yield query, [_time_s([*query.split(), sockets[0]]) for _ in range(RUNS)]
        yield "force standby", [_time_s(["force", "standby", sockets[run % 2]]) for run in range(RUNS)]


def _time_s(words: Sequence[str]) -> float:
    began_s = time.monotonic()
    subprocess.run([Path(sys.executable).with_name("vyos-cluster"), *words], check=True, capture_output=True)
    return time.monotonic() - began_s


if __name__ == "__main__":
    sys.exit(exit_code("bench", main, "interrupted"))
