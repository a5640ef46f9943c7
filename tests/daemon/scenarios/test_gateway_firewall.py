"""examples/gateway.nft on one router, without a daemon. tests/e2e/test_uplink.py adds Kubernetes and a failover."""

from __future__ import annotations

import select
import socket
from collections.abc import Iterator
from pathlib import Path

import pytest

from daemon.support.syncing_gateway import entries
from testbed.gateway import PUBLIC, firewall
from testbed.lan.gateway import INSIDE, OUTSIDE, SERVER, Gateway, gateway, pair, talk, tcp
from testbed.programs import packages

pytestmark = pytest.mark.netns

WEB = "192.168.0.80"


@pytest.fixture
def routers(tmp_path: Path) -> Iterator[Gateway]:
    packages.install(["conntrack"])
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
