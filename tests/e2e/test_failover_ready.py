"""FailoverReady of examples/gateway.yaml, on routers that run Kubernetes."""

from __future__ import annotations

import itertools
import time

import pytest

from e2e.test_gateway import assert_stays_green, example, running
from e2e.test_services import pod
from testbed import gateway, layout
from testbed.gateway import NAME, PUBLIC, ROUTERS
from testbed.machines import network
from testbed.product import Product
from testbed.shell import run

pytestmark = pytest.mark.e2e_long

CHURN_S = 20 * 60


def nft(machine: str, commands: str) -> None:
    run(*network.inside(layout.netns(machine), "nft", commands))


def test_broken_owner_is_replaced_and_named_until_it_is_repaired(product: Product) -> None:
    with running(product, example()) as connections:
        nft("node1", "insert rule inet gateway forward drop")
        product.wait_owner(NAME, NAME, "node2")
        connections.open(10)
        assert connections.wait() == 10
        product.wait_condition(NAME, "FailoverReady", "False", reason="ForwardingFailed")
        assert any("node1" in c["message"] for c in product.status(NAME)["conditions"] if c["type"] == "FailoverReady")
        gateway.load_firewall("node1")
        product.wait_condition(NAME, "FailoverReady")


@pytest.mark.timeout(CHURN_S + 300, func_only=True)
def test_no_alarm_while_pods_and_services_come_and_go(product: Product) -> None:
    """The routers have different NAT ports, and the uplink loses 2 % of its packets in each direction."""
    kubectl, lose = product.testbed.kubectl, "priority 0; numgen random mod 100 < 2 drop; };"
    with running(product, example()):
        for router, ports in zip(ROUTERS, ("1024-32767", "32768-65535"), strict=True):
            nft(
                router,
                f"insert rule inet gateway postrouting oifname eth1 meta l4proto tcp snat ip to {PUBLIC}:{ports}",
            )
        for family, hook in itertools.product(("ip", "arp"), ("input", "output")):
            nft("provider", f"table {family} loss {{ chain c{hook} {{ type filter hook {hook} {lose} }}")
        assert_stays_green(product)
        before, end_s, routers = product.status(NAME), time.monotonic() + CHURN_S, itertools.cycle(ROUTERS)
        while time.monotonic() < end_s:
            product.apply(pod("churn", next(routers)))
            kubectl("expose", "--namespace=default", "pod/churn", "--port=80", "--type=NodePort")
            try:
                assert_stays_green(product)
            finally:
                kubectl("delete", "--namespace=default", "pod/churn", "service/churn")
            assert_stays_green(product)
        after = product.status(NAME)
        assert (after["conditions"], after["groups"]) == (before["conditions"], before["groups"]), "with their times"
