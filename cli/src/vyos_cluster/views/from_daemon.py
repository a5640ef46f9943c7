"""Conversion of a daemon's status reply to views of its groups."""

from __future__ import annotations

from collections.abc import Mapping

from vyos_api.agent.control_protocol import (
    CandidateReport,
    CheckStatus,
    ClusterStatus,
    Deviation,
    GroupStatus,
    StatusAnswer,
)
from vyos_api.states_and_reasons import AddressProblem, DeviationKind, Liveness, State
from vyos_cluster.views import member_votes
from vyos_cluster.views.group_summary import (
    IN_MAINTENANCE,
    LISTENS,
    SILENT,
    GroupSummary,
    MemberSummary,
    Presence,
    problems,
)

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
UNIT = ".service"
"""Suffix of unit names, which VyOS's report omits."""


def groups(status: StatusAnswer) -> list[GroupSummary]:
    """Return a view of every group in a daemon's status."""
    return [_group(status.node, cluster, group) for cluster in status.clusters for group in cluster.groups]


def line(cluster: str, deviation: Deviation) -> str:
    """Return a deviation as one line, for `show status` and `watch`."""
    return f"{cluster}: {deviation.kind} {deviation.text}: {deviation.state}"


def authentication_problem(cluster: ClusterStatus) -> str | None:
    """Return a line about the secret if a peer is not heard, and frames for this cluster have failed authentication."""
    silent_peers = [peer.name for peer in cluster.peers if PRESENCE.get(peer.state) is not Presence.HEARD]
    count = cluster.drops.get("BadTag", 0) + cluster.drops.get("UnknownKey", 0)
    if not (silent_peers and count):
        return None
    return (
        f"{cluster.cluster}: {count} heartbeats have failed authentication since the daemon started; if that number "
        f"grows, compare the pre-shared secret with that of {', '.join(silent_peers)}"
    )


def _group(node: str, cluster: ClusterStatus, group: GroupStatus) -> GroupSummary:
    ranking = {c.name: _member(node, cluster, group, c) for c in group.candidates}
    # The candidates lack a new member until the core has applied the configuration.
    members = (
        ranking.get(name) or _member(node, cluster, group, CandidateReport(name, None, rank, False, False, None))
        for rank, name in enumerate(group.members)
    )
    ips = {text.partition("/")[0] for text in group.resources}
    in_use = [d for d in cluster.deviations if (d.kind, d.state) == (DeviationKind.ADDRESS, AddressProblem.IN_USE)]
    return GroupSummary(
        cluster=cluster.cluster,
        name=group.name,
        node=node,
        owner=group.owner,
        epoch=group.epoch,
        reason=group.reason,
        members=tuple(members),
        ranking=tuple(ranking.values()),
        resources=tuple(text.removesuffix(UNIT) for text in group.resources),
        monitors=group.monitors,
        checks={name: _check(group, name) for name in group.checks},
        in_use=tuple(d.text for d in in_use if d.name.partition("/")[0] in ips),
        failback_ms=group.failback_ms,
        waits=group.waits,
        votes=member_votes.of_daemon(node, cluster),
        fast_takeover={node: cluster.fast_takeover.state} if cluster.fast_takeover else {},
        state=group.state,
        service_state=group.service_state,
        handover=group.handover,
        objects=group.objects,
        uplinks=group.uplinks if group.owner == node else None,
        rejected_objects=tuple(
            d.name for d in cluster.deviations if (d.kind, d.group) == (DeviationKind.ROUTING, group.name)
        ),
        connections=group.connections,
    )


def _check(group: GroupStatus, name: str) -> CheckStatus:
    """Return the result of a check. On a standby, a forwarding check is undecided unless it passes on the owner."""
    unproved = group.checks[name].passes and not group.owner_forwarding.get(name, True)
    return CheckStatus(None, "") if unproved else group.checks[name]


def _member(node: str, cluster: ClusterStatus, group: GroupStatus, candidate: CandidateReport) -> MemberSummary:
    peer = next((peer for peer in cluster.peers if peer.name == candidate.name), None)
    liveness = peer.state if peer else None
    if candidate.name == node:
        reported = problems(group.name, group.resources, cluster.deviations)
    else:
        reported = (
            (group.peer_problems[candidate.name],) if candidate.state and candidate.name in group.peer_problems else ()
        )
    return MemberSummary(
        name=candidate.name,
        state=candidate.state or (State.LISTENING if liveness == Liveness.LISTENING else None),
        presence=Presence.HEARD if candidate.name == node else PRESENCE.get(liveness or "", Presence.UNHEARD),
        peer=liveness,
        monitors_lost=candidate.monitors is not None and candidate.monitors < len(group.monitors),
        checks_failed=candidate.checks is not None and candidate.checks < len(group.checks),
        monitors=candidate.monitors,
        checks=candidate.checks,
        maintenance=candidate.name in group.maintenance,
        candidate=candidate.candidate,
        hindrances=() if candidate.candidate else (_hindrance(group, candidate, liveness),),
        ready=candidate.ready,
        links=peer.links if peer else (),
        in_sync=candidate.in_sync,
        unserved=candidate.unserved,
        favored=candidate.favored,
        problems=reported,
        handicap=candidate.handicap,
    )


def _hindrance(group: GroupStatus, member: CandidateReport, liveness: str | None) -> str:
    """Return the possible reasons why a member is not a candidate. Heartbeats do not carry the exact reason."""
    if member.name in group.maintenance:
        return IN_MAINTENANCE
    if member.state is None:
        return SILENCE.get(liveness, SILENT)
    if member.state == State.LISTENING:
        return LISTENS
    if member.checks is not None and member.checks < len(group.checks):
        return "a port with a shared address is broken, or a health check with onFailure: Release fails"
    return (
        "a port with a shared address is broken, a host service failed or is missing, its node is cordoned, or it "
        "has a shared address configured statically"
    )
