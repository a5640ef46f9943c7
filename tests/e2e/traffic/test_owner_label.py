"""Follow docs/kubernetes-services.md: the pod of a DaemonSet follows the owner."""

from __future__ import annotations

import dataclasses
import json
import time
from pathlib import Path

import pytest

from e2e.pages import CLUSTER, OWNER_LABEL_BLOCKS, SERVICES, begin, end, follow
from testbed.api import Testbed
from testbed.containers.images import VERSION
from testbed.product import NAME, Product
from testbed.shell import progress

pytestmark = [pytest.mark.e2e, pytest.mark.e2e_long]
SHARED = "192.168.0.123"
KEY = "owner.cluster.vyos.io/edge.cluster"
GLOBAL = (
    "clusterroles,clusterrolebindings,priorityclasses,validatingadmissionpolicies,validatingadmissionpolicybindings"
)
"""Cluster-scoped kinds of which the chart creates objects."""


def labeled(testbed: Testbed) -> list[str]:
    return [node["metadata"]["name"] for node in testbed.read("/api/v1/nodes", labelSelector=KEY)["items"]]


def running(testbed: Testbed, *, terminating: bool = False) -> list[str]:
    """Return the nodes on which a pod of the page runs."""
    pods = testbed.read("/api/v1/pods", labelSelector="app=on-owner", fieldSelector="status.phase=Running")["items"]
    return [pod["spec"]["nodeName"] for pod in pods if terminating or "deletionTimestamp" not in pod["metadata"]]


def wait_for_move(testbed: Testbed, node: str, cause: str, start_s: float) -> None:
    """Wait until the address, the label and the pod are only on this node, and print the times."""
    for what, arrived in (
        ("address", lambda: testbed.holders(SHARED) == {node}),
        ("label", lambda: labeled(testbed) == [node]),
        ("pod", lambda: running(testbed) == [node]),
    ):
        testbed.wait(arrived, 60, f"the {what} on {node}")
        progress(f"{cause}: the {what} is on {node} after {time.monotonic() - start_s:.1f} s")


def set_maintenance(testbed: Testbed, *nodes: str) -> None:
    patch = [{"op": "add", "path": "/spec/groups/0/maintenance", "value": nodes}]
    testbed.kubectl("patch", "vyoscluster", CLUSTER, "--type=json", f"-p={json.dumps(patch)}")


@pytest.mark.timeout(500, func_only=True)
def test_pod_follows_the_owner_and_uninstall_leaves_nothing(product: Product, tmp_path: Path) -> None:
    testbed, blocks = product.testbed, OWNER_LABEL_BLOCKS
    local_image = f"sed -i 's|image: .*|image: localhost/vyos-cluster-agent:{VERSION}|' on-owner.yaml\n"
    try:
        begin(product, tmp_path / "page")
        (before,) = product.status(CLUSTER)["groups"]
        first, second = ("node1", "node2") if before["owner"] == "node1" else ("node2", "node1")
        follow(SERVICES, product, tmp_path / "page", [dataclasses.replace(blocks[0], text=local_image), *blocks])
        product.wait_rollout()
        testbed.wait(lambda: running(testbed) == [first], 60, "the first pod")
        product.wait_condition(CLUSTER, "Programmed")
        assert product.status(CLUSTER)["groups"][0]["epoch"] == before["epoch"]

        start_s = time.monotonic()
        set_maintenance(testbed, first)
        wait_for_move(testbed, second, "planned move", start_s)
        set_maintenance(testbed)
        product.wait_condition(CLUSTER, "FailoverReady")
        testbed.wait(lambda: running(testbed, terminating=True) == [second], 60, "the old pod to stop")

        start_s = time.monotonic()
        testbed.fault.power_off(second)
        wait_for_move(testbed, first, "power-off", start_s)
        testbed.mend()
        product.wait_rollout()
        testbed.wait(lambda: running(testbed, terminating=True) == [first], 60, "the old pod to go")

        product.uninstall()
        assert labeled(testbed) == []
        assert NAME not in testbed.kubectl("get", GLOBAL, "-oname")
    finally:
        testbed.kubectl("delete", "daemonset/on-owner", "--namespace=default", "--ignore-not-found")
        end(product)
