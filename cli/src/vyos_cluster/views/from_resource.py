"""The groups of a VyosCluster as the commands show them.

`vyos_api.status` judges the status, as it does for the operator. This module adds the details that only the commands
print, such as the result of each monitor, and the view of one member that `--node` asks for.
"""

from __future__ import annotations

import dataclasses
import ipaddress
from collections.abc import Collection, Iterator, Mapping
from typing import TYPE_CHECKING

from vyos_api import placement, service_checks
from vyos_api.agent.control_protocol import CheckStatus, ConnectionCounts, Votes
from vyos_api.agent.node_config import OBJECTS_CHECK, object_texts
from vyos_api.condition_reasons import ConditionType, FailoverReason, VerifiedReason
from vyos_api.problem_kinds import FailoverEffect, ProblemKind
from vyos_api.states import Liveness
from vyos_api.status import from_resource, reports
from vyos_api.status.group_summary import GroupSummary, Presence
from vyos_api.status.problems import Problem
from vyos_api.status.reports import KubernetesEvidence, Reports

if TYPE_CHECKING:  # a query of a daemon starts without the models
    from vyos_api.models.status import Condition, GroupRecord, NodeStatus
    from vyos_api.models.v1alpha1 import Group as GroupSpec
    from vyos_api.models.v1alpha1 import VyosCluster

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
    reports: Reports
    judged: GroupSummary
    """The group as all members together report it, whatever `node` is."""

    @property
    def entries(self) -> Mapping[str, NodeStatus]:
        """The status entries of the members by name, except those of agents that lack their keys, or cannot report."""
        return {
            name: entry for name, entry in self.reports.entries.items() if name not in self.reports.evidence.unknown
        }

    @property
    def record(self) -> GroupRecord | None:
        """The group's entry in the status, written by its last owner."""
        return self.reports.records.get(self.spec.name)

    def state(self, member: str) -> str | None:
        """Return a member's state in the group according to its own report, or None if it reports none."""
        entry = self.entries.get(member)
        return entry.state(self.spec.name) if entry else None

    def presence(self, member: str) -> Presence:
        """Return whether a member is alive, according to `node`, or else to all members."""
        if self.node in self.reports.unknown:
            return Presence.UNKNOWN
        if self.node is None or member in self.reports.unknown:
            return self.reports.presence(member)
        if member == self.node:
            return Presence.HEARD
        default = Presence.HEARD if member in self.entries else Presence.UNHEARD
        return AWAY.get(_missed(self.entries.get(self.node), member), default)

    @property
    def living(self) -> tuple[str, ...]:
        """The members that have reported, and that are alive according to `node`, or else to all members."""
        return tuple(m for m in self.spec.members if self.presence(m) is Presence.HEARD and m in self.entries)

    @property
    def owner(self) -> str | None:
        """The owner of the group according to `node`, or else to all members."""
        if self.node is None:
            return self.judged.owner
        entry = self.entries.get(self.node)
        return entry.owner(self.spec.name) if entry else None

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
        reporter = self.node or self.owner or ""  # the member whose monitors and checks are shown
        return dataclasses.replace(
            self.judged if self.node is None else self._according_to_node(),
            monitors={text: self._reaches(reporter, text) for text in self.spec.monitors},
            checks=self._checks(reporter),
            votes=self.votes,
            fast_takeover={m: fast.state for m in self.living if (fast := self.entries[m].fast_takeover)},
            objects=self._objects,
            rejected_objects=tuple(self._causes(reporter, ProblemKind.ROUTING)),
            connections=ConnectionCounts() if self.spec.connection_sync else None,
        )

    def _according_to_node(self) -> GroupSummary:
        members = []
        for member in self.judged.members:
            presence = self.presence(member.name)
            state = self.state(member.name) if presence is Presence.HEARD else None
            members.append(dataclasses.replace(member, presence=presence, state=state))
        has_silent_member = any(member.presence is Presence.UNKNOWN for member in members)
        seen = dataclasses.replace(
            self.judged,
            node=self.node,
            owner=self.owner,
            owner_is_unknown=self.owner is None and has_silent_member,
            members=tuple(members),
        )
        if self.owner == self.judged.owner:
            return seen
        # They are those of another owner.
        return dataclasses.replace(seen, active_resources=None, undecided=(), uplinks=None)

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
        evidence = KubernetesEvidence.of_status(cluster.status)
        believed = reports.read(cluster.status, cluster.spec.members, cluster.spec.dead_interval.ms, evidence)
        for spec in placement.ordered(cluster).spec.groups:
            groups.append(ReportedGroup(cluster, spec, node, believed, _judge(cluster, spec, believed)))
    return [view for view in groups if node in (None, *view.spec.members)] or groups


def _judge(cluster: VyosCluster, spec: GroupSpec, believed: Reports) -> GroupSummary:
    configured = from_resource.ConfiguredGroup(
        cluster=cluster.metadata.name,
        name=spec.name,
        members=spec.members,
        maintenance=spec.maintenance,
        addresses=spec.addresses,
        units=spec.units,
        own_checks=tuple(check.name for check in spec.checks if check.forwarding is None),
        has_uplinks=bool(spec.uplinks),
        has_connection_sync=spec.connection_sync is not None,
    )
    summary = from_resource.judge(configured, believed).summary
    return dataclasses.replace(summary, observed=tuple(_observed(cluster)))


def _observed(cluster: VyosCluster) -> Iterator[Problem]:
    """Yield a danger that only the operator can see: in the Nodes, or in the configuration of a paused cluster."""
    for condition in cluster.status.conditions:
        reason = condition.reason
        is_danger = condition.type == ConditionType.FAILOVER_READY and condition.status == "False"
        if is_danger and (cluster.spec.paused or reason == FailoverReason.NODE_HAS_ADDRESS):
            yield Problem(ProblemKind.KUBERNETES, "", reason, effect=FailoverEffect.RISKS_OUTAGE, reason=reason)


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
