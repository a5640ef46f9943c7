"""The kube-sync process with a real API server: permissions, admission policy, watches and garbage collection."""

import asyncio
import contextlib
import dataclasses
import os
import sys
import threading
import time
from collections.abc import AsyncIterator, Callable
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import pytest

from chart.helm import AGENT_NAMESPACE
from kube_sync import fakes
from testbed.apiserver import CLUSTERS, ApiServer, Refused
from testbed.fake_daemon import Daemon
from testbed.instruments.refusing import refusing
from testbed.lan.proxy import Proxy
from testbed.lan.waiting import until
from vyos_agent.kube_sync.status.status_entries import StatusEntry
from vyos_api import names
from vyos_api.agent import node_config, node_config_render
from vyos_api.keys import sealed_keys
from vyos_api.models.v1alpha1 import VyosCluster

pytestmark = pytest.mark.apiserver
RSS_MAX_KIB = 64 * 1024
"""The memory that the chart requests for kube-sync."""
CONFIG_MAP = f"/api/v1/namespaces/{AGENT_NAMESPACE}/configmaps/{names.config_map('edge', 'node1')}"
"""The configuration of node1."""
REFUSED_S = 10
REQUESTS_PER_S_MAX = 5
"""Maximum for one agent during an outage. The watches and the status are retried, each after at most 1.5 s."""
NOT_WRITTEN = {"observedGeneration": 0}
"""The status of a new cluster, which the API server sets."""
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
        self._sealed: dict[str, tuple[str, int]] = {}
        """The public key and the heartbeat key for which a ConfigMap was written last, by the ConfigMap's uid."""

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
        there, wanted = self.api.get(path)["metadata"]["uid"], (public_key, self._fill)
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


@pytest.fixture
def operator(apiserver: ApiServer, agents: dict[str, Path]) -> Any:
    made = Operator(apiserver)
    made.delete()
    stop = threading.Event()
    sealing = threading.Thread(target=made.seal, args=(stop,))
    sealing.start()
    yield made
    stop.set()
    sealing.join()
    made.delete()


@pytest.fixture
def node(
    apiserver: ApiServer, agents: dict[str, Path], tmp_path: Path, unused_tcp_port_factory: Callable[[], int]
) -> Callable[..., contextlib.AbstractAsyncContextManager[Agent]]:
    @contextlib.asynccontextmanager
    async def start(
        name: str = "node1", *, reachable: bool = True, relist_s: int = 60, way_port: int = 0
    ) -> AsyncIterator[Agent]:
        folder = tmp_path / name
        folder.mkdir(exist_ok=True)
        upstream = way_port or urlsplit(apiserver.url).port
        assert upstream is not None
        way = Proxy(("127.0.0.1", upstream))
        kubeconfig = agents[name].with_name(f"proxied-{name}.conf")
        kubeconfig.write_text(agents[name].read_text().replace(apiserver.url, f"https://127.0.0.1:{way.port}"))
        daemon = Daemon(folder / "control.sock", name)
        environ = {
            "PATH": os.environ["PATH"],
            "KUBECONFIG": str(kubeconfig),
            "NODE_NAME": name,
            "AGENT_NAMESPACE": AGENT_NAMESPACE,
            "CONTROL_SOCKET": str(daemon.path),
            "HEALTH_PORT": str(unused_tcp_port_factory()),
            "RELIST_SECONDS": str(relist_s),
            "LOG_LEVEL": "DEBUG",
        }
        with contextlib.closing(way), await asyncio.to_thread(open, folder / "log", "wb") as log:
            async with daemon.life():
                if not reachable:
                    way.cut()
                process = await asyncio.create_subprocess_exec(
                    sys.executable, "-m", "vyos_agent.kube_sync", env=environ, stdout=log, stderr=log
                )
                try:
                    yield Agent(daemon, process, way, folder / "log")
                finally:
                    if process.returncode is None:
                        process.kill()
                    await process.wait()
        text = (folder / "log").read_text()
        assert "BwcHBwcH" not in text  # the key in Base64
        assert "Traceback" not in text

    return start


async def shows(condition: Callable[[], object], timeout_s: float = 30.0, what: str = "") -> None:
    """Wait until kubectl shows the expected state, without blocking the daemon."""
    end = time.monotonic() + timeout_s
    while not await asyncio.to_thread(condition):
        assert time.monotonic() < end, f"not within {timeout_s} s: {what}"
        await asyncio.sleep(0.05)


async def test_applied_cluster_is_configured_and_reported(operator: Operator, node: Any) -> None:
    async with node("node1") as one, node("node2") as two:
        created = await asyncio.to_thread(operator.create)
        await until(lambda: one.daemon.requests and one.daemon.generations == {"edge": 1}, what="node1 is configured")
        await until(lambda: two.daemon.requests and two.daemon.generations == {"edge": 1}, what="node2 is configured")
        sent = node_config.from_dict(node_config.NodeConfig, one.daemon.requests[-1]["clusters"][0]["config"])
        assert (sent.node, sent.uid) == ("node1", created["metadata"]["uid"])

        await one.daemon.own("edge", "g1", epoch=1)
        await two.daemon.becomes("edge", "g1", owner="node1", epoch=1)
        await shows(lambda: operator.group().get("owner") == "node1", what="node1 in the status")
        await shows(lambda: operator.node("node2").get("groups", [{}])[0].get("owner") == "node1", what="seen by node2")

        await one.daemon.becomes("edge", "g1", state="Standby", owner="node2", epoch=2, addresses=[])
        await two.daemon.own("edge", "g1", epoch=2, reason="PeerLeft")
        await shows(lambda: operator.group().get("owner") == "node2", what="node2 in the status")
        assert operator.group()["reason"] == "PeerLeft"

        managers = {m["manager"]: m for m in operator.show()["metadata"]["managedFields"] if "subresource" in m}
        assert set(managers) == {"vyos-cluster-group-g1", "vyos-cluster-node-node1", "vyos-cluster-node-node2"}
        assert {m["operation"] for m in managers.values()} == {"Apply"}

        standby = {"name": "g1", "state": "Standby", "owner": "node2"}
        await shows(lambda: operator.node("node1").get("groups") == [standby], what="node1's last entry")
        await shows(
            lambda: operator.node("node2").get("groups", [{}])[0].get("state") == "Owner", what="node2's last entry"
        )
        before = operator.show()["metadata"]["resourceVersion"]
        await asyncio.sleep(1)
        assert operator.show()["metadata"]["resourceVersion"] == before, (
            "a cluster in which nothing changes must cause no writes"
        )
        assert max(one.rss_kib(), two.rss_kib()) <= RSS_MAX_KIB

        await asyncio.to_thread(operator.delete)
        await until(lambda: one.daemon.generations == two.daemon.generations == {}, what="both released")


async def test_edit_and_new_key_reach_the_daemon(operator: Operator, node: Any) -> None:
    await asyncio.to_thread(operator.create)
    async with node() as agent:
        await until(lambda: agent.daemon.requests and agent.daemon.generations == {"edge": 1})
        spec = CLUSTER["spec"] | {"ttl": 2}  # type: ignore[operator]
        await asyncio.to_thread(operator.apply, CLUSTER | {"spec": spec})
        await asyncio.to_thread(operator.follow)
        await until(lambda: agent.daemon.generations == {"edge": 2})
        before = len(agent.daemon.requests)
        await asyncio.to_thread(operator.follow, fill=8)
        await until(lambda: len(agent.daemon.requests) > before)
        await shows(lambda: operator.node("node1").get("configGeneration") == 2)


async def own_and_publish(operator: Operator, agent: Agent) -> None:
    """Make node1 the owner, and wait for both of its entries. A late node entry could reach a recreated cluster."""
    await agent.daemon.own("edge", "g1", epoch=7)
    await shows(lambda: operator.group().get("epoch") == 7)
    await shows(lambda: operator.node("node1").get("groups") == [{"name": "g1", "state": "Owner", "owner": "node1"}])


async def test_recreated_cluster_replaces_the_deleted_one(operator: Operator, node: Any) -> None:
    await asyncio.to_thread(operator.create)
    async with node() as agent:
        await own_and_publish(operator, agent)
        first = operator.show()["metadata"]["uid"]
        await asyncio.to_thread(operator.delete)
        await asyncio.to_thread(operator.apply, CLUSTER)
        await asyncio.sleep(0.5)
        assert operator.status() == NOT_WRITTEN, (
            "the daemon of the deleted cluster must not write into the new one's status"
        )
        await asyncio.to_thread(operator.follow)
        # Until the agent has the new ConfigMap with its keys, the daemon runs no cluster of this name
        await until(lambda: {c.uid for c in agent.daemon.running.values()} - {first}, what="the new cluster runs")
        await agent.daemon.own("edge", "g1", epoch=1)
        await shows(lambda: operator.group().get("epoch") == 1)


@pytest.mark.e2e_long
async def test_change_before_the_agent_sees_the_recreated_cluster(operator: Operator, node: Any) -> None:
    await asyncio.to_thread(operator.create)
    async with node() as agent:
        await own_and_publish(operator, agent)
        await asyncio.to_thread(operator.api.request, "DELETE", f"{CLUSTERS}/edge")
        await asyncio.to_thread(operator.apply, CLUSTER)
        await agent.daemon.own("edge", "g1", epoch=9)  # its ConfigMap still belongs to the deleted cluster
        await asyncio.sleep(1)
        assert operator.status() == NOT_WRITTEN


@pytest.mark.e2e_long
async def test_late_node_entry_in_a_recreated_cluster_is_replaced(operator: Operator, node: Any) -> None:
    await asyncio.to_thread(operator.create)
    async with node() as agent:
        await own_and_publish(operator, agent)
        late = StatusEntry(names.node_manager("node1"), "nodes", operator.node("node1"))
        await asyncio.to_thread(operator.delete)
        await asyncio.to_thread(operator.apply, CLUSTER)
        path = f"{CLUSTERS}/edge/status?fieldManager={late.manager}&force=true"
        body = late.document("edge", "")
        await asyncio.to_thread(operator.api.request, "PATCH", path, body, "application/apply-patch+yaml")
        assert operator.node("node1") == late.value
        await asyncio.to_thread(operator.follow)
        await shows(lambda: operator.node("node1") != late.value)


async def test_agent_recovers_from_an_api_server_outage(operator: Operator, node: Any) -> None:
    await asyncio.to_thread(operator.create)
    async with node() as agent:
        await until(lambda: agent.daemon.generations == {"edge": 1})
        agent.proxy.cut()
        await agent.daemon.own("edge", "g1", epoch=3)
        await asyncio.sleep(4)
        assert agent.daemon.generations == {"edge": 1}
        agent.proxy.mend()
        await shows(lambda: operator.group().get("epoch") == 3, what="the status catches up")
        await asyncio.to_thread(operator.delete)
        await until(lambda: agent.daemon.generations == {})


@pytest.mark.e2e_long
async def test_agent_recovers_from_an_api_server_that_hangs(operator: Operator, node: Any) -> None:
    await asyncio.to_thread(operator.create)
    async with node() as agent:
        await until(lambda: agent.daemon.generations == {"edge": 1})
        agent.proxy.hang()
        await agent.daemon.own("edge", "g1", epoch=3)
        await asyncio.sleep(7)
        agent.proxy.cut()
        agent.proxy.mend()
        await shows(lambda: operator.group().get("epoch") == 3, what="the status catches up")


@pytest.mark.e2e_long
async def test_agent_recovers_from_refused_requests(operator: Operator, node: Any, apiserver: ApiServer) -> None:
    await asyncio.to_thread(operator.create)
    with refusing(apiserver) as way:
        async with node(way_port=way.port) as agent:
            await until(lambda: agent.daemon.generations == {"edge": 1})
            way.refuse(500)
            await agent.daemon.own("edge", "g1", epoch=3)
            await asyncio.sleep(REFUSED_S)
            assert agent.daemon.generations == {"edge": 1}
            assert len(way.refused) / REFUSED_S <= REQUESTS_PER_S_MAX
            way.mend()
            await shows(lambda: operator.group().get("epoch") == 3, what="the status catches up")
            assert agent.process.returncode is None


@pytest.mark.e2e_long
async def test_next_list_finds_changes_missed_by_a_silent_watch(operator: Operator, node: Any) -> None:
    async with node(relist_s=3) as agent:
        await until(lambda: agent.daemon.requests)
        agent.proxy.hang()
        await asyncio.to_thread(operator.create)
        await asyncio.sleep(1)
        agent.proxy.thaw()
        await until(lambda: agent.daemon.generations == {"edge": 1})


@pytest.mark.e2e_long
async def test_start_without_api_server(operator: Operator, node: Any) -> None:
    created = await asyncio.to_thread(operator.create)
    async with node(reachable=False) as agent:
        agent.daemon.running = {"edge": fakes.config(uid=created["metadata"]["uid"])}
        await asyncio.sleep(2.5)
        assert not agent.daemon.requests
        agent.proxy.mend()
        await until(lambda: agent.daemon.requests and agent.daemon.generations == {"edge": 1})


async def test_start_after_the_cluster_was_deleted(operator: Operator, node: Any) -> None:
    async with node(reachable=False) as agent:
        agent.daemon.running = {"edge": fakes.config(uid="of-old")}
        agent.proxy.mend()
        await until(lambda: agent.daemon.requests and agent.daemon.generations == {})


async def test_deleted_config_map_releases_no_group(operator: Operator, node: Any, apiserver: ApiServer) -> None:
    await asyncio.to_thread(operator.create)
    async with node() as agent:
        await until(lambda: agent.daemon.requests)
        await asyncio.to_thread(apiserver.request, "DELETE", CONFIG_MAP)
        await until(lambda: "its ConfigMap is missing" in agent.log.read_text())
        await asyncio.sleep(1)
        assert agent.daemon.generations == {"edge": 1}


async def test_node_removed_from_the_spec_releases_its_groups(
    operator: Operator, node: Any, apiserver: ApiServer
) -> None:
    await asyncio.to_thread(operator.create)
    async with node() as agent:
        await until(lambda: agent.daemon.requests and agent.daemon.generations)
        group = CLUSTER["spec"]["groups"][0] | {"primary": "node3"}  # type: ignore[index]
        spec = CLUSTER["spec"] | {"groups": [group]}  # type: ignore[operator]
        await asyncio.to_thread(operator.apply, CLUSTER | {"spec": spec})
        await asyncio.to_thread(apiserver.request, "DELETE", CONFIG_MAP)
        await until(lambda: agent.daemon.generations == {})


async def test_clean_stop_on_sigterm(operator: Operator, node: Any) -> None:
    await asyncio.to_thread(operator.create)
    async with node() as agent:
        await agent.daemon.own("edge", "g1", epoch=1)
        await shows(lambda: operator.group())
        agent.process.terminate()
        await agent.daemon.becomes("edge", "g1", state="Yielding", owner=None, addresses=[])
        await shows(lambda: operator.node("node1").get("groups") == [{"name": "g1", "state": "Yielding"}])
        assert agent.process.returncode is None, "kube-sync must wait until the daemon has ended"
        agent.process.terminate()
        async with asyncio.timeout(30):
            await agent.process.wait()
