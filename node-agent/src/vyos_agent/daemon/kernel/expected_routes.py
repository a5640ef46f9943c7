"""Remember which interface should have the host's default route, so that a lost route counts in either role.

A node expects the route where it has last seen it. One that has never had a route expects none, as with policy routing.

The difficulty is a route that belongs to the ownership, because a program *raises* it: a *script* (a host service or a
hook), or one that follows the shared address. A standby lacks such a route on purpose. Only the time tells them apart:

    raised      It first appears while this node serves a group, or returns with the group. With scripts, also if it
                goes just after this node has begun to stand by.
    permanent   It appears while this node stands by for all groups, or is there at the first start in a boot.

A permanent route is always expected, also after a reboot, unless a group's own default route may have replaced it. Any
other counts as lost only if it goes while this node serves. The groups of all clusters matter: they share the route.
"""

from __future__ import annotations

import enum
from collections.abc import Callable, Mapping
from typing import NamedTuple

import msgspec

from vyos_agent.daemon.kernel.default_routes import DefaultRoutes
from vyos_agent.daemon.kernel.routing.routes import InstalledRoute
from vyos_agent.daemon.kernel.rtnetlink import ARPHRD_ETHER
from vyos_agent.daemon.process.clock import now
from vyos_api.agent.node_config import Group
from vyos_api.states import State

SCRIPTS_MS = 30_000
"""For how long after a change of the state scripts may be at work. A host service that stops for longer is killed."""
LEAD_MS = 5_000
"""How long a script may precede a change of the state. The hook before-acquire runs before a member serves, and the
lease stops the host services before an owner is suspended."""


class Expectation(msgspec.Struct, frozen=True):
    """The interface that had a default route last."""

    interface: str
    raised_in_boot: str | None = None
    """The ID of the boot in which the route was found to be raised; None if it is permanent."""


class _Route(enum.Enum):
    PRESENT = enum.auto()
    UNPLUGGED = enum.auto()
    """It has gone with the carrier, so no script has removed it. It may return with the carrier."""
    MISSING = enum.auto()


class _Role(NamedTuple):
    group: Group
    state: State
    since_ms: int

    @property
    def serves(self) -> bool:
        return self.state in (State.OWNER, State.ASKING)

    @property
    def is_recent(self) -> bool:
        return now() < self.since_ms + SCRIPTS_MS


class ExpectedRoutes:
    """The expected default routes of this node. One object per daemon, used in the event loop."""

    def __init__(
        self,
        routes: DefaultRoutes,
        boot_id: Callable[[], str],
        has_hooks: Callable[[], bool],
        save: Callable[[Mapping[int, Expectation]], None],
    ) -> None:
        self._routes = routes
        self._boot_id = boot_id
        self._has_hooks = has_hooks
        self._save = save
        self._roles: dict[tuple[str, str], _Role] = {}
        # By IP version:
        self._expected: dict[int, Expectation] = {}
        self._seen: dict[int, _Route] = {}
        self._changed_ms: dict[int, int] = {}
        """When `_seen` last changed. A lack at the start counts as SCRIPTS_MS later: a boot's lease may be late."""
        self._lost_by: dict[int, set[tuple[str, str]]] = {}
        """The groups that this node served when the route went missing."""
        routes.listeners.append(self._review)

    def restore(self, saved: Mapping[int, Expectation]) -> None:
        """Begin with what `save` got last."""
        self._expected = {
            version: expected
            for version, expected in saved.items()
            if expected.raised_in_boot in (None, self._boot_id())
        }

    def lost_on(self, cluster: str, group: str, version: int) -> str | None:
        """Return the interface that should have the default route for a group now, if there is no such route."""
        expected = self._expected.get(version)
        if expected is None or self._seen.get(version) is not _Route.MISSING:
            return None
        is_replaced = not all(role.group.needs_host_route(version) for role in self._roles.values())
        is_permanent = expected.raised_in_boot is None and not is_replaced
        is_needed = is_permanent or (cluster, group) in self._lost_by.get(version, ())
        return expected.interface if is_needed else None

    def record_state(self, cluster: str, group: Group, state: State) -> None:
        """Record that a group has begun, has ended (NONE), or has another state or configuration."""
        before = self._roles.get((cluster, group.name))
        is_same = before is not None and (before.state, before.group.units) == (state, group.units)
        self._roles[cluster, group.name] = _Role(group, state, before.since_ms if before and is_same else now())
        if state is State.NONE:
            self._roles = {key: role for key, role in self._roles.items() if role.state is not state or role.is_recent}
        if not self._seen:
            self._review()

        is_claim = state is State.OWNER and before is not None and before.state is State.STANDBY
        just_changed = [version for version, at_ms in self._changed_ms.items() if at_ms <= now() < at_ms + LEAD_MS]
        for version in just_changed:
            if state is State.SUSPENDED and group.units:
                self._lost_by.pop(version, None)
            elif is_claim and self._seen[version] is _Route.PRESENT and self._has_hooks():
                self._mark_raised(version)

    def _review(self) -> None:
        if self._routes.installed is None or not self._roles:  # the routes, or the shared addresses, are not known yet
            return
        for version in (4, 6):
            before = self._seen.get(version)
            seen = self._seen[version] = self._look_at(version, self._routes.installed.get(version))
            if seen is _Route.PRESENT:
                self._record_route(version, has_appeared=before not in (None, _Route.PRESENT))
            elif seen is _Route.MISSING and before not in (None, seen):
                self._record_loss(version, has_just_gone=before is _Route.PRESENT)
            if before not in (None, seen):
                self._changed_ms[version] = now()
            elif before is None and seen is not _Route.PRESENT:
                self._changed_ms[version] = now() + SCRIPTS_MS

    def _look_at(self, version: int, route: InstalledRoute | None) -> _Route:
        """A standby's route through a shared address does not count. It stops working when that member takes over."""
        shared_ips = {address.ip for role in self._roles.values() for address in role.group.addresses}
        if route is not None and route.via not in shared_ips:
            return _Route.PRESENT
        last = self._routes.by_version.get(version)
        return _Route.UNPLUGGED if last and last.link.details.enabled and not last.link.up else _Route.MISSING

    def _record_route(self, version: int, *, has_appeared: bool) -> None:
        self._lost_by.pop(version, None)
        route = self._routes.by_version.get(version)
        if route is None or route.link.type != ARPHRD_ETHER or route.fallback is not None:
            return
        known = self._expected.get(version)
        is_new = known is None or known.interface != route.link.name
        serving = [role for role in self._roles.values() if role.serves]
        if is_new or (has_appeared and not serving):
            self._expect(version, Expectation(route.link.name, self._boot_id() if serving else None))
        elif has_appeared and any(role.is_recent and self._changed_ms[version] < role.since_ms for role in serving):
            self._mark_raised(version)

    def _record_loss(self, version: int, *, has_just_gone: bool) -> None:
        with_scripts = (role for role in self._roles.values() if role.group.units or self._has_hooks())
        if has_just_gone and any(role.is_recent and not role.serves for role in with_scripts):
            self._mark_raised(version)
        self._lost_by[version] = {key for key, role in self._roles.items() if role.serves}

    def _mark_raised(self, version: int) -> None:
        if version in self._expected:
            self._expect(version, Expectation(self._expected[version].interface, self._boot_id()))

    def _expect(self, version: int, expected: Expectation) -> None:
        if expected != self._expected.get(version):
            self._expected[version] = expected
            self._save(dict(self._expected))
