"""examples/gateway.nft on one router, without a daemon.

tests/e2e/traffic/test_uplink.py adds Kubernetes and a failover.
"""

from __future__ import annotations

import select
import socket
from collections.abc import Iterator
from pathlib import Path

import pytest

from daemon.support.syncing_gateway import entries
from testbed.gateway import PUBLIC, firewall
from testbed.lan.gateway import CLIENT, INSIDE, OUTSIDE, SERVER, Gateway, gateway, pair, talk, tcp
from testbed.product import ROOT
from testbed.programs import packages

pytestmark = pytest.mark.netns

WEB = "192.168.0.80"
POD = "10.244.2.2"
CLUSTER_IP = "10.96.0.10"
NODE = "192.168.0.13"
EXAMPLES = ("examples/gateway.nft", "examples/dhcp/gateway.nft", "examples/pppoe/gateway.nft")


@pytest.fixture
def routers(tmp_path: Path) -> Iterator[Gateway]:
    packages.require(["conntrack"])
    with gateway(tmp_path, ("r1", "web")) as network:
        router, web = network.routers
        router.exec("nft", firewall(examples=True).replace(PUBLIC, OUTSIDE))
        router.ip("address", "add", f"{INSIDE}/24", "dev", "eth0")
        router.ip("address", "add", f"{OUTSIDE}/24", "dev", "eth1")
        web.ip("link", "del", "eth1")
        web.ip("address", "add", f"{WEB}/24", "dev", "eth0")
        web.ip("route", "add", "default", "via", INSIDE)
        yield network


def test_dnat_of_another_program_opens_only_listed_ports(routers: Gateway) -> None:
    router, web = routers.routers
    chain = f"type nat hook prerouting priority dstnat; tcp dport {{ 80, 30080 }} dnat to {WEB}:8080"
    router.exec("nft", f"table ip kube-proxy {{ chain services {{ {chain}; }}; }}")
    talk(pair(routers, routers.server, web, (OUTSIDE, 80), (WEB, 8080)))
    for target in ((OUTSIDE, 30080), ("10.96.0.1", 80), (WEB, 8080)):
        sock = tcp(routers, routers.server)
        sock.settimeout(0.2)
        with pytest.raises(TimeoutError):
            sock.connect(target)


@pytest.mark.threat("UPLINK-3")
def test_uplink_cannot_use_a_source_address_of_the_inside(routers: Gateway) -> None:
    router, attacker = routers.routers[0], routers.server
    router.exec("nft", "add rule inet gateway allow_input udp dport 51820 accept")
    router.exec("sysctl", "-qw", "net.ipv4.conf.all.rp_filter=0", "net.ipv4.conf.eth1.rp_filter=0")
    router.ip("address", "add", "2001:db8:ffff::2/64", "dev", "eth1", "nodad")
    attacker.ip("address", "add", "2001:db8:ffff::1/64", "dev", "eth1", "nodad")
    daemon = tcp(routers, router, socket.AF_INET6, socket.SOCK_DGRAM)
    daemon.bind(("::", 51820))
    daemon.sendto(b"query", (f"::ffff:{WEB}", 53))  # so that a forged reply is established
    for target, sources in (
        ("192.168.0.11", (SERVER, WEB, "10.244.1.99", SERVER)),
        ("2001:db8:ffff::2", ("2001:db8:ffff::1", "2001:db8:1::99", "2001:db8:ffff::1")),
    ):
        for source in sources:
            with tcp(
                routers, attacker, socket.AF_INET6 if ":" in source else socket.AF_INET, socket.SOCK_DGRAM
            ) as sock:
                sock.setsockopt(socket.SOL_IP, socket.IP_TRANSPARENT, 1)
                sock.bind((source, 53))
                sock.sendto(source.encode(), (target, 51820))
        assert [daemon.recv(64).decode() for _ in range(2)] == [sources[0]] * 2


def test_packet_before_its_conntrack_entry_causes_no_entry_and_no_reset(routers: Gateway) -> None:
    router, web = routers.routers
    sockets = [*pair(routers, routers.client, routers.server, (SERVER, 80))]
    listener = tcp(routers, web)
    listener.bind((WEB, 8443))
    listener.listen()
    for host in (routers.server, routers.client):  # the port forward, without and with hairpin NAT
        near = tcp(routers, host)
        near.connect((OUTSIDE, 443))
        sockets += [near, routers.keep(listener.accept()[0])]
    sockets.append(tcp(routers, routers.server, kind=socket.SOCK_DGRAM))
    sockets[-1].connect((OUTSIDE, 40000))
    router.exec("conntrack", "-F")
    for sock in sockets:
        sock.send(b"early")
    assert not select.select(sockets, [], [], 0.3)[0]
    assert not entries(router, "-p", "tcp") + entries(router, "-s", SERVER)


@pytest.fixture(params=EXAMPLES)
def with_pod(routers: Gateway, request: pytest.FixtureRequest) -> Gateway:
    """Make `web` another node with a pod, which is the endpoint of a ClusterIP and of a node port."""
    router, web = routers.routers
    router.exec("nft", "-f", str(ROOT / request.param))
    router.exec("sysctl", "-qw", "net.ipv4.conf.all.send_redirects=0", "net.ipv4.conf.eth0.send_redirects=0")
    web.ip("address", "add", POD, "dev", "lo")
    router.ip("route", "add", POD, "via", WEB)
    services = f"type nat hook prerouting priority dstnat; tcp dport {{ 80, 30080 }} dnat to {POD}:8080"
    masquerade = "type nat hook postrouting priority srcnat; ct status dnat masquerade"
    router.exec("nft", f"table ip kube-proxy {{ chain services {{ {services}; }}; chain out {{ {masquerade}; }}; }}")
    return routers


@pytest.mark.threat("CLIENT-1")
def test_only_nodes_reach_pods_and_cluster_ips(with_pod: Gateway) -> None:
    _, web = with_pod.routers
    with_pod.client.ip("address", "add", f"{NODE}/24", "dev", "eth0")
    listener = tcp(with_pod, web)
    listener.bind((POD, 8080))
    listener.listen()

    def reaches(source: str, target: tuple[str, int], timeout_s: float) -> bool:
        sock = tcp(with_pod, with_pod.client)
        sock.bind((source, 0))
        sock.settimeout(timeout_s)
        return sock.connect_ex(target) == 0

    assert reaches(CLIENT, (INSIDE, 30080), 5)
    for target in ((POD, 8080), (CLUSTER_IP, 80)):
        assert reaches(NODE, target, 5)
        assert not reaches(CLIENT, target, 0.2)

    resolver = tcp(with_pod, web, kind=socket.SOCK_DGRAM)
    resolver.bind((POD, 53))
    for source in (CLIENT, NODE):
        sock = tcp(with_pod, with_pod.client, kind=socket.SOCK_DGRAM)
        sock.bind((source, 0))
        sock.sendto(source.encode(), (POD, 53))
    assert resolver.recv(64).decode() == NODE


def test_pod_of_another_node_gets_replies_from_the_lan(with_pod: Gateway) -> None:
    """Its requests go straight to the server, so the gateway sees only the replies."""
    _, web = with_pod.routers
    listener = tcp(with_pod, with_pod.client)
    listener.bind((CLIENT, 2049))
    listener.listen()
    near = tcp(with_pod, web)
    near.bind((POD, 0))
    near.connect((CLIENT, 2049))
    with_pod.keep(listener.accept()[0]).sendall(b"reply")
    assert near.recv(64) == b"reply"

    resolver = tcp(with_pod, web, kind=socket.SOCK_DGRAM)
    resolver.bind((POD, 0))
    tcp(with_pod, with_pod.client, kind=socket.SOCK_DGRAM).sendto(b"reply", resolver.getsockname())
    assert resolver.recv(64) == b"reply"
