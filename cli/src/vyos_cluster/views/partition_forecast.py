"""Forecast of the owners on both sides of a network partition, based on a manifest.

It follows docs/protocol.md, section 26, for members that all work. In a partition with two equal sides, the current
owner's side gets the vote of the Kubernetes API.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Collection, Iterable

from vyos_api import placement
from vyos_api.lease_timing import has_witness, votes_needed
from vyos_api.models.v1alpha1 import Group, Spec, VyosCluster
from vyos_cluster.views import failover_forecast


@dataclasses.dataclass(frozen=True, slots=True)
class Side:
    """The members of a cluster that hear each other, and the owner of one group among them."""

    members: tuple[str, ...]
    owner: str | None
    why_not: str = ""
    """Why no member of this side owns the group."""

    def line(self) -> str:
        """Return the forecast for this side."""
        why = f" ({self.why_not})" if self.why_not else ""
        return f"{self.owner or 'nobody'} on the side of {', '.join(self.members)}{why}"


@dataclasses.dataclass(frozen=True, slots=True)
class Partition:
    """The owners of one group during a partition."""

    cluster: str
    group: str
    sides: tuple[Side, ...]

    def line(self) -> str:
        """Return the forecast as a sentence."""
        return f"{self.cluster}/{self.group}: {'; '.join(side.line() for side in self.sides)}"


def of_manifest(clusters: Iterable[VyosCluster], cut: Collection[str]) -> list[Partition]:
    """Return the forecast for every group if these nodes hear only each other. Raises CommandError."""
    ordered = [placement.ordered(cluster) for cluster in clusters]
    known = {member for cluster in ordered for member in cluster.spec.members}
    for node in cut:
        failover_forecast.check(node, known, "in this file")
    return [
        Partition(cluster.metadata.name, group.name, _sides(cluster.spec, group, cut))
        for cluster in ordered
        for group in cluster.spec.groups
    ]


def _sides(spec: Spec, group: Group, cut: Collection[str]) -> tuple[Side, ...]:
    members = spec.members
    able = [member for member in group.members if member not in group.maintenance]
    witness = has_witness(spec.quorum, len(members))
    needed = 0 if spec.quorum == "None" else votes_needed(len(members), witness=witness)
    found = []
    for side in ([m for m in members if m in cut], [m for m in members if m not in cut]):
        owner = next((member for member in able if member in side), None)
        votes = len(side) + (witness and bool(able) and able[0] in side)
        if owner is None:
            why_not = "no member of the group can own it there"
        else:
            why_not = f"{votes} of {needed} votes" if votes < needed else ""
        if side:
            found.append(Side(tuple(side), None if why_not else owner, why_not))
    return tuple(found)
