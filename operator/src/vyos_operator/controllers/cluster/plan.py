"""Plans the changes that a cluster needs, from the observed state. Pure, except that encryption is randomized.

The cluster controller calls this in two steps. `assess` validates the spec, and compares the members' reports. The
other controllers read that assessment, and add their problems. `plan_for` then returns what to write: the cluster's
*children* (its ConfigMaps, key Secret and witness Lease), its Events and its status.

A spec is *applied* unless it is rejected or paused. Otherwise, the members keep the configuration in their ConfigMaps,
and the status describes that one.

A *departing* node was removed from the spec, but still owns a group. For example, if the owner r1 is removed, it keeps
its ConfigMap until it has handed over. A key rotation waits for that, until the handover is overdue.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Collection, Iterable, Iterator, Sequence
from typing import NamedTuple

from vyos_api import names
from vyos_api.agent.node_config import NodeConfig
from vyos_api.condition_reasons import AcceptedReason, AvailableReason, ConditionType, FailoverReason
from vyos_api.models.status import Status, read_status
from vyos_api.problem_kinds import FailoverEffect
from vyos_api.runtime.times import milliseconds, timestamp
from vyos_api.states import Liveness, State
from vyos_api.status.member_liveness import shows_split_brain
from vyos_api.status.problems import Problem
from vyos_operator.controllers.cluster import departures, events, key_rotation, manifests
from vyos_operator.controllers.cluster.key_rotation import Rotation, rotate
from vyos_operator.controllers.cluster.key_sealing import Sealing
from vyos_operator.controllers.cluster.observed import Plan, World
from vyos_operator.controllers.cluster.spec import last_known, spec_fields, validation
from vyos_operator.controllers.cluster.spec.validation import ValidationResult
from vyos_operator.controllers.cluster.status import agent_pods, conditions, health, problems
from vyos_operator.controllers.cluster.status.agent_leases import LeaseState
from vyos_operator.controllers.cluster.status.health import ClusterHealth
from vyos_operator.kube import resources
from vyos_operator.kube.resources import Body, Ref

REPORT_GRACE_S = 10
"""How long reports may lag behind a move, an agent's restart or a first ConfigMap. A move usually needs under 1 s."""
CONTRADICTION_GRACE_S = 5
"""For how long reports may contradict each other before Available changes. In a move, they arrive one by one."""
CONTRADICTIONS = (AvailableReason.NO_OWNER, AvailableReason.SPLIT_BRAIN, AvailableReason.DISAGREEMENT)


@dataclasses.dataclass(frozen=True, slots=True)
class Assessment:
    """The state of a cluster, from which this controller and the others plan."""

    world: World
    validated: ValidationResult
    status: Status
    """The status that is stored on the API server, with the members' reports."""
    labeled: Collection[str] = ()
    """The groups with labelOwner, in the last spec that was applied."""
    running: NodeConfig | None = None
    """The configuration that the agents run. None if there is none, or if the cluster is being deleted."""
    health: ClusterHealth | None = None

    @property
    def name(self) -> str:
        """The name of the cluster."""
        return str(self.world.cluster["metadata"]["name"])


def assess(world: World) -> Assessment:
    """Validate a cluster's spec, and compare its members' reports."""
    if "deletionTimestamp" in world.cluster["metadata"]:
        return Assessment(world, ValidationResult(rejection=None), Status())
    status, unreadable = read_status(world.cluster.get("status") or {})
    validated = validation.validate(world, status)
    spec = validated.rendering.spec if validated.rendering is not None else None
    labeled = sorted(g.name for g in spec.groups if g.label_owner) if spec else last_known.labeled_groups(world)
    running = validated.configs[0] if validated.configs else _written_config(world)
    if running is None:
        return Assessment(world, validated, status, labeled)
    return Assessment(
        world, validated, status, labeled, running=running, health=_assess_health(world, running, status, unreadable)
    )


def plan_for(assessment: Assessment, observed: Sequence[Problem] = (), denials: Sequence[str] = ()) -> Plan:
    """Return the necessary changes for a cluster. A deleted cluster's objects are left to the garbage collector.

    `observed` are the problems of the other controllers. `denials` are the errors of writing this plan's objects.
    """
    world = assessment.world
    validated = assessment.validated
    stored_status = assessment.status
    metadata = world.cluster["metadata"]
    if "deletionTimestamp" in metadata:
        return Plan()
    reserved_addresses = validated.rendering.requested if validated.rendering is not None else None
    members = assessment.running.members if assessment.running is not None else ()
    handovers_s = departures.seconds_left(world, members, stored_status)
    pending_handovers_s = {node: left_s for node, left_s in handovers_s.items() if left_s > 0}
    overdue = [departures.overdue(node) for node in handovers_s if node not in pending_handovers_s]
    rotation = _rotation(assessment, pending_handovers_s)

    config_maps = _rendered_config_maps(assessment) if validated.applied else _kept_config_maps(assessment)
    sealed_maps, unusable_keys = _with_keys(config_maps, Sealing(world, stored_status, members))
    # Write the witness Lease first. Otherwise, a member with an outdated list of voters could get its vote.
    children = [*_witness_and_secret(assessment, rotation, pending_handovers_s), *sealed_maps]
    new_status = conditions.fields(
        generation=metadata.get("generation", 0),
        validated=validated,
        rotation=rotation,
        unusable_keys=unusable_keys,
        running=assessment.running,
        health=assessment.health,
        status=stored_status,
        spec=world.rendered().spec,
        observed=[*observed, *_node_address_problems(validated), *overdue],
        denials=denials,
        now=timestamp(world.now),
    )

    # Create a missing child again only if the cluster still exists: the watch may have missed its deletion.
    was_reconciled = bool(stored_status.observed_generation)
    child_missing = was_reconciled and any(existing is None for _, existing in children)

    # Hold back a status that says that the reports contradict each other. Those of a move may still be arriving.
    contradicted = _is_contradicted(stored_status, new_status)
    hold_back_s = max(0.0, CONTRADICTION_GRACE_S - world.contradicted_s) if contradicted else 0.0
    keeps_status = hold_back_s > 0 or conditions.same(new_status, world.cluster.get("status") or {})

    # Remember a dead member from plan to plan until it returns, because its return gets an Event.
    cluster_health = assessment.health
    returned = _returned_members(world, cluster_health, stored_status)
    down = (
        world.were_down.union(cluster_health.dead).intersection(cluster_health.members)
        if cluster_health is not None
        else frozenset()
    )
    return Plan(
        verify_uid=metadata.get("uid") if child_missing else None,
        apply=(*_to_apply(children), *_missing_agent_leases(world, stored_status)),
        delete=_to_delete(world, validated),
        prune=_to_prune(stored_status, validated),
        events=(
            *events.of_cluster(world, validated, new_status, assessment.running, stored_status),
            *events.of_returns(world, returned),
        ),
        down=down - returned,
        status=None if keeps_status else new_status,
        holds=reserved_addresses,
        contradicted=contradicted,
        requeue_s=_requeue_s(assessment, hold_back_s, pending_handovers_s.values()),
    )


def _requeue_s(assessment: Assessment, hold_back_s: float, handovers_left_s: Iterable[float]) -> float | None:
    """Return when to plan again while a grace period or a handover runs, because no watch event marks its timeout."""
    world = assessment.world
    status = assessment.status
    is_starting = assessment.health is not None and bool(assessment.health.starting)
    grace_s: float | None = None
    if hold_back_s > 0:
        grace_s = hold_back_s
    elif is_starting or _just_moved(world, status) or _just_left(world, status):
        grace_s = REPORT_GRACE_S
    return min(filter(None, (grace_s, *handovers_left_s)), default=None)


def _node_address_problems(validated: ValidationResult) -> Iterator[Problem]:
    """Yield the problem that a move would take an address away from a Node or its pods."""
    if validated.note is not None and validated.note.reason is AcceptedReason.NODE_HAS_ADDRESS:
        yield problems.observed(FailoverReason.NODE_HAS_ADDRESS, validated.note.message, FailoverEffect.RISKS_OUTAGE)


def _is_contradicted(stored: Status, new_status: Body) -> bool:
    """Return whether Available would turn False because members disagree on an owner, with the spec unchanged."""
    if stored.observed_generation != new_status["observedGeneration"]:
        return False
    was_available = any(old.type == ConditionType.AVAILABLE and old.status == "True" for old in stored.conditions)
    new_reasons = (new["reason"] for new in new_status["conditions"] if new["type"] == ConditionType.AVAILABLE)
    return was_available and any(reason in CONTRADICTIONS for reason in new_reasons)


def _missing_agent_leases(world: World, status: Status) -> list[Body]:
    """Return the Leases to create for agents that say that they renew one. An expired Lease marks a stale report."""
    return [
        manifests.agent_lease(entry.name, world.node_uids[entry.name], world.agent_namespace)
        for entry in status.nodes
        if entry.renews_lease and entry.name not in world.leases and entry.name in world.node_uids
    ]


def _expired_members(world: World, status: Status) -> set[str]:
    """Return the members that have stopped renewing their Lease. While that is undecided, the status is believed."""
    states = {entry.name: world.leases.get(entry.name) for entry in status.nodes if entry.renews_lease}
    return {
        member
        for member, state in states.items()
        if state is LeaseState.EXPIRED or (state is LeaseState.UNDECIDED and member in (status.unknown_members or ()))
    }


def _running_members(world: World, status: Status) -> set[str]:
    """Return the members that have renewed their Lease since a peer last reported them as dead."""
    if shows_split_brain(status):  # a restarted operator must not withdraw that while it waits for the next renewal
        return set(world.leases)
    return {member for member, state in world.leases.items() if state is LeaseState.RENEWED} - world.suspected


def _is_recent(world: World, since: str | None) -> bool:
    now_ms = world.now.timestamp() * 1000  # may be earlier than the member's clock
    return abs(now_ms - milliseconds(since)) < REPORT_GRACE_S * 1000


def _just_moved(world: World, status: Status) -> set[str]:
    """Return the groups whose owner has changed within REPORT_GRACE_S."""
    return {group.name for group in status.groups if _is_recent(world, group.since)}


def _just_left(world: World, status: Status) -> set[str]:
    """Return the members that have left within REPORT_GRACE_S. The DaemonSet controller may be replacing their pods."""
    reported = (problem for entry in status.nodes for problem in entry.problems or ())
    return {problem.name for problem in reported if problem.state == Liveness.LEFT and _is_recent(world, problem.since)}


def _assess_health(world: World, running: NodeConfig, status: Status, unreadable: Collection[str]) -> ClusterHealth:
    """Assess the members' reports, together with what Kubernetes knows of their Nodes, pods and Leases."""
    absent = agent_pods.absences(running.members, world)
    left = _just_left(world, status)
    # Take the field paths from the spec, because `running` may list the members in a different order.
    groups = [group.members for group in (world.rendered().spec or running).groups]
    for member, absence in absent.items():
        if absence == agent_pods.NO_POD and member in left:
            absent[member] = agent_pods.RESTARTING
        elif absence in (agent_pods.NO_NODE, agent_pods.NO_POD):
            absent[member] = dataclasses.replace(absence, why=f"{absence.why} ({spec_fields.member(groups, member)})")
    for member in running.members:
        if member in unreadable:
            absent.setdefault(member, agent_pods.UNREADABLE_ENTRY)
    return health.assess(
        running,
        status,
        absent,
        moved=_just_moved(world, status),
        expired=_expired_members(world, status).union(unreadable),
        new=list(_just_configured(world, running)),
        seen_running=_running_members(world, status),
    )


def _just_configured(world: World, running: NodeConfig) -> Iterator[str]:
    """Yield the members whose ConfigMap is about to be created, or was created within REPORT_GRACE_S."""
    created = {body["metadata"]["name"]: body["metadata"].get("creationTimestamp") for body in world.config_maps}
    for member in running.members:
        name = names.config_map(running.cluster, member)
        if name not in created or _is_recent(world, created[name]):
            yield member


def _returned_members(world: World, cluster_health: ClusterHealth | None, status: Status) -> frozenset[str]:
    """Return the members that were down, and are heard again.

    Nobody counts as returned while fewer than two members are alive, or while one is Listening. A dead member's old
    entry seems alive then, because no peer may be able to report its death.
    """
    if cluster_health is None or len(cluster_health.living) < 2:
        return frozenset()
    group_states = (
        group.state for entry in status.nodes if entry.name in cluster_health.living for group in entry.groups or ()
    )
    if State.LISTENING in group_states:
        return frozenset()
    return world.were_down.intersection(cluster_health.living).difference(cluster_health.stale, cluster_health.unheard)


def _rotation(assessment: Assessment, handing_over: Collection[str]) -> Rotation | None:
    """Return the keys that the members should use now; None while the spec is not applied."""
    world = assessment.world
    validated = assessment.validated
    cluster_health = assessment.health
    if not validated.applied or cluster_health is None:
        return None
    name = world.cluster["metadata"]["name"]
    uid = world.cluster["metadata"]["uid"]
    entries = {entry.name: entry for entry in assessment.status.nodes}
    # Wait for every member that no peer misses, even if Kubernetes reports it as absent: it may still send heartbeats.
    awaited = {member: entries.get(member) for member in cluster_health.members if member not in cluster_health.unheard}
    # Take no step while the ConfigMaps still list a removed node as a member. If the spec were paused or rejected
    # next, they would decide who is a member, and that node would get the new key.
    written = _written_config(world)
    still_listed = set(written.members).difference(cluster_health.members) if written is not None else set()
    removed = still_listed.union(handing_over)
    return rotate(validated.secret, key_rotation.stored_keys(world, uid), name, uid, awaited, removed=removed)


class _Child(NamedTuple):
    """An object as it should be, and as it is on the API server."""

    wanted: Body
    existing: Body | None


def _witness_and_secret(
    assessment: Assessment, rotation: Rotation | None, handing_over: Collection[str]
) -> Iterator[_Child]:
    """Yield the witness Lease and the key Secret, if they are needed; neither while the spec is not applied.

    The Lease is not deleted if `quorum` changes, because agents with the previous configuration may still need it.
    """
    world = assessment.world
    configs = assessment.validated.configs
    if configs and configs[0].quorum == "Witness":
        lease = manifests.witness_lease(configs[0], world.agent_namespace)
        yield _Child(manifests.inherit(lease, world.cluster), world.witness)

    # Leave a valid key Secret alone during a handover. If the agent of a departing node restarts, its keys must be
    # encrypted again, and `Sealing` does that only while the Secret's resourceVersion is unchanged. Any write changes
    # that version, even one that only adds a label.
    is_secret_frozen = handing_over and key_rotation.stored_keys(world, world.cluster["metadata"]["uid"]) is not None
    if rotation is not None and not is_secret_frozen:
        secret = manifests.key_secret(assessment.name, rotation.keys, world.agent_namespace)
        yield _Child(manifests.inherit(secret, world.cluster), world.key_secret)


def _rendered_config_maps(assessment: Assessment) -> Iterator[_Child]:
    """Yield the ConfigMaps of an applied spec, for the members and the departing nodes, without keys."""
    world = assessment.world
    validated = assessment.validated
    assert validated.rendering is not None, "an applied spec is rendered"
    assert validated.rendering.spec is not None, "only a valid spec is applied"

    existing_maps = {body["metadata"]["name"]: body for body in world.config_maps}
    for node, rendered in validated.config_maps.items():
        body = manifests.with_spec_facts(rendered, assessment.labeled, validated.rendering.spec.on_cordon)
        existing = existing_maps.get(body["metadata"]["name"])
        if node not in validated.rendering.members:
            body = manifests.with_removed_at(body, manifests.removed_at(existing) or timestamp(world.now))
        yield _Child(manifests.inherit(body, world.cluster), existing)


def _kept_config_maps(assessment: Assessment) -> Iterator[_Child]:
    """Yield the ConfigMaps while the spec is not applied. They follow only maintenance, cordons and Node addresses."""
    world = assessment.world
    on_cordon = last_known.on_cordon(world)
    updated: dict[str, Body] = {}
    for config in last_known.updated(world):
        body = manifests.config_map(config, world.agent_namespace)
        body = manifests.with_spec_facts(body, assessment.labeled, on_cordon)
        updated[body["metadata"]["name"]] = manifests.inherit(body, world.cluster)

    for existing in world.config_maps:
        if _is_managed(existing):
            wanted = updated.get(existing["metadata"]["name"], existing)
            if removed_at := manifests.removed_at(existing):
                wanted = manifests.with_removed_at(wanted, removed_at)
            yield _Child(wanted, existing)


def _with_keys(config_maps: Iterable[_Child], sealing: Sealing) -> tuple[list[_Child], list[str]]:
    """Return the ConfigMaps with their encrypted heartbeat keys, and the members whose public key is unusable."""
    sealed_maps = []
    unusable_keys: list[str] = []
    for wanted, existing in config_maps:
        sealed = sealing.add(wanted, existing)
        sealed_maps.append(_Child(sealed.config_map, existing))
        unusable_keys += sealed.unusable_keys
    return sealed_maps, unusable_keys


def _to_apply(children: Iterable[_Child]) -> tuple[Body, ...]:
    """Return the wanted objects that are missing or differ from the existing ones."""
    return tuple(
        manifests.with_resource_version(body, existing)
        for body, existing in children
        if existing is None or not manifests.has_fields(body, existing)
    )


def _to_delete(world: World, validated: ValidationResult) -> tuple[Ref, ...]:
    """Return the ConfigMaps of removed members. They are known only if the spec is applied."""
    if not validated.applied:
        return ()
    wanted = {names.config_map(config.cluster, config.node) for config in validated.configs}
    return tuple(
        Ref(resources.CONFIG_MAPS, world.agent_namespace, body["metadata"]["name"], body["metadata"]["uid"])
        for body in world.config_maps
        if body["metadata"]["name"] not in wanted and _is_managed(body)
    )


def _to_prune(status: Status, validated: ValidationResult) -> tuple[str, ...]:
    """Return the field managers that wrote status entries of removed members and groups."""
    if not validated.applied:
        return ()
    groups = {group.name for group in validated.configs[0].groups}
    configured = {config.node for config in validated.configs}
    return (
        *(names.node_manager(entry.name) for entry in status.nodes if entry.name not in configured),
        *(names.group_manager(group.name) for group in status.groups if group.name not in groups),
    )


def _written_config(world: World) -> NodeConfig | None:
    """Return the newest configuration in the ConfigMaps of this cluster."""
    return max(last_known.configs(world), key=lambda config: (config.generation, config.node), default=None)


def _is_managed(config_map: Body) -> bool:
    """Return whether a ConfigMap belongs to a VyosCluster or was orphaned by one, instead of only having its label."""
    meta = config_map["metadata"]
    if any(owner.get("kind") == names.KIND for owner in meta.get("ownerReferences") or ()):
        return True
    config = manifests.config_of(config_map)
    return config is not None and meta["name"] == names.config_map(config.cluster, config.node)
