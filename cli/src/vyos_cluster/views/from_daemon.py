"""Conversion of a daemon's answer to views of its groups."""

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
from vyos_cluster.views.group_view import IN_MAINTENANCE, LISTENS, SILENT, GroupView, Member, Presence, problems

PRESENCE: Mapping[str, Presence] = {
    Liveness.ALIVE: Presence.HEARD,
    Liveness.LISTENING: Presence.HEARD,
    Liveness.UNHEARD: Presence.UNHEARD,
    Liveness.DEAD: Presence.GONE,
    Liveness.LEFT: Presence.GONE,
}
"""The presence of a member for each state of a peer (docs/control-socket.md)."""
SILENCE: Mapping[str | None, str] = {
    Liveness.UNHEARD: "it was never heard",
    Liveness.DEAD: "it is no longer heard",
    Liveness.LEFT: "it has left",
}
UNIT = ".service"
"""Suffix of unit names, which VyOS's report omits."""


def groups(answer: StatusAnswer) -> list[GroupView]:
    """Return every group of the answer."""
    return [_group(answer.node, cluster, group) for cluster in answer.clusters for group in cluster.groups]


def line(cluster: str, deviation: Deviation) -> str:
    """Return a deviation as one line, for `show status` and `watch`."""
    return f"{cluster}: {deviation.kind} {deviation.text}: {deviation.state}"


def _group(node: str, cluster: ClusterStatus, group: GroupStatus) -> GroupView:
    ranking = {c.name: _member(node, cluster, group, c) for c in group.candidates}
    # The candidates lack a new member until the core has applied the configuration.
    members = (
        ranking.get(name) or _member(node, cluster, group, CandidateReport(name, None, rank, False, False, None))
        for rank, name in enumerate(group.members)
    )
    ips = {text.partition("/")[0] for text in group.resources}
    in_use = [d for d in cluster.deviations if (d.kind, d.state) == (DeviationKind.ADDRESS, AddressProblem.IN_USE)]
    return GroupView(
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
        refused=tuple(d.name for d in cluster.deviations if (d.kind, d.group) == (DeviationKind.ROUTING, group.name)),
        connections=group.connections,
    )


def _check(group: GroupStatus, name: str) -> CheckStatus:
    """A forwarding check counts as passed on a standby. Do not show that while it does not pass on the owner."""
    unproved = group.checks[name].passes and not group.owner_forwarding.get(name, True)
    return CheckStatus(None, "") if unproved else group.checks[name]


def _member(node: str, cluster: ClusterStatus, group: GroupStatus, found: CandidateReport) -> Member:
    peer = next((peer for peer in cluster.peers if peer.name == found.name), None)
    liveness = peer.state if peer else None
    if found.name == node:
        reported = problems(group.name, group.resources, cluster.deviations)
    else:
        reported = (group.peer_problems[found.name],) if found.state and found.name in group.peer_problems else ()
    return Member(
        name=found.name,
        state=found.state or (State.LISTENING if liveness == Liveness.LISTENING else None),
        presence=Presence.HEARD if found.name == node else PRESENCE.get(liveness or "", Presence.UNHEARD),
        peer=liveness,
        monitors_lost=found.monitors is not None and found.monitors < len(group.monitors),
        checks_failed=found.checks is not None and found.checks < len(group.checks),
        monitors=found.monitors,
        checks=found.checks,
        maintenance=found.name in group.maintenance,
        candidate=found.candidate,
        hindrances=() if found.candidate else (_hindrance(group, found, liveness),),
        ready=found.ready,
        links=peer.links if peer else (),
        in_sync=found.in_sync,
        unserved=found.unserved,
        favored=found.favored,
        problems=reported,
        handicap=found.handicap,
    )


def _hindrance(group: GroupStatus, member: CandidateReport, liveness: str | None) -> str:
    """A frame says only that a member is not a candidate, so the reason may be one of several."""
    if member.name in group.maintenance:
        return IN_MAINTENANCE
    if member.state is None:
        return SILENCE.get(liveness, SILENT)
    if member.state == State.LISTENING:
        return LISTENS
    if member.checks is not None and member.checks < len(group.checks):
        return "it has lost a link of the addresses, or fails a health check that an owner must pass (docs/concepts.md)"
    return (
        "it has lost a link of the addresses, a host service failed or is missing there, its node is cordoned, or it "
        "has one of the addresses permanently"
    )
