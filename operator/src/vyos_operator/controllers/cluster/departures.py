"""Finds nodes that were removed from the spec but still own a group. They keep a ConfigMap until the handover. Pure.

An agent whose ConfigMap is deleted leaves the cluster without knowing the new members. It therefore first gets the new
configuration, hands over to the best member in it (docs/protocol.md [MOVE-10]), and reports that it owns nothing.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Any

from vyos_api import names
from vyos_api.models.status import NodeStatus, Status
from vyos_api.states_and_reasons import OWNING, ProblemKind, State
from vyos_operator.controllers.cluster.observed import World
from vyos_operator.controllers.cluster.status import agent_pods

HOLDING = OWNING | {State.YIELDING}
"""States of a member whose kernel may have an address of the group (docs/protocol.md section 8)."""


def departing(world: World, members: Collection[str], status: Status) -> tuple[str, ...]:
    """Return the departing nodes, sorted by name, except those whose agent does not run or cannot report."""
    entries = {entry.name: entry for entry in status.nodes}
    configured = {node for body in world.config_maps if (node := _node_of(body["metadata"], world)) is not None}
    holding = [node for node in sorted(configured - set(members)) if node in entries and _holds(entries[node])]
    absent = agent_pods.absences(holding, world)
    return tuple(node for node in holding if node not in absent)


def _holds(entry: NodeStatus) -> bool:
    """Return whether a node has a group to hand over. One that rejects its configuration is not waited for."""
    rejected = any(
        problem.kind == ProblemKind.CONFIGURATION and problem.state == "Refused" for problem in entry.problems or ()
    )
    return not rejected and any(group.state in HOLDING for group in entry.groups or ())


def _node_of(meta: Mapping[str, Any], world: World) -> str | None:
    """Return the node of a ConfigMap, or None if the ConfigMap's owner does not have this cluster's UID."""
    uid = world.cluster["metadata"].get("uid")
    owners = meta.get("ownerReferences") or ()
    is_ours = any(owner.get("kind") == names.KIND and owner.get("uid") == uid for owner in owners)
    return (meta.get("annotations") or {}).get(names.ANNOTATION_NODE) if is_ours else None
