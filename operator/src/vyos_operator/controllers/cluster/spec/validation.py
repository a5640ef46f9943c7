"""Validation of a spec against everything else in the Kubernetes cluster. Pure.

The checks run in order, and the first problem found rejects the spec; the members then keep their configuration. A
member without a Node or an agent is no reason to reject a spec (it is only noted): the other members can serve the
groups, and deleting a Node by mistake must not remove the configuration of a running cluster.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Collection, Mapping

from vyos_api.agent import collisions
from vyos_api.agent.node_config import NodeConfig
from vyos_api.condition_reasons import AcceptedReason
from vyos_api.models.status import Status
from vyos_api.models.v1alpha1 import Spec, VyosCluster
from vyos_operator.controllers.cluster import departures, key_rotation
from vyos_operator.controllers.cluster.observed import Objection, World
from vyos_operator.controllers.cluster.spec import address_conflicts, last_known, node_addresses, spec_fields
from vyos_operator.controllers.cluster.spec.render_cache import Rendering
from vyos_operator.controllers.cluster.status import agent_pods, wording
from vyos_operator.kube.resources import Body


@dataclasses.dataclass(frozen=True, slots=True)
class ValidationResult:
    """The result of the validation. `configs` and `secret` are empty if the spec is rejected or paused.

    `configs` has the configurations of the members, followed by those of departing nodes.
    """

    rejection: Objection | None
    note: Objection | None = None
    """A warning that does not prevent the spec from being accepted."""
    paused: bool = False
    """Whether the spec is accepted, but not applied, because of `spec.paused`."""
    configs: tuple[NodeConfig, ...] = ()
    config_maps: Mapping[str, Body] = dataclasses.field(default_factory=dict, repr=False)
    """The ConfigMap for each of `configs`, by node, without keys."""
    secret: bytes = dataclasses.field(default=b"", repr=False)
    rendering: Rendering | None = dataclasses.field(default=None, repr=False)
    """The parsed spec from which `configs` were rendered."""

    @property
    def applied(self) -> bool:
        """Whether the operator applies the newest spec. If not, it only encrypts the heartbeat keys for new agents."""
        return self.rejection is None and not self.paused


def validate(world: World, status: Status) -> ValidationResult:
    """Accept or reject the newest spec. `status` provides the agents' reports."""
    rendering = world.rendered()
    cluster = rendering.cluster
    if cluster is None:
        return ValidationResult(Objection(AcceptedReason.INVALID_SPEC, rendering.problem))
    secret = key_rotation.find(world, cluster.spec)
    if isinstance(secret, Objection):
        return ValidationResult(secret)
    rejection = conflicts_with_nodes(world, cluster.spec) or conflicts_with_clusters(world, rendering, cluster)
    if rejection is not None:
        return ValidationResult(rejection)

    note = (
        nodes_with_shared_addresses(world, cluster.spec)
        or unknown_nodes(world, cluster.spec)
        or nodes_without_agent(world, cluster.spec, [entry.name for entry in status.nodes])
    )
    if cluster.spec.paused:
        return ValidationResult(rejection=None, note=note, paused=True)

    departing = departures.departing(world, rendering.members, status)
    addresses = world.addresses
    shared_node_addresses: tuple[str, ...] = ()
    if cluster.spec.unicast:
        addresses, shared_node_addresses = last_known.addresses(world, (*rendering.members, *departing))
    configs = rendering.configs(
        addresses,
        last_known.cordoned(world, rendering.members),
        departing,
        world.local_services,
        shared_node_addresses,
        world.favored,
        world.with_services,
        reported=world.addresses,
    )
    return ValidationResult(
        rejection=None,
        note=note,
        configs=configs,
        config_maps=rendering.config_maps_of(configs, world.agent_namespace),
        rendering=rendering,
        secret=secret,
    )


def conflicts_with_clusters(world: World, rendering: Rendering, cluster: VyosCluster) -> Objection | None:
    """Check that no other cluster holds, or first claimed, this cluster's addresses, routes, rules or units."""
    request = address_conflicts.AddressRequest(
        cluster=cluster.metadata.name,
        created=world.created,
        requested=rendering.requested,
        held=world.held,
    )
    conflicts = address_conflicts.conflicts(request, world.other_claims)
    if not conflicts:
        return None

    # One sentence names all nodes on which an address goes to the same cluster.
    by_winner: dict[tuple[str, str, bool], list[str]] = {}
    for conflict in conflicts:
        key = (conflict.place.text, conflict.winner, conflict.held)
        by_winner.setdefault(key, []).append(conflict.place.node)

    # Find the field and the fix for everything that can conflict, by its text.
    fields = {address.scoped: field_ for field_, address in spec_fields.shared_addresses(cluster.spec)}
    for i, group in enumerate(cluster.spec.groups):
        uplinks = group.rendered_uplinks(cluster.metadata.name)
        fields |= {uplink.text: f"spec.groups[{i}].uplinks[{j}]" for j, uplink in enumerate(uplinks)}
        fields |= {macvlan.text: f"spec.groups[{i}].virtualMAC" for macvlan in group.macvlans(cluster.metadata.name)}
    fields |= {
        entry.ip: f"spec.unicastAddresses[{i}].address" for i, entry in enumerate(cluster.spec.unicast_addresses)
    }
    hints = dict.fromkeys(fields, "remove it from one of the two")
    lost = {(conflict.place.node, conflict.place.text) for conflict in conflicts}
    for (i, kind, j), item in cluster.spec.kernel_objects():
        if any((member, item.text) in lost for member in cluster.spec.groups[i].members):
            fields[item.text] = f"spec.groups[{i}].{kind}[{j}]"
            hints[item.text] = item.HINT
    for field_, unit in spec_fields.units(cluster.spec):
        fields[unit] = field_
        hints[unit] = collisions.UNIT_HINT

    orphans = {claim.cluster: claim.orphans for claim in world.other_claims}
    parts = []
    for (address, winner, held), nodes in by_winner.items():
        relation = "held by the" if held else "claimed by the older"
        hint = hints[address]
        if orphans[winner]:
            delete = f"kubectl --namespace {world.agent_namespace} delete configmap {' '.join(orphans[winner])}"
            relation = "held by the ConfigMaps of the deleted"
            hint = f"run `{delete}`, or name this cluster {winner} to adopt them"
        parts.append(
            f"{fields[address]}: {address} on {wording.names(nodes)} is {relation} VyosCluster {winner}: {hint}."
        )
    return Objection(AcceptedReason.ADDRESS_CONFLICT, wording.sentences(parts))


def conflicts_with_nodes(world: World, spec: Spec) -> Objection | None:
    """Check that no new address belongs to a Node, to pods or to the API server, or is a monitor."""
    held = {place.address for place in world.held if not place.is_target}
    monitors = spec_fields.monitors(spec)
    parts = []
    for field_, shared in spec_fields.shared_addresses(spec):
        address = shared.ip
        is_new = shared.scoped not in held
        owner = world.used_addresses.owner(address) if is_new else None
        if owner is not None:
            parts.append(f"{field_}: {address} is {owner}: choose an unused address.")
        elif is_new and (uses := world.used_addresses.plugins.get(address)):
            parts += (f"{field_}: {address} is {use.owner}: use another address, or {use.fix}." for use in sorted(uses))
        elif address in monitors:
            parts.append(f"{field_}: {address} is also {monitors[address]}: monitor an address of another machine.")
    return Objection(AcceptedReason.ADDRESS_CONFLICT, wording.sentences(parts)) if parts else None


def nodes_with_shared_addresses(world: World, spec: Spec) -> Objection | None:
    """Find shared addresses that a Node began to use after the spec was accepted. This does not reject the spec."""
    fields = {address.ip: field_ for field_, address in spec_fields.shared_addresses(spec)}
    fields = node_addresses.of_uplinks(world.cluster) | fields
    parts = [
        f"{field_}: {ip} is now {owner}, too: set the kubelet's --node-ip, or use another shared address."
        for ip, field_ in fields.items()
        if (owner := world.used_addresses.owner(ip)) is not None
    ]
    parts += [
        f"{field_}: {ip} is now {use.owner}, too, so a move cuts off that Node's pods: {use.fix}."
        for ip, field_ in fields.items()
        for use in sorted(world.used_addresses.plugins.get(ip, ()))
    ]
    for member in spec.members:
        for ip in world.addresses.get(member, ()):
            is_of_other_cluster = ip in world.holders and ip not in fields
            if spec.unicast and is_of_other_cluster:
                holder = min(world.holders[ip])
                parts.append(
                    f"spec.unicast: the InternalIP {ip} of {member} is a shared address of VyosCluster {holder}, "
                    "so heartbeats go to its last known address, if there is one: set the kubelet's --node-ip."
                )
    return Objection(AcceptedReason.NODE_HAS_ADDRESS, wording.sentences(parts)) if parts else None


def unknown_nodes(world: World, spec: Spec) -> Objection | None:
    """Find members that are not Nodes of this Kubernetes cluster."""
    unknown = [member for member in spec.members if member not in world.nodes]
    if not unknown:
        return None
    message = (
        f"{spec_fields.members(spec, unknown)}: this Kubernetes cluster has no Node named {wording.names(unknown)}: "
        "correct the name, or add the Node. The other members run the cluster."
    )
    return Objection(AcceptedReason.NODE_NOT_FOUND, message)


def nodes_without_agent(world: World, spec: Spec, reported: Collection[str]) -> Objection | None:
    """Find members that have no agent and have never reported. If an agent is lost later, Degraded reports it."""
    absent = agent_pods.absences(spec.members, world)
    podless = (member for member in absent if member in world.nodes - world.lost and member not in world.agents)
    without_agent = [member for member in podless if member not in reported]
    if not without_agent:
        return None
    by_fix: dict[str, list[str]] = {}  # the command that adds a label names one Node
    for member in without_agent:
        by_fix.setdefault(absent[member].fix, []).append(member)
    sentences = []
    for fix, members in by_fix.items():
        is_rejected = world.pod_rejection and not world.missing_labels.get(members[0])
        rejection = f", and the API server rejects the pods ({world.pod_rejection})" if is_rejected else ""
        fields = spec_fields.members(spec, members)
        sentences.append(f"{fields}: there is no agent pod on {wording.names(members)}{rejection}: {fix}.")
    message = wording.sentences(sentences)
    if world.agents:
        message += " The other members run the cluster."
    return Objection(AcceptedReason.NO_AGENT, message)
