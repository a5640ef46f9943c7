"""Conversion of the paths of VRRP's advertisements to those of heartbeats: interfaces, and multicast or unicast."""

from __future__ import annotations

import ipaddress
import itertools
from collections.abc import Mapping, Sequence
from typing import Any

from vyos_api import limits
from vyos_api.models import services
from vyos_cluster.convert.vrrp import reasons
from vyos_cluster.convert.vrrp.grouping import VrrpGroup
from vyos_cluster.convert.vrrp.model import ConversionReport, Instance
from vyos_cluster.convert.vyos.words import Word
from vyos_cluster.output.diagnostics import Place, Rank

_LISTED = "unicast peer: heartbeats use unicastAddresses instead of multicast on this interface"
_OF_NODES = (
    "unicast peer: heartbeats are sent to the addresses of the Nodes instead, because the files do not show a routable "
    "address of each member on this interface; write unicastAddresses to use others, or without Kubernetes"
)


def compare(first: tuple[str, str | None], other: tuple[str, str | None], at: Place, report: ConversionReport) -> None:
    """Add a note if two routers name the same interface differently. `first` and `other` are (node, interface)."""
    node, name = first
    other_node, other_name = other
    if name and other_name and name != other_name:
        text = f"{node} uses {name} for this, and {other_node} {other_name}, but a VyosCluster has one name for all"
        fix = f"by hand: give both the same alternative name (ip link property add dev {other_name} altname NAME)"
        report.add_note(at, f"{text}; {fix}, and write it instead of {name}", Rank.REQUIRED)


def compare_with_first(interfaces: Sequence[tuple[str, Word]], report: ConversionReport) -> None:
    """Add a note for each pair of node and interface that names another interface than the first pair."""
    if not interfaces:
        return
    (first_node, first_interface), *others = interfaces
    for node, interface in others:
        compare((first_node, first_interface.text), (node, interface.text), interface.at, report)


def heartbeat_interfaces(groups: Sequence[VrrpGroup], report: ConversionReport) -> list[str]:
    """Return the interfaces that carried VRRP."""
    positions: dict[str, Place] = {}
    for virtual in itertools.chain.from_iterable(group.virtual_routers for group in groups):
        named = [(node, instance.interface) for node, instance in virtual.instances.items() if instance.interface]
        compare_with_first(named, report)
        if named:
            _, interface = named[0]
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
    versions = {network.version for group in groups for network in group.addresses}
    return {"mcastGroup": "ff02::4:2"} if versions == {6} else {}


def unicast(groups: Sequence[VrrpGroup], interfaces: Sequence[str], report: ConversionReport) -> dict[str, Any]:
    """Return `unicastAddresses` if the files show the address of each member wherever VRRP uses unicast.

    Otherwise, return `unicast`, or no field if VRRP uses multicast only.
    """
    instances = [instance for group in groups for instance in group.instances]
    by_interface = _unicast_addresses(groups, interfaces)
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


def _unicast_addresses(groups: Sequence[VrrpGroup], interfaces: Sequence[str]) -> dict[str, dict[str, str]]:
    """Return the members' addresses by interface and node, for the heartbeat interfaces on which VRRP uses unicast.

    An interface has an empty dict unless each member has an address there that nothing else uses.
    """
    members = {node for group in groups for node in group.order}
    taken = {str(network.ip) for group in groups for network in group.addresses}
    by_interface: dict[str, dict[str, str]] = {}
    for virtual in itertools.chain.from_iterable(group.virtual_routers for group in groups):
        interface = virtual.first.interface
        uses_unicast = any(instance.peers for instance in virtual.instances.values())
        if not uses_unicast or interface is None or interface.text not in interfaces:
            continue
        if by_interface.get(interface.text):
            continue
        own = _own_addresses(virtual.instances)
        unused = set(own.values()) - taken
        if own.keys() == members and len(unused) == len(members):
            by_interface[interface.text] = own
            taken |= unused
        else:
            by_interface[interface.text] = {}
    return by_interface


def _own_addresses(instances: Mapping[str, Instance]) -> dict[str, str]:
    """Infer each router's own address from the other routers' unicast peers. Ambiguous routers are omitted.

    A router's address is one to which all others send. If r1 sends to 10.0.0.2, and r2 to 10.0.0.1, then r1 has
    10.0.0.1. The result is empty if the addresses have different IP versions.
    """
    peers = {}
    for node, instance in instances.items():
        peers[node] = {ip for peer in instance.peers if (ip := _ip(peer.text))}

    by_node = {}
    for node, instance in instances.items():
        peers_of_others = [addresses for other, addresses in peers.items() if other != node]
        common = set.intersection(*peers_of_others) if peers_of_others else set()
        possible = common - peers[node]
        if str(instance.source) in common:
            by_node[node] = str(instance.source)
        elif not instance.source_option and len(possible) == 1:
            by_node[node] = possible.pop()

    versions = {ipaddress.ip_address(address).version for address in by_node.values()}
    return by_node if len(versions) == 1 else {}


def _ip(text: str) -> str | None:
    """Return the canonical spelling of an address, if it can be one of `unicastAddresses`."""
    ip = ipaddress.ip_address(text) if services.is_unicast(text) else None
    return str(ip) if ip and not ip.is_link_local else None
