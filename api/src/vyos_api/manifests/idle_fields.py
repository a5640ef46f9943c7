"""Find the fields of a valid spec that are set and have no effect. `lint` and a daemon with a manifest warn of them.

Each function yields the path of a field, and a warning that says what to change.
"""

from __future__ import annotations

from collections.abc import Iterator

from vyos_api.models.v1alpha1 import Spec


def anywhere(spec: Spec) -> Iterator[tuple[str, str]]:
    """Yield the fields that depend on another one, which is off."""
    for i, group in enumerate(spec.groups):
        if group.failback_delay is not None and not group.auto_failback:
            advice = "set autoFailback: true, or remove it"
            yield f"spec.groups[{i}].failbackDelay", f"has no effect, because the group never fails back; {advice}"


def without_kubernetes(spec: Spec) -> Iterator[tuple[str, str]]:
    """Yield the fields that only the operator carries out."""
    fact = "has no effect without Kubernetes"
    if spec.paused:
        yield "spec.paused", f"{fact}, so each start and reload applies this file; remove it"
    if spec.on_cordon == "Standby":
        yield "spec.onCordon", f"{fact}; list a router in the group's maintenance instead, or stop its daemon"
    for i, group in enumerate(spec.groups):
        if group.label_owner:
            yield f"spec.groups[{i}].labelOwner", f"{fact}; remove it"
        if group.namespace_selector is not None:
            yield f"spec.groups[{i}].namespaceSelector", f"{fact}; remove it"
