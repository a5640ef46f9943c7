"""The handover when an agent's pod is deleted, observed by a client that sends a probe every millisecond."""

from __future__ import annotations

import time

import pytest

from e2e.watch import Holders, stays_available
from testbed.product import AGENTS_NAMESPACE, Product, group, manifest

pytestmark = pytest.mark.e2e

SHARED = "192.168.0.123"
PROBE_MS = 1
NOTICEABLE_MS = 500
"""Maximum interruption of a planned move. A client should notice nothing, but a busy machine may delay some replies."""


def test_deleting_the_owners_pod_does_not_interrupt_clients(product: Product, holders: Holders) -> None:
    testbed = product.testbed
    cluster = manifest("planned", group("g", ("node1", "node2"), f"{SHARED}/24/eth0"))
    with product.cluster(cluster) as name, stays_available(product, name):
        holders.watch(SHARED)
        with testbed.probe(SHARED, interval_ms=PROBE_MS) as probe:
            time.sleep(0.3)
            testbed.kubectl("delete", "pod", f"-n{AGENTS_NAMESPACE}", product.agent("node1"), "--wait=false")
            testbed.wait_holder(SHARED, 10, other_than="node1")
            testbed.wait(lambda: "node1" not in testbed.holders(SHARED), 30, "node1 to release the address")
            time.sleep(0.5)
        assert probe.longest_gap_ms < NOTICEABLE_MS, probe
        assert holders.without_holder_ms(SHARED) < NOTICEABLE_MS, holders.history(SHARED)
        product.wait_owner(name, "g", "node2")
