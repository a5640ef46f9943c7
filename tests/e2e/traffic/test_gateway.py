"""examples/gateway.yaml on routers that also run pods and Services."""

from __future__ import annotations

import contextlib
import socket
from collections.abc import Iterator

import pytest
import yaml

from documents import reading
from e2e.example_gateway import (
    GREEN,
    UDP_CLIENT,
    assert_stays_green,
    example,
    pod_address,
    running,
    wait_round_trip,
)
from e2e.pages import SERVICES
from e2e.services import ask
from testbed import gateway, layout
from testbed.control_plane.controlplane import SERVICE_API
from testbed.gateway import INSIDE, NAME, PUBLIC, ROUTERS, SERVER
from testbed.machines import network
from testbed.product import Product
from testbed.shell import run
from vyos_cluster.lab.traffic import Connections

pytestmark = pytest.mark.e2e


@pytest.fixture
def connections(product: Product) -> Iterator[Connections]:
    with running(product, example()) as traffic:
        traffic.open(1_000)
        assert traffic.wait() == 1_000
        yield traffic


@pytest.mark.essential
def test_connections_survive_a_loss_of_power(product: Product, connections: Connections) -> None:
    product.testbed.kubectl(*gateway.FAST_TAKEOVER)
    for kind, status in (GREEN | {"FastTakeoverArmed": "True"}).items():
        product.wait_condition(NAME, kind, status)
    product.testbed.fault.power_off("node1")
    product.wait_owner(NAME, NAME, "node2")
    assert connections.check().survived == 1_000
    product.wait_condition(NAME, "FailoverReady", "False", reason="NoStandby")
    assert "ConnectionsLost" not in {event["reason"] for event in product.events(NAME)}


@pytest.mark.e2e_long
@pytest.mark.usefixtures("connections")
def test_masqueraded_pods_and_services_raise_no_condition(product: Product) -> None:
    testbed, client = product.testbed, layout.address("client")
    service = yaml.safe_load(next(b.text for b in reading.fences(SERVICES) if b.text.startswith("# web.yaml")))
    service["metadata"]["annotations"] = {"cluster.vyos.io/group": f"{NAME}/{NAME}"}
    masquerade = f"add rule inet gateway postrouting ip saddr {layout.POD_NETWORK} ip daddr {client} masquerade"
    try:
        product.wait_condition(NAME, "FailoverReady")
        owner = testbed.wait_holder(PUBLIC)
        product.apply(service)
        for router in ROUTERS:
            testbed.exec(router, "nft", masquerade)
        with testbed.socket("client", socket.AF_INET, socket.SOCK_STREAM) as listener:
            listener.bind((client, 0))
            listener.listen()
            code = f"import socket; socket.create_connection({listener.getsockname()})"
            testbed.kubectl("exec", "--namespace=default", f"web-{owner}", "--", "python3", "-c", code)
        testbed.wait(lambda: ask(testbed, 80, INSIDE), 60, "the Service to answer")
        assert len(run(*network.inside(layout.netns(owner), "conntrack", "-L", "--src-nat", "-r", client)).split()) > 1
        assert_stays_green(product)
    finally:
        testbed.kubectl("delete", "service/web", "--namespace=default", "--ignore-not-found")


@pytest.mark.e2e_long
@pytest.mark.usefixtures("connections")
def test_udp_flow_of_a_pod_works_after_each_planned_move(product: Product) -> None:
    """The pod's router first loses the public address, to which it has translated the flow, and then gets it back."""
    testbed = product.testbed
    with testbed.socket("provider", socket.AF_INET, socket.SOCK_DGRAM) as server:
        server.bind((SERVER, 5060))
        testbed.kubectl("exec", "--namespace=default", "web-node1", "--", "python3", "-c", UDP_CLIENT)
        wait_round_trip(server, b"the first owner", 30)
        for owner in ("node2", "node1"):
            assert product.ask(owner, {"op": "force", "to": "Active"})["ok"]
            product.wait_owner(NAME, NAME, owner)  # the daemon replies before the group has moved
            wait_round_trip(server, owner.encode(), 5)
            for kind, status in GREEN.items():
                product.wait_condition(NAME, kind, status)
            assert_stays_green(product)


@pytest.mark.e2e_long
@pytest.mark.usefixtures("connections")
def test_connections_that_flannel_masquerades_raise_no_condition(product: Product) -> None:
    """These are flannel's addresses, routes and NAT rule. A veth pair replaces its tunnel."""
    testbed, pods = product.testbed, layout.POD_NETWORK
    ends = {router: layout.pod_network(router).partition("/")[0] for router in ROUTERS}
    owner, standby = map(layout.netns, ROUTERS)
    with gateway.client_route(pods), contextlib.ExitStack() as stack:
        for router in ROUTERS:
            testbed.exec(router, "nft", "flush chain inet gateway to_kubernetes")
        network.ip(owner, *f"link add flannel.1 type veth peer name flannel.1 netns {standby}".split())
        stack.callback(network.ip, owner, "link", "del", "flannel.1")
        for router, peer in (ROUTERS, ROUTERS[::-1]):
            route = f"route prepend {layout.pod_network(peer)} via {ends[peer]} dev flannel.1 onlink"
            for command in ("link set flannel.1 up", f"address add {ends[router]}/32 dev flannel.1", route):
                network.ip(layout.netns(router), *command.split())
            rule = f"POSTROUTING -t nat ! -s {pods} -d {pods} -j MASQUERADE --random-fully".split()
            testbed.exec(router, "iptables", "-A", *rule)
            stack.callback(testbed.exec, router, "iptables", "-D", *rule)
        for router in ROUTERS:
            sock = stack.enter_context(testbed.socket("client", socket.AF_INET, socket.SOCK_STREAM))
            sock.settimeout(10)
            sock.connect((pod_address(testbed, router), 8080))
        assert layout.address("client") in testbed.exec("node1", "conntrack", "-L", "--reply-dst", ends["node1"])
        assert_stays_green(product)


@pytest.mark.e2e_long
def test_firewall_keeps_the_lan_from_services_and_pods(product: Product, connections: Connections) -> None:
    testbed = product.testbed
    targets = [(SERVICE_API, 443), (pod_address(testbed, "node1"), 8080)]

    def reaches(machine: str, target: tuple[str, int]) -> bool:
        with testbed.socket(machine, socket.AF_INET, socket.SOCK_STREAM) as sock:
            sock.settimeout(3)
            return sock.connect_ex(target) == 0

    with gateway.client_route("10.0.0.0/8"):
        testbed.exec("node1", "nft", "flush chain inet gateway to_kubernetes")
        assert all(reaches("client", target) for target in targets)
        gateway.load_firewall("node1")
        assert not any(reaches("client", target) for target in targets)
        assert all(reaches("node3", target) for target in targets)
        assert connections.check().survived == 1_000
