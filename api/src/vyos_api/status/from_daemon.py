"""Conversion of a daemon's status reply to the summaries of its groups, which the commands print.

In this module, `node` is the member whose daemon has replied. It knows the other members only from their heartbeats.
A problem is *complete* after `vyos_api.status.problems.complete` has filled in the fields that a daemon may omit.
"""

from __future__ import annotations

from collections.abc import Mapping

from vyos_api import service_checks
from vyos_api.agent.control_protocol import (
    CandidateReport,
    CheckStatus,
    ClusterStatus,
    GroupStatus,
    Refusal,
    Report,
    StatusAnswer,
    Votes,
)
from vyos_api.agent.node_config import OBJECTS_CHECK
from vyos_api.escaping import printable
from vyos_api.problem_kinds import ProblemKind
from vyos_api.states import OWNING, Liveness, State
from vyos_api.status.group_summary import UNIT, GroupSummary, MemberSummary, Presence, of_member, problem_line
from vyos_api.status.problems import Problem, complete

PRESENCE: Mapping[str, Presence] = {
    Liveness.ALIVE: Presence.HEARD,
    Liveness.LISTENING: Presence.HEARD,
    Liveness.UNHEARD: Presence.UNHEARD,
    Liveness.DEAD: Presence.GONE,
    Liveness.LEFT: Presence.GONE,
}
"""The presence of a member for each state of a peer (docs/control-socket.md)."""
SILENCE: Mapping[str | None, str] = {
    Liveness.UNHEARD: "no heartbeat has ever arrived from it",
    Liveness.DEAD: "its heartbeats have stopped",
    Liveness.LEFT: "it has left",
}


def groups(status: StatusAnswer) -> list[GroupSummary]:
    """Return a view of every group in a daemon's status."""
    return [summary(status.node, cluster, group) for cluster in status.clusters for group in cluster.groups]


def stopped_clusters(status: StatusAnswer | Report) -> dict[str, str]:
    """Return a sentence by name for each rejected cluster that does not run, not even with an earlier configuration."""
    running = {cluster.cluster for cluster in status.clusters}
    if running:
        running.add("")  # an entry whose name could not be read may be an edit of any cluster
    stopped = {rejection.cluster: rejection.message for rejection in status.refused if rejection.cluster not in running}
    return {name: printable(f"{name or '?'} does not run on {status.node}: {why}") for name, why in stopped.items()}


def line(cluster: str, problem: Problem) -> str:
    """Return a complete problem as one line, for `status` and `watch`."""
    return f"{'/'.join(filter(None, (cluster, problem.group)))}: {problem_line(problem)}"


def rejection_line(rejection: Refusal) -> str:
    """Return a rejected configuration as one line."""
    return f"{rejection.cluster}, generation {rejection.generation}: {rejection.message}"


def stated_problems(status: StatusAnswer, cluster: ClusterStatus) -> list[Problem]:
    """Return the complete problems of the daemon and of one cluster, including those that peers' heartbeats show."""
    of_daemon = [problem for problem in status.daemon_problems if problem.name in ("", cluster.cluster)]
    of_peers = [problem for group in cluster.groups for problem in group.standby_problems]
    return [complete(problem, status.node) for problem in (*of_daemon, *cluster.problems, *of_peers, *cluster.notices)]


def problems(node: str, cluster: ClusterStatus, group: GroupStatus) -> list[Problem]:
    """Return the complete problems that the daemon of `node` observes in a group, on any member."""
    stated = (*cluster.problems, *group.standby_problems)
    return [complete(problem, node) for problem in stated if problem.concerns(group.name)]


def summary(node: str, cluster: ClusterStatus, group: GroupStatus) -> GroupSummary:
    """Return a view of one group in the status of the daemon on `node`."""
    # Heartbeats are current. Only an owner that has given the group away may rightly claim it beside another.
    claimants = tuple(name for name in group.members if candidate_of(group, name).state in OWNING - {State.GIVING})
    built_in = [name for name in group.checks if name == OBJECTS_CHECK or name.startswith(service_checks.PREFIX)]
    return GroupSummary(
        cluster=cluster.cluster,
        name=group.name,
        node=node,
        owner=group.owner,
        rivals=claimants if len(claimants) > 1 else (),
        members=tuple(_member(node, cluster, group, name) for name in group.members),
        resources=tuple(text.removesuffix(UNIT) for text in group.resources),
        monitors=group.monitors,
        checks={name: _check(group, name) for name in group.checks},
        own_checks=tuple(name for name in group.checks if name not in (*built_in, *group.owner_forwarding)),
        waits=group.waits,
        votes=votes(node, cluster),
        active_resources=group.addresses + group.services if group.owner == node else _active_on_peer(group),
        undecided=group.undecided if group.owner == node else (),
        is_from_heartbeats=group.owner != node,
        owner_lacks_objects=group.owner != node and _peer_lacks_objects(group),
        owner_fails_check=group.owner != node and not group.objects and _failures_of_owner(group) > 0,
        fast_takeover={node: cluster.fast_takeover.state} if cluster.fast_takeover else {},
        tested_by_standbys=tuple(group.owner_forwarding) if group.owner == node else (),
        fails_through_owner=tuple(name for name, passes in group.owner_forwarding.items() if passes is False),
        objects=group.objects,
        uplinks=group.uplinks if group.owner == node else None,
        rejected_objects=tuple(
            problem.name
            for problem in cluster.problems
            if problem.kind == ProblemKind.ROUTING and problem.group == group.name
        ),
        connections=group.connections,
        notices=tuple(complete(notice, node) for notice in cluster.notices if notice.concerns(group.name)),
    )


def votes(node: str, cluster: ClusterStatus) -> dict[str, Votes]:
    """Return the votes by member. A daemon knows only its own votes."""
    return {} if cluster.votes is None else {node: cluster.votes}


def candidate_of(group: GroupStatus, member: str) -> CandidateReport:
    """Return a member's row in the ranking. A new member has none until the core has applied the configuration."""
    unknown = CandidateReport(member, None, 0, candidate=False, ready=False, monitors=None)
    return next((candidate for candidate in group.candidates if candidate.name == member), unknown)


def why_not_candidate(node: str, cluster: ClusterStatus, group: GroupStatus, member: str) -> list[str]:
    """Return why a member does not offer to take a group, as clauses; nothing if it does."""
    candidate = candidate_of(group, member)
    if candidate.candidate:
        return []
    if member in group.maintenance:
        return ["it is in maintenance"]
    if candidate.state is None:
        return [SILENCE.get(liveness(cluster, member), "it reports nothing about this group")]
    if candidate.state == State.LISTENING:
        return ["it has just started, and is still listening for peers"]
    if member != node:  # heartbeats do not carry the reason
        return [f"it has a problem, which vyos-cluster status on {member} shows, or its Node is cordoned"]
    own = of_member(node, group.name, problems(node, cluster, group))
    return [problem.message for problem in own if problem.endangers_failover] or ["its Node is cordoned"]


def liveness(cluster: ClusterStatus, member: str) -> str | None:
    """Return a member's state as a peer, such as Dead; None for the queried member."""
    return next((peer.state for peer in cluster.peers if peer.name == member), None)


def _active_on_peer(group: GroupStatus) -> tuple[str, ...]:
    owner = candidate_of(group, group.owner or "")
    addresses = (text for text in group.resources if "/" in text and owner.holds_addresses is not False)
    units = (text for text in group.resources if "/" not in text and not owner.awaits_services)
    return (*addresses, *units)


def _peer_lacks_objects(group: GroupStatus) -> bool | None:
    """Return `GroupSummary.owner_lacks_objects`. Heartbeats count all objects as one of the passed health checks."""
    failures = _failures_of_owner(group)
    if not group.objects or not failures:
        return False
    return True if failures == len(group.checks) - len(group.owner_forwarding) else None


def _failures_of_owner(group: GroupStatus) -> int:
    """Return how many checks fail according to the owner's heartbeats, without those of forwarding and of Services."""
    owner = candidate_of(group, group.owner or "")
    if owner.checks is None:
        return 0
    failed_forwarding = len(group.owner_forwarding) if owner.unable_to_forward else 0
    return max(0, len(group.checks) - owner.checks - owner.unserved - failed_forwarding)


def _departure(cluster: ClusterStatus, member: str) -> str:
    for peer in cluster.peers:
        if peer.name == member and peer.state == Liveness.LEFT:
            return f"its heartbeat daemon {'has crashed or hangs' if peer.has_failed else 'has shut down'}"
    return ""


def _check(group: GroupStatus, name: str) -> CheckStatus:
    """Return the result of a check. On a standby, a forwarding check is undecided unless it passes on the owner."""
    unproved = group.checks[name].passes and not group.owner_forwarding.get(name, True)
    return CheckStatus(None, "") if unproved else group.checks[name]


def _member(node: str, cluster: ClusterStatus, group: GroupStatus, name: str) -> MemberSummary:
    candidate = candidate_of(group, name)
    as_peer = liveness(cluster, name)
    return MemberSummary(
        name=name,
        state=candidate.state or (State.LISTENING if as_peer == Liveness.LISTENING else None),
        presence=Presence.HEARD if name == node else PRESENCE.get(as_peer or "", Presence.UNHEARD),
        monitors_lost=candidate.monitors is not None and candidate.monitors < len(group.monitors),
        checks_failed=candidate.checks is not None and candidate.checks < len(group.checks),
        maintenance=name in group.maintenance,
        candidate=candidate.candidate,
        in_sync=candidate.in_sync,
        unserved=candidate.unserved,
        departure=_departure(cluster, name),
        problems=of_member(name, group.name, problems(node, cluster, group)),
    )
