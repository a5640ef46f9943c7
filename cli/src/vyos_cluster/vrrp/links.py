"""The interfaces of a VyosCluster, and whether it uses unicast."""

from __future__ import annotations

from collections.abc import Sequence

from vyos_api import limits
from vyos_cluster.output.diagnostics import Place
from vyos_cluster.vrrp.grouping import Group
from vyos_cluster.vrrp.model import Address, ConversionReport, Instance


def interface_of(instance: Instance, address: Address) -> str | None:
    """Return the interface of a virtual address."""
    return address.interface or (instance.interface.text if instance.interface else None)


def compare(first: tuple[str, str | None], other: tuple[str, str | None], at: Place, report: ConversionReport) -> None:
    """Report interfaces with the same purpose but different names on two routers. Both are (node, interface)."""
    if first[1] and other[1] and first[1] != other[1]:
        text = f"{first[0]} uses {first[1]} for this, and {other[0]} {other[1]}, but a VyosCluster has one name for all"
        fix = f"by hand: give both the same alternative name (ip link property add dev {other[1]} altname NAME)"
        report.add_note(at, f"{text}; {fix}, and write it instead of {first[1]}")


def heartbeat_interfaces(groups: Sequence[Group], report: ConversionReport) -> list[str]:
    """Return the interfaces that carried VRRP, and those that were tracked."""
    found: dict[str, Place] = {}
    for virtual in (virtual for group in groups for virtual in group.virtual_routers):
        named = [(node, i.interface) for node, i in virtual.instances.items() if i.interface]
        for node, interface in named[1:]:
            compare((named[0][0], named[0][1].text), (node, interface.text), interface.at, report)
        for _, interface in named[:1]:
            found.setdefault(interface.text, interface.at)
    for group in groups:
        held = {interface_of(i, address) for i in group.instances for address in i.addresses.values()}
        for word in (word for tracking in group.tracking for word in tracking.interfaces):
            found.setdefault(word.text, word.at)
            if word.text not in held:
                what = f"{word.text} will carry heartbeats, and needs an address of its own for that"
                report.add_note(
                    word.at, f"{what}; its loss does not move {group.name}, so add a monitor behind it if it should"
                )
    if not found and groups:
        report.fault(groups[0].at, "no instance names an interface, and heartbeats need one; add it")
    for name, at in list(found.items())[limits.INTERFACES :]:
        report.add_note(
            at, f"{name} will carry no heartbeats, because a cluster uses {limits.INTERFACES} interfaces at most"
        )
    kept = list(found.items())[: limits.INTERFACES]
    report.where |= {f"spec.interfaces[{i}]": at for i, (_, at) in enumerate(kept)}
    return [name for name, _ in kept]


def unicast(groups: Sequence[Group], report: ConversionReport) -> bool:
    """Return whether an instance uses unicast. Its peers must be among the routers."""
    instances = [instance for group in groups for instance in group.instances]
    sources = {str(instance.source) for instance in instances}
    for instance in instances:
        for peer in instance.peers:
            text = "heartbeats are sent to the addresses of the Nodes instead; if those are in other networks, set ttl"
            report.add_note(peer.at, f"unicast peer: {text}")
            if "None" not in sources and peer.text not in sources:
                report.add_note(
                    peer.at, f"no router here sends from {peer.text}; if another one runs VRRP, name it too"
                )
    return any(instance.peers for instance in instances)
