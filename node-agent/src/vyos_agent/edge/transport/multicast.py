"""Send and receive one cluster's multicast frames, with one socket per interface.

Clusters do not share sockets. Each socket has a kernel filter for the cluster's frames, so that a flood of frames for
one cluster neither wakes nor blocks another. Send errors are counted by name and are never fatal.
"""

from __future__ import annotations

import collections
import contextlib
import dataclasses
import errno
import functools
import logging
import socket
import struct
from collections.abc import Iterable, Mapping, Sequence

from vyos_agent.core.events import Datagram
from vyos_agent.core.model import LinkName, wire_id
from vyos_agent.edge import socket_filter
from vyos_agent.edge.transport import datagrams
from vyos_agent.edge.transport.endpoints import Endpoints
from vyos_agent.guardian.plan import PLANS_MAX, Ancillary, Destination, PreparedDatagram

logger = logging.getLogger(__name__)

SO_BINDTOIFINDEX = 62
IP_PKTINFO = 8
"""Missing in Python's socket module; from asm-generic/socket.h and linux/in.h."""
SENDER = slice(28, 32)
"""The sender's position in a frame (core/wire.py). It is not authenticated here, so it is used for reports only."""


def open_socket(endpoints: Endpoints, cluster_id: bytes, index: int) -> socket.socket:
    """Open a socket and join the group on one interface. Blocks, because joining takes the kernel's RTNL lock. Raises
    OSError."""
    v4 = endpoints.version == 4
    sock = socket.socket(socket.AF_INET if v4 else socket.AF_INET6, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)
    try:
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        sock.setsockopt(socket.SOL_SOCKET, SO_BINDTOIFINDEX, index)
        datagrams.prepare(sock)
        socket_filter.attach(sock, socket_filter.program([*datagrams.magic(), *datagrams.of_cluster(cluster_id)]))
        (_bind_v4 if v4 else _bind_v6)(sock, endpoints, index)
    except OSError:
        sock.close()
        raise
    return sock


class Multicast:
    """The open sockets of one cluster, by interface."""

    def __init__(self, endpoints: Endpoints) -> None:
        self.endpoints = endpoints
        self.errors: collections.Counter[str] = collections.Counter()
        """Datagrams that the kernel refused, by the error's name."""
        self._sockets: dict[str, tuple[int, socket.socket]] = {}
        self.failing: dict[str, str] = {}
        """The error's name, for each interface that refused the latest frame."""
        self._reader = datagrams.Reader(self._record_source)
        self._members: frozenset[bytes] = frozenset()
        self._sources: dict[tuple[LinkName, bytes], str] = {}

    def expect(self, members: Iterable[str]) -> None:
        """Set the members whose addresses `source` looks up."""
        self._members = frozenset(_sender(member) for member in members)

    def set_ttl(self, ttl: int) -> None:
        """Change the TTL of the frames."""
        if ttl != self.endpoints.ttl:
            self.endpoints = dataclasses.replace(self.endpoints, ttl=ttl)
            for _, sock in self._sockets.values():
                _set_ttl(sock, ttl)

    def attach(self, interface: str, index: int, sock: socket.socket) -> None:
        """Use this socket for an interface that has none."""
        assert interface not in self._sockets, interface
        self._sockets[interface] = (index, sock)
        self._reader.add(interface, sock)

    def detach(self, interface: str) -> socket.socket | None:
        """Stop using an interface's socket and return it. The caller closes it, as leaving a group takes the RTNL
        lock."""
        _, sock = self._sockets.pop(interface, (0, None))
        if sock is not None:
            self._reader.remove(sock)
        return sock

    def index(self, interface: str) -> int | None:
        """Return the index of the interface that the socket is bound to."""
        return self._sockets[interface][0] if interface in self._sockets else None

    def fileno(self, interface: str) -> int:
        """Return the socket's descriptor, or -1 if the interface has none."""
        return self._sockets[interface][1].fileno() if interface in self._sockets else -1

    def refusal(self, interface: str) -> str | None:
        """Return why the kernel refused the latest frame on an interface, or None if it did not."""
        return self.failing.get(interface)

    @property
    def interfaces(self) -> tuple[str, ...]:
        """The interfaces with an open socket."""
        return tuple(self._sockets)

    def send(self, frames: Mapping[LinkName, Sequence[bytes]]) -> bool:
        """Send a frame's parts on each interface. Returns whether at least one accepted all of them."""
        target, accepted = (self.endpoints.group, self.endpoints.port), False
        for link, parts in frames.items():
            accepted |= isinstance(link, str) and self._send(link, parts, target)
        return accepted

    def prepared(self, frames: Mapping[LinkName, Sequence[bytes]]) -> list[PreparedDatagram]:
        """Return the datagrams with which the guardian can send a frame's parts on each interface."""
        group, port, ttl = self.endpoints.group, self.endpoints.port, self.endpoints.ttl
        return [
            (*_envelope(group, port, ttl, index), data)
            for interface, (index, _) in self._sockets.items()
            for data in frames.get(interface, ())
        ]

    def _send(self, interface: str, parts: Sequence[bytes], target: tuple[str, int]) -> bool:
        try:
            if interface not in self._sockets:
                raise OSError(errno.ENODEV, "no socket")
            for data in parts:
                self._sockets[interface][1].sendto(data, target)
        except OSError as error:
            self._failed(interface, error)
            return False
        if self.failing.pop(interface, None):
            logger.info("%s: heartbeats are sent again", interface)
        return True

    def _failed(self, interface: str, error: OSError) -> None:
        name = errno.errorcode.get(error.errno or 0, "EIO")
        self.errors[name] += 1
        if self.failing.get(interface) != name:
            self.failing[interface] = name
            logger.warning("%s: cannot send heartbeats: %s (logged once per change)", interface, error.strerror)

    def drain(self, now: int) -> tuple[Datagram, ...]:
        """Return the queued frames of one turn, oldest first, with their time of arrival. Never blocks."""
        return self._reader.frames(now)

    def source(self, member: str, interface: str) -> str | None:
        """Return the address that a member's frames come from on an interface (not authenticated)."""
        address = self._sources.get((interface, _sender(member)))
        return None if address is None else address.partition("%")[0]

    def _record_source(self, link: LinkName, data: bytes, address: str) -> None:
        sender = data[SENDER]
        if sender in self._members:
            self._sources[link, sender] = address


@functools.lru_cache(PLANS_MAX)
def _envelope(group: str, port: int, ttl: int, index: int) -> tuple[int, int, Destination, Ancillary]:
    """Return a `Datagram` without its content."""
    if ":" not in group:
        place = (socket.IPPROTO_IP, IP_PKTINFO, struct.pack("=i8x", index))
        hops = (socket.IPPROTO_IP, socket.IP_TTL, struct.pack("=i", ttl))
        return int(socket.AF_INET), port, (group, port), (place, hops)
    place = (socket.IPPROTO_IPV6, socket.IPV6_PKTINFO, struct.pack("=16xi", index))
    hops = (socket.IPPROTO_IPV6, socket.IPV6_HOPLIMIT, struct.pack("=i", ttl))
    return int(socket.AF_INET6), port, (group, port, 0, index), (place, hops)


def _sender(member: str) -> bytes:
    return wire_id(member).to_bytes(4, "big")


def _set_ttl(sock: socket.socket, ttl: int) -> None:
    if sock.family == socket.AF_INET:
        sock.setsockopt(socket.IPPROTO_IP, socket.IP_MULTICAST_TTL, ttl)
    else:
        sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_MULTICAST_HOPS, ttl)


def _bind_v4(sock: socket.socket, endpoints: Endpoints, index: int) -> None:
    group = socket.inet_aton(endpoints.group)
    sock.setsockopt(socket.IPPROTO_IP, datagrams.IP_MULTICAST_ALL, 0)
    sock.setsockopt(socket.IPPROTO_IP, socket.IP_MULTICAST_IF, struct.pack("=4s4si", b"", b"", index))
    _set_ttl(sock, endpoints.ttl)
    sock.setsockopt(socket.IPPROTO_IP, socket.IP_MULTICAST_LOOP, 0)
    sock.bind((endpoints.group, endpoints.port))
    sock.setsockopt(socket.IPPROTO_IP, socket.IP_ADD_MEMBERSHIP, struct.pack("=4s4si", group, b"", index))


def _bind_v6(sock: socket.socket, endpoints: Endpoints, index: int) -> None:
    sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
    with contextlib.suppress(OSError):  # before Linux 4.20, groups that other processes joined are received, too
        sock.setsockopt(socket.IPPROTO_IPV6, datagrams.IPV6_MULTICAST_ALL, 0)
    sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_MULTICAST_IF, index)
    _set_ttl(sock, endpoints.ttl)
    sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_MULTICAST_LOOP, 0)
    sock.bind((endpoints.group, endpoints.port, 0, index))
    sock.setsockopt(
        socket.IPPROTO_IPV6,
        socket.IPV6_JOIN_GROUP,
        struct.pack("=16si", socket.inet_pton(socket.AF_INET6, endpoints.group), index),
    )
