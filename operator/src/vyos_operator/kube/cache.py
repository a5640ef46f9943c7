"""A cache of the watched objects, which marks the clusters that each change affects. No API access.

kopf's own indexes never drop an object that was deleted while a watch was disconnected. Here, `watch_audit` removes it.
"""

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
"""The name under which all Services are marked together. No cluster can have it, because of the upper-case letter."""
POLICY = "Policy"
"""The same for the parameters of the admission policy for externalIPs."""
ROLLOUT = "Rollout"
"""The same for the protection of the agents' pods."""
LABELS = "Labels"
"""The same for the owner labels of all Nodes."""
Version = tuple[str, str]
"""An object's uid and resourceVersion."""


class _Ownership(NamedTuple):
    """The owner of a group according to the status, and the previous one if it is known."""

    owner: str
    epoch: int
    former: str | None


class _Revision(NamedTuple):
    """What the facts that are derived from a VyosCluster depend on."""

    uid: str
    generation: int
    deleting: bool


@dataclasses.dataclass(slots=True)
class _Known:
    """Facts derived from a VyosCluster, and the owners of its groups."""

    revision: _Revision
    members: frozenset[str]
    secret: str | None
    requested: frozenset[AddressOnNode]
    rendering: Rendering
    planned: frozenset[AddressOnNode] = frozenset()
    protected: Mapping[str, Protection] | None = None
    """None until the cluster has been planned."""
    owner_labels: Mapping[str, str] | None = None
    """`Plan.owner_labels`; None until the cluster has been planned."""
    owners: dict[str, _Ownership] = dataclasses.field(default_factory=dict)
    witness: WitnessChanges = dataclasses.field(default_factory=WitnessChanges)
    contradicted_since_s: float | None = None
    """By `time.monotonic`."""


@dataclasses.dataclass(frozen=True, slots=True)
class _Shared:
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
    """Objects by kind, namespace and name. Calls `mark` with the name of each cluster that a change affects."""

    def __init__(self, settings: Settings, mark: Callable[[str], None]) -> None:
        self._settings = settings
        self._mark = mark
        self._objects: dict[ResourceKind, dict[tuple[str, str], Body]] = {kind: {} for kind in resources.WATCHED}
        self._of: dict[tuple[ResourceKind, str], dict[tuple[str, str], Body]] = {}
        """The ConfigMaps and Services of each cluster, and the pods on each Node."""
        self._known: dict[str, _Known] = {}
        self._agents: dict[str, Absence | None] = {}
        self._pods: dict[str, ObservedAgent] = {}
        """By Node."""
        self._external_ips: dict[str, tuple[str, ...]] = {}
        """Of each Service (NAMESPACE/NAME) that has any."""
        self._uplink_ips: dict[str, set[str]] = {}
        """The addresses from the provider, of each cluster that has any."""
        self._claims = Claims()
        self._leases = AgentLeases()
        self._shared: _Shared | None = None

    def put(self, kind: ResourceKind, body: Body) -> None:
        """Store an object from a watch or from the answer to a write, unless it is older than the known one."""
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
        every = watch.kind.namespaced and watch.namespace is None
        found = self._objects[watch.kind].items()
        return {
            watch.name(where, name): version(body)
            for (where, name), body in found
            if every or where == (watch.namespace or "")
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

    def plan_to_hold(self, name: str, places: frozenset[AddressOnNode]) -> None:
        """Reserve addresses for a cluster before its ConfigMaps are written, so that no other cluster gets them."""
        known = self._known.get(name)
        if known is not None and known.planned != places:
            known.planned = places
            self._claim(name)

    def plan_to_protect(self, name: str, pods: Mapping[str, Protection]) -> None:
        """Record which pods a cluster needs. They are protected for all clusters together, which may share them."""
        if self._known[name].protected != pods:
            self._known[name].protected = pods
            self._mark(ROLLOUT)

    def protection_plan(self, now: datetime.datetime) -> pod_protection.ProtectionPlan:
        """Plan the conditions of the agents' pods."""
        pods = {name: pod for (_, name), pod in self._objects[resources.PODS].items()}
        return pod_protection.plan([known.protected for known in self._known.values()], pods, self._pods.values(), now)

    def plan_to_label(self, name: str, labels: Mapping[str, str] | None) -> None:
        """Record `Plan.owner_labels`. They are written separately, so that a failure does not delay the cluster."""
        if self._known[name].owner_labels != labels:
            self._known[name].owner_labels = labels
            self.mark_labels()

    def mark_labels(self) -> None:
        """Mark the owner labels, if the operator may write them."""
        if self._settings.owner_labels:
            self._mark(LABELS)

    def label_changes(self) -> dict[str, dict[str, str | None]]:
        """Plan the next patches of the owner labels, by Node."""
        decisions = {name: known.owner_labels for name, known in self._known.items()}
        return owner_labels.changes(decisions, self._objects[resources.NODES].values())

    def forget_plans(self) -> None:
        """Undo the `plan_to_*` methods, because another operator may have changed the plans since."""
        for name in list(self._known):
            self.plan_to_hold(name, frozenset())
            self._known[name].protected = None
            self._known[name].owner_labels = None
            self.record_contradiction(name, contradicted=False)

    def record_contradiction(self, name: str, *, contradicted: bool) -> None:
        """Record `Plan.contradicted` of the latest plan for a cluster."""
        known = self._known[name]
        known.contradicted_since_s = (known.contradicted_since_s or time.monotonic()) if contradicted else None

    def extend_leases(self) -> None:
        """Give all agents time to renew their Lease, because this process may have missed renewals."""
        self._leases.extend()

    def expire_leases(self) -> None:
        """Mark the clusters of each agent whose Lease has just expired."""
        for node in self._leases.expire():
            self._mark_reported(node)

    def world(self, name: str, now: datetime.datetime) -> World | None:
        """Return everything that affects a cluster; None if it does not exist."""
        body = self._objects[resources.CLUSTERS].get(("", name))
        claim = self._claims.of(name)
        if body is None or claim is None:
            return None
        settings, secrets = self._settings, self._objects[resources.SECRETS]
        reference = self._known[name].secret
        shared = self._shared = self._shared or _shared(
            self._objects[resources.NODES], self._agents, settings.api_address
        )
        reported = (ip for member in self._known[name].members for ip in shared.addresses.get(member, ()))
        all_holders = collections.ChainMap(self._claims.holders, self._uplink_holders(name))
        holders = sorted({holder for ip in reported for holder in all_holders.get(ip, ())})
        since_s = self._known[name].contradicted_since_s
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
            config_maps=tuple(self._belonging(resources.CONFIG_MAPS, name)),
            key_secret=secrets.get((settings.agent_namespace, names.key_secret(name))),
            created=claim.created,
            held=claim.held,
            other_claims=self._claims.competing(name),
            addresses=shared.addresses,
            holders=all_holders,
            holders_config_maps=tuple(
                config_map for holder in holders for config_map in self._belonging(resources.CONFIG_MAPS, holder)
            ),
            agents=shared.agents,
            leases={node: state for node in _reporters(body) if (state := self._leases.state(node))},
            node_uids=shared.node_uids,
            contradicted_s=0.0 if since_s is None else time.monotonic() - since_s,
            pods=self._pods_of(name) if settings.protect_last_member else {},
            witness=self._objects[resources.LEASES].get((settings.agent_namespace, names.witness_lease(name))),
            witness_changes=tuple(self._known[name].witness.latest.values()),
            former={group: found.former for group, found in self._known[name].owners.items() if found.former},
            used_addresses=shared.used_addresses,
            local_services=load_balancer.local_services(self._assignments(name)),
            favored=self._favored(name, shared.ready),
            foreign_external_ips=self._foreign_external_ips(name),
            may_label_nodes=settings.owner_labels,
            owner_labels=shared.owner_labels,
            rendering=self._known[name].rendering,
        )

    def _uplink_holders(self, name: str) -> dict[str, set[str]]:
        """Return the cluster of each address from a provider, if it has a member in common with this one.

        Agents report these addresses, and must not be able to remove the heartbeat targets of unrelated clusters.
        """
        related = (
            other for other in sorted(self._uplink_ips) if self._known[other].members & self._known[name].members
        )
        return {ip: {other} for other in related for ip in self._uplink_ips[other]}

    def _pods_of(self, name: str) -> dict[str, ObservedAgent]:
        """Return the pods of the members in the spec, and of those that still run after a refused edit."""
        configured = (body["node"] for body in self._belonging(resources.CONFIG_MAPS, name))
        return {
            node: self._pods[node] for node in sorted({*self._known[name].members, *configured}) if node in self._pods
        }

    def policy_plan(self) -> Plan:
        """Plan the parameters of the admission policy for externalIPs."""
        return external_ips.plan(self._policy_parameters(), self._shared_ips())

    def _policy_parameters(self) -> Body | None:
        return self._objects[resources.SECRETS].get((self._settings.agent_namespace, names.POLICY_PARAMETERS))

    def _shared_ips(self) -> set[str]:
        """Return the addresses in the members' configurations, which excludes those of a rejected spec."""
        return {ip for body in self._objects[resources.CONFIG_MAPS].values() for ip in body["shared_ips"]}

    def _is_gateway(self, name: str) -> bool:
        return any(body["gateway"] for body in self._belonging(resources.CONFIG_MAPS, name))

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
        wanted = {service.cluster for service in services} & self._known.keys()
        return services, {name: self._groups(name) for name in wanted}

    def _assignments(self, name: str) -> Iterable[load_balancer.Assignment]:
        mine = self._labeled(self._belonging(resources.SERVICES, name))
        return load_balancer.assign(mine, {name: self._groups(name)}) if mine else ()

    def _favored(self, name: str, ready: frozenset[str]) -> dict[str, tuple[str, ...]]:
        """Return the Ready members of each group that has a Service, and a member that is not Ready."""
        spec = self._known[name].rendering.spec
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
        """Return the Services of this load balancer with the labels of their namespaces, as soon as these are known."""
        found = (body["service"] for body in bodies if body["service"] is not None)
        pairs = ((each, _labels(self._objects[resources.NAMESPACES].get(("", each.namespace)))) for each in found)
        return [dataclasses.replace(each, namespace_labels=labels) for each, labels in pairs if labels is not None]

    def _groups(self, name: str) -> load_balancer.Groups | None:
        """Return the groups in the newest configuration of a cluster's members; None if there is none."""
        uid = self._known[name].revision.uid
        found = [body["groups"] for body in self._belonging(resources.CONFIG_MAPS, name) if body["groups"]]
        mine = [(generation, groups) for of, generation, groups in found if of == uid]
        return max(mine, key=lambda each: each[0])[1] if mine else None

    def _replace(self, kind: ResourceKind, key: tuple[str, str], before: Body | None, after: Body | None) -> None:
        """Replace, add or remove an object, and mark the clusters that this affects."""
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
            if node and (pod := pod_protection.of_node(node, self._belonging(resources.PODS, name), revisions)):
                self._pods[name] = pod
            if self._settings.protect_last_member and self._pods.get(name) != before:
                self._mark_all(
                    body["of"] for body in self._objects[resources.CONFIG_MAPS].values() if body["node"] == name
                )
                self._mark(ROLLOUT)

    def _belonging(self, kind: ResourceKind, name: str) -> Iterable[Body]:
        """Return the ConfigMaps or Services of a cluster, or the pods on a Node."""
        return self._of.get((kind, name), {}).values()

    def _changed(self, kind: ResourceKind, key: tuple[str, str], before: Body | None, after: Body | None) -> None:
        namespace, name = key
        related = {body["of"] for body in (before, after) if body is not None and body.get("of")}
        if kind is resources.CLUSTERS:
            self._cluster_changed(name, after)
        elif kind is resources.NODES:
            if before is None or after is None or _facts(before) != _facts(after):
                self._shared = None
                self._mark_members(name)
                self._mark_sharing(before, after)
                self.mark_labels()
        elif kind is resources.CONFIG_MAPS:
            self._config_changed(before, after)
            self._mark_all(related)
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
                self._mark_services()
                self._mark_all(b["of"] for (at, _), b in self._objects[resources.SERVICES].items() if at == name)
        else:
            self._secret_changed(namespace, name)

    def _lease_changed(self, name: str, before: Body | None, after: Body | None, nodes: Iterable[str]) -> None:
        if before is None or after is None or _set_by_operator(before) != _set_by_operator(after):
            self._mark_all(known for known in self._known if names.witness_lease(known) == name)
        for node in nodes:
            state = self._leases.state(node)
            if after is not None and after["of"] == node:
                self._leases.observe(node, after["renew_time"])
            else:
                self._leases.forget(node)
            if self._leases.state(node) is not state:
                self._mark_reported(node)

    def _config_changed(self, before: Body | None, after: Body | None) -> None:
        if before is None or after is None or before["groups"] != after["groups"]:
            self._mark_services()
        if before is None or after is None or before["shared_ips"] != after["shared_ips"]:
            if self._policy_parameters() is not None:
                self._mark(POLICY)
            if self._external_ips:
                self._mark_all(filter(self._is_gateway, self._known))

    def _service_changed(self, path: str, before: Body, after: Body, clusters: Iterable[str]) -> None:
        if before.get("service") != after.get("service"):
            self._mark_services()
            self._mark_all(clusters)
        previous = self._external_ips.pop(path, ())
        if addresses := after.get("external_ips", ()):
            self._external_ips[path] = addresses
        if addresses != previous:
            self._mark_all(name for ip in (*addresses, *previous) for name in self._claims.holders.get(ip, ()))
            self._mark_all(filter(self._is_gateway, self._known))

    def _cluster_changed(self, name: str, body: Body | None) -> None:
        previous = self._uplink_ips.pop(name, set())
        if uplink_ips := set(node_addresses.of_uplinks(body or {})):
            self._uplink_ips[name] = uplink_ips
        self._mark_members_with(previous ^ uplink_ips)
        if body is None:
            self._known.pop(name, None)
            self.mark_labels()
            if self._settings.protect_last_member:
                self._mark(ROLLOUT)
        else:
            meta = body["metadata"]
            revision = _Revision(meta.get("uid", ""), meta.get("generation", 0), "deletionTimestamp" in meta)
            known = self._known.get(name)
            changed = known is None or known.revision != revision
            if known is None or changed:
                before = known if known and known.revision.uid == revision.uid else None
                known = self._known[name] = _remember(body, revision, before)
            _record_owners(known, body)
            known.witness.observe(body, datetime.datetime.now(datetime.UTC))
            self._mark(name)
            if not changed:
                return  # a status does not change claims
        self._claim(name)
        self._mark_services()

    def _agent_changed(self, node: str) -> None:
        pods = agent_pods.agents([(pod["half"], pod["absence"]) for pod in self._belonging(resources.PODS, node)])
        had_any = bool(self._agents)
        old, new = self._agents.pop(node, agent_pods.NO_POD), agent_pods.of_node(pods)
        if pods:
            self._agents[node] = new
        if had_any != bool(self._agents):
            self._shared = None
            self._mark_all(self._known)
        elif new != old or not pods:
            self._shared = None
            self._mark_members(node)

    def _secret_changed(self, namespace: str, name: str) -> None:
        if namespace == self._settings.agent_namespace:
            self._mark_all(n for n in self._known if names.key_secret(n) == name)
            if name == names.POLICY_PARAMETERS:
                self._mark(POLICY)
        if namespace == self._settings.operator_namespace:
            self._mark_all(n for n, known in self._known.items() if known.secret == name)

    def _claim(self, name: str) -> None:
        """Update the claim of a cluster, and mark the clusters that share its addresses."""
        known, body = self._known.get(name), self._objects[resources.CLUSTERS].get(("", name))
        held = frozenset().union(*(child["held"] for child in self._belonging(resources.CONFIG_MAPS, name)))
        claim = None
        if known is not None and body is not None:
            created = body["metadata"].get("creationTimestamp", "")
            claim = AddressRequest(name, created, known.requested, held | known.planned)
        elif held:  # deleted, but agents may hold its addresses until its ConfigMaps are gone
            children = sorted(child["metadata"]["name"] for child in self._belonging(resources.CONFIG_MAPS, name))
            claim = AddressRequest(name, "", frozenset(), held, orphans=tuple(children))
        changed = address_conflicts.held_addresses(self._claims.of(name)) ^ address_conflicts.held_addresses(claim)
        self._mark_all(self._claims.replace(name, claim))
        self._mark_members_with(changed)

    def _mark_members_with(self, addresses: set[str]) -> None:
        """Mark the clusters of each Node that has one of these addresses."""
        for (_, node), facts in self._objects[resources.NODES].items() if addresses else ():
            if not addresses.isdisjoint(_owned(facts)):
                self._mark_members(node)

    def _mark_services(self) -> None:
        if self._settings.services:
            self._mark(SERVICES)

    def _mark_members(self, node: str) -> None:
        self._mark_all(name for name, known in self._known.items() if node in known.members)

    def _mark_reported(self, node: str) -> None:
        """Mark the clusters with a status entry of this node. A rejected spec may not name it."""
        clusters = self._objects[resources.CLUSTERS].items()
        self._mark_all(name for (_, name), body in clusters if node in _reporters(body))

    def _mark_sharing(self, before: Body | None, after: Body | None) -> None:
        """Mark the clusters that ask for an address that a Node has gained or lost, or that is in its pod network."""
        old, new = (node and (node["addresses"], node["networks"]) for node in (before, after))
        if old == new:
            return
        used_addresses = _used_addresses([node for node in (before, after) if node is not None], api="")
        for name, known in list(self._known.items()):
            spec = known.rendering.spec
            shared_ips = (*(spec.shared_ips if spec else ()), *self._uplink_ips.get(name, ()))
            if any(used_addresses.owner(ip) or ip in used_addresses.plugins for ip in shared_ips):
                self._mark(name)

    def _mark_all(self, found: Iterable[str]) -> None:
        for name in list(found):
            if name in self._known:
                self._mark(name)


def version(body: Body) -> Version:
    """Return the uid and resourceVersion of an object."""
    return body["metadata"].get("uid", ""), body["metadata"].get("resourceVersion", "")


def _reporters(cluster: Body) -> list[str]:
    return [entry["name"] for entry in (cluster.get("status") or {}).get("nodes") or ()]


def _key(body: Body) -> tuple[str, str]:
    return body["metadata"].get("namespace") or "", body["metadata"]["name"]


def _newer(body: Body, known: Body) -> bool:
    """Return whether `body` may be newer than `known`; answers to writes can arrive before the watch shows them."""
    return is_newer(version(body)[1], version(known)[1])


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
        few = {key: meta[key] for key in ("namespace", "name", "uid", "resourceVersion") if key in meta}
        service = load_balancer.of_body(body) if settings.services else None
        return {
            "metadata": few,
            "of": service.cluster if service is not None else None,
            "service": service,
            "external_ips": external_ips.of_service(body) if settings.report_external_ips else (),
        }
    return {**body, "metadata": meta}


def _shared(nodes: Mapping[tuple[str, str], Body], agents: Mapping[str, Absence | None], api: str) -> _Shared:
    return _Shared(
        addresses={
            name: tuple(
                a.address
                for a in facts["addresses"]
                # A link-local address is valid only with the name of an interface, which a Node does not have
                if a.type == node_addresses.INTERNAL and not ipaddress.ip_address(a.address).is_link_local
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
    """Return the addresses of these Nodes, their pods and the API server. `api`: its ClusterIP."""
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


def _owned(node: Body) -> set[str]:
    return {*(found.address for found in node["addresses"]), *node["networks"]}


def _facts(node: Body) -> tuple[object, ...]:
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
    """Return what agents do not change in a Lease."""
    meta = lease["metadata"]
    return tuple(meta.get(key) for key in ("uid", "labels", "annotations", "ownerReferences"))


def _readiness(node: Body) -> str | None:
    """Return the status of the condition Ready. It is Unknown if the kubelet has stopped reporting."""
    conditions = (node.get("status") or {}).get("conditions") or ()
    return next((c.get("status") for c in conditions if c.get("type") == "Ready"), None)


def _record_owners(known: _Known, body: Body) -> None:
    """Remember the previous owner of a group, because the status has only the current one."""
    for entry in (body.get("status") or {}).get("groups") or ():
        group, epoch = entry["name"], entry["epoch"]
        before = known.owners.get(group)
        if before is None or epoch != before.epoch:
            # Each new owner adds 1. If the epoch rose by more, a member in between could not write its entry.
            former = before.owner if before is not None and epoch == before.epoch + 1 else None
            known.owners[group] = _Ownership(entry["owner"], epoch, former)


def _remember(body: Body, revision: _Revision, before: _Known | None) -> _Known:
    """Derive the facts of a cluster. `before`: those of its previous generation, whose history is kept."""
    rendering = Rendering(body)
    fresh = _Known(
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
