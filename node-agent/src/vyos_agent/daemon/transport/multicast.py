"""Send and receive one cluster's multicast frames, with one socket per interface.

Clusters do not share sockets. Each socket has a kernel filter for the cluster's frames, so that a flood of frames for
one cluster neither wakes nor blocks another. Send errors are counted by name and are never fatal.
"""

from __future__ import annotations

import collections
import contextlib
import errno
import logging
import select
import socket
import struct
from collections.abc import Callable, Mapping, Sequence
from typing import NamedTuple

from vyos_agent.core.events import Datagram
from vyos_agent.core.model import LinkName
from vyos_agent.daemon.transport import datagrams
from vyos_agent.daemon.transport.endpoints import Endpoints
from vyos_agent.guardian.plan import Ancillary, PreparedDatagram
from vyos_agent.netlink import socket_filter

logger = logging.getLogger(__name__)

SO_BINDTOIFINDEX = 62
"""Missing in Python's socket module; from asm-generic/socket.h."""
OpenSocket = Callable[[Endpoints, bytes, int], socket.socket]


def open_socket(endpoints: Endpoints, cluster_id: bytes, index: int) -> socket.socket:
    """Open a socket and join the multicast group on one interface. Blocks on the RTNL lock. Raises OSError."""
    v4 = endpoints.version == 4
    sock = socket.socket(socket.AF_INET if v4 else socket.AF_INET6, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)
    try:
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        sock.setsockopt(socket.SOL_SOCKET, SO_BINDTOIFINDEX, index)
        datagrams.prepare(sock)
        socket_filter.attach(sock, socket_filter.program([*datagrams.magic(), *datagrams.of_cluster(cluster_id)]))
        if v4:
            _bind_v4(sock, endpoints)
        else:
            _bind_v6(sock, endpoints, index)
        _set_membership(sock, endpoints.group, index, member=True)
    except OSError:
        sock.close()
        raise
    return sock


def join_again(sock: socket.socket, group: str, index: int) -> None:
    """Leave the group and join it again. Blocks. Errors are ignored, because the caller repeats this.

    The kernel can drop a membership without telling the socket, for example when the MTU is briefly too small.
    """
    for member in (False, True):
        with contextlib.suppress(OSError):
            _set_membership(sock, group, index, member=member)


class Attached(NamedTuple):
    """A socket, and the interface on which it has joined the group."""

    link_index: int
    sock: socket.socket


class Multicast:
    """The open sockets of one cluster, by interface."""

    def __init__(self, endpoints: Endpoints, poll: Callable[[], select.poll] = select.poll) -> None:
        self.endpoints = endpoints
        self.errors: collections.Counter[str] = collections.Counter()
        """The number of send errors, by errno name."""
        self._sockets: dict[str, Attached] = {}
        self._ancillary: dict[str, Ancillary] = {}
        """The interface, source address and TTL of the frames, for each socket that has a source."""
        self.failing: dict[str, str] = {}
        """The errno name for each interface on which the latest send failed."""
        self._reader = datagrams.DatagramReader(poll)

    def address(self, source_for: Callable[[str, int], str | None], ttl: int) -> None:
        """Set the TTL of the frames, and their source, which is `source_for(group, index)` on each interface."""
        if self.endpoints.version == 4:
            hop_limit = (socket.IPPROTO_IP, socket.IP_TTL, struct.pack("=i", ttl))
        else:
            hop_limit = (socket.IPPROTO_IPV6, socket.IPV6_HOPLIMIT, struct.pack("=i", ttl))

        self._ancillary = {}
        for interface, (index, _) in self._sockets.items():
            source = source_for(self.endpoints.group, index)
            if source is not None:
                self._ancillary[interface] = (datagrams.packet_info(source, index), hop_limit)

    def attach(self, interface: str, index: int, sock: socket.socket) -> None:
        """Use this socket for an interface that has none. It sends nothing until `address` is called."""
        assert interface not in self._sockets, interface
        self._sockets[interface] = Attached(index, sock)
        self._reader.add(interface, sock)

    def detach(self, interface: str) -> socket.socket | None:
        """Remove an interface's socket and return it. The caller closes it, because that blocks on the RTNL lock."""
        attached = self._sockets.pop(interface, None)
        self._ancillary.pop(interface, None)
        if attached is None:
            return None
        self._reader.remove(attached.sock)
        return attached.sock

    def index(self, interface: str) -> int | None:
        """Return the index of the interface that the socket is bound to."""
        return self._sockets[interface].link_index if interface in self._sockets else None

    @property
    def attached(self) -> Mapping[str, Attached]:
        """The open sockets by interface."""
        return self._sockets

    def fileno(self, interface: str) -> int:
        """Return the socket's descriptor, or -1 if the interface has none."""
        return self._sockets[interface].sock.fileno() if interface in self._sockets else -1

    def send_error(self, interface: str) -> str | None:
        """Return the errno name if the latest send on an interface failed."""
        return self.failing.get(interface)

    @property
    def interfaces(self) -> tuple[str, ...]:
        """The interfaces with an open socket."""
        return tuple(self._sockets)

    def send(self, frames: Mapping[LinkName, Sequence[bytes]]) -> bool:
        """Send a frame's parts on each interface. Returns whether at least one interface accepted all parts."""
        target = (self.endpoints.group, self.endpoints.port)
        accepted = False
        for link, parts in frames.items():
            if not isinstance(link, str):  # not an interface
                continue
            if self._send(link, parts, target):
                accepted = True
        return accepted

    def prepared(self, frames: Mapping[LinkName, Sequence[bytes]]) -> list[PreparedDatagram]:
        """Return the datagrams with which the guardian can send a frame's parts on each interface."""
        target = self.endpoints.group, self.endpoints.port
        family = int(socket.AF_INET if self.endpoints.version == 4 else socket.AF_INET6)
        return [
            (family, self.endpoints.port, target, ancillary, data)
            for interface, ancillary in self._ancillary.items()
            for data in frames.get(interface, ())
        ]

    def _send(self, interface: str, parts: Sequence[bytes], target: tuple[str, int]) -> bool:
        try:
            if interface not in self._sockets:
                raise OSError(errno.ENODEV, "no socket")
            if interface not in self._ancillary:
                raise OSError(errno.EADDRNOTAVAIL, "the node has no address of its own")
            for data in parts:
                self._sockets[interface].sock.sendmsg([data], self._ancillary[interface], 0, target)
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

    @property
    def has_backlog(self) -> bool:
        """Whether the last `drain` may have left frames."""
        return self._reader.has_backlog

    def drain(self, now: int) -> tuple[Datagram, ...]:
        """Return the queued frames of one turn, oldest first, with their time of arrival. Never blocks."""
        return self._reader.frames(now)


def _bind_v4(sock: socket.socket, endpoints: Endpoints) -> None:
    sock.setsockopt(socket.IPPROTO_IP, datagrams.IP_MULTICAST_ALL, 0)
    sock.setsockopt(socket.IPPROTO_IP, socket.IP_MULTICAST_LOOP, 0)
    sock.bind((endpoints.group, endpoints.port))


def _bind_v6(sock: socket.socket, endpoints: Endpoints, index: int) -> None:
    sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
    with contextlib.suppress(OSError):  # before Linux 4.20, groups that other processes joined are received, too
        sock.setsockopt(socket.IPPROTO_IPV6, datagrams.IPV6_MULTICAST_ALL, 0)
    sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_MULTICAST_LOOP, 0)
    sock.bind((endpoints.group, endpoints.port, 0, index))


def _set_membership(sock: socket.socket, group: str, index: int, *, member: bool) -> None:
    if sock.family == socket.AF_INET:
        option = socket.IP_ADD_MEMBERSHIP if member else socket.IP_DROP_MEMBERSHIP
        sock.setsockopt(socket.IPPROTO_IP, option, struct.pack("=4s4xi", socket.inet_aton(group), index))
    else:
        option = socket.IPV6_JOIN_GROUP if member else socket.IPV6_LEAVE_GROUP
        sock.setsockopt(socket.IPPROTO_IPV6, option, struct.pack("=16si", socket.inet_pton(sock.family, group), index))
