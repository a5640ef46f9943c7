"""Ask the LAN by ARP and neighbor discovery who has an address, and listen for replies.

A request without a sender address says "I want this address" (RFC 5227, RFC 4862 section 5.4), and a host that is
starting then gives the address up. So a request for another host's address has a sender that this node holds.
docs/platforms.md lists all requests. Replies are not authenticated, so they never stop a takeover.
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
from vyos_agent.daemon.kernel.rtnetlink import ARPHRD_ETHER, IpAddress, KernelAddress, Link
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
ETHERNET = 14
GROUP_BIT = 1
"""Set in the first byte of a broadcast or multicast MAC address."""
ARP_OPERATION = ETHERNET + 7
ARP_SENDER_IP = ETHERNET + 14
IPV6_NEXT = ETHERNET + 6
IPV6_SOURCE = ETHERNET + 8
IPV6_DESTINATION = ETHERNET + 24
IPV6_BODY = ETHERNET + 40
NA_TARGET = IPV6_BODY + 8
NA_OPTIONS = IPV6_BODY + 24
KINDS = {4: announcer.ETH_P_ARP, 6: announcer.ETH_P_IPV6}
"""The EtherType of the replies for each IP version."""
HOST_PREFIX = 32
READS_MAX = 64
FILTERED_MAX = 256
"""Limit of addresses in the socket's filter. With more addresses, every reply is received."""
FRAME_BYTES = 256
SO_RCVBUF_BYTES = 64 * 1024
NET_DEV = "/proc/thread-self/net/dev"
SIOCGIFHWADDR, MAC_AT = 0x8927, 18
"""Request code from linux/sockios.h, and the address's offset in struct ifreq."""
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
        for kind in {KINDS[ip.version] for ip in before ^ self._wanted}:
            socket_filter.attach(self._sockets[kind], _filter(kind, self._wanted))

    def receive(self) -> Iterator[NeighborReply]:
        """Return the replies that have arrived, without copies. Never blocks."""
        self.has_backlog = False
        for kind, sock in self._sockets.items():
            frames = list(_queued(sock))
            self.has_backlog |= len(frames) == READS_MAX
            for data in dict.fromkeys(frames):
                reply = _arp(data) if kind == announcer.ETH_P_ARP else _na(data)
                if reply is not None and reply.ip in self._wanted:
                    yield reply

    def fits(self, link: Link | None) -> bool:
        """Return whether the sockets still match the interface. A change of carrier does not matter."""
        mine = self.link
        if link is None or (link.index, link.name, link.mac) != (mine.index, mine.name, mine.mac):
            return False
        # The kernel unbinds the sockets when their interface is removed, even if it returns with the same index.
        return bool(self._sockets[announcer.ETH_P_ARP].getsockname()[0])

    def close(self) -> None:
        """Close the sockets."""
        close_later(*self._sockets.values())


class RequestListener:
    """Queues the broadcast ARP requests and neighbor solicitations of one interface. Opening it may raise OSError."""

    def __init__(self, link: Link) -> None:
        self._arp, self._ndp = (_open(kind, link.index) for kind in KINDS.values())
        solicitations = [(LD_B, IPV6_NEXT), (JEQ, announcer.ICMPV6), (LD_B, IPV6_BODY), (JEQ, NEIGHBOUR_SOLICITATION)]
        socket_filter.attach(self._arp, socket_filter.program([(LD_B, ARP_OPERATION), (JEQ, announcer.ARP_REQUEST)]))
        socket_filter.attach(self._ndp, socket_filter.program(solicitations))

    @property
    def is_bound(self) -> bool:
        """False once the interface has been removed, even if it has returned with the same index."""
        return bool(self._arp.getsockname()[0])

    def receive(self) -> Iterator[tuple[Neighbor, bytes]]:
        """Yield the sender and the packed target of the oldest requests. Never blocks."""
        for data in _queued(self._arp):
            if data[0] & GROUP_BIT and len(data) >= ETHERNET + announcer.ARP.size:
                *_, mac, sender, _, target = announcer.ARP.unpack_from(data, ETHERNET)
                yield Neighbor(sender, mac), target
        for data in _queued(self._ndp):
            if data[0] & GROUP_BIT:
                yield Neighbor(data[IPV6_SOURCE:IPV6_DESTINATION], data[6:12]), data[NA_TARGET:NA_OPTIONS]

    def close(self) -> None:
        """Close the sockets."""
        close_later(self._arp, self._ndp)


def _queued(sock: socket.socket) -> Iterator[bytes]:
    """Yield up to READS_MAX frames that other hosts have sent."""
    for _ in range(READS_MAX):
        try:
            data, source = sock.recvfrom(FRAME_BYTES)
        except OSError:
            return
        if source[2] != PACKET_OUTGOING:
            yield data


def close_later(*sockets: socket.socket) -> None:
    """Close packet sockets in a thread, because the kernel takes 8 to 15 ms for each (synchronize_net)."""
    _closer.submit(_close, sockets)


def _close(sockets: Iterable[socket.socket]) -> None:
    for sock in sockets:
        sock.close()


def request_frame(ip: IpAddress, link: Link, sender: Sender | None) -> bytes:
    """Build the frame that asks for an address. Without a sender, it is a probe of duplicate address detection."""
    source, mac = sender or Sender(type(ip)(0), link.mac)
    if isinstance(source, ipaddress.IPv4Address):
        addresses = mac, source.packed, bytes(6), ip.packed
        body = announcer.ARP.pack(ARPHRD_ETHER, 0x0800, 6, 4, announcer.ARP_REQUEST, *addresses)
        return announcer.BROADCAST + mac + struct.pack("!H", announcer.ETH_P_ARP) + body
    target = ipaddress.IPv6Address(int(SOLICITED_NODE) | int(ip) & 0xFFFFFF)
    option = b"" if source.is_unspecified else struct.pack("!BB6s", SOURCE_LINK_LAYER_ADDRESS, 1, mac)
    packet = announcer.icmpv6(NEIGHBOUR_SOLICITATION, struct.pack("!I16s", 0, ip.packed) + option, source, target)
    return b"\x33\x33" + target.packed[-4:] + mac + struct.pack("!H", announcer.ETH_P_IPV6) + packet


def _arp(data: bytes) -> NeighborReply | None:
    if len(data) < ETHERNET + announcer.ARP.size:
        return None
    ip = ipaddress.IPv4Address(data[ARP_SENDER_IP : ARP_SENDER_IP + 4])
    *_, operation, mac, _, _, target = announcer.ARP.unpack_from(data, ETHERNET)
    asker = ipaddress.IPv4Address(target) if operation == announcer.ARP_REPLY else None
    return NeighborReply(ip, mac, data[:6], asker, is_announcement=asker is None and target == ip.packed)


def _na(data: bytes) -> NeighborReply | None:
    if len(data) < NA_OPTIONS:
        return None
    ip = ipaddress.IPv6Address(data[NA_TARGET:NA_OPTIONS])
    mac = data[6:12]
    option = data[NA_OPTIONS : NA_OPTIONS + 8]
    if len(option) == 8 and option[:2] == bytes([announcer.TARGET_LINK_LAYER_ADDRESS, 1]):
        mac = option[2:]
    asker = ipaddress.IPv6Address(data[IPV6_DESTINATION:IPV6_BODY])
    return NeighborReply(ip, mac, data[:6], asker, is_announcement=asker.is_multicast)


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
    checks = [(LD_B, IPV6_NEXT), (JEQ, announcer.ICMPV6), (LD_B, IPV6_BODY), (JEQ, announcer.NEIGHBOUR_ADVERTISEMENT)]
    return socket_filter.program([*checks, (LD_W, NA_OPTIONS - 4)], matches)


def own_sender(
    target: IpAddress, link: Link, addresses: Iterable[KernelAddress], *, any_subnet: bool = False
) -> Sender | None:
    """Return one of this node's own `addresses` from which to ask for `target`, or None if the interface has none.

    For IPv6, it is link-local. For IPv4, it is in the target's subnet, because routers ignore other senders.
    `any_subnet` only prefers that.
    """
    # Kernels before 5.18 do not mark shared addresses, but their lifetimes are short.
    own = [
        entry
        for entry in addresses
        if (entry.index, entry.ip.version) == (link.index, target.version) and entry.left_s > PERMANENT_S
    ]
    if target.version == 6:
        usable = [entry for entry in own if entry.ip.is_link_local and not entry.tentative]
    else:
        usable = [entry for entry in own if target in entry.network] or (own if any_subnet else [])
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
    if any(ip != entry.ip and ip in entry.network for entry in on_link):
        return False
    prefixes = {entry.prefix for entry in on_link if entry.ip.version == 4}
    return prefixes == {HOST_PREFIX} and (shared.version == 6 or shared.prefix == HOST_PREFIX)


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
        for line in table.readlines()[2:]:
            name = line.partition(":")[0].strip().encode()
            with contextlib.suppress(OSError):
                macs.add(fcntl.ioctl(sock, SIOCGIFHWADDR, struct.pack("40s", name))[MAC_AT : MAC_AT + 6])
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
        with contextlib.suppress(OSError):
            return self._sock.sendto(to + frame[6:] if to else frame, (link.name, 0)) > 0
        return False

    def close(self) -> None:
        """Close the socket."""
        self._sock.close()
