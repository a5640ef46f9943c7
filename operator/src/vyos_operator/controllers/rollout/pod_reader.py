"""Reads the agents' pods for a rollout. Pure. Apart from `trim` itself, all functions take trimmed pods."""

from __future__ import annotations

import datetime
from collections.abc import Collection, Iterable

from vyos_operator.controllers.cluster.status import agent_pods
from vyos_operator.controllers.rollout import node_affinity
from vyos_operator.controllers.rollout.pod_protection import CONDITION, ObservedAgent, Protection
from vyos_operator.kube.resources import Body

REVISION = "controller-revision-hash"
"""The label that a pod shares with the ControllerRevision of its template."""


def trim(pod: Body) -> Body:
    """Reduce a pod to its metadata, its Node, `agent_pods.sole_container`, and Ready and Protected if they are True."""
    listed = (pod.get("status") or {}).get("conditions") or ()
    return {
        "metadata": pod["metadata"],
        "node": (pod.get("spec") or {}).get("nodeName"),
        "sole_container": agent_pods.sole_container(pod),
        "conditions": {c["type"]: c for c in listed if c["type"] in ("Ready", CONDITION) and c["status"] == "True"},
    }


def of_node(node: Body, pods: Iterable[Body], revisions: Collection[Body]) -> ObservedAgent | None:
    """Return the agent on a Node, from cached objects; None if all its pods are terminating or gone."""
    remaining = [pod for pod in pods if "deletionTimestamp" not in pod["metadata"]]
    if not remaining:
        return None
    times = [pod["conditions"].get("Ready", {}).get("lastTransitionTime") for pod in remaining]
    ready_since = max(map(datetime.datetime.fromisoformat, times)) if all(times) else None
    pod = next((pod for pod in remaining if pod["sole_container"] is None), None)
    if pod is None:
        return ObservedAgent(name=None, ready_since=ready_since)
    return ObservedAgent(pod["metadata"]["name"], ready_since, _outdated(pod, node, revisions), _protection(pod))


def _protection(pod: Body) -> Protection | None:
    if CONDITION not in pod["conditions"]:
        return None
    reason = pod["conditions"][CONDITION].get("reason")
    return next((protection for protection in Protection if protection == reason), Protection.WORKING)


def _outdated(pod: Body, node: Body, revisions: Collection[Body]) -> bool:
    """Return whether the DaemonSet has a newer template than this pod, or no longer selects its Node."""
    own = (revision for revision in revisions if _owners(revision) == _owners(pod))
    newest = max(own, key=lambda revision: revision["revision"], default=None)
    if newest is None:
        return False
    if newest["metadata"]["labels"].get(REVISION) != pod["metadata"]["labels"].get(REVISION):
        return True
    return not node_affinity.selects(newest["data"]["spec"]["template"]["spec"], node["metadata"].get("labels") or {})


def _owners(body: Body) -> set[str]:
    return {owner["uid"] for owner in body["metadata"].get("ownerReferences") or ()}
