"""Which routes of a group belong to which of its ports."""

from __future__ import annotations

import ipaddress
from collections.abc import Collection

from vyos_api.agent.node_config import Address, KernelObject, Route


def leaves_by(route: Route, addresses: Collection[Address]) -> bool:
    """Whether a route names the interface of one of these addresses, or else has its next hop in their subnets."""
    if route.interface is not None:
        return any(address.interface == route.interface for address in addresses)
    if route.via is None:
        return False
    next_hop = ipaddress.ip_address(route.via)
    return any(next_hop in ipaddress.ip_interface((address.ip, address.prefix)).network for address in addresses)


def depends_on(route_or_rule: KernelObject, addresses: Collection[Address]) -> bool:
    """Whether the kernel may reject a route or a rule while these addresses are missing."""
    if not isinstance(route_or_rule, Route):
        return False
    return leaves_by(route_or_rule, addresses) or any(address.ip == route_or_rule.source for address in addresses)
