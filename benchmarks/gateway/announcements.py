"""Times a takeover by the frames that the client receives. The kernel stamps them, so the probe adds no time."""

from __future__ import annotations

import contextlib
import socket
from collections.abc import Iterator

from benchmarks.gateway.trials import is_heartbeat
from testbed.instruments.sockets import arrival_ns, set_receive_buffer, socket_in, stamp_packets
from testbed.lan.gateway import Gateway
from testbed.lan.routers import Router
from testbed.shell import TestbedError
from vyos_agent.daemon.lan.listener import ETH_P_ALL

_ARP = b"\x08\x06"
_IPV6_MULTICAST = b"\x33\x33"
_NEIGHBOR_ADVERTISEMENT = 136


class Capture:
    """The frames on all interfaces of the client from now on. They wait in the kernel until the takeover is over."""

    def __init__(self, routers: Gateway) -> None:
        self._routers = routers
        kind = socket.SOCK_RAW | socket.SOCK_NONBLOCK
        self._socket = routers.keep(socket_in(routers.client.place, socket.AF_PACKET, kind, socket.htons(ETH_P_ALL)))
        set_receive_buffer(self._socket, 64 << 20)
        stamp_packets(self._socket)

    def takeover_ms(self, old: Router, addresses: set[str], silenced_ns: int) -> float:
        """Return the time from the old owner's last heartbeat until each address has been announced once.

        Announcements before `silenced_ns` (wall clock) are the old owner's. Raises TestbedError.
        """
        source = socket.inet_aton(self._routers.own_address(old).partition("/")[0])
        missing = set(addresses)
        heartbeat_ns = None
        for at_ns, frame in sorted(self._frames()):
            if is_heartbeat(frame) and frame[26:30] == source:
                heartbeat_ns = at_ns
            elif heartbeat_ns is not None and at_ns > silenced_ns:
                missing.discard(_announced(frame))
                if not missing:
                    return (at_ns - heartbeat_ns) / 1e6
        raise TestbedError(f"{len(missing)} addresses were not announced after a heartbeat of {old.name}")

    def _frames(self) -> Iterator[tuple[int, bytes]]:
        with contextlib.suppress(BlockingIOError):
            while True:
                frame, control, _, _ = self._socket.recvmsg(128, 64)
                yield arrival_ns(control), frame


def _announced(frame: bytes) -> str:
    """Return the address of a gratuitous ARP or of an unsolicited neighbor advertisement; otherwise ""."""
    if frame[12:14] == _ARP and frame[28:32] == frame[38:42]:  # the sender's address is the target
        return socket.inet_ntoa(frame[28:32])
    if frame[:2] == _IPV6_MULTICAST and frame[20] == socket.IPPROTO_ICMPV6 and frame[54] == _NEIGHBOR_ADVERTISEMENT:
        return socket.inet_ntop(socket.AF_INET6, frame[62:78])
    return ""
