"""Find out in advance what would keep a shared address from working on this node.

A standby adds no address, so it would learn only in a failover that IPv6 is disabled, or that a VPN's route has
captured its LAN. The kernel sends no event for that sysctl, and too many for routes, so `AddressInspector` polls.
In the same way, a previous owner learns that the cause for which it could not add an address is gone.
"""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import functools
import ipaddress
import socket
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Set
from typing import ClassVar

from vyos_agent.daemon.kernel.addresses import rejections
from vyos_agent.daemon.kernel.addresses.node_addresses import NodeAddresses
from vyos_agent.daemon.kernel.links.link_monitor import Links
from vyos_agent.daemon.kernel.routing.object_kind import PROTOCOL
from vyos_agent.daemon.kernel.rtnetlink import Kernel, KernelAddress, Link, ip_address
from vyos_agent.daemon.process import background
from vyos_api.agent.node_config import MAIN_TABLE, Address, is_link_local

PERIOD_S = 5.0
PERIOD_PER_SUBNET_S = 0.5
"""With many subnets in all clusters together, the period grows, so that the work per second stays the same."""
CONFIRM_S = 1.0
"""A finding counts if it is still there after this time. Network managers disable IPv6 or remove routes briefly."""
FOLLOW_S = 2.0
"""How often the visible cause of a failed address is checked again."""


@dataclasses.dataclass(frozen=True, slots=True)
class Rejected:
    """An owner could not add this address."""

    address: Address
    cause: str


@dataclasses.dataclass(frozen=True, slots=True)
class Diverted:
    """This node sends all packets for the subnet of this address to another network, or drops them."""

    address: Address
    subnet: str
    interface: str = ""
    """Where the route leads; empty if it drops the packets, as a VPN's kill switch does."""
    table: int = 0


Fault = Rejected | Diverted


class AddressInspector:
    """Inspects the shared addresses of one cluster again and again. Use it in the event loop."""

    _subnet_counts: ClassVar[dict[AddressInspector, int]] = {}
    """The number of subnets that each running inspector of this daemon looks at."""

    def __init__(self, links: Links, node_addresses: NodeAddresses, on_change: Callable[[], None]) -> None:
        self.faults: tuple[Fault, ...] = ()
        self._links = links
        self._node_addresses = node_addresses
        self._on_change = on_change
        self._task: asyncio.Task[None] | None = None
        self._unexamined: set[Address] = set()
        """The addresses that could not be added, and whose cause has not been looked for yet."""
        self._explained: set[Address] = set()
        """The addresses that could not be added for a cause that is visible without another attempt."""
        self._follower: asyncio.Task[None] | None = None

    def watch(self, groups: Collection[Collection[Address]]) -> None:
        """Inspect the addresses of these groups from now on, instead of the previous ones."""
        addresses = {address for group in groups for address in group}
        if self._task is not None:
            self._task.cancel()
        if self._follower is not None:
            self._follower.cancel()
        self._unexamined = set()
        self._explained = set()
        self._subnet_counts.pop(self, None)
        self.faults = tuple(fault for fault in self.faults if fault.address in addresses)
        self._task = background.start("address inspection", lambda: self._poll(groups)) if addresses else None

    def follow(self, failed: Collection[Address], on_repair: Callable[[Set[Address]], None]) -> None:
        """Call `on_repair` when the cause of these failures ends, until the next `watch`.

        If no cause is visible now, as when the kernel lacks memory, only another attempt can show a repair.
        """
        self._unexamined.update(failed)
        if self._follower is not None:
            self._follower.cancel()
        self._follower = background.start("address repair", lambda: self._follow(on_repair))

    async def _follow(self, on_repair: Callable[[Set[Address]], None]) -> None:
        while followed := self._unexamined | self._explained:
            # Without its link, an address shows neither a cause nor a repair.
            links = {address: link for address in followed if (link := self._links.get(address.interface)) and link.up}
            rejected = await self._links.run(functools.partial(self._rejected, links, self._node_addresses.entries))
            repaired = self._explained.intersection(links) - rejected - self._unexamined
            self._explained = rejected | self._explained.difference(links)
            self._unexamined = set()
            if repaired:
                on_repair(repaired)
            await asyncio.sleep(FOLLOW_S)

    def _rejected(self, links: Mapping[Address, Link], own: Collection[KernelAddress]) -> set[Address]:
        """Return the addresses that an owner could not add now. `own` are the node's addresses."""
        own_ips = {entry.address for entry in own}
        with contextlib.closing(Kernel()) as kernel:
            return {
                address
                for address, link in links.items()
                if address.ip in own_ips
                or rejections.ipv6_problem(address, self._links.get)
                or rejections.conflict(kernel, address, link, own)
            }

    async def _poll(self, groups: Collection[Collection[Address]]) -> None:
        shared = {address.ip for group in groups for address in group}
        samples = [address for group in groups for address in _one_per_subnet(group)]
        self._subnet_counts[self] = len(samples)
        previous = self.faults
        while True:
            look = functools.partial(self._look, samples, shared, self._node_addresses.entries)
            current = await self._links.run(look)
            confirmed = tuple(fault for fault in current if fault in previous)
            previous = current
            if confirmed != self.faults:
                self.faults = confirmed
                self._on_change()
            period_s = max(PERIOD_S, PERIOD_PER_SUBNET_S * sum(self._subnet_counts.values()))
            await asyncio.sleep(period_s if confirmed == current else CONFIRM_S)

    def _look(
        self, addresses: Iterable[Address], shared: Set[str], entries: Iterable[KernelAddress]
    ) -> tuple[Fault, ...]:
        with contextlib.closing(Kernel()) as kernel:
            return tuple(inspect(kernel, addresses, shared, self._links.get, entries))


def inspect(
    kernel: Kernel,
    addresses: Iterable[Address],
    shared: Set[str],
    find_link: rejections.FindLink,
    entries: Iterable[KernelAddress],
) -> Iterator[Fault]:
    """Yield the faults of `addresses`. `shared` are all of the cluster, and `entries` the node's. Raises OSError."""
    own = [entry for entry in entries if entry.address not in shared]  # kernels before 5.18 store no mark
    taken = shared | {entry.address for entry in own}
    for address in addresses:
        link = find_link(address.interface) if address.interface else None
        if link is None or not link.up:  # a dead interface is a problem of its own
            continue
        if cause := rejections.ipv6_problem(address, find_link) or rejections.conflict(kernel, address, link, own):
            yield Rejected(address, cause)
        elif diverted := _diversion(kernel, address, link, own, taken):
            yield diverted


def _one_per_subnet(addresses: Iterable[Address]) -> Iterable[Address]:
    """Return the first address of each subnet. The host addresses of one interface and IP version count as one."""
    first: dict[object, Address] = {}
    for address in addresses:
        subnet = ipaddress.ip_network((address.ip, address.prefix), strict=False)
        first.setdefault((address.device, subnet.version, subnet if subnet.num_addresses > 1 else None), address)
    return first.values()


def _diversion(
    kernel: Kernel, address: Address, link: Link, own: Collection[KernelAddress], taken: Collection[str]
) -> Diverted | None:
    """Return the route that leads the whole subnet elsewhere, if that is certain. `taken` are no clients' addresses.

    A lookup shows nothing about a VRF's table, or about a subnet that gets its route only with the shared address.
    """
    if link.in_vrf or is_link_local(address.ip):
        return None
    ip = ip_address(address.ip)
    in_subnet = [entry for entry in own if ip in entry.network]
    local = next((entry for entry in in_subnet if entry.index == link.index), None)
    if local is None:
        return None
    subnet = local.network
    on_lan = {entry.index for entry in in_subnet}  # a second card in the subnet reaches the clients, too

    # The kernel looks up no IPv4 route from an address that it lacks, so a rule for the shared one cannot be tried.
    def may_have_own_table() -> bool:
        return any(ip in source for source in kernel.rule_sources())

    clients = _clients(subnet, taken)
    if clients and all(kernel.drops(client) and not kernel.route(client, local.address) for client in clients):
        return None if may_have_own_table() else Diverted(address, str(subnet))

    route = None
    for client in clients:
        route = kernel.matching_route(client)
        if route is None or route.multipath or route.protocol == PROTOCOL or route.link_index in on_lan:
            return None
        if route.table == MAIN_TABLE and route.prefix < subnet.prefixlen:
            return None  # the subnet's own route is missing, and an owner restores that
        sourced = kernel.route(client, local.address)
        if sourced is None or sourced.local or sourced.index in on_lan:
            return None
    if route is None or route.link_index is None or may_have_own_table():
        return None
    try:
        other = kernel.link(socket.if_indextoname(route.link_index))
    except OSError:  # the interface has just been removed
        return None
    if other is None or other.details.lower == link.index:  # a macvlan is on the same LAN
        return None
    return Diverted(address, str(subnet), other.name, route.table)


def _clients(subnet: ipaddress.IPv4Network | ipaddress.IPv6Network, taken: Collection[str]) -> list[str]:
    """Return addresses at the start, in the middle and at the end of a subnet."""
    size = subnet.num_addresses
    positions = {1, 2, size // 2 - 1, size // 2, size - 3, size - 2}
    hosts = (str(subnet[position]) for position in sorted(positions) if 0 < position < size - 1)
    return [host for host in hosts if host not in taken]
