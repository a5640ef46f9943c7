"""Times a takeover by the frames that the client receives. The kernel stamps them, so reading them adds no time."""

from __future__ import annotations

import contextlib
import socket
from collections.abc import Iterable, Iterator

from benchmarks.gateway.trials import is_heartbeat
from testbed.instruments.sockets import arrival_ns, set_receive_buffer, socket_in, stamp_packets
from testbed.lan.gateway import Gateway
from testbed.shell import TestbedError
from vyos_agent.daemon.lan.listener import ETH_P_ALL

_ARP = b"\x08\x06"
_IPV4 = b"\x08\x00"
_IPV6 = b"\x86\xdd"
_IPV6_MULTICAST = b"\x33\x33"
_ECHO_REPLY = 0
_ECHO_REPLY_V6 = 129
_NEIGHBOR_ADVERTISEMENT = 136


class Capture:
    """The frames on all interfaces of the client from now on. They wait in the kernel until the takeover is over."""

    def __init__(self, routers: Gateway) -> None:
        kind = socket.SOCK_RAW | socket.SOCK_NONBLOCK
        self._socket = routers.keep(socket_in(routers.client.place, socket.AF_PACKET, kind, socket.htons(ETH_P_ALL)))
        set_receive_buffer(self._socket, 64 << 20)
        stamp_packets(self._socket)

    def frames(self) -> Iterator[tuple[int, bytes]]:
        """Yield the time of arrival (wall clock) and the first bytes of each frame."""
        with contextlib.suppress(BlockingIOError):
            while True:
                frame, control, _, _ = self._socket.recvmsg(128, 64)
                yield arrival_ns(control), frame


def takeover_ms(
    frames: Iterable[tuple[int, bytes]], old_ip: str, silenced_ns: int, *, shared: Iterable[str], pinged: Iterable[str]
) -> float:
    """Return the time from the last heartbeat of `old_ip` until all `shared` are announced and all `pinged` reply.

    An announcement alone is not enough: keepalived announces an IPv6 address before the kernel replies for it.
    Announcements and replies before `silenced_ns` are the old owner's. Raises TestbedError.
    """
    unannounced = set(shared)
    silent = set(pinged)
    heartbeat_ns = None
    for at_ns, frame in sorted(frames):
        if is_heartbeat(frame) and frame[26:30] == socket.inet_aton(old_ip):
            heartbeat_ns = at_ns
        elif heartbeat_ns is not None and at_ns > silenced_ns:
            unannounced.discard(_announced(frame))
            silent.discard(_replying(frame))
            if not unannounced and not silent:
                return (at_ns - heartbeat_ns) / 1e6
    raise TestbedError(f"after a heartbeat of {old_ip}, announcements or replies are missing: {unannounced | silent}")


def _replying(frame: bytes) -> str:
    """Return the source address of an echo reply; otherwise ""."""
    if frame[12:14] == _IPV4 and frame[23] == socket.IPPROTO_ICMP and frame[34] == _ECHO_REPLY:
        return socket.inet_ntoa(frame[26:30])
    if frame[12:14] == _IPV6 and frame[20] == socket.IPPROTO_ICMPV6 and frame[54] == _ECHO_REPLY_V6:
        return socket.inet_ntop(socket.AF_INET6, frame[22:38])
    return ""


def _announced(frame: bytes) -> str:
    """Return the address of a gratuitous ARP or of an unsolicited neighbor advertisement; otherwise ""."""
    if frame[12:14] == _ARP and frame[28:32] == frame[38:42]:  # the sender's address is the target
        return socket.inet_ntoa(frame[28:32])
    if frame[:2] == _IPV6_MULTICAST and frame[20] == socket.IPPROTO_ICMPV6 and frame[54] == _NEIGHBOR_ADVERTISEMENT:
        return socket.inet_ntop(socket.AF_INET6, frame[62:78])
    return ""
