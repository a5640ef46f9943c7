"""Decode the conditions of a rule of nftables that concern addresses and interfaces.

The kernel stores a rule as expressions: one loads a value, and a later one tests it. Each kind of test, whether a
comparison, a prefix, a range or a set, is read as a list of intervals. For example, `oifname "eth*"` compares only
three bytes, and stands for all values that begin with them. The numbers are those of linux/netfilter/nf_tables.h.
"""

from __future__ import annotations

import contextlib
import enum
import heapq
import ipaddress
import itertools
import math
import socket
import sys
from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

from pyroute2.netlink import NLM_F_DUMP

from vyos_agent.netlink.netlink_socket import NetlinkSocket, nested
from vyos_agent.netlink.nft_messages import GET_ELEMENTS, GET_SET, message, text, unpack
from vyos_agent.netlink.postrouting import EncodedRule, Expression

Network = ipaddress.IPv4Network | ipaddress.IPv6Network

INTERVALS_MAX = 256
"""How many elements of a set count, and how many networks of a condition."""

_ANY_IPV4 = ipaddress.IPv4Network("0.0.0.0/0")
_ANY_IPV6 = ipaddress.IPv6Network("::/0")
_META_KEY = 2
_IIF = 4
_OIF = 5
_IIFNAME = 6
_OIFNAME = 7
_NFPROTO = 15
_PAYLOAD_BASE = 2
_PAYLOAD_OFFSET = 3
_NETWORK_HEADER = 1
_SOURCE_BYTES_AT = {12: 4, 8: 16}
_DESTINATION_AT = (16, 24)
"""The offsets of the addresses in the headers of IPv4 and IPv6."""
_BITWISE_MASK = 4
_OPERATOR = 2
_UNEQUAL = 1
_AT_MOST = 3
_AT_LEAST = 5
_CMP_DATA = 3
_RANGE_FROM = 3
_RANGE_TO = 4
_LOOKUP_SET = 1
_LOOKUP_FLAGS = 5
_TABLE = 1
_SET = 2
_SET_FLAGS = 3
_HAS_INTERVALS = 4
_ELEMENTS_LIST = 3
_ELEMENT_KEY = 1
_ELEMENT_FLAGS = 3
_IFNAMSIZ = 16


class Field(enum.Enum):
    """What a condition tests."""

    SOURCE = enum.auto()
    """The source address, or the IP version."""
    DESTINATION = enum.auto()
    INCOMING = enum.auto()
    OUTGOING = enum.auto()
    OTHER = enum.auto()


class Condition(NamedTuple):
    """One condition of a rule."""

    field: Field
    is_negated: bool = False
    networks: frozenset[Network] = frozenset()
    """The sources that pass it. A negation has been applied."""
    names: frozenset[str] = frozenset()
    """The interfaces that it names. A name that ends with * is a prefix."""


class _Interval(NamedTuple):
    first: int
    last: int


def networks_of(family: int) -> frozenset[Network]:
    """Return all sources of an address family. The family inet has those of both IP versions."""
    if family == socket.AF_INET:
        return frozenset([_ANY_IPV4])
    return frozenset([_ANY_IPV6] if family == socket.AF_INET6 else [_ANY_IPV4, _ANY_IPV6])


def largest(networks: Iterable[Network]) -> frozenset[Network]:
    """Return at most INTERVALS_MAX networks. All but 200 IPv6 hosts, for example, are over 10,000 networks."""
    return frozenset(heapq.nsmallest(INTERVALS_MAX, networks, key=lambda network: network.prefixlen))


class Reader:
    """Decodes the rules of one reading. It requests each set only once."""

    def __init__(self, netlink: NetlinkSocket) -> None:
        self._netlink = netlink
        self._sets: dict[tuple[int, bytes, bytes], list[_Interval]] = {}

    def conditions(self, rule: EncodedRule, expressions: Sequence[Expression]) -> Iterator[Condition]:
        """Yield the conditions among a rule's expressions. Raises OSError."""
        loaded = Expression("", {})
        mask = b""
        for expression in expressions:
            if expression.name == "bitwise":
                mask = expression.data(_BITWISE_MASK) if _BITWISE_MASK in expression.operands else b""
            elif expression.name in ("cmp", "range", "lookup"):
                yield self._condition(loaded, mask, expression, rule)
            elif expression.iptables_match not in (None, "comment"):
                yield Condition(Field.OTHER)
            else:
                loaded = expression
                mask = b""

    def _condition(self, loaded: Expression, mask: bytes, test: Expression, rule: EncodedRule) -> Condition:
        is_negated = test.number(_LOOKUP_FLAGS if test.name == "lookup" else _OPERATOR) == _UNEQUAL
        is_of_header = loaded.name == "payload" and loaded.number(_PAYLOAD_BASE) == _NETWORK_HEADER
        offset = loaded.number(_PAYLOAD_OFFSET) if is_of_header else None
        key = loaded.number(_META_KEY) if loaded.name == "meta" else None

        if offset in _DESTINATION_AT:
            return Condition(Field.DESTINATION, is_negated)
        if offset in _SOURCE_BYTES_AT:
            size = _SOURCE_BYTES_AT[offset]
            intervals = self._intervals(test, mask, size, rule)
            passing = _gaps(intervals, size) if is_negated and intervals else intervals
            return Condition(Field.SOURCE, networks=largest(_networks(passing, size)))
        if key == _NFPROTO and test.name == "cmp" and not is_negated:
            return Condition(Field.SOURCE, networks=networks_of(test.data(_CMP_DATA)[0]))
        if key in (_IIFNAME, _OIFNAME):
            names = frozenset(map(_name, self._intervals(test, mask, _IFNAMSIZ, rule)))
        elif key in (_IIF, _OIF):
            names = frozenset(_names_of_indexes(self._intervals(test, mask, 4, rule)))
        else:
            return Condition(Field.OTHER)
        return Condition(Field.INCOMING if key in (_IIF, _IIFNAME) else Field.OUTGOING, is_negated, names=names)

    def _intervals(self, test: Expression, mask: bytes, size: int, rule: EncodedRule) -> list[_Interval]:
        """Return the values of a field with this many bytes that a test lists, in ascending order."""
        if test.name == "lookup":
            key = (rule.family, rule.table, test.operands[_LOOKUP_SET])
            if key not in self._sets:
                self._sets[key] = self._read_set(*key, size)
            return self._sets[key]
        first = test.data(_RANGE_FROM if test.name == "range" else _CMP_DATA)
        if len(first) > size:  # the same offset in the header of the other IP version
            return []
        lowest = int.from_bytes(first.ljust(size, b"\0"))
        if test.name == "range":
            return [_Interval(lowest, int.from_bytes(test.data(_RANGE_TO).ljust(size, b"\xff")))]
        prefix = int.from_bytes(mask).bit_count() if mask else 8 * len(first)  # only whole bytes need no mask
        highest = lowest | (256**size - 1) >> prefix
        operator = test.number(_OPERATOR)
        return [_Interval(0 if operator == _AT_MOST else lowest, 256**size - 1 if operator == _AT_LEAST else highest)]

    def _read_set(self, family: int, table: bytes, name: bytes, size: int) -> list[_Interval]:
        """In a set of intervals, an element with a flag follows each interval's end, unless that is the last value."""
        wanted = {_TABLE: table, _SET: name}
        flags = dict(unpack(self._netlink.get(message(GET_SET, 0, wanted, family=family)))).get(_SET_FLAGS, b"")
        replies = self._netlink.dump(message(GET_ELEMENTS, NLM_F_DUMP, wanted, family=family))
        items = (item for reply in replies for _, item in nested(dict(unpack(reply)).get(_ELEMENTS_LIST, b"")))
        elements = (Expression("element", dict(nested(item))) for item in items)
        bounds = sorted(
            (int.from_bytes(element.data(_ELEMENT_KEY)), not element.number(_ELEMENT_FLAGS))
            for element in elements
            if _ELEMENT_KEY in element.operands and len(element.data(_ELEMENT_KEY)) == size
        )
        intervals = [
            _Interval(value, following - 1 if int.from_bytes(flags) & _HAS_INTERVALS else value)
            for (value, is_member), (following, _) in itertools.pairwise([*bounds, (256**size, False)])
            if is_member
        ]
        return intervals[:INTERVALS_MAX]


def _gaps(intervals: Sequence[_Interval], size: int) -> list[_Interval]:
    """Return the values that are in none of these intervals."""
    ends = [_Interval(-1, -1), *intervals, _Interval(256**size, 256**size)]
    gaps = (_Interval(before.last + 1, after.first - 1) for before, after in itertools.pairwise(ends))
    return [gap for gap in gaps if gap.first <= gap.last]


def _networks(intervals: Sequence[_Interval], size: int) -> Iterator[Network]:
    for interval in intervals:
        first, last = (ipaddress.ip_address(value.to_bytes(size)) for value in interval)
        if interval.first <= interval.last:
            yield from ipaddress.summarize_address_range(first, last)


def _name(interval: _Interval) -> str:
    """Return the name of an interface, or the prefix of several with a star."""
    differing_bytes = math.ceil((interval.first ^ interval.last).bit_length() / 8)
    common = interval.first.to_bytes(_IFNAMSIZ)[: _IFNAMSIZ - differing_bytes]
    return text(common) if b"\0" in common else f"{text(common)}*"


def _names_of_indexes(intervals: Sequence[_Interval]) -> Iterator[str]:
    for interval in intervals:
        with contextlib.suppress(OSError):  # the interface no longer exists
            yield socket.if_indextoname(int.from_bytes(interval.first.to_bytes(4), sys.byteorder))
