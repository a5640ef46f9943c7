"""One stream: the TCP connection over which a standby receives the entries of one group (docs/protocol.md [SYNC-7]).

    standby                                    owner
    "VYCS", the cluster's ID  ->
                              <-  TLS 1.3  ->
    HELLO                     ->
                              <-               MERGE, only if HELLO offers it
    ENTRIES ..., END          ->
                              <-               MERGED
                              <-               BEGIN, ENTRIES ..., END: a complete copy, repeated from time to time
                              <-               ENTRIES: changes, at any time
    PING                      ->
                              <-               PONG

Each record has one byte for its kind and four for the length of its body. Unknown kinds and fields are ignored.
"""

from __future__ import annotations

import asyncio
import asyncio.sslproto
import enum
import socket
import ssl
import struct
from collections.abc import Collection
from typing import TypeVar

import msgspec

from vyos_agent.conntrack.entry import Malformed
from vyos_agent.conntrack.host_settings import Host

MAGIC = b"VYCS"
CLUSTER_ID_BYTES = 16
PREAMBLE_BYTES = len(MAGIC) + CLUSTER_ID_BYTES
BODY_MAX = 1 << 18
PROBLEM_MAX = 240
"""The longest problem text, in characters of up to four bytes. It must fit into a PING of 1 KiB."""
SILENCE_S = 3.0
"""The timeout for a connection and its handshake, and for each record of an owner."""
LINGER_S = 2.0
"""How long a previous owner keeps sending entries, because clients open connections until a handover is complete."""
SOCKET_BYTES = 1 << 18
"""The size of each socket buffer. The buffers count towards the container's memory, and add to the lag."""
HOP_LIMIT = 255
"""The TTL of a SYN that was not forwarded. It shows that a member sent the SYN, and not one of its pods (RFC 5082)."""
_HEAD = struct.Struct("!BI")

T = TypeVar("T")
asyncio.sslproto.SSLProtocol.max_size = 1 << 15  # asyncio allocates 256 KiB for each connection, and for each read


class Kind(enum.IntEnum):
    """The kinds of records."""

    HELLO = 1
    BEGIN = 2
    ENTRIES = 3
    """Messages of ctnetlink, as the owner's kernel has reported them."""
    END = 4
    LOST = 5
    """The owner has missed events. The copy is incomplete until the END after the next BEGIN."""
    PING = 6
    PONG = 7
    MERGE = 8
    MERGED = 9


class Hello(msgspec.Struct, frozen=True, rename="camel"):
    """A standby's first record. The recipient closes the stream unless it is `owner` and has at least this epoch."""

    group: str
    member: str
    owner: str
    epoch: int
    merge: bool = False
    """Whether the standby has owned the group until now, and has entries that the owner may lack."""
    started: bool = False
    """Whether the standby has had no copy since it started or released the group. It may still have the originals."""


class Merged(msgspec.Struct, frozen=True):
    """The end of a merge, with the number of entries that the owner could not add."""

    lost: int


class Ping(msgspec.Struct, frozen=True, rename="camel"):
    """A standby's request for a PONG. It also reports the round-trip time of the previous PING."""

    lag_ms: int
    problem: str = ""
    """Why connections would not survive a move to this standby, as a human-readable message."""
    incomplete: bool = False
    """Whether the standby may lack entries, and should not wait an hour for the next complete copy."""


class Pong(msgspec.Struct, frozen=True, rename="camel"):
    """The reply to a PING. The owner sends it after all changes that it has read so far."""

    entries: int | None
    """The number of the group's entries on the owner; None until a complete copy has counted them."""
    host: Host
    problem: str = ""


class Stream:
    """An authenticated connection. Its methods raise OSError, EOFError and Malformed."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._reader = reader
        self._writer = writer
        self._certificate = writer.get_extra_info("ssl_object").getpeercert(binary_form=True)

    @classmethod
    async def secure(cls, sock: socket.socket, context: ssl.SSLContext) -> Stream:
        """Perform the TLS handshake, as server or client depending on `context`."""
        loop = asyncio.get_running_loop()
        reader = asyncio.StreamReader()
        protocol = asyncio.StreamReaderProtocol(reader)
        if context.protocol == ssl.PROTOCOL_TLS_SERVER:
            transport, _ = await loop.connect_accepted_socket(lambda: protocol, sock, ssl=context)
        else:
            transport, _ = await loop.create_connection(lambda: protocol, sock=sock, ssl=context, server_hostname="")
        return cls(reader, asyncio.StreamWriter(transport, protocol, reader, loop))

    @property
    def unsent_bytes(self) -> int:
        """The number of bytes in the write buffer."""
        return 0 if self._writer.is_closing() else self._writer.transport.get_write_buffer_size()

    def send(self, kind: Kind, body: bytes | msgspec.Struct = b"") -> None:
        """Queue a record. Never waits."""
        data = body if isinstance(body, bytes) else msgspec.json.encode(body)
        if not self._writer.is_closing():
            self._writer.write(_HEAD.pack(kind, len(data)) + data)

    async def drain(self) -> None:
        """Wait until the write buffer has room."""
        await self._writer.drain()

    async def receive(self, timeout_s: float, body_max: int = BODY_MAX) -> tuple[int, bytes]:
        """Return the kind and the body of the next record."""
        async with asyncio.timeout(timeout_s):
            kind, length = _HEAD.unpack(await self._reader.readexactly(_HEAD.size))
            if length > body_max:
                raise Malformed("a record is too long")
            return kind, await self._reader.readexactly(length)

    @property
    def is_closed(self) -> bool:
        """Whether the connection has ended, or is being aborted."""
        return self._writer.is_closing()

    def close_unless(self, trusted: Collection[bytes]) -> None:
        """Close the stream if the peer's key is no longer in use."""
        if self._certificate not in trusted:
            self.close()

    def close(self) -> None:
        """Abort the connection, and discard unsent data."""
        if not self._writer.is_closing():
            self._writer.transport.abort()


def decode(body: bytes, shape: type[T]) -> T:
    """Decode the body of a record. Raises Malformed."""
    try:
        return msgspec.json.decode(body, type=shape)
    except (msgspec.DecodeError, UnicodeDecodeError, RecursionError) as error:
        raise Malformed(str(error)) from None


def tcp_socket(family: int) -> socket.socket:
    """Return a socket with bounded buffers. Raises OSError."""
    sock = socket.socket(family, socket.SOCK_STREAM | socket.SOCK_NONBLOCK)
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    if family == socket.AF_INET:
        sock.setsockopt(socket.IPPROTO_IP, socket.IP_TTL, HOP_LIMIT)
    else:
        sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_UNICAST_HOPS, HOP_LIMIT)
    for option in (socket.SO_SNDBUF, socket.SO_RCVBUF):
        sock.setsockopt(socket.SOL_SOCKET, option, SOCKET_BYTES)
    return sock
