"""Ask the LAN by ARP and neighbor discovery who has an address, and listen for replies.

A request without a sender address says "I want this address" (RFC 5227, RFC 4862 section 5.4), and a host that is
starting then gives the address up. So a request for another host's address has a sender that this node holds.
docs/platforms.md lists all requests. Replies are not authenticated, so they never stop a takeover.

This module has the sockets, and `packets` the formats. Its users (`prober`, `neighborhood` and `gateway.next_hop`)
decide when to ask, and what a reply means. To ask for an address, they:

1. tell the interface's `NeighborListener` that they `want` replies about it,
2. choose a sender: one of the node's own addresses (`own_sender`), or a shared one that it serves (`shared_sender`),
3. send the request with `NeighborQuery.ask`, and later `receive` the replies from the listener.

`RequestListener` is for the opposite direction: it shows what other hosts are asking for.

**Forwarded packets must not pay for these sockets.** The kernel passes a frame on in this order:

    1. to the *taps*: the packet sockets for all protocols, such as that of tcpdump
    2. to a macvlan, if the frame has its MAC address
    3. to the IP stack, and to the packet sockets for the frame's protocol
    4. through the firewall to local sockets, unless the packet is forwarded

A packet socket for ARP (step 3) costs IP packets nothing, so each listener has one. But one for IPv6 would make the
kernel copy every forwarded IPv6 packet. So a listener has an `ExtraSocket` instead, which its user chooses.
"""

from __future__ import annotations

import contextlib
import enum
import fcntl
import ipaddress
import os
import socket
import struct
from collections.abc import Callable, Collection, Iterable, Iterator
from pathlib import Path

from vyos_agent.daemon.kernel.addresses.node_addresses import PERMANENT_S
from vyos_agent.daemon.kernel.routing.neighbors import Neighbor
from vyos_agent.daemon.kernel.rtnetlink import IpAddress, KernelAddress, Link
from vyos_agent.daemon.lan import announcer, packets, socket_closer
from vyos_agent.daemon.lan.packets import NeighborReply, Sender
from vyos_agent.netlink import socket_filter
from vyos_agent.netlink.socket_filter import INTERFACE_INDEX, JEQ, JNE, LD_B, LD_W, PACKET_TYPE
from vyos_api.agent.node_config import Address

PACKET_INFO = struct.Struct("16s4x")
"""A struct in6_pktinfo, which begins with a packet's destination."""
NOT_ROUTED = ((LD_B, socket_filter.IP_HEADER + 7), (JEQ, packets.HOP_LIMIT))
"""The filter check of the hop limit, which only a sender on the LAN can pass (RFC 4861 section 7.1)."""
ETH_P_ALL = 3
"""The protocol of a tap (linux/if_ether.h)."""
HOST_PREFIX = 32
READS_MAX = 64
"""How many frames are read from a socket at a time, so that a flood cannot hold up the event loop."""
FILTERED_MAX = 256
"""Limit of addresses in the socket's filter. With more addresses, every reply is received."""
FRAME_BYTES = 256
"""How much of each frame is read."""
SO_RCVBUF_BYTES = 64 * 1024
NET_DEV = Path("/proc/thread-self/net/dev")
SIOCGIFHWADDR = 0x8927
"""The ioctl that reads an interface's MAC address (linux/sockios.h)."""
IFREQ_MAC = slice(18, 24)
"""The position of that address in the result, a struct ifreq."""
SOL_PACKET = 263
PACKET_IGNORE_OUTGOING = 23
"""Without this socket option, the kernel copies every outgoing packet for a tap (linux/if_packet.h)."""


class ExtraSocket(enum.Enum):
    """What a listener reads besides its socket for ARP."""

    NONE = enum.auto()
    ICMPV6 = enum.auto()
    """Costs forwarded packets nothing, but gets only the advertisements that this node's firewall accepts."""
    TAP = enum.auto()
    """Misses nothing, but its filter runs for each incoming packet. It also gets the ARP replies to a virtual MAC,
    which on a VLAN or a bond go to the macvlan without reaching the socket for ARP."""


class NeighborListener:
    """Listens on one interface for ARP and NDP replies about a set of addresses. Opening it may raise OSError."""

    def __init__(self, link: Link) -> None:
        socket_closer.start()
        self.link = link
        self.has_backlog = False
        """Whether the last `receive` may have left replies."""
        self.extra = ExtraSocket.NONE
        self._arp = _open(packets.ETH_P_ARP, link.index)
        self._extra_socket: socket.socket | None = None
        self._wanted: frozenset[IpAddress] = frozenset()

    def filenos(self) -> list[int]:
        """The file descriptors to wait for. `use` changes them."""
        return [sock.fileno() for sock in (self._arp, self._extra_socket) if sock is not None]

    def use(self, extra: ExtraSocket) -> None:
        """Replace the extra socket. Raises OSError."""
        if self._extra_socket is not None:
            socket_closer.close_later(self._extra_socket)
        self._extra_socket = None
        self.extra = ExtraSocket.NONE

        if extra is ExtraSocket.TAP:
            self._extra_socket = _open(ETH_P_ALL, self.link.index)
        elif extra is ExtraSocket.ICMPV6:
            self._extra_socket = _open_icmpv6(self.link)
        self.extra = extra
        self._filter_extra_socket()

    def want(self, ips: Collection[IpAddress]) -> None:
        """Listen for these addresses only; the kernel drops other packets. After an OSError, close the listener."""
        wanted = frozenset(ips)
        if wanted != self._wanted:
            self._wanted = wanted
            _filter_arp(
                self._arp, self.link, _filter([(LD_W, packets.ARP_SENDER_IP)], self._of_version(4), FILTERED_MAX)
            )
            self._filter_extra_socket()

    def receive(self) -> Iterator[NeighborReply]:
        """Return the replies that have arrived, without copies. Never blocks."""
        frames = list(_queued(self._arp))
        messages = []
        if self._extra_socket is not None:
            if self.extra is ExtraSocket.TAP:
                frames += _queued(self._extra_socket)
            else:
                messages = list(_queued_icmpv6(self._extra_socket))
        self.has_backlog = len(frames) + len(messages) >= READS_MAX

        replies = [packets.parse_frame(frame) for frame in dict.fromkeys(frames)]
        replies += (
            packets.parse_icmpv6(message, destination, self.link) for message, destination in dict.fromkeys(messages)
        )
        return (reply for reply in replies if reply is not None and reply.ip in self._wanted)

    def fits(self, link: Link | None) -> bool:
        """Return whether the sockets still match the interface. A change of carrier does not matter."""
        mine = self.link
        if link is None or (link.index, link.name, link.mac) != (mine.index, mine.name, mine.mac):
            return False
        return _is_bound(self._arp)

    def close(self) -> None:
        """Close the sockets."""
        self.use(ExtraSocket.NONE)
        socket_closer.close_later(self._arp)

    def _of_version(self, version: int) -> list[IpAddress]:
        return [ip for ip in self._wanted if ip.version == version]

    def _filter_extra_socket(self) -> None:
        if self._extra_socket is None:
            return
        if self.extra is ExtraSocket.TAP:
            program = _tap_filter(self._of_version(4), self._of_version(6))
        else:  # this socket gets no headers before that of ICMPv6
            load_end_of_target = (LD_W, packets.ADVERTISEMENT.size - 4)
            checks = [(LD_B, 0), (JEQ, packets.NEIGHBOUR_ADVERTISEMENT), *NOT_ROUTED, load_end_of_target]
            program = _filter(checks, self._of_version(6), FILTERED_MAX)
        socket_filter.attach(self._extra_socket, program)


class RequestListener:
    """Queues the broadcast ARP requests and neighbor solicitations of one interface. Opening it may raise OSError."""

    def __init__(self, link: Link) -> None:
        self._arp = _open(packets.ETH_P_ARP, link.index)
        self._tap = _open(ETH_P_ALL, link.index)
        _filter_arp(self._arp, link, socket_filter.program([(LD_B, packets.ARP_OPERATION), (JEQ, packets.ARP_REQUEST)]))
        solicitations = socket_filter.program(_icmpv6_checks(packets.NEIGHBOUR_SOLICITATION))
        socket_filter.attach(self._tap, socket_filter.by_ether_type({packets.ETH_P_IPV6: solicitations}))

    @property
    def is_bound(self) -> bool:
        """False once the interface has been removed, even if it has returned with the same index."""
        return _is_bound(self._arp)

    def filenos(self) -> list[int]:
        """The file descriptors to wait for."""
        return [self._arp.fileno(), self._tap.fileno()]

    def receive(self) -> Iterator[tuple[Neighbor, bytes]]:
        """Yield the sender and the packed target of the oldest requests. Never blocks."""
        for data in _queued(self._arp):
            if packets.is_multicast(data[packets.DESTINATION_MAC]) and len(data) >= packets.ETHERNET + packets.ARP.size:
                *_, mac, sender, _, target = packets.ARP.unpack_from(data, packets.ETHERNET)
                yield Neighbor(sender, mac), target
        for data in _queued(self._tap):
            if packets.is_multicast(data[packets.DESTINATION_MAC]):
                sender = data[packets.IPV6_SOURCE : packets.IPV6_DESTINATION]
                target = data[packets.NA_TARGET : packets.NA_OPTIONS]
                yield Neighbor(sender, data[packets.SOURCE_MAC]), target

    def close(self) -> None:
        """Close the sockets."""
        socket_closer.close_later(self._arp, self._tap)


def _is_bound(sock: socket.socket) -> bool:
    # The kernel unbinds a socket when its interface is removed, even if it returns with the same index.
    interface, *_ = sock.getsockname()
    return bool(interface)


def _queued(sock: socket.socket) -> Iterator[bytes]:
    """Yield up to READS_MAX frames that other hosts have sent."""
    for _ in range(READS_MAX):
        try:
            data, (_, _, packet_type, _, _) = sock.recvfrom(FRAME_BYTES)
        except OSError:
            return
        if packet_type != socket.PACKET_OUTGOING:
            yield data


def _queued_icmpv6(sock: socket.socket) -> Iterator[tuple[bytes, bytes]]:
    """Yield up to READS_MAX messages, each with its packed destination."""
    for _ in range(READS_MAX):
        try:
            message, ancillary, _, _ = sock.recvmsg(FRAME_BYTES, socket.CMSG_SPACE(PACKET_INFO.size))
        except OSError:
            return
        for _, _, packet_info in ancillary:
            (destination,) = PACKET_INFO.unpack(packet_info)
            yield message, destination


def _open_icmpv6(link: Link) -> socket.socket:
    sock = socket.socket(socket.AF_INET6, socket.SOCK_RAW | socket.SOCK_NONBLOCK, socket.IPPROTO_ICMPV6)
    try:
        socket_filter.attach(sock, socket_filter.NOTHING)
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, SO_RCVBUF_BYTES)
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, os.fsencode(link.name))
        sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_RECVPKTINFO, 1)
        list(_queued_icmpv6(sock))  # discard what has arrived from any interface before the filter
    except OSError:
        sock.close()
        raise
    return sock


def _open(protocol: int, index: int) -> socket.socket:
    flags = socket.SOCK_RAW | socket.SOCK_NONBLOCK | socket.SOCK_CLOEXEC
    sock = socket.socket(socket.AF_PACKET, flags, 0)  # receives nothing until it is bound and has its filter
    try:
        socket_filter.attach(sock, socket_filter.NOTHING)
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, SO_RCVBUF_BYTES)
        with contextlib.suppress(OSError):  # Linux before 4.20 lacks the option, so `_queued` checks, too
            sock.setsockopt(SOL_PACKET, PACKET_IGNORE_OUTGOING, 1)
        sock.bind((socket.if_indextoname(index), protocol))
    except OSError:
        sock.close()
        raise
    return sock


def _filter_arp(sock: socket.socket, link: Link, program: bytes) -> None:
    """Attach a program to a socket for ARP. Frames of other VLANs, whose tag is gone by then, are dropped first."""
    # If eth0.7 does not exist, the kernel marks the frames of VLAN 7 as addressed to another host.
    of_unknown_vlan = [(LD_W, PACKET_TYPE), (JEQ, socket.PACKET_OTHERHOST)]
    # A socket on eth0 also gets the frames of eth0.7 and of macvlans. The latter are unicast to another MAC address.
    of_upper_device = [(LD_W, INTERFACE_INDEX), (JNE, link.index)]
    vlan_broadcast = [*of_upper_device, (LD_W, PACKET_TYPE), (JNE, socket.PACKET_HOST)]
    vlan_unicast = [*of_upper_device, (LD_W, packets.DESTINATION_MAC.stop - 4), (JEQ, int.from_bytes(link.mac[-4:]))]
    socket_filter.attach(sock, socket_filter.all_except(of_unknown_vlan, vlan_broadcast, vlan_unicast, then=program))


def _tap_filter(ipv4: Collection[IpAddress], ipv6: Collection[IpAddress]) -> bytes:
    """Build the filter for advertisements about `ipv6`, and for ARP from `ipv4` to other MAC addresses."""
    load_end_of_target = (LD_W, packets.NA_OPTIONS - 4)
    advertisements = [*_icmpv6_checks(packets.NEIGHBOUR_ADVERTISEMENT), load_end_of_target]
    to_other_mac = [(LD_W, PACKET_TYPE), (JEQ, socket.PACKET_OTHERHOST), (LD_W, packets.ARP_SENDER_IP)]
    programs = {
        packets.ETH_P_IPV6: _filter(advertisements, ipv6, FILTERED_MAX),
        packets.ETH_P_ARP: _filter(to_other_mac, ipv4, FILTERED_MAX - len(ipv6)),
    }
    return socket_filter.by_ether_type(programs)


def _filter(checks: list[socket_filter.Instruction], ips: Iterable[IpAddress], room: int) -> bytes:
    """Build a filter that runs `checks`, and compares the last value that they load with the ends of `ips`.

    Filters are limited to 20 KiB before Linux 6.7 (net.core.optmem_max). So only the last four bytes of each address
    are compared, and none if there are more than `room` addresses.
    """
    ends = sorted({int.from_bytes(ip.packed[-4:], "big") for ip in ips})
    if not ends:
        return socket_filter.NOTHING
    matches = [[(JEQ, end)] for end in ends] if len(ends) <= room else []
    return socket_filter.program(checks, matches)


def _icmpv6_checks(message_type: int) -> list[socket_filter.Instruction]:
    """Return the filter checks for neighbor discovery messages of one type."""
    return [
        (LD_B, packets.IPV6_NEXT),
        (JEQ, packets.ICMPV6),
        (LD_B, packets.IPV6_BODY),
        (JEQ, message_type),
        *NOT_ROUTED,
    ]


def own_sender(
    target: IpAddress, link: Link, addresses: Iterable[KernelAddress], *, any_subnet: bool = False
) -> Sender | None:
    """Return one of this node's own `addresses` from which to ask for `target`, or None if the interface has none.

    For IPv6, it is link-local. For IPv4, it is in the target's subnet, because routers ignore other senders.
    With `any_subnet`, an address in another subnet is the fallback.
    """
    on_link = (entry for entry in addresses if entry.index == link.index and entry.ip.version == target.version)
    # Kernels before 5.18 do not mark shared addresses, but their lifetimes are short.
    own = [entry for entry in on_link if entry.left_s > PERMANENT_S]
    if target.version == 6:
        usable = [entry for entry in own if entry.ip.is_link_local and not entry.tentative]
    else:
        usable = [entry for entry in own if target in entry.network]
        if not usable and any_subnet:
            usable = own
    return Sender(usable[0].ip, link.mac) if usable else None


def is_routed(shared: Address, link: Link, addresses: Iterable[KernelAddress]) -> bool:
    """Return whether no other member can be a neighbor for a shared address, so that ARP and NDP cannot reach it.

    That is so without Ethernet, and at a hosting provider that gives each server only a /32 behind its router.
    `addresses` are this node's own.
    """
    if not (link.on_ethernet and link.uses_arp):
        return True
    ip = ipaddress.ip_address(shared.ip)
    on_link = [entry for entry in addresses if entry.index == link.index]
    is_in_own_subnet = any(ip != entry.ip and ip in entry.network for entry in on_link)
    if is_in_own_subnet:
        return False
    own_prefixes = {entry.prefix for entry in on_link if entry.ip.version == 4}
    brings_ipv4_subnet = shared.version == 4 and shared.prefix != HOST_PREFIX
    return own_prefixes == {HOST_PREFIX} and not brings_ipv4_subnet


def shared_sender(
    target: IpAddress, link: Link, served: Iterable[Address], link_named: Callable[[str | None], Link | None]
) -> Sender | None:
    """Return one of the `served` shared addresses on an interface, if possible in the subnet of `target`."""
    usable = [shared for shared in served if shared.version == target.version and link_named(shared.interface) == link]
    if not usable:
        return None
    nearest = max(usable, key=lambda shared: target in ipaddress.ip_interface((shared.ip, shared.prefix)).network)
    macvlan = link_named(nearest.device) if nearest.mac else None
    return Sender(ipaddress.ip_address(nearest.ip), macvlan.mac if macvlan and macvlan.up else link.mac)


def own_macs() -> frozenset[bytes]:
    """Return the MACs of all interfaces of this node, read without the kernel's RTNL lock.

    A node with two interfaces on one LAN replies on both for all its addresses (arp_ignore), which is no conflict.
    """
    macs: set[bytes] = set()
    with contextlib.suppress(OSError), socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sock:
        for line in NET_DEV.read_bytes().splitlines()[2:]:  # after two lines of headings
            name, _, _ = line.partition(b":")  # a name need not be UTF-8
            with contextlib.suppress(OSError):
                ifreq = fcntl.ioctl(sock, SIOCGIFHWADDR, struct.pack("40s", name.strip()))
                macs.add(ifreq[IFREQ_MAC])
    return frozenset(macs)


class NeighborQuery:
    """Sends requests on all interfaces through one packet socket."""

    def __init__(self) -> None:
        self._sock = announcer.sending_socket()

    def ask(self, ip: IpAddress, link: Link, sender: Sender | None, *, to: bytes | None = None) -> bool:
        """Send one ARP request or neighbor solicitation for an address. Returns whether it was sent.

        Without a `sender`, the request claims the address. With `to`, it is unicast to that MAC address.
        """
        if not link.on_ethernet:
            return False
        frame = packets.request_frame(ip, link, sender)
        if to:
            frame = to + frame[packets.DESTINATION_MAC.stop :]
        with contextlib.suppress(OSError):
            return self._sock.sendto(frame, (link.name, 0)) > 0
        return False

    def close(self) -> None:
        """Close the socket."""
        self._sock.close()
