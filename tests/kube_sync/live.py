"""A stand-in for the operator, and helpers for tests of the kube-sync process with a real API server."""

import asyncio
import contextlib
import dataclasses
import threading
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

from chart.helm import AGENT_NAMESPACE
from kube_sync import fakes
from testbed.apiserver import CLUSTERS, ApiServer, Refused
from testbed.fake_daemon import Daemon
from testbed.lan.proxy import Proxy
from vyos_api import names
from vyos_api.agent import node_config_render
from vyos_api.keys import sealed_keys
from vyos_api.models.v1alpha1 import VyosCluster

CONFIG_MAP = f"/api/v1/namespaces/{AGENT_NAMESPACE}/configmaps/{names.config_map('edge', 'node1')}"
"""The configuration of node1."""
CLUSTER = {
    "apiVersion": "cluster.vyos.io/v1alpha1",
    "kind": "VyosCluster",
    "metadata": {"name": "edge"},
    "spec": {
        "interfaces": ["eth0"],
        "preSharedSecret": {"value": "x"},
        "groups": [{"name": "g1", "primary": "node1", "secondaries": ["node2"], "services": ["192.168.0.123/24/eth0"]}],
    },
}


class Operator:
    """Replaces the operator: creates the resource and its ConfigMaps, and gives each agent the heartbeat keys."""

    def __init__(self, api: ApiServer) -> None:
        self.api = api
        self._fill = 7
        self._sealed: dict[str, tuple[str, int, str]] = {}
        """The public key, heartbeat key and cluster uid for which a ConfigMap was written last, by its uid."""

    def create(self) -> dict[str, Any]:
        """Create the cluster and its children, and return the resource as the API shows it."""
        self.apply(CLUSTER)
        return self.follow()

    def follow(self, *nodes: str, fill: int = 7) -> dict[str, Any]:
        """Write the ConfigMaps for the resource's present generation, and change the key if `fill` is another one."""
        resource = self.show()
        model = VyosCluster.model_validate(resource)
        for node in nodes or model.spec.members:
            self.apply(self._owned(resource, fakes.config_map(node_config_render.render(model, node))))
        self._fill = fill
        return resource

    def seal(self, stop: threading.Event) -> None:
        """Encrypt the keys for each public key in the status, until `stop` is set."""
        while not stop.wait(0.05):
            with contextlib.suppress(Refused):  # there is no cluster, or no ConfigMap yet
                resource = self.show()
                for entry in resource.get("status", {}).get("nodes", []):
                    self._seal(resource["metadata"]["uid"], entry["name"], entry["publicKey"])

    def _seal(self, uid: str, node: str, public_key: str) -> None:
        path = f"/api/v1/namespaces/{AGENT_NAMESPACE}/configmaps/{names.config_map('edge', node)}"
        there, wanted = self.api.get(path)["metadata"]["uid"], (public_key, self._fill, uid)
        if self._sealed.get(there) != wanted:
            text = sealed_keys.seal(fakes.keys(uid, wanted[1]), node, public_key, "1")
            change = {"data": {names.SEALED_KEYS_KEY: text}}
            self.api.request("PATCH", path, change, "application/merge-patch+json")
            self._sealed[there] = wanted

    def show(self) -> dict[str, Any]:
        resource: dict[str, Any] = self.api.get(f"{CLUSTERS}/edge")
        return resource

    def status(self) -> dict[str, Any]:
        status: dict[str, Any] = self.show().get("status", {})
        return status

    def group(self) -> dict[str, Any]:
        return next(iter(self.status().get("groups", [])), {})

    def node(self, name: str) -> dict[str, Any]:
        return next((n for n in self.status().get("nodes", []) if n["name"] == name), {})

    def delete(self) -> None:
        """Delete the cluster and its children. The garbage collector would notice a new type only after 30 s."""
        with contextlib.suppress(Refused):
            self.api.request("DELETE", f"{CLUSTERS}/edge")
        selector = f"labelSelector={names.LABEL_CLUSTER}%3Dedge"
        self.api.request("DELETE", f"/api/v1/namespaces/{AGENT_NAMESPACE}/configmaps?{selector}")

    def apply(self, manifest: dict[str, Any]) -> None:
        """Create or change a VyosCluster or a ConfigMap of the agents."""
        folder = f"/api/v1/namespaces/{AGENT_NAMESPACE}/configmaps" if manifest["kind"] == "ConfigMap" else CLUSTERS
        path = f"{folder}/{manifest['metadata']['name']}?fieldManager=test&force=true"
        self.api.request("PATCH", path, manifest, "application/apply-patch+yaml")

    def _owned(self, owner: dict[str, Any], manifest: dict[str, Any]) -> dict[str, Any]:
        reference = {
            "apiVersion": owner["apiVersion"],
            "kind": "VyosCluster",
            "name": "edge",
            "uid": owner["metadata"]["uid"],
            "controller": True,
            "blockOwnerDeletion": False,
        }
        metadata = manifest["metadata"] | {"namespace": AGENT_NAMESPACE, "ownerReferences": [reference]}
        return manifest | {"metadata": metadata}


@dataclasses.dataclass
class Agent:
    """One node: its daemon, its kube-sync process, and its proxy to the API server."""

    daemon: Daemon
    process: asyncio.subprocess.Process
    proxy: Proxy
    log: Path

    def rss_kib(self) -> int:
        status = Path(f"/proc/{self.process.pid}/status").read_text()
        return int(next(line for line in status.splitlines() if line.startswith("VmRSS")).split()[1])


async def shows(condition: Callable[[], object], timeout_s: float = 30.0, what: str = "") -> None:
    """Wait until kubectl shows the expected state, without blocking the daemon."""
    end = time.monotonic() + timeout_s
    while not await asyncio.to_thread(condition):
        assert time.monotonic() < end, f"not within {timeout_s} s: {what}"
        await asyncio.sleep(0.05)


async def own_and_publish(operator: Operator, agent: Agent) -> None:
    """Make node1 the owner, and wait for both of its entries. A late node entry could reach a recreated cluster."""
    await agent.daemon.own("edge", "g1", epoch=7)
    await shows(lambda: operator.group().get("epoch") == 7)
    await shows(lambda: operator.node("node1").get("groups") == [{"name": "g1", "state": "Owner", "owner": "node1"}])
