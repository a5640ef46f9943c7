"""Read the rules of nftables that may apply source NAT. The numbers are those of linux/netfilter/nf_tables.h.

Every Kubernetes node has thousands of rules for the DNAT of Services. Only the few chains that are reached from the
postrouting hook are read. Those that are reached through a map are missed.
"""

from __future__ import annotations

import contextlib
import re
import socket
from collections.abc import Iterable, Iterator
from typing import NamedTuple

from pyroute2.netlink import NLM_F_DUMP

from vyos_agent.netlink.netlink_socket import HEADER, NetlinkSocket, nested
from vyos_agent.netlink.nft_messages import GET_CHAIN, GET_RULE, GET_TABLE, UNSUPPORTED, message, pack, text, unpack

_TABLE = 1
_TABLE_FLAGS = 2
_DORMANT = 1
_RULE_CHAIN = 2
_CHAIN_NAME = 3
_CHAIN_HOOK = 4
_CHAIN_TYPE = 7
_RULE_EXPRESSIONS = 4
_NAME = 1
_DATA = 2
_VALUE = 1
_IMMEDIATE_DATA = 2
_TARGET_REVISION = 2
_TARGET_INFO = 3
_HOOK_NUMBER = 1
_VERDICT_CODE = 1
_NF_INET_POST_ROUTING = 4
_NFT_JUMP = -3
_NFT_GOTO = -4
_POSTROUTING = pack({_HOOK_NUMBER: _NF_INET_POST_ROUTING})
"""How NFTA_CHAIN_HOOK begins for the postrouting hook."""
_JUMP = re.compile(
    b"(?:%b|%b)....([^\0]+\0)" % (pack({_VERDICT_CODE: _NFT_JUMP}), pack({_VERDICT_CODE: _NFT_GOTO})), re.DOTALL
)
"""The verdict NFT_JUMP or NFT_GOTO, and the attribute with the name of the chain."""


class Expression(NamedTuple):
    """One step of a rule, such as loading a value or comparing it."""

    name: str
    operands: dict[int, bytes]

    @property
    def is_source_nat(self) -> bool:
        """After routing, the expression `nat` cannot be DNAT."""
        return self.name in ("masq", "nat") or self.iptables_target in ("SNAT", "MASQUERADE")

    @property
    def iptables_target(self) -> str | None:
        """The target of a rule of iptables-nft, if this expression is one."""
        return text(self.operands[_NAME]) if self.name == "target" else None

    @property
    def iptables_match(self) -> str | None:
        """The name of a match extension of iptables-nft, if this expression is one."""
        return text(self.operands[_NAME]) if self.name == "match" else None

    def number(self, kind: int) -> int:
        """Return an operand that is a number, or 0 if it is absent."""
        return int.from_bytes(self.operands.get(kind, b""))

    def data(self, kind: int) -> bytes:
        """Return an operand that is a constant. It is empty for a verdict."""
        return dict(nested(self.operands[kind])).get(_VALUE, b"")


class EncodedRule(NamedTuple):
    """The kernel's message about one rule. Names are encoded, too."""

    family: int
    table: bytes
    chain: bytes
    calls: list[bytes]
    """The chains to which the rule jumps."""
    message: bytes

    def expressions(self) -> list[Expression]:
        """Decode the rule."""
        items = (dict(nested(item)) for _, item in nested(dict(unpack(self.message)).get(_RULE_EXPRESSIONS, b"")))
        return [Expression(text(item[_NAME]), dict(nested(item.get(_DATA, b"")))) for item in items]


@contextlib.contextmanager
def unless_unsupported() -> Iterator[None]:
    """Skip the rest of a block if the kernel has no nftables."""
    try:
        yield
    except OSError as error:
        if error.errno not in UNSUPPORTED:
            raise


def nat_chains(netlink: NetlinkSocket) -> list[bytes]:
    """Return the kernel's messages about the base chains of the type nat, unless they are dormant. Raises OSError."""
    tables = netlink.dump(message(GET_TABLE, NLM_F_DUMP, family=0))
    dormant = {_table_of(table) for table in tables if int.from_bytes(dict(unpack(table))[_TABLE_FLAGS]) & _DORMANT}
    of_nat = pack({_CHAIN_TYPE: "nat"})
    chains = netlink.dump(message(GET_CHAIN, NLM_F_DUMP, family=0))
    return [chain for chain in chains if of_nat in chain and _table_of(chain) not in dormant]


def _table_of(reply: bytes) -> tuple[int, bytes]:
    """Return the family and the name of the table in a message about a table or a chain."""
    return reply[HEADER.size], dict(unpack(reply))[_TABLE]


def rules(netlink: NetlinkSocket, base_chain: bytes) -> Iterator[EncodedRule]:
    """Yield the rules of one of the `nat_chains`, and then of those that it calls; none unless it is postrouting."""
    family, table = _table_of(base_chain)
    attributes = dict(unpack(base_chain))
    waiting = [attributes[_CHAIN_NAME]] if attributes.get(_CHAIN_HOOK, b"").startswith(_POSTROUTING) else []
    known = set(waiting)
    while waiting:
        chain = waiting.pop()
        for reply in netlink.dump(message(GET_RULE, NLM_F_DUMP, {_TABLE: table, _RULE_CHAIN: chain}, family=family)):
            rule = EncodedRule(family, table, chain, _JUMP.findall(reply), reply)
            waiting += set(rule.calls) - known
            known.update(rule.calls)
            yield rule


def snat_addresses(netlink: NetlinkSocket, base_chains: Iterable[bytes]) -> frozenset[bytes]:
    """Return the packed addresses to which these `nat_chains` translate; of a range, its ends. Raises OSError."""
    return frozenset(
        address for chain in base_chains for rule in rules(netlink, chain) for address in _snat_addresses(rule)
    )


def _snat_addresses(rule: EncodedRule) -> Iterator[bytes]:
    expressions = rule.expressions()
    if any(expression.name == "nat" for expression in expressions):
        yield from (expression.data(_IMMEDIATE_DATA) for expression in expressions if expression.name == "immediate")
    for target in (expression for expression in expressions if expression.iptables_target == "SNAT"):
        # Revision 0 has a struct nf_nat_ipv4_multi_range_compat, and later ones a struct nf_nat_range.
        offsets = (4, 20) if target.number(_TARGET_REVISION) else (8, 12)
        size = 16 if rule.family == socket.AF_INET6 else 4
        yield from (target.operands[_TARGET_INFO][offset : offset + size] for offset in offsets)
