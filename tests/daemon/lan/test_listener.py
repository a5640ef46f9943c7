"""Which frames count as replies from the LAN, with a real kernel."""

from __future__ import annotations

import contextlib
import ipaddress
import os
from collections.abc import Iterator

import pytest

from testbed import netns, shell
from testbed.lan.waiting import wait
from testbed.netns import ip
from vyos_agent.daemon.kernel.rtnetlink import Kernel, Link
from vyos_agent.daemon.lan import announcer, packets
from vyos_agent.daemon.lan.listener import ExtraSocket, NeighborListener, RequestListener, own_macs
from vyos_agent.daemon.lan.packets import MAC_OPTION

pytestmark = [pytest.mark.netns, pytest.mark.usefixtures("own_netns")]

ROUTER = ipaddress.IPv6Address("fe80::1")
SHARED = ipaddress.IPv4Address("192.0.2.1")
VIRTUAL_MAC = bytes.fromhex("00005e000107")
ALL_NODES = ipaddress.IPv6Address("ff02::1")
ALL_NODES_MAC = bytes.fromhex("333300000001")
NEIGHBOR = bytes.fromhex("020000000001")
STRANGER = bytes.fromhex("020000000002")


@pytest.fixture
def link() -> Iterator[Link]:
    with netns.private(), contextlib.closing(Kernel()) as kernel:
        ip("link", "add", "eth0", "up", "type", "veth", "peer", "name", "switch")
        ip("link", "set", "switch", "up")
        wait(lambda: ip("-6", "address").count("fe80::") == 2, "IPv6 on both ends")
        eth0 = kernel.link("eth0")
        assert eth0 is not None
        yield eth0


def advertisement(mac: bytes, *, tag: str = "", hop_limit: int = 255) -> bytes:
    body = bytes(4) + ROUTER.packed + MAC_OPTION.pack(packets.TARGET_LINK_LAYER_ADDRESS, 1, mac)
    packet = bytearray(packets.icmpv6(packets.NEIGHBOUR_ADVERTISEMENT, body, ROUTER, ALL_NODES))
    packet[7] = hop_limit
    return ALL_NODES_MAC + mac + bytes.fromhex(tag) + packets.ETH_P_IPV6.to_bytes(2) + packet


@pytest.mark.parametrize("extra", [ExtraSocket.TAP, ExtraSocket.ICMPV6])
@pytest.mark.parametrize(
    ("frame", "counts"),
    [
        pytest.param(advertisement(STRANGER, hop_limit=254), False, id="routed"),
        pytest.param(advertisement(STRANGER, tag="81000007"), False, id="other VLAN"),
        pytest.param(advertisement(STRANGER, tag="8100c000"), True, id="only a priority"),
    ],
)
def test_only_advertisements_from_this_lan_count(link: Link, extra: ExtraSocket, frame: bytes, counts: bool) -> None:
    macs: list[bytes] = []
    with contextlib.closing(NeighborListener(link)) as listener, announcer.sending_socket() as sock:
        listener.use(extra)
        listener.want([ROUTER])
        sock.sendto(frame, ("switch", 0))
        sock.sendto(advertisement(NEIGHBOR), ("switch", 0))

        def has_last_frame() -> bool:
            macs.extend(reply.mac for reply in listener.receive())
            return NEIGHBOR in macs

        wait(has_last_frame, "the last frame")
    assert (STRANGER in macs) == counts


def arp_request(mac: bytes, *, to: bytes = packets.BROADCAST, tag: str = "") -> bytes:
    body = packets.arp(
        packets.ARP_REQUEST, sender_mac=mac, sender_ip=SHARED.packed, target_mac=bytes(6), target_ip=bytes(4)
    )
    return to + mac + bytes.fromhex(tag) + packets.ETH_P_ARP.to_bytes(2) + body


@pytest.mark.parametrize(
    ("tag", "receiver", "counts"),
    [
        pytest.param("81000007", "all", False, id="broadcast in a VLAN of this node"),
        pytest.param("81000007", "node", False, id="unicast in a VLAN of this node"),
        pytest.param("81000008", "all", False, id="broadcast in another VLAN"),
        pytest.param("81000008", "node", False, id="unicast in another VLAN"),
        pytest.param("8100c000", "all", True, id="only a priority"),
        pytest.param("", "node", True, id="untagged"),
        pytest.param("", "macvlan", True, id="to a virtual MAC"),
    ],
)
def test_only_arp_from_this_lan_counts(link: Link, tag: str, receiver: str, counts: bool) -> None:
    if tag == "81000007":
        try:
            ip("link", "add", "eth0.7", "up", "link", "eth0", "type", "vlan", "id", "7")
        except shell.TestbedError:
            pytest.skip("this kernel lacks the module 8021q")
    ip("link", "add", "virtual", "up", "link", "eth0", "address", VIRTUAL_MAC.hex(":"), "type", "macvlan")
    to = {"all": packets.BROADCAST, "node": link.mac, "macvlan": VIRTUAL_MAC}[receiver]
    users: list[bytes] = []
    with (
        contextlib.closing(NeighborListener(link)) as listener,
        contextlib.closing(RequestListener(link)) as requests,
        announcer.sending_socket() as sock,
    ):
        listener.want([SHARED])
        sock.sendto(arp_request(STRANGER, to=to, tag=tag), ("switch", 0))
        sock.sendto(arp_request(NEIGHBOR), ("switch", 0))

        def has_last_frame() -> bool:
            users.extend(reply.mac for reply in listener.receive())
            return NEIGHBOR in users

        wait(has_last_frame, "the last frame")
        askers = [neighbor.mac for neighbor, _ in requests.receive()]
    assert (STRANGER in users) == counts
    assert (STRANGER in askers) == (counts and receiver == "all")


def test_own_macs_with_a_name_that_is_not_utf8(link: Link) -> None:
    ip("link", "add", os.fsdecode(b"caf\xe9"), "address", STRANGER.hex(":"), "type", "bridge")
    assert {link.mac, STRANGER} <= own_macs()
