"""Normalize an nftables rule, so that it is equal on all routers that have loaded the same file.

That excludes counters, comments, the port ranges of source NAT, and the numbers of interfaces and anonymous sets. The
numbers of attributes are those of linux/netfilter/nf_tables.h.
"""

from __future__ import annotations

import dataclasses
import re
import socket
import sys
from collections.abc import Callable
from typing import NamedTuple

from vyos_agent.netlink.nft_messages import nested, text

_META_KEYS = {4: "index", 5: "index", 6: "name", 7: "name", 21: "group", 22: "group"}
"""The interface property that each meta key loads. The keys are iif, oif, iifname, oifname, iifgroup and oifgroup."""
_FIB_OIF = (1).to_bytes(4)
_SNAT = bytes(4)
_PORTS_SPECIFIED = 2
"""NF_NAT_RANGE_PROTO_SPECIFIED."""
_PORT_ATTRIBUTES = {"nat": (5, 6, 7), "masq": (2, 3, 1)}
"""The numbers of the attributes that hold the lowest port's register, the highest port's register, and the flags."""
_SET_NAME = {"lookup": 1, "dynset": 1, "objref": 4}


class Elements(NamedTuple):
    """The contents of a set or a map."""

    digest: bytes = b""
    interfaces: frozenset[str] = frozenset()
    """The interfaces that the set names, such as eth1 or eth1*."""


@dataclasses.dataclass(slots=True)
class NftRule:
    """A normalized nftables rule."""

    expressions: list[tuple[str, dict[int, bytes]]] = dataclasses.field(default_factory=list)
    """The name and the attributes of each expression."""
    interfaces: set[str] = dataclasses.field(default_factory=set)
    """The interfaces that the rule names, such as eth1 or eth1*. A link group counts as *."""
    constants: set[bytes] = dataclasses.field(default_factory=set)
    """The addresses, ports and other values that the rule compares or assigns."""
    source_nat: bool = False
    calls: str = ""
    """The chain of the rule's jump or goto."""
    updates: set[str] = dataclasses.field(default_factory=set)
    """The sets that the rule adds to."""


def parse(expressions: bytes, elements: Callable[[str], Elements]) -> NftRule:
    """Decode NFTA_RULE_EXPRESSIONS. `elements(name)` returns a set of the rule's table."""
    rule, loaded = NftRule(), ""
    for _, item in nested(expressions):
        fields = dict(nested(item))
        name, operands = text(fields[1]), dict(nested(fields.get(2, b"")))
        if name in ("counter", "last") or (name == "match" and text(operands[1]) == "comment"):
            continue
        if name == "cmp":
            _compare(rule, operands, loaded)
        elif name in _SET_NAME and _SET_NAME[name] in operands:
            set_name = text(operands[_SET_NAME[name]])
            rule.interfaces |= elements(set_name).interfaces
            rule.updates |= {set_name} if name == "dynset" else set()
            if set_name.startswith("__"):
                operands[_SET_NAME[name]] = elements(set_name).digest
        else:
            _statement(rule, name, operands)
        loaded = _META_KEYS.get(int.from_bytes(operands[2]), "") if name == "meta" else ""
        if name == "fib" and operands[2] == _FIB_OIF:
            loaded = "index"
        rule.expressions.append((name, operands))
    return rule


def interface_name(index: bytes) -> str:
    """Return the name of the interface with this index in host byte order; "" if there is none."""
    try:
        return socket.if_indextoname(int.from_bytes(index, sys.byteorder))
    except OSError:
        return ""


def chain_name(value: bytes) -> str:
    """Decode the name of a chain. The number in the name of an anonymous chain is removed."""
    return re.sub(r"^__chain\d+$", "__chain", text(value))


def _compare(rule: NftRule, operands: dict[int, bytes], loaded: str) -> None:
    value = dict(nested(operands[3]))[1]
    if loaded == "index":
        value = operands[3] = interface_name(value).encode() + b"\0"
    if loaded:  # a name without its NUL is a prefix
        rule.interfaces.add("*" if loaded == "group" else text(value) + "*" * (b"\0" not in value))
    rule.constants.add(value)


def _statement(rule: NftRule, name: str, operands: dict[int, bytes]) -> None:
    if name == "immediate":
        data = dict(nested(operands[2]))
        rule.constants.add(data.get(1, b""))
        if 2 in (verdict := dict(nested(data.get(2, b"")))):
            rule.calls = chain_name(verdict[2])
            operands[2] = verdict[1] + rule.calls.encode()
    elif name == "masq" or (name == "nat" and operands[1] == _SNAT):
        rule.source_nat = True
        lowest, highest, flags = _PORT_ATTRIBUTES[name]
        _drop_assignments(rule, operands.pop(lowest, None), operands.pop(highest, None))
        operands[flags] = (int.from_bytes(operands.pop(flags, b"")) & ~_PORTS_SPECIFIED).to_bytes(4)
    elif name in ("fwd", "dup"):  # omit the interface index
        _drop_assignments(rule, operands.get(1 if name == "fwd" else 2))
    elif name == "quota":  # omit the depleted flag and the bytes consumed
        operands[2], operands[4] = bytes([operands[2][-1] & 1]), b""
    elif name == "match" and text(operands[1]) == "set":  # omit the leading index of the ipset
        operands[3] = operands[3][2:]
    elif name == "target" and text(operands[1]) in ("SNAT", "MASQUERADE"):
        # Keep only the addresses of struct nf_nat_range, or of the shorter nf_nat_ipv4_multi_range_compat.
        addresses = operands[3] = operands[3][4:36] if len(operands[3]) >= 40 else operands[3][8:16]
        rule.source_nat = True
        rule.constants |= {addresses[:4], addresses[:16]}


def _drop_assignments(rule: NftRule, *registers: bytes | None) -> None:
    while rule.expressions and rule.expressions[-1][0] == "immediate" and rule.expressions[-1][1][1] in registers:
        rule.expressions.pop()
