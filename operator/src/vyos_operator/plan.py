"""Plans the changes that a cluster needs, from the observed state. Pure."""

from __future__ import annotations

import dataclasses
from collections.abc import Collection, Iterable

from pydantic import ValidationError

from vyos_api import names
from vyos_api.agent.node_config import NodeConfig
from vyos_api.member_liveness import milliseconds
from vyos_api.models.status import Status
from vyos_api.states_and_reasons import AvailableReason, ConditionType
from vyos_operator import events, key_rotation, manifests, owner_labels, rollout
from vyos_operator.key_rotation import Rotation, rotate
from vyos_operator.key_sealing import Sealing
from vyos_operator.kube import resources
from vyos_operator.observed import Body, Plan, Ref, World
from vyos_operator.spec import last_known, spec_fields, validation
from vyos_operator.spec.validation import ValidationResult
from vyos_operator.status import agent_pods, conditions, health
from vyos_operator.status.agent_leases import LeaseState

REPORTED_S = 10
"""The time after a move in which all members report the new owner. This usually takes less than a second."""
CONTRADICTION_S = 5
"""For how long reports may contradict each other before Available changes. In a move, they arrive one by one."""
CONTRADICTIONS = (AvailableReason.NO_OWNER, AvailableReason.SPLIT_BRAIN, AvailableReason.DISAGREEMENT)


def plan_for(world: World) -> Plan:
    """Return the necessary changes for a cluster. A deleted cluster's objects are left to the garbage collector."""
    meta = world.cluster["metadata"]
    if "deletionTimestamp" in meta:
        return Plan()
    raw = world.cluster.get("status") or {}
    status = _status(raw)
    verdict = validation.validate(world, status or Status())
    holds = verdict.rendering.requested if verdict.rendering is not None else None
    labeled = owner_labels.groups(world, verdict.rendering.spec if verdict.rendering is not None else None)
    sealing = Sealing(world, status or Status())
    if status is None:
        # Apply only configurations: an empty status would mean that no member has a key, and that every owner is new
        apply = _to_apply(_children(world, verdict, None, sealing, labeled))
        protected = {pod.name: pod.protection for pod in world.pods.values() if pod.name and pod.protection}
        return Plan(apply=apply, holds=holds, protected=protected, owner_labels=None, unreadable_status=True)
    running = verdict.configs[0] if verdict.configs else _running(world)
    moved = _just_moved(world, status)
    state = _health(world, running, status, moved) if running else None
    rotation = _rotation(world, verdict, status, state)
    children = _children(world, verdict, rotation, sealing, labeled)
    decision = rollout.decide(world, running, state, status) if running and state else rollout.Decision()
    now = conditions.timestamp(world.now)
    fields = conditions.fields(
        generation=meta.get("generation", 0),
        verdict=verdict,
        rotation=rotation,
        unusable_keys=sealing.unusable,
        running=running,
        health=state,
        status=status,
        spec=world.rendered().spec,
        foreign_external_ips=world.foreign_external_ips,
        label_problem=owner_labels.problem(world, labeled),
        rollout_waiting=decision.waiting,
        now=now,
    )
    child_missing = bool(status.observed_generation) and any(existing is None for _, existing in children)
    contradicted = _is_contradicted(status, fields)
    wait_s = max(0.0, CONTRADICTION_S - world.contradicted_s) if contradicted else 0.0
    return Plan(
        verify_uid=meta.get("uid") if child_missing else None,
        apply=(*_to_apply(children), *_missing_leases(world, status)),
        delete=_to_delete(world, verdict),
        prune=_to_prune(status, verdict),
        events=events.of_cluster(world, verdict, fields, running, status),
        status=None if wait_s or conditions.same(fields, raw) else fields,
        holds=holds,
        contradicted=contradicted,
        protected=decision.pods,
        owner_labels=_owner_labels(labeled, running, state, status) if running and state else {},
        requeue_s=wait_s or (REPORTED_S if moved else decision.requeue_s),
    )


def _is_contradicted(status: Status, fields: Body) -> bool:
    """Return whether Available would turn False because members disagree on an owner, with the spec unchanged."""
    return (
        status.observed_generation == fields["observedGeneration"]
        and any((c.type, c.status) == (ConditionType.AVAILABLE, "True") for c in status.conditions)
        and any(c["type"] == ConditionType.AVAILABLE and c["reason"] in CONTRADICTIONS for c in fields["conditions"])
    )


def _owner_labels(
    labeled: Collection[str], running: NodeConfig, state: health.Health, status: Status
) -> dict[str, str]:
    """Return the Node for each owner label. An owner that cannot report keeps its label, as it probably still works."""
    recorded = {group.name: group.owner for group in status.groups}
    return {
        names.owner_label(running.cluster, group): recorded[group] if owner == conditions.UNKNOWN_OWNER else owner
        for group, owner in conditions.owner_by_group(running, state, status).items()
        if group in labeled and owner != conditions.NO_OWNER
    }


def _missing_leases(world: World, status: Status) -> list[Body]:
    return [
        manifests.agent_lease(entry.name, world.node_uids[entry.name], world.agent_namespace)
        for entry in status.nodes
        if entry.renews_lease and entry.name not in world.leases and entry.name in world.node_uids
    ]


def _expired(world: World, status: Status) -> set[str]:
    """Return the members that have stopped renewing their Lease."""
    states = {entry.name: world.leases.get(entry.name) for entry in status.nodes if entry.renews_lease}
    return {
        member
        for member, state in states.items()
        if state is LeaseState.EXPIRED or (state is LeaseState.UNDECIDED and member in (status.unknown_members or ()))
    }


def _just_moved(world: World, status: Status) -> frozenset[str]:
    """Return the groups whose owner has changed within REPORTED_S."""
    now_ms = world.now.timestamp() * 1000  # may be earlier than the owner's clock
    return frozenset(g.name for g in status.groups if abs(now_ms - milliseconds(g.since)) < REPORTED_S * 1000)


def _health(world: World, running: NodeConfig, status: Status, moved: Collection[str]) -> health.Health:
    absent = agent_pods.absences(running.members, world)
    # Take the field paths from the spec, because `running` may list the members in a different order.
    groups = [group.members for group in (world.rendered().spec or running).groups]
    for member, absence in absent.items():
        if absence in (agent_pods.NO_NODE, agent_pods.NO_POD):
            absent[member] = dataclasses.replace(absence, why=f"{absence.why} ({spec_fields.member(groups, member)})")
    return health.assess(running, status, absent, moved, _expired(world, status))


def _rotation(world: World, verdict: ValidationResult, status: Status, state: health.Health | None) -> Rotation | None:
    """Return the keys that the members should use now; None while the spec is not applied."""
    if not verdict.applied or state is None:
        return None
    name, uid = world.cluster["metadata"]["name"], world.cluster["metadata"]["uid"]
    entries = {entry.name: entry for entry in status.nodes}
    # Wait also for a member that only Kubernetes reports as missing: its peers may still receive its heartbeats
    members = {member: entries.get(member) for member in state.members if member not in state.unheard}
    return rotate(verdict.secret, key_rotation.running(world, uid), name, uid, members)


def _children(
    world: World, verdict: ValidationResult, rotation: Rotation | None, sealing: Sealing, labeled: Collection[str]
) -> tuple[tuple[Body, Body | None], ...]:
    """Return pairs of desired and existing object, in the order in which the objects must be written.

    The Lease is kept if `quorum` changes, because agents with the previous configuration may still need it. If the spec
    is not applied, the existing ConfigMaps are kept, except for `maintenance`, and for the keys of a restarted agent.
    """
    wanted: list[tuple[Body, Body | None]] = []
    if verdict.configs and verdict.configs[0].quorum == "Witness":
        wanted.append((manifests.witness_lease(verdict.configs[0], world.agent_namespace), world.witness))
    if rotation is not None:
        name = world.cluster["metadata"]["name"]
        wanted.append((manifests.key_secret(name, rotation.keys, world.agent_namespace), world.key_secret))
    existing_maps = {body["metadata"]["name"]: body for body in world.config_maps}
    if verdict.rendering is not None:
        built = verdict.rendering.config_maps
        for config in verdict.configs:
            body = built[config.node] = built.get(config.node) or manifests.config_map(config, world.agent_namespace)
            existing = existing_maps.get(body["metadata"]["name"])
            wanted.append((sealing.add(owner_labels.annotated(body, labeled), existing), existing))
        wanted = [(manifests.inherit(body, world.cluster), existing) for body, existing in wanted]
    else:
        edited = (manifests.config_map(config, world.agent_namespace) for config in last_known.with_maintenance(world))
        kept = existing_maps | {
            body["metadata"]["name"]: manifests.inherit(owner_labels.annotated(body, labeled), world.cluster)
            for body in edited
        }
        wanted += [
            (sealing.add(kept[name], existing), existing)
            for name, existing in existing_maps.items()
            if _is_managed(existing)
        ]
    return tuple(wanted)


def _to_apply(children: Iterable[tuple[Body, Body | None]]) -> tuple[Body, ...]:
    """Return the wanted objects that are missing or differ from the existing ones."""
    return tuple(
        manifests.with_resource_version(body, existing)
        for body, existing in children
        if existing is None or not manifests.has_fields(body, existing)
    )


def _to_delete(world: World, verdict: ValidationResult) -> tuple[Ref, ...]:
    """Return the ConfigMaps of removed members. They are known only if the spec is applied."""
    if not verdict.applied:
        return ()
    wanted = {names.config_map(config.cluster, config.node) for config in verdict.configs}
    return tuple(
        Ref(resources.CONFIG_MAPS, world.agent_namespace, body["metadata"]["name"], body["metadata"]["uid"])
        for body in world.config_maps
        if body["metadata"]["name"] not in wanted and _is_managed(body)
    )


def _to_prune(status: Status, verdict: ValidationResult) -> tuple[str, ...]:
    """Return the field managers that wrote status entries of removed members and groups."""
    if not verdict.applied:
        return ()
    groups = {group.name for group in verdict.configs[0].groups}
    configured = {config.node for config in verdict.configs}
    return (
        *(names.node_manager(entry.name) for entry in status.nodes if entry.name not in configured),
        *(names.group_manager(group.name) for group in status.groups if group.name not in groups),
    )


def _status(raw: Body) -> Status | None:
    """Parse the status; None if it is invalid, for example because a newer release wrote it."""
    try:
        return Status.model_validate(raw)
    except ValidationError:
        return None


def _running(world: World) -> NodeConfig | None:
    """Return the newest configuration in the ConfigMaps of this cluster."""
    return max(last_known.configs(world), key=lambda config: (config.generation, config.node), default=None)


def _is_managed(config_map: Body) -> bool:
    """Return whether a ConfigMap belongs to a VyosCluster or was orphaned by one, instead of only having its label."""
    meta = config_map["metadata"]
    if any(owner.get("kind") == names.KIND for owner in meta.get("ownerReferences") or ()):
        return True
    config = manifests.config_of(config_map)
    return config is not None and meta["name"] == names.config_map(config.cluster, config.node)
