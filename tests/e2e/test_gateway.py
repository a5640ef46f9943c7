"""examples/gateway.yaml on routers that also run pods and Services."""

from __future__ import annotations

import contextlib
import socket
import time
from collections.abc import Iterator

import pytest
import yaml

from documents import reading
from e2e.test_documents import SERVICES
from e2e.test_services import ask, pod
from testbed import gateway, layout
from testbed.api import Testbed
from testbed.control_plane.controlplane import SERVICE_API
from testbed.gateway import INSIDE, NAME, PUBLIC, ROUTERS, SERVER
from testbed.machines import network
from testbed.product import ROOT, Manifest, Product, secret_for
from testbed.shell import run
from vyos_cluster.lab.traffic import Connections

pytestmark = pytest.mark.e2e

GREEN = {"Accepted": "True", "Programmed": "True", "Available": "True", "FailoverReady": "True", "Degraded": "False"}
REPORTED_S = 12
"""Until a problem would be in the status. A daemon looks for some of them every 10 s."""
UDP_CLIENT = f"""
import os, select, socket, time
if os.fork() == 0:
    os.closerange(0, 3)
    sock, last_reply = socket.socket(type=socket.SOCK_DGRAM), b""
    for _ in range(1200):
        sock.sendto(last_reply, ("{SERVER}", 5060))
        time.sleep(0.1)
        while select.select([sock], [], [], 0)[0]:
            last_reply = sock.recv(100)
"""
"""Sends from one port without a pause, in the background. Each datagram repeats the last reply."""


def example() -> Manifest:
    """Return the example's cluster, open to the Services of all namespaces."""
    cluster: Manifest = yaml.safe_load((ROOT / gateway.EXAMPLE).read_text())
    cluster["spec"]["groups"][0]["namespaceSelector"] = {}
    return cluster


@contextlib.contextmanager
def running(product: Product, cluster: Manifest) -> Iterator[Connections]:
    """Run a gateway whose routers are prepared as the guide says, and have a pod `web-NODE` each."""
    kubectl, pods = product.testbed.kubectl, [f"pod/web-{router}" for router in ROUTERS]
    product.apply(secret_for(cluster), *(pod(f"web-{router}", router) for router in ROUTERS))
    try:
        with gateway.prepared() as traffic, product.cluster(cluster):
            kubectl("wait", "--namespace=default", "--for=condition=Ready", *pods)
            product.wait_condition(NAME, "FailoverReady")
            yield traffic
    finally:
        kubectl("delete", "--namespace=default", *pods)


@pytest.fixture
def connections(product: Product) -> Iterator[Connections]:
    with running(product, example()) as traffic:
        traffic.open(1_000)
        assert traffic.wait() == 1_000
        yield traffic


def pod_address(testbed: Testbed, router: str) -> str:
    return str(testbed.get(f"pod/web-{router}", "--namespace=default")["status"]["podIP"])


def wait_round_trip(server: socket.socket, word: bytes, timeout_s: float) -> None:
    """Reply to UDP_CLIENT with a word until it repeats that word."""
    end_s, request = time.monotonic() + timeout_s, b""
    while request != word:
        left_s = end_s - time.monotonic()
        assert left_s > 0, f"the pod gets no reply through {word!r}"
        server.settimeout(left_s)
        with contextlib.suppress(OSError):  # a timeout, or no route to a sender without NAT
            request, sender = server.recvfrom(100)
            server.sendto(word, sender)


def alarms(product: Product, name: str = NAME) -> list[dict[str, str]]:
    """Return the conditions that are not green."""
    conditions = product.status(name)["conditions"]
    return [entry for entry in conditions if entry["status"] != GREEN.get(entry["type"], entry["status"])]


def assert_stays_green(product: Product, name: str = NAME) -> None:
    for _ in range(REPORTED_S):
        time.sleep(1)
        assert not [alarm["message"] for alarm in alarms(product, name)]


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
def test_documented_rule_keeps_the_lan_from_services_and_pods(product: Product, connections: Connections) -> None:
    testbed = product.testbed
    (rules,) = (block.text for block in reading.fences("docs/security.md") if "before_dnat" in block.text)
    targets = [(SERVICE_API, 443), (pod_address(testbed, "node1"), 8080)]

    def reaches(machine: str, target: tuple[str, int]) -> bool:
        with testbed.socket(machine, socket.AF_INET, socket.SOCK_STREAM) as sock:
            sock.settimeout(3)
            return sock.connect_ex(target) == 0

    with gateway.client_route("10.0.0.0/8"):
        assert all(reaches("client", target) for target in targets)
        testbed.exec("node1", "nft", "-f", "-", stdin=gateway.firewall() + rules)
        assert not any(reaches("client", target) for target in targets)
        assert all(reaches("node3", target) for target in targets)
        assert connections.check().survived == 1_000
