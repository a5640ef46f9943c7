"""Conversion of a VyosCluster's status to views of its groups.

An agent writes its entry when something changes, so a dead agent leaves a stale entry (`member_liveness`). For example,
after the owner r1 has lost power, its entry still says Owner. r2 takes over, and its entry says Owner, too, but also
that its peer r1 is dead. So this module first decides which members are alive, and then uses only their claims.
"""

from __future__ import annotations

import dataclasses
import ipaddress
from collections.abc import Collection, Mapping

from vyos_api import placement, service_checks
from vyos_api.agent.control_protocol import CheckStatus, ConnectionCounts, Problem, Votes
from vyos_api.agent.node_config import OBJECTS_CHECK, object_texts
from vyos_api.member_liveness import deaths, living, shows_split_brain
from vyos_api.models.status import Condition, GroupRecord, NodeStatus
from vyos_api.models.v1alpha1 import Group as GroupSpec
from vyos_api.models.v1alpha1 import VyosCluster
from vyos_api.problems import of_entry
from vyos_api.states_and_reasons import (
    OWNING,
    ConditionType,
    DegradedReason,
    FailoverEffect,
    Liveness,
    ProblemKind,
    VerifiedReason,
)
from vyos_api.views.group_summary import IN_TRANSITION, UNIT, GroupSummary, MemberSummary, Presence, of_member

AWAY: Mapping[str | None, Presence] = {
    Liveness.DEAD: Presence.GONE,
    Liveness.LEFT: Presence.GONE,
    Liveness.UNHEARD: Presence.UNHEARD,
}
"""The presence of a member for each state of a Peer problem (docs/control-socket.md)."""
HEALTHY: Mapping[str, str] = {
    ConditionType.ACCEPTED: "True",
    ConditionType.PROGRAMMED: "True",
    ConditionType.AVAILABLE: "True",
    ConditionType.VERIFIED: "True",
    ConditionType.FAILOVER_READY: "True",
    ConditionType.DEGRADED: "False",
}
"""The status of each condition in a healthy cluster."""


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
    problems: tuple[Problem, ...]
    """The problems that those members report."""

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

        if self.node is not None:
            if member == self.node:
                return Presence.HEARD
            default = Presence.HEARD if member in self.entries else Presence.UNHEARD
            return AWAY.get(_missed(self.entries.get(self.node), member), default)

        if member in self.alive:
            return Presence.HEARD
        absences = {AWAY.get(_missed(entry, member)) for entry in self.entries.values()}
        was_running = member in self.entries or Presence.GONE in absences
        return Presence.GONE if was_running else Presence.UNHEARD

    @property
    def living(self) -> tuple[str, ...]:
        """The members that have reported, and that are alive according to `node`, or else to all members."""
        return tuple(m for m in self.spec.members if self.presence(m) is Presence.HEARD and m in self.entries)

    @property
    def owner(self) -> str | None:
        """The owner of the group. status.groups alone is not enough, because the owner that it names may be dead."""
        if self.node is not None:
            return self.owner_for(self.node)

        recorded = self.record.owner if self.record else None
        claimants = [member for member in self.living if self.state(member) in OWNING | IN_TRANSITION]
        if claimants:
            return recorded if recorded in claimants else claimants[0]

        # A router that is no longer a member counts as the owner while a member reports it as such.
        if recorded not in self.spec.members and any(self.owner_for(member) == recorded for member in self.living):
            return recorded
        return None

    @property
    def votes(self) -> dict[str, Votes]:
        """The votes of `node`, or else of each living member."""
        votes = {}
        for member in self.living:
            quorum = self.entries[member].quorum
            if quorum is not None and self.node in (None, member):
                votes[member] = Votes(quorum.votes, quorum.needed, quorum.witness)
        return votes

    def group(self) -> GroupSummary:
        """Return the group as the commands show it."""
        owner = self.owner
        record = self.record
        members = tuple(map(self._member, self.spec.members))
        reporter = self.node or owner or ""  # the member whose monitors and checks are shown
        problems = (problem for member in members for problem in member.problems)
        blocking = (problem.message for problem in problems if problem.effect == FailoverEffect.BLOCKS_TAKEOVER)
        return GroupSummary(
            cluster=self.cluster.metadata.name,
            name=self.spec.name,
            node=self.node,
            owner=owner,
            members=members,
            resources=(*(a.text for a in self.spec.addresses), *(u.removesuffix(UNIT) for u in self.spec.units)),
            monitors={text: self._reaches(reporter, text) for text in self.spec.monitors},
            checks=self._checks(reporter),
            waits=tuple(blocking) if owner is None else (),
            votes=self.votes,
            running=self._running(owner),
            undecided=self.entries[owner].undecided(self.spec.name) if owner and owner in self.entries else (),
            fast_takeover={m: fast.state for m in self.living if (fast := self.entries[m].fast_takeover)},
            objects=self._objects,
            uplinks=record.uplinks if record is not None and record.owner == owner else None,
            rejected_objects=tuple(self._causes(reporter, ProblemKind.ROUTING)),
            connections=ConnectionCounts() if self.spec.connection_sync else None,
        )

    def _running(self, owner: str | None) -> tuple[str, ...] | None:
        record = self.record
        if record is None or record.owner != owner or record.addresses is None or record.services is None:
            return None
        return (*record.addresses, *record.services)

    @property
    def _objects(self) -> tuple[str, ...]:
        """The group's virtual MAC addresses, routes and rules, as texts."""
        spec = self.cluster.spec
        objects = (
            kernel_object
            for (group_index, _, _), kernel_object in spec.kernel_objects()
            if spec.groups[group_index].name == self.spec.name
        )
        return object_texts(self.spec.rendered_addresses(self.cluster.metadata.name), objects)

    def _member(self, name: str) -> MemberSummary:
        presence = self.presence(name)
        problems = of_member(name, self.spec.name, self.problems)
        state = self.state(name) if presence is Presence.HEARD else None
        kinds = {problem.kind for problem in problems}
        effects = {problem.effect for problem in problems}
        in_sync = None
        if state is not None and self.spec.connection_sync:
            in_sync = self.entries[name].in_sync(self.spec.name) or state in OWNING
        return MemberSummary(
            name=name,
            state=state,
            presence=presence,
            monitors_lost=ProblemKind.MONITOR in kinds,
            checks_failed=ProblemKind.CHECK in kinds or ProblemKind.ROUTING in kinds,
            maintenance=name in self.spec.maintenance,
            candidate=name not in self.spec.maintenance and FailoverEffect.BLOCKS_TAKEOVER not in effects,
            in_sync=in_sync,
            problems=problems,
        )

    def _causes(self, member: str, kind: ProblemKind) -> dict[str, str]:
        """Return the causes of a member's problems of one kind in this group, by name."""
        stated = self.entries[member].problems if member in self.entries else None
        of_group = (problem for problem in stated or () if problem.group in ("", self.spec.name))
        return {problem.name: problem.cause for problem in of_group if problem.kind == kind}

    def _passes(self, member: str, name: str, failed: Collection[str]) -> bool | None:
        """Return the result of a monitor or a check. A member with another generation may not have it at all."""
        entry = self.entries.get(member)
        if entry is None or name in entry.undecided(self.spec.name):
            return None
        if name in failed:
            return False
        return True if entry.config_generation in (None, self.cluster.metadata.generation) else None

    def _reaches(self, member: str, monitor: str) -> bool | None:
        return self._passes(member, str(ipaddress.ip_address(monitor)), self._causes(member, ProblemKind.MONITOR))

    def _checks(self, member: str) -> dict[str, CheckStatus]:
        """Return a member's results. The status has the checks of Services only while they fail on some member."""
        failed = self._causes(member, ProblemKind.CHECK)
        failing = {name for other in self.living for name in self._causes(other, ProblemKind.CHECK)}
        names = [check.name for check in self.spec.checks]
        names += sorted(name for name in failing if name.startswith(service_checks.PREFIX))
        if self._objects:
            names.append(OBJECTS_CHECK)
        if rejected := self._causes(member, ProblemKind.ROUTING):
            failed[OBJECTS_CHECK] = "; ".join(f"{name}: {error}" for name, error in rejected.items())

        results = {}
        for name in names:
            results[name] = CheckStatus(self._passes(member, name, failed), failed.get(name, ""))
        return results


def views(clusters: Collection[VyosCluster], node: str | None) -> list[ReportedGroup]:
    """Return a view of every group. With `node`, return only the groups of that member, as it reports them.

    The members of each group are in the order of preference that is in use. If the node is a member of none, return all
    groups. The status report then fails with VyOS's message.
    """
    groups = []
    for cluster in clusters:
        unknown = cluster.status.unknown_members or ()
        entries = {
            entry.name: entry
            for entry in cluster.status.nodes
            if entry.groups is not None and entry.name not in unknown
        }
        # Only the operator sees the Leases. With a quorum, a partition has one owner, and so is no split brain.
        has_unheard_peer = any(c.reason == DegradedReason.PEER_UNHEARD for c in cluster.status.conditions)
        running = entries.keys() if has_unheard_peer or shows_split_brain(cluster.status) else ()
        alive = living(entries, deaths(entries, (), running), cluster.spec.dead_interval.ms)
        problems = tuple(problem for name in sorted(alive) for problem in of_entry(entries[name]))
        groups += [
            ReportedGroup(cluster, spec, node=node, entries=entries, alive=alive, problems=problems)
            for spec in placement.ordered(cluster).spec.groups
        ]
    return [view for view in groups if node in (None, *view.spec.members)] or groups


def according_to_all(cluster: VyosCluster, group: GroupSummary) -> GroupSummary:
    """Return a group as all members together report it. One member's report may be the last before its death."""
    if group.node is None:
        return group
    return next(view.group() for view in views([cluster], None) if view.spec.name == group.name)


def abnormal_conditions(cluster: VyosCluster) -> list[Condition]:
    """Return the conditions that differ from those of a healthy cluster."""
    return [
        condition
        for condition in cluster.status.conditions
        if HEALTHY.get(condition.type, condition.status) != condition.status
        and condition.reason != VerifiedReason.NOT_CHECKED  # only a consequence of what the others say
    ]


def _missed(entry: NodeStatus | None, member: str) -> str | None:
    """Return the state, such as Dead, that an entry reports for a peer; None if it reports no problem with it."""
    if entry is None:
        return None
    for problem in entry.problems or ():
        if problem.kind == ProblemKind.PEER and problem.name == member:
            return problem.state
    return None
