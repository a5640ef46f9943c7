"""The largest group that the API accepts."""

from __future__ import annotations

import pytest

from e2e.filters import fences
from testbed.product import Product, group, manifest
from vyos_api import limits

pytestmark = [pytest.mark.e2e_long, pytest.mark.alone]

ADDRESSES = [
    text for n in range(limits.SERVICES // 2) for text in (f"10.200.{n}.1/24/eth0", f"fd00:200:{n + 1}::1/64/eth0")
]


def test_all_addresses_fail_over(product: Product) -> None:
    testbed = product.testbed

    def serves(node: str, name: str) -> bool:
        (record,) = product.status(name)["groups"]
        held = testbed.exec(node, "ip", "-brief", "address", "show", "dev", "eth0").split()
        is_recorded = (record["owner"], record["addresses"]) == (node, ADDRESSES)
        return is_recorded and {text.removesuffix("/eth0") for text in ADDRESSES} <= set(held)

    with product.cluster(manifest("large", group("g", ("node1", "node2"), *ADDRESSES), fence="Nftables")) as name:
        testbed.wait(lambda: serves("node1", name), 30, "all addresses on node1")
        product.wait_condition(name, "FailoverReady")
        testbed.wait(lambda: fences(product, "node1"), 20, "the fence")
        testbed.fault.power_off("node1")
        testbed.wait(lambda: serves("node2", name), 60, "all addresses on node2")
