"""`make bench WHAT=scale WITNESS=1`: the cost of `quorum: Witness` at rest, and the loss of one node among hundreds.

All clusters have two members. Two nodes, which share all their clusters, have a real heartbeat daemon in a network
namespace and a real kube-sync. The agents of the other nodes are simulated.
"""

from __future__ import annotations

import argparse
import asyncio
import contextlib
import time
from pathlib import Path

from benchmarks.failover import cost
from benchmarks.failover.environment.cage import Cage
from benchmarks.failover.environment.lan import NODES, Lan, lan
from benchmarks.failover.systems.ours import PROGRAM
from benchmarks.scale import installation
from benchmarks.scale.fleet import Fleet
from benchmarks.scale.http import Http, Json, connected
from testbed.apiserver import CLUSTERS, ApiServer
from testbed.instruments.sockets import addresses
from testbed.shell import progress, wait

OWNER, STANDBY = NODES
SPEC = {"quorum": "Witness", "keepaliveInterval": "1s", "deadInterval": "5s"}
LEASES = f"/apis/coordination.k8s.io/v1/namespaces/{installation.AGENT_NS}/leases"
MEASURE_S = 30
"""How long costs are measured, and how long writes are counted after the loss."""


async def run(server: ApiServer, folder: Path, options: argparse.Namespace) -> dict[str, object]:
    """Run the benchmark, and return its results by name."""
    nodes = [*NODES, *(f"node-{n:03}" for n in range(len(NODES), options.nodes))]
    clusters = [installation.cluster(n, nodes, len(NODES), **SPEC) for n in range(options.clusters)]
    real = [c for c in clusters if c["spec"]["groups"][0]["primary"] == OWNER]
    rows: dict[str, object] = {"clusters": len(clusters), "nodes": len(nodes), "clusters with real agents": len(real)}
    async with connected(server) as http, contextlib.AsyncExitStack() as stack:
        await installation.populate(server, http, nodes, clusters)
        await stack.enter_async_context(installation.simulated(Fleet(http, installation.AGENT_NS, frozenset(NODES))))
        wires = stack.enter_context(lan("scale"))
        cages, syncs = {}, {}
        for node in NODES:
            socket = folder / node / "control.sock"
            socket.parent.mkdir()
            command = f"exec {PROGRAM} --node {node} --control {socket} --state /run/state"
            cages[node] = Cage(wires.places[node], node, "", command, socket.with_name("heartbeat.log"))
            stack.callback(cages[node].end)
            syncs[node] = stack.enter_context(installation.kube_sync(server, node, socket))
        operator = stack.enter_context(installation.operator(server, folder))
        await installation.wait_programmed(http, len(clusters), time.monotonic(), operator)
        await _wait_addresses(wires, OWNER, real)
        for rule in ("None", "Witness"):
            await _set_quorum(http, real, rule)
            rows[f"daemons with quorum {rule}"] = await _costs(wires, cages)

        lease_writes: list[Json] = []
        stack.callback(asyncio.create_task(_record_leases(http, lease_writes)).cancel)
        rows |= await installation.count_idle_writes(http, options.quiet_minutes, {"operator": operator.pid})
        rows["writes of Leases while quiet"] = len(lease_writes)

        progress(f"powering off {OWNER}")
        lease_writes.clear()
        before, lost_s = await http.writes(), time.monotonic()
        syncs[OWNER].kill()
        cages[OWNER].kill()
        wires.plug(OWNER, up=False)
        await _wait_addresses(wires, STANDBY, real)
        rows["loss until all groups have an owner, s"] = round(time.monotonic() - lost_s, 2)
        await asyncio.sleep(lost_s + MEASURE_S - time.monotonic())
        writes = {kind: count - before[kind] for kind, count in (await http.writes()).items()}
        rows[f"writes in {MEASURE_S} s after the loss"] = writes | {"leases": len(lease_writes)}
    return rows


async def _wait_addresses(wires: Lan, node: str, clusters: list[Json]) -> None:
    """Wait until a node's kernel has the addresses of all these clusters."""
    wanted = {c["spec"]["groups"][0]["services"][0].partition("/")[0] for c in clusters}
    place = wires.places[node]
    await asyncio.to_thread(wait, lambda: wanted.issubset(addresses(place)), 120, f"addresses on {node}", every_s=0.02)


async def _set_quorum(http: Http, clusters: list[Json], rule: str) -> None:
    for cluster in clusters:
        path = f"{CLUSTERS}/{cluster['metadata']['name']}"
        await http.request("PATCH", path, {"spec": {"quorum": rule}}, "application/merge-patch+json")
    await installation.wait_settled(http)


async def _costs(wires: Lan, cages: dict[str, Cage]) -> dict[str, dict[str, float]]:
    """Measure each daemon's CPU time, and what it sends, for all its clusters together."""
    before = {node: (cost.cpu_ns(cage.pids()), *wires.sent(node)) for node, cage in cages.items()}
    await asyncio.sleep(MEASURE_S)
    found = {}
    for node, (cpu_ns, size, frames) in before.items():
        size_after, frames_after = wires.sent(node)
        found[node] = {
            "cpu_ms_per_s": round(cost.used_ns(cpu_ns, cost.cpu_ns(cages[node].pids())) / 1e6 / MEASURE_S, 1),
            "bytes_per_s": round((size_after - size) / MEASURE_S),
            "frames_per_s": round((frames_after - frames) / MEASURE_S, 1),
        }
    return found


async def _record_leases(http: Http, writes: list[Json]) -> None:
    """Record each write of a cluster's Lease. The API server's metrics would include its own Leases."""
    listed = await http.request("GET", LEASES)
    async for _, lease in http.watch(LEASES, listed["metadata"]["resourceVersion"]):
        writes.append(lease)
