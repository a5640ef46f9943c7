"""A cache of the watched objects, which enqueues the clusters that each change affects. No API access."""

from __future__ import annotations

import collections
import dataclasses
import datetime
import ipaddress
import time
from collections.abc import Callable, Iterable, Mapping
from typing import Any, NamedTuple

from vyos_api import names
from vyos_api.runtime.resource_version import is_newer
from vyos_operator import external_ips, load_balancer, manifests, owner_labels, pod_protection
from vyos_operator.kube import resources
from vyos_operator.kube.resources import ResourceKind, ResourceWatch
from vyos_operator.load_balancer import ServicesPlan
from vyos_operator.observed import Absence, Body, ObservedAgent, Plan, Protection, World
from vyos_operator.settings import Settings
from vyos_operator.spec import address_conflicts, node_addresses
from vyos_operator.spec.address_conflicts import AddressOnNode, AddressRequest, Claims
from vyos_operator.spec.node_addresses import PluginUse, UsedAddresses
from vyos_operator.spec.render_cache import Rendering
from vyos_operator.status import agent_pods
from vyos_operator.status.agent_leases import AgentLeases
from vyos_operator.status.witness_changes import WitnessChanges

SERVICES = "Services"
"""The work queue key for all Services. Its capital letter keeps it distinct from the names of clusters."""
POLICY = "Policy"
"""The work queue key for the parameters of the admission policy for externalIPs."""
ROLLOUT = "Rollout"
"""The work queue key for the protection of the agents' pods."""
LABELS = "Labels"
"""The work queue key for the owner labels of all Nodes."""
Version = tuple[str, str]
"""An object's uid and resourceVersion."""


class _Ownership(NamedTuple):
    """The owner of a group according to the status, and the previous one if it is known."""

    owner: str
    epoch: int
    previous: str | None


class _Revision(NamedTuple):
    """The version of a VyosCluster's spec. When it changes, the cached facts are derived again."""

    uid: str
    generation: int
    deleting: bool


@dataclasses.dataclass(slots=True)
class _ClusterFacts:
    """Facts derived from a VyosCluster, and the owners of its groups."""

    revision: _Revision
    members: frozenset[str]
    secret: str | None
    requested: frozenset[AddressOnNode]
    rendering: Rendering
    planned: frozenset[AddressOnNode] = frozenset()
    protected: Mapping[str, Protection] | None = None
    """The pods that a rollout must not replace; None until the cluster has been planned."""
    owner_labels: Mapping[str, str] | None = None
    """The Node that should have each owner label; None until the cluster has been planned."""
    owners: dict[str, _Ownership] = dataclasses.field(default_factory=dict)
    witness: WitnessChanges = dataclasses.field(default_factory=WitnessChanges)
    contradicted_since_s: float | None = None
    """The monotonic time since which the members' reports contradict the Available condition."""


@dataclasses.dataclass(frozen=True, slots=True)
class _NodeFacts:
    """The state of Nodes and agents, shared by all clusters. Rebuilt only when one of them has changed."""

    addresses: Mapping[str, tuple[str, ...]]
    nodes: frozenset[str]
    node_uids: Mapping[str, str]
    lost: frozenset[str]
    ready: frozenset[str]
    cordoned: frozenset[str]
    agents: Mapping[str, Absence | None]
    used_addresses: UsedAddresses
    owner_labels: frozenset[str]


class Store:
    """Objects by kind, namespace and name. Calls `enqueue` for each cluster that a change affects."""

    def __init__(self, settings: Settings, enqueue: Callable[[str], None]) -> None:
        self._settings = settings
        self._enqueue = enqueue
        self._objects: dict[ResourceKind, dict[tuple[str, str], Body]] = {kind: {} for kind in resources.WATCHED}
        self._of: dict[tuple[ResourceKind, str], dict[tuple[str, str], Body]] = {}
        """The ConfigMaps and Services by cluster name, and the pods by Node name."""
        self._facts: dict[str, _ClusterFacts] = {}
        self._agents: dict[str, Absence | None] = {}
        self._pods: dict[str, ObservedAgent] = {}
        """The agent pod of each Node."""
        self._external_ips: dict[str, tuple[str, ...]] = {}
        """The external IPs of each Service, by NAMESPACE/NAME."""
        self._uplink_ips: dict[str, set[str]] = {}
        """The uplink addresses that the provider has assigned, by cluster."""
        self._claims = Claims()
        self._leases = AgentLeases()
        self._shared: _NodeFacts | None = None

    def put(self, kind: ResourceKind, body: Body) -> None:
        """Store an object from a watch or from the response to a write, unless the cached one is newer."""
        key = _key(body)
        before = self._objects[kind].get(key)
        if before is not None and not _newer(body, before):
            return
        self._replace(kind, key, before, _trimmed(kind, body, self._settings))

    def drop(self, kind: ResourceKind, namespace: str | None, name: str, uid: str) -> None:
        """Remove an object, unless another one with the same name has replaced it."""
        key = (namespace or "", name)
        before = self._objects[kind].get(key)
        if before is not None and before["metadata"].get("uid") == uid:
            self._replace(kind, key, before, None)

    def versions(self, watch: ResourceWatch) -> dict[str, Version]:
        """Return the versions of the objects that a watch has shown, by name."""
        all_namespaces = watch.kind.namespaced and watch.namespace is None
        objects = self._objects[watch.kind].items()
        return {
            watch.name(where, name): version(body)
            for (where, name), body in objects
            if all_namespaces or where == (watch.namespace or "")
        }

    def clusters(self) -> Iterable[str]:
        """Return the names of all clusters."""
        return [name for _, name in self._objects[resources.CLUSTERS]]

    def conditions(self) -> Iterable[tuple[str, str]]:
        """Return type and status of every condition of every cluster."""
        for body in self._objects[resources.CLUSTERS].values():
            for condition in (body.get("status") or {}).get("conditions") or ():
                yield condition.get("type", ""), condition.get("status", "")

    def paused(self) -> int:
        """Return the number of clusters with `spec.paused`."""
        return sum(bool((body.get("spec") or {}).get("paused")) for body in self._objects[resources.CLUSTERS].values())

    def assignments(self) -> Iterable[load_balancer.Assignment]:
        """Return the addresses that each Service should have."""
        return load_balancer.assign(*self._services())

    def reserve_addresses(self, name: str, places: frozenset[AddressOnNode]) -> None:
        """Reserve addresses for a cluster before its ConfigMaps are written, so that no other cluster gets them."""
        facts = self._facts.get(name)
        if facts is not None and facts.planned != places:
            facts.planned = places
            self._claim(name)

    def record_plan(self, name: str, plan: Plan) -> None:
        """Record what a cluster's plan needs from shared objects: addresses, protected pods, and labels of Nodes."""
        facts = self._facts[name]
        facts.contradicted_since_s = (facts.contradicted_since_s or time.monotonic()) if plan.contradicted else None
        if plan.holds is not None:
            self.reserve_addresses(name, plan.holds)
        if facts.protected != plan.protected:
            facts.protected = plan.protected
            self._enqueue(ROLLOUT)
        if facts.owner_labels != plan.owner_labels:
            facts.owner_labels = plan.owner_labels
            self.enqueue_labels()

    def protection_plan(self, now: datetime.datetime) -> pod_protection.ProtectionPlan:
        """Plan the conditions of the agents' pods."""
        pods = {name: pod for (_, name), pod in self._objects[resources.PODS].items()}
        return pod_protection.plan([facts.protected for facts in self._facts.values()], pods, self._pods.values(), now)

    def enqueue_labels(self) -> None:
        """Enqueue the owner labels, if the operator may write them."""
        if self._settings.owner_labels:
            self._enqueue(LABELS)

    def label_changes(self) -> dict[str, dict[str, str | None]]:
        """Plan the next patches of the owner labels, by Node."""
        decisions = {name: facts.owner_labels for name, facts in self._facts.items()}
        return owner_labels.changes(decisions, self._objects[resources.NODES].values())

    def forget_plans(self) -> None:
        """Discard the recorded plans, because another leader may have changed them since."""
        for name, facts in list(self._facts.items()):
            self.reserve_addresses(name, frozenset())
            facts.protected = facts.owner_labels = facts.contradicted_since_s = None

    def extend_leases(self) -> None:
        """Give all agents time to renew their Lease, because this process may have missed renewals."""
        self._leases.extend()

    def expire_leases(self) -> None:
        """Enqueue the clusters of each agent whose Lease has just expired."""
        for node in self._leases.expire():
            self._enqueue_reported(node)

    def world(self, name: str, now: datetime.datetime) -> World | None:
        """Return everything that affects a cluster; None if it does not exist."""
        body = self._objects[resources.CLUSTERS].get(("", name))
        claim = self._claims.of(name)
        if body is None or claim is None:
            return None
        settings, secrets = self._settings, self._objects[resources.SECRETS]
        reference = self._facts[name].secret
        shared = self._shared = self._shared or _shared(
            self._objects[resources.NODES], self._agents, settings.api_address
        )
        reported = (ip for member in self._facts[name].members for ip in shared.addresses.get(member, ()))
        all_holders = collections.ChainMap(self._claims.holders, self._uplink_holders(name))
        holders = sorted({holder for ip in reported for holder in all_holders.get(ip, ())})
        since_s = self._facts[name].contradicted_since_s
        return World(
            now=now,
            operator_namespace=settings.operator_namespace,
            agent_namespace=settings.agent_namespace,
            instance=settings.instance,
            cluster=body,
            nodes=shared.nodes,
            lost=shared.lost,
            cordoned=shared.cordoned,
            secret=secrets.get((settings.operator_namespace, reference)) if reference else None,
            config_maps=tuple(self._related(resources.CONFIG_MAPS, name)),
            key_secret=secrets.get((settings.agent_namespace, names.key_secret(name))),
            created=claim.created,
            held=claim.held,
            other_claims=self._claims.competing(name),
            addresses=shared.addresses,
            holders=all_holders,
            holders_config_maps=tuple(
                config_map for holder in holders for config_map in self._related(resources.CONFIG_MAPS, holder)
            ),
            agents=shared.agents,
            leases={node: state for node in _reporters(body) if (state := self._leases.state(node))},
            node_uids=shared.node_uids,
            contradicted_s=0.0 if since_s is None else time.monotonic() - since_s,
            pods=self._pods_of(name) if settings.protect_last_member else {},
            witness=self._objects[resources.LEASES].get((settings.agent_namespace, names.witness_lease(name))),
            witness_changes=tuple(self._facts[name].witness.latest.values()),
            previous_owners={
                group: ownership.previous for group, ownership in self._facts[name].owners.items() if ownership.previous
            },
            used_addresses=shared.used_addresses,
            local_services=load_balancer.local_services(self._assignments(name)),
            favored=self._favored(name, shared.ready),
            foreign_external_ips=self._foreign_external_ips(name),
            may_label_nodes=settings.owner_labels,
            owner_labels=shared.owner_labels,
            rendering=self._facts[name].rendering,
        )

    def _uplink_holders(self, name: str) -> dict[str, set[str]]:
        """Map uplink addresses to their cluster, for all clusters that share a member with cluster `name`.

        Agents report these addresses, and must not be able to remove the heartbeat targets of unrelated clusters.
        """
        related = (
            other for other in sorted(self._uplink_ips) if self._facts[other].members & self._facts[name].members
        )
        return {ip: {other} for other in related for ip in self._uplink_ips[other]}

    def _pods_of(self, name: str) -> dict[str, ObservedAgent]:
        """Return the agent pods of the members in the spec, and of removed members that still have a ConfigMap."""
        configured = (body["node"] for body in self._related(resources.CONFIG_MAPS, name))
        return {
            node: self._pods[node] for node in sorted({*self._facts[name].members, *configured}) if node in self._pods
        }

    def policy_plan(self) -> Plan:
        """Plan the parameters of the admission policy for externalIPs."""
        return external_ips.plan(self._policy_parameters(), self._shared_ips())

    def _policy_parameters(self) -> Body | None:
        return self._objects[resources.SECRETS].get((self._settings.agent_namespace, names.POLICY_PARAMETERS))

    def _shared_ips(self) -> set[str]:
        """Return the shared addresses in the members' ConfigMaps. Addresses of a rejected spec are not included."""
        return {ip for body in self._objects[resources.CONFIG_MAPS].values() for ip in body["shared_ips"]}

    def _is_gateway(self, name: str) -> bool:
        return any(body["gateway"] for body in self._related(resources.CONFIG_MAPS, name))

    def _foreign_external_ips(self, name: str) -> dict[str, str]:
        if not self._external_ips or not self._is_gateway(name):
            return {}
        return external_ips.foreign(self._external_ips, self._shared_ips() | self._settings.allowed_external_ips)

    def services_plan(self, now: datetime.datetime) -> ServicesPlan:
        """Plan the addresses of all Services."""
        return load_balancer.plan(*self._services(), now, self._settings.instance)

    def _services(self) -> tuple[list[load_balancer.Service], dict[str, load_balancer.Groups | None]]:
        """Return the Services of this load balancer, and the groups of the clusters that they name."""
        services = self._labeled(self._objects[resources.SERVICES].values())
        wanted = {service.cluster for service in services} & self._facts.keys()
        return services, {name: self._groups(name) for name in wanted}

    def _assignments(self, name: str) -> Iterable[load_balancer.Assignment]:
        services = self._labeled(self._related(resources.SERVICES, name))
        return load_balancer.assign(services, {name: self._groups(name)}) if services else ()

    def _favored(self, name: str, ready: frozenset[str]) -> dict[str, tuple[str, ...]]:
        """Return the Ready members by group, for groups that serve a Service and have a member that is not Ready."""
        spec = self._facts[name].rendering.spec
        groups = [group for group in spec.groups if not ready.issuperset(group.members)] if spec else []
        if not groups:
            return {}
        served = {ip for assigned in self._assignments(name) for ip in assigned.addresses}
        served.update(*self._external_ips.values())
        return {
            group.name: tuple(member for member in group.members if member in ready)
            for group in groups
            if any(address.ip in served for address in group.addresses)
        }

    def _labeled(self, bodies: Iterable[Body]) -> list[load_balancer.Service]:
        """Return this load balancer's Services with their namespace labels. Skip those in uncached namespaces."""
        services = (body["service"] for body in bodies if body["service"] is not None)
        pairs = (
            (service, _labels(self._objects[resources.NAMESPACES].get(("", service.namespace)))) for service in services
        )
        return [
            dataclasses.replace(service, namespace_labels=labels) for service, labels in pairs if labels is not None
        ]

    def _groups(self, name: str) -> load_balancer.Groups | None:
        """Return the groups in the newest configuration of a cluster's members; None if there is none."""
        uid = self._facts[name].revision.uid
        configs = [body["groups"] for body in self._related(resources.CONFIG_MAPS, name) if body["groups"]]
        current = [(generation, groups) for owner_uid, generation, groups in configs if owner_uid == uid]
        return max(current, key=lambda pair: pair[0])[1] if current else None

    def _replace(self, kind: ResourceKind, key: tuple[str, str], before: Body | None, after: Body | None) -> None:
        """Replace, add or remove an object, and enqueue the clusters that this affects."""
        if after is None:
            del self._objects[kind][key]
        else:
            self._objects[kind][key] = after
        old, new = (body.get("of") if body is not None else None for body in (before, after))
        if old is not None and old != new:
            del self._of[kind, old][key]
            if not self._of[kind, old]:
                del self._of[kind, old]
        if new is not None and after is not None:
            self._of.setdefault((kind, new), {})[key] = after
        self._changed(kind, key, before, after)
        if kind is resources.PODS:
            self._update_pods(filter(None, {old, new}))
        elif kind is resources.NODES:
            self._update_pods([key[1]])

    def _update_pods(self, nodes: Iterable[str]) -> None:
        revisions = self._objects[resources.REVISIONS].values()
        for name in nodes:
            before, node = self._pods.pop(name, None), self._objects[resources.NODES].get(("", name))
            if node and (pod := pod_protection.of_node(node, self._related(resources.PODS, name), revisions)):
                self._pods[name] = pod
            if self._settings.protect_last_member and self._pods.get(name) != before:
                self._enqueue_all(
                    body["of"] for body in self._objects[resources.CONFIG_MAPS].values() if body["node"] == name
                )
                self._enqueue(ROLLOUT)

    def _related(self, kind: ResourceKind, name: str) -> Iterable[Body]:
        """Return the ConfigMaps or Services of a cluster, or the pods on a Node."""
        return self._of.get((kind, name), {}).values()

    def _changed(self, kind: ResourceKind, key: tuple[str, str], before: Body | None, after: Body | None) -> None:
        namespace, name = key
        related = {body["of"] for body in (before, after) if body is not None and body.get("of")}
        if kind is resources.CLUSTERS:
            self._cluster_changed(name, after)
        elif kind is resources.NODES:
            if before is None or after is None or _relevant_fields(before) != _relevant_fields(after):
                self._shared = None
                self._enqueue_members(name)
                self._enqueue_sharing(before, after)
                self.enqueue_labels()
        elif kind is resources.CONFIG_MAPS:
            self._config_changed(before, after)
            self._enqueue_all(related)
            for cluster in related:
                self._claim(cluster)
        elif kind is resources.LEASES:
            self._lease_changed(name, before, after, related)
        elif kind is resources.PODS:
            for node in related:
                self._agent_changed(node)
        elif kind is resources.REVISIONS:
            self._update_pods(list(self._pods))
        elif kind is resources.SERVICES:
            self._service_changed(f"{namespace}/{name}", before or {}, after or {}, related)
        elif kind is resources.NAMESPACES:
            if _labels(before) != _labels(after):
                self._enqueue_services()
                self._enqueue_all(b["of"] for (at, _), b in self._objects[resources.SERVICES].items() if at == name)
        else:
            self._secret_changed(namespace, name)

    def _lease_changed(self, name: str, before: Body | None, after: Body | None, nodes: Iterable[str]) -> None:
        if before is None or after is None or _set_by_operator(before) != _set_by_operator(after):
            self._enqueue_all(cluster for cluster in self._facts if names.witness_lease(cluster) == name)
        for node in nodes:
            state = self._leases.state(node)
            if after is not None and after["of"] == node:
                self._leases.observe(node, after["renew_time"])
            else:
                self._leases.forget(node)
            if self._leases.state(node) is not state:
                self._enqueue_reported(node)

    def _config_changed(self, before: Body | None, after: Body | None) -> None:
        if before is None or after is None or before["groups"] != after["groups"]:
            self._enqueue_services()
        if before is None or after is None or before["shared_ips"] != after["shared_ips"]:
            if self._policy_parameters() is not None:
                self._enqueue(POLICY)
            if self._external_ips:
                self._enqueue_all(filter(self._is_gateway, self._facts))

    def _service_changed(self, path: str, before: Body, after: Body, clusters: Iterable[str]) -> None:
        if before.get("service") != after.get("service"):
            self._enqueue_services()
            self._enqueue_all(clusters)
        previous = self._external_ips.pop(path, ())
        if addresses := after.get("external_ips", ()):
            self._external_ips[path] = addresses
        if addresses != previous:
            self._enqueue_all(name for ip in (*addresses, *previous) for name in self._claims.holders.get(ip, ()))
            self._enqueue_all(filter(self._is_gateway, self._facts))

    def _cluster_changed(self, name: str, body: Body | None) -> None:
        previous = self._uplink_ips.pop(name, set())
        if uplink_ips := set(node_addresses.of_uplinks(body or {})):
            self._uplink_ips[name] = uplink_ips
        self._enqueue_members_with(previous ^ uplink_ips)
        if body is None:
            self._facts.pop(name, None)
            self.enqueue_labels()
            if self._settings.protect_last_member:
                self._enqueue(ROLLOUT)
        else:
            meta = body["metadata"]
            revision = _Revision(meta.get("uid", ""), meta.get("generation", 0), "deletionTimestamp" in meta)
            facts = self._facts.get(name)
            changed = facts is None or facts.revision != revision
            if facts is None or changed:
                before = facts if facts and facts.revision.uid == revision.uid else None
                facts = self._facts[name] = _derive_facts(body, revision, before)
            _record_owners(facts, body)
            facts.witness.observe(body, datetime.datetime.now(datetime.UTC))
            self._enqueue(name)
            if not changed:
                return  # a status does not change claims
        self._claim(name)
        self._enqueue_services()

    def _agent_changed(self, node: str) -> None:
        pods = agent_pods.agents([(pod["half"], pod["absence"]) for pod in self._related(resources.PODS, node)])
        had_any = bool(self._agents)
        old, new = self._agents.pop(node, agent_pods.NO_POD), agent_pods.of_node(pods)
        if pods:
            self._agents[node] = new
        if had_any != bool(self._agents):
            self._shared = None
            self._enqueue_all(self._facts)
        elif new != old or not pods:
            self._shared = None
            self._enqueue_members(node)

    def _secret_changed(self, namespace: str, name: str) -> None:
        if namespace == self._settings.agent_namespace:
            self._enqueue_all(cluster for cluster in self._facts if names.key_secret(cluster) == name)
            if name == names.POLICY_PARAMETERS:
                self._enqueue(POLICY)
        if namespace == self._settings.operator_namespace:
            self._enqueue_all(cluster for cluster, facts in self._facts.items() if facts.secret == name)

    def _claim(self, name: str) -> None:
        """Update the claim of a cluster, and enqueue the clusters that share its addresses."""
        facts, body = self._facts.get(name), self._objects[resources.CLUSTERS].get(("", name))
        held = frozenset().union(*(child["held"] for child in self._related(resources.CONFIG_MAPS, name)))
        claim = None
        if facts is not None and body is not None:
            created = body["metadata"].get("creationTimestamp", "")
            claim = AddressRequest(name, created, facts.requested, held | facts.planned)
        elif held:  # deleted, but agents may hold its addresses until its ConfigMaps are gone
            children = sorted(child["metadata"]["name"] for child in self._related(resources.CONFIG_MAPS, name))
            claim = AddressRequest(name, "", frozenset(), held, orphans=tuple(children))
        changed = address_conflicts.held_addresses(self._claims.of(name)) ^ address_conflicts.held_addresses(claim)
        self._enqueue_all(self._claims.replace(name, claim))
        self._enqueue_members_with(changed)

    def _enqueue_members_with(self, addresses: set[str]) -> None:
        """Enqueue the clusters of each Node that has one of these addresses."""
        for (_, node), facts in self._objects[resources.NODES].items() if addresses else ():
            if not addresses.isdisjoint(_addresses_and_networks(facts)):
                self._enqueue_members(node)

    def _enqueue_services(self) -> None:
        if self._settings.services:
            self._enqueue(SERVICES)

    def _enqueue_members(self, node: str) -> None:
        self._enqueue_all(name for name, facts in self._facts.items() if node in facts.members)

    def _enqueue_reported(self, node: str) -> None:
        """Enqueue the clusters that have a status entry for this node, even if a rejected spec omits the node."""
        clusters = self._objects[resources.CLUSTERS].items()
        self._enqueue_all(name for (_, name), body in clusters if node in _reporters(body))

    def _enqueue_sharing(self, before: Body | None, after: Body | None) -> None:
        """Enqueue the clusters whose shared addresses overlap a changed Node's addresses or pod networks."""
        old, new = (node and (node["addresses"], node["networks"]) for node in (before, after))
        if old == new:
            return
        used_addresses = _used_addresses([node for node in (before, after) if node is not None], api="")
        for name, facts in list(self._facts.items()):
            spec = facts.rendering.spec
            shared_ips = (*(spec.shared_ips if spec else ()), *self._uplink_ips.get(name, ()))
            if any(used_addresses.owner(ip) or ip in used_addresses.plugins for ip in shared_ips):
                self._enqueue(name)

    def _enqueue_all(self, clusters: Iterable[str]) -> None:
        for name in list(clusters):
            if name in self._facts:
                self._enqueue(name)


def version(body: Body) -> Version:
    """Return the uid and resourceVersion of an object."""
    return body["metadata"].get("uid", ""), body["metadata"].get("resourceVersion", "")


def _reporters(cluster: Body) -> list[str]:
    return [entry["name"] for entry in (cluster.get("status") or {}).get("nodes") or ()]


def _key(body: Body) -> tuple[str, str]:
    return body["metadata"].get("namespace") or "", body["metadata"]["name"]


def _newer(body: Body, cached: Body) -> bool:
    """Return whether `body` may be newer than `cached`. The response to a write can overtake watch events."""
    return is_newer(version(body)[1], version(cached)[1])


def _trimmed(kind: ResourceKind, body: Body, settings: Settings) -> Body:
    """Reduce an object to the fields that the operator uses, to save memory. `of` is its cluster or Node, if any."""
    meta = {key: value for key, value in body["metadata"].items() if key != "managedFields"}
    if kind is resources.NODES:
        cordoned = bool((body.get("spec") or {}).get("unschedulable"))
        return {
            "metadata": meta,
            "ready": _readiness(body),
            "cordoned": cordoned,
            "addresses": node_addresses.of_node(body),
            "networks": node_addresses.pod_networks(body),
        }
    if kind is resources.PODS:
        node = (body.get("spec") or {}).get("nodeName") or ""
        return {
            "metadata": meta,
            "of": node or None,
            "absence": agent_pods.of_pod(body),
            "half": agent_pods.half(body),
            "conditions": pod_protection.conditions(body),
        }
    if kind is resources.CONFIG_MAPS:
        config = manifests.config_of(body)
        groups = (config.uid, config.generation, load_balancer.groups(config)) if config and settings.services else None
        cluster = (meta.get("labels") or {}).get(names.LABEL_CLUSTER)
        return {
            **body,
            "metadata": meta,
            "of": cluster,
            "node": config.node if config else "",
            "held": address_conflicts.held(config),
            "groups": groups,
            "shared_ips": {address.ip for group in config.groups for address in group.addresses} if config else set(),
            "gateway": config is not None and external_ips.is_gateway(config),
        }
    if kind is resources.LEASES:
        renewal = {"of": manifests.node_of_lease(body), "renew_time": (body.get("spec") or {}).get("renewTime")}
        return {**resources.LEASES.type_meta, "metadata": meta, **renewal}
    if kind is resources.SERVICES:
        identity = {key: meta[key] for key in ("namespace", "name", "uid", "resourceVersion") if key in meta}
        service = load_balancer.of_body(body) if settings.services else None
        return {
            "metadata": identity,
            "of": service.cluster if service is not None else None,
            "service": service,
            "external_ips": external_ips.of_service(body) if settings.report_external_ips else (),
        }
    return {**body, "metadata": meta}


def _shared(nodes: Mapping[tuple[str, str], Body], agents: Mapping[str, Absence | None], api: str) -> _NodeFacts:
    return _NodeFacts(
        addresses={
            name: tuple(
                entry.address
                for entry in facts["addresses"]
                # A link-local address is valid only with the name of an interface, which a Node does not have
                if entry.type == node_addresses.INTERNAL and not ipaddress.ip_address(entry.address).is_link_local
            )
            for (_, name), facts in nodes.items()
        },
        nodes=frozenset(name for _, name in nodes),
        node_uids={name: version(facts)[0] for (_, name), facts in nodes.items()},
        lost=frozenset(name for (_, name), facts in nodes.items() if facts["ready"] == "Unknown"),
        ready=frozenset(name for (_, name), facts in nodes.items() if facts["ready"] == "True"),
        cordoned=frozenset(name for (_, name), facts in nodes.items() if facts["cordoned"]),
        agents=dict(agents),
        used_addresses=_used_addresses(nodes.values(), api),
        owner_labels=frozenset(key for node in nodes.values() for key in owner_labels.of_node(node)),
    )


def _used_addresses(nodes: Iterable[Body], api: str) -> UsedAddresses:
    """Return the addresses of these Nodes, their pods and the API server. `api` is its ClusterIP."""
    addresses = {api: "the address of the API server"} if api else {}
    networks: dict[ipaddress.IPv4Network | ipaddress.IPv6Network, str] = {}
    plugins: dict[str, list[PluginUse]] = {}
    for facts in nodes:
        name = facts["metadata"]["name"]
        for kind, address in facts["addresses"]:
            if fix := node_addresses.PLUGIN_FIXES.get(kind):
                plugins.setdefault(address, []).append(PluginUse(f"the {kind} of {name}", fix))
            else:
                addresses.setdefault(address, f"the {kind} of {name}")
        networks |= {ipaddress.ip_network(text): name for text in facts["networks"]}
    return UsedAddresses(addresses, networks, plugins)


def _labels(body: Body | None) -> Mapping[str, str] | None:
    return None if body is None else body["metadata"].get("labels") or {}


def _addresses_and_networks(node: Body) -> set[str]:
    return {*(entry.address for entry in node["addresses"]), *node["networks"]}


def _relevant_fields(node: Body) -> tuple[object, ...]:
    """Return the facts about a Node that clusters depend on."""
    return (
        version(node)[0],
        node["ready"],
        node["cordoned"],
        node["addresses"],
        node["networks"],
        owner_labels.of_node(node),
    )


def _set_by_operator(lease: Body) -> tuple[object, ...]:
    """Return the metadata of a Lease that only the operator writes."""
    meta = lease["metadata"]
    return tuple(meta.get(key) for key in ("uid", "labels", "annotations", "ownerReferences"))


def _readiness(node: Body) -> str | None:
    """Return the status of the condition Ready. It is Unknown if the kubelet has stopped reporting."""
    conditions = (node.get("status") or {}).get("conditions") or ()
    return next((condition.get("status") for condition in conditions if condition.get("type") == "Ready"), None)


def _record_owners(facts: _ClusterFacts, body: Body) -> None:
    """Remember the previous owner of a group, because the status has only the current one."""
    for entry in (body.get("status") or {}).get("groups") or ():
        group, epoch = entry["name"], entry["epoch"]
        before = facts.owners.get(group)
        if before is None or epoch != before.epoch:
            # Each new owner adds 1 to the epoch. A larger step means that an intermediate owner was not recorded.
            previous = before.owner if before is not None and epoch == before.epoch + 1 else None
            facts.owners[group] = _Ownership(entry["owner"], epoch, previous)


def _derive_facts(body: Body, revision: _Revision, before: _ClusterFacts | None) -> _ClusterFacts:
    """Derive the facts of a cluster. Reservations and owner history are carried over from `before`."""
    rendering = Rendering(body)
    fresh = _ClusterFacts(
        revision=revision,
        members=frozenset(rendering.members),
        secret=_secret_name(body),
        requested=frozenset() if revision.deleting else rendering.requested,
        rendering=rendering,
    )
    if before is None:
        return fresh
    return dataclasses.replace(fresh, planned=before.planned, owners=before.owners, witness=before.witness)


def _secret_name(body: Body) -> str | None:
    """Return the name of the Secret that a VyosCluster refers to, even if its spec is invalid."""
    value: Any = body.get("spec")
    for key in ("preSharedSecret", "secretKeyRef", "name"):
        value = value.get(key) if isinstance(value, Mapping) else None
    return value if isinstance(value, str) else None
