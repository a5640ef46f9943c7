"""`placement: Spread`: three routers own two groups each; while one is away, the other two own three each."""

from __future__ import annotations

from collections import Counter

import pytest

from e2e.watch import stays_available
from testbed.product import Product, group, manifest

pytestmark = pytest.mark.e2e
NODES = ("node1", "node2", "node3")
TIMEOUT_S = 40
"""Longer than the first claims, or a failback after the default delay, on a busy machine."""


def test_groups_are_spread_evenly_before_and_after_a_failure(product: Product) -> None:
    testbed = product.testbed
    groups = [group(f"g{i}", NODES, f"192.168.0.{130 + i}/24/eth0", auto_failback=True) for i in range(6)]

    def wait_owners(expected: dict[str, int], when: str) -> None:
        def met() -> bool:
            return Counter(g["owner"] for g in product.status("spread").get("groups", ())) == expected

        testbed.wait(met, TIMEOUT_S, f"{expected} groups {when}")

    with (
        product.cluster(manifest("spread", *groups, placement="Spread", onCordon="Standby")),
        stays_available(product, "spread"),
    ):
        wait_owners(dict.fromkeys(NODES, 2), "at rest")
        try:
            testbed.kubectl("cordon", "node1")
            wait_owners({"node2": 3, "node3": 3}, "without node1")
        finally:
            testbed.kubectl("uncordon", "node1")
        wait_owners(dict.fromkeys(NODES, 2), "after the failback")
