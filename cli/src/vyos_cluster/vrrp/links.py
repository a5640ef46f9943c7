"""The interfaces of a VyosCluster, and the addresses for unicast heartbeats."""

from __future__ import annotations

import ipaddress
from collections.abc import Mapping, Sequence
from typing import Any

from vyos_api import limits
from vyos_api.models import services
from vyos_cluster.output.diagnostics import Place, Rank
from vyos_cluster.vrrp import reasons
from vyos_cluster.vrrp.grouping import VrrpGroup
from vyos_cluster.vrrp.model import ConversionReport, Instance

_LISTED = "unicast peer: heartbeats use unicastAddresses instead of multicast on this interface"
_OF_NODES = (
    "unicast peer: heartbeats are sent to the addresses of the Nodes instead, because the files do not show a routable "
    "address of each member on this interface; write unicastAddresses to use others, or without Kubernetes"
)


def compare(first: tuple[str, str | None], other: tuple[str, str | None], at: Place, report: ConversionReport) -> None:
    """Add a note if two routers name the same interface differently. `first` and `other` are (node, interface)."""
    if first[1] and other[1] and first[1] != other[1]:
        text = f"{first[0]} uses {first[1]} for this, and {other[0]} {other[1]}, but a VyosCluster has one name for all"
        fix = f"by hand: give both the same alternative name (ip link property add dev {other[1]} altname NAME)"
        report.add_note(at, f"{text}; {fix}, and write it instead of {first[1]}", Rank.REQUIRED)


def heartbeat_interfaces(groups: Sequence[VrrpGroup], report: ConversionReport) -> list[str]:
    """Return the interfaces that carried VRRP."""
    positions: dict[str, Place] = {}
    for virtual in (virtual for group in groups for virtual in group.virtual_routers):
        named = [(node, i.interface) for node, i in virtual.instances.items() if i.interface]
        for node, interface in named[1:]:
            compare((named[0][0], named[0][1].text), (node, interface.text), interface.at, report)
        for _, interface in named[:1]:
            positions.setdefault(interface.text, interface.at)
    if not positions and groups:
        report.add_error(groups[0].at, "no instance names an interface, and heartbeats need one; add it")
    for name, at in list(positions.items())[limits.INTERFACES :]:
        report.add_note(
            at, f"{name} will carry no heartbeats, because a cluster uses {limits.INTERFACES} interfaces at most"
        )
    kept = list(positions.items())[: limits.INTERFACES]
    report.where |= {f"spec.interfaces[{i}]": at for i, (_, at) in enumerate(kept)}
    return [name for name, _ in kept]


def multicast_group(groups: Sequence[VrrpGroup]) -> dict[str, str]:
    """Return an IPv6 `mcastGroup` if all addresses are IPv6. It has link scope, so link-local addresses are enough."""
    versions = {network.version for group in groups for instance in group.instances for network in instance.addresses}
    return {"mcastGroup": "ff02::4:2"} if versions == {6} else {}


def unicast(groups: Sequence[VrrpGroup], interfaces: Sequence[str], report: ConversionReport) -> dict[str, Any]:
    """Return `unicastAddresses` if the files show the address of each member wherever VRRP uses unicast.

    Otherwise, return `unicast`, or no field if VRRP uses multicast only.
    """
    instances = [instance for group in groups for instance in group.instances]
    members = {node for group in groups for node in group.order}
    shared = {str(network.ip) for instance in instances for network in instance.addresses}
    by_interface: dict[str, dict[str, str]] = {}
    for virtual in (virtual for group in groups for virtual in group.virtual_routers):
        interface = virtual.first.interface
        if interface and interface.text in interfaces and any(i.peers for i in virtual.instances.values()):
            taken = shared.union(*(addresses.values() for addresses in by_interface.values()))
            own = _own_addresses(virtual.instances)
            usable = own.keys() == members and len(set(own.values()) - taken) == len(members)
            by_interface[interface.text] = by_interface.get(interface.text) or (own if usable else {})
    complete = bool(by_interface) and all(by_interface.values())
    listed = {address for addresses in by_interface.values() for address in addresses.values()} if complete else set()
    sources = {str(instance.source) for instance in instances}
    knows_all_sources = complete or all(instance.source is not None for instance in instances)
    for instance in instances:
        if instance.source_option and str(instance.source) not in listed:
            report.add_note(instance.source_option.at, f"{instance.source_option.text}: {reasons.SOURCE}")
        for peer in instance.peers:
            if complete:
                report.add_note(peer.at, _LISTED)
            else:
                report.add_note(peer.at, _OF_NODES, Rank.REQUIRED)
            if knows_all_sources and _ip(peer.text) not in {None, *sources, *listed}:
                text = f"no router here sends from {peer.text}; if another one runs VRRP, name it too"
                report.add_note(peer.at, text, Rank.TWO_OWNERS)
    if not complete:
        return {"unicast": True} if any(instance.peers for instance in instances) else {}
    return {
        "unicastAddresses": [
            {"node": node, "interface": interface, "address": address}
            for interface, addresses in by_interface.items()
            for node, address in addresses.items()
        ]
    }


def _own_addresses(instances: Mapping[str, Instance]) -> dict[str, str]:
    """Infer each router's own address from the other routers' unicast peers. Ambiguous routers are omitted."""
    peers = {node: {ip for peer in i.peers if (ip := _ip(peer.text))} for node, i in instances.items()}
    by_node = {}
    for node, instance in instances.items():
        others = [sent for other, sent in peers.items() if other != node]
        wanted = others[0].intersection(*others) if others else set()
        if str(instance.source) in wanted:
            by_node[node] = str(instance.source)
        elif not instance.source_option and len(rest := wanted - peers[node]) == 1:
            by_node[node] = rest.pop()
    return by_node if len({":" in address for address in by_node.values()}) == 1 else {}


def _ip(text: str) -> str | None:
    """Return the canonical spelling of an address, if it can be one of `unicastAddresses`."""
    ip = ipaddress.ip_address(text) if services.is_unicast(text) else None
    return str(ip) if ip and not ip.is_link_local else None
