"""Keeps the label of `labelOwner` on the Node of a group's owner.

Watches: the owner labels of Nodes, and the assessment of each cluster. Plans: `wanted` for each cluster, and `changes`
for all. Writes: the labels of Nodes.

The operator does this, because a dead owner could not remove its own label. No failover depends on the label.
"""

from __future__ import annotations

import contextlib
import datetime
import logging
from collections.abc import Collection, Iterable, Iterator, Mapping

from vyos_api import names
from vyos_api.condition_reasons import DegradedReason
from vyos_api.status.problems import Problem
from vyos_operator.controllers.cluster import manifests
from vyos_operator.controllers.cluster.controller import ClusterController
from vyos_operator.controllers.cluster.plan import Assessment
from vyos_operator.controllers.cluster.status import conditions, problems, wording
from vyos_operator.controllers.controller import Controller
from vyos_operator.kube import resources
from vyos_operator.kube.cache import Cache, ObjectKey
from vyos_operator.kube.kube_client import ApiError, KubeClient, NotFound
from vyos_operator.kube.resources import Body, ResourceWatch
from vyos_operator.kube.workqueue import WorkQueue
from vyos_operator.settings import Settings

logger = logging.getLogger(__name__)

VALUE = "true"
ALL = "Labels"
"""The only item of the queue."""
Labels = Mapping[str, str]
Patches = dict[str, dict[str, str | None]]
"""The merge patch of the labels of each Node. The value None removes a label."""


class OwnerLabelController(Controller):
    """The controller of the owner labels. Without `settings.owner_labels`, it only reports that it may not write."""

    def __init__(self, settings: Settings, cache: Cache, queue: WorkQueue, clusters: ClusterController) -> None:
        super().__init__(queue)
        self._may_write = settings.owner_labels
        self._clusters = clusters
        self._decisions: dict[str, Labels] = {}
        """The result of `wanted` for each cluster that this leader has assessed."""
        self._uids = cache.table(ResourceWatch(resources.CLUSTERS), manifests.uid_of, self._cluster_changed)
        self._nodes = cache.table(ResourceWatch(resources.NODES), of_node, self._node_changed)
        clusters.reviewers.append(self._review)

    def enqueue_all(self) -> None:
        """Enqueue the labels, if the operator may write them."""
        if self._may_write:
            self.queue.enqueue(ALL)

    def begin_leading(self) -> None:
        """Discard the earlier decisions."""
        self._decisions.clear()
        super().begin_leading()

    def plan(self) -> Patches:
        """Plan the next patches."""
        decisions = {cluster: self._decisions.get(cluster) for _, cluster in self._uids.rows}
        return changes(decisions, {node: labels for (_, node), labels in self._nodes.rows.items()})

    async def reconcile(self, name: str, api: KubeClient, now: datetime.datetime) -> None:
        """Patch the labels of the Nodes."""
        await write(self.plan(), api)

    def waiting_clusters(self, now: datetime.datetime) -> Collection[str]:
        """Return the clusters whose labels are out of date."""
        return {_cluster(key) for labels in self.plan().values() for key in labels}

    def _review(self, assessment: Assessment) -> Iterable[Problem]:
        """Record the labels that a cluster needs, and return the problems for its status."""
        labels = wanted(assessment)
        if self._decisions.get(assessment.name) != labels:
            self._decisions[assessment.name] = labels
            self.enqueue_all()
        return () if self._may_write else unwritable(assessment, set().union(*self._nodes.rows.values()))

    def _cluster_changed(self, key: ObjectKey, *_: str | None) -> None:
        self._decisions.pop(key.name, None)
        self.enqueue_all()

    def _node_changed(self, key: ObjectKey, before: Labels | None, after: Labels | None) -> None:
        self.enqueue_all()
        self._clusters.watches.enqueue(map(_cluster, (*(before or ()), *(after or ()))))


def of_node(node: Body) -> Labels:
    """Return the owner labels that a Node has."""
    labels = node["metadata"].get("labels") or {}
    return {key: value for key, value in labels.items() if key.startswith(names.OWNER_LABEL_PREFIX)}


def wanted(assessment: Assessment) -> Labels:
    """Return the Node for each of a cluster's labels.

    An owner that cannot report keeps its label, as it probably still works.
    """
    running = assessment.running
    health = assessment.health
    if running is None or health is None or not assessment.labeled:
        return {}
    nodes = {}
    for group, owner in conditions.owner_by_group(health).items():
        node = health.reports.records[group].owner if owner == conditions.UNKNOWN_OWNER else owner
        if group in assessment.labeled and node in running.members:
            nodes[names.owner_label(running.cluster, group)] = node
    return nodes


def changes(decisions: Mapping[str, Labels | None], present: Mapping[str, Labels]) -> Patches:
    """Return the next patches. A label is added only once no other Node has it, so a move takes two rounds.

    `decisions` has the result of `wanted` for each cluster that exists, or None if it is not assessed yet.
    `present` has the owner labels of each Node.
    """
    owners = {key: node for decision in decisions.values() for key, node in (decision or {}).items()}
    undecided = {cluster for cluster, decision in decisions.items() if decision is None}
    patches: Patches = {}
    for node, labels in present.items():
        for key in labels:
            if owners.get(key) != node and _cluster(key) not in undecided:
                patches.setdefault(node, {})[key] = None

    misplaced = {key for patch in patches.values() for key in patch}
    for key, node in owners.items():
        if key not in misplaced and node in present and present[node].get(key) != VALUE:
            patches.setdefault(node, {})[key] = VALUE
    return patches


def unwritable(assessment: Assessment, present: Collection[str]) -> Iterator[Problem]:
    """Yield a problem if a cluster needs labels or has some of the `present` ones, which nobody may write."""
    reason = DegradedReason.OWNER_LABELS_DISABLED
    fix = "set the chart's value operator.ownerLabels.enabled=true"
    if assessment.labeled:
        groups = wording.names(assessment.labeled)
        yield problems.observed(reason, f"Group {groups} has labelOwner, but the operator may not label Nodes: {fix}")
    for key in sorted(key for key in present if _cluster(key) == assessment.name):
        remove = f"`kubectl label nodes --all {key}-`"
        yield problems.observed(reason, f"The label {key} no longer follows the owner: {fix}, or run {remove}")


async def write(patches: Patches, api: KubeClient) -> None:
    """Patch the labels of each Node. Try all Nodes, then raise the first ApiError, if any."""
    errors: list[ApiError] = []
    for node, labels in patches.items():
        try:
            with contextlib.suppress(NotFound):  # deleted meanwhile
                await api.patch(resources.NODES, {"metadata": {"name": node, "labels": labels}})
                for key, value in labels.items():
                    logger.info("Node %s: label %s %s", node, key, "added" if value else "removed")
        except ApiError as error:
            errors.append(error)
    if errors:
        raise errors[0]


def _cluster(key: str) -> str:
    """Return the cluster that the key of an owner label names."""
    cluster, _, _ = key.removeprefix(names.OWNER_LABEL_PREFIX).partition(".")
    return cluster
