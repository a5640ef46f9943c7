"""A machine on the LAN has a shared address configured manually: the status reports it, and no group moves."""

from __future__ import annotations

import time
from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from e2e.watch import Holders
from testbed.layout import netns
from testbed.machines import network
from testbed.product import Product, group, manifest

pytestmark = pytest.mark.e2e

SHARED = "192.168.0.123"
OTHER_HOST = "client"
REPORTED_S = 60
"""Members probe an address 2 to 4 s after a change of owner, then every 30 to 38 s (daemon/lan/prober.py).

The rest is for the report.
"""


@contextmanager
def conflicting_address(product: Product) -> Iterator[None]:
    """Configure the address on a machine other than the routers while the context is active."""
    network.ip(netns(OTHER_HOST), "address", "add", f"{SHARED}/32", "dev", "eth0")
    try:
        yield
    finally:
        network.ip(netns(OTHER_HOST), "address", "del", f"{SHARED}/32", "dev", "eth0")


def cluster(name: str) -> dict[str, object]:
    return manifest(name, group("g", ("node1", "node2"), f"{SHARED}/24/eth0"))


def wait_conflict_reported(product: Product, name: str) -> None:
    """Wait until the status reports the rival, and check that the owner is the same."""
    before = product.status(name)["groups"]
    condition = product.wait_condition(name, "Verified", "False", REPORTED_S)
    assert condition["reason"] in ("TwoMACs", "WrongMAC"), condition
    assert SHARED in condition["message"]
    assert product.status(name)["groups"] == before, "the owner and epoch must not change"


def test_address_conflict_is_reported(product: Product, holders: Holders) -> None:
    with product.cluster(cluster("rival")) as name:
        holders.watch(SHARED)
        with conflicting_address(product):
            wait_conflict_reported(product, name)
            time.sleep(1)
            assert holders.history(SHARED) == ["0 ms: node1"]
            product.wait_condition(name, "Available")
