"""Ask the LAN by ARP and neighbor discovery who has an address, and listen for replies.

A request without a sender address says "I want this address" (RFC 5227, RFC 4862 section 5.4), and a host that is
starting then gives the address up. So a request for another host's address has a sender that this node holds.
docs/platforms.md lists all requests. Replies are not authenticated, so they never stop a takeover.

This module has the sockets and the frame formats. Its users (`prober`, `neighborhood` and `gateway.next_hop`) decide
when to ask, and what a reply means. To ask for an address, they:

1. tell the interface's `NeighborListener` that they `want` replies about it,
2. choose a sender: one of the node's own addresses (`own_sender`), or a shared one that it serves (`shared_sender`),
3. send the request with `NeighborQuery.ask`, and later `receive` the replies from the listener.

`RequestListener` is for the opposite direction: it shows what other hosts are asking for.
"""

from __future__ import annotations

import concurrent.futures
import contextlib
import fcntl
import ipaddress
import socket
import struct
from collections.abc import Callable, Collection, Iterable, Iterator
from typing import NamedTuple

from vyos_agent.daemon.kernel.addresses.node_addresses import PERMANENT_S
from vyos_agent.daemon.kernel.routing.neighbors import Neighbor
from vyos_agent.daemon.kernel.rtnetlink import IpAddress, KernelAddress, Link
from vyos_agent.daemon.lan import announcer
from vyos_agent.daemon.process import realtime
from vyos_agent.netlink import socket_filter
from vyos_agent.netlink.socket_filter import JEQ, LD_B, LD_W
from vyos_api.agent.node_config import Address

NEIGHBOUR_SOLICITATION = 135
SOURCE_LINK_LAYER_ADDRESS = 1
"""Option type (RFC 4861 sections 4.3 and 4.6.1)."""
SOLICITED_NODE = ipaddress.IPv6Address("ff02::1:ff00:0")
"""Base of solicited-node addresses (RFC 4291 section 2.7.1); the target's low 24 bits are added."""
MULTICAST_MAC_PREFIX = b"\x33\x33"
"""The last four bytes of an IPv6 multicast address complete its MAC address (RFC 2464 section 7)."""
GROUP_BIT = 1
"""Set in the first byte of a broadcast or multicast MAC address."""

# Positions in an Ethernet frame, in bytes. NA is a neighbor advertisement; a solicitation has the same layout.
DESTINATION_MAC = slice(0, 6)
SOURCE_MAC = slice(6, 12)
ETHERNET = 14  # the end of the Ethernet header
ARP_OPERATION = ETHERNET + 7  # its low byte
ARP_SENDER_IP = ETHERNET + 14
IPV6_NEXT = ETHERNET + 6
IPV6_SOURCE = ETHERNET + 8
IPV6_DESTINATION = ETHERNET + 24
IPV6_BODY = ETHERNET + 40
NA_TARGET = IPV6_BODY + 8
NA_OPTIONS = IPV6_BODY + 24

MAC_OPTION = struct.Struct("!BB6s")
"""An option of neighbor discovery: its type, its length in units of 8 bytes, and a MAC address."""
KINDS = {4: announcer.ETH_P_ARP, 6: announcer.ETH_P_IPV6}
"""The EtherType of the replies for each IP version."""
HOST_PREFIX = 32
READS_MAX = 64
"""How many frames are read from a socket at a time, so that a flood cannot hold up the event loop."""
FILTERED_MAX = 256
"""Limit of addresses in the socket's filter. With more addresses, every reply is received."""
FRAME_BYTES = 256
"""How much of each frame is read."""
SO_RCVBUF_BYTES = 64 * 1024
NET_DEV = "/proc/thread-self/net/dev"
SIOCGIFHWADDR = 0x8927
"""The ioctl that reads an interface's MAC address (linux/sockios.h)."""
IFREQ_MAC = slice(18, 24)
"""The position of that address in the result, a struct ifreq."""
PACKET_OUTGOING = 4
"""Packet type of this host's own frames (linux/if_packet.h)."""

_closer = concurrent.futures.ThreadPoolExecutor(1, "listeners", realtime.use_worker_priority)
"""Closes sockets outside the event loop. Its thread starts with the first listener, and ends with the process."""


class NeighborReply(NamedTuple):
    """An ARP or NDP message in which a MAC address claims an IP address."""

    ip: IpAddress
    mac: bytes
    receiver: bytes
    """The frame's destination."""
    asker: IpAddress | None = None
    """The address to which an ARP reply or an advertisement is sent; None for an ARP request."""
    is_announcement: bool = False
    """Whether it is a gratuitous ARP request, or an advertisement to a multicast address."""


class Sender(NamedTuple):
    """The sender of a request. Neighbors may cache this pair."""

    ip: IpAddress
    mac: bytes


class NeighborListener:
    """Listens on one interface for ARP and NDP replies about a set of addresses. Opening it may raise OSError."""

    def __init__(self, link: Link) -> None:
        _closer.submit(_close, ())  # starts the thread now, because starting it later would block the event loop
        self.link = link
        self.has_backlog = False
        """Whether the last `receive` may have left replies."""
        self._sockets = {kind: _open(kind, link.index) for kind in KINDS.values()}
        self._wanted: frozenset[IpAddress] = frozenset()

    def filenos(self) -> list[int]:
        """The file descriptors to wait for."""
        return [sock.fileno() for sock in self._sockets.values()]

    def want(self, ips: Collection[IpAddress]) -> None:
        """Listen for these addresses only; the kernel drops other packets. After an OSError, close the listener."""
        before = self._wanted
        self._wanted = frozenset(ips)
        added_or_removed = before ^ self._wanted
        for kind in {KINDS[ip.version] for ip in added_or_removed}:
            socket_filter.attach(self._sockets[kind], _filter(kind, self._wanted))

    def receive(self) -> Iterator[NeighborReply]:
        """Return the replies that have arrived, without copies. Never blocks."""
        self.has_backlog = False
        for kind, sock in self._sockets.items():
            frames = list(_queued(sock))
            if len(frames) == READS_MAX:
                self.has_backlog = True
            for data in dict.fromkeys(frames):
                reply = _parse_arp(data) if kind == announcer.ETH_P_ARP else _parse_advertisement(data)
                if reply is not None and reply.ip in self._wanted:
                    yield reply

    def fits(self, link: Link | None) -> bool:
        """Return whether the sockets still match the interface. A change of carrier does not matter."""
        mine = self.link
        if link is None or (link.index, link.name, link.mac) != (mine.index, mine.name, mine.mac):
            return False
        return _is_bound(self._sockets[announcer.ETH_P_ARP])

    def close(self) -> None:
        """Close the sockets."""
        close_later(*self._sockets.values())


class RequestListener:
    """Queues the broadcast ARP requests and neighbor solicitations of one interface. Opening it may raise OSError."""

    def __init__(self, link: Link) -> None:
        self._arp = _open(announcer.ETH_P_ARP, link.index)
        self._ndp = _open(announcer.ETH_P_IPV6, link.index)
        socket_filter.attach(self._arp, socket_filter.program([(LD_B, ARP_OPERATION), (JEQ, announcer.ARP_REQUEST)]))
        socket_filter.attach(self._ndp, socket_filter.program(_icmpv6_checks(NEIGHBOUR_SOLICITATION)))

    @property
    def is_bound(self) -> bool:
        """False once the interface has been removed, even if it has returned with the same index."""
        return _is_bound(self._arp)

    def receive(self) -> Iterator[tuple[Neighbor, bytes]]:
        """Yield the sender and the packed target of the oldest requests. Never blocks."""
        for data in _queued(self._arp):
            if is_multicast(data[DESTINATION_MAC]) and len(data) >= ETHERNET + announcer.ARP.size:
                *_, mac, sender, _, target = announcer.ARP.unpack_from(data, ETHERNET)
                yield Neighbor(sender, mac), target
        for data in _queued(self._ndp):
            if is_multicast(data[DESTINATION_MAC]):
                sender = data[IPV6_SOURCE:IPV6_DESTINATION]
                target = data[NA_TARGET:NA_OPTIONS]
                yield Neighbor(sender, data[SOURCE_MAC]), target

    def close(self) -> None:
        """Close the sockets."""
        close_later(self._arp, self._ndp)


def is_multicast(mac: bytes) -> bool:
    """Return whether a MAC address is a multicast address, or the broadcast address."""
    return bool(mac[0] & GROUP_BIT)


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
        if packet_type != PACKET_OUTGOING:
            yield data


def close_later(*sockets: socket.socket) -> None:
    """Close packet sockets in a thread, because the kernel takes 8 to 15 ms for each (synchronize_net)."""
    _closer.submit(_close, sockets)


def _close(sockets: Iterable[socket.socket]) -> None:
    for sock in sockets:
        sock.close()


def request_frame(ip: IpAddress, link: Link, sender: Sender | None) -> bytes:
    """Build the frame that asks for an address. Without a sender, it is a probe of duplicate address detection."""
    source, mac = sender or Sender(unspecified(ip), link.mac)
    if isinstance(source, ipaddress.IPv4Address):
        body = announcer.arp(
            announcer.ARP_REQUEST, sender_mac=mac, sender_ip=source.packed, target_mac=bytes(6), target_ip=ip.packed
        )
        return announcer.BROADCAST + mac + struct.pack("!H", announcer.ETH_P_ARP) + body

    group = ipaddress.IPv6Address(int(SOLICITED_NODE) | (int(ip) & 0xFFFFFF))
    group_mac = MULTICAST_MAC_PREFIX + group.packed[-4:]
    body = struct.pack("!I16s", 0, ip.packed)
    if not source.is_unspecified:  # a probe must not have this option (RFC 4861 section 4.3)
        body += MAC_OPTION.pack(SOURCE_LINK_LAYER_ADDRESS, 1, mac)
    packet = announcer.icmpv6(NEIGHBOUR_SOLICITATION, body, source, group)
    return group_mac + mac + struct.pack("!H", announcer.ETH_P_IPV6) + packet


def unspecified(like: IpAddress) -> IpAddress:
    """Return 0.0.0.0 or ::, whichever has the IP version of `like`."""
    return ipaddress.IPv4Address(0) if like.version == 4 else ipaddress.IPv6Address(0)


def _parse_arp(data: bytes) -> NeighborReply | None:
    """Parse any ARP frame. A request counts too, because it shows who uses its sender address."""
    if len(data) < ETHERNET + announcer.ARP.size:
        return None
    *_, operation, mac, sender, _, target = announcer.ARP.unpack_from(data, ETHERNET)
    ip = ipaddress.IPv4Address(sender)
    if operation == announcer.ARP_REPLY:
        return NeighborReply(ip, mac, data[DESTINATION_MAC], asker=ipaddress.IPv4Address(target))
    return NeighborReply(ip, mac, data[DESTINATION_MAC], is_announcement=target == sender)


def _parse_advertisement(data: bytes) -> NeighborReply | None:
    """Parse a neighbor advertisement. Its MAC address is that of its first option, or else the frame's source."""
    if len(data) < NA_OPTIONS:
        return None
    ip = ipaddress.IPv6Address(data[NA_TARGET:NA_OPTIONS])
    mac = data[SOURCE_MAC]
    if len(data) >= NA_OPTIONS + MAC_OPTION.size:
        option_type, length, stated_mac = MAC_OPTION.unpack_from(data, NA_OPTIONS)
        if option_type == announcer.TARGET_LINK_LAYER_ADDRESS and length == 1:
            mac = stated_mac
    asker = ipaddress.IPv6Address(data[IPV6_DESTINATION:IPV6_BODY])
    return NeighborReply(ip, mac, data[DESTINATION_MAC], asker, is_announcement=asker.is_multicast)


def _open(kind: int, index: int) -> socket.socket:
    flags = socket.SOCK_RAW | socket.SOCK_NONBLOCK | socket.SOCK_CLOEXEC
    sock = socket.socket(socket.AF_PACKET, flags, 0)  # receives nothing until it is bound and has its filter
    try:
        socket_filter.attach(sock, socket_filter.NOTHING)
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, SO_RCVBUF_BYTES)
        sock.bind((socket.if_indextoname(index), kind))
    except OSError:
        sock.close()
        raise
    return sock


def _filter(kind: int, ips: Iterable[IpAddress]) -> bytes:
    """Build a socket filter for replies about these addresses. It compares only their last four bytes, because filters
    are limited to 20 KiB before Linux 6.7 (net.core.optmem_max)."""
    version = 4 if kind == announcer.ETH_P_ARP else 6
    ends = sorted({int.from_bytes(ip.packed[-4:], "big") for ip in ips if ip.version == version})
    if not ends:
        return socket_filter.NOTHING
    matches = [[(JEQ, end)] for end in ends] if len(ends) <= FILTERED_MAX else []
    if version == 4:
        return socket_filter.program([(LD_W, ARP_SENDER_IP)], matches)
    load_end_of_target = (LD_W, NA_OPTIONS - 4)
    return socket_filter.program([*_icmpv6_checks(announcer.NEIGHBOUR_ADVERTISEMENT), load_end_of_target], matches)


def _icmpv6_checks(message_type: int) -> list[socket_filter.Instruction]:
    """Return the filter checks for ICMPv6 messages of one type."""
    return [(LD_B, IPV6_NEXT), (JEQ, announcer.ICMPV6), (LD_B, IPV6_BODY), (JEQ, message_type)]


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
    with contextlib.suppress(OSError), socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sock, open(NET_DEV) as table:
        for line in table.readlines()[2:]:  # after two lines of headings
            name, _, _ = line.partition(":")
            with contextlib.suppress(OSError):
                ifreq = fcntl.ioctl(sock, SIOCGIFHWADDR, struct.pack("40s", name.strip().encode()))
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
        frame = request_frame(ip, link, sender)
        if to:
            frame = to + frame[DESTINATION_MAC.stop :]
        with contextlib.suppress(OSError):
            return self._sock.sendto(frame, (link.name, 0)) > 0
        return False

    def close(self) -> None:
        """Close the socket."""
        self._sock.close()
