"""The other hosts on each LAN, and their ARP packets to and from the members. A host is named by its address."""

from __future__ import annotations

import asyncio
import collections
import dataclasses
import ipaddress
import typing
from collections.abc import Callable, Collection

from vyos_agent.core.effects import AskNeighbors
from vyos_agent.core.events import AddressUsed, NeighborsReplied
from vyos_agent.daemon.lan.neighborhood import PROMPT_REPLY_S, STALE_MS
from vyos_agent.daemon.lan.watched_addresses import WatchedAddresses
from vyos_api.agent.node_config import Address

if typing.TYPE_CHECKING:
    from sim.machine.host import Host
    from sim.world import World

Port = tuple[str, str]
"""A host and an interface."""


class Neighbors:
    """There are none until a test adds them."""

    def __init__(self, world: World) -> None:
        self._world = world
        self.hosts: dict[str, list[str]] = collections.defaultdict(list)
        """The addresses of the hosts that reply, by interface."""
        self.unnumbered: set[str] = set()
        """The interfaces on which the members have no address of their own."""
        self.caches: dict[tuple[str, Address], str] = {}
        """The member to which a host sends its packets for a shared address."""
        self.known: dict[Port, dict[str, None]] = collections.defaultdict(dict)
        """The hosts in each member's neighbor table."""
        self.requests: collections.Counter[str] = collections.Counter()
        """How many requests the members have broadcast, by interface."""
        self.unicast_requests: collections.Counter[str] = collections.Counter()
        self.reply_gap_ms: dict[str, int] = {}
        """The shortest time between two replies of a host that limits their rate."""
        self._replied_ms: dict[str, int] = {}
        self._asked_ms: dict[Port, dict[str, int]] = collections.defaultdict(dict)
        self._heard: set[Port] = set()
        self._watched: dict[str, WatchedAddresses] = collections.defaultdict(WatchedAddresses)

    def announced(self, member: Host, address: Address) -> None:
        """Deliver a gratuitous ARP packet."""
        interface, network = address.interface or "", self._world.network
        for host in self.hosts[interface]:
            if network.passes(member.name, host, interface, broadcast=True):
                self.caches[host, address] = member.name
        for other in self._receivers(member.name, interface):
            self._deliver(other, AddressUsed(address, member.mac, is_announcement=True))

    def announced_to(self, member: Host, address: Address, mac: bytes) -> None:
        """Deliver a gratuitous ARP packet to one MAC address."""
        for other in self._world.hosts.values():
            if other.mac == mac and self._world.network.passes(member.name, other.name, address.interface or ""):
                self._deliver(other, AddressUsed(address, member.mac, is_announcement=True, is_beacon=True))

    def _deliver(self, member: Host, event: AddressUsed) -> None:
        if member.agent is not None:
            member.agent.process.loop.call_soon(member.on_used, event)
            self._world.at(self._world.now, member.readable)

    def resolve(self, host: str, address: Address) -> None:
        """Let a host ask for a shared address by broadcast. Linux keeps the first reply."""
        interface, replies = address.interface or "", []
        for member in self._receivers(host, interface):
            self._heard.add((member.name, interface))
            self._asked_ms[member.name, interface][host] = self._world.now
            if address in self._world.held[member.name]:
                self.known[member.name, interface][host] = None
                if self._world.network.passes(member.name, host, interface):
                    replies.append(member.name)
        self.caches.pop((host, address), None)
        if replies:
            self.caches[host, address] = self._world.rng.choice(replies)

    async def ask(
        self, member: Host, request: AskNeighbors, served: Callable[[], Collection[Address]]
    ) -> NeighborsReplied:
        """Do what `Neighborhood.ask` does."""
        interface, port = request.interface, (member.name, request.interface)
        has_sender = interface not in self.unnumbered or any(address.interface == interface for address in served())
        replied = {host: self.replies(member, host, interface) if has_sender else None for host in request.hosts}
        if request.owner:
            replied[request.owner] = self.replies(member, request.owner, interface, is_unicast=request.is_unicast)
        await asyncio.sleep(request.timeout_ms / 1000 if False in replied.values() else PROMPT_REPLY_S)
        heard = port in self._heard
        self._heard.discard(port)
        shared = (address for address in member.config.addresses if address.interface == interface)
        networks = [ipaddress.ip_interface((address.ip, address.prefix)).network for address in shared]
        on_link = tuple(ip for ip in request.monitors if any(ipaddress.ip_address(ip) in net for net in networks))
        watched = self._watched[member.name].count(request, self._world.now)
        result = NeighborsReplied(interface, replied, heard, monitors=on_link, watched=watched)
        if not request.search:
            return result
        known = _packed(self.known[port])
        asking = _packed([host for host, at_ms in self._asked_ms[port].items() if self._world.now < at_ms + STALE_MS])
        if any(address.interface == interface for address in self._world.held[member.name]):
            return dataclasses.replace(result, active=known, asking=asking)
        return dataclasses.replace(result, idle=known, asking=asking)

    def replies(self, member: Host, packed: bytes, interface: str, *, is_unicast: bool = False) -> bool:
        """Send a member's request, and draw whether a reply arrives. Only one for a shared address may be unicast."""
        target, network = str(ipaddress.ip_address(packed)), self._world.network
        if is_unicast:
            self.unicast_requests[interface] += 1
            holders = (name for name, held in self._world.held.items() if any(address.ip == target for address in held))
            return any(
                network.passes(member.name, name, interface) and network.passes(name, member.name, interface)
                for name in holders
                if name != member.name and self._world.hosts[name].powered
            )
        self.requests[interface] += 1
        repliers = []
        for other in self._receivers(member.name, interface):
            self._heard.add((other.name, interface))
            if any(address.ip == target for address in self._world.held[other.name]):
                repliers.append(other.name)
        if target in self.hosts[interface] and network.passes(member.name, target, interface, broadcast=True):
            repliers += self._within_limit(target)
        return any(network.passes(replier, member.name, interface) for replier in repliers)

    def _within_limit(self, host: str) -> list[str]:
        if host in self._replied_ms and self._world.now < self._replied_ms[host] + self.reply_gap_ms.get(host, 0):
            return []
        self._replied_ms[host] = self._world.now
        return [host]

    def _receivers(self, sender: str, interface: str) -> list[Host]:
        """Draw the members that a broadcast reaches."""
        others = (member for member in self._world.hosts.values() if member.name != sender and member.powered)
        return [
            member for member in others if self._world.network.passes(sender, member.name, interface, broadcast=True)
        ]


def _packed(hosts: Collection[str]) -> tuple[bytes, ...]:
    return tuple(ipaddress.ip_address(host).packed for host in hosts)
