"""Send ICMP and ICMPv6 echo requests, and receive the replies.

This uses raw sockets, as ping sockets need a sysctl that is off by default (net.ipv4.ping_group_range). The kernel
passes on only echo replies with this process's identifier. A reply counts only if it comes from the monitored address
and contains this process's secret, so that an attacker outside the path cannot make a dead address look alive.
"""

from __future__ import annotations

import contextlib
import secrets
import socket
import struct
from collections.abc import Iterator
from typing import NamedTuple

from vyos_agent.daemon.kernel.rtnetlink import IpAddress
from vyos_agent.daemon.lan.packets import ICMPV6, checksum
from vyos_agent.netlink import socket_buffers, socket_filter
from vyos_agent.netlink.socket_filter import JEQ, LD_B, LD_B_IND, LD_H, LD_H_IND, LDX_MSH

# Message types of RFC 792, and of RFC 4443 section 4.
ECHO_REQUEST = 8
ECHO_REPLY = 0
ECHO_REQUEST_V6 = 128
ECHO_REPLY_V6 = 129

ECHO = struct.Struct("!BBHHH")
"""Type, code, checksum, identifier and sequence number, the same for IPv4 and IPv6."""
TAIL = struct.Struct("!8sI")
"""The payload: this process's secret and the target's number."""
REPLIES_MAX = 256
"""The maximum number of replies that are read at a time. Remaining replies wake the event loop again."""
RECEIVE_BUFFER = 256 * 1024
PAYLOAD_MAX = 256


class EchoReply(NamedTuple):
    """The target's number, the low 16 bits of the request's sequence number, and the sender."""

    number: int
    sequence: int
    source: bytes


class Pinger:
    """One socket for each IP version, opened with the first request of that version."""

    def __init__(self) -> None:
        self._identifier = secrets.randbelow(0xFFFF) + 1
        self._secret = secrets.token_bytes(8)
        self._sockets: dict[int, socket.socket] = {}

    def close(self) -> None:
        """Close the sockets. The caller must have removed their readers from the event loop."""
        for sock in self._sockets.values():
            sock.close()
        self._sockets.clear()

    def open(self, version: int) -> int | None:
        """Open the socket for an IP version. Returns its descriptor, or None if it was open already. Raises OSError."""
        if version in self._sockets:
            return None
        sock = _open(version, self._identifier)
        self._sockets[version] = sock
        return sock.fileno()

    def send(self, ip: IpAddress, text: str, number: int, sequence: int, scope: int) -> None:
        """Send a request to `ip`, which is `text` as a string, without blocking.

        The reply repeats `number`, which identifies the target. `scope` is the interface of a link-local address.
        """
        request = echo_request(ip.version, self._identifier, sequence, TAIL.pack(self._secret, number))
        scope_id = scope if ip.is_link_local else 0
        to = (text, 0) if ip.version == 4 else (text, 0, 0, scope_id)
        with contextlib.suppress(OSError):  # counts as a request without a reply
            self._sockets[ip.version].sendto(request, to)

    def drain(self) -> Iterator[EchoReply]:
        """Return the replies that have arrived, from any sender, at most REPLIES_MAX for each IP version."""
        for version, sock in self._sockets.items():
            for _ in range(REPLIES_MAX):
                try:
                    data, (source, *_) = sock.recvfrom(PAYLOAD_MAX)
                except OSError:
                    break
                reply = self._reply(data, source, version)
                if reply is not None:
                    yield reply

    def _reply(self, data: bytes, source: str, version: int) -> EchoReply | None:
        if version == 4:  # a raw IPv4 socket also receives the IP header, which states its length in words
            header_bytes = (data[0] & 0x0F) * 4
            data = data[header_bytes:]
        if len(data) != ECHO.size + TAIL.size:
            return None
        _, _, _, identifier, sequence = ECHO.unpack_from(data)
        secret, number = TAIL.unpack_from(data, ECHO.size)
        if identifier != self._identifier or secret != self._secret:
            return None
        family = socket.AF_INET if version == 4 else socket.AF_INET6
        address, _, _zone = source.partition("%")
        return EchoReply(number, sequence, socket.inet_pton(family, address))


def echo_request(version: int, identifier: int, sequence: int, payload: bytes) -> bytes:
    """Encode a request for a raw socket. The kernel computes only ICMPv6's checksum, which covers the addresses."""
    sequence &= 0xFFFF
    if version == 6:
        return ECHO.pack(ECHO_REQUEST_V6, 0, 0, identifier, sequence) + payload
    without_checksum = ECHO.pack(ECHO_REQUEST, 0, 0, identifier, sequence) + payload
    return ECHO.pack(ECHO_REQUEST, 0, checksum(without_checksum), identifier, sequence) + payload


def _open(version: int, identifier: int) -> socket.socket:
    """Return a non-blocking raw socket that receives only echo replies with this identifier. Raises OSError."""
    v4 = version == 4
    family = socket.AF_INET if v4 else socket.AF_INET6
    protocol = socket.IPPROTO_ICMP if v4 else ICMPV6
    sock = socket.socket(family, socket.SOCK_RAW | socket.SOCK_NONBLOCK | socket.SOCK_CLOEXEC, protocol)
    try:
        socket_buffers.set_size(sock, socket_buffers.RECEIVE, RECEIVE_BUFFER)
        socket_buffers.set_size(sock, socket_buffers.SEND, socket_buffers.SHARED_SEND_BYTES)
        socket_filter.attach(sock, _filter(v4, identifier))
    except OSError:
        sock.close()
        raise
    return sock


def _filter(v4: bool, identifier: int) -> bytes:
    """Build the filter for echo replies with this identifier. A raw IPv4 socket also receives the IP header."""
    if v4:
        return socket_filter.program([(LDX_MSH, 0), (LD_B_IND, 0), (JEQ, ECHO_REPLY), (LD_H_IND, 4), (JEQ, identifier)])
    return socket_filter.program([(LD_B, 0), (JEQ, ECHO_REPLY_V6), (LD_H, 4), (JEQ, identifier)])
