"""Conversion of a daemon's answer to the data of a status report."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from vyos_api.control_protocol import ClusterStatus, GroupStatus, StatusAnswer
from vyos_api.states_and_reasons import Liveness, State
from vyos_cluster.views import member_votes
from vyos_cluster.views.status_report import GroupSection, Member, Presence

PRESENCE: Mapping[str, Presence] = {
    Liveness.ALIVE: Presence.HEARD,
    Liveness.LISTENING: Presence.HEARD,
    Liveness.UNHEARD: Presence.UNHEARD,
    Liveness.DEAD: Presence.GONE,
    Liveness.LEFT: Presence.GONE,
}
"""The presence of a member for each state of a peer (docs/control-socket.md)."""
UNIT = ".service"
"""Suffix of unit names, which VyOS's report omits."""


def groups(answer: StatusAnswer) -> list[GroupSection]:
    """Return every group of the answer."""
    return [_group(answer.node, cluster, group) for cluster in answer.clusters for group in cluster.groups]


def _group(node: str, cluster: ClusterStatus, group: GroupStatus) -> GroupSection:
    return GroupSection(
        cluster=cluster.cluster,
        name=group.name,
        node=node,
        owner=group.owner,
        members=tuple(_members(node, cluster, group)),
        resources=tuple(text.removesuffix(UNIT) for text in group.resources),
        monitors=group.monitors,
        checks=group.checks,
        waits=group.waits,
        votes=member_votes.of_daemon(node, cluster),
    )


def _members(node: str, cluster: ClusterStatus, group: GroupStatus) -> Iterator[Member]:
    candidates = {c.name: c for c in group.candidates}
    peers = {peer.name: peer.state for peer in cluster.peers}
    for name in group.members:
        found, peer = candidates.get(name), peers.get(name)
        reached, passed = (found.monitors, found.checks) if found else (None, None)
        yield Member(
            name=name,
            state=(found and found.state) or (State.LISTENING if peer == Liveness.LISTENING else None),
            presence=Presence.HEARD if name == node else PRESENCE.get(peer or "", Presence.UNHEARD),
            monitors_lost=reached is not None and reached < len(group.monitors),
            checks_failed=passed is not None and passed < len(group.checks),
            candidate=found is not None and found.candidate,
            maintenance=name in group.maintenance,
        )
