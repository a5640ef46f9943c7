"""Plans the label that marks the pod on a router that must not go down now. Pure; the pods are trimmed."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator

from vyos_api import names
from vyos_operator.kube.resources import Body

NEEDED = f"{names.GROUP}/last-working-member"
"""The label of the pod on a router that must not go down now. Tools such as kured can wait while a pod has it, and the
chart's admission policy warns about a cordon of its Node."""


def patches(needed: Collection[frozenset[str] | None], pods: Iterable[Body]) -> Iterator[Body]:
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
