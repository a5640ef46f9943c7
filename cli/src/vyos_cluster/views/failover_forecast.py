"""Forecast of the owners after the loss of a node, based on a member's answer to `status`, or on a manifest.

It follows the rule for a takeover after the owner's death: the best candidate becomes the owner. Later changes, such as
a failback or a monitor that is lost together with the node, are not predicted.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Collection, Iterable

from vyos_api import placement
from vyos_api.agent.control_protocol import CandidateReport, GroupStatus, StatusAnswer
from vyos_api.models.v1alpha1 import VyosCluster
from vyos_cluster.output.diagnostics import CommandError


@dataclasses.dataclass(frozen=True, slots=True)
class PredictedMove:
    """The owner of a group before and after the loss."""

    cluster: str
    group: str
    owner: str | None
    then: str | None
    why_not: tuple[str, ...] = ()
    """If no member takes the group, the reason for each other member."""

    def line(self) -> str:
        """Return the forecast as a sentence."""
        what = f"{self.cluster}/{self.group}"
        if self.owner == self.then:
            return f"{what}: stays on {self.owner}" if self.owner else f"{what}: has no owner, and gets none"
        if self.then is None:
            return f"{what}: {self.owner} -> nobody ({'; '.join(self.why_not)})"
        return f"{what}: {self.owner or 'nobody'} -> {self.then}"


def without(answer: StatusAnswer, node: str) -> list[PredictedMove]:
    """Return the forecast for every group. Raises CommandError."""
    members = {c.name for cluster in answer.clusters for group in cluster.groups for c in group.candidates}
    check(node, members, "that this router knows")
    return [_move(cluster.cluster, group, node) for cluster in answer.clusters for group in cluster.groups]


def of_manifest(clusters: Iterable[VyosCluster], node: str) -> list[PredictedMove]:
    """Return the forecast for clusters whose other members all work. Raises CommandError."""
    groups = [(c.metadata.name, group) for c in map(placement.ordered, clusters) for group in c.spec.groups]
    check(node, {member for _, group in groups for member in group.members}, "in this file")
    found = []
    for cluster, group in groups:
        able = [member for member in group.members if member not in group.maintenance]
        then = next((member for member in able if member != node), None)
        why_not = tuple(f"{member} is in maintenance" for member in group.maintenance if member != node)
        found.append(PredictedMove(cluster, group.name, able[0] if able else None, then, why_not))
    return found


def check(node: str, members: Collection[str], where: str) -> None:
    """Raise CommandError if the node is not one of the members."""
    if node not in members:
        known = ", ".join(sorted(members)) or "none"
        raise CommandError(f"{node} is a member of no group {where}; members are: {known}")


def _move(cluster: str, group: GroupStatus, node: str) -> PredictedMove:
    owner = group.owner
    if owner is not None and owner != node:
        return PredictedMove(cluster, group.name, owner, owner)
    others = [c for c in group.candidates if c.name != node]
    successor = next((c.name for c in others if c.candidate), None)
    return PredictedMove(cluster, group.name, owner, successor, () if successor else tuple(map(_reason, others)))


def _reason(member: CandidateReport) -> str:
    if member.state is None:
        return f"{member.name} is not heard"
    return f"{member.name} is {member.state} and not a candidate"
