"""A substitute for a spec that no member runs, made from the status, so that the commands show what does run.

A spec may be invalid, rejected, paused or not applied yet. The previous one is not in the resource. The status has its
groups, members and services, but not its monitors, checks and routes. Their problems are shown nevertheless, because
the members report them.
"""

from __future__ import annotations

from typing import Any

from vyos_api import host_units
from vyos_api.condition_reasons import AcceptedReason
from vyos_api.models.connection_sync import ConnectionSync
from vyos_api.models.status import Status
from vyos_api.models.v1alpha1 import Group, Metadata, Spec, VyosCluster
from vyos_api.problem_kinds import ProblemKind


def for_valid(cluster: VyosCluster, item: dict[str, Any], status: Status) -> VyosCluster:
    """Return `cluster`, which was parsed from `item`, with the running groups if all members run other generations."""
    generations = {entry.config_generation for entry in status.nodes if entry.config_generation}
    groups = _groups(item, status)
    if not groups or not generations or cluster.metadata.generation in generations:
        return cluster
    return cluster.model_copy(update={"spec": cluster.spec.model_copy(update={"groups": groups})})


def for_invalid(item: dict[str, Any], status: Status) -> VyosCluster | None:
    """Return the running cluster; None unless the operator has found the spec invalid, and a member reports a group."""
    groups = _groups(item, status)
    if not groups or all(condition.reason != AcceptedReason.INVALID_SPEC for condition in status.conditions):
        return None
    # Without validation, because only one member may report, and a group may have no record.
    fields = {field: item["spec"][field] for field in ("interfaces", "placement", "paused") if field in item["spec"]}
    return VyosCluster.model_construct(
        api_version=item["apiVersion"],
        kind=item["kind"],
        metadata=Metadata.model_validate(item["metadata"]),
        spec=Spec.model_construct(groups=groups, **fields),
    )


def _groups(item: dict[str, Any], status: Status) -> tuple[Group, ...]:
    # The last entry of a dead member may have a group that was removed long ago.
    current = [entry for entry in status.nodes if entry.name not in (status.unknown_members or ())] or status.nodes
    names = dict.fromkeys(group.name for entry in current for group in entry.groups or ())
    written = {group["name"]: group for group in item["spec"]["groups"]}
    is_paused = bool(item["spec"].get("paused"))
    return tuple(_group(name, written.get(name, {}), status, is_paused=is_paused) for name in names)


def _group(name: str, written: dict[str, Any], status: Status, *, is_paused: bool) -> Group:
    """Return a running group. `written` is its version in the spec, which gives the order and the maintenance.

    The operator applies the maintenance of a rejected spec, but not that of a paused one.
    """
    reporting = [entry.name for entry in status.nodes if entry.state(name) is not None]
    order = dict.fromkeys((written.get("primary", ""), *written.get("secondaries", ()), *reporting))
    # A member that has never reported is known only because the others miss it.
    missed = {
        problem.name for entry in status.nodes for problem in entry.problems or () if problem.kind == ProblemKind.PEER
    }
    primary, *secondaries = (member for member in order if member in reporting or member in missed)
    records = (record for record in status.groups if record.name == name)
    running = [text for record in records for text in (*(record.addresses or ()), *(record.services or ()))]
    undecided = (text for entry in status.nodes for text in entry.undecided(name))
    starting = [text for text in undecided if host_units.full_name(text) == text]  # the others are monitors and checks
    syncs = any(entry.in_sync(name) is not None for entry in status.nodes)
    return Group.model_construct(
        name=name,
        primary=primary,
        secondaries=tuple(secondaries),
        maintenance=() if is_paused else tuple(written.get("maintenance", ())),
        services=tuple(dict.fromkeys(running + starting)),
        connection_sync=ConnectionSync() if syncs else None,
    )
