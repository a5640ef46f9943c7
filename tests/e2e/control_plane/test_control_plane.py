"""The control plane configures the routers and does nothing else to them. They continue without it."""

from __future__ import annotations

import time

import pytest

from e2e.watch import Holders
from testbed.machines import nodes
from testbed.product import AGENTS_NAMESPACE, Product, group, manifest
from testbed.shell import TestbedError
from vyos_api import names

pytestmark = pytest.mark.e2e

SHARED = "192.168.0.123"
DEAD_MS = 3000
PAIR = ("node1", "node2")


def pair(name: str, *addresses: str) -> dict[str, object]:
    return manifest(name, group("g", PAIR, *(f"{a}/24/eth0" for a in addresses)))


@pytest.mark.threat("OPERATOR-12")
@pytest.mark.essential
def test_failover_without_api_server_updates_status_afterwards(product: Product, holders: Holders) -> None:
    testbed = product.testbed
    with product.cluster(pair("outage", SHARED)) as name:
        testbed.fault.api_stop()
        holders.watch(SHARED)
        with testbed.probe(SHARED) as probe:
            time.sleep(1)
            testbed.fault.power_off("node1")
            testbed.wait_holder(SHARED, 10, other_than="node1")
            time.sleep(1)
        assert probe.longest_gap_ms <= DEAD_MS + 1000, probe
        assert holders.overlap_ms(SHARED) == 0, holders.history(SHARED)
        testbed.fault.api_start()
        testbed.wait(testbed.api.ready, 30, "the API server")
        product.wait_owner(name, "g", "node2", 30)


@pytest.mark.e2e_long
def test_agent_starts_from_saved_configuration_without_api_server(product: Product, holders: Holders) -> None:
    """An agent that starts without the API server uses the configuration that it saved on the node's disk."""
    testbed = product.testbed
    with product.cluster(pair("kept", SHARED)):
        testbed.fault.api_stop()
        before = nodes.container("node2", "heartbeat")
        testbed.fault.kill("node2", "heartbeat")
        testbed.wait(lambda: has_restarted("node2", before), 60, "the kubelet to start heartbeat again")
        time.sleep(
            2 * DEAD_MS / 1000
        )  # the agent cannot be queried without the API server; by then it must have heard node1
        holders.watch(SHARED)
        testbed.fault.power_off("node1")
        testbed.wait_holder(SHARED, 10, other_than="node1")
        assert holders.overlap_ms(SHARED) == 0, holders.history(SHARED)


def test_deleting_a_cluster_removes_its_addresses_and_objects(product: Product) -> None:
    testbed = product.testbed
    with product.cluster(pair("deleted", SHARED)) as name:
        children = ("configmaps,secrets", f"-n{AGENTS_NAMESPACE}", "-lcluster.vyos.io/cluster=deleted")
        assert len(testbed.get(*children)["items"]) == 3  # a configuration for each member, and the key
        product.delete(name)
        testbed.wait(lambda: not testbed.holders(SHARED), 30, f"{SHARED} to go")
        testbed.wait(lambda: not testbed.get(*children)["items"], 30, "its objects to go")
        for node in PAIR:
            product.wait_no_clusters(node)


def test_operator_restores_deleted_objects_without_moving_groups(product: Product, holders: Holders) -> None:
    """The operator restores deleted configurations and keys. Meanwhile, the agents use the last valid ones."""
    testbed = product.testbed
    with product.cluster(pair("emptied", SHARED)) as name:
        children = ("configmaps,secrets", f"-n{AGENTS_NAMESPACE}", f"-lcluster.vyos.io/cluster={name}")
        before, groups = contents(product, *children), product.status(name)["groups"]
        assert len(before) == 3
        moves = product.ask("node1", {"op": "history", "cluster": name})["clusters"][0]["moves"]
        assert [move["kind"] for move in moves] == ["Taken"]
        holders.watch(SHARED)
        with testbed.probe(SHARED) as probe:
            time.sleep(0.5)
            testbed.kubectl("delete", *children)
            testbed.wait(lambda: contents(product, *children) == before, 20, "the same objects to be back")
            time.sleep(DEAD_MS / 1000 + 1)  # a member without a configuration would be considered dead by now
        assert probe.lost == 0, probe
        assert holders.history(SHARED) == ["0 ms: node1"]
        assert product.status(name)["groups"] == groups, "the owner and epoch must not change"
        assert product.ask("node1", {"op": "history", "cluster": name})["clusters"][0]["moves"] == moves
        for kind in ("Programmed", "Available"):
            product.wait_condition(name, kind)
        product.wait_condition(name, "Degraded", "False")


def has_restarted(node: str, before: str) -> bool:
    """Return whether the node runs another heartbeat container than before."""
    try:
        return nodes.container(node, "heartbeat") != before
    except TestbedError:
        return False


def contents(product: Product, *which: str) -> dict[tuple[str, str], object]:
    """Return the data of some objects, by kind and name, without the encrypted keys, which differ each time."""
    return {
        (o["kind"], o["metadata"]["name"]): {k: text for k, text in o["data"].items() if k != names.SEALED_KEYS_KEY}
        for o in product.testbed.get(*which)["items"]
    }
