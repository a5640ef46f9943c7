"""Announce addresses on the LAN by gratuitous ARP requests and replies, and unsolicited neighbor advertisements.

The frames go through a packet socket, so that they are sent even while the kernel still checks a new address.
The core decides when to announce.
"""

from __future__ import annotations

import dataclasses
import errno
import ipaddress
import logging
import socket
import struct
from collections.abc import Callable

from vyos_agent.daemon.kernel.rtnetlink import Link, ip_address, packed
from vyos_agent.daemon.lan import packets
from vyos_agent.daemon.lan.port_budget import PortBudget, Waiting
from vyos_agent.guardian.process import CONTROL_PRIORITY
from vyos_agent.netlink import socket_buffers
from vyos_api.agent.node_config import Address, Macvlan

logger = logging.getLogger(__name__)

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
            body = packets.arp(
                packets.RARP_REQUEST, sender_mac=mac, sender_ip=bytes(4), target_mac=mac, target_ip=bytes(4)
            )
            self._send(link, packets.BROADCAST + mac + struct.pack("!H", packets.ETH_P_RARP) + body)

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
        request = packets.gratuitous(ip, link.mac, packets.ARP_REQUEST)
        return (request, packets.gratuitous(ip, link.mac, packets.ARP_REPLY)) if with_reply else (request,)
    return (packets.advertisement(ip, link.mac, router=_forwards_ipv6(link.name)),)


def _forwards_ipv6(interface: str) -> bool:
    """Return whether the interface forwards IPv6. With a wrong router flag, hosts would drop their default routes."""
    # This does not block the event loop. The value is in memory, and the kernel takes the RTNL lock only to write it
    # (addrconf_sysctl_forward in net/ipv6/addrconf.c).
    try:
        with open(FORWARDING.format(interface), "rb", buffering=0) as setting:
            return setting.read(2) != b"0\n"
    except OSError:
        return False
