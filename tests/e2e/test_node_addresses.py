"""A shared address that belongs to another Node is rejected, and running clusters are not affected."""

from __future__ import annotations

import time

import pytest

from e2e.watch import Holders
from testbed.layout import address
from testbed.product import Product, group, manifest

pytestmark = pytest.mark.e2e

SHARED = "192.168.0.123"
PAIR = ("node1", "node2")
LONGER_S = 6
"""Longer than the healthy cluster's dead interval (3 s), after which its owner would consider node2 dead."""


def test_address_of_a_node_is_rejected_without_affecting_other_clusters(product: Product, holders: Holders) -> None:
    testbed = product.testbed
    own = address("node2")
    with product.cluster(manifest("healthy", group("g", PAIR, f"{SHARED}/24/eth0"))):
        holders.watch(SHARED)
        with product.cluster(manifest("mistyped", group("g", PAIR, f"{own}/24/eth0")), settle=False) as name:
            condition = product.wait_condition(name, "Accepted", "False")
            assert condition["reason"] == "AddressConflict"
            assert all(value in condition["message"] for value in ("spec.groups[0].services[0]", own, "node2"))
            time.sleep(LONGER_S)
            assert f"{own}/" not in testbed.exec("node1", "ip", "-4", "address", "show")
            assert product.status("healthy")["members"] == "2/2"
        assert holders.history(SHARED) == ["0 ms: node1"]
