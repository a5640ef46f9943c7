"""Nodes restart, are deleted, join and leave a cluster, or are off while the cluster is deleted."""

from __future__ import annotations

import json
import time

import pytest

from e2e.filters import MULTICAST, drop_on_the_lan
from e2e.watch import Holders
from testbed.layout import netns
from testbed.machines import network
from testbed.product import Product, group, manifest

pytestmark = pytest.mark.e2e

SHARED, SHARED6 = "192.168.0.5", "fd00:0:0:1::5"
"""Lower than the nodes' own addresses, so that software that picks a node's lowest address would pick these."""
CLIENT, CLIENT6 = "192.168.0.9", "fd00:0:0:1::9"
DEAD_MS = 3000
PAIR = ("node1", "node2")
THREE = (*PAIR, "node3")
PROBE_MS = 1
NOTICEABLE_MS = 500
"""Maximum interruption of a planned move, as in test_handover.py."""
AWAY_S = 15
"""Longer than an agent needs after its start: initDeadInterval is 5 s."""


def cluster(name: str, members: tuple[str, ...] = PAIR, **spec: object) -> dict[str, object]:
    return manifest(name, group("g", members, f"{SHARED}/24/eth0", f"{SHARED6}/64/eth0"), **spec)


@pytest.mark.e2e_long
def test_kubelet_restart_on_the_owner_keeps_the_node_address(product: Product, holders: Holders) -> None:
    testbed = product.testbed
    with product.cluster(cluster("kubelet")):
        holders.watch(SHARED)
        before = _addresses(product, "node1")
        heartbeat = _kubelet_heartbeat(product, "node1")
        testbed.fault.service_stop("node1", "kubelet")
        testbed.fault.service_start("node1", "kubelet")
        testbed.wait(lambda: _kubelet_heartbeat(product, "node1") != heartbeat, 60, "the kubelet to report again")
        testbed.wait(lambda: testbed.ready("node1"), 30, "node1 to be Ready")
        assert _addresses(product, "node1") == before
        assert ("InternalIP", SHARED) not in before
        assert holders.history(SHARED) == ["0 ms: node1"]
        for target, address in ((CLIENT, SHARED), (CLIENT6, SHARED6)):
            (route,) = json.loads(network.ip(netns("node1"), "-j", "route", "get", target))
            assert route["prefsrc"] not in (address, None), (
                "the owner's own connections must not use the shared address"
            )


def test_clean_shutdown_of_the_owner_hands_over(product: Product, holders: Holders) -> None:
    testbed = product.testbed
    with product.cluster(cluster("reboot")) as name:
        holders.watch(SHARED)
        with testbed.probe(SHARED) as probe:
            time.sleep(0.5)
            testbed.fault.reboot("node1")
            testbed.wait_holder(SHARED, 30, other_than="node1")
            time.sleep(1)
        assert probe.longest_gap_ms < DEAD_MS / 2, (
            probe
        )  # a takeover after a death would have taken the whole dead interval
        testbed.wait(lambda: testbed.ready("node1"), 90, "node1 to be back")
        product.wait_owner(name, "g", "node2")
        product.wait_rollout()
        product.wait_condition(name, "Degraded", "False", 60)
        assert testbed.holders(SHARED) == {"node2"}, "a member that returns must not take the group"


@pytest.mark.e2e_long
def test_node_deleted_and_registered_again_keeps_its_groups(product: Product, holders: Holders) -> None:
    """Deleting a Node object affects no group: the router continues to run, and its kubelet can register it again.

    The LAN drops multicast, so the members need the address that the Node had.
    """
    testbed = product.testbed
    with product.cluster(cluster("deleted", unicast=True)) as name:
        drop_on_the_lan(f"ip daddr {MULTICAST}")
        agent, uid = product.agent("node1"), testbed.get("node", "node1")["metadata"]["uid"]
        holders.watch(SHARED)
        with testbed.probe(SHARED, interval_ms=PROBE_MS) as probe:
            time.sleep(0.5)
            testbed.kubectl("delete", "node", "node1", "--timeout=20s")
            try:
                product.wait_condition(name, "Accepted", reason="NodeNotFound")
                assert "node1" in product.condition(name, "Accepted")["message"]
                time.sleep(1.5 * DEAD_MS / 1000)
            finally:
                _register(product, "node1")
            product.wait_condition(name, "Accepted", reason="Accepted")
            product.wait_condition(name, "Programmed")
            testbed.wait(lambda: product.status(name)["members"] == "2/2", 30, "both members")
        assert testbed.get("node", "node1")["metadata"]["uid"] != uid
        assert product.agent("node1") == agent
        assert holders.history(SHARED) == ["0 ms: node1"]
        assert probe.longest_gap_ms < NOTICEABLE_MS, probe


def test_members_can_be_added_and_removed_at_runtime(product: Product, holders: Holders) -> None:
    testbed = product.testbed
    with product.cluster(cluster("members")) as name:
        holders.watch(SHARED)
        product.apply(cluster("members", THREE))
        product.wait_condition(name, "Programmed")
        testbed.wait(lambda: product.status(name)["members"] == "3/3", 30, "node3 to be a member")
        assert holders.history(SHARED) == ["0 ms: node1"], "a new member must not take the group"
        with testbed.probe(SHARED) as probe:
            time.sleep(0.5)
            product.apply(cluster("members", ("node2", "node3")))
            testbed.wait(lambda: testbed.holders(SHARED) == {"node2"}, 20, "the removed member to give it away")
            time.sleep(1)
        assert probe.longest_gap_ms < DEAD_MS / 2, probe
        assert not any(line.endswith("node3") for line in holders.history(SHARED)), holders.history(SHARED)
        product.wait_condition(name, "Programmed")
        testbed.wait(lambda: product.status(name)["members"] == "2/2", 30, "the status to omit node1")
        testbed.wait(lambda: product.agent_report("node1")["clusters"] == [], 30, "node1 to leave the cluster")


@pytest.mark.e2e_long
def test_node_that_was_off_does_not_claim_groups_of_a_deleted_cluster(product: Product, holders: Holders) -> None:
    """A node that was off does not claim the group of a deleted cluster.

    Its disk still has the configuration, but the API server reports the deletion before the node may claim.
    """
    testbed = product.testbed
    with product.cluster(cluster("away")) as name:
        testbed.fault.power_off("node2")
        product.delete(name)
        testbed.wait(lambda: not testbed.holders(SHARED), 10, f"{SHARED} to go")
        holders.watch(SHARED)
        testbed.fault.power_on("node2")
        testbed.wait(lambda: testbed.ready("node2"), 90, "node2 to be back")
        product.wait_rollout()
        time.sleep(AWAY_S)
        assert testbed.holders(SHARED) == set()
        assert product.agent_report("node2")["clusters"] == []
        assert holders.without_holder_ms(SHARED) > AWAY_S * 1000, holders.history(SHARED)
        assert len(holders.history(SHARED)) == 1, holders.history(SHARED)


def _addresses(product: Product, node: str) -> list[tuple[str, str]]:
    addresses = product.testbed.get("node", node)["status"]["addresses"]
    return [(a["type"], a["address"]) for a in addresses]


def _register(product: Product, node: str) -> None:
    """Restart a kubelet, so that it creates its Node object again. It does so only when it starts."""
    product.testbed.fault.service_stop(node, "kubelet")
    product.testbed.fault.service_start(node, "kubelet")
    product.testbed.wait(lambda: product.testbed.ready(node), 60, f"{node} to be registered and Ready")


def _kubelet_heartbeat(product: Product, node: str) -> str:
    """Return when the kubelet last updated its Node. It does so when it starts, with the addresses that it found."""
    conditions = product.testbed.get("node", node)["status"]["conditions"]
    return next(str(c["lastHeartbeatTime"]) for c in conditions if c["type"] == "Ready")
