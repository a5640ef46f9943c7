"""The UDP sockets of a daemon. Their receive buffers have a limited size, and stamp datagrams with the wall clock."""

from __future__ import annotations

import collections
import errno
import select
import typing

from vyos_agent.daemon.transport.datagrams import STAMP

if typing.TYPE_CHECKING:
    from sim.machine.host import Host

QUEUE_MAX = 256
"""Size of a receive buffer in datagrams. If it is full, the newest one is lost."""
PORT = 694
"""It stands for the multicast group, too: a datagram reaches the sockets that have the same of both."""


class Socket:
    """A multicast socket on one interface. It is its own file descriptor."""

    def __init__(self, host: Host, interface: str, port: int) -> None:
        self._host = host
        self.place = interface, port
        self.queue: collections.deque[tuple[bytes, int]] = collections.deque()
        host.sockets.append(self)

    def receive(self, data: bytes) -> bool:
        """Queue a datagram, and return whether there was room."""
        if len(self.queue) >= QUEUE_MAX:
            return False
        self.queue.append((data, self._host.clock.time_ns()))
        return True

    def recvmsg(self, size: int, space: int) -> tuple[bytes, list[tuple[int, int, bytes]], int, tuple[str, int]]:
        data, stamp_ns = self.queue.popleft()
        return data[:size], [(0, 0, STAMP.pack(*divmod(stamp_ns, 10**9)))], 0, ("192.0.2.1", PORT)

    def sendmsg(self, parts: list[bytes], ancillary: object, flags: int, target: tuple[str, int]) -> None:
        if self._host.name in self._host.world.network.refusing_heartbeats:
            raise OSError(errno.EPERM, "Operation not permitted")
        if not self._host.world.network.send(self._host.name, self.place[0], parts[0], target[1]):
            raise OSError(errno.ENETUNREACH, "Network is unreachable")

    def fileno(self) -> Socket:
        return self

    def __ge__(self, other: int) -> bool:
        return True  # a valid descriptor

    def close(self) -> None:
        self._host.sockets.remove(self)


class Poll:
    """`select.poll` for these sockets."""

    def __init__(self) -> None:
        self._sockets: list[Socket] = []

    def register(self, sock: Socket, events: int) -> None:
        self._sockets.append(sock)

    def unregister(self, sock: Socket) -> None:
        self._sockets.remove(sock)

    def poll(self, timeout_ms: int) -> list[tuple[Socket, int]]:
        return [(sock, select.POLLIN) for sock in self._sockets if sock.queue]
