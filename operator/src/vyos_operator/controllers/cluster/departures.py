"""Finds nodes that were removed from the spec but still own a group. They keep a ConfigMap until the handover. Pure.

An agent whose ConfigMap is deleted leaves the cluster without knowing the new members. It therefore first gets the new
configuration, hands over to the best member in it (docs/protocol.md [MOVE-10]), and reports that it owns nothing.

Such a *departing* node gets no new heartbeat key (`key_sealing`), so a key rotation waits for its handover. The node
may have been removed because it is compromised, and may claim a group forever. The wait therefore has a timeout. It
counts from an annotation of the node's ConfigMap, which no agent can write, and which survives a restart of the
operator.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Any

from vyos_api import names
from vyos_api.condition_reasons import DegradedReason
from vyos_api.models.status import NodeStatus, Status
from vyos_api.problem_kinds import ProblemKind
from vyos_api.runtime.times import milliseconds
from vyos_api.states import OWNING, State
from vyos_api.status.problems import Problem
from vyos_operator.controllers.cluster import manifests
from vyos_operator.controllers.cluster.observed import World
from vyos_operator.controllers.cluster.status import agent_pods, problems

HOLDING = OWNING | {State.YIELDING}
"""States of a member whose kernel may have an address of the group (docs/protocol.md section 8)."""
HANDOVER_TIMEOUT_S = 60
"""More than two dead intervals, which are below 30 s. A removed owner waits for its successor for at most one."""


def departing(world: World, members: Collection[str], status: Status) -> tuple[str, ...]:
    """Return the departing nodes, sorted by name, except those whose agent does not run or cannot report."""
    entries = {entry.name: entry for entry in status.nodes}
    configured = {node for body in world.config_maps if (node := _node_of(body["metadata"], world)) is not None}
    holding = [node for node in sorted(configured - set(members)) if node in entries and _holds(entries[node])]
    absent = agent_pods.absences(holding, world)
    return tuple(node for node in holding if node not in absent)


def seconds_left(world: World, members: Collection[str], status: Status) -> dict[str, float]:
    """Return the time that each departing node has left for its handover; 0 if it is overdue."""
    removal_times = {_node_of(body["metadata"], world): manifests.removed_at(body) for body in world.config_maps}
    left_s = {}
    for node in departing(world, members, status):
        removed_at = removal_times[node]
        elapsed_s = world.now.timestamp() - milliseconds(removed_at) / 1000 if removed_at else 0.0
        # The time is negative if the previous leader's clock was ahead. That must not extend the wait without limit.
        left_s[node] = max(0.0, HANDOVER_TIMEOUT_S - abs(elapsed_s))
    return left_s


def overdue(node: str) -> Problem:
    """Return the problem that a departing node has not handed over in time."""
    message = (
        f"{node} was removed from the spec, but still reports that it owns a group, and gets no new heartbeat key: "
        f"check its agent pod, or if it may be compromised, disconnect it and run `kubectl delete node {node}`"
    )
    return problems.observed(DegradedReason.HANDOVER_OVERDUE, message)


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
