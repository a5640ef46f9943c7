"""Restore the route to the subnet of a shared address. All calls block.

The kernel adds that route only together with an address. If another program removes it, as `ip route flush` and network
managers do, the owner reaches neither its clients nor its next hop.
"""

from __future__ import annotations

from collections.abc import Iterable

from vyos_agent.daemon.kernel.addresses.address_diff import KernelSnapshot
from vyos_agent.daemon.kernel.routing import routes
from vyos_agent.daemon.kernel.rtnetlink import Kernel, KernelAddress
from vyos_api.agent.node_config import Address, is_link_local

FOREVER_S = 2**32 - 1
"""The lifetime of a permanent address (INFINITY_LIFE_TIME)."""


def missing(kernel: Kernel, addresses: Iterable[Address], snapshot: KernelSnapshot) -> list[KernelAddress]:
    """Find the subnets of `addresses` that have lost their route, and return the primary address of each subnet.

    Raises OSError. Interfaces in a VRF are skipped, because their routes are in another table.
    """
    by_index: dict[int, list[KernelAddress]] = {}
    for address in addresses:
        for name in {address.interface, address.device}:
            link = snapshot.links.get(name or "")
            if link is not None and link.up and not link.in_vrf and not is_link_local(address.ip):
                by_index.setdefault(link.index, []).append(KernelAddress(link.index, address.ip, address.prefix))

    lost: list[KernelAddress] = []
    for index, shared in by_index.items():
        # The kernel lists the primary address of a subnet first.
        primaries = {entry.network: entry for entry in reversed([*snapshot.entries[index]]) if entry.has_subnet_route}
        lost += (
            primary
            for subnet, primary in primaries.items()
            if any(entry.ip in subnet for entry in shared) and _lacks_route(kernel, primary)
        )
    return lost


def restore(kernel: Kernel, primary: KernelAddress) -> bool:
    """Add the route to the subnet of an address, unless there is one. Returns whether it was added. Raises OSError.

    An IPv6 address with a lifetime is skipped: the route would outlive it, and its next renewal restores the route.
    """
    if primary.ip.version == 6 and primary.left_s != FOREVER_S:
        return False
    (error,) = kernel.attempt([routes.subnet_addition(str(primary.network), primary.index, primary.address)])
    return error is None


def _lacks_route(kernel: Kernel, primary: KernelAddress) -> bool:
    """Return whether the subnet route is missing. Three addresses are tried, to get past more specific routes."""
    if is_link_local(primary.address):
        return False
    subnet = primary.network
    for position in (subnet.num_addresses // 2, 1, -2):  # the middle, the first host and the last host
        prefix = kernel.matching_prefix(str(subnet[position]))
        if prefix <= primary.prefix:
            return prefix < primary.prefix
    return False
