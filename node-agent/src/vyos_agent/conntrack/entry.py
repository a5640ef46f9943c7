"""Conntrack entries as ctnetlink reports them, and the requests that copy them. Pure.

This slices bytes, because pyroute2 needs 128 µs to decode an entry. The numbers are those of
linux/netfilter/nfnetlink_conntrack.h and nf_conntrack_common.h.
"""

from __future__ import annotations

import contextlib
import socket
import struct
from collections.abc import Iterable, Iterator, Mapping

from vyos_agent.netlink.netlink_socket import ATTRIBUTE, HEADER, attribute

NEW = 0x100
GET = 0x101
DELETE = 0x102
GET_STATISTICS = 0x105
REQUEST = 0x1
EXCLUSIVE = 0x200
CREATE = 0x400

PASS_S = 3_600
"""The normal interval between complete copies. They repeat because traffic extends timeouts without an event."""
LIFETIME_S = 7_440
"""The minimum timeout of a copied long-lived entry. It outlasts the next complete copy, even a late one."""
ESTABLISHED_MIN_S = PASS_S + 7_440
"""The minimum timeout of a copied TCP connection, which may be idle for 7,440 s after a takeover (RFC 5382, REQ-5). The
original's timeout cannot be used: it is only 300 s while data is unacknowledged."""
HELPER_S = 3_600
"""The timeout that a helper may give to its connection. It is the default for SIP."""
OTHER_PROTOCOLS, DNS_QUERIES = -1, -2
"""Keys of `Timeouts` that are no protocol numbers."""
DNS_PORT = 53
OFFLOADED_S = 120
"""The timeout of an entry in a flowtable, for which Linux 6.1 reports none. It is the default for a UDP stream."""

_START = struct.Struct("=IHH")
_NUMBER = struct.Struct("!I")
_NESTED = 0x8000
_TYPE_MASK = 0x3FFF
_ORIGINAL, _REPLY, _STATUS, _PROTOINFO, _HELPER, _NAT_SOURCE, _TIMEOUT, _MARK = range(1, 9)
_NAT_DESTINATION = 13
_MASTER = 14
_SEQUENCE_ORIGINAL = 15
_SEQUENCE_REPLY = 16
_ZONE = 18
_LABELS = 22
_SYNPROXY = 24
_UNCHANGED = (_MARK, _HELPER, _SEQUENCE_ORIGINAL, _SEQUENCE_REPLY, _LABELS, _SYNPROXY)
"""Attributes that are copied as they are."""
_EXPECTED = 1
_SEEN_REPLY = 2
_ASSURED = 4
_CONFIRMED = 8
_SOURCE_NAT = 16
_DESTINATION_NAT = 32
_OFFLOADED = 1 << 14
_TCP = 1
_LIBERAL = 8
_SEEN_ACK = 32
_SYN_SENT = 1
_SYN_RECV = 2
_ESTABLISHED = 3
_FIN_WAIT = 4
_CLOSE_WAIT = 5
_TIME_WAIT = 7
_CLOSE = 8
_EXTENDED_BY_TRAFFIC = frozenset({None, _ESTABLISHED, _FIN_WAIT, _CLOSE_WAIT})
"""The TCP states in which packets renew the timeout. None stands for other protocols."""
_TUPLES_AT = HEADER.size + 4  # after struct nfgenmsg, which begins with the family
_ADDRESS_BYTES: dict[int, int] = {socket.AF_INET: 4, socket.AF_INET6: 16}
_TUPLE_FIELDS: dict[int, tuple[slice, slice, slice, slice]] = {
    socket.AF_INET: (slice(12, 16), slice(20, 24), slice(40, 42), slice(48, 50)),
    socket.AF_INET6: (slice(12, 28), slice(32, 48), slice(64, 66), slice(72, 74)),
}
"""Where an encoded tuple has its two addresses and its two ports."""
_ADDRESS_PAIRS = {True: struct.Struct("12x4s4x4s"), False: struct.Struct("12x16s4x16s")}
"""The layout of the two addresses in an encoded tuple, for IPv4 (True) and IPv6 (False)."""
_ICMP = (socket.IPPROTO_ICMP, socket.IPPROTO_ICMPV6)
_WITH_PORTS = (socket.IPPROTO_TCP, socket.IPPROTO_UDP, socket.IPPROTO_GRE, socket.IPPROTO_SCTP, socket.IPPROTO_UDPLITE)

Ends = tuple[bytes, bytes, bytes, bytes]
"""The source and destination addresses of the original tuple, and then of the reply tuple."""
Timeouts = Mapping[tuple[int, bool], int]
"""The longest timeout in seconds that a packet gives to an entry, by its protocol or OTHER_PROTOCOLS, and by whether
it is established (TCP) or assured (other protocols)."""


class Malformed(ValueError):
    """An invalid conntrack message or stream record."""


def _nested(kind: int, *members: bytes) -> bytes:
    return attribute(kind | _NESTED, b"".join(members))


_WINDOWS_IGNORED = b"".join(attribute(direction, bytes((_LIBERAL, _LIBERAL | _SEEN_ACK))) for direction in (4, 5))
_TCP_STATES = [_nested(_PROTOINFO, _nested(_TCP, attribute(1, bytes([n])), _WINDOWS_IGNORED)) for n in range(256)]
"""The CTA_PROTOINFO of a copied entry, by TCP state. Window checks are off, because a standby cannot track windows.
IP_CT_TCP_FLAG_MAXACK_SET is cleared, so that this flag shows whether a packet has matched the entry since."""
_BE_LIBERAL = _nested(_PROTOINFO, _nested(_TCP, *(attribute(side, bytes((_LIBERAL, _LIBERAL))) for side in (4, 5))))
"""The CTA_PROTOINFO that turns window checks off, and keeps the state and the other flags."""
_MASTER_KIND = ATTRIBUTE.pack(0, _MASTER | _NESTED)[2:]
_STATUS_HEAD, _TIMEOUT_HEAD = (ATTRIBUTE.pack(8, kind) for kind in (_STATUS, _TIMEOUT))


def split(data: bytes) -> Iterator[bytes]:
    """Yield the netlink messages in a datagram or a part of the stream. Raises Malformed."""
    at = 0
    end = len(data)
    while at < end:
        length = _START.unpack_from(data, at)[0] if end - at >= _TUPLES_AT else 0
        if not _TUPLES_AT <= length <= end - at or length % 4:
            raise Malformed("the length of an entry is wrong")
        yield data[at : at + length]
        at += length


def ends(message: bytes) -> Ends:
    """Return the addresses in a message of the kernel, whose first attributes are the two tuples."""
    reply = _TUPLES_AT + ATTRIBUTE.unpack_from(message, _TUPLES_AT)[0]
    pair = _ADDRESS_PAIRS[message[HEADER.size] == socket.AF_INET]
    return pair.unpack_from(message, _TUPLES_AT) + pair.unpack_from(message, reply)


def original(message: bytes) -> bytes:
    """Return the original tuple in a message of the kernel, encoded."""
    return message[_TUPLES_AT : _TUPLES_AT + ATTRIBUTE.unpack_from(message, _TUPLES_AT)[0]]


def change(message: bytes) -> int:
    """Return how an event changes the number of entries: 1, 0 or -1."""
    _, kind, flags = _START.unpack_from(message)
    return -1 if kind == DELETE else 1 if flags & CREATE else 0


def as_dumped(message: bytes) -> bytes:
    """Convert any event, including a deletion, to the format of a dump message."""
    return HEADER.pack(len(message), NEW, 0, 0, 0) + message[HEADER.size :]


def usable(messages: Iterable[bytes]) -> Iterator[Entry]:
    """Decode messages, and skip the malformed ones."""
    for message in messages:
        with contextlib.suppress(Malformed):
            yield Entry(message)


def is_deleted_by_program(message: bytes) -> bool:
    """Return whether an event reports that a program such as conntrack has deleted an entry."""
    _, kind, _, _, port = HEADER.unpack_from(message)
    return bool(kind == DELETE and port)


def may_have_master(message: bytes) -> bool:
    """Return whether a message may have a master connection (CTA_TUPLE_MASTER), without decoding it."""
    return _MASTER_KIND in message


class Entry:
    """One event of a connection, or its entry in a dump. Raises Malformed.

    Each request method takes a sequence `number`, which the kernel includes in its error reply.
    """

    __slots__ = ("_attributes", "_family", "_status", "change", "ends", "key", "original", "reply")

    def __init__(self, message: bytes) -> None:
        attributes: dict[int, bytes] = {}
        at = _TUPLES_AT
        end = len(message)
        while at < end:
            length, kind = ATTRIBUTE.unpack_from(message, at)
            following = at + (length + 3 & ~3)
            if length < 4 or following > end:
                raise Malformed("the length of an attribute is wrong")
            attributes[kind & _TYPE_MASK] = message[at:following]
            at = following
        self._attributes = attributes
        self._family = message[HEADER.size : _TUPLES_AT]
        self.change = change(message)
        self.original = attributes.get(_ORIGINAL, b"")
        self.reply = attributes.get(_REPLY, b"")
        self.key = self.original + attributes.get(_ZONE, b"")
        """The original tuple and the zone, which identify the connection."""
        # A request to delete without a tuple would empty the table.
        least = 28 + 2 * _ADDRESS_BYTES.get(self._family[0], end)
        if min(len(self.original), len(self.reply)) < least or not message.startswith(
            self.original + self.reply, _TUPLES_AT
        ):
            raise Malformed("an entry lacks a tuple")
        self.ends = ends(message)
        status = attributes.get(_STATUS, b"")
        self._status = int.from_bytes(status[4:])
        if self.change >= 0 and not len(status) == len(attributes.get(_TIMEOUT, b"")) == 8:
            if len(status) != 8 or not self._status & _OFFLOADED:
                raise Malformed("an entry lacks its status or its timeout")
            attributes[_TIMEOUT] = _TIMEOUT_HEAD + _NUMBER.pack(OFFLOADED_S)
            if self.protocol == socket.IPPROTO_TCP:  # a FIN or a reset ends the offload
                attributes.setdefault(_PROTOINFO, _TCP_STATES[_ESTABLISHED])

    def supersede(self, earlier: Entry) -> None:
        """Fill in the attributes that this partial update lacks from an earlier event of the same connection."""
        if self.change == 0 and earlier.change >= 0 and earlier.reply == self.reply:
            self._attributes = earlier._attributes | self._attributes
            self.change = earlier.change

    @property
    def seen_reply(self) -> bool:
        """Whether the connection has had a reply."""
        return bool(self._status & _SEEN_REPLY) and not self.presumes_reply

    @property
    def presumes_reply(self) -> bool:
        """Whether this is an unused copy of a TCP handshake, which is marked as replied in advance ([SYNC-16])."""
        return self._tcp_state == _SYN_RECV and self.is_unused_copy({})

    @property
    def is_lasting(self) -> bool:
        """Whether packets renew the entry's timeout. If not, its copy expires at the same time as the original."""
        return self._tcp_state in _EXTENDED_BY_TRAFFIC

    @property
    def has_nat(self) -> bool:
        """Whether the connection has SNAT or DNAT."""
        return bool(self._status & (_SOURCE_NAT | _DESTINATION_NAT))

    @property
    def hosts(self) -> tuple[bytes, bytes]:
        """The real addresses of the client and the server."""
        return self.ends[0], self.ends[2]

    @property
    def protocol(self) -> int:
        """The IP protocol number."""
        return self.original[24 + 2 * _ADDRESS_BYTES[self._family[0]]]

    @property
    def is_closed(self) -> bool:
        """Whether this is a TCP connection that has ended."""
        return self._tcp_state in (_TIME_WAIT, _CLOSE)

    @property
    def checks_windows(self) -> bool:
        """Whether this is a TCP connection whose packets are invalid outside of the last seen windows."""
        return any(not flags & _LIBERAL for flags in self._tcp_flags)

    @property
    def seen_ack(self) -> bool:
        """Whether a TCP acknowledgement has matched the entry on this node."""
        return any(flags & _SEEN_ACK for flags in self._tcp_flags)

    def is_unused_copy(self, timeouts_s: Timeouts) -> bool:
        """Return whether this is a copied entry that no packet has matched yet. False if that is unknown."""
        if self._status & _OFFLOADED:
            return False
        if tcp_flags := self._tcp_flags:
            return all(flags & (_LIBERAL | _SEEN_ACK) == _LIBERAL for flags in tcp_flags)
        return self.has_timeout_of_copy(timeouts_s)

    def has_timeout_of_copy(self, timeouts_s: Timeouts) -> bool:
        """Return whether the timeout is above `timeouts_s` but within a copy's lifetime, which identifies a copy."""
        return self._longest_s(timeouts_s) < self._timeout_s <= self._lifetime_s and not self._status & _OFFLOADED

    def is_reverse_of(self, other: Entry) -> bool:
        """Return whether this entry was created by a reply packet of the connection `other`."""
        return self.original[4:] == other.reply[4:]

    def is_ahead_of(self, other: Entry) -> bool:
        """Return whether this entry shows a later state of the connection than `other`."""
        return self._progress > other._progress

    # -- requests

    def lookup(self, number: int, *, by_reply: bool = False) -> bytes:
        """Encode a lookup by the original tuple or the reply tuple. The kernel matches it in either direction."""
        return self._request(GET, 0, number, self._reply_key if by_reply else self.key)

    def master_lookup(self, number: int) -> bytes | None:
        """Encode the lookup of the master connection, such as FTP's control connection; None if there is none."""
        master = self._attributes.get(_MASTER)
        zone = self._attributes.get(_ZONE, b"")
        return master and self._request(GET, 0, number, _nested(_ORIGINAL, master[4:]) + zone)

    def deletion(self, number: int) -> bytes:
        """Encode a deletion by the reply tuple, so that a local entry with a different NAT mapping is not deleted."""
        return self._request(DELETE, 0, number, self._reply_key)

    def update(self, number: int) -> bytes:
        """Encode two requests to update the local entry. One fails if the entry's NAT mapping or client differs."""
        exists = self._request(NEW, 0, number, self.key)
        return exists + self._request(NEW, 0, number, self._reply_key + self._state(_EXPECTED))

    def creation(self, number: int, *, related: bool = True) -> bytes:
        """Encode the request that creates the entry. With `related`, link it to its master connection, if any."""
        master = self._attributes.get(_MASTER, b"") if related else b""
        return self._request(
            NEW, CREATE | EXCLUSIVE, number, self.key + self._nat_attributes() + self._state(0) + master
        )

    def replacement(self, number: int) -> bytes:
        """Encode the requests that delete the entries which have one of the two tuples, and then create the entry."""
        return self.deletion(0) + self._request(DELETE, 0, 0, self.key) + self.creation(number)

    def unrelated_creation(self, number: int) -> bytes:
        """Encode the request that creates the entry without a link to its master connection."""
        return self.creation(number, related=False)

    def exact_replacement(self, number: int) -> bytes:
        """Encode the requests that replace the copy of a handshake with an entry that is not marked as replied."""
        body = self.key + self._nat_attributes() + self._state(0, exact=True) + self._attributes.get(_MASTER, b"")
        return self.deletion(0) + self._request(NEW, CREATE | EXCLUSIVE, number, body)

    def shortening(self, number: int, timeouts_s: Timeouts) -> bytes:
        """Encode the request that sets the local entry's timeout from `timeouts_s`, and changes nothing else."""
        timeout_s = self._longest_s(timeouts_s)
        if self._is_dns_query:
            # Other flows may have had packets without an event, so their timeouts start again. If those of queries
            # did, a busy resolver would need twice as many NAT ports after a move.
            age_s = LIFETIME_S - self._timeout_s
            timeout_s = max(1, timeouts_s.get((DNS_QUERIES, False), timeout_s) - age_s)
        return self._request(NEW, 0, number, self.key + _TIMEOUT_HEAD + _NUMBER.pack(timeout_s))

    def liberalization(self, number: int) -> bytes:
        """Encode the request that turns off the local entry's TCP window checks, and changes nothing else."""
        return self._request(NEW, 0, number, self.key + _BE_LIBERAL)

    @property
    def _is_dns_query(self) -> bool:
        """Whether this is a single exchange with UDP port 53. A lasting flow, such as a tunnel, is assured."""
        *_, destination_port = _TUPLE_FIELDS[self._family[0]]
        to_dns = self.protocol == socket.IPPROTO_UDP and int.from_bytes(self.original[destination_port]) == DNS_PORT
        return to_dns and not self._status & _ASSURED

    def _longest_s(self, timeouts_s: Timeouts) -> int:
        established = bool(self._status & _ASSURED) if self._tcp_state is None else self._tcp_state == _ESTABLISHED
        other_s = timeouts_s.get((OTHER_PROTOCOLS, established), ESTABLISHED_MIN_S)
        return max(timeouts_s.get((self.protocol, established), other_s), HELPER_S * (_HELPER in self._attributes))

    @property
    def _lifetime_s(self) -> int:
        return ESTABLISHED_MIN_S if self.protocol == socket.IPPROTO_TCP else LIFETIME_S

    @property
    def _progress(self) -> tuple[int, int]:
        if self.presumes_reply:
            return _SYN_SENT, 0
        return self._tcp_state or 0, self._status & (_SEEN_REPLY | _ASSURED)

    @property
    def _reply_key(self) -> bytes:
        return self.reply + self._attributes.get(_ZONE, b"")

    @property
    def _timeout_s(self) -> int:
        return int.from_bytes(self._attributes[_TIMEOUT][4:], "big")

    @property
    def _tcp_flags(self) -> tuple[int, ...]:
        """The TCP tracking flags of both directions; none if the message lacks them."""
        info = self._attributes.get(_PROTOINFO, b"")
        return (info[36], info[44]) if self._tcp_state is not None and len(info) >= 48 else ()

    @property
    def _tcp_state(self) -> int | None:
        info = self._attributes.get(_PROTOINFO, b"")
        return info[12] if len(info) > 12 and ATTRIBUTE.unpack_from(info, 4)[1] == _TCP | _NESTED else None

    def _request(self, kind: int, flags: int, number: int, body: bytes) -> bytes:
        return HEADER.pack(_TUPLES_AT + len(body), kind, REQUEST | flags, number, 0) + self._family + body

    def _state(self, more_status: int, *, exact: bool = False) -> bytes:
        attributes = self._attributes
        tcp_state = self._tcp_state
        timeout_s = self._timeout_s
        if tcp_state in _EXTENDED_BY_TRAFFIC:
            timeout_s = max(timeout_s, self._lifetime_s)
        status = self._status & (_SEEN_REPLY | _ASSURED | more_status) | _CONFIRMED
        # The handshake may be complete by now ([SYNC-16]). SYNPROXY needs SYN_SENT for its handshake with the server.
        if tcp_state == _SYN_SENT and not exact and _SYNPROXY not in attributes:
            tcp_state = _SYN_RECV
            status = status | _SEEN_REPLY
        elif tcp_state is None and self.protocol == socket.IPPROTO_TCP:
            status |= _SEEN_REPLY  # a partial update must keep this bit, because it cannot be cleared
        info = attributes.get(_PROTOINFO, b"") if tcp_state is None else _TCP_STATES[tcp_state]
        rest = [attributes[kind] for kind in _UNCHANGED if kind in attributes]
        return b"".join((_STATUS_HEAD, _NUMBER.pack(status), _TIMEOUT_HEAD, _NUMBER.pack(timeout_s), info, *rest))

    def _nat_attributes(self) -> bytes:
        """Return the reply tuple and the NAT attributes of a new entry.

        Linux applies NAT only if it changes the reply tuple itself, so the request must have the tuple from before NAT.
        If the source address changes, that tuple keeps the translated port. With the original port, the kernel would
        compare the entry with all other entries of the same source socket.
        """
        original = self.original
        reply = self.reply
        if not self.has_nat:
            return reply
        first, second, one, two = _TUPLE_FIELDS[self._family[0]]
        protocol = self.protocol
        before = bytearray(reply)
        before[first], before[second] = original[second], original[first]
        source_port = destination_port = b""
        if protocol in _WITH_PORTS:
            source_port = reply[two]
            destination_port = reply[one]
            before[one] = original[two]
            if original[first] == reply[second]:
                before[two] = original[one]
        elif protocol in _ICMP:  # the identifier of an echo request is its source port, in both directions
            source_port = reply[one]
            before[one] = original[one]
        dnat = _nat(_NAT_DESTINATION, reply[first], destination_port)
        return b"".join((before, dnat, _nat(_NAT_SOURCE, reply[second], source_port)))


_NAT_HEADS = {
    (kind, size, ports): ATTRIBUTE.pack(8 + size + 12 * ports, kind | _NESTED) + ATTRIBUTE.pack(4 + size, minimum)
    for kind in (_NAT_SOURCE, _NAT_DESTINATION)
    for size, minimum in ((4, 1), (16, 4))
    for ports in (False, True)
}
_PORT_HEAD = ATTRIBUTE.pack(12, 3 | _NESTED) + ATTRIBUTE.pack(6, 1)


def _nat(kind: int, address: bytes, port: bytes) -> bytes:
    """Return the attribute for NAT to exactly this address, and to this port if there is one."""
    head = _NAT_HEADS[kind, len(address), bool(port)] + address
    return head + _PORT_HEAD + port + b"\0\0" if port else head
