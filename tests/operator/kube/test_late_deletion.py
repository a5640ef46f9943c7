"""The operator does not restore the children of a deleted cluster whose deletion its watch has not shown yet."""

from __future__ import annotations

import datetime
from pathlib import Path
from typing import Any

import pytest
from kubernetes.aio import client, config

from vyos_operator.kube import resources
from vyos_operator.kube.kube_client import KubeClient

from .. import harness
from ..harness import Api
from ..watched import Watched

pytestmark = pytest.mark.apiserver


async def test_children_of_a_deleted_cluster_are_not_restored(api: Api, account: Path) -> None:
    credentials = client.Configuration(client_session_kwargs={"trust_env": False})
    await config.load_kube_config(config_file=str(account), client_configuration=credentials, persist_config=False)
    watched = Watched(harness.OPERATOR_NS, harness.AGENT_NS)
    operator = KubeClient(client.ApiClient(credentials), watched)
    api.apply(f"{harness.CLUSTERS}/edge", harness.cluster("edge", harness.spec()))
    secrets = f"/api/v1/namespaces/{harness.OPERATOR_NS}/secrets"
    for kind, path in ((resources.CLUSTERS, f"{harness.CLUSTERS}/edge"), (resources.SECRETS, f"{secrets}/psk")):
        body = api.get(path)
        assert body is not None
        watched.put(kind, body)

    async def reconcile() -> None:
        await watched.manager.clusters.reconcile("edge", operator, datetime.datetime.now(datetime.UTC))

    try:
        await reconcile()
        known = api.config_map("edge", "node1")
        assert known is not None
        # deleted manually: the cluster still exists, so the object is written again
        _drop(watched, api, "node1", known)
        await reconcile()
        known = api.config_map("edge", "node1")
        assert known is not None
        # deleted with the cluster: not written again
        api.request("DELETE", f"{harness.CLUSTERS}/edge")
        api.collect("edge")
        _drop(watched, api, "node1", known)
        await reconcile()
        assert api.config_map("edge", "node1") is None
        assert not watched.manager.clusters.watches.histories
    finally:
        await operator.close()


def _drop(watched: Watched, api: Api, node: str, known: dict[str, Any]) -> None:
    """Report the deletion of a node's ConfigMap, as the watch does."""
    body = api.config_map("edge", node)
    path = f"/api/v1/namespaces/{harness.AGENT_NS}/configmaps/edge.{node}"
    if body is not None:
        api.request("DELETE", path)
    watched.drop(resources.CONFIG_MAPS, harness.AGENT_NS, f"edge.{node}", known["metadata"]["uid"])
