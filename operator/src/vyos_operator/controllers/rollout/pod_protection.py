"""Reads the agents' pods for `decision`, and plans the pod condition that the admission policy enforces. Pure.

The policy does not let the DaemonSet controller delete a pod that has CONDITION. `decision` chooses these pods for each
cluster, and `plan` merges the choices into patches. Apart from `trim` itself, all functions take trimmed pods.
"""

from __future__ import annotations

import dataclasses
import datetime
import enum
from collections.abc import Collection, Iterable, Iterator, Mapping

from vyos_api import names
from vyos_api.agent.node_config import Requirement
from vyos_api.runtime.times import milliseconds, timestamp
from vyos_operator.controllers.cluster.status import agent_pods
from vyos_operator.kube.resources import Body

CONDITION = f"{names.GROUP}/Protected"
NEEDED = f"{names.GROUP}/last-working-member"
"""The label of the pod on a router that must not go down now. Tools such as kured can wait while a pod has it, and the
chart's admission policy warns about a cordon of its Node."""
REVISION = "controller-revision-hash"
"""The label that a pod shares with the ControllerRevision of its template."""
WAKE_S = 1
WAKE_BUSY_S = 15
"""How often the DaemonSet controller is woken: WAKE_S while all pods are ready, and WAKE_BUSY_S otherwise.

The controller picks a random pod, and backs off for up to 16 minutes if that pod is protected. Any pod change wakes it.
"""


class Protection(enum.StrEnum):
    """The reason of the pod condition that keeps a rollout from replacing an agent."""

    WORKING = "Working"
    """No fault of another member is known."""
    PEER_FAULTY = "PeerFaulty"
    """Another member has reported a fault. The pod records this, because an upgrade also restarts the operator."""
    PEERS_DIFFER = "PeersDiffer"
    """The rulesets or MTUs differ, and this has counted against each router, so a rollout tolerates it (`faults`)."""
    PEER_UNTESTED = "PeerUntested"
    """Another member has failed a forwarding check, which its new agent cannot repeat as a standby."""

    def stricter(self, other: Protection | None) -> Protection:
        """Return the stricter of two protections. The enum lists them from least to most strict."""
        return max(self, other or self, key=list(Protection).index)


@dataclasses.dataclass(frozen=True, slots=True)
class ObservedAgent:
    """The agent on a Node, as far as it matters for a rollout."""

    name: str | None
    """The pod's name; None if the daemon is in a static pod, which no rollout replaces."""
    ready_since: datetime.datetime | None
    outdated: bool = False
    """Whether the DaemonSet controller wants to delete the pod."""
    protection: Protection | None = None


@dataclasses.dataclass(frozen=True, slots=True)
class ProtectionPlan:
    """Changes of the pods' conditions."""

    patches: tuple[Body, ...] = ()
    """Strategic merge patches of pods/status. Each may be sent only after the previous one has succeeded."""
    requeue_s: float | None = None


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


def plan(
    decisions: Collection[Mapping[str, Protection] | None],
    pods: Mapping[str, Body],
    agents: Collection[ObservedAgent],
    now: datetime.datetime,
) -> ProtectionPlan:
    """Plan the patches of the pods' conditions. Protections are added before any protection is removed.

    `decisions` has the protected pods of each cluster; None if they are not known yet. `pods` are cached pods by name.
    """
    wanted: dict[str, Protection] = {}
    for decision in filter(None, decisions):
        wanted |= {name: protection.stricter(wanted.get(name)) for name, protection in decision.items()}
    present = {agent.name: agent for agent in agents if agent.name}
    if None in decisions or not wanted.keys() <= present.keys():
        # Remove no protection until each cluster has a current decision.
        unprotected = (name for name in wanted if name in present and not present[name].protection)
        return ProtectionPlan(tuple(_patch(pods[name], wanted[name], now) for name in unprotected))
    changed = [name for name, agent in present.items() if agent.protection != wanted.get(name)]
    changed.sort(key=lambda name: name not in wanted)  # removals come last

    # The DaemonSet controller may have picked a protected pod and backed off, although it could replace another one.
    outdated = {name for name, agent in present.items() if agent.outdated}
    blocked = outdated & wanted.keys()
    replaceable = outdated - wanted.keys()
    requeue_s = None
    if blocked and replaceable:
        idle = all("Ready" in pod["conditions"] and "deletionTimestamp" not in pod["metadata"] for pod in pods.values())
        requeue_s = WAKE_S if idle else WAKE_BUSY_S
        name = min(blocked)
        woken_ms = milliseconds(pods[name]["conditions"].get(CONDITION, {}).get("lastProbeTime"))
        if not changed and abs(now.timestamp() - woken_ms / 1000) >= requeue_s:
            changed = [name]  # only its lastProbeTime changes, which wakes the controller
    return ProtectionPlan(tuple(_patch(pods[name], wanted.get(name), now) for name in changed), requeue_s)


def label_patches(needed: Collection[frozenset[str] | None], pods: Iterable[Body]) -> Iterator[Body]:
    """Yield the patches of pods/status that add and remove the label NEEDED.

    `needed` has the Nodes that each cluster needs; None if they are not known yet. No label is removed until all are.
    """
    nodes = frozenset().union(*filter(None, needed))
    for pod in pods:
        meta = pod["metadata"]
        is_needed = pod["node"] in nodes
        is_labeled = NEEDED in (meta.get("labels") or {})
        if is_needed == is_labeled or "deletionTimestamp" in meta:
            continue
        if is_needed or None not in needed:
            labels = {NEEDED: "true" if is_needed else None}
            yield {"metadata": {"namespace": meta["namespace"], "name": meta["name"], "labels": labels}}


def _protection(pod: Body) -> Protection | None:
    if CONDITION not in pod["conditions"]:
        return None
    reason = pod["conditions"][CONDITION].get("reason")
    return next((protection for protection in Protection if protection == reason), Protection.WORKING)


def _patch(pod: Body, protection: Protection | None, now: datetime.datetime) -> Body:
    fields = {"status": "True", "reason": str(protection), "lastProbeTime": timestamp(now)}
    return {
        # With the resourceVersion, the patch fails if the pod has begun to terminate meanwhile
        "metadata": {key: pod["metadata"][key] for key in ("namespace", "name", "resourceVersion")},
        "status": {"conditions": [{"type": CONDITION, **(fields if protection else {"$patch": "delete"})}]},
    }


def _outdated(pod: Body, node: Body, revisions: Collection[Body]) -> bool:
    """Return whether the DaemonSet has a newer template than this pod, or no longer selects its Node."""
    own = (revision for revision in revisions if _owners(revision) == _owners(pod))
    newest = max(own, key=lambda revision: revision["revision"], default=None)
    if newest is None:
        return False
    if newest["metadata"]["labels"].get(REVISION) != pod["metadata"]["labels"].get(REVISION):
        return True
    return not _selects(newest["data"]["spec"]["template"]["spec"], node["metadata"].get("labels") or {})


def _owners(body: Body) -> set[str]:
    return {owner["uid"] for owner in body["metadata"].get("ownerReferences") or ()}


def _selects(pod_spec: Body, labels: Mapping[str, str]) -> bool:
    """Return whether a Node with these labels should still have the pod. The operators Gt and Lt count as met."""
    if not pod_spec.get("nodeSelector", {}).items() <= labels.items():
        return False
    affinity = pod_spec.get("affinity", {}).get("nodeAffinity", {})
    required = affinity.get("requiredDuringSchedulingIgnoredDuringExecution")
    if not required:
        return True
    return any(_meets(term, labels) for term in required["nodeSelectorTerms"])


def _meets(term: Body, labels: Mapping[str, str]) -> bool:
    return all(
        Requirement(rule["key"], rule["operator"], tuple(rule.get("values", ()))).is_met(labels)
        for rule in term.get("matchExpressions", ())
        if rule["operator"] not in ("Gt", "Lt")
    )
