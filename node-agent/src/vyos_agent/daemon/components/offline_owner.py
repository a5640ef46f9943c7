"""Report an owner that forwards IPv4, but whose default route does not work (docs/protocol.md [MOVE-15]).

`own_uplink` moves a group only if the firewall shows that this node is a router. It cannot recognize every router, and
it gives a new owner two minutes to raise its route. This report keeps the status from being green in those cases. It
moves nothing, because a Docker host whose management cable is pulled looks the same, and still serves its clients.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import NamedTuple

from vyos_agent.core.effects import Decided
from vyos_agent.core.model import OWN_UPLINK_MS
from vyos_agent.daemon.components.component import Component, LocalMember, Notice
from vyos_agent.daemon.kernel.default_routes import DefaultRoutes
from vyos_agent.daemon.kernel.expected_routes import FORGET_ADVICE, NO_ROUTE_MS, SERVING, ExpectedRoutes
from vyos_agent.daemon.process.clock import now
from vyos_agent.daemon.process.timer import Timer
from vyos_agent.daemon.telemetry.core_problems import offline_owner
from vyos_api.agent.node_config import Group, LinkProbe
from vyos_api.status.finding import Finding
from vyos_api.status.problems import Problem

NO_CARRIER_MS = OWN_UPLINK_MS
"""How long a missing carrier must last to be reported."""


class _Outage(NamedTuple):
    """The default route of a group's owner does not work."""

    interface: str
    """Empty if it is not known which interface had the route."""
    since_ms: int
    unplugged_since_ms: int | None
    """None if the interface has a carrier, and lacks only the route."""

    @property
    def due_ms(self) -> int:
        """When the report begins. It thus stays if the carrier returns after a long outage, but the lease does not."""
        due_ms = self.since_ms + NO_ROUTE_MS
        return due_ms if self.unplugged_since_ms is None else min(due_ms, self.unplugged_since_ms + NO_CARRIER_MS)


class OfflineOwnerComponent(Component):
    """The host's IPv4 default route, for the groups of one cluster that this member serves."""

    def __init__(
        self,
        member: LocalMember,
        host_routes: DefaultRoutes,
        expected: ExpectedRoutes,
        has_uplink_failed: Callable[[str], bool],
    ) -> None:
        """`has_uplink_failed` returns whether `own_uplink` has found that a group's uplink does not work."""
        self._member = member
        self._host_routes = host_routes
        self._expected = expected
        self._has_uplink_failed = has_uplink_failed
        self._served: set[str] = set()
        self._outages: dict[str, _Outage] = {}
        self._lasting: dict[str, _Outage] = {}
        """The outages that have lasted long enough, by group."""
        self._timer = Timer(self._review)
        host_routes.listeners.append(self._review)

    def configure(self) -> tuple[()]:
        self._served &= {group.name for group in self._member.desired.core.my_groups}
        self._review()
        return ()

    def observe(self, notice: Notice) -> None:
        if isinstance(notice, Decided):
            if notice.after in SERVING:
                self._served.add(notice.group)
            else:
                self._served.discard(notice.group)
            self._timer.set(0)  # the addresses of a takeover go first

    @property
    def groups(self) -> frozenset[str]:
        """The groups with a report. It is left to `own_uplink` where that has found a fault."""
        return frozenset(group for group in self._lasting if not self._has_uplink_failed(group))

    def problems(self) -> Iterator[Problem]:
        me = self._member.desired.core.me
        for group in sorted(self.groups):
            outage = self._lasting[group]
            yield offline_owner(me, group, _describe(outage, me), outage.interface)

    async def close(self, *, keep: bool) -> None:
        self._host_routes.listeners.remove(self._review)
        self._timer.set(None)

    def _review(self) -> None:
        at_ms = now()
        groups = (group for group in self._member.desired.core.my_groups if group.name in self._served)
        self._outages = {group.name: outage for group in groups if (outage := self._outage_of(group, at_ms))}
        waits_ms = [outage.due_ms - at_ms for outage in self._outages.values() if outage.due_ms > at_ms]
        self._timer.set(min(waits_ms, default=None))

        lasting = {group: outage for group, outage in self._outages.items() if outage.due_ms <= at_ms}
        if lasting != self._lasting:
            self._lasting = lasting
            self._member.problems_changed()

    def _outage_of(self, group: Group, at_ms: int) -> _Outage | None:
        routes = self._host_routes
        needs_route = group.needs_host_route(4) and any(address.version == 4 for address in group.addresses)
        if routes.installed is None or not (routes.forwards_ipv4 and needs_route):
            return None
        known = self._outages.get(group.name, _Outage("", at_ms, None))

        route = routes.by_version.get(4)
        if route is not None and route.uses_enabled_port and not route.link.up:
            if route.link.name in _watched_interfaces(group):
                return None
            unplugged_since_ms = at_ms if known.unplugged_since_ms is None else known.unplugged_since_ms
            return _Outage(route.link.name, known.since_ms, unplugged_since_ms)

        installed = routes.installed.get(4)
        is_missing = installed is None or any(address.ip == installed.via for address in group.addresses)
        expected = self._expected.expectation(4)
        if not is_missing or expected is None:
            return None
        return _Outage(expected.interface, known.since_ms, None)


def _watched_interfaces(group: Group) -> set[str | None]:
    """Return the interfaces whose carrier is reported anyway: the group's ports, and those with a link check."""
    checked = {check.probe.interface for check in group.checks if isinstance(check.probe, LinkProbe)}
    return {address.interface for address in group.addresses} | checked


def _describe(outage: _Outage, me: str) -> Finding:
    if outage.unplugged_since_ms is not None:
        return Finding(
            f"the port {outage.interface} of {me}, which had its default route, has no carrier",
            f"check its cable; a link check of {outage.interface} would move the group; "
            f"if the port is unused for good, {FORGET_ADVICE}",
        )
    where = f" on {outage.interface}" if outage.interface else ""
    return Finding(
        f"{me} has lost its default route{where}",
        "check the uplink and its lease; a monitor of a host beyond the uplink would move the group; "
        f"if the route is gone for good, {FORGET_ADVICE}",
    )
