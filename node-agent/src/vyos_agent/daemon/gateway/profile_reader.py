"""Read this node's profile from its kernel, and probe its next hops.

A profile is what the members of a gateway compare: forwarding, MTUs, the firewall, and which next hops reply. Each
`LocalGateway` calls `inspect` every few seconds. Gateways with the same next hop share one `NextHopTest`.
"""

from __future__ import annotations

import asyncio
import concurrent.futures
import contextlib
import ipaddress
import itertools
import socket
import time
from collections.abc import Callable, Collection, Iterator, Mapping
from typing import NamedTuple, TypeVar

from vyos_agent import forwarding_sysctls
from vyos_agent.daemon.gateway import profile
from vyos_agent.daemon.gateway.client import Client
from vyos_agent.daemon.gateway.next_hop import NextHopTest, Situation
from vyos_agent.daemon.gateway.profile import Interface, LocalProfile, NextHop, Profile, RulesetDigest
from vyos_agent.daemon.gateway.uplinks import Uplinks
from vyos_agent.daemon.host.sync_process import SyncProcess
from vyos_agent.daemon.kernel.addresses.node_addresses import NodeAddresses
from vyos_agent.daemon.kernel.links.link_monitor import Links
from vyos_agent.daemon.kernel.routing import neighbors
from vyos_agent.daemon.kernel.rtnetlink import IpAddress, Kernel, Link, ip_address, is_in_subnet
from vyos_agent.daemon.lan.listener import NeighborQuery, own_sender, shared_sender
from vyos_agent.daemon.lan.packets import Sender
from vyos_agent.daemon.process import realtime
from vyos_agent.firewall_summary import DIGEST_METHOD, Firewall
from vyos_api.agent.node_config import Address, Group, NodeConfig, Route
from vyos_api.condition_reasons import FailoverReason
from vyos_api.problem_kinds import FailoverEffect
from vyos_api.status.finding import Finding
from vyos_api.status.problems import Problem

UNUSED_S = 60.0
"""How long an unused next-hop probe is kept."""

T = TypeVar("T")


class GatewayRole(NamedTuple):
    """This member's part in a group, for the tests of its next hops."""

    owns: bool
    served: Callable[[], Collection[Address]]
    """Returns the shared addresses from which this member may ask at that moment."""
    peers: Collection[Profile]
    """The profile of the owner or, on the owner, those of the living standbys."""
    invite: Callable[[int, bytes], None]
    """Called with the key and the MAC address of a next hop that has just replied to this owner."""


class ProfileReader:
    """Inspects this node for all gateways. There is one per daemon, in the event loop's thread."""

    def __init__(self, links: Links, addresses: NodeAddresses, sync: SyncProcess) -> None:
        self._links = links
        self._addresses = addresses
        self._sync = sync
        self._uplinks = Uplinks(links, addresses)
        self._worker = concurrent.futures.ThreadPoolExecutor(1, "profile_reader", realtime.use_worker_priority)
        self._query = NeighborQuery()
        self._tests: dict[str, NextHopTest] = {}
        """The test of each next hop, by its name in `LocalProfile.next_hops`."""

    def client(self) -> Client:
        """Return a client for one forwarding check."""
        return Client(self._links, self._addresses)

    async def inspect(self, group: Group, config: NodeConfig, role: GatewayRole) -> LocalProfile:
        """Inspect this node as a member of a group. The result omits settings that cannot be read."""
        for unused in [name for name, test in self._tests.items() if time.monotonic() > test.used_s + UNUSED_S]:
            self._tests.pop(unused).close()

        reading = await self._sync.firewall(config.ignored_chains)
        ruleset = reading.firewall
        if ruleset is not None and profile.needs_no_forwarding(group):
            ruleset = ruleset.without_forward_policy()

        routes = profile.tested_routes(group)
        results = await asyncio.gather(*(self._next_hop(group, route, role) for route in routes.values()))
        states: dict[int, int] = {}
        names: dict[int, str] = {}
        for key, (state, name) in zip(routes, results, strict=True):
            states[key] = state
            names[key] = name

        mine = Profile(
            interfaces=self._interfaces(profile.interfaces(group)),
            next_hops=states,
            nat=None if ruleset is None else profile.has_nat(ruleset, group, self._links.kernel_name),
            ruleset=None if ruleset is None else RulesetDigest(DIGEST_METHOD, ruleset.digest),
            uplinks=self._interfaces(profile.uplinks(group)),
            uplink_addresses=self._uplinks.addresses(group) if role.owns else {},
        )

        problems = list(self._uplinks.problems(group, config.node, owns=role.owns))
        if reading.has_failed:
            finding = Finding(f"{config.node} cannot read its ruleset", "see its agent's log")
            problems.append(profile.problem(FailoverReason.OTHER, FailoverEffect.RISKS_OUTAGE, "", finding))
        if not role.owns:  # an owner reports the routes that its kernel rejects
            problems += self._missing_route_interfaces(group, config.node)
        parent_names = {macvlan.interface: self._links.kernel_name(macvlan.interface) for macvlan in group.macvlans}
        return LocalProfile(mine, ruleset or Firewall(), names, tuple(problems), parent_names)

    def accept_invitation(self, next_hop: str, mac: bytes) -> None:
        """Probe a next hop of `LocalProfile.next_hops` now, because it has just replied to the owner."""
        if next_hop in self._tests:
            self._tests[next_hop].accept_invitation(mac)

    def close(self) -> None:
        """Close the sockets, and end the thread."""
        for test in self._tests.values():
            test.close()
        self._query.close()
        self._worker.shutdown()

    def _missing_route_interfaces(self, group: Group, me: str) -> Iterator[Problem]:
        """Yield the interfaces without a carrier that only routes name, unless a host service may create them."""
        if group.units or group.uplinks:
            return
        routed = {route.interface for route in group.objects if isinstance(route, Route)}
        for name in sorted(filter(None, routed - {address.interface for address in group.addresses})):
            if (link := self._links.get(name)) is None or not link.up:
                finding = Finding(f"a route needs {name}, which is missing or down on {me}", "create it, and set it up")
                yield profile.problem(FailoverReason.STANDBY_UNHEALTHY, FailoverEffect.IMPAIRS_SERVICE, name, finding)

    async def _in_worker(self, work: Callable[[], T]) -> T:
        return await asyncio.get_running_loop().run_in_executor(self._worker, work)

    def _interfaces(self, uses: Mapping[int, profile.InterfaceUse]) -> dict[int, Interface]:
        """Return the settings of those interfaces that exist, with the same keys."""
        settings = {key: self._interface(use) for key, use in uses.items()}
        return {key: interface for key, interface in settings.items() if interface is not None}

    def _interface(self, use: profile.InterfaceUse) -> Interface | None:
        if (parent := self._links.get(use.interface)) is None:
            return None
        device = self._links.get(use.device) or parent
        try:
            forwards = forwarding_sysctls.forwards(use.version, device.name)
        except OSError:
            return None
        return Interface(forwards, parent.details.mtu, device.mac[:6])

    async def _next_hop(self, group: Group, route: Route, role: GatewayRole) -> tuple[NextHop, str]:
        """Return the state of a route's next hop, and its name for messages."""
        address = ipaddress.ip_address(route.via or "")
        with contextlib.suppress(OSError):
            link = await self._link_to(address, route, group)
            if link is None or self._addresses.has(str(address)):
                return NextHop.UNKNOWN, ""

            name = f"{address} on {link.name}"
            if name in self._tests and not (link.on_ethernet and self._tests[name].fits(link)):
                self._tests.pop(name).close()  # the cable may lead elsewhere when it returns
            if not link.on_ethernet:
                return NextHop.UNKNOWN, ""
            if name not in self._tests:
                self._tests[name] = NextHopTest(self._query, link, address)

            test = self._tests[name]
            state = await test.run(self._situation(address, link, route, role))
            if role.owns and state in (NextHop.SILENT, NextHop.UNKNOWN):
                # Without an index, the kernel's route to the next hop selects the interface, which may be a macvlan.
                index = link.index if route.interface and not route.mac else None
                # The neighbor entry may be static, so an owner is at fault only if its kernel fails, too.
                unresolved = await self._in_worker(
                    lambda: neighbors.is_unresolved(address, index, in_doubt=test.has_replied)
                )
                state = NextHop.UNRESOLVED if unresolved else NextHop.UNKNOWN
            return state, name
        return NextHop.UNKNOWN, ""

    def _situation(self, address: IpAddress, link: Link, route: Route, role: GatewayRole) -> Situation:
        def sender() -> Sender | None:
            shared = shared_sender(address, link, role.served(), self._links.get)
            own = own_sender(address, link, self._addresses.on(link.index), any_subnet=role.owns and shared is None)
            return own or shared

        key = profile.key(route.via, route.interface)
        return Situation(
            owns=role.owns,
            sender=sender,
            of_peers=[peer.next_hops.get(key, NextHop.UNKNOWN) for peer in role.peers],
            invite=lambda mac: role.invite(key, mac),
        )

    async def _link_to(self, address: IpAddress, route: Route, group: Group) -> Link | None:
        """Return the interface on which to probe a next hop, or None if it is unknown or must not be probed."""
        # Unless the route names an interface, the first network that contains the next hop decides: that of a shared
        # address, of a route of the group without a next hop, or of one of the node's own addresses.
        on_lans = (shared.interface for shared in group.addresses if _is_in_subnet(address, shared))
        direct = (obj for obj in group.objects if isinstance(obj, Route) and not obj.via)
        routed = (obj.interface for obj in direct if address in ipaddress.ip_network(obj.to))
        of_group = filter(None, itertools.chain(on_lans, routed))
        of_node = (socket.if_indextoname(entry.index) for entry in self._addresses.entries if address in entry.network)
        name = route.interface or next(of_group, None) or next(of_node, None)
        if name is None:
            return None

        with_virtual_mac = (device for uplink in group.uplinks if uplink.mac for device in uplink.names)
        if self._links.kernel_name(name) in map(self._links.kernel_name, with_virtual_mac):
            return None  # the provider must never see the real MAC address ([UPLINK-1])
        return self._links.get(name) or await self._in_worker(lambda: _read_link(name))


def _is_in_subnet(address: IpAddress, shared: Address) -> bool:
    ip = ip_address(shared.ip)
    return not ip.is_link_local and is_in_subnet(address, ip, shared.prefix)


def _read_link(name: str) -> Link | None:
    with contextlib.closing(Kernel()) as kernel:
        return kernel.link(name)
