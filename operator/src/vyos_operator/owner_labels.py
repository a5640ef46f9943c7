"""The label on the Node of a group's owner (`labelOwner`). Pure.

The operator writes the label, because a dead owner could not remove it from its own Node. Agents do not use the label.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping

from vyos_api import names
from vyos_api.models.v1alpha1 import Spec
from vyos_operator.observed import Body, World
from vyos_operator.status import wording

VALUE = "true"
ANNOTATION = f"{names.GROUP}/labeled-groups"
"""Annotation of a ConfigMap: the groups with labelOwner, separated by commas."""


def groups(world: World, applied: Spec | None) -> list[str]:
    """Return the groups with labelOwner. If no spec is `applied`, read them from the existing ConfigMaps."""
    if applied is not None:
        return sorted(group.name for group in applied.groups if group.label_owner)
    recorded = ((body["metadata"].get("annotations") or {}).get(ANNOTATION) for body in world.config_maps)
    return sorted({name for text in recorded if text for name in text.split(",")})


def annotated(config_map: Body, labeled: Collection[str]) -> Body:
    """Return a member's ConfigMap with an annotation that lists the groups with labelOwner."""
    if not labeled:
        return config_map
    meta = config_map["metadata"]
    return {**config_map, "metadata": {**meta, "annotations": {**meta["annotations"], ANNOTATION: ",".join(labeled)}}}


def of_node(node: Body) -> dict[str, str]:
    """Return the owner labels that a Node has."""
    labels = node["metadata"].get("labels") or {}
    return {key: value for key, value in labels.items() if key.startswith(names.OWNER_LABEL_PREFIX)}


def changes(
    decisions: Mapping[str, Mapping[str, str] | None], nodes: Iterable[Body]
) -> dict[str, dict[str, str | None]]:
    """Return the next merge patch of the labels of each Node that needs one.

    A label is added only once no other Node has it, so a move takes two rounds.

    `decisions` has the `Plan.owner_labels` of each cluster that exists.
    """
    present = {node["metadata"]["name"]: of_node(node) for node in nodes}
    wanted = {key: node for decision in decisions.values() for key, node in (decision or {}).items()}
    undecided = {cluster for cluster, decision in decisions.items() if decision is None}
    patches: dict[str, dict[str, str | None]] = {}
    for node, labels in present.items():
        for key in labels:
            if wanted.get(key) != node and _cluster(key) not in undecided:
                patches.setdefault(node, {})[key] = None
    misplaced = {key for patch in patches.values() for key in patch}
    for key, node in wanted.items():
        if key not in misplaced and node in present and present[node].get(key) != VALUE:
            patches.setdefault(node, {})[key] = VALUE
    return patches


def problem(world: World, labeled: Collection[str]) -> str:
    """Return the cause and the fix if a cluster needs or has labels that the operator may not write; otherwise ""."""
    if world.may_label_nodes:
        return ""
    fix = "set the chart's value operator.ownerLabels.enabled=true"
    sentences = [
        f"The label {key} no longer follows the owner: {fix}, or run `kubectl label nodes --all {key}-`."
        for key in sorted(world.owner_labels)
        if _cluster(key) == world.cluster["metadata"]["name"]
    ]
    if labeled:
        sentences.insert(
            0, f"Group {wording.names(labeled)} has labelOwner, but the operator may not label Nodes: {fix}."
        )
    return wording.sentences(sentences)


def _cluster(key: str) -> str:
    return key.removeprefix(names.OWNER_LABEL_PREFIX).partition(".")[0]
