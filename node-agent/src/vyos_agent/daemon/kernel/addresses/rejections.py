"""Predict why an owner could not add a shared address although its interface exists. All calls block."""

from __future__ import annotations

from collections.abc import Callable, Collection

from vyos_agent.daemon.kernel.addresses import address_diff
from vyos_agent.daemon.kernel.links.ipv6_setting import NEW_INTERFACES, is_ipv6_disabled
from vyos_agent.daemon.kernel.rtnetlink import Kernel, KernelAddress, Link
from vyos_api.agent.node_config import Address, is_link_local

IPV6_MTU_MIN = 1_280
"""Linux has no IPv6 on an interface with a smaller MTU (RFC 8200 section 5)."""

FindLink = Callable[[str], Link | None]


def ipv6_problem(address: Address, find_link: FindLink) -> str:
    """Return why the interface, or the macvlan, of an IPv6 address has no IPv6, or ""."""
    link = find_link(address.interface) if address.interface and address.version == 6 else None
    if link is None:
        return ""
    if link.details.mtu < IPV6_MTU_MIN:
        return f"the MTU of {address.interface} is below {IPV6_MTU_MIN}, the minimum for IPv6"
    device = find_link(address.macvlan.name) if address.macvlan else link
    name = NEW_INTERFACES if device is None else device.name
    if is_ipv6_disabled(name):
        return f"IPv6 is disabled for {address.interface} (net.ipv6.conf.{name}.disable_ipv6)"
    return ""


def conflict(kernel: Kernel, address: Address, link: Link, own: Collection[KernelAddress]) -> str:
    """Return how an address conflicts with the node's `own` ones on other interfaces, as the worker would find, or "".

    The node's own address on this interface does not count. Another member may add it, and would then drop the
    heartbeats that have it as their source, unless this member knows that it is shared.
    """
    on_link = [entry for entry in own if entry.index == link.index]
    if is_link_local(address.ip) or any(entry.address == address.ip for entry in on_link):
        return ""
    path = kernel.route(address.ip)
    if path is None:
        return ""
    others = [entry for entry in own if path.local or entry.index == path.index]
    new = KernelAddress(link.index, address.ip, address_diff.kernel_prefix(address, on_link))
    return address_diff.conflict(new, others, own=(), in_vrf=link.in_vrf) or ""
