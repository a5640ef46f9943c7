"""Find out for which sources the firewall applies source NAT on an interface that it names.

That tells a router's uplink from a server's management port, although both have the default route. With eth1:

    oifname "eth1" masquerade                           all sources
    oifname "eth1" jump wan; chain wan { masquerade }   all sources, as firewalld and OpenWrt write it
    ip saddr 10.8.0.0/24 oifname "eth1" masquerade      only the clients of a VPN
    ip saddr 172.17.0.0/16 oifname != "docker0" ...     none: the rule does not name eth1

The kernel stores a rule as expressions: one loads a value, and a later one compares it. The numbers are those of
linux/netfilter/nf_tables.h. Rules of iptables-nft have the same form. Those of iptables-legacy cannot be read.
"""

from __future__ import annotations

import contextlib
import ipaddress
import socket
import sys
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from pyroute2.netlink import NETLINK_NETFILTER, NLM_F_DUMP

from vyos_agent.daemon.kernel.rtnetlink import Link
from vyos_agent.netlink import postrouting
from vyos_agent.netlink.netlink_socket import NetlinkSocket
from vyos_agent.netlink.nft_messages import GET_ELEMENTS, message, pack
from vyos_agent.netlink.postrouting import EncodedRule, Expression

Network = ipaddress.IPv4Network | ipaddress.IPv6Network

_ANY_IPV4 = ipaddress.IPv4Network("0.0.0.0/0")
_ANY_IPV6 = ipaddress.IPv6Network("::/0")
_SOURCES_OF_FAMILY: dict[int, list[Network]] = {socket.AF_INET: [_ANY_IPV4], socket.AF_INET6: [_ANY_IPV6]}
_SOURCE_AT: dict[int, Network] = {12: _ANY_IPV4, 8: _ANY_IPV6}
"""The offset of the source address in each IP header."""

_VALUE = 1
_META_KEY = 2
_OIF = 5
_OIFNAME = 7
_PAYLOAD_BASE = 2
_PAYLOAD_OFFSET = 3
_NETWORK_HEADER = 1
_BITWISE_MASK = 4
_CMP_OPERATOR = 2
_CMP_DATA = 3
_EQUAL = 0
_LOOKUP_SET = 1
_LOOKUP_FLAGS = 5
_ELEMENTS_TABLE = 1
_ELEMENTS_SET = 2
_IFNAMSIZ = 16


class _Match(NamedTuple):
    """What the rules on the way to a statement require of a packet."""

    names_link: bool
    sources: frozenset[Network]


def sources(link: Link) -> frozenset[Network]:
    """Return the sources for which a rule applies source NAT because they leave by this interface. Raises OSError."""
    translated: set[Network] = set()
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


def _translated(netlink: NetlinkSocket, rules: Sequence[EncodedRule], link: Link) -> Iterator[Network]:
    """Follow the jumps from the chain of the first rule, and yield the sources of each source NAT that names `link`."""
    if not rules:
        return
    of_family = _SOURCES_OF_FAMILY.get(rules[0].family, [_ANY_IPV4, _ANY_IPV6])
    waiting = [(rules[0].chain, _Match(names_link=False, sources=frozenset(of_family)))]
    known = set(waiting)
    while waiting:
        chain, of_callers = waiting.pop()
        for rule in (rule for rule in rules if rule.chain == chain):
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
    """Add the conditions of a rule about the outgoing interface and the source. Others count as true."""
    loaded = Expression("", {})
    mask = b""
    for expression in expressions:
        if expression.name == "bitwise":
            mask = expression.data(_BITWISE_MASK) if _BITWISE_MASK in expression.operands else b""
        elif expression.name not in ("cmp", "lookup"):
            loaded = expression
            mask = b""
        elif loaded.name == "meta" and loaded.number(_META_KEY) in (_OIF, _OIFNAME):
            is_among = _is_among(_loaded_value(loaded, link), expression, rule, netlink)
            is_negated = bool(expression.number(_CMP_OPERATOR if expression.name == "cmp" else _LOOKUP_FLAGS))
            if is_among == is_negated:
                return _Match(names_link=False, sources=frozenset())
            match = match._replace(names_link=match.names_link or is_among)
        elif (required := _required_source(loaded, mask, expression)) is not None:
            overlapping = (source for source in match.sources if source.overlaps(required))
            narrowest = (max(source, required, key=lambda network: network.prefixlen) for source in overlapping)
            match = match._replace(sources=frozenset(narrowest))
    return match


def _loaded_value(meta: Expression, link: Link) -> bytes:
    if meta.number(_META_KEY) == _OIF:
        return link.index.to_bytes(4, sys.byteorder)
    return link.name.encode(errors="surrogateescape").ljust(_IFNAMSIZ, b"\0")


def _is_among(value: bytes, test: Expression, rule: EncodedRule, netlink: NetlinkSocket) -> bool:
    """Whether a comparison or a set has this value. For a name such as eth*, only the beginning is compared."""
    if test.name == "cmp":
        return value.startswith(test.data(_CMP_DATA))
    wanted = {_ELEMENTS_TABLE: rule.table, _ELEMENTS_SET: test.operands[_LOOKUP_SET]}
    replies = list(netlink.dump(message(GET_ELEMENTS, NLM_F_DUMP, wanted, family=rule.family)))
    return any(pack({_VALUE: value}) in reply for reply in replies)


def _required_source(loaded: Expression, mask: bytes, test: Expression) -> Network | None:
    """Return the network of a condition such as `ip saddr 10.0.0.0/8`; None for any other condition."""
    is_of_header = loaded.name == "payload" and loaded.number(_PAYLOAD_BASE) == _NETWORK_HEADER
    version = _SOURCE_AT.get(loaded.number(_PAYLOAD_OFFSET))
    if not is_of_header or version is None or test.name != "cmp" or test.number(_CMP_OPERATOR) != _EQUAL:
        return None
    value = test.data(_CMP_DATA)  # of a prefix of whole bytes, only those are loaded
    size = version.max_prefixlen // 8
    if len(value) > size:
        return None
    prefix = int.from_bytes(mask).bit_count() if mask else 8 * len(value)
    return ipaddress.ip_network((value.ljust(size, b"\0"), prefix), strict=False)
