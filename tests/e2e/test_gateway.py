"""examples/gateway.yaml on routers that also run pods and Services."""

from __future__ import annotations

import socket
import time
from collections.abc import Iterator

import pytest
import yaml

from testbed import gateway, layout
from testbed.api import Testbed
from testbed.gateway import NAME, PUBLIC, SERVER
from testbed.machines import network
from testbed.product import AGENT, AGENTS_NAMESPACE, ROOT, Product
from testbed.shell import run
from vyos_cluster.lab.traffic import Connections

pytestmark = pytest.mark.e2e

ENTRIES = 100_000
GREEN = {"Accepted": "True", "Programmed": "True", "Available": "True", "FailoverReady": "True", "Degraded": "False"}


@pytest.fixture
def connections(product: Product) -> Iterator[Connections]:
    secret, cluster = yaml.safe_load_all((ROOT / gateway.EXAMPLE).read_text())
    product.apply(secret)
    with gateway.prepared() as found, product.cluster(cluster):
        product.wait_condition(NAME, "FailoverReady")
        found.open(1_000)
        assert found.wait() == 1_000
        yield found


def test_connections_survive_a_loss_of_power(product: Product, connections: Connections) -> None:
    for kind, status in GREEN.items():
        product.wait_condition(NAME, kind, status)
    product.testbed.fault.power_off("node1")
    product.wait_owner(NAME, NAME, "node2")
    assert connections.check().survived == 1_000
    product.wait_condition(NAME, "FailoverReady", "False", reason="NoStandby")
    assert "ConnectionsLost" not in {event["reason"] for event in product.events(NAME)}


def fill_table(testbed: Testbed, count: int) -> None:
    """Send datagrams through the gateway, each with its own entry. Their timeout outlasts the test."""
    for router in gateway.ROUTERS:
        run(*network.inside(layout.netns(router), "sysctl", "-qw", "net.netfilter.nf_conntrack_udp_timeout=200"))
    for _ in range(count // 1_000):
        with testbed.socket("client", socket.AF_INET, socket.SOCK_DGRAM) as sock:
            for port in range(10_000, 11_000):
                sock.sendto(b"", (SERVER, port + 1_000 * (sock.getsockname()[1] % 50)))
        time.sleep(0.05)


@pytest.mark.e2e_long
@pytest.mark.timeout(300)
def test_connections_survive_an_upgrade_with_a_large_table(product: Product, connections: Connections) -> None:
    testbed = product.testbed
    fill_table(testbed, ENTRIES)
    before = {router: product.agent(router) for router in gateway.ROUTERS}
    try:
        testbed.kubectl(f"-n{AGENTS_NAMESPACE}", "rollout", "restart", f"daemonset/{AGENT}")
        product.wait_rollout()
        assert all(product.agent(router) != pod for router, pod in before.items())
        assert connections.check().survived == 1_000
        (group,) = product.ask(testbed.wait_holder(PUBLIC), {"op": "status"})["clusters"][0]["groups"]
        assert group["epoch"] > 1
        assert group["connections"]["entries"] > 0.99 * ENTRIES
        assert "ConnectionsLost" not in {event["reason"] for event in product.events(NAME)}
    finally:
        for router in gateway.ROUTERS:
            run(*network.inside(layout.netns(router), "sysctl", "-qw", "net.netfilter.nf_conntrack_udp_timeout=30"))
            run(*network.inside(layout.netns(router), "conntrack", "-D", "-p", "udp"))
