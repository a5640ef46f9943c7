"""Remember which interface should have the host's default route, so that a lost route counts in either role.

A node expects the route where it has last seen it. One that has never had a route expects none, as with policy routing.

The difficulty is a route that belongs to the ownership, because a host service or a hook raises the uplink. A standby
lacks such a route on purpose. These *scripts* are opaque, so only the time tells the two kinds apart:

* A route that goes just after this node has stopped serving a group is no longer expected.
* A route that is there while this node stands by for all its groups is *permanent*, and expected after a restart, too.

Only groups with scripts count, but those of all clusters, because they share the route.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import NamedTuple

from vyos_agent.daemon.process.clock import now
from vyos_api.states import State

SCRIPTS_MS = 30_000
"""For how long scripts may still be removing a route. A host service that stops for longer is killed."""
_SERVING = (State.OWNER, State.ASKING)


class _Role(NamedTuple):
    state: State
    has_units: bool
    since_ms: int
    was_owner: bool
    """Whether the member has served the group within SCRIPTS_MS before `since_ms`."""

    @property
    def is_recent(self) -> bool:
        return now() < self.since_ms + SCRIPTS_MS

    @property
    def may_remove_route(self) -> bool:
        return self.state not in _SERVING and self.is_recent

    @property
    def may_provide_route(self) -> bool:
        return self.state not in (State.STANDBY, State.NONE) or (self.was_owner and self.is_recent)


class ExpectedRoutes:
    """The expected default routes of this node. One object per daemon, used in the event loop."""

    def __init__(self, has_hooks: Callable[[], bool], save: Callable[[Mapping[int, str]], None]) -> None:
        self.interfaces: dict[int, str] = {}
        """The interface that should have the default route, by IP version."""
        self._has_hooks = has_hooks
        self._save = save
        self._permanent: dict[int, str] = {}
        """Those of `interfaces` that have had the route without any script."""
        self._present: set[int] = set()
        self._roles: dict[tuple[str, str], _Role] = {}

    def restore(self, saved: Mapping[int, str]) -> None:
        """Begin with what `save` got last."""
        self.interfaces = dict(saved)
        self._permanent = dict(saved)

    @property
    def is_settling(self) -> bool:
        """Whether scripts may still be removing a route. Afterwards, `record_route` is due again."""
        return any(role.may_remove_route for role in self._roles_with_scripts())

    def record_state(self, cluster: str, group: str, state: State, *, has_units: bool) -> None:
        """Record that a group has begun, has ended (NONE), or has another state or other host services."""
        before = self._roles.get((cluster, group))
        was_owner = before is not None and (before.state in _SERVING or (before.was_owner and before.is_recent))
        had_units = before is not None and before.has_units and state not in _SERVING  # they may still be stopping
        self._roles[cluster, group] = _Role(state, has_units or had_units, now(), was_owner)
        if state is State.NONE:
            self._roles = {
                key: role for key, role in self._roles.items() if role.state is not State.NONE or role.is_recent
            }

    def record_route(self, version: int, interface: str) -> None:
        """Record that an interface has the default route, and a carrier."""
        self._present.add(version)
        self.interfaces[version] = interface
        if self._permanent.get(version) != interface:
            is_permanent = not any(role.may_provide_route for role in self._roles_with_scripts())
            self._set_permanent(version, interface if is_permanent else None)

    def record_no_route(self, version: int, *, is_unplugged: bool) -> None:
        """Record that no default route works. `is_unplugged` is whether it has gone with a carrier."""
        has_just_gone = version in self._present
        self._present.discard(version)
        if is_unplugged:  # no script has done that, but a script's route will not return with the carrier
            is_on_purpose = version not in self._permanent and self.is_settling
        else:
            is_on_purpose = has_just_gone and self.is_settling
        if is_on_purpose:
            self.interfaces.pop(version, None)
            self._set_permanent(version, None)

    def record_unplanned_stop(self) -> None:
        """Record that a failure or the lease has stopped a host service, whose route may already have gone."""
        self.interfaces = dict(self._permanent)

    def _set_permanent(self, version: int, interface: str | None) -> None:
        if self._permanent.get(version) != interface:
            self._permanent.pop(version, None)
            if interface is not None:
                self._permanent[version] = interface
            self._save(dict(self._permanent))

    def _roles_with_scripts(self) -> list[_Role]:
        has_hooks = self._has_hooks()
        return [role for role in self._roles.values() if has_hooks or role.has_units]
