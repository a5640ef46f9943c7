"""No agent gets the heartbeat keys of a cluster of which its node is not a member. With the operator's real process.

node1 is the attacker, with the token of its agent. node2 and node3 are the members.
"""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from lightkube.types import PatchType

from chart import helm
from chart.helm import AGENT_NAMESPACE
from chart.stack import cluster, operator_process
from testbed.apiserver import CLUSTERS, ApiServer
from testbed.shell import TestbedError, wait
from vyos_agent.kube_sync.api.kube_client import VyosCluster
from vyos_api import names
from vyos_api.agent.node_config import from_json
from vyos_api.keys import sealed_keys
from vyos_api.keys.heartbeat_key import heartbeat_key
from vyos_api.keys.key_set import KeySet
from vyos_api.keys.sealed_keys import SealedKeysError

pytestmark = pytest.mark.apiserver

NAME = "foreign"
SECRET = "of node2 and node3"
MEMBERS = ("node2", "node3")
PRIVATE_KEYS = {node: sealed_keys.new_private_key() for node in ("node1", *MEMBERS)}
CLUSTER = {
    "apiVersion": "cluster.vyos.io/v1alpha1",
    "kind": "VyosCluster",
    "metadata": {"name": NAME},
    "spec": {
        "interfaces": ["eth0"],
        "preSharedSecret": {"secretKeyRef": {"name": NAME, "key": "secret"}},
        "groups": [{"name": "g", "primary": "node2", "secondaries": ["node3"], "services": ["192.168.0.123/24/eth0"]}],
    },
}


@pytest.fixture
def uid(apiserver: ApiServer, agents: dict[str, Path], tmp_path: Path) -> Iterator[str]:
    """Run the operator with a cluster of node2 and node3, which publish their public keys. Yield the cluster's UID."""
    with cluster(apiserver, CLUSTER, SECRET), operator_process(apiserver, tmp_path / "operator.log"):
        for node in MEMBERS:
            publish(agents[node], node, PRIVATE_KEYS[node])
        yield apiserver.get(f"{CLUSTERS}/{NAME}")["metadata"]["uid"]


def publish(kubeconfig: Path, node: str, private_key: bytes) -> None:
    """Write a public key into the status entry of a node, as its agent does."""
    entry = {"name": node, "publicKey": sealed_keys.public_key(private_key)}
    document = {**CLUSTER, "status": {"nodes": [entry]}}
    del document["spec"]
    manager = names.node_manager(node)
    helm.patch(
        kubeconfig, VyosCluster.Status, NAME, document, patch_type=PatchType.APPLY, field_manager=manager, force=True
    )


def config_maps(api: ApiServer) -> dict[str, Any]:
    """Return the data of the cluster's ConfigMaps by name. Every agent can read them (tests/chart/test_fences.py)."""
    path = f"/api/v1/namespaces/{AGENT_NAMESPACE}/configmaps"
    items = api.get(path, labelSelector=f"{names.LABEL_CLUSTER}={NAME}")["items"]
    return {item["metadata"]["name"]: item["data"] for item in items}


@pytest.mark.threat("AGENT-9", "AGENT-10")
def test_agent_cannot_get_keys_of_a_foreign_cluster(apiserver: ApiServer, agents: dict[str, Path], uid: str) -> None:
    attacker = agents["node1"]

    def sealed() -> dict[str, str]:
        """Return the encrypted keys of each member. The attacker can read them."""
        data_by_name = config_maps(apiserver)
        return {
            m: data[names.SEALED_KEYS_KEY]
            for m in MEMBERS
            if names.SEALED_KEYS_KEY in (data := data_by_name.get(names.config_map(NAME, m), {}))
        }

    wait(lambda: sealed().keys() == set(MEMBERS), 40, "the keys for both members")
    before = sealed()
    for node, text in before.items():
        keys = from_json(KeySet, sealed_keys.unseal(text, uid, node, PRIVATE_KEYS[node]))
        assert keys.send.secret == heartbeat_key(SECRET.encode(), NAME), "the members themselves must get the key"
        for claimed in ("node1", *MEMBERS):
            with pytest.raises(SealedKeysError):
                sealed_keys.unseal(text, uid, claimed, PRIVATE_KEYS["node1"])

    with pytest.raises(TestbedError, match="cannot get resource"):
        apiserver.kubectl("get", "secret", NAME, f"--namespace={AGENT_NAMESPACE}", kubeconfig=attacker)
    with pytest.raises(TestbedError, match=r"may change only status\.nodes"):
        publish(attacker, "node2", PRIVATE_KEYS["node1"])

    publish(attacker, "node1", PRIVATE_KEYS["node1"])  # it may do this, but it is still not a member
    publish(agents["node3"], "node3", PRIVATE_KEYS["node2"])  # a later change, to see that the operator has read both
    wait(lambda: sealed()["node3"] != before["node3"], 20, "node3 to get its keys for another public key")
    assert sealed()["node2"] == before["node2"]
    assert config_maps(apiserver).keys() == {names.config_map(NAME, node) for node in MEMBERS}
