"""Report the routes, rules and macvlans that the kernel rejects, and let the address worker retry them.

Such a failure counts as a failed check, so a better member gets the group. The previous owner cannot retry, and would
get the group back only to fail again. It therefore remembers the failure until a relevant setting changes, or until a
back-off ends. Errors of macvlans and conflicts with other programs' routes are always current, because a standby can
check them too.
"""

from __future__ import annotations

import asyncio
import dataclasses
import ipaddress
from collections.abc import Callable, Iterator, Mapping

from vyos_agent.core.addresses import routes
from vyos_agent.core.backoff import FailureBackoff
from vyos_agent.core.events import Held, ObjectsRejected
from vyos_agent.daemon.components.component import BACKOFF_HINT, Change, Component, LocalMember, Notice
from vyos_agent.daemon.kernel.addresses.node_addresses import NodeAddresses
from vyos_agent.daemon.kernel.links.link_monitor import Links
from vyos_agent.daemon.kernel.routing.objects import ObjectErrors
from vyos_agent.daemon.process.clock import now
from vyos_api.agent.node_config import Group, KernelObject, Macvlan, Route
from vyos_api.condition_reasons import DegradedReason
from vyos_api.problem_kinds import FailoverEffect, ProblemKind
from vyos_api.status.problems import Problem

GRACE_MS = 2_000
"""How long a failure must last before it counts. A host service of the group may still be creating the interface."""
RETRY_S = 2.0
REVIEW_S = 10.0
"""The interval of the periodic check. ARP settings change without an event, and route events are too many to read."""


@dataclasses.dataclass(frozen=True, slots=True)
class _Failure:
    errors: dict[KernelObject | Macvlan, str]
    circumstances: object
    """The settings at the time of the failure. If they change, another attempt may succeed."""
    untried: bool
    """Whether this member is no longer the owner, so that it can only remember the failure."""


class RoutingComponent(Component):
    """Tracks the routes, rules and macvlans of one cluster that the kernel rejects."""

    def __init__(
        self,
        member: LocalMember,
        links: Links,
        addresses: NodeAddresses,
        *,
        try_again: Callable[[], None],
        review: Callable[[], None],
    ) -> None:
        self._member = member
        self._links = links
        self._addresses = addresses
        self._try_again = try_again
        self._review_kernel = review
        # The errors in the address worker's latest result.
        self._rejected: ObjectErrors = {}
        self._latest: ObjectErrors = {}
        """Those of `_rejected` that wait for no address, by group. Groups that were not tried are missing."""
        self._macvlans: Mapping[Macvlan, str] = {}
        self._conflicts: Mapping[KernelObject, str] = {}

        self._since_ms: dict[str, int] = {}
        """When each group's current errors began."""
        self._failures: dict[str, _Failure] = {}
        """The failures that have outlasted GRACE_MS, by group."""
        self._backoffs: dict[str, FailureBackoff] = {}
        self._retry_timer: asyncio.TimerHandle | None = None
        self._review_timer: asyncio.TimerHandle | None = None

    def configure(self) -> list[ObjectsRejected]:
        groups = self._member.desired.core.groups
        self._backoffs = {group.name: self._backoffs[group.name] for group in groups if group.name in self._backoffs}
        if self._review_timer is None:
            self._review_later()
        has_changed = self._update_failures()
        return [ObjectsRejected(frozenset(self._failures))] if has_changed else []

    def observe(self, notice: Notice) -> None:
        if isinstance(notice, Held):
            self._rejected = notice.refused
            self._macvlans = notice.without_macvlan
            self._conflicts = notice.conflicts
        if isinstance(notice, Held) or (notice is Change.REPORT and any(self._rejected.values())):
            # An edit may add an address and a route through its subnet. The kernel rejects the route while that waits.
            pending = self._member.node.pending_addresses
            self._latest = {
                name: {obj: error for obj, error in errors.items() if not routes.depends_on(obj, pending)}
                for name, errors in self._rejected.items()
            }
            rejected = (group.name for group in self._member.desired.core.groups if self._current_errors(group))
            self._since_ms = {name: self._since_ms.get(name, now()) for name in rejected}
            if self._since_ms and self._retry_timer is None:
                self._retry_timer = asyncio.get_running_loop().call_later(RETRY_S, self._retry)
        if isinstance(notice, Held) or notice in (Change.INTERFACES, Change.NODE_ADDRESSES):
            self._report()

    def problems(self) -> Iterator[Problem]:
        me = self._member.desired.core.me
        for group, failure in self._failures.items():
            for obj, error in failure.errors.items():
                hint = "correct the node or the spec, or retry with force active"
                if failure.untried and not isinstance(obj, Macvlan) and obj not in self._conflicts:
                    hint += f"; {BACKOFF_HINT}"
                yield Problem(
                    kind=ProblemKind.ROUTING,
                    name=obj.text,
                    state="Refused",
                    group=group,
                    reason=DegradedReason.ROUTING_FAILED,
                    # Only an owner adds routes, so a standby's kernel may reject them, too.
                    effect=FailoverEffect.RISKS_OUTAGE if self._member.owns(group) else FailoverEffect.RANKS_LOWER,
                    fact=f"{me} cannot add the {obj.text} ({error})",
                    advice=hint,
                    cause=error,
                )

    async def close(self, *, keep: bool) -> None:
        for timer in filter(None, (self._retry_timer, self._review_timer)):
            timer.cancel()

    def _review_later(self) -> None:
        wanted = any(group.has_objects for group in self._member.desired.core.my_groups)
        self._review_timer = asyncio.get_running_loop().call_later(REVIEW_S, self._review) if wanted else None

    def _review(self) -> None:
        self._review_kernel()
        self._review_later()
        self._report()

    def _retry(self) -> None:
        self._retry_timer = asyncio.get_running_loop().call_later(RETRY_S, self._retry) if self._since_ms else None
        self._try_again()
        self._report()

    def _report(self) -> None:
        if self._update_failures():
            self._member.turn(ObjectsRejected(frozenset(self._failures)))

    def _update_failures(self) -> bool:
        """Update the failures that are reported to the core. Returns whether they have changed."""
        if not (self._since_ms or self._failures):
            return False
        before = self._failures
        self._failures = {}
        for group in self._member.desired.core.groups:
            failure = self._next_failure(group, before.get(group.name))
            if failure is not None:
                self._failures[group.name] = failure
        return self._failures != before

    def _next_failure(self, group: Group, known: _Failure | None) -> _Failure | None:
        """Return the failure to report for a group, given the `known` one. This may start the group's back-off."""
        errors = self._current_errors(group)
        backoff = self._backoffs.setdefault(group.name, FailureBackoff())
        untried = group.name not in self._latest

        if known and untried:
            if not known.untried:  # this member has just lost the group
                backoff.fail(now())
            is_remembered = known.circumstances == self._circumstances(group) and backoff.is_active(now())
            if is_remembered:
                errors |= {obj: error for obj, error in known.errors.items() if not isinstance(obj, Macvlan)}
        if not errors:
            return None

        is_in_grace = known is None and now() < self._since_ms.get(group.name, now()) + GRACE_MS - 1
        return None if is_in_grace else _Failure(errors, self._circumstances(group), untried)

    def _current_errors(self, group: Group) -> dict[KernelObject | Macvlan, str]:
        """Return the group's errors in the address worker's latest result."""
        errors = (*self._macvlans.items(), *self._conflicts.items(), *self._latest.get(group.name, {}).items())
        return {obj: error for obj, error in errors if obj in group.macvlans or obj in group.objects}

    def _circumstances(self, group: Group) -> object:
        """Return everything that may decide whether the kernel accepts the group's routes and rules."""
        names = [obj.interface for obj in (*group.addresses, *group.objects)]
        next_hops = [ipaddress.ip_address(obj.via) for obj in group.objects if isinstance(obj, Route) and obj.via]
        own = {entry for entry in self._addresses.entries if any(hop in entry.network for hop in next_hops)}
        conflicts = self._conflicts.keys() & group.objects
        return group.addresses, group.objects, [self._links.get(name) for name in names], conflicts, own
