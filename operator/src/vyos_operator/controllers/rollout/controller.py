"""Keeps a rollout from replacing the last working member (docs/decisions/0019).

Watches: the agents' pods and ControllerRevisions, the labels of Nodes, and the assessment of each cluster. Plans:
`decision.decide` for each cluster, and `pod_protection.plan` for all. Writes: a condition and a label of the pods.
"""

from __future__ import annotations

import datetime
import functools
from collections.abc import Collection, Iterable, Mapping

from vyos_api.status.problems import Problem
from vyos_operator.controllers.cluster import manifests
from vyos_operator.controllers.cluster.controller import ClusterController
from vyos_operator.controllers.cluster.plan import Assessment
from vyos_operator.controllers.controller import Controller
from vyos_operator.controllers.rollout import decision, needed_label, pod_protection, pod_reader
from vyos_operator.controllers.rollout.decision import Decision
from vyos_operator.controllers.rollout.pod_protection import ObservedAgent
from vyos_operator.kube import kube_client, resources
from vyos_operator.kube.cache import Cache, ObjectKey
from vyos_operator.kube.kube_client import KubeClient
from vyos_operator.kube.resources import Body, ResourceWatch
from vyos_operator.kube.workqueue import WorkQueue
from vyos_operator.settings import Settings

ALL = "Rollout"
"""The only item of the queue, because clusters share pods."""


class RolloutController(Controller):
    """The controller of the pods' protection. Without `settings.protect_last_member`, it only removes protections."""

    def __init__(self, settings: Settings, cache: Cache, queue: WorkQueue, clusters: ClusterController) -> None:
        super().__init__(queue)
        self._is_enabled = settings.protect_last_member
        self._clusters = clusters
        self._agents: dict[str, ObservedAgent] = {}
        """The agent on each Node."""
        self._decisions: dict[str, Decision] = {}
        """The decision for each cluster that this leader has assessed."""

        of_agents = functools.partial(ResourceWatch, namespace=settings.agent_namespace)
        self._uids = cache.table(ResourceWatch(resources.CLUSTERS), manifests.uid_of, self._cluster_changed)
        self._nodes = cache.table(
            ResourceWatch(resources.NODES), _labels_only, lambda key, *_: self._update([key.name])
        )
        self._pods = cache.table(
            of_agents(resources.PODS), pod_reader.trim, self._pod_changed, index=lambda pod: pod["node"]
        )
        self._revisions: Mapping[ObjectKey, Body] = {}
        if self._is_enabled:
            self._revisions = cache.table(of_agents(resources.REVISIONS), dict, self._revision_changed).rows
        clusters.reviewers.append(self._review)

    def enqueue_all(self) -> None:
        """Enqueue the pods."""
        self.queue.enqueue(ALL)

    def begin_leading(self) -> None:
        """Discard the earlier decisions."""
        self._decisions.clear()
        super().begin_leading()

    async def reconcile(self, name: str, api: KubeClient, now: datetime.datetime) -> float | None:
        """Add and remove the pods' condition and label."""
        decisions = [self._decisions.get(cluster) for _, cluster in self._uids.rows]
        pods = {pod_name: pod for (_, pod_name), pod in self._pods.rows.items()}
        protected = [None if decided is None else decided.pods for decided in decisions]
        plan = pod_protection.plan(protected, pods, self._agents.values(), now)
        needed = [None if decided is None else decided.needed for decided in decisions]
        for patch in (*plan.patches, *needed_label.patches(needed, pods.values())):
            await api.patch(resources.PODS, patch, sub="status", content_type=kube_client.STRATEGIC_MERGE)
        return plan.requeue_s

    def waiting_clusters(self, now: datetime.datetime) -> Collection[str]:
        """Return all clusters, because the patches end at the first error."""
        return self._decisions.keys()

    def _review(self, assessment: Assessment) -> Iterable[Problem]:
        """Decide for a cluster that is being reconciled, and return why a rollout waits, for its status."""
        before = self._decisions.pop(assessment.name, None)
        others = [other for other in self._decisions.values() if other.needed or other.mismatches]
        decided = decision.decide(assessment, self._agents if self._is_enabled else {}, others)
        self._decisions[assessment.name] = decided
        if before is None or (before.pods, before.needed) != (decided.pods, decided.needed):
            self.enqueue_all()
        self._notify_others(before or Decision(), decided)
        if decided.requeue_s is not None:
            self._clusters.queue.enqueue(assessment.name, delay_s=decided.requeue_s)
        return decided.waiting

    def _notify_others(self, before: Decision, after: Decision) -> None:
        """Enqueue the clusters whose decision may depend on this change of another one."""
        needed = before.needed ^ after.needed
        mismatches = before.mismatches ^ after.mismatches
        if not (needed or mismatches):
            return
        # What a third cluster says too is no news. Otherwise, one dead router would make each cluster enqueue all.
        for other in self._decisions.values():
            if other is not after:
                needed -= other.needed
                mismatches -= other.mismatches
        for member in needed.union(mismatch.member for mismatch in mismatches):
            self._clusters.watches.enqueue_configured_on(member)

    def _cluster_changed(self, key: ObjectKey, *_: str | None) -> None:
        self._notify_others(self._decisions.pop(key.name, Decision()), Decision())
        if self._is_enabled:
            self.enqueue_all()

    def _pod_changed(self, key: ObjectKey, before: Body | None, after: Body | None) -> None:
        self._update({pod["node"] for pod in (before, after) if pod is not None and pod["node"]})
        self.enqueue_all()

    def _revision_changed(self, key: ObjectKey, *_: Body | None) -> None:
        self._update(list(self._agents))

    def _update(self, nodes: Iterable[str]) -> None:
        """Read the agents of these Nodes again, and enqueue the clusters of those that have changed."""
        for name in nodes:
            before = self._agents.pop(name, None)
            node = self._nodes.get(name)
            if node and (agent := pod_reader.of_node(node, self._pods.of(name), self._revisions.values())):
                self._agents[name] = agent
            if self._is_enabled and self._agents.get(name) != before:
                self._clusters.watches.enqueue_configured_on(name)
                self.enqueue_all()


def _labels_only(node: Body) -> Body:
    return {"metadata": {"labels": node["metadata"].get("labels") or {}}}
