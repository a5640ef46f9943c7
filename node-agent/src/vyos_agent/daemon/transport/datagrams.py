"""Read datagrams with the time at which the kernel received them, a limited number per turn.

A frame may wait in its socket while the daemon is busy. The core needs to know when it arrived, not when it was read.
The kernel's timestamps are from the wall clock. They are used only if that clock was not set in the meantime, and no
frame is dated before the previous read of the sockets.

The functions at the end set up the heartbeat sockets, and build their kernel filters.
"""

from __future__ import annotations

import collections
import operator
import select
import socket
import struct
from collections.abc import Callable, Iterable

import msgspec

from vyos_agent.core import wire
from vyos_agent.core.events import Datagram
from vyos_agent.core.model import LinkName
from vyos_agent.daemon.process import clock
from vyos_agent.daemon.process.clock import NS_PER_MS
from vyos_agent.guardian.process import prepare_sending
from vyos_agent.netlink import socket_buffers, socket_filter

FRAMES_MAX = 256
"""Maximum number of different frames that are read at once. Any further ones wake the event loop again."""
COPIES_MAX = 2_048
"""The same for exact copies of those frames on the same socket, which are only counted."""
RECEIVE_BUFFER = 512 * 1024
"""Space for about 500 small frames of a cluster with 64 members. Any host on the LAN can fill it, so it is limited."""
STEP_NS = 5 * NS_PER_MS
"""The wall clock was set if it moved further than this against the monotonic clock. Smaller differences come from the
delay between reading the two clocks."""
STAMP = struct.Struct("=qq")
"""struct __kernel_timespec, the same on all architectures since Linux 5.1."""
SPACE = socket.CMSG_SPACE(STAMP.size)
SO_TIMESTAMPNS_NEW = 64
IP_PKTINFO = 8
IP_MULTICAST_ALL = 49
IPV6_MULTICAST_ALL = 29
"""Missing in Python's socket module; from asm-generic/socket.h, linux/in.h and linux/in6.h."""
UDP_HEADER = 8
"""The size of the UDP header, which a socket filter sees before the payload (udp_queue_rcv_one_skb in udp.c)."""

_ARRIVAL = operator.attrgetter("at_ms")


class DatagramReader:
    """Reads several sockets together, and timestamps their frames."""

    def __init__(self, poll: Callable[[], select.poll] = select.poll) -> None:
        self.has_backlog = False
        """Whether the last call of `frames` has reached a limit."""
        self._sockets: dict[int, tuple[LinkName, socket.socket]] = {}
        self._poll = poll()
        self._clock = clock.SOURCE.get()
        self._last_read_ms: int | None = None
        self._offset_ns = self._clock.time_ns() - self._clock.monotonic_ns()
        """The difference between the two clocks at the last read."""

    def add(self, link: LinkName, sock: socket.socket) -> None:
        """Add a non-blocking socket to those that are read."""
        self._sockets[sock.fileno()] = link, sock
        self._poll.register(sock, select.POLLIN)

    def remove(self, sock: socket.socket) -> None:
        """Stop reading a socket. Call it before the socket is closed."""
        del self._sockets[sock.fileno()]
        self._poll.unregister(sock)

    def frames(self, now: int) -> tuple[Datagram, ...]:
        """Return at most FRAMES_MAX frames, oldest first, each with the number of its copies. Never blocks.

        It takes one datagram from each socket in turn, so that a flood on one interface does not block the others.
        """
        wall_ns = self._clock.time_ns()
        before_ns = self._offset_ns
        self._offset_ns = wall_ns - self._clock.monotonic_ns()
        clock_was_set = abs(self._offset_ns - before_ns) > STEP_NS
        earliest_ms = now if clock_was_set or self._last_read_ms is None else self._last_read_ms
        self._last_read_ms = now

        frames: dict[tuple[int, bytes], Datagram] = {}
        copies: collections.Counter[tuple[int, bytes]] = collections.Counter()
        frames_left = FRAMES_MAX
        copies_left = COPIES_MAX
        while copies_left > 0 and (ready := self._poll.poll(0)[:frames_left]):
            for descriptor, _ in ready:
                link, sock = self._sockets[descriptor]
                try:
                    data, control, _, address = sock.recvmsg(wire.FRAME_MAX + 1, SPACE)
                except OSError:  # a bad checksum, or the interface is disappearing, which a link event reports
                    frames_left -= 1
                    continue
                if (descriptor, data) in frames:
                    copies[descriptor, data] += 1
                    copies_left -= 1
                    continue
                frames_left -= 1

                age_ms = 0
                if control:
                    _level, _type, stamp = control[0]
                    seconds, nanoseconds = STAMP.unpack_from(stamp)
                    age_ms = (wall_ns - seconds * 1_000_000_000 - nanoseconds) // NS_PER_MS
                arrived_ms = min(now, max(earliest_ms, now - age_ms))
                source, _, _zone = address[0].partition("%")
                frames[descriptor, data] = Datagram(data, link, arrived_ms, source)

        self.has_backlog = frames_left <= 0 or copies_left <= 0
        for key, count in copies.items():
            frames[key] = msgspec.structs.replace(frames[key], copies=count)
        return tuple(sorted(frames.values(), key=_ARRIVAL))


def prepare(sock: socket.socket) -> None:
    """Set the receive buffer, timestamps, and the priority of sent frames. Raises OSError."""
    prepare_sending(sock)
    socket_buffers.set_size(sock, socket_buffers.RECEIVE, RECEIVE_BUFFER)
    sock.setsockopt(socket.SOL_SOCKET, SO_TIMESTAMPNS_NEW, 1)


def packet_info(source: str, index: int = 0) -> tuple[int, int, bytes]:
    """Return the ancillary data that sets a datagram's source address and, unless `index` is 0, its interface."""
    if ":" in source:
        info = struct.pack("=16si", socket.inet_pton(socket.AF_INET6, source), index)
        return socket.IPPROTO_IPV6, socket.IPV6_PKTINFO, info
    return socket.IPPROTO_IP, IP_PKTINFO, struct.pack("=i4s4x", index, socket.inet_aton(source))


def magic() -> list[socket_filter.Instruction]:
    """Return filter checks for this protocol's frames of a valid length."""
    return [
        *_word(0, wire.MAGIC),
        (socket_filter.LD_LEN, 0),
        (socket_filter.JGE, UDP_HEADER + wire.FRAME_MIN),
        (socket_filter.JGT, UDP_HEADER + wire.FRAME_MAX),
    ]


def of_cluster(cluster_id: bytes) -> list[socket_filter.Instruction]:
    """Return filter checks for the frames of one cluster."""
    checks = []
    for offset in range(0, len(cluster_id), 4):
        checks += _word(wire.CLUSTER_ID.start + offset, cluster_id[offset : offset + 4])
    return checks


def of_clusters(cluster_ids: Iterable[bytes]) -> bytes:
    """Return a filter for the frames of several clusters.

    It compares only the last four bytes of their IDs: the kernel limits the memory of a socket's filter, by default to
    20 KiB before Linux 6.7 (net.core.optmem_max).
    """
    end = UDP_HEADER + wire.CLUSTER_ID.stop - 4
    ids = [[(socket_filter.JEQ, int.from_bytes(cluster_id[-4:], "big"))] for cluster_id in cluster_ids]
    return socket_filter.program([*magic(), (socket_filter.LD_W, end)], ids)


def _word(offset: int, word: bytes) -> list[socket_filter.Instruction]:
    """Return filter checks for four bytes at an offset in the frame."""
    return [(socket_filter.LD_W, UDP_HEADER + offset), (socket_filter.JEQ, int.from_bytes(word, "big"))]
