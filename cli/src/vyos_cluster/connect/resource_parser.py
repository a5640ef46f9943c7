"""Parses a VyosCluster that kubectl has printed. This loads the models, which a query of a daemon does not need."""

from __future__ import annotations

from typing import Any

from vyos_api.condition_reasons import AvailableReason
from vyos_api.escaping import printable
from vyos_api.models import v1alpha1
from vyos_api.models.status import read_status
from vyos_api.models.v1alpha1 import VyosCluster
from vyos_api.schema.validation_errors import InvalidObject
from vyos_cluster.connect import running_spec


def usable(items: list[dict[str, Any]]) -> tuple[list[VyosCluster], list[str]]:
    """Return the usable VyosClusters, and an error for each of the others."""
    clusters = []
    errors = []
    for item in items:
        try:
            cluster = _parse(item)
        except InvalidObject as error:
            title = item.get("metadata", {}).get("name", "?")
            text = f"VyosCluster {title} is invalid or from another release: {error}"
            errors.append(printable(f"{text}; kubectl describe vyoscluster {title} shows its status"))
            continue
        uninstalled = [c.message for c in cluster.status.conditions if c.reason == AvailableReason.NOT_INSTALLED]
        if uninstalled:
            errors.append(printable(f"VyosCluster {cluster.metadata.name}: {uninstalled[0]}"))
        else:
            clusters.append(cluster)
    return clusters, errors


def _parse(item: dict[str, Any]) -> VyosCluster:
    """Parse a VyosCluster. A member whose status entry cannot be read is unknown. Raises InvalidObject."""
    status, unreadable = read_status(item.get("status") or {})
    unknown = tuple(unreadable.union(status.unknown_members or ()))
    try:
        cluster = running_spec.for_valid(v1alpha1.parse({**item, "status": None}), item, status)
    except InvalidObject:
        running = running_spec.for_invalid(item, status)
        if running is None:
            raise
        cluster = running
    return cluster.model_copy(update={"status": status.model_copy(update={"unknown_members": unknown})})
