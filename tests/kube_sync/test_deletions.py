"""kube-sync lets the host services of a deleted cluster run again, without the operator and the garbage collector."""

from __future__ import annotations

import asyncio
import contextlib
import signal
from collections.abc import AsyncIterator, Iterator
from pathlib import Path
from typing import Any

import lightkube
import pytest

from chart import helm
from daemon.support.fakes import Clock
from kube_sync.live import CLUSTER, CONFIG_MAP, Agent, Operator, own_and_publish
from testbed.apiserver import CLUSTERS, ApiServer, Refused
from testbed.apiserver import apiserver as run_apiserver
from testbed.lan.waiting import until
from testbed.shell import wait
from vyos_agent.kube_sync.api import cluster_cache
from vyos_agent.kube_sync.api.cluster_cache import NO_TYPE_MS, Clusters
from vyos_agent.kube_sync.api.kube_client import Api, ApiProblem, WatchedKind
from vyos_agent.kube_sync.configurer import ASK_AGAIN_MS
from vyos_agent.kube_sync.state import Signal
from vyos_operator.kube.kube_client import MERGE

pytestmark = pytest.mark.apiserver

EDGE = f"{CLUSTERS}/edge"
BINDING = f"/apis/rbac.authorization.k8s.io/v1/clusterrolebindings/{helm.AGENT}"
UNITS = {"edge": ["ssh.service"]}
QUIET_S = 0.5
"""How long an agent must do nothing. It reacts to a deletion within a tenth of that."""


@pytest.fixture(scope="module")
def apiserver() -> Iterator[ApiServer]:
    """An API server that collects no garbage, as in the first 30 s after an installation."""
    with run_apiserver() as server:
        yield server


@pytest.fixture
async def agent(operator: Operator, node: Any) -> AsyncIterator[Agent]:
    """An agent whose cluster has a host service."""
    await asyncio.to_thread(operator.create)
    async with node() as started:
        started.daemon.listed_units = UNITS
        await own_and_publish(operator, started)
        yield started
    with contextlib.suppress(Refused):
        remove_finalizers(operator.api)


def remove_finalizers(api: ApiServer) -> None:
    api.request("PATCH", EDGE, {"metadata": {"finalizers": None}}, MERGE)


@contextlib.contextmanager
def without_permissions(api: ApiServer) -> Iterator[None]:
    """Deny the agents' requests for VyosClusters, as `helm uninstall` does before the agents stop."""
    subjects = api.get(BINDING)["subjects"]
    api.request("PATCH", BINDING, {"subjects": None}, MERGE)
    try:
        yield
    finally:
        api.request("PATCH", BINDING, {"subjects": subjects}, MERGE)


@contextlib.contextmanager
def without_crd(api: ApiServer) -> Iterator[None]:
    api.kubectl("delete", "-f", str(helm.CRD))
    try:
        wait(lambda: not helm.served(api), 30, "VyosClusters to be unknown")
        yield
    finally:
        api.kubectl("apply", "--server-side", "-f", str(helm.CRD))
        wait(lambda: helm.served(api), 30, "VyosClusters to be served")


@pytest.fixture
async def client(agents: dict[str, Path]) -> AsyncIterator[Api]:
    """The API client of node1's agent."""
    config = lightkube.KubeConfig.from_file(agents["node1"]).get()
    assert config is not None
    api = Api(config, helm.AGENT_NAMESPACE, "node1")
    yield api
    await api.close()


async def assert_restores(agent: Agent) -> None:
    """One request must remove the cluster and its units, or the owner would stop them first."""
    await until(lambda: not agent.daemon.generations, ASK_AGAIN_MS / 2000)
    removal = next(request for request in agent.daemon.requests if not request["clusters"])
    assert removal["unlistedUnits"] == UNITS


async def assert_keeps_serving(agent: Agent) -> None:
    await asyncio.sleep(QUIET_S)
    assert all(request["clusters"] and not request.get("unlistedUnits") for request in agent.daemon.requests)


async def test_deletion_counts_although_the_permissions_are_gone(agent: Agent, operator: Operator) -> None:
    with without_permissions(operator.api):
        operator.api.request("DELETE", EDGE)
        await assert_restores(agent)
    await asyncio.to_thread(operator.create)
    await until(lambda: agent.daemon.generations, what="a new cluster of the same name runs")


async def test_missing_permissions_are_no_deletion(agent: Agent, apiserver: ApiServer) -> None:
    with without_permissions(apiserver):
        apiserver.request("DELETE", CONFIG_MAP)
        await assert_keeps_serving(agent)


async def test_orphaned_cluster_keeps_running(agent: Agent, apiserver: ApiServer) -> None:
    """The ConfigMap keeps its owner here, as it does for an agent whose watch of ConfigMaps is late."""
    apiserver.request("DELETE", EDGE, {"propagationPolicy": "Orphan"})
    remove_finalizers(apiserver)
    await assert_keeps_serving(agent)


@pytest.mark.e2e_long
@pytest.mark.parametrize("policy", ["Background", "Foreground"])
async def test_deletion_needs_no_garbage_collector(agent: Agent, apiserver: ApiServer, policy: str) -> None:
    apiserver.request("DELETE", EDGE, {"propagationPolicy": policy})
    await assert_restores(agent)


@pytest.mark.e2e_long
async def test_deletion_does_not_wait_for_the_next_periodic_check(agent: Agent, apiserver: ApiServer) -> None:
    apiserver.request("DELETE", CONFIG_MAP)
    await assert_keeps_serving(agent)
    apiserver.request("DELETE", EDGE)
    await assert_restores(agent)


@pytest.mark.e2e_long
async def test_config_map_without_an_owner_stays_in_use(agent: Agent, apiserver: ApiServer) -> None:
    apiserver.request("PATCH", CONFIG_MAP, {"metadata": {"ownerReferences": None}}, MERGE)
    await assert_keeps_serving(agent)
    apiserver.request("DELETE", EDGE)
    await assert_keeps_serving(agent)


@pytest.mark.e2e_long
async def test_late_deletion_does_not_release_a_recreated_cluster(agent: Agent, operator: Operator) -> None:
    agent.process.send_signal(signal.SIGSTOP)
    operator.api.request("DELETE", EDGE)
    operator.apply(CLUSTER)
    agent.process.send_signal(signal.SIGCONT)
    await assert_keeps_serving(agent)


@pytest.mark.e2e_long
async def test_missing_crd_is_a_deletion_only_if_it_lasts(
    client: Api, operator: Operator, monkeypatch: pytest.MonkeyPatch
) -> None:
    clock = Clock()
    monkeypatch.setattr(cluster_cache, "now_ms", clock)
    clusters = Clusters(client, "node1", Signal(), seen_deleted=lambda cluster: False)
    assert not await clusters.is_member("edge"), "a missing cluster is a deletion at once"
    with without_crd(operator.api):
        with pytest.raises(ApiProblem):
            await clusters.is_member("edge")
        with pytest.raises(ApiProblem):
            await clusters.read("edge")

    operator.create()
    assert await clusters.read("edge")
    clock.ms += NO_TYPE_MS
    with without_crd(operator.api):
        with pytest.raises(ApiProblem):
            await clusters.is_member("edge")
        clock.ms += NO_TYPE_MS
        assert not await clusters.is_member("edge")


@pytest.mark.e2e_long
async def test_deletion_with_the_crd_counts_at_once(agent: Agent, apiserver: ApiServer) -> None:
    """With `crds.keep=false`, `helm uninstall` deletes the CRD just before it stops the agents."""
    agent.process.send_signal(signal.SIGSTOP)
    with without_crd(apiserver):
        agent.process.send_signal(signal.SIGCONT)
        await assert_restores(agent)


@pytest.mark.e2e_long
async def test_watches_of_many_clusters_block_no_request(client: Api, operator: Operator) -> None:
    operator.create()
    async with contextlib.AsyncExitStack() as stack:
        watches: list[Any] = [client.watch_cluster("edge") for _ in range(100)]
        for watch in watches:
            stack.push_async_callback(watch.aclose)
        await asyncio.gather(*map(anext, watches))
        _, config_maps = await client.list(WatchedKind.CONFIG_MAP)
    assert config_maps
