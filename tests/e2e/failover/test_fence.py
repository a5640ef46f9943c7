"""The agent in its container loads the nftables fence with the node's nft."""

from __future__ import annotations

import time

import pytest

from e2e.filters import fences
from e2e.watch import Holders
from testbed.layout import netns
from testbed.machines import network
from testbed.product import Product, group, manifest

pytestmark = pytest.mark.e2e

SHARED = "192.168.0.123"
PAIR = ("node1", "node2")
KEEPALIVE_MS, DEAD_MS = 100, 500
"""A fenced address answers for 300 ms after a renewal. The test makes the kernel hold it for longer."""
LIFETIME = ("valid_lft", "5", "preferred_lft", "5")
PROBE_MS = 5


def test_nftables_fence_silences_a_frozen_owner(product: Product, holders: Holders) -> None:
    """The fence silences a frozen owner, whose kernel still holds the address together with the new owner's kernel.

    The client has a permanent neighbour entry for the old owner, which does not forward requests to the new one. Each
    answer is therefore from the old owner.
    """
    testbed = product.testbed
    intervals = {"keepaliveInterval": f"{KEEPALIVE_MS}ms", "deadInterval": f"{DEAD_MS}ms"}
    fenced = manifest("fenced", group("g", PAIR, f"{SHARED}/24/eth0"), fence="Nftables", **intervals)
    with product.cluster(fenced) as name:
        for node in PAIR:
            testbed.wait(lambda node=node: fences(product, node), 20, f"the table on {node}")  # type: ignore[misc]
        time.sleep(1)  # lets the effects of a late renewal on a busy machine pass
        owner = testbed.wait_holder(SHARED)
        (other,) = set(PAIR) - {owner}
        assert not [d for n in product.status(name)["nodes"] for d in n["deviations"] if d["kind"] == "Fence"]
        entry = (SHARED, "lladdr", testbed.mac(owner), "dev", "eth0", "nud", "permanent")
        network.ip(netns("client"), "neigh", "replace", *entry)
        holders.watch(SHARED)
        try:
            with testbed.probe(SHARED, interval_ms=PROBE_MS, hops=1) as probe:
                time.sleep(0.5)
                testbed.fault.pause(owner, "heartbeat")
                # long enough for the takeover on a busy machine; the fence does not depend on it
                testbed.exec(owner, "ip", "address", "change", f"{SHARED}/32", "dev", "eth0", *LIFETIME)
                testbed.wait(lambda: other in testbed.holders(SHARED), 10, f"{other} to take over")
                testbed.wait(lambda: testbed.holders(SHARED) == {other}, 10, f"{owner}'s kernel to remove it")
        finally:
            network.ip(netns("client"), "neigh", "del", SHARED, "dev", "eth0")
        assert probe.answered > 0.3 * 1000 / PROBE_MS, probe
        last_s = max(sample.answered_s for sample in probe.samples if sample.answered_s is not None)
        taken_s = holders.added_s(SHARED, other)
        assert last_s < taken_s, f"{owner} answered for {(last_s - taken_s) * 1000:.0f} ms after {other} had taken over"
        assert holders.overlap_ms(SHARED) > 0, (
            "both kernels must hold the address, or the test does not show that the fence works"
        )
        with testbed.probe(SHARED) as probe:
            time.sleep(0.5)
        assert probe.answered, probe
        assert testbed.client_arp(SHARED) == testbed.mac(other)
        testbed.fault.resume(owner, "heartbeat")
        testbed.wait(lambda: product.status(name)["members"] == "2/2", 30, f"{owner} to be a member again")
    for node in PAIR:
        testbed.wait(lambda node=node: not fences(product, node), 20, f"the table on {node} to go")  # type: ignore[misc]
