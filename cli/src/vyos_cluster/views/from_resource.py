"""Conversion of a VyosCluster's status to views of its groups.

An agent writes its entry when something changes, so a dead agent leaves a stale entry (`member_liveness`). What the
status does not contain stays unknown, for example a monitor that may still be undecided.
"""

from __future__ import annotations

import dataclasses
import ipaddress
from collections.abc import Collection, Mapping, Sequence

from vyos_api import placement, service_checks
from vyos_api.agent.control_protocol import CheckStatus, ConnectionCounts, Votes
from vyos_api.agent.node_config import OBJECTS_CHECK, object_texts
from vyos_api.member_liveness import deaths, living
from vyos_api.models.status import Condition, Deviation, GroupRecord, NodeStatus
from vyos_api.models.v1alpha1 import Group as GroupSpec
from vyos_api.models.v1alpha1 import VyosCluster
from vyos_api.names import owner_label
from vyos_api.states_and_reasons import (
    OWNING,
    UNABLE_TO_FORWARD,
    AddressProblem,
    ConditionType,
    DeviationKind,
    Liveness,
    Serving,
    State,
)
from vyos_cluster.views.from_daemon import UNIT
from vyos_cluster.views.group_summary import (
    IN_MAINTENANCE,
    IN_TRANSITION,
    LISTENS,
    SILENT,
    GroupSummary,
    MemberSummary,
    Presence,
    problems,
)

AWAY: Mapping[str | None, Presence] = {
    Liveness.DEAD: Presence.GONE,
    Liveness.LEFT: Presence.GONE,
    Liveness.UNHEARD: Presence.UNHEARD,
}
"""The presence of a member for each state of a Peer deviation (docs/control-socket.md)."""
ABSENCE = {
    Presence.GONE: ("gone", "its heartbeats have stopped"),
    Presence.UNHEARD: ("no report", "it has not reported"),
    Presence.UNKNOWN: ("unknown", "its agent does not report"),
}
"""The table cell and the explanation that `explain` prints for an absent member."""
HEALTHY: Mapping[str, str] = {
    ConditionType.ACCEPTED: "True",
    ConditionType.PROGRAMMED: "True",
    ConditionType.AVAILABLE: "True",
    ConditionType.VERIFIED: "True",
    ConditionType.FAILOVER_READY: "True",
    ConditionType.DEGRADED: "False",
}
"""The status of each condition in a healthy cluster."""
BLOCKING: Mapping[str, tuple[str, ...]] = {
    DeviationKind.INTERFACE: ("Down", "Missing"),
    DeviationKind.ADDRESS: (AddressProblem.NO_INTERFACE, AddressProblem.OCCUPIED),
    DeviationKind.SERVICE: (Serving.FAILED, Serving.ABSENT),
}
"""States of deviations that prevent a member from being a candidate of the affected groups."""


@dataclasses.dataclass(frozen=True, slots=True)
class ReportedGroup:
    """A group of a resource, as one member or all members together report it."""

    cluster: VyosCluster
    spec: GroupSpec
    node: str | None
    """The member whose reports are used. None uses the reports of all members."""
    entries: Mapping[str, NodeStatus]
    """The status entries of the members by name, except those of agents that lack their keys, or cannot report."""
    alive: frozenset[str]
    """The members that are alive according to all reports."""

    @property
    def record(self) -> GroupRecord | None:
        """The group's entry in the status, written by its last owner."""
        return next((g for g in self.cluster.status.groups if g.name == self.spec.name), None)

    def state(self, member: str) -> str | None:
        """Return a member's state in the group according to its own report, or None if it reports none."""
        return self.entries[member].state(self.spec.name) if member in self.entries else None

    def owner_for(self, member: str) -> str | None:
        """Return the owner that a member reports."""
        return self.entries[member].owner(self.spec.name) if member in self.entries else None

    def presence(self, member: str) -> Presence:
        """Return whether a member is alive, according to `node`, or else to all members."""
        unknown = self.cluster.status.unknown_members or ()
        if self.node in unknown:
            return Presence.UNKNOWN
        if member in unknown:
            missed = any(_missed(self.entries[reporter], member) in AWAY for reporter in self.alive)
            return Presence.GONE if missed else Presence.UNKNOWN
        if member == self.node or (self.node is None and member in self.alive):
            return Presence.HEARD
        if self.node is not None:
            reported = Presence.HEARD if member in self.entries else Presence.UNHEARD
            return AWAY.get(_missed(self.entries.get(self.node), member), reported)
        absences = {AWAY.get(_missed(entry, member)) for entry in self.entries.values()}
        return Presence.GONE if member in self.entries or Presence.GONE in absences else Presence.UNHEARD

    @property
    def living(self) -> tuple[str, ...]:
        """The members that have reported, and that no other member reports as absent."""
        return tuple(m for m in self.spec.members if self.presence(m) is Presence.HEARD and m in self.entries)

    @property
    def owner(self) -> str | None:
        """The owner of the group. status.groups alone is not enough, because the owner that it names may be dead."""
        if self.node is not None:
            return self.owner_for(self.node)
        first = [self.record.owner] if self.record else []
        claims = (m for m in (*first, *self.living) if m in self.living and self.state(m) in OWNING | IN_TRANSITION)
        owner = next(claims, None)
        if owner is None and self.record is not None and self.record.owner not in self.spec.members:
            return self.record.owner if any(self.owner_for(m) == self.record.owner for m in self.living) else None
        return owner

    def unreachable(self, member: str) -> frozenset[str]:
        """Return the group's monitors that a member does not reach."""
        down = {d.name for d in _deviations(self.entries.get(member)) if d.kind == DeviationKind.MONITOR}
        return frozenset(text for text in self.spec.monitors if str(ipaddress.ip_address(text)) in down)

    def has_results(self, member: str, kind: DeviationKind) -> bool:
        """Return whether a member has a result for each monitor or check, as far as the counts in its entry show."""
        entry = self.entries.get(member)
        count = entry and (entry.monitors if kind == DeviationKind.MONITOR else entry.checks)
        if not count:
            return False
        passed, total = map(int, count.split("/"))
        # A group with a rejected route fails one check, which has no deviation of the kind Check.
        routing_failures = {
            d.group for d in _deviations(entry) if d.kind == DeviationKind.ROUTING and kind == DeviationKind.CHECK
        }
        return passed + len(routing_failures) + sum(d.kind == kind for d in _deviations(entry)) == total

    @property
    def checks(self) -> tuple[str, ...]:
        """The names of the group's health checks. The status has checks of Services only while they fail."""
        failed = {name for member in self.spec.members for name in self.failed_checks(member)}
        of_services = (name for name in failed if name.startswith(service_checks.PREFIX))
        return (
            *(check.name for check in self.spec.checks),
            *sorted(of_services),
            *[OBJECTS_CHECK] * bool(self.objects),
        )

    def failed_checks(self, member: str) -> dict[str, str]:
        """Return why health checks of the group fail on a member, by the name of the check."""
        rejected = "; ".join(f"{d.name}: {d.message}" for d in self._reported(member, DeviationKind.ROUTING))
        failed = {d.name: d.message for d in self._reported(member, DeviationKind.CHECK)}
        return failed | ({OBJECTS_CHECK: rejected} if rejected else {})

    @property
    def objects(self) -> tuple[str, ...]:
        """The group's virtual MAC addresses, routes and rules."""
        spec = self.cluster.spec
        objects = (
            kernel_object for at, kernel_object in spec.kernel_objects() if spec.groups[at[0]].name == self.spec.name
        )
        return object_texts(self.spec.rendered_addresses(self.cluster.metadata.name), objects)

    def hindrances(self, member: str) -> list[str]:
        """Return why a member cannot take the group, according to its status entry. The entry does not show cordons."""
        reasons = [IN_MAINTENANCE] if member in self.spec.maintenance else []
        failed = self.failed_checks(member)
        required = [c.name for c in self.spec.checks if c.on_failure == "Release" and c.name in failed]
        reasons += [f"health check {name} fails" for name in required]
        interfaces, addresses = _places(self.spec)
        for d in _deviations(self.entries.get(member)):
            concerned: dict[str, bool] = {
                DeviationKind.INTERFACE: d.name in interfaces,
                DeviationKind.ADDRESS: d.name in addresses,
                DeviationKind.SERVICE: d.group == self.spec.name,
            }
            if d.state in BLOCKING.get(d.kind, ()) and concerned.get(d.kind):
                reasons.append(d.text if d.state == AddressProblem.OCCUPIED else f"{d.kind} {d.text} is {d.state}")
        return reasons

    @property
    def votes(self) -> dict[str, Votes]:
        """The votes of `node`, or else of each living member."""
        quorums = {m: self.entries[m].quorum for m in self.living if self.node in (None, m)}
        return {m: Votes(q.votes, q.needed, q.witness) for m, q in quorums.items() if q is not None}

    @property
    def waits(self) -> tuple[str, ...]:
        """Why no living member claims the group: an address is in use, no heartbeat link, or too few votes."""
        if self.owner is not None:
            return ()
        reported = [(m, d) for m in self.living for d in _deviations(self.entries[m])]
        addresses = _places(self.spec)[1]
        reasons = [
            f"{m}: {d.text}"
            for m, d in reported
            if (d.kind, d.state) == (DeviationKind.ADDRESS, AddressProblem.OCCUPIED) and d.name in addresses
        ]
        for kind in (DeviationKind.HEARTBEAT, DeviationKind.QUORUM):
            blocked = [(m, d.text) for m, d in reported if d.kind == kind]
            if {m for m, _ in blocked} >= set(self.living):
                reasons += [f"{m}: {text}" for m, text in blocked]
        return tuple(reasons)

    @property
    def in_use(self) -> list[str]:
        """The addresses that the owner does not add, because another host has them."""
        reported = _deviations(self.entries.get(self.owner or ""))
        addresses = _places(self.spec)[1]
        conflicts = [d for d in reported if (d.kind, d.state) == (DeviationKind.ADDRESS, AddressProblem.IN_USE)]
        return [d.text for d in conflicts if d.name in addresses]

    def group(self) -> GroupSummary:
        """Return the group as the commands show it."""
        owner, me, record = self.owner, self.node, self.record
        claim = record if record is not None and record.owner == owner else None
        members = tuple(map(self._member, self.spec.members))
        reporter = me or owner
        failed = self.failed_checks(reporter) if reporter else {}
        checked = reporter is not None and self.has_results(reporter, DeviationKind.CHECK)
        return GroupSummary(
            cluster=self.cluster.metadata.name,
            name=self.spec.name,
            node=me,
            owner=owner,
            epoch=record.epoch if record else None,
            reason=claim.reason if claim and me is None else None,
            members=members,
            ranking=_ranking(members),
            resources=(*(a.text for a in self.spec.addresses), *(u.removesuffix(UNIT) for u in self.spec.units)),
            monitors={text: self._reached(reporter, text) for text in self.spec.monitors},
            checks={
                name: CheckStatus(False if name in failed else True if checked else None, failed.get(name, ""))
                for name in self.checks
            },
            in_use=tuple(self.in_use),
            failback_ms=self.cluster.spec.failback_delay_ms(self.spec) if self.spec.auto_failback else None,
            waits=self.waits,
            votes=self.votes,
            fast_takeover={m: fast.state for m in self.living if (fast := self.entries[m].fast_takeover)},
            recorded=record.owner if record else None,
            since=claim.since if claim else None,
            paused=self.cluster.spec.paused,
            placement=self.cluster.spec.placement,
            objects=self.objects,
            owner_label=owner_label(self.cluster.metadata.name, self.spec.name) if self.spec.label_owner else None,
            uplinks=claim.uplinks if claim else None,
            rejected_objects=tuple(d.name for d in self._reported(reporter or "", DeviationKind.ROUTING)),
            connections=ConnectionCounts() if self.spec.connection_sync else None,
        )

    def _member(self, name: str) -> MemberSummary:
        presence, lost, failed = self.presence(name), self.unreachable(name), self.failed_checks(name)
        state = self.state(name) if presence is Presence.HEARD else None
        word, absence = ABSENCE.get(presence, (None, SILENT))
        inactive = [absence] if state is None else [LISTENS] if state == State.LISTENING else []
        hindrances = self.hindrances(name)
        votes = [d.message for d in _deviations(self.entries.get(name)) if d.kind == DeviationKind.QUORUM]
        return MemberSummary(
            name=name,
            state=state,
            presence=presence,
            peer=word,
            monitors_lost=bool(lost),
            checks_failed=bool(failed),
            monitors=len(self.spec.monitors) - len(lost) if self.has_results(name, DeviationKind.MONITOR) else None,
            checks=len(self.checks) - len(failed) if self.has_results(name, DeviationKind.CHECK) else None,
            maintenance=name in self.spec.maintenance,
            candidate=not hindrances,
            unserved=sum(check.startswith(service_checks.PREFIX) for check in failed),
            handicap=(1,) * any(d.state in UNABLE_TO_FORWARD for d in self._reported(name, DeviationKind.GATEWAY)),
            hindrances=(*inactive, *hindrances, *(f"it has only {text}" for text in votes)),
            favored=bool(state) and any(g.favored for g in self.entries[name].groups or () if g.name == self.spec.name),
            problems=problems(self.spec.name, _places(self.spec)[1], _deviations(self.entries[name])) if state else (),
            in_sync=None
            if state is None or not self.spec.connection_sync
            else self.entries[name].in_sync(self.spec.name) or state in OWNING,
        )

    def _reported(self, member: str, kind: DeviationKind) -> list[Deviation]:
        """Return a member's deviations of one kind about this group."""
        return [d for d in _deviations(self.entries.get(member)) if (d.kind, d.group) == (kind, self.spec.name)]

    def _reached(self, member: str | None, text: str) -> bool | None:
        if member is None or member not in self.entries:
            return None
        if text in self.unreachable(member):
            return False
        return True if self.has_results(member, DeviationKind.MONITOR) else None


def views(clusters: Collection[VyosCluster], node: str | None) -> list[ReportedGroup]:
    """Return a view of every group. With `node`, return only the groups of that member, as it reports them.

    The members of each group are in the order of preference that is in use. If the node is a member of none, return all
    groups. The status report then fails with VyOS's message.
    """
    groups = []
    for cluster in clusters:
        unknown = cluster.status.unknown_members or ()
        entries = {n.name: n for n in cluster.status.nodes if n.groups is not None and n.name not in unknown}
        alive = living(entries, deaths(entries, ()), cluster.spec.dead_interval.ms)
        groups += [
            ReportedGroup(cluster, spec, node, entries, alive) for spec in placement.ordered(cluster).spec.groups
        ]
    return [view for view in groups if node in (None, *view.spec.members)] or groups


def abnormal_conditions(cluster: VyosCluster) -> list[Condition]:
    """Return the conditions that differ from those of a healthy cluster."""
    return [
        condition
        for condition in cluster.status.conditions
        if HEALTHY.get(condition.type, condition.status) != condition.status
    ]


def _ranking(members: Sequence[MemberSummary]) -> tuple[MemberSummary, ...]:
    """Sort members as the daemon does. A count is compared only if it is known for all candidates."""
    candidates = [m for m in members if m.eligible]
    candidates.sort(key=lambda m: (m.unserved, not m.favored, m.in_sync is False))
    if all(m.monitors is not None for m in candidates):
        candidates.sort(key=lambda m: -(m.monitors or 0))
    if all(m.checks is not None for m in candidates):
        candidates.sort(key=lambda m: -(m.own_checks or 0))
    candidates.sort(key=lambda m: m.handicap)
    return (*candidates, *(m for m in members if not m.eligible))


def _missed(entry: NodeStatus | None, member: str) -> str | None:
    return next((d.state for d in _deviations(entry) if d.kind == DeviationKind.PEER and d.name == member), None)


def _deviations(entry: NodeStatus | None) -> tuple[Deviation, ...]:
    return tuple((entry and entry.deviations) or ())


def _places(spec: GroupSpec) -> tuple[frozenset[str], frozenset[str]]:
    """Return the interfaces in the group's addresses, and the addresses as deviations name them."""
    addresses = spec.addresses
    return (
        frozenset(address.interface for address in addresses if address.interface),
        frozenset(name for address in addresses for name in (address.text, f"{address.ip}/{address.prefix}")),
    )
