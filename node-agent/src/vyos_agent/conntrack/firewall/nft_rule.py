"""Normalize an nftables rule, so that it is equal on all routers that have loaded the same file.

The members of a gateway compare digests of these rules, to report a standby whose firewall differs from the owner's.
They exclude counters, comments, the port ranges of source NAT, the numbers of interfaces, ipsets and anonymous sets,
and the random names of Docker's bridges. The numbers of attributes are those of linux/netfilter/nf_tables.h.

The kernel stores a rule as expressions that pass values in registers. `iif eth1 counter snat to 192.0.2.1:1000-1999`:

    meta        loads the interface's index
    cmp         compares it with a number       the number becomes "eth1"
    counter                                     dropped
    immediate   loads the address
    immediate   loads a port (twice)            dropped, because each router may have its own range
    nat         uses these registers            loses the registers of the ports
"""

from __future__ import annotations

import ctypes
import dataclasses
import re
import socket
import struct
import sys
from collections.abc import Callable, Sequence
from typing import NamedTuple

from vyos_agent.netlink.netlink_socket import nested
from vyos_agent.netlink.nft_messages import pack, text

GENERATED_BRIDGE = re.compile("br-[0-9a-f]{12}")
"""The name that Docker gives to the bridge of a network. The digits are those of the network's random ID."""
_META_KEYS = {4: "index", 5: "index", 6: "name", 7: "name", 21: "group", 22: "group"}
"""The interface property that each meta key loads. The keys are iif, oif, iifname, oifname, iifgroup and oifgroup."""
_NAME_OPTIONS = {6: "-i", 7: "-o"}
"""The options of iptables for the meta keys iifname and oifname."""
_NOT_EQUAL = (1).to_bytes(4)
_FIB_OIF = (1).to_bytes(4)
_SNAT = bytes(4)
_PORTS_SPECIFIED = 2
"""NF_NAT_RANGE_PROTO_SPECIFIED."""
_PORT_ATTRIBUTES = {"nat": (5, 6, 7), "masq": (2, 3, 1)}
"""The numbers of the attributes that hold the lowest port's register, the highest port's register, and the flags."""
_SET_NAME = {"lookup": 1, "dynset": 1, "objref": 4}
"""The attribute with the name of the set, by expression."""
_DEVICE_REGISTER = {"fwd": 1, "dup": 2}
"""The attribute with the register of the interface index, by expression."""
_EXPRESSION_NAME = 1
_EXPRESSION_DATA = 2
_META_KEY = 2
_FIB_RESULT = 2
_CMP_OPERATOR = 2
_CMP_DATA = 3
_NAT_TYPE = 1
_IMMEDIATE_REGISTER = 1
_IMMEDIATE_DATA = 2
_DATA_VALUE = 1
_DATA_VERDICT = 2
_VERDICT_CODE = 1
_VERDICT_CHAIN = 2
_QUOTA_FLAGS = 2
_QUOTA_CONSUMED = 4
_QUOTA_INVERTED = 1
# The attributes of a match or a target of iptables (linux/netfilter/nf_tables_compat.h).
_EXTENSION_NAME = 1
_EXTENSION_REVISION = 2
_EXTENSION_INFO = 3
_RETURN = pack({_DATA_VERDICT: {_VERDICT_CODE: -5}})[4:]
"""The contents of the verdict NFT_RETURN."""
_VERDICTS = {
    "DROP": pack({_DATA_VERDICT: {_VERDICT_CODE: 0}})[4:],
    "ACCEPT": pack({_DATA_VERDICT: {_VERDICT_CODE: 1}})[4:],
}
"""The contents of the verdicts NF_DROP and NF_ACCEPT."""
_IPSET_INDEX_BYTES = 2
_SET_TARGET_OFFSETS = {1: (0, 4), 2: (0, 4), 3: (0, 4, 8)}
"""Where `-j SET` has the indexes for --add-set, --del-set and --map-set, by revision (linux/netfilter/xt_set.h)."""
# struct ip_set_req_get_set and its constants, from linux/netfilter/ipset/ip_set.h.
_IPSET_REQUEST = struct.Struct("=II32s")
_SO_IP_SET = 83
_GET_BY_INDEX = 7
_IPSET_PROTOCOL = 6
# The size and the addresses of struct nf_nat_range.
_NAT_RANGE_BYTES = 40
_NAT_RANGE_ADDRESSES = slice(4, 36)
_IPV4_RANGE_ADDRESSES = slice(8, 16)
"""The addresses of the shorter struct nf_nat_ipv4_multi_range_compat."""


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
    compared: list[bytes] = dataclasses.field(default_factory=list)
    """The value of each comparison that is not about an interface, such as an address or a protocol."""
    source_nat: bool = False
    calls: str = ""
    """The chain of the rule's jump or goto."""
    updates: set[str] = dataclasses.field(default_factory=set)
    """The sets that the rule adds to."""
    ipsets: set[str] = dataclasses.field(default_factory=set)
    """The ipsets that the rule matches or changes."""

    @property
    def only_returns(self) -> bool:
        """Whether the rule is an unconditional `return`."""
        name, operands = self.expressions[0]
        return name == "immediate" and operands[_IMMEDIATE_DATA].endswith(_RETURN)


def parse(expressions: bytes, elements: Callable[[str], Elements]) -> NftRule:
    """Decode NFTA_RULE_EXPRESSIONS. `elements(name)` returns a set of the rule's table."""
    rule = NftRule()
    loaded = ""  # the interface property that the previous expression has loaded
    for _, item in nested(expressions):
        fields = dict(nested(item))
        name = text(fields[_EXPRESSION_NAME])
        operands = dict(nested(fields.get(_EXPRESSION_DATA, b"")))
        if name in ("counter", "last") or (name == "match" and text(operands[_EXTENSION_NAME]) == "comment"):
            continue
        if name == "cmp":
            _compare(rule, operands, loaded)
        elif name in _SET_NAME and _SET_NAME[name] in operands:
            set_name = text(operands[_SET_NAME[name]])
            rule.interfaces |= elements(set_name).interfaces
            if name == "dynset":
                rule.updates.add(set_name)
            if set_name.startswith("__"):  # an anonymous set, whose name has a serial number
                operands[_SET_NAME[name]] = elements(set_name).digest
        else:
            _statement(rule, name, operands)
        loaded = _loaded_property(name, operands)
        rule.expressions.append((name, operands))
    return rule


def form(rule: NftRule) -> str:
    """Return a rule of iptables without its values, such as "-i ! -o -j ACCEPT" or "-o -m conntrack -j DROP".

    The result has only the interfaces, the match extensions, and the verdicts ACCEPT and DROP. It omits the matches of
    ports, because iptables encodes them as an extension or as a comparison, depending on its version.
    """
    words = []
    option = ""  # of the interface name that the previous expression has loaded
    for name, operands in rule.expressions:
        if name == "cmp" and option:
            words.append(f"! {option}" if operands[_CMP_OPERATOR] == _NOT_EQUAL else option)
        elif name == "match" and text(operands[_EXTENSION_NAME]) not in ("tcp", "udp", "sctp"):
            words.append(f"-m {text(operands[_EXTENSION_NAME])}")
        elif name == "immediate":
            words += (f"-j {target}" for target, code in _VERDICTS.items() if operands[_IMMEDIATE_DATA].endswith(code))
        option = _NAME_OPTIONS.get(int.from_bytes(operands[_META_KEY]), "") if name == "meta" else ""
    return " ".join(words)


def interface_name(index: bytes) -> str:
    """Return the name of the interface with this index in host byte order; "" if there is none."""
    try:
        return socket.if_indextoname(int.from_bytes(index, sys.byteorder))
    except OSError:
        return ""


def chain_name(value: bytes) -> str:
    """Decode the name of a chain. The number in the name of an anonymous chain is removed."""
    return re.sub(r"^__chain\d+$", "__chain", text(value))


def _loaded_property(name: str, operands: dict[int, bytes]) -> str:
    """Return what an expression loads of an interface: "index", "name", "group", or "" for nothing."""
    if name == "meta":
        return _META_KEYS.get(int.from_bytes(operands[_META_KEY]), "")
    if name == "fib" and operands[_FIB_RESULT] == _FIB_OIF:
        return "index"
    return ""


def _compare(rule: NftRule, operands: dict[int, bytes], loaded: str) -> None:
    """Normalize the operands of a comparison in place, and record its value in `rule`."""
    value = dict(nested(operands[_CMP_DATA]))[_DATA_VALUE]
    if loaded == "index":
        value = interface_name(value).encode() + b"\0"
        operands[_CMP_DATA] = value
    if loaded == "group":
        rule.interfaces.add("*")
    elif loaded:  # a name without its NUL is a prefix
        rule.interfaces.add(text(value) if b"\0" in value else f"{text(value)}*")
        if GENERATED_BRIDGE.fullmatch(text(value)):
            operands[_CMP_DATA] = b"a bridge of Docker"
    else:
        rule.compared.append(value)
    rule.constants.add(value)


def _statement(rule: NftRule, name: str, operands: dict[int, bytes]) -> None:
    """Normalize the operands of any other expression in place, and record in `rule` what it does."""
    if name == "immediate":
        data = dict(nested(operands[_IMMEDIATE_DATA]))
        rule.constants.add(data.get(_DATA_VALUE, b""))
        verdict = dict(nested(data.get(_DATA_VERDICT, b"")))
        if _VERDICT_CHAIN in verdict:
            rule.calls = chain_name(verdict[_VERDICT_CHAIN])
            operands[_IMMEDIATE_DATA] = verdict[_VERDICT_CODE] + rule.calls.encode()
    elif name == "masq" or (name == "nat" and operands[_NAT_TYPE] == _SNAT):
        rule.source_nat = True
        lowest, highest, flags = _PORT_ATTRIBUTES[name]
        _drop_assignments(rule, operands.pop(lowest, None), operands.pop(highest, None))
        operands[flags] = (int.from_bytes(operands.pop(flags, b"")) & ~_PORTS_SPECIFIED).to_bytes(4)
    elif name in _DEVICE_REGISTER:
        _drop_assignments(rule, operands.get(_DEVICE_REGISTER[name]))
    elif name == "quota":  # omit the depleted flag and the bytes consumed
        operands[_QUOTA_FLAGS] = bytes([operands[_QUOTA_FLAGS][-1] & _QUOTA_INVERTED])
        operands[_QUOTA_CONSUMED] = b""
    elif name == "match" and text(operands[_EXTENSION_NAME]) == "set":
        _name_ipsets(rule, operands, offsets=(0,))
    elif name == "target" and text(operands[_EXTENSION_NAME]) == "SET":
        revision = int.from_bytes(operands[_EXTENSION_REVISION])
        _name_ipsets(rule, operands, _SET_TARGET_OFFSETS.get(revision, ()))
    elif name == "target" and text(operands[_EXTENSION_NAME]) in ("SNAT", "MASQUERADE"):
        info = operands[_EXTENSION_INFO]
        addresses = info[_NAT_RANGE_ADDRESSES if len(info) >= _NAT_RANGE_BYTES else _IPV4_RANGE_ADDRESSES]
        operands[_EXTENSION_INFO] = addresses
        rule.source_nat = True
        rule.constants |= {addresses[:4], addresses[:16]}  # the lowest address, in either IP version


def _name_ipsets(rule: NftRule, operands: dict[int, bytes], offsets: Sequence[int]) -> None:
    """Replace the indexes of ipsets at these offsets with names. An index depends on the order of their creation."""
    info = bytearray(operands[_EXTENSION_INFO])
    for offset in sorted(offsets, reverse=True):  # a name moves the bytes behind it
        index = slice(offset, offset + _IPSET_INDEX_BYTES)
        ipset = _ipset_name(bytes(info[index]))
        info[index] = ipset.encode() + b"\0"
        rule.ipsets.add(ipset)
    operands[_EXTENSION_INFO] = bytes(info)


def _ipset_name(index: bytes) -> str:
    """Return the name of the ipset with this index in host byte order; "" if the kernel does not tell."""
    request = ctypes.create_string_buffer(
        _IPSET_REQUEST.pack(_GET_BY_INDEX, _IPSET_PROTOCOL, index), _IPSET_REQUEST.size
    )
    size = ctypes.c_uint(_IPSET_REQUEST.size)
    with socket.socket(type=socket.SOCK_DGRAM) as sock:  # Python's getsockopt cannot pass a request
        failed = ctypes.CDLL(None).getsockopt(sock.fileno(), socket.SOL_IP, _SO_IP_SET, request, ctypes.byref(size))
    _, _, name = _IPSET_REQUEST.unpack(request.raw)
    return "" if failed else text(name)


def _drop_assignments(rule: NftRule, *registers: bytes | None) -> None:
    """Remove the expressions at the end of the rule that load constants into these registers."""
    while rule.expressions:
        name, operands = rule.expressions[-1]
        if name != "immediate" or operands[_IMMEDIATE_REGISTER] not in registers:
            return
        rule.expressions.pop()
