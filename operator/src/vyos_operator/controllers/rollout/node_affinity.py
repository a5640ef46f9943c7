"""Whether the nodeSelector and the node affinity of a pod template select a Node. Pure."""

from __future__ import annotations

from collections.abc import Mapping

from vyos_api.agent.node_config import Requirement
from vyos_operator.kube.resources import Body


def selects(pod_spec: Body, labels: Mapping[str, str]) -> bool:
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
