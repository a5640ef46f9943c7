"""An address that another host on the LAN has stays with that host, unless `conflictPolicy` is `Report`."""

from __future__ import annotations

import time
from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from testbed.layout import netns
from testbed.machines import network
from testbed.product import Product, group, manifest

pytestmark = pytest.mark.e2e

SHARED, OTHER_SHARED = "192.168.0.123", "192.168.0.124"
MEMBERS = ("node1", "node2")
INIT_S, DEAD_S = 5, 3
"""The intervals that `product.manifest` sets."""
REPORT_TIMEOUT_S = 30


def stays_unclaimed(product: Product) -> None:
    end_s = time.monotonic() + INIT_S + 2 * DEAD_S
    while time.monotonic() < end_s:
        assert product.testbed.holders(SHARED) == set()
        time.sleep(0.2)


def event_messages(product: Product, name: str, reason: str) -> set[str]:
    """Return the messages of the Events with this reason."""
    return {e["message"] for e in product.events(name) if e["reason"] == reason}


@contextmanager
def permanent_address(machine: str, device: str, prefix: int) -> Iterator[None]:
    """Configure the address permanently on a node or the client while the context is active."""
    place = (netns(machine), "address")
    network.ip(*place, "add", f"{SHARED}/{prefix}", "dev", device)
    try:
        yield
        assert "forever" in network.ip(*place, "show", "dev", device, "to", SHARED), "the permanent address must stay"
    finally:
        network.ip(*place, "del", f"{SHARED}/{prefix}", "dev", device)


def test_owner_does_not_add_an_address_that_another_host_has(product: Product) -> None:
    """It serves the group's other address, and adds this one when the host no longer has it."""
    wanted = manifest("taken", group("g", MEMBERS, f"{SHARED}/24/eth0", f"{OTHER_SHARED}/24/eth0"))
    name = wanted["metadata"]["name"]
    with permanent_address("client", "eth0", 24):
        product.apply(wanted)
        message = product.wait_condition(name, "Available", "False", reason="AddressOccupied")["message"]
        assert SHARED in message
        assert OTHER_SHARED not in message
        stays_unclaimed(product)
        assert (product.owner(name, "g"), product.testbed.holders(OTHER_SHARED)) == ("node1", {"node1"})
        product.testbed.wait(lambda: event_messages(product, name, "AddressOccupied"), REPORT_TIMEOUT_S, "the Event")
    with product.cluster(wanted):
        assert product.testbed.holders(SHARED) == {"node1"}


def test_owner_adds_an_address_that_another_host_has_with_conflict_policy_report(product: Product) -> None:
    wanted = manifest("taken", group("g", MEMBERS, f"{SHARED}/24/eth0"), conflictPolicy="Report")
    with permanent_address("client", "eth0", 24), product.cluster(wanted) as name:
        assert product.testbed.holders(SHARED) == {"node1"}
        product.wait_condition(name, "Verified", "False")
