"""Read from the kernel whether this node has NAT, and which addresses its SNAT rules use.

Every Kubernetes node has chains for NAT, so only the rules show whether the gateway's own firewall is loaded. Those of
Services are searched, not decoded, because there may be thousands.
"""

from __future__ import annotations

import contextlib
import dataclasses
import socket
from collections.abc import Collection, Iterator
from pathlib import Path

from pyroute2.netlink import NETLINK_NETFILTER, NLM_F_DUMP

from vyos_agent.netlink import postrouting
from vyos_agent.netlink.netlink_socket import HEADER, NetlinkSocket, split
from vyos_agent.netlink.nft_messages import (
    EVENT_GROUP,
    GET_ELEMENTS,
    GET_RULE,
    GET_SET,
    NEW_RULE,
    message,
    pack,
    text,
    unpack,
)

_TABLE = 1
_NAME = 1
_SET_NAME = 2
_ENDPOINT_CHAINS = {"nat": (b"KUBE-SEP-",), "kube-proxy": (b"endpoint-", b"service-")}
"""How the chains with kube-proxy's DNAT begin, by table. Its nftables mode has no endpoint chains since 1.36."""

_SNAT = pack({_NAME: "nat"}), pack({_NAME: "SNAT"})
"""The encoded names of the nftables expression and the iptables target for SNAT."""
_MASQUERADE = pack({_NAME: "masq"}), pack({_NAME: "MASQUERADE"})


@dataclasses.dataclass(frozen=True, slots=True)
class Nat:
    """The NAT of this node."""

    enabled: bool
    """Whether the node has a NAT chain. Without one, the kernel ignores the NAT of a conntrack entry."""
    snat_addresses: frozenset[bytes] = frozenset()
    """The packed addresses of the SNAT rules, except those of iptables-legacy and those reached through a map."""

    def has_snat_to(self, address: str) -> bool:
        """Return whether a rule for source NAT names this address."""
        return socket.inet_pton(socket.AF_INET6 if ":" in address else socket.AF_INET, address) in self.snat_addresses


def read() -> Nat:
    """Read this node's NAT rules. Raises OSError."""
    with postrouting.unless_unsupported(), contextlib.closing(NetlinkSocket(NETLINK_NETFILTER)) as netlink:
        if chains := postrouting.nat_chains(netlink):
            return Nat(True, postrouting.snat_addresses(netlink, chains))
    return Nat(has_legacy_table())


def subscribe() -> socket.socket:
    """Return a non-blocking socket that gets the changes of the ruleset, for `adds_nat`. Raises OSError."""
    sock = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW | socket.SOCK_NONBLOCK, NETLINK_NETFILTER)
    sock.bind((0, EVENT_GROUP))
    return sock


def adds_nat(events: bytes, operands: Collection[bytes]) -> bool:
    """Return whether a datagram of `subscribe` has a new NAT rule with one of these packed addresses or interfaces."""
    rules = (event.data for event in split(events) if event.kind == NEW_RULE)
    nat_rules = (rule for rule in rules if any(name in rule for name in (*_SNAT, *_MASQUERADE)))
    return any(operand in rule for rule in nat_rules for operand in operands)


def service_endpoints(addresses: Collection[bytes]) -> set[bytes]:
    """Return the packed `addresses` that are endpoints in kube-proxy's rules. iptables-legacy is not supported."""
    rules = b""
    ipvs = ""
    with contextlib.suppress(OSError), contextlib.closing(NetlinkSocket(NETLINK_NETFILTER)) as netlink:
        for table, chains in _ENDPOINT_CHAINS.items():
            listed = netlink.dump(message(GET_RULE, NLM_F_DUMP, {_TABLE: table}, family=0))
            rules += b"".join(rule for rule in listed if any(chain in rule for chain in chains))
        rules += b"".join(_endpoint_maps(netlink))
    with contextlib.suppress(OSError):
        # IPVS lists an endpoint as "-> 0A000001:0050", or as "-> [2001:0db8:...]:0050".
        ipvs = Path("/proc/net/ip_vs").read_text().lower().replace(":", "").replace("[", "")
    return {address for address in addresses if address in rules or f"-> {address.hex()}" in ipvs}


def _endpoint_maps(netlink: NetlinkSocket) -> Iterator[bytes]:
    """Yield the encoded elements of the anonymous maps in which kube-proxy lists the endpoints of a Service."""
    for reply in list(netlink.dump(message(GET_SET, NLM_F_DUMP, family=0))):
        attributes = dict(unpack(reply))
        if text(attributes[_TABLE]) == "kube-proxy" and text(attributes[_SET_NAME]).startswith("__map"):
            wanted = {_TABLE: attributes[_TABLE], _SET_NAME: attributes[_SET_NAME]}
            yield from netlink.dump(message(GET_ELEMENTS, NLM_F_DUMP, wanted, family=reply[HEADER.size]))


def has_legacy_table() -> bool:
    """Return whether iptables-legacy has a table for NAT. Raises OSError."""
    for tables in ("ip_tables_names", "ip6_tables_names"):
        with contextlib.suppress(FileNotFoundError, PermissionError):
            if "nat" in Path("/proc/net", tables).read_text().split():
                return True
    return False
