"""Addresses of Nodes, pods and the API server, which no cluster may share. Pure.

A router that adds the address of another Node also receives its packets. That Node loses its connections, and each
cluster on the two nodes gets two owners. A VyosCluster with such an address is therefore rejected.
"""

from __future__ import annotations

import dataclasses
import ipaddress
from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

from vyos_api.schema import cel_rules

INTERNAL = "InternalIP"
TYPES = (INTERNAL, "ExternalIP")
"""Types of Node addresses that are IP addresses; the others are names."""
PLUGIN_FIXES = {
    "flannel.alpha.coreos.com/public-ip": "set flannel's --iface (k3s: flannel-iface), and restart it",
    "flannel.alpha.coreos.com/public-ipv6": "set flannel's --public-ipv6 (k3s: flannel-iface), and restart it",
    "projectcalico.org/IPv4Address": "set Calico's IP_AUTODETECTION_METHOD to kubernetes-internal-ip",
    "projectcalico.org/IPv6Address": "set Calico's IP6_AUTODETECTION_METHOD to kubernetes-internal-ip",
}
"""The Node annotations in which CNI plugins publish their address, each with a hint on how to change it."""


class PluginUse(NamedTuple):
    """A network plugin's use of an address."""

    owner: str
    """Where the address is published, such as "the projectcalico.org/IPv4Address of node2"."""
    fix: str


@dataclasses.dataclass(frozen=True, slots=True)
class UsedAddresses:
    """The addresses that the Kubernetes cluster itself uses."""

    addresses: Mapping[str, str] = dataclasses.field(default_factory=dict)
    """The owner of each address, such as "the InternalIP of node2"."""
    networks: Mapping[ipaddress.IPv4Network | ipaddress.IPv6Network, str] = dataclasses.field(default_factory=dict)
    """The Node of each pod network."""
    plugins: Mapping[str, Sequence[PluginUse]] = dataclasses.field(default_factory=dict)
    """The CNI plugins that use each address. There may be several, as a plugin keeps its address until it restarts."""

    def owner(self, address: str) -> str | None:
        """Return the owner of an address, other than a network plugin; None if none is known."""
        if address in self.addresses:
            return self.addresses[address]
        ip = ipaddress.ip_address(address)
        nodes = (node for network, node in self.networks.items() if ip.version == network.version and ip in network)
        node = next(nodes, None)
        return None if node is None else f"in the pod network of {node}"


class NodeAddress(NamedTuple):
    """An IP address of a Node, in canonical form."""

    type: str
    """InternalIP, ExternalIP, or a key of `PLUGIN_FIXES`."""
    address: str


def of_node(body: Mapping[str, Any]) -> tuple[NodeAddress, ...]:
    """Return the IP addresses of a Node in the kubelet's order, followed by those of its network plugin."""
    entries = (body.get("status") or {}).get("addresses") or ()
    annotations = body["metadata"].get("annotations") or {}
    texts = [(entry["type"], entry.get("address", "")) for entry in entries if entry.get("type") in TYPES]
    # Calico appends the length of the prefix.
    texts += [(key, annotations[key].partition("/")[0]) for key in PLUGIN_FIXES if key in annotations]
    return tuple(NodeAddress(kind, str(ip)) for kind, text in texts if (ip := cel_rules.parse_ip(text)) is not None)


def of_uplinks(cluster: Mapping[str, Any]) -> dict[str, str]:
    """Return the uplink addresses in a VyosCluster's status, each with the path of its field in the spec."""
    groups = enumerate((cluster.get("spec") or {}).get("groups") or ())
    fields = {group["name"]: f"spec.groups[{i}].uplinks" for i, group in groups if group.get("uplinks")}
    paths = {}
    for entry in (cluster.get("status") or {}).get("groups") or ():
        for text in entry.get("uplinks") or ():
            address, _, _ = text.partition("/")
            ip = cel_rules.parse_ip(address)
            if entry["name"] in fields and ip is not None:
                paths[str(ip)] = fields[entry["name"]]
    return paths


def pod_networks(body: Mapping[str, Any]) -> tuple[str, ...]:
    """Return the valid pod networks of a Node."""
    networks = []
    for text in (body.get("spec") or {}).get("podCIDRs") or ():
        try:
            networks.append(str(ipaddress.ip_network(text)))
        except ValueError:
            continue
    return tuple(networks)
