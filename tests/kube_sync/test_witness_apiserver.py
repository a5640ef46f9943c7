"""The vote of the Kubernetes API with a real API server: who gets the Lease, and that a renewal keeps it."""

import asyncio
import contextlib
import json
from collections.abc import AsyncIterator, Iterator
from pathlib import Path
from typing import Any

import lightkube
import pytest

from chart.helm import AGENT_NAMESPACE
from daemon.support.fakes import Clock
from kube_sync import fakes
from kube_sync.fake_clock import clock
from testbed.apiserver import CLUSTERS, ApiServer
from vyos_agent.kube_sync import desired
from vyos_agent.kube_sync.api.kube_client import Api
from vyos_agent.kube_sync.state import SharedState
from vyos_agent.kube_sync.witness import WitnessClient
from vyos_api import names
from vyos_api.agent.control_protocol import WitnessQuestion
from vyos_api.states import WitnessAnswer

pytestmark = pytest.mark.apiserver
__all__ = ["clock"]
GRANT_MS = 1_000
GRANTED, REFUSED, UNKNOWN = WitnessAnswer.GRANTED, WitnessAnswer.REFUSED, WitnessAnswer.UNKNOWN


CLUSTER = {
    "apiVersion": f"{names.GROUP}/{names.VERSION}",
    "kind": names.KIND,
    "metadata": {"name": "edge"},
    "spec": {
        "interfaces": ["eth0"],
        "quorum": "Witness",
        "deadInterval": "5s",
        "keepaliveInterval": "1s",
        "preSharedSecret": {"value": "x"},
        "groups": [{"name": "g1", "primary": "node1", "secondaries": ["node2"], "services": ["192.168.0.123/24/eth0"]}],
    },
}


class Leases:
    """A VyosCluster, and its Lease as the operator writes it. Without its owner, the garbage collector deletes it."""

    def __init__(self, api: ApiServer) -> None:
        self._api = api
        api.kubectl("create", "-f", "-", stdin=json.dumps(CLUSTER))
        resource = api.get(f"{CLUSTERS}/edge")
        self.uid: str = resource["metadata"]["uid"]

    def write(self, generation: int) -> None:
        owner = {"apiVersion": f"{names.GROUP}/{names.VERSION}", "kind": names.KIND, "name": "edge", "uid": self.uid}
        meta = {
            "name": "edge",
            "namespace": AGENT_NAMESPACE,
            "labels": {names.LABEL_CLUSTER: "edge"},
            "annotations": {names.ANNOTATION_MEMBERS: "node1,node2", names.ANNOTATION_GENERATION: str(generation)},
            "ownerReferences": [owner],
        }
        manifest = {"apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": meta}
        self._api.kubectl("apply", "--server-side", "-f", "-", stdin=json.dumps(manifest))

    def read(self) -> dict[str, Any]:
        path = f"/apis/coordination.k8s.io/v1/namespaces/{AGENT_NAMESPACE}/leases/edge"
        lease: dict[str, Any] = self._api.get(path)
        return lease


@pytest.fixture
def lease(apiserver: ApiServer, agents: dict[str, Path]) -> Iterator[Leases]:
    leases = Leases(apiserver)
    leases.write(generation=1)
    yield leases
    apiserver.kubectl("delete", "vyoscluster", "edge")
    apiserver.kubectl("delete", "lease", "edge", f"--namespace={AGENT_NAMESPACE}", "--ignore-not-found")


@contextlib.asynccontextmanager
async def carrying(kubeconfig: Path, node: str, tmp_path: Path) -> AsyncIterator[WitnessClient]:
    """Run the part of a node's kube-sync that carries questions, with the node's own token."""
    config = lightkube.KubeConfig.from_file(kubeconfig).get()
    assert config is not None
    api, world = Api(config, AGENT_NAMESPACE, node), SharedState()
    written = fakes.config_map(fakes.config(node=node))
    text = json.dumps(json.loads(written["data"][names.CONFIG_KEY]) | {"quorum": "Witness"})
    world.configs = {"edge": desired.config_of(written["metadata"]["labels"], {names.CONFIG_KEY: text}, node)}
    witness = WitnessClient(world, api, node, str(tmp_path / "nowhere"), 60, lambda name: lambda: None)
    task = asyncio.create_task(witness.run())
    try:
        yield witness
    finally:
        task.cancel()
        with contextlib.suppress(asyncio.CancelledError):
            await task
        await api.close()


async def ask(lease: Leases, witness: WitnessClient, generation: int = 1) -> WitnessAnswer:
    return (await witness.answer(WitnessQuestion("edge", lease.uid, "q", GRANT_MS, generation))).answer


async def first(lease: Leases, witness: WitnessClient, clock: Clock) -> None:
    """Ask until the Lease was seen without a renewal for long enough."""
    for _ in range(300):
        if await ask(lease, witness) is GRANTED:
            return
        await asyncio.sleep(0.1)
        clock.ms += GRANT_MS // 10
    pytest.fail("the vote was never granted")


async def test_lease_has_one_holder_at_a_time(
    lease: Leases, agents: dict[str, Path], clock: Clock, tmp_path: Path
) -> None:
    async with carrying(agents["node1"], "node1", tmp_path) as one, carrying(agents["node2"], "node2", tmp_path) as two:
        await first(lease, one, clock)
        before = lease.read()
        assert (before["spec"]["holderIdentity"], before["spec"]["leaseDurationSeconds"]) == ("node1", 1)
        for _ in range(4):
            clock.ms += GRANT_MS // 3
            assert await ask(lease, one) is GRANTED
            assert await ask(lease, two) is REFUSED
        after = lease.read()
        assert after["spec"]["renewTime"] > before["spec"]["renewTime"]
        assert after["spec"]["leaseTransitions"] == before["spec"]["leaseTransitions"] == 1
        await first(lease, two, clock)
        assert await ask(lease, one) is REFUSED
        taken = lease.read()
        assert (taken["spec"]["holderIdentity"], taken["spec"]["leaseTransitions"]) == ("node2", 2)
        assert taken["metadata"]["annotations"] == before["metadata"]["annotations"]
        clock.ms += GRANT_MS
        both = await asyncio.gather(ask(lease, one), ask(lease, two))
        assert both.count(GRANTED) == 1, "two questions at the same time"


async def test_newer_configuration_ends_the_vote_of_older_members(
    lease: Leases, agents: dict[str, Path], clock: Clock, tmp_path: Path
) -> None:
    async with carrying(agents["node1"], "node1", tmp_path) as one:
        await first(lease, one, clock)
        lease.write(generation=2)
        assert await ask(lease, one, generation=1) is REFUSED
        assert await ask(lease, one, generation=2) is GRANTED


async def test_orphaned_lease_still_votes(
    lease: Leases, apiserver: ApiServer, agents: dict[str, Path], clock: Clock, tmp_path: Path
) -> None:
    """For `kubectl delete --cascade=orphan`, the garbage collector removes the owner, and the routers keep serving."""
    path = f"/apis/coordination.k8s.io/v1/namespaces/{AGENT_NAMESPACE}/leases/edge"
    async with carrying(agents["node1"], "node1", tmp_path) as one:
        await first(lease, one, clock)
        apiserver.request("PATCH", path, {"metadata": {"ownerReferences": None}}, "application/merge-patch+json")
        assert await ask(lease, one) is GRANTED


@pytest.mark.e2e_long
async def test_lease_is_not_written_without_a_question(lease: Leases, agents: dict[str, Path], tmp_path: Path) -> None:
    async with carrying(agents["node1"], "node1", tmp_path):
        version = lease.read()["metadata"]["resourceVersion"]
        await asyncio.sleep(2 * GRANT_MS / 1000)
        assert lease.read()["metadata"]["resourceVersion"] == version
