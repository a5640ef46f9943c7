"""The model of the addresses for unicast heartbeats (`spec.unicastAddresses`)."""

from __future__ import annotations

import ipaddress
from collections.abc import Collection, Iterator, Sequence
from typing import Annotated

from pydantic import Field

from vyos_api import limits
from vyos_api.models import services
from vyos_api.schema.cel_rules import Rule
from vyos_api.schema.field_types import ApiModel, InterfaceName, NodeName, Satisfies

_ROUTABLE = Rule(
    cel="isIP(self) && ip(self).isGlobalUnicast()",
    message="address must be a member's own IPv4 or IPv6 address, without prefix length, and not link-local",
    holds=lambda text: services.is_unicast(text) and not ipaddress.ip_address(text).is_link_local,
)


class UnicastAddress(ApiModel):
    """A member's own IP address on one heartbeat interface."""

    node: NodeName
    """The name of the member's node."""
    interface: InterfaceName
    """The heartbeat interface; one of spec.interfaces."""
    address: Annotated[str, Field(max_length=limits.ADDRESS_TEXT), Satisfies(_ROUTABLE)]
    """The IP address from which the member sends heartbeats, and at which it receives them."""

    @property
    def ip(self) -> str:
        """The address in canonical spelling."""
        return str(ipaddress.ip_address(self.address))


def by_interface(entries: Sequence[UnicastAddress]) -> dict[str, dict[str, str]]:
    """Return the address of each node, by interface."""
    addresses: dict[str, dict[str, str]] = {}
    for entry in entries:
        addresses.setdefault(entry.interface, {})[entry.node] = entry.ip
    return addresses


def problems(
    entries: Sequence[UnicastAddress], interfaces: Collection[str], members: Collection[str], shared: Collection[str]
) -> Iterator[tuple[tuple[int | str, ...], str]]:
    """Yield a path in the list and a message for each error that CEL cannot find within its cost limit."""
    for i, entry in enumerate(entries):
        same_link = [other for other in entries[:i] if other.interface == entry.interface]
        if entry.interface not in interfaces:
            yield (i, "interface"), f"{entry.interface} is not one of spec.interfaces: add it there"
        elif any(other.node == entry.node for other in same_link):
            yield (i,), f"{entry.node} already has an address on {entry.interface}: remove one"
        elif entry.ip in shared or any(other.ip == entry.ip for other in entries[:i]):
            yield (i, "address"), f"{entry.ip} is shared or listed twice: use an address that only this interface has"
        elif same_link and (":" in same_link[0].ip) != (":" in entry.ip):
            yield (i, "address"), f"all addresses on {entry.interface} must have the same IP version"
    for interface, nodes in by_interface(entries).items():
        if interface in interfaces and (missing := sorted(set(members) - nodes.keys())):
            yield (), f"each member needs an address on {interface}: add one for {', '.join(missing)}"
