"""A substitute for an invalid spec, made from the status, so that the commands can show the cluster that still runs.

The last valid spec is not in the resource. The status has its groups, members and services, but not its monitors,
checks and routes. Their problems are shown nevertheless, because the members report them.
"""

from __future__ import annotations

from typing import Any

from vyos_api.models.status import Status
from vyos_api.models.v1alpha1 import Group, Metadata, Spec, VyosCluster
from vyos_api.states_and_reasons import AcceptedReason


def from_status(item: dict[str, Any], status: Status) -> VyosCluster | None:
    """Return the running cluster; None unless the operator has found the spec invalid, and a member reports a group."""
    names = dict.fromkeys(group.name for entry in status.nodes for group in entry.groups or ())
    if not names or all(condition.reason != AcceptedReason.INVALID_SPEC for condition in status.conditions):
        return None
    written = {group["name"]: group for group in item["spec"]["groups"]}
    groups = tuple(_group(name, written.get(name, {}), status) for name in names)
    # Without validation, because only one member may report, and a group may have no record.
    fields = {field: item["spec"][field] for field in ("interfaces", "placement", "paused") if field in item["spec"]}
    return VyosCluster.model_construct(
        api_version=item["apiVersion"],
        kind=item["kind"],
        metadata=Metadata.model_validate(item["metadata"]),
        spec=Spec.model_construct(groups=groups, **fields),
    )


def _group(name: str, written: dict[str, Any], status: Status) -> Group:
    """Return a running group. `written` is its invalid version, which gives the order and the maintenance."""
    reporting = [entry.name for entry in status.nodes if entry.state(name) is not None]
    order = dict.fromkeys((written.get("primary", ""), *written.get("secondaries", ()), *reporting))
    primary, *secondaries = (member for member in order if member in reporting)
    records = (record for record in status.groups if record.name == name)
    return Group.model_construct(
        name=name,
        primary=primary,
        secondaries=tuple(secondaries),
        maintenance=tuple(written.get("maintenance", ())),
        services=tuple(text for record in records for text in (*(record.addresses or ()), *(record.services or ()))),
    )
