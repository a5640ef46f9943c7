"""A blocking netlink socket, and the encoding of its messages.

pyroute2's own sockets are unsuitable: each runs its own asyncio loop, and a batch does not report which of its requests
were rejected. Its message classes are used through `encode` and `decoded`.

They take about 0.1 ms for a message. That is too slow for what other programs produce by the thousand, such as events
and conntrack entries. `split`, `nested` and `number` pick single values out of those messages.
"""

from __future__ import annotations

import contextlib
import os
import socket
import struct
import sys
from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import Any, NamedTuple

from pyroute2 import netlink
from pyroute2.netlink import NLA_F_NESTED

RECEIVE_BYTES = 1 << 16
"""The buffer size for one datagram. The kernel sends at most 32 KiB at a time (netlink_dump in af_netlink.c)."""
BATCH_MAX = 64
"""The maximum number of requests in one datagram. Their error replies must fit into the default receive buffer."""
SEQUENCE_MAX = 1 << 31
CACHED_MAX = 1024
"""The size of each cache of messages. It is enough for 100 LANs with three addresses and two macvlans each."""
DUMP_TRIES = 3
"""How often to request a dump that the kernel reports as inconsistent."""
HEADER = struct.Struct("=IHHII")
"""struct nlmsghdr: length, type, flags, sequence number, port ID."""
ATTRIBUTE = struct.Struct("=HH")
"""struct nlattr: length, type."""
_ERROR = struct.Struct("=16xi")
"""The negative errno in NLMSG_ERROR and NLMSG_DONE, after the header."""
_CAPPED = 0x100
"""NLM_F_CAPPED (linux/netlink.h): an error quotes only the header of the request."""
_HAS_EXPLANATION = 0x200
"""NLM_F_ACK_TLVS: attributes follow the quoted request."""
_EXPLANATION = 1
"""NLMSGERR_ATTR_MSG: the attribute with the kernel's text."""


class NetlinkMessage(NamedTuple):
    """A received message. Only its header is decoded."""

    kind: int
    flags: int
    sequence: int
    port: int
    """The port ID of the socket that caused the message."""
    data: bytes
    """The whole message with zeros as sequence number and port ID, so that equal replies have equal data."""


def split(datagram: bytes) -> Iterator[NetlinkMessage]:
    """Split a datagram into its messages. Reads headers only, because decoding a message takes 0.1 ms."""
    offset = 0
    while offset + HEADER.size <= len(datagram):
        length, kind, flags, sequence, port = HEADER.unpack_from(datagram, offset)
        if length < HEADER.size:
            return
        data = datagram[offset : offset + 8] + bytes(8) + datagram[offset + HEADER.size : offset + length]
        yield NetlinkMessage(kind, flags, sequence, port, data)
        offset += length + (-length % 4)  # netlink pads everything to a multiple of four bytes


def attribute(kind: int, value: bytes) -> bytes:
    """Encode one netlink attribute, with its padding."""
    return ATTRIBUTE.pack(len(value) + 4, kind) + value + bytes(-len(value) % 4)


def nested(data: bytes, at: int = 0) -> Iterator[tuple[int, bytes]]:
    """Yield the type and the value of each attribute in `data`, starting at the offset `at`."""
    while at < len(data):
        length, kind = ATTRIBUTE.unpack_from(data, at)
        yield kind & ~NLA_F_NESTED, data[at + ATTRIBUTE.size : at + length]
        at += length + -length % 4


def attribute_offset(data: bytes, wanted: int, at: int) -> int:
    """Return the offset of an attribute that `data` is known to have at or after the offset `at`."""
    while True:
        length, kind = ATTRIBUTE.unpack_from(data, at)
        if kind == wanted:
            return at
        at += length + -length % 4


def number(value: bytes | None) -> int:
    """Decode an attribute with an unsigned number in host byte order. A missing attribute is 0."""
    return int.from_bytes(value or b"", sys.byteorder)


def request(kind: int, flags: int, body: bytes = b"") -> bytes:
    """Put the netlink header before the encoded body of a request."""
    return HEADER.pack(HEADER.size + len(body), kind, flags | netlink.NLM_F_REQUEST, 0, 0) + body


def encode(
    message: Any, kind: int, flags: int, fields: Mapping[str, int], attributes: Sequence[tuple[object, ...]] = ()
) -> bytes:
    """Encode a request of one of pyroute2's message classes. The sequence number is added when it is sent.

    `message` is a new instance, such as `ifaddrmsg()`. `fields` are those of its fixed header, and default to 0. Each
    attribute is a name and a value, such as `("IFA_LOCAL", "192.0.2.1")`. It is omitted if its value is None.
    """
    message.update(fields)
    message["attrs"] = [(name, value, *nla_flags) for name, value, *nla_flags in attributes if value is not None]
    message["header"] = {"type": kind, "flags": flags | netlink.NLM_F_REQUEST}
    message.encode()
    data = bytes(message.data)
    _free(message)
    return data


@contextlib.contextmanager
def decoded(message: Any, data: bytes) -> Iterator[Any]:
    """Decode data as one of pyroute2's message classes. The message is valid only inside the `with` block."""
    message.data = data
    message.decode()
    yield message
    _free(message)


def attributes_of(message: Any, names: Collection[str]) -> dict[str, Any]:
    """Return the values of those named attributes that a `decoded` message has. The others are not decoded."""
    return {slot.name: slot.value for slot in message["attrs"] if slot.name in names}


def _free(message: Any) -> None:
    """Break the reference cycles in a pyroute2 message and its attributes.

    Otherwise, a thousand addresses leave 15 MiB to the garbage collector, whose full collections are rare here.
    """
    message.chain = []
    message.parent = None
    for slot in dict.get(message, "attrs", ()):  # pyroute2's own `get` would first search all attributes
        _, child = slot.cell
        _free(child)
    if isinstance(message.value, list):  # an array, such as the next hops of a route
        for element in message.value:
            if isinstance(element, netlink.nlmsg_base):
                _free(element)


BARRIER = request(netlink.NLMSG_NOOP, netlink.NLM_F_ACK)
"""The last request of each batch. The kernel replies in order, so its acknowledgement follows all errors."""


class NetlinkSocket:
    """One socket, for one thread at a time."""

    def __init__(self, protocol: int = socket.NETLINK_ROUTE) -> None:
        self._sock = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW | socket.SOCK_CLOEXEC, protocol)
        for option in (netlink.NETLINK_EXT_ACK, netlink.NETLINK_GET_STRICT_CHK):
            self._sock.setsockopt(netlink.SOL_NETLINK, option, 1)
        self._sock.bind((0, 0))
        self._sequence = 0

    @property
    def port(self) -> int:
        """The port ID that the kernel puts into events caused by this socket."""
        address: tuple[int, int] = self._sock.getsockname()
        return address[0]

    def close(self) -> None:
        """Close the socket."""
        self._sock.close()

    def change(self, requests: Sequence[bytes]) -> list[OSError | None]:
        """Send requests together. Returns the kernel's error or None for each. Raises OSError if the socket fails."""
        errors: list[OSError | None] = []
        for begin in range(0, len(requests), BATCH_MAX):
            errors += self._change(requests[begin : begin + BATCH_MAX])
        return errors

    def get(self, query: bytes) -> bytes:
        """Return the single reply, encoded. Raises OSError."""
        reply = next(self._replies(self._send([query])))
        _check(reply)
        return reply.data

    def dump(self, query: bytes) -> list[bytes]:
        """Return all replies to a request with NLM_F_DUMP, encoded. Raises OSError."""
        replies: list[bytes] = []
        for _ in range(DUMP_TRIES):
            replies, consistent = self._dump(query)
            if consistent:
                break
        return replies

    def stream(self, query: bytes) -> Iterator[bytes]:
        """Yield the replies to a request with NLM_F_DUMP. A caller that stops early must close the socket."""
        for reply in self._replies(self._send([query])):
            if reply.kind in (netlink.NLMSG_DONE, netlink.NLMSG_ERROR):
                _check(reply)
                return
            yield reply.data

    def _change(self, requests: Sequence[bytes]) -> list[OSError | None]:
        errors: list[OSError | None] = [None] * len(requests)
        first = self._send(requests, [BARRIER])  # nftables ignores what follows a transaction in the same datagram
        for reply in self._replies(first, len(requests) + 1):
            place = reply.sequence - first
            if place == len(requests):
                break
            errors[place] = _error(reply)
        return errors

    def _dump(self, query: bytes) -> tuple[list[bytes], bool]:
        replies: list[bytes] = []
        consistent = True
        for reply in self._replies(self._send([query])):
            consistent = consistent and not reply.flags & netlink.NLM_F_DUMP_INTR
            if reply.kind in (netlink.NLMSG_DONE, netlink.NLMSG_ERROR):
                _check(reply)
                break
            replies.append(reply.data)
        return replies, consistent

    def _send(self, *datagrams: Sequence[bytes]) -> int:
        """Send datagrams of requests, with consecutive sequence numbers. Returns the first number."""
        first = self._sequence % SEQUENCE_MAX + 1
        self._sequence = first - 1
        for requests in datagrams:
            numbered = [_numbered(request, self._sequence + i) for i, request in enumerate(requests, 1)]
            self._sequence += len(requests)
            self._sock.send(b"".join(numbered))
        return first

    def _replies(self, first: int, count: int = 1) -> Iterator[NetlinkMessage]:
        """Receive replies to the requests with these sequence numbers. Late replies to earlier requests are dropped."""
        while True:
            for message in split(self._receive()):
                if first <= message.sequence < first + count:
                    yield message

    def _receive(self) -> bytes:
        try:
            return self._sock.recv(RECEIVE_BYTES)
        except OSError:
            # After ENOBUFS, the kernel silently drops all further replies until the receive queue is empty.
            with contextlib.suppress(BlockingIOError):
                while True:
                    self._sock.recv(RECEIVE_BYTES, socket.MSG_DONTWAIT)
            raise


def _numbered(request: bytes, sequence: int) -> bytes:
    """Set the sequence number, which is the third word of the header."""
    return request[:8] + sequence.to_bytes(4, sys.byteorder) + request[12:]


def _error(reply: NetlinkMessage) -> OSError | None:
    """Return the error in a reply, with the kernel's own explanation if there is one."""
    if reply.kind not in (netlink.NLMSG_ERROR, netlink.NLMSG_DONE):
        return None
    (error,) = _ERROR.unpack_from(reply.data)
    if not error:
        return None
    at = _ERROR.size
    text = ""
    if reply.flags & _HAS_EXPLANATION:
        if reply.kind == netlink.NLMSG_ERROR:  # the request is quoted first
            quoted, *_ = HEADER.unpack_from(reply.data, at)
            if reply.flags & _CAPPED:
                quoted = HEADER.size
            at += quoted + -quoted % 4
        text = dict(nested(reply.data, at)).get(_EXPLANATION, b"").rstrip(b"\0").decode(errors="replace")
    return OSError(-error, text or os.strerror(-error))


def _check(reply: NetlinkMessage) -> None:
    if error := _error(reply):
        raise error
