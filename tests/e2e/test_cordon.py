"""Cordon or drain the owner's node. With `onCordon: Standby` this is a planned move; by default nothing moves."""

from __future__ import annotations

import time

import pytest

from e2e.watch import Holders, stays_available
from testbed.product import Product, group, manifest

pytestmark = pytest.mark.e2e

SHARED, OTHER_SHARED = "192.168.0.123", "192.168.0.124"
PROBE_MS = 1
NOTICEABLE_MS = 500
"""Maximum interruption of a planned move, as in test_handover.py."""
SETTLED_S = 3
"""Longer than a member needs to learn that its node was uncordoned, and to start a failback."""


def test_cordon_moves_only_clusters_with_on_cordon_standby(product: Product, holders: Holders) -> None:
    testbed = product.testbed
    moving = group("g", ("node1", "node2"), f"{SHARED}/24/eth0", auto_failback=True)
    staying = group("g", ("node1", "node2"), f"{OTHER_SHARED}/24/eth0", auto_failback=True)
    with (
        product.cluster(manifest("moving", moving, onCordon="Standby")) as name,
        stays_available(product, name),
        product.cluster(manifest("staying", staying)),
    ):
        holders.watch(SHARED)
        holders.watch(OTHER_SHARED)
        try:
            with testbed.probe(SHARED, interval_ms=PROBE_MS) as probe:
                time.sleep(0.3)
                testbed.kubectl("cordon", "node1")
                testbed.wait_holder(SHARED, 20, other_than="node1")
                testbed.wait(lambda: testbed.holders(SHARED) == {"node2"}, 30, "node1 to release it")
                time.sleep(0.5)
            assert probe.longest_gap_ms < NOTICEABLE_MS, probe
            product.wait_owner(name, "g", "node2")
            entry = next(g for g in product.status(name)["groups"] if g["name"] == "g")
            assert entry["reason"] == "Cordoned"
        finally:
            testbed.kubectl("uncordon", "node1")
        with testbed.probe(SHARED, interval_ms=PROBE_MS) as probe:
            testbed.wait_holder(SHARED, 30, other_than="node2")
            testbed.wait(lambda: testbed.holders(SHARED) == {"node1"}, 30, "node2 to release it")
            time.sleep(0.5)
        assert probe.longest_gap_ms < NOTICEABLE_MS, probe
        assert holders.without_holder_ms(SHARED) < NOTICEABLE_MS, holders.history(SHARED)
        assert holders.history(OTHER_SHARED) == ["0 ms: node1"], "by default a cordon must not move the group"


@pytest.mark.e2e_long
def test_drain_moves_groups_but_does_not_evict_the_agent(product: Product, holders: Holders) -> None:
    """A drain cordons the node and evicts its pods.

    The agent belongs to a DaemonSet, so it stays and continues as a standby.
    """
    testbed = product.testbed
    moving = group("g", ("node1", "node2"), f"{SHARED}/24/eth0")
    staying = group("g", ("node1", "node2"), f"{OTHER_SHARED}/24/eth0")
    with (
        product.cluster(manifest("moving", moving, onCordon="Standby")) as name,
        stays_available(product, name),
        product.cluster(manifest("staying", staying)) as other,
    ):
        agent = product.agent("node1")
        product.apply(guest("node1"))
        testbed.kubectl("wait", "--for=condition=Ready", "pod/guest", "--timeout=30s")
        for address in (SHARED, OTHER_SHARED):
            holders.watch(address)
        try:
            with (
                testbed.probe(SHARED, interval_ms=PROBE_MS) as probe,
                testbed.probe(OTHER_SHARED, interval_ms=PROBE_MS) as other_probe,
            ):
                time.sleep(0.3)
                testbed.kubectl("drain", "node1", "--ignore-daemonsets", "--force", "--timeout=50s")
                testbed.wait(lambda: testbed.holders(SHARED) == {"node2"}, 20, "node1 to give its group to node2")
                time.sleep(0.5)
            assert "guest" not in testbed.kubectl("get", "pods", "-oname"), "the drain must have evicted the pod"
            assert probe.longest_gap_ms < NOTICEABLE_MS, probe
            assert holders.without_holder_ms(SHARED) < NOTICEABLE_MS, holders.history(SHARED)
            assert holders.history(OTHER_SHARED) == ["0 ms: node1"], "by default a drain must not move the group"
            assert other_probe.longest_gap_ms < NOTICEABLE_MS, other_probe
            assert product.agent("node1") == agent
            product.wait_owner(name, "g", "node2")
            for cluster in (name, other):
                product.wait_condition(cluster, "Degraded", "False")
                testbed.wait(lambda c=cluster: product.status(c)["members"] == "2/2", 10, "node1 to be a member still")  # type: ignore[misc]
        finally:
            testbed.kubectl("uncordon", "node1")
            testbed.kubectl("delete", "pod", "guest", "--ignore-not-found", "--now")
        time.sleep(SETTLED_S)
        assert testbed.holders(SHARED) == {"node2"}, "without autoFailback the group must stay"


def guest(node: str) -> dict[str, object]:
    """Return the manifest of a pod without a controller on one node, which a drain must evict."""
    container = {"name": "pause", "image": "localhost/pause:1", "imagePullPolicy": "Never"}
    spec = {"nodeName": node, "terminationGracePeriodSeconds": 1, "containers": [container]}
    return {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "guest"}, "spec": spec}
