"""The input and the result of planning: `World` is the observed state around a cluster, `Plan` the necessary changes.

Objects are unparsed JSON from the API server, because errors in them affect the plan.
"""

from __future__ import annotations

import dataclasses
import datetime
import math
from collections.abc import Collection, Mapping

from vyos_api.condition_reasons import AcceptedReason
from vyos_operator.controllers.cluster import manifests
from vyos_operator.controllers.cluster.spec.address_conflicts import AddressOnNode, AddressRequest
from vyos_operator.controllers.cluster.spec.node_addresses import UsedAddresses
from vyos_operator.controllers.cluster.spec.render_cache import Rendering
from vyos_operator.controllers.cluster.spec.service_checks import LocalServices
from vyos_operator.controllers.cluster.status.agent_leases import LeaseState
from vyos_operator.controllers.cluster.status.witness_changes import WitnessChange
from vyos_operator.kube.resources import CLUSTERS, Body, Ref


@dataclasses.dataclass(frozen=True, slots=True)
class Absence:
    """Why, according to Kubernetes, a member's agent does not run or cannot report (see `agent_pods`)."""

    why: str
    """The cause, worded to follow the member's name, such as "has no agent pod"."""
    fix: str
    dead: bool
    """Whether the agent cannot be running. If False, its peers may still receive its heartbeats."""

    def sentence(self, member: str) -> str:
        """Return the cause and the fix as a sentence about the member."""
        return f"{member} {self.why}: {self.fix}."


@dataclasses.dataclass(frozen=True, slots=True)
class World:
    """A cluster and everything that affects it."""

    now: datetime.datetime
    operator_namespace: str
    agent_namespace: str
    instance: str
    """The name of the operator's pod, for Events."""
    cluster: Body
    nodes: frozenset[str]
    """The names of all Nodes."""
    lost: frozenset[str]
    """Nodes whose kubelet has stopped reporting."""
    secret: Body | None
    """The Secret that secretKeyRef names, if there is one."""
    config_maps: tuple[Body, ...]
    """ConfigMaps with this cluster's label."""
    key_secret: Body | None
    """The Secret with the heartbeat keys."""
    created: str
    """The cluster's creationTimestamp."""
    held: frozenset[AddressOnNode]
    """Addresses that agents may hold for this cluster, according to existing and planned ConfigMaps."""
    other_claims: tuple[AddressRequest, ...]
    """Claims of other clusters that share an address with this one."""
    addresses: Mapping[str, tuple[str, ...]] = dataclasses.field(default_factory=dict)
    """The InternalIPs of each Node."""
    holders: Mapping[str, Collection[str]] = dataclasses.field(default_factory=dict)
    """The clusters that hold each shared address, or have it on an uplink. A rejected spec holds nothing."""
    holders_config_maps: tuple[Body, ...] = ()
    """The ConfigMaps of the clusters whose shared address is an InternalIP of a member."""
    cordoned: frozenset[str] = frozenset()
    """Cordoned Nodes."""
    agents: Mapping[str, Absence | None] = dataclasses.field(default_factory=dict)
    """For each Node with an agent pod, why that agent does not run or cannot report; None if it can."""
    pod_rejection: str = ""
    """Why the API server rejects the pods of the agents' DaemonSet; empty if it does not."""
    missing_labels: Mapping[str, Collection[str]] = dataclasses.field(default_factory=dict)
    """The labels of the agents' nodeSelector that each member's Node lacks, as key=value."""
    leases: Mapping[str, LeaseState] = dataclasses.field(default_factory=dict)
    """The state of each reporting agent's Lease, by Node."""
    suspected: frozenset[str] = frozenset()
    """The members that have not renewed their Lease since a peer reported them as dead."""
    node_uids: Mapping[str, str] = dataclasses.field(default_factory=dict)
    contradicted_s: float = math.inf
    """How long the members' reports have contradicted the Available condition."""
    witness: Body | None = None
    """The witness Lease, without its spec."""
    witness_changes: tuple[WitnessChange, ...] = ()
    previous_owners: Mapping[str, str] = dataclasses.field(default_factory=dict)
    """The previous owner of each group whose owner has changed."""
    were_down: frozenset[str] = frozenset()
    """The members that an earlier plan has found to be down, and whose return has had no Event yet."""
    used_addresses: UsedAddresses = dataclasses.field(default_factory=UsedAddresses)
    """Addresses of Nodes, pods and the API server."""
    local_services: LocalServices = dataclasses.field(default_factory=dict)
    """The Services with externalTrafficPolicy Local, by group."""
    with_services: frozenset[str] = frozenset()
    """The groups that serve a Service."""
    favored: Mapping[str, tuple[str, ...]] = dataclasses.field(default_factory=dict)
    """The members with a Ready Node, for each group that serves a Service and has a member that is not Ready."""
    rendering: Rendering | None = dataclasses.field(default=None, repr=False, compare=False)
    """The cached result of `rendered`."""

    def rendered(self) -> Rendering:
        """Return the configurations that follow from the spec."""
        return self.rendering or Rendering(self.cluster)

    def event(self, *identity: str, reason: str, note: str, warning: bool, action: str = "") -> Body:
        """Build an Event about the cluster. Events with the same `identity` get the same name."""
        meta = self.cluster["metadata"]
        regarding = {**CLUSTERS.type_meta, "name": meta["name"], "uid": meta["uid"]}
        return manifests.event_about(
            regarding,
            *identity,
            now=self.now,
            instance=self.instance,
            action=action,
            reason=reason,
            note=note,
            warning=warning,
        )


@dataclasses.dataclass(frozen=True, slots=True)
class Plan:
    """Changes for a cluster, carried out in the order of the fields. Each of them can be repeated safely."""

    verify_uid: str | None = None
    """The cluster's UID if one of its objects has disappeared. The cluster may have been deleted while the watch was
    disconnected, so the API server is asked for it before the object is written again."""
    apply: tuple[Body, ...] = ()
    """Objects that are missing or differ."""
    delete: tuple[Ref, ...] = ()
    prune: tuple[str, ...] = ()
    """Field managers whose status entries are removed: those of removed members and groups."""
    events: tuple[Body, ...] = ()
    status: Body | None = None
    """The operator's complete part of the status; None if it is up to date."""
    down: frozenset[str] = frozenset()
    """The next plan's `World.were_down`."""
    holds: frozenset[AddressOnNode] | None = None
    """Addresses that agents may hold after these changes; None if the configuration stays unchanged."""
    contradicted: bool = False
    """Whether the status says Available although the members report no owner, or disagree about the owner."""
    requeue_s: float | None = None
    """When to plan again, even if nothing changes; None if this is not necessary."""


@dataclasses.dataclass(frozen=True, slots=True)
class Objection:
    """Why a spec is rejected, or accepted with a warning. It has a message that names the field and the fix."""

    reason: AcceptedReason
    message: str
