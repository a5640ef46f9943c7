"""Conntrack entries as ctnetlink reports them, and the requests that copy them. Pure.

An entry has two tuples: how the client's packets arrive, and how the server's do. Without NAT, one is the reverse of
the other. With SNAT to 203.0.113.1:

    original    192.168.0.7:5000 -> 198.51.100.9:443
    reply       198.51.100.9:443 -> 203.0.113.1:61000

A *copy* is the entry that a standby writes from the owner's message. It differs in three ways, because a standby sees
none of the packets. Its timeout is long. It does not check TCP windows. A handshake counts as replied, so that it
accepts what follows (docs/protocol.md [SYNC-16]). Nothing labels an entry as a copy, so `is_unused_copy` recognizes
one by its TCP tracking flags, or else by its long timeout.

A message is a netlink header, struct nfgenmsg, and attributes. Each attribute has a length and a type of 2 bytes each,
and then its value, which may be more attributes. It is padded to a multiple of 4 bytes.

This slices bytes, because pyroute2 needs 128 µs to decode an entry. The numbers are those of
linux/netfilter/nfnetlink_conntrack.h and nf_conntrack_common.h.
"""

from __future__ import annotations

import contextlib
import socket
import struct
from collections.abc import Iterable, Iterator, Mapping

from vyos_agent.netlink.netlink_socket import ATTRIBUTE, HEADER, attribute

# Message types (IPCTNL_MSG_CT_*).
NEW = 0x100
GET = 0x101
DELETE = 0x102
GET_STATISTICS = 0x105
# Message flags (NLM_F_*).
REQUEST = 0x1
EXCLUSIVE = 0x200
CREATE = 0x400

# The results of `change`. Each is the event's effect on the number of entries. An entry of a dump counts as UPDATED.
CREATED = 1
UPDATED = 0
DELETED = -1

PASS_S = 3_600
"""The normal interval between complete copies. They repeat because traffic extends timeouts without an event."""
LIFETIME_S = 7_440
"""The minimum timeout of a copied long-lived entry. It outlasts the next complete copy, even a late one."""
ESTABLISHED_MIN_S = PASS_S + 7_440
"""The minimum timeout of a copied TCP connection, which may be idle for 7,440 s after a takeover (RFC 5382, REQ-5). The
original's timeout cannot be used: it is only 300 s while data is unacknowledged."""
HELPER_S = 3_600
"""The timeout that a helper may give to its connection. It is the default for SIP."""
OTHER_PROTOCOLS = -1
"""Stands in `Timeouts` for all protocols without timeouts of their own."""
DNS_QUERIES = -2
"""Stands in `Timeouts` for DNS queries, to which only the sysctls of UDP apply, and no timeout policy."""
DNS_PORT = 53
OFFLOADED_S = 120
"""The timeout of an entry in a flowtable, for which Linux 6.1 reports none. It is the default for a UDP stream."""

_START = struct.Struct("=IHH")
"""The length, the type and the flags of a message."""
_NUMBER = struct.Struct("!I")
_NESTED = 0x8000
_TYPE_MASK = 0x3FFF
_VALUE_AT = ATTRIBUTE.size
_NUMBER_ATTRIBUTE_BYTES = _VALUE_AT + _NUMBER.size

# The attributes of an entry (CTA_*).
_ORIGINAL = 1
_REPLY = 2
_STATUS = 3
_PROTOINFO = 4
_HELPER = 5
_NAT_SOURCE = 6
_TIMEOUT = 7
_MARK = 8
_NAT_DESTINATION = 13
_MASTER = 14
_SEQUENCE_ORIGINAL = 15
_SEQUENCE_REPLY = 16
_ZONE = 18
_LABELS = 22
_SYNPROXY = 24
_UNCHANGED = (_MARK, _HELPER, _SEQUENCE_ORIGINAL, _SEQUENCE_REPLY, _LABELS, _SYNPROXY)
"""Attributes that are copied as they are."""

# The attributes in _NAT_SOURCE and _NAT_DESTINATION (CTA_NAT_*, CTA_PROTONAT_*).
_NAT_MIN_ADDRESS = {4: 1, 16: 4}  # by the length of the address
_NAT_PORTS = 3
_NAT_MIN_PORT = 1

# The bits of _STATUS (IPS_*).
_EXPECTED = 1
_SEEN_REPLY = 2
_ASSURED = 4
_CONFIRMED = 8
_SOURCE_NAT = 16
_DESTINATION_NAT = 32
_OFFLOADED = 1 << 14

# The attributes in _PROTOINFO (CTA_PROTOINFO_TCP*), and where the kernel's messages have their values.
_TCP = 1
_TCP_STATE = 1
_TCP_FLAGS_ORIGINAL = 4
_TCP_FLAGS_REPLY = 5
_TCP_STATE_AT = 12
_TCP_FLAGS_ORIGINAL_AT = 36
_TCP_FLAGS_REPLY_AT = 44
_TCP_INFO_BYTES = 48

# The TCP tracking flags IP_CT_TCP_FLAG_BE_LIBERAL and IP_CT_TCP_FLAG_MAXACK_SET.
_LIBERAL = 8
_SEEN_ACK = 32

# The TCP states (TCP_CONNTRACK_*).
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
_PROTOCOL_AT: dict[int, int] = {socket.AF_INET: 32, socket.AF_INET6: 56}
"""Where an encoded tuple has its protocol number."""
_TUPLE_MIN_BYTES: dict[int, int] = {socket.AF_INET: 36, socket.AF_INET6: 60}
"""The size of a tuple without ports."""
_TUPLE_FIELDS: dict[int, tuple[slice, slice, slice, slice]] = {
    socket.AF_INET: (slice(12, 16), slice(20, 24), slice(40, 42), slice(48, 50)),
    socket.AF_INET6: (slice(12, 28), slice(32, 48), slice(64, 66), slice(72, 74)),
}
"""Where an encoded tuple has its source, destination, source port and destination port."""
_IPV4_ADDRESSES = struct.Struct("12x4s4x4s")
_IPV6_ADDRESSES = struct.Struct("12x16s4x16s")
"""The source and the destination in an encoded tuple."""
_ICMP = (socket.IPPROTO_ICMP, socket.IPPROTO_ICMPV6)
_WITH_PORTS = (socket.IPPROTO_TCP, socket.IPPROTO_UDP, socket.IPPROTO_GRE, socket.IPPROTO_SCTP, socket.IPPROTO_UDPLITE)

Ends = tuple[bytes, bytes, bytes, bytes]
"""The source and destination addresses of the original tuple, and then of the reply tuple. All are packed.

The reply's source is the destination after DNAT, and the reply's destination is the source after SNAT."""
Timeouts = Mapping[tuple[int, bool], int]
"""The longest timeout in seconds that a packet gives to an entry, by its protocol or OTHER_PROTOCOLS, and by whether
it is established (TCP) or assured (other protocols)."""


class Malformed(ValueError):
    """An invalid conntrack message or stream record."""


def _nested(kind: int, *members: bytes) -> bytes:
    return attribute(kind | _NESTED, b"".join(members))


def _tcp_flag_attributes(flags: int, mask: int) -> bytes:
    """Return the attributes that set the tracking flags within `mask` to `flags`, in both directions."""
    value = bytes((flags, mask))
    return attribute(_TCP_FLAGS_ORIGINAL, value) + attribute(_TCP_FLAGS_REPLY, value)


_WINDOWS_IGNORED = _tcp_flag_attributes(_LIBERAL, mask=_LIBERAL | _SEEN_ACK)
_TCP_STATES = [
    _nested(_PROTOINFO, _nested(_TCP, attribute(_TCP_STATE, bytes([state])), _WINDOWS_IGNORED)) for state in range(256)
]
"""The CTA_PROTOINFO of a copied entry, by TCP state. Window checks are off, because a standby cannot track windows.
IP_CT_TCP_FLAG_MAXACK_SET is cleared, so that this flag shows whether a packet has matched the entry since."""
_BE_LIBERAL = _nested(_PROTOINFO, _nested(_TCP, _tcp_flag_attributes(_LIBERAL, mask=_LIBERAL)))
"""The CTA_PROTOINFO that turns window checks off, and keeps the state and the other flags."""
_MASTER_KIND = struct.pack("=H", _MASTER | _NESTED)
_STATUS_HEAD = ATTRIBUTE.pack(_NUMBER_ATTRIBUTE_BYTES, _STATUS)
_TIMEOUT_HEAD = ATTRIBUTE.pack(_NUMBER_ATTRIBUTE_BYTES, _TIMEOUT)


def split(data: bytes) -> Iterator[bytes]:
    """Yield the netlink messages in a datagram or a part of the stream. Raises Malformed."""
    at = 0
    end = len(data)
    while at < end:
        length = 0
        if end - at >= _TUPLES_AT:
            length, _, _ = _START.unpack_from(data, at)
        if not _TUPLES_AT <= length <= end - at or length % 4:
            raise Malformed("the length of an entry is wrong")
        yield data[at : at + length]
        at += length


def ends(message: bytes) -> Ends:
    """Return the addresses in a message of the kernel, whose first attributes are the two tuples."""
    original_bytes, _ = ATTRIBUTE.unpack_from(message, _TUPLES_AT)
    addresses = _IPV4_ADDRESSES if message[HEADER.size] == socket.AF_INET else _IPV6_ADDRESSES
    return addresses.unpack_from(message, _TUPLES_AT) + addresses.unpack_from(message, _TUPLES_AT + original_bytes)


def original(message: bytes) -> bytes:
    """Return the original tuple in a message of the kernel, encoded."""
    length, _ = ATTRIBUTE.unpack_from(message, _TUPLES_AT)
    return message[_TUPLES_AT : _TUPLES_AT + length]


def change(message: bytes) -> int:
    """Return what an event reports: CREATED, UPDATED or DELETED."""
    _, kind, flags = _START.unpack_from(message)
    if kind == DELETE:
        return DELETED
    return CREATED if flags & CREATE else UPDATED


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
    return bool(kind == DELETE and port)  # the kernel's own netlink port is 0


def may_have_master(message: bytes) -> bool:
    """Return whether a message may have a master connection (CTA_TUPLE_MASTER), without decoding it."""
    return _MASTER_KIND in message


class Entry:
    """One event of a connection, or its entry in a dump. Raises Malformed.

    Each request method takes a sequence `number`, which the kernel includes in its error reply. The
    number 0 marks a request whose error does not matter.
    """

    __slots__ = ("_attributes", "_family", "_nfgenmsg", "_status", "change", "ends", "key", "original", "reply")

    def __init__(self, message: bytes) -> None:
        attributes: dict[int, bytes] = {}
        at = _TUPLES_AT
        end = len(message)
        while at < end:
            length, kind = ATTRIBUTE.unpack_from(message, at)
            following = at + ((length + 3) & ~3)  # with the padding
            if length < _VALUE_AT or following > end:
                raise Malformed("the length of an attribute is wrong")
            attributes[kind & _TYPE_MASK] = message[at:following]
            at = following

        self._attributes = attributes
        """The encoded attributes with their headers, by type."""
        self._family = message[HEADER.size]
        self._nfgenmsg = message[HEADER.size : _TUPLES_AT]
        self.change = change(message)
        self.original = attributes.get(_ORIGINAL, b"")
        self.reply = attributes.get(_REPLY, b"")
        self.key = self.original + attributes.get(_ZONE, b"")
        """The original tuple and the zone, which identify the connection."""

        # A request to delete without a tuple would empty the table.
        min_bytes = _TUPLE_MIN_BYTES.get(self._family)
        has_tuples = min_bytes is not None and len(self.original) >= min_bytes and len(self.reply) >= min_bytes
        if not has_tuples or not message.startswith(self.original + self.reply, _TUPLES_AT):
            raise Malformed("an entry lacks a tuple")
        self.ends = ends(message)

        status = attributes.get(_STATUS, b"")
        self._status = int.from_bytes(status[_VALUE_AT:])
        if self.change == DELETED:
            return
        has_status = len(status) == _NUMBER_ATTRIBUTE_BYTES
        has_timeout = len(attributes.get(_TIMEOUT, b"")) == _NUMBER_ATTRIBUTE_BYTES
        if not (has_status and has_timeout):
            # Only an entry in a flowtable may lack its timeout.
            if not (has_status and self._status & _OFFLOADED):
                raise Malformed("an entry lacks its status or its timeout")
            attributes[_TIMEOUT] = _TIMEOUT_HEAD + _NUMBER.pack(OFFLOADED_S)
            if self.protocol == socket.IPPROTO_TCP:  # a FIN or a reset ends the offload
                attributes.setdefault(_PROTOINFO, _TCP_STATES[_ESTABLISHED])

    def supersede(self, earlier: Entry) -> None:
        """Fill in the attributes that this partial update lacks from an earlier event of the same connection."""
        if self.change == UPDATED and earlier.change != DELETED and earlier.reply == self.reply:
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
        source, _, reply_source, _ = self.ends
        return source, reply_source

    @property
    def reply_destination(self) -> bytes:
        """The client's address after any SNAT."""
        _, _, _, reply_destination = self.ends
        return reply_destination

    @property
    def protocol(self) -> int:
        """The IP protocol number."""
        return self.original[_PROTOCOL_AT[self._family]]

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
        return self.original[_VALUE_AT:] == other.reply[_VALUE_AT:]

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
        if master is None:
            return None
        zone = self._attributes.get(_ZONE, b"")
        return self._request(GET, 0, number, _nested(_ORIGINAL, master[_VALUE_AT:]) + zone)

    def deletion(self, number: int) -> bytes:
        """Encode a deletion by the reply tuple, so that a local entry with a different NAT mapping is not deleted."""
        return self._request(DELETE, 0, number, self._reply_key)

    def update(self, number: int) -> bytes:
        """Encode two requests to update the local entry, because the kernel looks up only one tuple for each.

        The first changes nothing, and fails if no entry has the original tuple. The second writes the state, and fails
        if no entry has the reply tuple, as when the local entry has another NAT mapping.
        """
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
            # A query gets only the rest of its timeout, or a busy resolver would need twice as many NAT ports after a
            # move. Other flows get the full timeout, because they may have had packets without an event.
            copy_age_s = LIFETIME_S - self._timeout_s  # the copy was written with LIFETIME_S
            timeout_s = max(1, timeouts_s.get((DNS_QUERIES, False), timeout_s) - copy_age_s)
        return self._request(NEW, 0, number, self.key + _TIMEOUT_HEAD + _NUMBER.pack(timeout_s))

    def liberalization(self, number: int) -> bytes:
        """Encode the request that turns off the local entry's TCP window checks, and changes nothing else."""
        return self._request(NEW, 0, number, self.key + _BE_LIBERAL)

    @property
    def _is_dns_query(self) -> bool:
        """Whether this is a single exchange with UDP port 53. A lasting flow, such as a tunnel, is assured."""
        *_, destination_port = _TUPLE_FIELDS[self._family]
        to_dns = self.protocol == socket.IPPROTO_UDP and int.from_bytes(self.original[destination_port]) == DNS_PORT
        return to_dns and not self._status & _ASSURED

    def _longest_s(self, timeouts_s: Timeouts) -> int:
        """Return the longest timeout that a packet can give to this entry."""
        established = bool(self._status & _ASSURED) if self._tcp_state is None else self._tcp_state == _ESTABLISHED
        other_s = timeouts_s.get((OTHER_PROTOCOLS, established), ESTABLISHED_MIN_S)
        timeout_s = timeouts_s.get((self.protocol, established), other_s)
        return max(timeout_s, HELPER_S) if _HELPER in self._attributes else timeout_s

    @property
    def _lifetime_s(self) -> int:
        return ESTABLISHED_MIN_S if self.protocol == socket.IPPROTO_TCP else LIFETIME_S

    @property
    def _progress(self) -> tuple[int, int]:
        """A sort key that grows as the connection advances: the TCP state, and then the status."""
        if self.presumes_reply:
            return _SYN_SENT, 0
        return self._tcp_state or 0, self._status & (_SEEN_REPLY | _ASSURED)

    @property
    def _reply_key(self) -> bytes:
        return self.reply + self._attributes.get(_ZONE, b"")

    @property
    def _timeout_s(self) -> int:
        return int.from_bytes(self._attributes[_TIMEOUT][_VALUE_AT:], "big")

    @property
    def _tcp_flags(self) -> tuple[int, ...]:
        """The TCP tracking flags of both directions; none if the message lacks them."""
        info = self._attributes.get(_PROTOINFO, b"")
        if self._tcp_state is None or len(info) < _TCP_INFO_BYTES:
            return ()
        return info[_TCP_FLAGS_ORIGINAL_AT], info[_TCP_FLAGS_REPLY_AT]

    @property
    def _tcp_state(self) -> int | None:
        info = self._attributes.get(_PROTOINFO, b"")
        if len(info) <= _TCP_STATE_AT:
            return None
        _, kind = ATTRIBUTE.unpack_from(info, _VALUE_AT)
        return info[_TCP_STATE_AT] if kind == _TCP | _NESTED else None

    def _request(self, kind: int, flags: int, number: int, body: bytes) -> bytes:
        return HEADER.pack(_TUPLES_AT + len(body), kind, REQUEST | flags, number, 0) + self._nfgenmsg + body

    def _state(self, more_status: int, *, exact: bool = False) -> bytes:
        """Return the attributes of the copy, apart from its tuples and its NAT.

        `more_status` has additional status bits to copy. With `exact`, a handshake is not marked as replied.
        """
        attributes = self._attributes
        tcp_state = self._tcp_state
        timeout_s = self._timeout_s
        if tcp_state in _EXTENDED_BY_TRAFFIC:
            timeout_s = max(timeout_s, self._lifetime_s)

        status = (self._status & (_SEEN_REPLY | _ASSURED | more_status)) | _CONFIRMED
        # The handshake may be complete by now ([SYNC-16]). SYNPROXY needs SYN_SENT for its handshake with the server.
        if tcp_state == _SYN_SENT and not exact and _SYNPROXY not in attributes:
            tcp_state = _SYN_RECV
            status |= _SEEN_REPLY
        elif tcp_state is None and self.protocol == socket.IPPROTO_TCP:
            status |= _SEEN_REPLY  # a partial update must keep this bit, because it cannot be cleared

        info = attributes.get(_PROTOINFO, b"") if tcp_state is None else _TCP_STATES[tcp_state]
        rest = [attributes[kind] for kind in _UNCHANGED if kind in attributes]
        return b"".join((_STATUS_HEAD, _NUMBER.pack(status), _TIMEOUT_HEAD, _NUMBER.pack(timeout_s), info, *rest))

    def _nat_attributes(self) -> bytes:
        """Return the reply tuple and the NAT attributes of a new entry.

        Linux applies NAT only if it changes the reply tuple itself, so the request must have the tuple from before NAT.
        One exception saves time: if SNAT changes the address, which is enough of a change, the tuple keeps the port
        from after SNAT. With the original port, the kernel would search all other entries of the same source socket
        for a mapping to reuse.
        """
        original = self.original
        reply = self.reply
        if not self.has_nat:
            return reply

        source, destination, source_port, destination_port = _TUPLE_FIELDS[self._family]
        protocol = self.protocol
        before_nat = bytearray(reply)
        before_nat[source] = original[destination]
        before_nat[destination] = original[source]
        snat_port = b""
        dnat_port = b""
        if protocol in _WITH_PORTS:
            snat_port = reply[destination_port]
            dnat_port = reply[source_port]
            before_nat[source_port] = original[destination_port]
            if original[source] == reply[destination]:
                before_nat[destination_port] = original[source_port]
        elif protocol in _ICMP:  # the identifier of an echo request is its source port, in both directions
            snat_port = reply[source_port]
            before_nat[source_port] = original[source_port]

        dnat = _nat(_NAT_DESTINATION, reply[source], dnat_port)
        snat = _nat(_NAT_SOURCE, reply[destination], snat_port)
        return b"".join((before_nat, dnat, snat))


_PORT_BYTES = 2
_PORT_PADDING = b"\0\0"
_NAT_PORTS_BYTES = 2 * ATTRIBUTE.size + _PORT_BYTES + len(_PORT_PADDING)
_PORT_HEAD = ATTRIBUTE.pack(_NAT_PORTS_BYTES, _NAT_PORTS | _NESTED) + ATTRIBUTE.pack(
    ATTRIBUTE.size + _PORT_BYTES, _NAT_MIN_PORT
)


def _nat_head(kind: int, address_bytes: int, *, has_port: bool) -> bytes:
    """Return the two headers that precede the address in a NAT attribute."""
    inner_bytes = ATTRIBUTE.size + address_bytes
    outer_bytes = ATTRIBUTE.size + inner_bytes
    if has_port:
        outer_bytes += _NAT_PORTS_BYTES
    return ATTRIBUTE.pack(outer_bytes, kind | _NESTED) + ATTRIBUTE.pack(inner_bytes, _NAT_MIN_ADDRESS[address_bytes])


_NAT_HEADS = {
    (kind, address_bytes, has_port): _nat_head(kind, address_bytes, has_port=has_port)
    for kind in (_NAT_SOURCE, _NAT_DESTINATION)
    for address_bytes in _NAT_MIN_ADDRESS
    for has_port in (False, True)
}


def _nat(kind: int, address: bytes, port: bytes) -> bytes:
    """Return the attribute for NAT to exactly this address, and to this port if there is one."""
    head = _NAT_HEADS[kind, len(address), bool(port)] + address
    return head + _PORT_HEAD + port + _PORT_PADDING if port else head
