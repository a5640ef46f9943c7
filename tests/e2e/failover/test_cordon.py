"""Cordon the owner's node. With `onCordon: Standby` this is a planned move; by default nothing moves."""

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
