"""The labels of `labelOwner`, with a real API server, the chart's permissions, and the operator's process."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path

import pytest
from lightkube.resources.core_v1 import Node
from lightkube.types import PatchType

from chart import helm
from chart.stack import cluster, operator_process
from testbed.apiserver import CLUSTERS, ApiServer
from testbed.product import Manifest, group, manifest
from testbed.shell import TestbedError, wait

pytestmark = [pytest.mark.apiserver, pytest.mark.e2e_long]

NODES = "/api/v1/nodes"
MERGE = "application/merge-patch+json"
KEY, ORPHAN = "owner.cluster.vyos.io/edge.Lan_1", "owner.cluster.vyos.io/deleted.g"
POLICY = "vyos-cluster-operator-owner-labels"
FORBIDDEN: list[Manifest] = [
    {"spec": {"unschedulable": True}},
    {"spec": {"taints": [{"key": "a", "effect": "NoExecute"}]}},
    {"spec": {"podCIDR": "10.9.0.0/24"}},
    {"spec": {"providerID": "a://b"}},
    {"metadata": {"labels": {KEY: "true", "new": ""}}},
    {"metadata": {"labels": {"role": "other"}}},
    {"metadata": {"labels": {"role": None}}},
    {"metadata": {"labels": None}},
    {"metadata": {"labels": {f"x.{KEY}": "true"}}},
    {"metadata": {"labels": {"cluster.vyos.io/heartbeat": "static"}}},
    {"metadata": {"annotations": {KEY: "true"}}},
    {"metadata": {"finalizers": ["example.org/keep"]}},
    {"metadata": {"ownerReferences": [{"apiVersion": "v1", "kind": "Node", "name": "gone", "uid": "1"}]}},
    {"metadata": {"generateName": "a"}},
]


def refusal(account: Path, change: Manifest, node: str = "node1") -> str:
    """Return why a patch of a Node would be refused, or ""."""
    try:
        helm.patch(account, Node, node, change, patch_type=PatchType.MERGE, dry_run=True)
    except TestbedError as error:
        return str(error)
    return ""


def release() -> list[Manifest]:
    return helm.render("--set=operator.ownerLabels.enabled=true", "--show-only=templates/owner-labels.yaml")


@pytest.fixture(scope="module")
def account(apiserver: ApiServer, agents: dict[str, Path]) -> Iterator[Path]:
    """Turn on the chart's value, and yield the operator's kubeconfig."""
    token = helm.token(apiserver, namespace=helm.RELEASE_NAMESPACE, account="vyos-cluster-operator")
    kubeconfig = apiserver.kubeconfig_with_token(token)
    helm.apply(apiserver, *release())
    wait(lambda: POLICY in refusal(kubeconfig, FORBIDDEN[0]), 30, "the policy")
    yield kubeconfig
    apiserver.kubectl("delete", "-f-", stdin="".join(map(json.dumps, release())))


@pytest.mark.threat("OPERATOR-10")
def test_operator_can_change_nothing_else_on_a_node(apiserver: ApiServer, account: Path) -> None:
    apiserver.kubectl("label", "node/node1", "role=router")
    assert not refusal(account, {"metadata": {"labels": {KEY: "true"}}})
    assert [change for change in FORBIDDEN if POLICY not in refusal(account, change)] == []

    status = {"status": {"addresses": [{"type": "InternalIP", "address": "192.0.2.1"}]}}
    helm.patch(account, Node, "node1", status, patch_type=PatchType.MERGE)
    assert "addresses" not in apiserver.get(f"{NODES}/node1")["status"]
    with pytest.raises(TestbedError, match="Forbidden"):
        helm.patch(account, Node.Status, "node1", status, patch_type=PatchType.MERGE)
    new = {"apiVersion": "v1", "kind": "Node", "metadata": {"name": "new"}}
    with pytest.raises(TestbedError, match="Forbidden"):
        helm.patch(account, Node, "new", new, patch_type=PatchType.APPLY, field_manager="test")


def test_label_follows_the_owner(apiserver: ApiServer, account: Path, tmp_path: Path) -> None:
    api, log = apiserver, tmp_path / "operator.log"

    def edge(*, label: bool) -> Manifest:
        return manifest("edge", group("Lan_1", ("node1", "node2"), "192.168.0.123/24/eth0", labelOwner=label))

    def claim(node: str, epoch: int) -> None:
        status = {"groups": [{"name": "Lan_1", "owner": node, "epoch": epoch}]}
        api.request("PATCH", f"{CLUSTERS}/edge/status", {"status": status}, MERGE)

    def labeled(key: str) -> tuple[str, ...]:
        return tuple(node["metadata"]["name"] for node in api.get(NODES, labelSelector=f"{key}=true")["items"])

    def expect(*nodes: str, key: str = KEY) -> None:
        wait(lambda: labeled(key) == nodes, 40, f"{key} on {nodes}")

    api.kubectl("label", "node/node3", f"{ORPHAN}=true")
    with operator_process(api, log, OWNER_LABELS="true"):
        expect(key=ORPHAN)
        with cluster(api, edge(label=True), "unused"):
            claim("node1", 1)
            expect("node1")
            for node, edit in (("node1", f"{KEY}-"), ("node1", f"{KEY}=false"), ("node3", f"{KEY}=true")):
                api.kubectl("label", "--overwrite", "node", node, edit)
                expect("node1")

            # A Node that cannot be patched delays only the labels that it has.
            strict = helm.one(release(), "ValidatingAdmissionPolicy")
            strict["spec"]["validations"].append({"expression": "object.metadata.name != 'node1'"})
            helm.apply(api, strict)
            wait(lambda: refusal(account, {"metadata": {"labels": {KEY: None}}}), 30, "the stricter policy")
            claim("node2", 2)
            api.request("PATCH", f"{CLUSTERS}/edge", {"spec": {"ttl": 2}}, MERGE)
            wait(lambda: api.get(f"{CLUSTERS}/edge")["status"].get("observedGeneration") == 2, 30, "the edit")
            api.kubectl("label", "node/node3", f"{ORPHAN}=true")
            expect(key=ORPHAN)
            assert labeled(KEY) == ("node1",)
            helm.apply(api, *release())
            expect("node2")

            api.request("DELETE", f"{NODES}/node2")
            api.request("POST", NODES, {"metadata": {"name": "node2"}})
            expect("node2")
            helm.apply(api, edge(label=False))
            expect()
            helm.apply(api, edge(label=True))
            expect("node2")
        expect()
