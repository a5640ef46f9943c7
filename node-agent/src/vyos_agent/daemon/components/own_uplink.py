"""Report to the core when a NAT router has lost an uplink that has no shared address ([MOVE-15]).

The usual VRRP pair shares only its LAN address, and each router has its own uplink with the host's default route. A
server with a management port looks the same, but its clients do not need that port. The firewall tells them apart: only
the router has a rule that applies source NAT to the group's LAN on that interface. Without one, nothing is reported.
"""

from __future__ import annotations

import asyncio
import collections
import fnmatch
import ipaddress
from collections.abc import Iterator, Mapping
from typing import NamedTuple

from vyos_agent.core.events import OwnUplinksFailed
from vyos_agent.core.ports.history import CarrierHistory
from vyos_agent.daemon.components.component import Component, LocalMember
from vyos_agent.daemon.components.default_route import host_route_of
from vyos_agent.daemon.gateway.host_next_hops import HostNextHops
from vyos_agent.daemon.kernel.default_routes import DefaultRoute, DefaultRoutes
from vyos_agent.daemon.kernel.nftables.source_nat import NatSource
from vyos_agent.daemon.process.clock import now
from vyos_api.agent.node_config import Address, Group
from vyos_api.condition_reasons import FailoverReason
from vyos_api.problem_kinds import FailoverEffect, ProblemKind
from vyos_api.status.problems import Problem

REVIEW_S = 10.0
"""How often to look whether a carrier that has flapped is trusted again."""


class _Fault(NamedTuple):
    """`fact` is a clause about the interface."""

    reason: FailoverReason
    fact: str
    advice: str


_NO_CARRIER = _Fault(FailoverReason.UPLINK_DOWN, "has no carrier", "check its cable")
_NO_ROUTE = _Fault(FailoverReason.UPLINK_DOWN, "has no default route", "bring it up, and check its address")
_FLAPS = _Fault(
    FailoverReason.PORT_FAILED,
    "has repeatedly lost its carrier",
    "check its cable; this ends when it has worked for a while",
)
_SILENT = _Fault(
    FailoverReason.NEXT_HOP_UNREACHABLE, "gets few or no replies from its next hop", "check its cable and the provider"
)
_NOT_FORWARDING = _Fault(FailoverReason.NOT_FORWARDING, "does not forward", "set net.ipv4.ip_forward=1")


class OwnUplinkComponent(Component):
    """The uplinks that one cluster's groups need, although the configuration does not name them."""

    def __init__(self, member: LocalMember, host_routes: DefaultRoutes, next_hops: HostNextHops) -> None:
        self._member = member
        self._host_routes = host_routes
        self._next_hops = next_hops
        self._faults: dict[str, tuple[str, _Fault]] = {}
        """The name of the uplink and its fault, by group."""
        self._carriers: dict[str, dict[str, CarrierHistory]] = collections.defaultdict(dict)
        """By group and interface. Only an interface that has been a group's uplink without a carrier is listed."""
        self._previous: dict[str, dict[int, DefaultRoute]] = {}
        """The uplinks at the last review, by group and IP version."""
        self._lost: dict[tuple[str, int], str] = {}
        """The uplinks whose route has gone while this member owned the group. A standby may lack it on purpose."""
        self._timer: asyncio.TimerHandle | None = None
        host_routes.listeners.append(self._report_changes)
        next_hops.listeners.append(self._report_changes)

    def configure(self) -> list[OwnUplinksFailed]:
        self._faults = self._examine()
        return [OwnUplinksFailed(frozenset(self._faults))]

    def problems(self) -> Iterator[Problem]:
        for group, (interface, fault) in self._faults.items():
            yield Problem(
                kind=ProblemKind.GATEWAY,
                name=interface,
                state=fault.reason,
                group=group,
                effect=FailoverEffect.RANKS_LOWER,
                fact=f"the NAT uplink {interface} of {self._member.desired.core.me} {fault.fact}",
                advice=fault.advice,
            )

    async def close(self, *, keep: bool) -> None:
        self._host_routes.listeners.remove(self._report_changes)
        self._next_hops.listeners.remove(self._report_changes)
        self._next_hops.want(self, ())
        if self._timer is not None:
            self._timer.cancel()

    def _report_changes(self) -> None:
        before = self._faults
        self._faults = self._examine()
        if self._faults != before:
            self._member.turn(OwnUplinksFailed(frozenset(self._faults)))
            self._member.problems_changed()

    def _examine(self) -> dict[str, tuple[str, _Fault]]:
        uplinks = {group.name: self._uplinks_of(group) for group in self._member.desired.core.my_groups}
        self._next_hops.want(self, (route for routes in uplinks.values() for route in routes.values()))
        self._track_lost_routes(uplinks)
        faults = {group: fault for group, routes in uplinks.items() if (fault := self._fault_of(group, routes))}

        if self._timer is not None:
            self._timer.cancel()
        if any(fault is _FLAPS for _, fault in faults.values()):
            self._timer = asyncio.get_running_loop().call_later(REVIEW_S, self._report_changes)
        return faults

    def _uplinks_of(self, group: Group) -> dict[int, DefaultRoute]:
        routes = {version: host_route_of(group, version, self._host_routes) for version in (4, 6)}
        return {version: route for version, route in routes.items() if route and _is_own_uplink(route, group)}

    def _track_lost_routes(self, uplinks: dict[str, dict[int, DefaultRoute]]) -> None:
        for group in filter(self._member.owns, self._previous.keys() & uplinks.keys()):
            self._lost |= {(group, version): route.link.name for version, route in self._previous[group].items()}
        self._previous = uplinks
        routed = {version for version, route in self._host_routes.by_version.items() if route.link.details.enabled}
        self._lost = {
            (group, version): name
            for (group, version), name in self._lost.items()
            if group in uplinks and version not in routed
        }

    def _fault_of(self, group: str, uplinks: Mapping[int, DefaultRoute]) -> tuple[str, _Fault] | None:
        unplugged = {route.link.name for route in uplinks.values() if not route.link.up}
        carriers = self._carriers[group]
        for name in unplugged | carriers.keys():
            carriers.setdefault(name, CarrierHistory()).record(now(), is_up=name not in unplugged)

        for version, route in uplinks.items():
            if not route.link.up:
                return route.link.name, _NO_CARRIER
            if version == 4 and route.link.details.ipv4.get("forwarding") == 0:
                return route.link.name, _NOT_FORWARDING
            if self._next_hops.is_silent(route):
                return route.link.name, _SILENT
        if lost := self._lost.get((group, 4)) or self._lost.get((group, 6)):
            return lost, _NO_ROUTE
        flapping = (name for name in carriers if carriers[name].flaps(now(), owns=self._member.owns(group)))
        return next(((name, _FLAPS) for name in flapping), None)


def _is_own_uplink(route: DefaultRoute, group: Group) -> bool:
    """Whether clients on the group's LANs get source NAT on a route that uses none of the group's ports."""
    if not route.translated or any(address.interface == route.link.name for address in group.addresses):
        return False
    return any(_covers(source, address) for source in route.translated for address in group.addresses)


def _covers(source: NatSource, address: Address) -> bool:
    """Whether the clients of a shared address are among the packets that get source NAT."""
    lan = ipaddress.ip_network((address.ip, address.prefix), strict=False)
    return source.network.overlaps(lan) and fnmatch.fnmatchcase(address.interface or "", source.interface or "*")
