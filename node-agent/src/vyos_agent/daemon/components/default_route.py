"""Report to the core when the default route that a group's clients need uses an interface without a carrier.

That route is the group's own if it has one, and otherwise the host's. A member with this fault may pass all its checks,
and still reach nothing beyond its LANs (docs/protocol.md [MOVE-15]).
"""

from __future__ import annotations

from collections.abc import Iterator

from vyos_agent.core.events import DefaultRoutesDown
from vyos_agent.daemon.components.component import Change, Component, LocalMember, Notice
from vyos_agent.daemon.kernel.default_routes import DefaultRoutes
from vyos_agent.daemon.kernel.links.link_monitor import Links
from vyos_agent.daemon.lan.announcer import forwards_ipv6
from vyos_api.agent.control_protocol import Problem
from vyos_api.agent.node_config import Group, Route
from vyos_api.states_and_reasons import DegradedReason, FailoverEffect, ProblemKind

DEFAULT_DESTINATIONS = {4: "0.0.0.0/0", 6: "::/0"}


class DefaultRouteComponent(Component):
    """The default routes of one cluster's groups."""

    def __init__(self, member: LocalMember, links: Links, host_routes: DefaultRoutes) -> None:
        self._member = member
        self._links = links
        self._host_routes = host_routes
        self._reported = DefaultRoutesDown({})
        host_routes.listeners.append(self._report_changes)

    def configure(self) -> list[DefaultRoutesDown]:
        self._reported = self._examine()
        return [self._reported]

    def observe(self, notice: Notice) -> None:
        if notice is Change.INTERFACES:
            self._report_changes()

    def problems(self) -> Iterator[Problem]:
        core = self._member.desired.core
        for group, interface in self._reported.interfaces.items():
            if any(address.interface == interface for address in core.addresses_of(group)):
                continue  # the core reports a port that is down
            yield Problem(
                kind=ProblemKind.DEFAULT_ROUTE,
                name=interface,
                state="Down",
                group=group,
                reason=DegradedReason.INTERFACE_DOWN,
                effect=FailoverEffect.IMPAIRS_SERVICE,
                message=f"the default route of {core.me} uses {interface}, which has no carrier: connect it, or set it "
                "down if it is unused",
            )

    async def close(self, *, keep: bool) -> None:
        self._host_routes.listeners.remove(self._report_changes)

    def _report_changes(self) -> None:
        examined = self._examine()
        if examined != self._reported:
            self._reported = examined
            self._member.turn(examined)

    def _examine(self) -> DefaultRoutesDown:
        down = {}
        for group in self._member.desired.core.my_groups:
            for version in sorted({address.version for address in group.addresses}):
                if interface := self._interface_without_carrier(group, version):
                    down[group.name] = interface
        return DefaultRoutesDown(down)

    def _interface_without_carrier(self, group: Group, version: int) -> str | None:
        """Return the interface of the group's or the host's default route if it has no carrier."""
        if group.uplinks:  # the gateway's profile covers these
            return None
        ports = {address.interface: self._links.get(address.interface) for address in group.addresses}
        down_ports = {name for name, link in ports.items() if link is not None and not link.up}

        own_routes = [
            obj for obj in group.objects if isinstance(obj, Route) and obj.to == DEFAULT_DESTINATIONS[version]
        ]
        if own_routes:  # if they name only a next hop, the core finds their port itself
            are_all_down = all(route.interface in down_ports for route in own_routes)
            return own_routes[0].interface if are_all_down else None

        if version not in self._host_routes.by_version:
            return None
        outgoing, fallback = self._host_routes.by_version[version]
        # A standby's route through the shared address stops working when it becomes the owner.
        if fallback is not None and all(address.ip != fallback.via for address in group.addresses):
            return None
        for name, link in ports.items():
            if link is not None and link.index == outgoing.index:
                return name if name in down_ports else None

        # Another interface may be set down on purpose, like a modem that only the owner starts.
        if outgoing.up or not outgoing.details.enabled:
            return None
        # On a host that does not forward, it is probably a management port, which the clients do not need.
        forwards = outgoing.details.ipv4.get("forwarding") if version == 4 else forwards_ipv6(outgoing.name)
        return outgoing.name if forwards else None
