"""What examples/gateway.nft lets a neighbor on the uplink reach, on routers that run pods and kube-proxy."""

from __future__ import annotations

import contextlib
import functools
import re
import select
import socket
import struct
from collections.abc import Iterable, Iterator

import pytest

from e2e.example_gateway import assert_stays_green, example, pod_address, running
from e2e.services import BALANCER, PATIENCE_S, kube_proxy
from testbed import gateway, layout, netns
from testbed.api import Testbed
from testbed.control_plane.controlplane import SERVICE_API
from testbed.gateway import INSIDE, NAME, PROVIDER, PUBLIC, ROUTERS
from testbed.machines import network
from testbed.product import Manifest, Product
from vyos_api import names

pytestmark = [pytest.mark.e2e_long, pytest.mark.timeout(400, func_only=True)]

Target = tuple[str, int]
PUBLIC6, PROVIDER6, INSIDE6, POD6 = "2001:db8:ffff::2", "2001:db8:ffff::1", "2001:db8:1::1", "fd00:244::2"
WEB, WEB6 = "192.168.0.80", "2001:db8:1::80"
NODE_PORT = 30080
LISTED = {(PUBLIC, 443), (PUBLIC, 80), (PUBLIC6, 80), (WEB6, 8443)}
LISTED_UDP = {(PUBLIC, 51820)}


def family(address: str) -> int:
    return socket.AF_INET6 if ":" in address else socket.AF_INET


def configure(machine: str, *commands: str) -> None:
    for command in commands:
        network.ip(layout.netns(machine), *command.split())


def services(name: str, port: Manifest, **spec: object) -> Iterator[Manifest]:
    """Yield a dual-stack Service and its IPv6 endpoint, which the testbed's network plugin does not know."""
    meta = {"name": name, "namespace": "default", "annotations": {names.ANNOTATION_GROUP: f"{NAME}/{NAME}"}}
    spec |= {"selector": {"app": "web"}, "ipFamilyPolicy": "RequireDualStack", "ports": [port | {"targetPort": 8080}]}
    yield {"apiVersion": "v1", "kind": "Service", "metadata": meta, "spec": spec}
    yield {
        "apiVersion": "discovery.k8s.io/v1",
        "kind": "EndpointSlice",
        "metadata": meta | {"labels": {"kubernetes.io/service-name": name}},
        "addressType": "IPv6",
        "ports": [{"port": 8080}],
        "endpoints": [{"addresses": [POD6]}],
    }


@pytest.fixture(params=["iptables", "nftables"])
def mode(product: Product, request: pytest.FixtureRequest) -> Iterator[str]:
    """Run a dual-stack gateway with Services, a server in the LAN, and a provider that routes everything to it."""
    testbed, cluster = product.testbed, example()
    cluster["spec"]["groups"][0]["services"] += [f"{PUBLIC6}/64/eth1", f"{INSIDE6}/64/eth0"]
    with contextlib.ExitStack() as stack:
        stack.callback(testbed.mend)
        stack.enter_context(kube_proxy(testbed, request.param))
        for router in ROUTERS:
            stack.callback(testbed.fault.power_off, router)  # this undoes the settings for IPv6
            testbed.exec(router, "sysctl", "-qw", "net.ipv6.conf.all.forwarding=1")
        stack.enter_context(running(product, cluster))
        stack.enter_context(gateway.host("web", "eth0", "02:00:00:00:00:80"))
        configure("web", f"address add {WEB}/24 dev eth0", f"address add {WEB6}/64 dev eth0 nodad")
        configure("web", f"route add default via {INSIDE}", f"route add default via {INSIDE6}")
        configure("provider", f"address add {PROVIDER6}/64 dev eth0 nodad")
        configure("provider", f"route add default via {PUBLIC}", f"route add default via {PUBLIC6}")
        stack.enter_context(gateway.client_route(PUBLIC))
        configure("node1", "address add fd00:244::1/64 dev cni0 nodad")
        for command in (f"address add {POD6}/64 dev eth0 nodad", "route add default via fd00:244::1"):
            testbed.exec("node1", "sh", "-c", f"for pod in /run/netns/cni-*; do nsenter --net=$pod ip {command}; done")
        stack.callback(testbed.kubectl, "delete", "-ndefault", "service,endpointslice", "listed", "unlisted", "tenant")
        product.apply(
            *services("listed", {"port": 80}, **BALANCER),
            *services("unlisted", {"port": 81}, **BALANCER),
            # It also tries to take the port of the port forward.
            *services("tenant", {"port": 443, "nodePort": NODE_PORT}, type="NodePort", externalIPs=[PUBLIC]),
        )
        yield request.param


def is_open(testbed: Testbed, target: Target) -> bool:
    with testbed.socket("provider", family(target[0]), socket.SOCK_STREAM) as sock:
        sock.settimeout(1)
        # Close with a reset, or a scan would take the late greeting of sshd for a reply.
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        return sock.connect_ex(target) == 0


def scan(testbed: Testbed, targets: Iterable[Target]) -> tuple[set[Target], set[Target]]:
    """Send a SYN and a datagram to each target. Return those that reply to the SYN, if only with a reset, and those
    whose datagram has passed the firewall, which gives it a conntrack entry."""

    def send() -> None:
        for target in targets:
            with socket.socket(family(target[0]), socket.SOCK_STREAM | socket.SOCK_NONBLOCK) as sock:
                sock.connect_ex(target)
            with socket.socket(family(target[0]), socket.SOCK_DGRAM) as sock:
                sock.sendto(b"", target)

    replied = set()
    with (
        testbed.socket("provider", socket.AF_INET, socket.SOCK_RAW, socket.IPPROTO_TCP) as tap4,
        testbed.socket("provider", socket.AF_INET6, socket.SOCK_RAW, socket.IPPROTO_TCP) as tap6,
    ):
        netns.within(layout.netns("provider"), send)
        while ready := select.select([tap4, tap6], [], [], 1)[0]:
            packet, sender = ready[0].recvfrom(100)
            segment = packet[20:] if ready[0] is tap4 else packet  # only in IPv4, it has the IP header
            replied.add((sender[0], int.from_bytes(segment[:2])))
    entries = "\n".join(testbed.exec("node1", "conntrack", "-L", "-pudp", "-s", ip) for ip in (PROVIDER, PROVIDER6))
    return replied, {(ip, int(port)) for ip, port in re.findall(r"(?m)^.*? dst=(\S+) \S+ dport=(\d+)", entries)}


def wait_open(testbed: Testbed, targets: Iterable[Target]) -> None:
    for target in targets:
        testbed.wait(functools.partial(is_open, testbed, target), PATIENCE_S, f"{target} to be open")


@pytest.mark.threat("UPLINK-1", "UPLINK-2", "UPLINK-4")
def test_uplink_reaches_only_what_is_listed(product: Product, mode: str) -> None:
    testbed, own = product.testbed, layout.address("node1")
    private = {(SERVICE_API, 443), (pod_address(testbed, "node1"), 8080), (POD6, 8080), (WEB, 8443)}
    private |= {(own, NODE_PORT), (own, 10250), (layout.address6("node1"), 22)}
    private |= {(ip, 80) for ip in testbed.get("-ndefault", "service/listed")["spec"]["clusterIPs"]}
    ports = (22, 81, NODE_PORT) if mode == "iptables" else (22, 81)
    private |= {(ip, port) for ip in (PUBLIC, PUBLIC6) for port in ports}
    with testbed.socket("web", socket.AF_INET6, socket.SOCK_STREAM) as listener:
        listener.bind(("::", 8443))
        listener.listen()
        for chain in ("before_dnat", "input", "forward"):
            testbed.exec("node1", "nft", f"flush chain inet gateway {chain}")
        wait_open(testbed, private | LISTED)  # so only the firewall stops the scans

    gateway.load_firewall("node1")
    assert scan(testbed, private | LISTED | LISTED_UDP) == (set(), set())
    for router in ROUTERS:
        gateway.load_firewall(router, examples=True)
    every_port = [(ip, port) for port in range(1, 65536) for ip in (PUBLIC, PUBLIC6)]
    assert scan(testbed, [*every_port, *private, (WEB6, 8443), (WEB6, 80)]) == (LISTED, LISTED_UDP)
    check_port_forward_survives_a_failover(product)
    wait_open(testbed, [(PUBLIC, 80)])


def check_port_forward_survives_a_failover(product: Product) -> None:
    """Connect to the LAN's server from the uplink, and with hairpin NAT. Then power off the owner."""
    testbed, pairs = product.testbed, []
    with contextlib.ExitStack() as stack:
        listener = stack.enter_context(testbed.socket("web", socket.AF_INET6, socket.SOCK_STREAM))
        listener.settimeout(10)
        listener.bind(("::", 8443))
        listener.listen()
        for machine, ip, port in (("provider", PUBLIC, 443), ("client", PUBLIC, 443), ("provider", WEB6, 8443)):
            near = stack.enter_context(testbed.socket(machine, family(ip), socket.SOCK_STREAM))
            near.settimeout(10)
            near.connect((ip, port))
            pairs.append((near, stack.enter_context(listener.accept()[0])))
        assert_stays_green(product)
        testbed.fault.power_off("node1")
        product.wait_owner(NAME, NAME, "node2")
        for near, far in pairs:
            far.settimeout(10)
            for sender, receiver in ((far, near), (near, far)):
                sender.sendall(b"hello")
                assert receiver.recv(5) == b"hello"
