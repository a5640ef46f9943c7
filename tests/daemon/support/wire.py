"""Record the frames on an interface, each with the kernel's time stamp."""

from __future__ import annotations

import contextlib
import socket
from collections.abc import Iterator

from testbed import netns
from testbed.instruments.sockets import arrival_ns, stamp_packets

ETH_P_ALL = 0x0003
BUFFER = 1 << 20
"""Bytes of the receive buffer, large enough for a test that reads late."""


class Wire:
    """A packet socket that receives all frames on an interface."""

    def __init__(self, sock: socket.socket) -> None:
        self._socket = sock

    def frames(self) -> Iterator[tuple[float, bytes]]:
        """Return the frames since the last call, sent or received, each with its time in seconds."""
        while True:
            try:
                data, control, _, _ = self._socket.recvmsg(2048, 64)
            except BlockingIOError:
                return
            yield arrival_ns(control) / 1e9, data


@contextlib.contextmanager
def listening(place: str, interface: str = "eth0") -> Iterator[Wire]:
    """Record all frames on an interface of a named namespace."""
    with netns.within(place, lambda: _open(interface)) as sock:
        yield Wire(sock)


def _open(interface: str) -> socket.socket:
    sock = socket.socket(socket.AF_PACKET, socket.SOCK_RAW | socket.SOCK_NONBLOCK, 0)
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, BUFFER)
    stamp_packets(sock)
    sock.bind((interface, ETH_P_ALL))  # bind last, so that every received frame has a time stamp
    return sock


def is_heartbeat(data: bytes) -> bool:
    """Return whether this is an IPv4 UDP packet to the cluster's port."""
    return data[12:14] == b"\x08\x00" and data[23] == 17 and int.from_bytes(data[36:38]) == 694
