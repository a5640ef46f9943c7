"""Find out for which sources the firewall applies source NAT on an interface that it names.

That tells a router's uplink from a server's management port, although both have the default route. With eth1:

    oifname "eth1" masquerade                           all sources
    oifname "eth1" jump wan; chain wan { masquerade }   all sources, as firewalld and OpenWrt write it
    ip saddr 10.8.0.0/24 oifname "eth1" masquerade      only the clients of a VPN
    iifname "wg0" oifname "eth1" masquerade             all sources, but only from wg0
    meta mark 1 oifname "eth1" masquerade               none: the condition may exclude the clients
    ip saddr 172.17.0.0/16 oifname != "docker0" ...     none: the rule does not name eth1

The kernel stores a rule as expressions: one loads a value, and a later one compares it. The numbers are those of
linux/netfilter/nf_tables.h. Rules of iptables-nft have the same form. Those of iptables-legacy cannot be read.
"""

from __future__ import annotations

import contextlib
import ipaddress
import itertools
import socket
import sys
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from pyroute2.netlink import NETLINK_NETFILTER, NLM_F_DUMP

from vyos_agent.daemon.kernel.rtnetlink import Link
from vyos_agent.netlink import postrouting
from vyos_agent.netlink.netlink_socket import NetlinkSocket, nested
from vyos_agent.netlink.nft_messages import GET_ELEMENTS, message, text, unpack
from vyos_agent.netlink.postrouting import EncodedRule, Expression

Network = ipaddress.IPv4Network | ipaddress.IPv6Network

_ANY_IPV4 = ipaddress.IPv4Network("0.0.0.0/0")
_ANY_IPV6 = ipaddress.IPv6Network("::/0")
_SOURCES_OF_FAMILY: dict[int, list[Network]] = {socket.AF_INET: [_ANY_IPV4], socket.AF_INET6: [_ANY_IPV6]}
_SOURCE_AT: dict[int, Network] = {12: _ANY_IPV4, 8: _ANY_IPV6}
_DESTINATION_AT = (16, 24)
"""The offsets of the addresses in the headers of IPv4 and IPv6."""
SOURCES_MAX = 256
"""How many elements of a set of sources count."""

_META_KEY = 2
_OIF = 5
_IIFNAME = 6
_OIFNAME = 7
_NFPROTO = 15
_PAYLOAD_BASE = 2
_PAYLOAD_OFFSET = 3
_NETWORK_HEADER = 1
_BITWISE_MASK = 4
_CMP_OPERATOR = 2
_CMP_DATA = 3
_LOOKUP_SET = 1
_LOOKUP_FLAGS = 5
_ELEMENTS_TABLE = 1
_ELEMENTS_SET = 2
_ELEMENTS_LIST = 3
_ELEMENT_KEY = 1
_ELEMENT_FLAGS = 3
_IFNAMSIZ = 16


class NatSource(NamedTuple):
    """Packets that get source NAT."""

    network: Network
    interface: str | None = None
    """The incoming interface, or None for any. A name that ends with * is a prefix."""


class _Match(NamedTuple):
    """What the rules on the way to a statement require of a packet."""

    names_link: bool
    sources: frozenset[NatSource]


class _Element(NamedTuple):
    key: bytes
    is_member: bool


_NO_MATCH = _Match(names_link=False, sources=frozenset())


def sources(link: Link) -> frozenset[NatSource]:
    """Return the sources for which a rule applies source NAT because they leave by this interface. Raises OSError."""
    translated: set[NatSource] = set()
    with postrouting.unless_unsupported(), contextlib.closing(NetlinkSocket(NETLINK_NETFILTER)) as netlink:
        for chain in postrouting.nat_chains(netlink):
            translated.update(_translated(netlink, postrouting.rules(netlink, chain), link))
    return frozenset(translated)


def targets() -> frozenset[bytes]:
    """Return the packed addresses that the rules for source NAT give to packets. Raises OSError."""
    addresses: frozenset[bytes] = frozenset()
    with postrouting.unless_unsupported(), contextlib.closing(NetlinkSocket(NETLINK_NETFILTER)) as netlink:
        addresses = postrouting.snat_addresses(netlink, postrouting.nat_chains(netlink))
    return addresses


def _translated(netlink: NetlinkSocket, rules: Sequence[EncodedRule], link: Link) -> Iterator[NatSource]:
    """Follow the jumps from the chain of the first rule, and yield the sources of each source NAT that names `link`."""
    if not rules:
        return
    of_family = _SOURCES_OF_FAMILY.get(rules[0].family, [_ANY_IPV4, _ANY_IPV6])
    waiting = [(rules[0].chain, _Match(names_link=False, sources=frozenset(map(NatSource, of_family))))]
    known = set(waiting)
    while waiting:
        chain, of_callers = waiting.pop()
        for rule in rules:
            if rule.chain != chain:
                continue
            expressions = rule.expressions()
            match = _narrow(of_callers, expressions, rule, link, netlink)
            if match.names_link and any(expression.is_source_nat for expression in expressions):
                yield from match.sources
            calls = {(called, match) for called in rule.calls} - known
            known |= calls
            waiting += calls


def _narrow(
    match: _Match, expressions: Sequence[Expression], rule: EncodedRule, link: Link, netlink: NetlinkSocket
) -> _Match:
    """Add the conditions of a rule. One that is not understood may exclude the clients, so it counts as false."""
    loaded = Expression("", {})
    mask = b""
    for expression in expressions:
        if expression.name == "bitwise":
            mask = expression.data(_BITWISE_MASK) if _BITWISE_MASK in expression.operands else b""
        elif expression.name == "range" or expression.iptables_match not in (None, "comment"):
            return _NO_MATCH
        elif expression.name not in ("cmp", "lookup"):
            loaded = expression
            mask = b""
        elif loaded.name == "meta" and loaded.number(_META_KEY) in (_OIF, _OIFNAME):
            is_among = _is_among(_loaded_value(loaded, link), expression, rule, netlink)
            if is_among == _is_negated(expression):
                return _NO_MATCH
            match = match._replace(names_link=match.names_link or is_among)
        elif not _excludes_few(loaded, expression):
            required = _required(loaded, mask, expression, rule, netlink)
            both = (_intersection(source, other) for source in match.sources for other in required)
            match = match._replace(sources=frozenset(filter(None, both)))
    return match


def _is_negated(test: Expression) -> bool:
    return bool(test.number(_CMP_OPERATOR if test.name == "cmp" else _LOOKUP_FLAGS))


def _excludes_few(loaded: Expression, test: Expression) -> bool:
    """Whether a condition only exempts some destinations, such as those of a VPN, or some incoming interfaces."""
    is_destination = _header_offset(loaded) in _DESTINATION_AT
    is_incoming = loaded.name == "meta" and loaded.number(_META_KEY) == _IIFNAME
    return _is_negated(test) and (is_destination or is_incoming)


def _required(
    loaded: Expression, mask: bytes, test: Expression, rule: EncodedRule, netlink: NetlinkSocket
) -> list[NatSource]:
    """Return the packets that pass a condition about the IP version, the incoming interface or the source."""
    if _is_negated(test):
        return []
    if (version := _SOURCE_AT.get(_header_offset(loaded))) is not None:
        if test.name == "lookup":
            return [NatSource(network) for network in _networks(_elements(test, rule, netlink), version)]
        return [NatSource(network) for network in _network(test.data(_CMP_DATA), mask, version)]
    if loaded.name != "meta" or test.name != "cmp":
        return []
    value = test.data(_CMP_DATA)
    if loaded.number(_META_KEY) == _NFPROTO:
        return [NatSource(network) for network in _SOURCES_OF_FAMILY.get(value[0], [])]
    if loaded.number(_META_KEY) == _IIFNAME:
        name = text(value) if value.endswith(b"\0") else f"{text(value)}*"
        return [NatSource(network, name) for network in (_ANY_IPV4, _ANY_IPV6)]
    return []


def _intersection(source: NatSource, other: NatSource) -> NatSource | None:
    if not source.network.overlaps(other.network):
        return None
    narrowest = max(source.network, other.network, key=lambda network: network.prefixlen)
    return NatSource(narrowest, other.interface or source.interface)


def _header_offset(loaded: Expression) -> int:
    """Return where in the IP header a value is loaded from; -1 if from elsewhere."""
    is_of_header = loaded.name == "payload" and loaded.number(_PAYLOAD_BASE) == _NETWORK_HEADER
    return loaded.number(_PAYLOAD_OFFSET) if is_of_header else -1


def _loaded_value(meta: Expression, link: Link) -> bytes:
    if meta.number(_META_KEY) == _OIF:
        return link.index.to_bytes(4, sys.byteorder)
    return link.name.encode(errors="surrogateescape").ljust(_IFNAMSIZ, b"\0")


def _is_among(value: bytes, test: Expression, rule: EncodedRule, netlink: NetlinkSocket) -> bool:
    """Whether a comparison or a set has this value. For a name such as eth*, only the beginning is compared."""
    if test.name == "cmp":
        return value.startswith(test.data(_CMP_DATA))
    return any(element.key == value for element in _elements(test, rule, netlink))


def _elements(lookup: Expression, rule: EncodedRule, netlink: NetlinkSocket) -> list[_Element]:
    wanted = {_ELEMENTS_TABLE: rule.table, _ELEMENTS_SET: lookup.operands[_LOOKUP_SET]}
    replies = netlink.dump(message(GET_ELEMENTS, NLM_F_DUMP, wanted, family=rule.family))
    items = (item for reply in replies for _, item in nested(dict(unpack(reply)).get(_ELEMENTS_LIST, b"")))
    elements = (Expression("element", dict(nested(item))) for item in items)
    return [
        _Element(element.data(_ELEMENT_KEY), is_member=not element.number(_ELEMENT_FLAGS))
        for element in elements
        if _ELEMENT_KEY in element.operands
    ]


def _networks(elements: Sequence[_Element], version: Network) -> Iterator[Network]:
    """Yield the networks in a set of addresses. In a set of intervals, the next element follows an interval's end."""
    ordered = sorted(element for element in elements if len(element.key) == version.max_prefixlen // 8)
    for element, following in itertools.zip_longest(ordered[:SOURCES_MAX], ordered[1 : SOURCES_MAX + 1]):
        if element.is_member:
            first = ipaddress.ip_address(element.key)
            is_interval = following is not None and not following.is_member
            last = ipaddress.ip_address(following.key) - 1 if is_interval else first
            yield from ipaddress.summarize_address_range(first, last)


def _network(value: bytes, mask: bytes, version: Network) -> list[Network]:
    """Return the network of a comparison. Of a prefix of whole bytes, only those are compared."""
    size = version.max_prefixlen // 8
    if len(value) > size:
        return []
    prefix = int.from_bytes(mask).bit_count() if mask else 8 * len(value)
    return [ipaddress.ip_network((value.ljust(size, b"\0"), prefix), strict=False)]
