"""Announce addresses on the LAN by gratuitous ARP requests and replies, and unsolicited neighbor advertisements.

The frames are built here and sent through a packet socket, so that they are sent even while the kernel still checks a
new address. The core decides when to announce.
"""

from __future__ import annotations

import dataclasses
import errno
import ipaddress
import logging
import socket
import struct
from collections.abc import Callable

from vyos_agent.daemon.kernel.rtnetlink import ARPHRD_ETHER, Link, ip_address, packed
from vyos_agent.daemon.lan.checksum import checksum
from vyos_agent.daemon.lan.port_budget import PortBudget, Waiting
from vyos_agent.guardian.process import CONTROL_PRIORITY
from vyos_agent.netlink import socket_buffers
from vyos_api.agent.node_config import Address, Macvlan

logger = logging.getLogger(__name__)

ETH_P_IP = 0x0800
ETH_P_ARP = 0x0806
ETH_P_RARP = 0x8035
ETH_P_IPV6 = 0x86DD
BROADCAST = b"\xff" * 6
ARP = struct.Struct("!HHBBH6s4s6s4s")
"""An ARP packet (RFC 826): hardware and protocol types, their lengths, operation, sender and target."""
ARP_REQUEST = 1
ARP_REPLY = 2
RARP_REQUEST = 3
ALL_NODES = ipaddress.IPv6Address("ff02::1")
ALL_NODES_MAC = b"\x33\x33\x00\x00\x00\x01"
"""Ethernet address of all IPv6 nodes (RFC 2464 section 7)."""
ICMPV6 = 58
NEIGHBOUR_ADVERTISEMENT = 136
NA_ROUTER = 0x80000000
NA_OVERRIDE = 0x20000000
"""Flags of an advertisement (RFC 4861 section 4.4). The solicited flag is not set (section 7.2.6)."""
TARGET_LINK_LAYER_ADDRESS = 2
HOP_LIMIT = 255
"""Receivers drop packets with any other hop limit (RFC 4861 section 7.1.2)."""
FORWARDING = "/proc/sys/net/ipv6/conf/{}/forwarding"
BURST_BYTES = 1 << 20
"""The send buffer. It holds two frames for each address of a cluster while a slow port sends them."""


def sending_socket() -> socket.socket:
    """Open a packet socket that sends on any interface, and never receives. Raises OSError."""
    sock = socket.socket(socket.AF_PACKET, socket.SOCK_RAW | socket.SOCK_NONBLOCK, 0)
    socket_buffers.set_size(sock, socket_buffers.SEND, BURST_BYTES)
    return sock


class Announcer:
    """Announces on all interfaces through one packet socket."""

    def __init__(self, link_named: Callable[[str | None], Link | None]) -> None:
        self._link_named = link_named
        self._sock = sending_socket()
        self._sock.setsockopt(socket.SOL_SOCKET, socket.SO_PRIORITY, CONTROL_PRIORITY)
        self._logged: dict[str, int | None] = {}
        """The error that was logged for each interface."""
        self.budget = PortBudget()

    def close(self) -> None:
        """Close the socket."""
        self.budget.close()
        self._sock.close()

    def announce(self, address: Address, *, with_reply: bool = True) -> bool:
        """Announce an address once, unless its interface is down. Returns whether a frame was sent."""
        link = self._link_named(address.interface)
        virtual = address.macvlan
        if link is None or not link.on_ethernet:
            return False
        source = link
        if virtual:
            source = dataclasses.replace(link, name=virtual.name, mac=packed(virtual.mac))

        sent = False
        for frame in frames(address.ip, source, with_reply=with_reply):
            if self._send(link, frame):
                sent = True
            self.budget.record(link.index)
        return sent

    def within_budget(self, address: Address, announce: Callable[[], object]) -> None:
        """Call `announce` when the physical ports of an address have room for its announcement."""
        if (link := self._link_named(address.interface)) is not None and link.on_ethernet:
            self.budget.enqueue(address, Waiting(link.index, len(frames(address.ip, link)), announce))

    def announce_to(self, address: Address, mac: bytes, is_wanted: Callable[[], bool]) -> None:
        """Send one announcement to `mac`, from the real MAC address, if `is_wanted()` when the ports have room."""

        def send() -> None:
            link = self._link_named(address.interface)
            if link is not None and link.on_ethernet and is_wanted():
                (frame,) = frames(address.ip, link, with_reply=False)
                self._send(link, mac + frame[len(mac) :])
                self.budget.record(link.index)

        if (link := self._link_named(address.interface)) is not None:
            self.budget.enqueue((address, mac), Waiting(link.index, 1, send))

    def teach_switches(self, macvlan: Macvlan) -> None:
        """Broadcast a reverse ARP frame from a virtual MAC, as QEMU does. Switches learn the MAC; hosts ignore it."""
        link = self._link_named(macvlan.interface)
        mac = packed(macvlan.mac)
        if link is not None and link.on_ethernet:
            body = arp(RARP_REQUEST, sender_mac=mac, sender_ip=bytes(4), target_mac=mac, target_ip=bytes(4))
            self._send(link, BROADCAST + mac + struct.pack("!H", ETH_P_RARP) + body)

    def _send(self, link: Link, frame: bytes) -> bool:
        try:
            self._sock.sendto(frame, (link.name, 0))
        except OSError as error:
            if self._logged.get(link.name) != error.errno:
                self._logged[link.name] = error.errno
                name = errno.errorcode.get(error.errno or 0, "EIO")
                logger.warning("%s: cannot send announcements: %s (logged once)", link.name, name)
            return False
        if self._logged.get(link.name, errno.EAGAIN) != errno.EAGAIN:  # a slow port accepts a frame now and then
            del self._logged[link.name]
            logger.info("%s: announcements are sent again", link.name)
        return True


def frames(address: str, link: Link, *, with_reply: bool = True) -> tuple[bytes, ...]:
    """Return the Ethernet frames that announce an address."""
    ip = ip_address(address)
    if isinstance(ip, ipaddress.IPv4Address):
        # Some neighbors accept only requests, others only replies (RFC 5227 section 3).
        request = gratuitous(ip, link.mac, ARP_REQUEST)
        return (request, gratuitous(ip, link.mac, ARP_REPLY)) if with_reply else (request,)
    return (advertisement(ip, link.mac, router=_forwards_ipv6(link.name)),)


def arp(operation: int, *, sender_mac: bytes, sender_ip: bytes, target_mac: bytes, target_ip: bytes) -> bytes:
    """Build an ARP packet for IPv4 over Ethernet, without the Ethernet header. All addresses are packed."""
    mac_bytes = 6
    ip_bytes = 4
    return ARP.pack(
        ARPHRD_ETHER, ETH_P_IP, mac_bytes, ip_bytes, operation, sender_mac, sender_ip, target_mac, target_ip
    )


def gratuitous(ip: ipaddress.IPv4Address, mac: bytes, operation: int) -> bytes:
    """Build an ARP frame with the same address as sender and target."""
    target_mac = bytes(6) if operation == ARP_REQUEST else mac
    body = arp(operation, sender_mac=mac, sender_ip=ip.packed, target_mac=target_mac, target_ip=ip.packed)
    return BROADCAST + mac + struct.pack("!H", ETH_P_ARP) + body


def advertisement(ip: ipaddress.IPv6Address, mac: bytes, *, router: bool) -> bytes:
    """Build an unsolicited neighbor advertisement to all nodes that overrides their caches."""
    flags = NA_OVERRIDE | (NA_ROUTER if router else 0)
    option = struct.pack("!BB6s", TARGET_LINK_LAYER_ADDRESS, 1, mac)  # the length is in units of 8 bytes
    packet = icmpv6(NEIGHBOUR_ADVERTISEMENT, struct.pack("!I16s", flags, ip.packed) + option, ip, ALL_NODES)
    return ALL_NODES_MAC + mac + struct.pack("!H", ETH_P_IPV6) + packet


def icmpv6(kind: int, tail: bytes, source: ipaddress.IPv6Address, target: ipaddress.IPv6Address) -> bytes:
    """Build an IPv6 packet of neighbor discovery; `tail` follows type, code and checksum."""
    head = struct.pack("!BB", kind, 0)
    without_checksum = head + bytes(2) + tail
    length = len(without_checksum)
    pseudo_header = source.packed + target.packed + struct.pack("!I3xB", length, ICMPV6)  # RFC 8200 section 8.1
    icmp = head + struct.pack("!H", checksum(pseudo_header + without_checksum)) + tail

    version = 6 << 28  # the traffic class and the flow label are 0
    return struct.pack("!IHBB16s16s", version, length, ICMPV6, HOP_LIMIT, source.packed, target.packed) + icmp


def _forwards_ipv6(interface: str) -> bool:
    """Return whether the interface forwards IPv6. With a wrong router flag, hosts would drop their default routes."""
    # This does not block the event loop. The value is in memory, and the kernel takes the RTNL lock only to write it
    # (addrconf_sysctl_forward in net/ipv6/addrconf.c).
    try:
        with open(FORWARDING.format(interface), "rb", buffering=0) as setting:
            return setting.read(2) != b"0\n"
    except OSError:
        return False
