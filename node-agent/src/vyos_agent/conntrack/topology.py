"""Where a host is, according to this node's routes. A conntrack entry names addresses, but no interface.

The sync process must tell a group's clients, whose traffic moves with the group, from pods and local VMs, whose traffic
does not. A route is *specific* if it is not a default route, and *of a group* if it moves with the group.
"""

from __future__ import annotations

import functools
import ipaddress

from vyos_agent.conntrack.classifier import Classifier
from vyos_agent.daemon.kernel.routing import route_lookup
from vyos_agent.netlink.netlink_socket import NetlinkSocket
from vyos_agent.sync_protocol import GroupKey, SyncConfig

POD_INTERFACES = (
    *("antrea", "cali", "cbr", "cilium", "cni", "flannel", "kube-", "lxc", "ovn", "tun-", "tunl0", "veth"),
    *("vxlan.cali", "vxlan-v6.cali", "weave", "wg-v6.cali", "wireguard.cali"),
)
"""The name prefixes of the interfaces of common CNI plugins."""
TUNNELS = ("flannel", "tun", "vxlan", "wg", "wireguard", "ppp")
"""The name prefixes of interfaces that lead to other machines, even if a route has no next hop."""


class Topology:
    """This node's networks for one configuration. All addresses are packed."""

    def __init__(self, netlink: NetlinkSocket, config: SyncConfig, classifier: Classifier) -> None:
        self._netlink = netlink
        self._config = config
        self._classifier = classifier
        self._uplinks = {name for group in config.groups.values() for name in group.uplinks}

    def route(self, address: bytes) -> route_lookup.RouteMatch:
        """Look up the route to an address. A route through an uplink also counts as a route of the group."""
        route = route_lookup.match(self._netlink, address)
        return route._replace(of_group=True) if route.interface in self._uplinks and not route.local else route

    def is_active(self, address: bytes) -> bool:
        """Return whether this node has an address, on an interface that is up."""
        route = self.route(address)
        return route.local and route_lookup.is_up(route.interface)

    def is_hosted(self, address: bytes) -> bool:
        """Return whether a host, such as a local pod or VM, sends its traffic through this node even on a standby."""
        if self._classifier.subnets.group(address):
            return False
        route = self.route(address)
        attached = not route.next_hop or route.next_hop in self._classifier.own  # Cilium names the node itself
        private = route.interface not in self._shared_interfaces and not route.interface.startswith(TUNNELS)
        return bool(route.interface) and route.specific and attached and private and not route.of_group

    def is_pod(self, address: bytes) -> bool:
        """Return whether the route to an address belongs to a CNI plugin."""
        if self._classifier.subnets.group(address):
            return False
        route = self.route(address)
        of_plugin = route.interface.startswith(POD_INTERFACES) and route.interface not in self._shared_interfaces
        return route.specific and (of_plugin or route.next_hop in self._classifier.members)

    def groups_toward(self, address: bytes) -> list[GroupKey]:
        """Return the groups with an address on the interface that leads to a host. Default routes are ignored."""
        if ipaddress.ip_address(address).is_link_local:  # its packets are never forwarded
            return []
        route = self.route(address)
        return self._shared_interfaces.get(route.interface, []) if route.specific else []

    @functools.cached_property
    def listed(self) -> set[tuple[GroupKey, int]]:
        """The groups that list client networks in connectionSync.networks, as (group, address length) pairs."""
        listed = set()
        for key, group in self._config.groups.items():
            if group.networks == group.subnets:  # the default
                continue
            for network in map(ipaddress.ip_network, group.networks):
                some_host = network[network.num_addresses // 2]
                is_behind_group = key in self.groups_toward(some_host.packed)
                if is_behind_group or any(network.overlaps(ipaddress.ip_network(subnet)) for subnet in group.subnets):
                    listed.add((key, len(some_host.packed)))
        return listed

    @functools.cached_property
    def _shared_interfaces(self) -> dict[str, list[GroupKey]]:
        """The interfaces to networks that all members are on, and the groups that have an address there."""
        groups: dict[str, list[GroupKey]] = {}
        for cluster in self._config.clusters:
            groups |= {name: [] for name in cluster.interfaces}
        for key, group in self._config.groups.items():
            routes = (
                self.route(ip.packed) for ip in map(ipaddress.ip_address, group.addresses) if not ip.is_link_local
            )
            attached = (route.interface for route in routes if route.specific and not route.next_hop)
            for name in {*group.interfaces, *group.uplinks, *attached}:
                groups.setdefault(name, []).append(key)
        return groups
