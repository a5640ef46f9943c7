"""What the cluster controller watches, and which clusters each change affects. No API access.

Each watched resource has a table in the cache. When a row changes, the cache calls a `_..._changed` method with the row
before and after, or None if there is none. That method enqueues the affected clusters. A worker later calls `world`
for everything that the plan of one cluster needs.

A cluster's *claim* is the addresses that its spec requests, and those that its ConfigMaps hold. No two clusters may
hold an address on the same node, so a changed claim also enqueues the competing clusters.
"""

from __future__ import annotations

import collections
import datetime
import functools
import time
from collections.abc import Callable, Iterable, Mapping
from typing import NamedTuple

from vyos_api import names
from vyos_operator.controllers.cluster import manifests, nodes
from vyos_operator.controllers.cluster.history import ObservedHistory
from vyos_operator.controllers.cluster.nodes import AgentTemplate, NodeFacts, ObservedNode, ObservedPod, PodRejection
from vyos_operator.controllers.cluster.observed import Absence, World
from vyos_operator.controllers.cluster.spec import address_conflicts, node_addresses
from vyos_operator.controllers.cluster.spec.address_conflicts import AddressOnNode, AddressRequest, Claims
from vyos_operator.controllers.cluster.status import agent_pods
from vyos_operator.controllers.cluster.status.agent_leases import AgentLeases
from vyos_operator.kube import resources
from vyos_operator.kube.cache import Cache, ObjectKey
from vyos_operator.kube.resources import Body, ResourceWatch
from vyos_operator.settings import Settings


class _ConfigMap(NamedTuple):
    body: Body
    cluster: str | None
    node: str
    held: frozenset[AddressOnNode]

    @classmethod
    def parse(cls, body: Body) -> _ConfigMap:
        config = manifests.config_of(body)
        return cls(body, manifests.cluster_of(body), config.node if config else "", address_conflicts.held(config))


class ClusterWatches:
    """The VyosClusters, and all objects that their plans depend on."""

    def __init__(self, settings: Settings, cache: Cache, enqueue: Callable[[str], None]) -> None:
        self._settings = settings
        self._enqueue = enqueue
        self.histories: dict[str, ObservedHistory] = {}
        self.agent_leases = AgentLeases()
        self._claims = Claims()
        self._uplink_ips: dict[str, set[str]] = {}
        """The uplink addresses that the provider has assigned, by cluster."""
        self._agents: dict[str, Absence | None] = {}
        """For each Node with an agent pod, why that agent does not run or cannot report; None if it can."""
        self._pod_admitted_at = ""
        """The creationTimestamp of the DaemonSet's newest pod, even if that has been deleted since."""
        self._node_facts: NodeFacts | None = None
        """None after a Node has changed."""

        of_agents = functools.partial(ResourceWatch, namespace=settings.agent_namespace)
        self.clusters = cache.table(ResourceWatch(resources.CLUSTERS), _whole, self._cluster_changed)
        self._nodes = cache.table(ResourceWatch(resources.NODES), ObservedNode.parse, self._node_changed)
        self._config_maps = cache.table(
            of_agents(resources.CONFIG_MAPS), _ConfigMap.parse, self._config_map_changed, index=lambda row: row.cluster
        )
        self._key_secrets = cache.table(of_agents(resources.SECRETS), _whole, self._key_secret_changed)
        self._leases = cache.table(of_agents(resources.LEASES), _whole, self._lease_changed)
        self._pods = cache.table(
            of_agents(resources.PODS), ObservedPod.parse, self._pod_changed, index=lambda pod: pod.node
        )
        self._secrets = cache.table(
            ResourceWatch(resources.SECRETS, settings.operator_namespace), _whole, self._secret_changed
        )
        self._pod_rejections: Mapping[ObjectKey, PodRejection] = {}
        self._templates: Mapping[ObjectKey, AgentTemplate] = {}
        self._labels: Mapping[ObjectKey, frozenset[str]] = {}
        if settings.agent_daemon_set:
            parse = functools.partial(PodRejection.parse, daemon_set=settings.agent_daemon_set)
            self._pod_rejections = cache.table(of_agents(resources.POD_REJECTIONS), parse, self._enqueue_podless).rows
            template = functools.partial(AgentTemplate.parse, daemon_set=settings.agent_daemon_set)
            self._templates = cache.table(of_agents(resources.REVISIONS), template, self._enqueue_podless).rows
            self._labels = cache.table(ResourceWatch(resources.NODES), nodes.labels_of, self._enqueue_podless).rows

    @property
    def node_facts(self) -> NodeFacts:
        """The state of all Nodes."""
        if self._node_facts is None:
            self._node_facts = nodes.facts(self._nodes.rows.values(), self._settings.api_address)
        return self._node_facts

    def world(self, name: str, now: datetime.datetime) -> World | None:
        """Return everything that these watches show about a cluster; None if it does not exist."""
        body = self.clusters.get(name)
        claim = self._claims.of(name)
        if body is None or claim is None:
            return None
        settings = self._settings
        history = self.histories[name]
        facts = self.node_facts
        reported_ips = (ip for member in history.rendering.members for ip in facts.addresses.get(member, ()))
        all_holders = collections.ChainMap(self._claims.holders, self._uplink_holders(name))
        holders = sorted({holder for ip in reported_ips for holder in all_holders.get(ip, ())})
        since_s = history.contradicted_since_s
        return World(
            now=now,
            operator_namespace=settings.operator_namespace,
            agent_namespace=settings.agent_namespace,
            instance=settings.instance,
            cluster=body,
            nodes=facts.nodes,
            lost=facts.lost,
            cordoned=facts.cordoned,
            secret=self._secrets.get(history.secret) if history.secret else None,
            config_maps=self._config_maps_of([name]),
            key_secret=self._key_secrets.get(names.key_secret(name)),
            created=claim.created,
            held=claim.held,
            other_claims=self._claims.competing(name),
            addresses=facts.addresses,
            holders=all_holders,
            holders_config_maps=self._config_maps_of(holders),
            agents=self._agents,
            pod_rejection=nodes.latest_rejection(self._pod_rejections.values(), self._pod_admitted_at, now),
            missing_labels={node: self._missing_labels(node) for node in history.rendering.members},
            leases={node: state for node in history.reporters if (state := self.agent_leases.state(node))},
            suspected=frozenset(history.suspected),
            node_uids=facts.node_uids,
            contradicted_s=0.0 if since_s is None else time.monotonic() - since_s,
            witness=self._leases.get(names.witness_lease(name)),
            witness_changes=tuple(history.witness.latest.values()),
            previous_owners=history.previous_owners,
            were_down=history.down,
            used_addresses=facts.used_addresses,
            rendering=history.rendering,
        )

    def reserve_addresses(self, name: str, places: frozenset[AddressOnNode]) -> None:
        """Reserve addresses for a cluster before its ConfigMaps are written, so that no other cluster gets them."""
        history = self.histories.get(name)
        if history is not None and history.reserved != places:
            history.reserved = places
            self._claim(name)

    def expire_leases(self) -> None:
        """Enqueue the clusters of each agent whose Lease has just expired."""
        for node in self.agent_leases.expire():
            self._enqueue_reported_by(node)

    def enqueue(self, clusters: Iterable[str]) -> None:
        """Enqueue those of these clusters that exist."""
        for name in list(clusters):
            if name in self.histories:
                self._enqueue(name)

    def enqueue_configured_on(self, node: str) -> None:
        """Enqueue the clusters that have a ConfigMap for this node."""
        self.enqueue(row.cluster or "" for row in self._config_maps.rows.values() if row.node == node)

    def enqueue_holders(self, addresses: Iterable[str]) -> None:
        """Enqueue the clusters that hold one of these shared addresses."""
        self.enqueue(name for address in addresses for name in self._claims.holders.get(address, ()))

    def _missing_labels(self, node: str) -> list[str]:
        if not self._templates:
            return []
        newest = max(self._templates.values())
        return sorted(newest.node_selector.difference(self._labels.get(ObjectKey("", node), ())))

    def _config_maps_of(self, clusters: Iterable[str]) -> tuple[Body, ...]:
        return tuple(row.body for name in clusters for row in self._config_maps.of(name))

    def _uplink_holders(self, name: str) -> dict[str, set[str]]:
        """Map uplink addresses to their cluster, for all clusters that share a member with cluster `name`.

        Agents report these addresses, and must not be able to remove the heartbeat targets of unrelated clusters.
        """
        members = set(self.histories[name].rendering.members)
        related = (other for other in self._uplink_ips if members.intersection(self.histories[other].rendering.members))
        return {ip: {other} for other in sorted(related) for ip in self._uplink_ips[other]}

    # -- changes

    def _cluster_changed(self, key: ObjectKey, before: Body | None, after: Body | None) -> None:
        name = key.name
        previous_ips = self._uplink_ips.pop(name, set())
        if uplink_ips := set(node_addresses.of_uplinks(after or {})):
            self._uplink_ips[name] = uplink_ips
        if after is None:
            del self.histories[name]
        else:
            if name not in self.histories or self.histories[name].uid != after["metadata"].get("uid", ""):
                self.histories[name] = ObservedHistory(after)
            self.histories[name].update(after, datetime.datetime.now(datetime.UTC))
            self._enqueue(name)
        self._enqueue_on_nodes_with(previous_ips ^ uplink_ips)
        if _spec_version(before) != _spec_version(after):
            self._claim(name)

    def _node_changed(self, key: ObjectKey, before: ObservedNode | None, after: ObservedNode | None) -> None:
        self._node_facts = None
        self._enqueue_with_member(key.name)
        if before and after and (before.addresses, before.pod_networks) == (after.addresses, after.pod_networks):
            return

        # The Node's previous or new addresses may conflict with those of any cluster.
        used = nodes.used_addresses(node for node in (before, after) if node is not None)
        for name, history in self.histories.items():
            spec = history.rendering.spec
            shared_ips = (*(spec.shared_ips if spec else ()), *self._uplink_ips.get(name, ()))
            if any(used.owner(ip) or ip in used.plugins for ip in shared_ips):
                self._enqueue(name)

    def _config_map_changed(self, key: ObjectKey, before: _ConfigMap | None, after: _ConfigMap | None) -> None:
        clusters = {row.cluster for row in (before, after) if row is not None and row.cluster}
        self.enqueue(clusters)
        for name in clusters:
            self._claim(name)

    def _key_secret_changed(self, key: ObjectKey, *_: Body | None) -> None:
        self.enqueue(cluster for cluster in self.histories if names.key_secret(cluster) == key.name)

    def _secret_changed(self, key: ObjectKey, *_: Body | None) -> None:
        self.enqueue(cluster for cluster, history in self.histories.items() if history.secret == key.name)

    def _lease_changed(self, key: ObjectKey, before: Body | None, after: Body | None) -> None:
        if _set_by_operator(before) != _set_by_operator(after):
            self.enqueue(cluster for cluster in self.histories if names.witness_lease(cluster) == key.name)

        # Agents renew their Leases all the time, so only a change of state enqueues a cluster.
        agent_nodes = {manifests.node_of_lease(body) for body in (before, after) if body is not None}
        for node in filter(None, agent_nodes):
            state = self.agent_leases.state(node)
            if after is not None and manifests.node_of_lease(after) == node:
                self.agent_leases.observe(node, _renew_time(after))
                if before is not None and _renew_time(before) != _renew_time(after):
                    self._clear_suspicion(node)
            else:
                self.agent_leases.forget(node)
            if self.agent_leases.state(node) is not state:
                self._enqueue_reported_by(node)

    def _clear_suspicion(self, node: str) -> None:
        """Note that an agent has renewed its Lease, so that its daemon outlived all earlier reports of its death."""
        for name, history in self.histories.items():
            if node in history.suspected:
                history.suspected.remove(node)
                self._enqueue(name)

    def _pod_changed(self, key: ObjectKey, before: ObservedPod | None, after: ObservedPod | None) -> None:
        if after is not None and after.sole_container is None:
            self._pod_admitted_at = max(self._pod_admitted_at, after.created)
        had_any = bool(self._agents)
        previous = self._agents
        self._agents = dict(previous)  # a copy, because a World must not change
        for node in {pod.node for pod in (before, after) if pod is not None}:
            self._agents.pop(node, None)
            if agents := agent_pods.agents([(pod.sole_container, pod.absence) for pod in self._pods.of(node)]):
                self._agents[node] = agent_pods.of_node(agents)
            if previous.get(node, agent_pods.NO_POD) != self._agents.get(node, agent_pods.NO_POD):
                self._enqueue_with_member(node)

        if had_any != bool(self._agents):  # the message about a missing pod says whether any Node has one
            self.enqueue(self.histories)
        elif before is None and self._pod_rejections:  # a new pod may show that the rejections have ended
            self._enqueue_podless(key)

    def _enqueue_podless(self, key: ObjectKey, *_: object) -> None:
        """Enqueue the clusters that have a member without an agent pod."""
        with_pod = set(self._agents)
        self.enqueue(name for name, history in self.histories.items() if set(history.rendering.members) - with_pod)

    def _claim(self, name: str) -> None:
        """Update the claim of a cluster, and enqueue the clusters that share its addresses."""
        body = self.clusters.get(name)
        config_maps = self._config_maps.of(name)
        held = frozenset().union(*(row.held for row in config_maps))
        claim = None
        if body is not None:
            history = self.histories[name]
            created = body["metadata"].get("creationTimestamp", "")
            claim = AddressRequest(name, created, history.requested, held | history.reserved)
        elif held:  # deleted, but agents may hold its addresses until its ConfigMaps are gone
            orphans = tuple(sorted(row.body["metadata"]["name"] for row in config_maps))
            claim = AddressRequest(name, "", frozenset(), held, orphans=orphans)
        changed = address_conflicts.held_addresses(self._claims.of(name)) ^ address_conflicts.held_addresses(claim)
        competitors = self._claims.replace(name, claim)
        self.enqueue(competitors)
        self._enqueue_on_nodes_with(changed)

    def _enqueue_on_nodes_with(self, addresses: set[str]) -> None:
        """Enqueue the clusters of each Node that has one of these addresses."""
        if not addresses:
            return
        for node in self._nodes.rows.values():
            if any(entry.address in addresses for entry in node.addresses):
                self._enqueue_with_member(node.name)

    def _enqueue_with_member(self, node: str) -> None:
        self.enqueue(name for name, history in self.histories.items() if node in history.rendering.members)
        self.enqueue_configured_on(node)  # a rejected spec may omit it

    def _enqueue_reported_by(self, node: str) -> None:
        self.enqueue(name for name, history in self.histories.items() if node in history.reporters)


def _whole(body: Body) -> Body:
    return body


def _renew_time(lease: Body) -> str | None:
    renew_time: str | None = (lease.get("spec") or {}).get("renewTime")
    return renew_time


def _spec_version(cluster: Body | None) -> object:
    """Return what changes with a VyosCluster's spec or its deletion, but not with its status."""
    return cluster and [cluster["metadata"].get(key) for key in ("uid", "generation", "deletionTimestamp")]


def _set_by_operator(lease: Body | None) -> object:
    """Return the metadata of a Lease that only the operator writes."""
    return lease and [lease["metadata"].get(key) for key in ("uid", "labels", "annotations", "ownerReferences")]
