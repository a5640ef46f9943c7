"""Report to the core when the default route that a group's clients need uses a port of the group without a carrier.

That route is the group's own if it has one in the main table, and otherwise the host's. A member with this fault may
pass all its checks, and still reach nothing beyond its LANs (docs/protocol.md [MOVE-15]).

A *port* is an interface with an address of the group. The clients may not need a default route on any other
interface: it can be a management port, or a tunnel that only the owner opens. `own_uplink` judges those.
"""

from __future__ import annotations

from vyos_agent.core.events import DefaultRoutesDown
from vyos_agent.daemon.components.component import Change, Component, LocalMember, Notice
from vyos_agent.daemon.kernel.default_routes import DefaultRoute, DefaultRoutes
from vyos_agent.daemon.kernel.links.link_monitor import Links
from vyos_api.agent.node_config import MAIN_TABLE, Group


class DefaultRouteComponent(Component):
    """The default routes of one cluster's groups."""

    def __init__(self, member: LocalMember, links: Links, host_routes: DefaultRoutes) -> None:
        self._member = member
        self._links = links
        self._host_routes = host_routes
        self._reported = DefaultRoutesDown(frozenset())
        host_routes.listeners.append(self._report_changes)

    def configure(self) -> list[DefaultRoutesDown]:
        self._reported = self._examine()
        return [self._reported]

    def observe(self, notice: Notice) -> None:
        if notice is Change.INTERFACES:
            self._report_changes()

    async def close(self, *, keep: bool) -> None:
        self._host_routes.listeners.remove(self._report_changes)

    def _report_changes(self) -> None:
        examined = self._examine()
        if examined != self._reported:
            self._reported = examined
            self._member.turn(examined)

    def _examine(self) -> DefaultRoutesDown:
        down = set()
        for group in self._member.desired.core.my_groups:
            versions = {address.version for address in group.addresses}
            if any(self._uses_port_without_carrier(group, version) for version in versions):
                down.add(group.name)
        return DefaultRoutesDown(frozenset(down))

    def _uses_port_without_carrier(self, group: Group, version: int) -> bool:
        """Return whether the group's or the host's default route of an IP version uses such a port."""
        if group.uplinks:  # the gateway's profile covers these
            return False
        ports = {address.interface: self._links.get(address.interface) for address in group.addresses}
        down_ports = {name: link for name, link in ports.items() if link is not None and not link.up}

        own_routes = group.default_routes(version)
        main_routes = [route for route in own_routes if route.table == MAIN_TABLE]
        if own_routes and all(route.interface in down_ports for route in main_routes or own_routes):
            return True
        host_route = host_route_of(group, version, self._host_routes)
        return host_route is not None and any(link.index == host_route.link.index for link in down_ports.values())


def host_route_of(group: Group, version: int, host_routes: DefaultRoutes) -> DefaultRoute | None:
    """Return the host's default route, unless the group's clients have another way out."""
    route = host_routes.by_version.get(version)
    if route is None or not group.needs_host_route(version):
        return None
    # A standby's route through the shared address stops working when it becomes the owner.
    if route.fallback is not None and all(address.ip != route.fallback.via for address in group.addresses):
        return None
    return route
