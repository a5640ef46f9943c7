"""examples/gateway.yaml on routers that also run pods and Services."""

from __future__ import annotations

import socket
import time
from collections.abc import Iterator

import pytest
import yaml

from documents import reading
from e2e.test_documents import SERVICES
from e2e.test_release_upgrade import later
from e2e.test_services import ask, place
from testbed import gateway, layout
from testbed.api import Testbed
from testbed.gateway import INSIDE, NAME, PUBLIC, SERVER
from testbed.machines import network
from testbed.product import ROOT, Product
from testbed.shell import run
from vyos_cluster.lab.traffic import Connections

__all__ = ["later"]
pytestmark = pytest.mark.e2e

ENTRIES = 100_000
GREEN = {"Accepted": "True", "Programmed": "True", "Available": "True", "FailoverReady": "True", "Degraded": "False"}


@pytest.fixture
def connections(product: Product) -> Iterator[Connections]:
    secret, cluster = yaml.safe_load_all((ROOT / gateway.EXAMPLE).read_text())
    cluster["spec"]["groups"][0]["namespaceSelector"] = {}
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
@pytest.mark.usefixtures("connections")
def test_masqueraded_pods_and_services_raise_no_condition(product: Product) -> None:
    testbed, client = product.testbed, layout.address("client")
    service = yaml.safe_load(next(b.text for b in reading.fences(SERVICES) if b.text.startswith("# web.yaml")))
    service["metadata"]["annotations"] = {"cluster.vyos.io/group": f"{NAME}/{NAME}"}
    masquerade = f"add rule inet gateway postrouting ip saddr {layout.POD_NETWORK} ip daddr {client} masquerade"
    product.upgrade("--set=operator.services.enabled=true")
    try:
        product.wait_condition(NAME, "FailoverReady")
        owner = testbed.wait_holder(PUBLIC)
        place(product, owner)
        product.apply(service)
        testbed.exec(owner, "nft", masquerade)
        with testbed.socket("client", socket.AF_INET, socket.SOCK_STREAM) as listener:
            listener.bind((client, 0))
            listener.listen()
            code = f"import socket; socket.create_connection({listener.getsockname()})"
            testbed.kubectl("exec", "--namespace=default", "web", "--", "python3", "-c", code)
        testbed.wait(lambda: ask(testbed, 80, INSIDE), 60, "the Service to answer")
        assert len(run(*network.inside(layout.netns(owner), "conntrack", "-L", "--src-nat", "-r", client)).split()) > 1
        time.sleep(2)  # until a problem would be in the status
        conditions = {each["type"]: each["status"] for each in product.read(NAME)["status"]["conditions"]}
        assert GREEN.items() <= conditions.items()
    finally:
        testbed.kubectl("delete", "pod/web", "service/web", "--namespace=default", "--ignore-not-found")
        product.upgrade("--set=operator.services.enabled=false")


@pytest.mark.e2e_long
@pytest.mark.timeout(300, func_only=True)
def test_connections_survive_an_upgrade_with_a_large_table(
    product: Product, later: str, connections: Connections
) -> None:
    testbed = product.testbed
    fill_table(testbed, ENTRIES)
    before = {router: product.agent(router) for router in gateway.ROUTERS}
    try:
        product.upgrade(f"--set=operator.image.tag={later},agents.image.tag={later}")
        assert all(product.agent(router) != pod for router, pod in before.items())
        assert connections.check().survived == 1_000
        (group,) = product.ask(testbed.wait_holder(PUBLIC), {"op": "status"})["clusters"][0]["groups"]
        assert group["epoch"] > 1
        assert group["connections"]["entries"] > 0.99 * ENTRIES
        assert "ConnectionsLost" not in {event["reason"] for event in product.events(NAME)}
    finally:
        for router in gateway.ROUTERS:
            run(*network.inside(layout.netns(router), "sysctl", "-qw", "net.netfilter.nf_conntrack_udp_timeout=30"))
            run(*network.inside(layout.netns(router), "conntrack", "-F"))
