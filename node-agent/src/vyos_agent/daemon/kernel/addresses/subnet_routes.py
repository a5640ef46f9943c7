"""Restore the route to the subnet of a shared address. All calls block.

The kernel adds that route only together with an address. If another program removes it, as `ip route flush` and network
managers do, the owner reaches neither its clients nor its next hop.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple

from vyos_agent.daemon.kernel.addresses.address_diff import KernelSnapshot
from vyos_agent.daemon.kernel.routing import routes
from vyos_agent.daemon.kernel.rtnetlink import Kernel, KernelAddress
from vyos_api.agent.node_config import Address, is_link_local

FOREVER_S = 2**32 - 1
"""The lifetime of a permanent address (INFINITY_LIFE_TIME)."""


class RoutedSubnet(NamedTuple):
    """A subnet that should have a route."""

    primary: KernelAddress
    """The address with which the kernel has added the route."""
    samples: tuple[str, ...]
    """The addresses whose routes are looked up. There are several, to get past more specific routes."""


def expected(addresses: Iterable[Address], snapshot: KernelSnapshot) -> list[RoutedSubnet]:
    """Return the subnets of `addresses`. Interfaces in a VRF are skipped, because their routes are in another table."""
    by_index: dict[int, list[KernelAddress]] = {}
    for address in addresses:
        for name in {address.interface, address.device}:
            link = snapshot.links.get(name or "")
            if link is not None and link.up and not link.in_vrf and not is_link_local(address.ip):
                by_index.setdefault(link.index, []).append(KernelAddress(link.index, address.ip, address.prefix))

    subnets: list[RoutedSubnet] = []
    for index, shared in by_index.items():
        # The kernel lists the primary address of a subnet first.
        primaries = {entry.network: entry for entry in reversed([*snapshot.entries[index]]) if entry.has_subnet_route}
        for subnet, primary in primaries.items():
            if any(entry.ip in subnet for entry in shared) and not is_link_local(primary.address):
                positions = (subnet.num_addresses // 2, 1, -2)  # the middle, the first host and the last host
                subnets.append(RoutedSubnet(primary, tuple(str(subnet[position]) for position in positions)))
    return subnets


def missing(kernel: Kernel, subnets: Iterable[RoutedSubnet]) -> list[KernelAddress]:
    """Return the primary address of each subnet that has lost its route. Raises OSError."""
    return [subnet.primary for subnet in subnets if _lacks_route(kernel, subnet)]


def restore(kernel: Kernel, primary: KernelAddress) -> bool:
    """Add the route to the subnet of an address, unless there is one. Returns whether it was added. Raises OSError.

    An IPv6 address with a lifetime is skipped: the route would outlive it, and its next renewal restores the route.
    """
    if primary.ip.version == 6 and primary.left_s != FOREVER_S:
        return False
    (error,) = kernel.attempt([routes.subnet_addition(str(primary.network), primary.index, primary.address)])
    return error is None


def _lacks_route(kernel: Kernel, subnet: RoutedSubnet) -> bool:
    for sample in subnet.samples:
        prefix = kernel.matching_prefix(sample)
        if prefix <= subnet.primary.prefix:
            return prefix < subnet.primary.prefix
    return False
