"""A large installation for benchmarks: its objects, its real processes, and waits for its state."""

from __future__ import annotations

import asyncio
import contextlib
import os
import subprocess
import sys
import time
from collections.abc import AsyncIterator, Iterator
from pathlib import Path

from benchmarks.scale import machine
from benchmarks.scale.fleet import Fleet
from benchmarks.scale.http import Http, Json
from testbed.apiserver import CLUSTERS, ApiServer
from testbed.paths import REPO
from testbed.ports import reserve_port
from testbed.shell import progress
from vyos_operator.controllers.cluster.status.agent_pods import HEARTBEAT, KUBE_SYNC
from vyos_operator.kube.resources import PODS

OPERATOR_NS, AGENT_NS = "scale-operator", "scale-agents"
GIVE_UP_S = 900


async def count_idle_writes(http: Http, minutes: float, processes: dict[str, int]) -> dict[str, object]:
    """Count the writes while nothing changes."""
    await wait_settled(http)
    before = await http.writes()
    if not all(before[kind] for kind in ("configmaps", "secrets", "vyosclusters")):
        raise RuntimeError(f"the API server's metrics do not include all kinds: {before}")
    progress(f"counting writes for {minutes:g} quiet minutes")
    used = machine.processor_s(processes)
    await asyncio.sleep(minutes * 60)
    after = await http.writes()
    by_kind = {k: after[k] - before[k] for k in after}
    return {
        "quiet minutes": minutes,
        "writes while quiet": sum(by_kind.values()),
        "writes while quiet by kind": by_kind,
        "processor seconds while quiet": machine.since(used, processes),
    }


async def populate(server: ApiServer, http: Http, nodes: list[str], clusters: list[Json]) -> None:
    """Create the CustomResourceDefinition, the Nodes and the clusters."""
    progress(f"creating {len(nodes)} nodes and {len(clusters)} clusters")
    server.kubectl("apply", "-f", str(REPO / "crds/vyosclusters.cluster.vyos.io.yaml"))
    server.kubectl("wait", "--for=condition=Established", "crd/vyosclusters.cluster.vyos.io")
    for namespace in (OPERATOR_NS, AGENT_NS):
        body: Json = {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": namespace}}
        await http.request("POST", "/api/v1/namespaces", body)
    secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "psk"}, "stringData": {"secret": "Sc4le!psk"}}
    await http.request("POST", f"/api/v1/namespaces/{OPERATOR_NS}/secrets", secret)
    account: Json = {"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": "default"}}
    await http.request("POST", f"/api/v1/namespaces/{AGENT_NS}/serviceaccounts", account)
    jobs = [_node(http, name) for name in nodes]
    await asyncio.gather(*jobs, *[http.request("POST", CLUSTERS, body) for body in clusters])


async def _node(http: Http, name: str) -> None:
    """Create a Node and the pod of its agent, with the status of a running pod."""
    await http.request("POST", "/api/v1/nodes", {"apiVersion": "v1", "kind": "Node", "metadata": {"name": name}})
    labels = dict(term.split("=") for term in PODS.label_selector.split(","))
    body: Json = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": f"agent-{name}", "labels": labels}}
    body["spec"] = {"nodeName": name, "containers": [{"name": c, "image": "x"} for c in (HEARTBEAT, KUBE_SYNC)]}
    body["spec"]["automountServiceAccountToken"] = False
    path = f"/api/v1/namespaces/{AGENT_NS}/pods"
    await http.request("POST", path, body)
    states = [
        {"name": c, "state": {"running": {}}, "ready": True, "restartCount": 0, "image": "x", "imageID": "x"}
        for c in (HEARTBEAT, KUBE_SYNC)
    ]
    status = {"status": {"phase": "Running", "containerStatuses": states}}
    await http.request("PATCH", f"{path}/agent-{name}/status", status, "application/merge-patch+json")


def cluster(number: int, nodes: list[str], size: int) -> Json:
    """Return a cluster of one group with `size` members. Consecutive clusters use consecutive nodes."""
    members = [nodes[(number * size + i) % len(nodes)] for i in range(size)]
    address = f"10.{number // 250}.{number % 250}.100/24/eth0"
    group = {"name": "gateway", "primary": members[0], "secondaries": members[1:], "services": [address]}
    return {
        "apiVersion": "cluster.vyos.io/v1alpha1",
        "kind": "VyosCluster",
        "metadata": {"name": f"cluster-{number:04}"},
        "spec": {
            "interfaces": ["eth0"],
            "preSharedSecret": {"secretKeyRef": {"name": "psk", "key": "secret"}},
            "groups": [group],
        },
    }


async def wait_programmed(http: Http, clusters: int, begun: float, operator: subprocess.Popen[bytes]) -> float:
    """Wait until every cluster is Programmed for its generation. Return the seconds since `begun`."""
    await asyncio.sleep(1)
    if operator.poll() is not None:
        raise RuntimeError("the operator ended at once")
    listed = await http.request("GET", CLUSTERS)
    done = {c["metadata"]["name"] for c in listed["items"] if _is_programmed(c)}
    async with asyncio.timeout(GIVE_UP_S):
        async for _, body in http.watch(CLUSTERS, listed["metadata"]["resourceVersion"]):
            (done.add if _is_programmed(body) else done.discard)(body["metadata"]["name"])
            if len(done) >= clusters:
                break
    return time.monotonic() - begun


def _is_programmed(body: Json) -> bool:
    conditions = (body.get("status") or {}).get("conditions") or []
    generation = body["metadata"]["generation"]
    return any(
        c["type"] == "Programmed" and c["status"] == "True" and c["observedGeneration"] == generation
        for c in conditions
    )


async def wait_settled(http: Http) -> None:
    """Wait until nothing has been written for 5 s."""
    before, since = await http.writes(), time.monotonic()
    while time.monotonic() - since < 5:
        await asyncio.sleep(1)
        now = await http.writes()
        if now != before:
            before, since = now, time.monotonic()


@contextlib.asynccontextmanager
async def simulated(fleet: Fleet) -> AsyncIterator[None]:
    """Run the simulated agents during an `async with` block."""
    async with asyncio.TaskGroup() as group:
        task = group.create_task(fleet.run())
        yield
        task.cancel()


MALLOC = {"MALLOC_ARENA_MAX": "1", "MALLOC_TRIM_THRESHOLD_": "131072"}
"""Memory allocator settings, as in the chart."""


@contextlib.contextmanager
def kube_sync(server: ApiServer, node: str, socket: Path) -> Iterator[subprocess.Popen[bytes]]:
    """Run a real kube-sync. Its log is next to the daemon's control socket."""
    settings = {
        "NODE_NAME": node,
        "AGENT_NAMESPACE": AGENT_NS,
        "CONTROL_SOCKET": str(socket),
        "HEALTH_PORT": "0",
        "KUBECONFIG": str(server.kubeconfig),
        **MALLOC,
    }
    with _process(socket.with_name("kube-sync.log"), "vyos_agent.kube_sync", settings) as process:
        yield process


@contextlib.contextmanager
def operator(server: ApiServer, folder: Path) -> Iterator[subprocess.Popen[bytes]]:
    """Run the real operator."""
    settings = {
        "KUBECONFIG": str(server.kubeconfig),
        "OPERATOR_NAMESPACE": OPERATOR_NS,
        "AGENT_NAMESPACE": AGENT_NS,
        "LIVENESS_PORT": str(reserve_port()),
        "POD_NAME": "scale-0",
    }
    with _process(folder / "operator.log", "vyos_operator", settings) as process:
        yield process


@contextlib.contextmanager
def _process(log: Path, module: str, environment: dict[str, str]) -> Iterator[subprocess.Popen[bytes]]:
    command = ["setpriv", "--pdeathsig=KILL", "--", sys.executable, "-m", module]
    with open(log, "wb") as out:
        process = subprocess.Popen(
            command, env={"PATH": os.environ["PATH"], **environment}, stdin=subprocess.DEVNULL, stdout=out, stderr=out
        )
    try:
        yield process
    except BaseException:
        print(log.read_text()[-3000:], file=sys.stderr)
        raise
    finally:
        process.kill()
        process.wait()
