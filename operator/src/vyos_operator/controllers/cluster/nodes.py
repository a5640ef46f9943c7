"""What the clusters need to know of the Nodes and of the agents' pods."""

from __future__ import annotations

import dataclasses
import datetime
import ipaddress
import re
from collections.abc import Collection, Iterable, Mapping
from typing import NamedTuple

from vyos_api.runtime.times import milliseconds
from vyos_operator.controllers.cluster.observed import Absence
from vyos_operator.controllers.cluster.spec import node_addresses
from vyos_operator.controllers.cluster.spec.node_addresses import NodeAddress, PluginUse, UsedAddresses
from vyos_operator.controllers.cluster.status import agent_pods
from vyos_operator.kube.resources import Body

REJECTION_AGE_MAX_S = 1_200
"""An older rejection has ended: the DaemonSet controller retries at least every 1,000 s, and then renews its Event."""
_POD_NAME = re.compile(r'.*?pods "[^"]*" ')
"""The beginning of the DaemonSet controller's message. It has a random name, and would change the status each time."""


class ObservedNode(NamedTuple):
    """The fields of a Node that clusters depend on."""

    name: str
    uid: str
    ready: str | None
    """The status of the condition Ready. It is Unknown if the kubelet has stopped reporting."""
    cordoned: bool
    addresses: tuple[NodeAddress, ...]
    pod_networks: tuple[str, ...]

    @classmethod
    def parse(cls, body: Body) -> ObservedNode:
        """Read a Node."""
        conditions = (body.get("status") or {}).get("conditions") or ()
        return cls(
            name=body["metadata"]["name"],
            uid=body["metadata"].get("uid", ""),
            ready=next((condition.get("status") for condition in conditions if condition.get("type") == "Ready"), None),
            cordoned=bool((body.get("spec") or {}).get("unschedulable")),
            addresses=node_addresses.of_node(body),
            pod_networks=node_addresses.pod_networks(body),
        )

    @property
    def internal_ips(self) -> tuple[str, ...]:
        """The InternalIPs, except link-local ones, which are valid only with the name of an interface."""
        internal = (entry.address for entry in self.addresses if entry.type == node_addresses.INTERNAL)
        return tuple(address for address in internal if not ipaddress.ip_address(address).is_link_local)


class ObservedPod(NamedTuple):
    """Whether the agent in a pod runs."""

    node: str
    created: str
    sole_container: str | None
    """None for the usual pod. If the daemon is in a static pod, the part of the agent that this pod runs."""
    absence: Absence | None
    """Why the agent does not run or cannot report; None if it works."""

    @classmethod
    def parse(cls, body: Body) -> ObservedPod | None:
        """Read a pod; None if it has no Node yet."""
        node = (body.get("spec") or {}).get("nodeName")
        created = body["metadata"].get("creationTimestamp", "")
        return cls(node, created, agent_pods.sole_container(body), agent_pods.of_pod(body)) if node else None


class PodRejection(NamedTuple):
    """An Event that says why the API server has rejected a pod of the agents' DaemonSet."""

    at: str
    """The time in RFC 3339, whose fixed format makes it sortable as text."""
    message: str

    @classmethod
    def parse(cls, body: Body, daemon_set: str) -> PodRejection | None:
        """Read an Event; None if it is about another DaemonSet."""
        if (body.get("involvedObject") or {}).get("name") != daemon_set:
            return None
        return cls(body.get("lastTimestamp") or "", _POD_NAME.sub("it ", body.get("message") or "", count=1))


class AgentTemplate(NamedTuple):
    """A revision of the pod template of the agents' DaemonSet."""

    revision: int
    node_selector: frozenset[str]
    """The labels that a Node needs, each as key=value."""

    @classmethod
    def parse(cls, body: Body, daemon_set: str) -> AgentTemplate | None:
        """Read a ControllerRevision; None if it belongs to another DaemonSet."""
        if not any(owner["name"] == daemon_set for owner in body["metadata"].get("ownerReferences") or ()):
            return None
        return cls(body["revision"], _pairs(body["data"]["spec"]["template"]["spec"].get("nodeSelector") or {}))


@dataclasses.dataclass(frozen=True, slots=True)
class NodeFacts:
    """The state of all Nodes, as `World` describes it."""

    addresses: Mapping[str, tuple[str, ...]]
    """The InternalIPs of each Node."""
    nodes: frozenset[str]
    node_uids: Mapping[str, str]
    lost: frozenset[str]
    """Nodes whose kubelet has stopped reporting."""
    ready: frozenset[str]
    cordoned: frozenset[str]
    used_addresses: UsedAddresses


def facts(nodes: Collection[ObservedNode], api_address: str) -> NodeFacts:
    """Summarize the Nodes. `api_address` is the ClusterIP of the API server."""
    return NodeFacts(
        addresses={node.name: node.internal_ips for node in nodes},
        nodes=frozenset(node.name for node in nodes),
        node_uids={node.name: node.uid for node in nodes},
        lost=frozenset(node.name for node in nodes if node.ready == "Unknown"),
        ready=frozenset(node.name for node in nodes if node.ready == "True"),
        cordoned=frozenset(node.name for node in nodes if node.cordoned),
        used_addresses=used_addresses(nodes, api_address),
    )


def used_addresses(nodes: Iterable[ObservedNode], api_address: str = "") -> UsedAddresses:
    """Return the addresses of these Nodes, their pods and the API server."""
    addresses = {api_address: "the address of the API server"} if api_address else {}
    networks: dict[ipaddress.IPv4Network | ipaddress.IPv6Network, str] = {}
    plugins: dict[str, list[PluginUse]] = {}
    for node in sorted(nodes):
        for kind, address in node.addresses:
            if fix := node_addresses.PLUGIN_FIXES.get(kind):
                plugins.setdefault(address, []).append(PluginUse(f"the {kind} of {node.name}", fix))
            else:
                addresses.setdefault(address, f"the {kind} of {node.name}")
        networks |= {ipaddress.ip_network(text): node.name for text in node.pod_networks}
    return UsedAddresses(addresses, networks, plugins)


def latest_rejection(rejections: Collection[PodRejection], admitted_at: str, now: datetime.datetime) -> str:
    """Return why the API server rejects the agents' pods; "" if that has ended. It last admitted one `admitted_at`."""
    if not rejections:
        return ""
    latest = max(rejections)
    age_s = now.timestamp() - milliseconds(latest.at) / 1000
    return "" if admitted_at > latest.at or age_s > REJECTION_AGE_MAX_S else latest.message


def labels_of(node: Body) -> frozenset[str]:
    """Return the labels of a Node, each as key=value."""
    return _pairs(node["metadata"].get("labels") or {})


def _pairs(labels: Mapping[str, str]) -> frozenset[str]:
    return frozenset(f"{key}={value}" for key, value in labels.items())
