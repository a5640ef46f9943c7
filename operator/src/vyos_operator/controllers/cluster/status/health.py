"""The health of a cluster, derived from its agents' reports. Pure; `conditions` turns it into messages.

The reports are compared with the configuration that the agents run. After a rejected edit, that is not the spec.

`vyos_api.status` judges them, as it does for the command line. This module adds what only Kubernetes knows.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Collection, Iterable, Iterator, Mapping

import msgspec

from vyos_api.agent.node_config import Group, NodeConfig
from vyos_api.condition_reasons import DegradedReason
from vyos_api.models.status import NodeStatus, Status
from vyos_api.problem_kinds import AddressProblem, ProblemKind
from vyos_api.states import OWNING, LinkProblem, Liveness, State
from vyos_api.status import from_resource, reports
from vyos_api.status.group_summary import GroupSummary, Presence
from vyos_api.status.member_liveness import is_away
from vyos_api.status.ownership import ReportedOwnership
from vyos_api.status.problems import Problem
from vyos_api.status.reports import KubernetesEvidence, Reports
from vyos_operator.controllers.cluster.observed import Absence
from vyos_operator.controllers.cluster.status import agent_pods, wording

READY = OWNING | {State.STANDBY}
"""States of a member that has the group or could take it."""


@dataclasses.dataclass(frozen=True, slots=True)
class ClusterHealth:
    """Facts about the members and groups of a cluster."""

    members: tuple[str, ...]
    reports: Reports
    ownership: Mapping[str, ReportedOwnership]
    """Who owns each group."""
    groups: Mapping[str, GroupSummary]
    absent: Mapping[str, Absence]
    """Members whose agent does not run, or cannot report, according to Kubernetes."""
    ignored: Mapping[str, str]
    """Members whose last report is ignored, each with the reason (see `agent_pods.ignored`)."""
    not_reporting: tuple[str, ...]
    """Members that cannot report. They may still own groups, because no peer has lost their heartbeats."""
    stale: Mapping[str, str]
    """Live members whose status entry may be out of date, each with the reason."""
    dead: dict[str, tuple[str, ...]]
    """Dead members that have a status entry, with the live members that report their death."""
    left: frozenset[str]
    """Members that have announced their departure, as an agent does before it restarts."""
    never_reported: tuple[str, ...]
    """Members that have never reported."""
    starting: tuple[str, ...]
    """Those of them that run an agent, and have only just received their first configuration."""
    unheard: frozenset[str]
    """Members whose heartbeats a live member does not receive. Reports of `stale` members are ignored here."""
    ready: frozenset[str]
    """Members that own, or could take over, each of their groups."""
    ownerless: dict[str, str]
    """Groups without a member that both claims them and is recorded, with a sentence that gives the reason."""
    problems: tuple[Problem, ...]
    """Problems that live members report, except the deaths in `dead`."""

    @property
    def living(self) -> frozenset[str]:
        """The members whose report counts."""
        return self.reports.living

    @property
    def split(self) -> dict[str, tuple[str, ...]]:
        """The owners of each group that has a split brain."""
        return {name: group.rivals for name, group in self.groups.items() if group.rivals}

    @property
    def no_agents(self) -> bool:
        """Whether no member has an agent that can report."""
        return len(self.ignored) == len(self.members)

    def why_down(self, member: str) -> str:
        """Return a sentence that says why a member is not in `living`."""
        if member in self.ignored:
            return self.ignored[member]
        if member in self.left:
            return f"The agent on {member} is restarting, or was stopped: if this lasts, check its pod."
        if member in self.never_reported and member in self.absent:
            return self.absent[member].sentence(member)
        if member in self.never_reported:
            return f"{member} has not reported yet: if this lasts, see the Programmed condition."
        reporters = self.dead[member]
        why = f"{wording.names(reporters)} received no heartbeats from it" if reporters else "as last reported"
        return f"{member} is down ({why}): check the node and its agent pod."


def assess(
    config: NodeConfig,
    status: Status,
    absent: Mapping[str, Absence],
    moved: Collection[str] = (),
    expired: Collection[str] = (),
    new: Collection[str] = (),
    *,
    seen_running: Collection[str] = (),
) -> ClusterHealth:
    """Assess the members and groups of `config`; status entries of others are ignored.

    `absent` are members whose agent does not run, or cannot report, according to Kubernetes.

    `moved` are groups that have just moved, so that the entries of the members may be older than the owner's claim.

    `expired` are members whose agent has stopped renewing its Lease, or whose entry cannot be read.

    `new` are members that have only just received their first configuration.

    `seen_running` are members whose daemon is known to have run after the last report of its death.
    """
    reported = (entry.name for entry in status.nodes if entry.name in config.members and entry.groups is not None)
    absent = {**{member: agent_pods.EXPIRED_LEASE for member in reported if member in expired}, **absent}
    ignored = agent_pods.ignored(config.members, absent)
    stopped = [member for member, absence in absent.items() if absence.dead]
    evidence = KubernetesEvidence(
        unknown={*ignored, *expired}, stopped=stopped, absent=absent, seen_running=seen_running, moved=moved
    )
    believed = reports.read(status, config.members, config.dead_ms, evidence)
    entries = believed.entries
    alive = believed.living

    not_reporting = tuple(member for member in believed.unknown if believed.presence(member) is Presence.UNKNOWN)
    ignored |= {member: absent[member].sentence(member) for member in not_reporting}
    groups = {group.name: judge(config, group, believed) for group in config.groups}

    # Collect what the live members say about their peers.
    unheard: set[str] = set()
    left: set[str] = set()
    for member in alive:
        for problem in entries[member].problems or ():
            if member not in absent and is_away(problem):
                unheard.add(problem.name)
            if problem.state == Liveness.LEFT:
                left.add(problem.name)

    return ClusterHealth(
        members=config.members,
        reports=believed,
        ownership={name: group.claim for name, group in groups.items()},
        groups={name: group.summary for name, group in groups.items()},
        absent=absent,
        ignored=ignored,
        not_reporting=not_reporting,
        stale={member: absence.sentence(member) for member, absence in absent.items() if member in alive},
        dead={member: believed.missed_by(member) for member in sorted(entries.keys() - alive)},
        never_reported=tuple(member for member in config.members if member not in entries),
        starting=tuple(member for member in new if member not in entries and member not in absent),
        unheard=frozenset(unheard),
        ready=frozenset(member for member in alive if _ready(entries[member], believed.problems[member])),
        ownerless={
            name: why for name, group in groups.items() if (why := _ownerless(group.summary, group.claim, believed))
        },
        left=frozenset(left),
        problems=tuple(problem for member in sorted(alive) for problem in _reported(member, believed)),
    )


def judge(config: NodeConfig, group: Group, believed: Reports) -> from_resource.JudgedGroup:
    """Return a running group as the living members report it."""
    configured = from_resource.ConfiguredGroup(
        cluster=config.cluster,
        name=group.name,
        members=group.members,
        maintenance=group.maintenance,
        addresses=group.addresses,
        units=group.units,
        own_checks=tuple(check.name for check in group.checks if not check.of_forwarding),
        has_uplinks=bool(group.uplinks),
        has_connection_sync=group.connection_sync is not None,
    )
    return from_resource.judge(configured, believed)


def _reported(member: str, believed: Reports) -> Iterator[Problem]:
    """Yield a member's problems. Only the operator can tell that a peer that it misses is alive."""
    for problem in believed.problems[member]:
        if (
            problem.state == LinkProblem.BLOCKED and problem.cause not in believed.living
        ):  # a detail, not a second fault
            yield msgspec.structs.replace(problem, reason=DegradedReason.MEMBER_DOWN)
        elif problem.kind != ProblemKind.PEER:
            yield problem
        elif problem.name in believed.living:
            hint = "check the network between them, and that the firewalls allow spec.port and IGMP or MLD"
            message = f"Heartbeats from {problem.name} do not reach {member}: {hint}"
            yield msgspec.structs.replace(problem, reason=DegradedReason.PEER_UNHEARD, message=message)


def _ownerless(group: GroupSummary, claim: ReportedOwnership, believed: Reports) -> str:
    """Return the sentence for `ClusterHealth.ownerless`; "" if the group does not belong there."""
    name = group.name
    if claim.owner is not None:
        if group.owner_is_outsider:
            return f"{claim.owner} owns group {name}, but is not a member."
        is_settled = claim.owner == claim.recorded or claim.is_split
        return "" if is_settled else f"{claim.owner} owns group {name}, but {group.contradiction}."
    if claim.recorded is None:
        return f"No member has claimed group {name} yet."
    if claim.recorded in believed.living:
        return f"{claim.recorded} released group {name}, and no member has reported a takeover."
    if claim.recorded in believed.entries:
        return f"{claim.recorded}, the last owner of group {name}, is down, and no member has reported a takeover."
    return f"{claim.recorded}, the last owner of group {name}, does not report."


def _lacks_interface(problem: Problem) -> bool:
    is_of_interface = problem.kind in (ProblemKind.HEARTBEAT, ProblemKind.INTERFACE)
    return problem.endangers_failover and (is_of_interface or problem.state == AddressProblem.NO_INTERFACE)


def _ready(entry: NodeStatus, problems: Iterable[Problem]) -> bool:
    if any(map(_lacks_interface, problems)):
        return False
    return bool(entry.groups) and all(group.state in READY for group in entry.groups or ())
