"""`make bench WHAT=scale`: measures a cold start with 1,000 clusters, edits, memory, and the writes at rest.

The API server, etcd and the operator are real. One node has a real kube-sync, with a simulated heartbeat daemon.
`fleet` simulates the agents of the other nodes. All of them share this machine's CPUs.
"""

from __future__ import annotations

import argparse
import asyncio
import json
import os
import signal
import statistics
import sys
import tempfile
import time
from collections.abc import Sequence
from pathlib import Path

from benchmarks.scale import installation, machine
from benchmarks.scale.fleet import Fleet
from benchmarks.scale.http import Http, connected
from testbed.apiserver import CLUSTERS, ApiServer, apiserver
from testbed.fake_daemon import Daemon
from testbed.paths import REPO
from testbed.shell import progress
from vyos_api.runtime import env_settings

MEMBERS = 3
SERVERS = ("etcd", "kube-apiserver")
EDITS_EACH_S = 0.2
REAL = "node-000"
"""The node with the real kube-sync."""
OTHER, MOVED = "node-001", "cluster-0000"
"""A node with a simulated agent, and the cluster whose group moves between both nodes."""


TARGETS: dict[str, float] = {
    "cold to Programmed, s": 45,
    "edit to ConfigMap p99, ms": 1000,
    "move to kubectl get p95, ms": 1000,
    "operator RSS at most, MiB": 200,
    "kube-sync RSS, MiB": 45,
    "writes while quiet": 0,
}
"""Targets for 1,000 clusters with three members, on two otherwise idle CPUs, with 10 quiet minutes."""


def main(argv: Sequence[str]) -> int:
    """Run the benchmark. A missed target is printed, but is not an error: machines differ."""
    parser = argparse.ArgumentParser(prog="scale", description=__doc__.splitlines()[0] if __doc__ else None)
    parser.add_argument("--clusters", type=int, default=1000)
    parser.add_argument("--nodes", type=int, default=300)
    parser.add_argument("--edits", type=int, default=300)
    parser.add_argument("--moves", type=int, default=40)
    parser.add_argument("--quiet-minutes", type=float, default=10.0)
    parser.add_argument("--out", type=Path, default=REPO / "build" / "bench-scale.json")
    options = parser.parse_args(argv)
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))  # so that SIGTERM runs the cleanup
    rows: dict[str, object] = {"load before": os.getloadavg()}
    with apiserver() as server, tempfile.TemporaryDirectory(prefix="vyos-cluster-scale-") as folder:
        rows |= asyncio.run(_run(server, Path(folder), options))
    rows["load after"] = os.getloadavg()
    rows["missed"] = [name for name, most in TARGETS.items() if float(str(rows.get(name, 0))) > most]
    options.out.parent.mkdir(exist_ok=True)
    options.out.write_text(json.dumps(rows, indent=1) + "\n")
    for name, value in rows.items():
        print(f"{name:<44} {value}")
    progress(f"results are in {options.out}")
    return 0


async def _run(server: ApiServer, folder: Path, options: argparse.Namespace) -> dict[str, object]:
    rows: dict[str, object] = {"clusters": options.clusters, "nodes": options.nodes, "processors": os.cpu_count()}
    nodes = [f"node-{n:03}" for n in range(options.nodes)]
    async with connected(server) as http:
        await installation.populate(
            server, http, nodes, [installation.cluster(n, nodes, MEMBERS) for n in range(options.clusters)]
        )
        fleet = Fleet(http, installation.AGENT_NS, frozenset({REAL}))
        async with installation.simulated(fleet), Daemon(folder / "control.sock", REAL).life() as daemon:
            progress("starting the operator")
            with (
                installation.kube_sync(server, REAL, daemon.path) as sync,
                installation.operator(server, folder) as operator,
            ):
                processes = {name: pid for name, pid in machine.processes().items() if name in SERVERS}
                processes |= {"operator": operator.pid, "kube-sync": sync.pid, "harness, with its agents": os.getpid()}
                begun, before = time.monotonic(), machine.processor_s(processes)
                rows["cold to Programmed, s"] = round(
                    await installation.wait_programmed(http, options.clusters, begun, operator), 1
                )
                rows["cold to last ConfigMap, s"] = round(max(at for _, at in fleet.seen.values()) - begun, 1)
                rows["processor seconds while cold"] = machine.since(before, processes)
                rows["writes while cold"] = await http.writes()
                progress(f"all Programmed after {rows['cold to Programmed, s']} s; {options.edits} edits")
                before = machine.processor_s(processes)
                rows |= await _edits(http, fleet, options)
                rows |= await _moves(http, fleet, daemon, options.moves)
                rows["processor seconds while editing and moving"] = machine.since(before, processes)
                rows |= await installation.count_idle_writes(http, options.quiet_minutes, processes)
                rows |= {f"operator {k}": mib for k, mib in machine.memory_mib(operator.pid).items()}
                rows |= {f"kube-sync {k}": mib for k, mib in machine.memory_mib(sync.pid).items()}
                for process, name in ((operator, "operator"), (sync, "kube-sync")):
                    if process.poll() is not None:
                        raise RuntimeError(f"{name} ended unexpectedly: {(folder / f'{name}.log').read_text()[-2000:]}")
    return rows


async def _edits(http: Http, fleet: Fleet, options: argparse.Namespace) -> dict[str, object]:
    """Edit clusters one after another. Measure the time from the response to the last ConfigMap of the members."""
    waits_ms: list[float] = []
    for number in range(options.edits):
        name = f"cluster-{number % options.clusters:04}"
        patch = {"spec": {"announcements": {"count": 4 + number // options.clusters % 3}}}  # differs from the last
        body = await http.request("PATCH", f"{CLUSTERS}/{name}", patch, "application/merge-patch+json")
        begun, generation = time.monotonic(), body["metadata"]["generation"]
        group = body["spec"]["groups"][0]
        members = [group["primary"], *group["secondaries"]]
        async with asyncio.timeout(60):
            waits_ms.append(1000 * (await fleet.reaches(name, members, generation) - begun))
        await asyncio.sleep(EDITS_EACH_S)
    cuts = statistics.quantiles(waits_ms, n=100)
    return {
        "edits": len(waits_ms),
        "edit to ConfigMap p50, ms": round(cuts[49]),
        "edit to ConfigMap p99, ms": round(cuts[98]),
    }


async def _moves(http: Http, fleet: Fleet, daemon: Daemon, count: int) -> dict[str, object]:
    """Move a group to the real kube-sync's node repeatedly. Measure the time from the daemon's report to the API
    server's status.
    """
    waits_ms: list[float] = []
    for number in range(count):
        await daemon.becomes(MOVED, "gateway", state="Standby", owner=OTHER)
        await fleet.owns(MOVED, "gateway", OTHER, epoch=2 * number + 2)
        await _shown(http, OTHER)
        await asyncio.sleep(EDITS_EACH_S)
        begun = time.monotonic()
        await daemon.own(MOVED, "gateway", epoch=2 * number + 3, reason="HandoverRequested")
        await _shown(http, REAL)
        waits_ms.append(1000 * (time.monotonic() - begun))
    cuts = statistics.quantiles(waits_ms, n=20)
    return {
        "moves": count,
        "move to kubectl get p50, ms": round(cuts[9]),
        "move to kubectl get p95, ms": round(cuts[18]),
    }


async def _shown(http: Http, owner: str) -> None:
    """Wait until the column OWNERS shows that node."""
    async with asyncio.timeout(60):
        while (await http.request("GET", f"{CLUSTERS}/{MOVED}"))["status"].get("owners") != f"gateway={owner}":  # noqa: ASYNC110
            await asyncio.sleep(0.005)


if __name__ == "__main__":
    with env_settings.quiet_broken_pipe():
        sys.exit(main(sys.argv[1:]))
