"""Failover for a LAN's clients: an address stays reachable through every kind of loss of its owner."""

from __future__ import annotations

import time

import pytest

from e2e.watch import Holders
from testbed.product import Product, group, manifest

pytestmark = [pytest.mark.e2e, pytest.mark.oldest]

SHARED = "192.168.0.123"
DEAD_MS = 3000
STALE_S = 10
"""Time after the dead interval until the status reports a dead member."""
THREE = ("node1", "node2", "node3")


@pytest.mark.essential
def test_power_loss_moves_the_address_and_updates_the_status(product: Product, holders: Holders) -> None:
    testbed = product.testbed
    with product.cluster(manifest("power", group("g", ("node1", "node2"), f"{SHARED}/24/eth0"))) as name:
        holders.watch(SHARED)
        with testbed.probe(SHARED) as probe:
            time.sleep(1)
            off_s = time.monotonic()
            testbed.fault.power_off("node1")
            testbed.wait_holder(SHARED, other_than="node1")
            left_s = off_s + DEAD_MS / 1000 + STALE_S - time.monotonic()
            product.wait_condition(name, "Degraded", timeout_s=left_s, reason="MemberDown", says="node1")
            time.sleep(1)
        assert probe.longest_gap_ms <= DEAD_MS + 1000, probe
        assert holders.overlap_ms(SHARED) == 0, holders.history(SHARED)
        assert testbed.holders(SHARED) == {"node2"}
        assert testbed.client_arp(SHARED) == testbed.mac("node2")
        product.wait_owner(name, "g", "node2")
        entry = next(g for g in product.status(name)["groups"] if g["name"] == "g")
        assert entry["reason"] == "PeerDead"
        assert entry["epoch"] == 2
        assert entry["addresses"] == [f"{SHARED}/24/eth0"]
        testbed.wait(lambda: product.status(name)["members"] == "1/2", 10, "node1 to be reported as missing")
        product.wait_condition(name, "Ready")
        heading, line = testbed.kubectl("get", "vyosclusters", name).splitlines()
        assert heading.split() == ["NAME", "OWNERS", "READY", "FAILOVER-READY", "MEMBERS", "REASON", "AGE"]
        assert [*line.split()[:3], line.split()[4]] == [name, "g=node2", "True", "1/2"]
        testbed.wait(lambda: "PeerDead" in {event["reason"] for event in product.events(name)}, 10, "the Event")
        described = testbed.kubectl("describe", "vyosclusters", name)
        assert "PeerDead" in described.partition("Events:")[2]


@pytest.mark.e2e_long
def test_second_secondary_takes_over_after_two_failures(product: Product, holders: Holders) -> None:
    testbed = product.testbed
    with product.cluster(manifest("three", group("g", THREE, f"{SHARED}/24/eth0"))) as name:
        holders.watch(SHARED)
        with testbed.probe(SHARED) as probe:
            testbed.fault.power_off("node1")
            assert testbed.wait_holder(SHARED, other_than="node1") == "node2"
            time.sleep(1)
            testbed.fault.power_off("node2")
            assert testbed.wait_holder(SHARED, other_than="node2") == "node3"
            time.sleep(1)
        assert all(gap <= DEAD_MS + 1000 for gap in probe.gaps_ms()), probe
        assert holders.overlap_ms(SHARED) == 0, holders.history(SHARED)
        product.wait_owner(name, "g", "node3")


@pytest.mark.e2e_long
def test_two_groups_on_different_members_fail_over_to_each_other(product: Product, holders: Holders) -> None:
    testbed = product.testbed
    first, second = SHARED, "192.168.0.124"
    groups = [
        group("one", ("node1", "node2"), f"{first}/24/eth0"),
        group("two", ("node2", "node1"), f"{second}/24/eth0"),
    ]
    with product.cluster(manifest("pair", *groups)) as name:
        assert (testbed.holders(first), testbed.holders(second)) == ({"node1"}, {"node2"})
        holders.watch(first)
        holders.watch(second)
        with testbed.probe(first) as untouched, testbed.probe(second) as moved:
            testbed.fault.power_off("node2")
            testbed.wait_holder(second, other_than="node2")
            time.sleep(1)
        assert untouched.lost == 0, untouched
        assert moved.longest_gap_ms <= DEAD_MS + 1000, moved
        assert (testbed.holders(first), testbed.holders(second)) == ({"node1"}, {"node1"})
        assert holders.overlap_ms(second) == 0, holders.history(second)
        product.wait_owner(name, "two", "node1")
        assert product.owner(name, "one") == "node1"
