"""Conversion of VRRP's per-instance virtual MAC addresses to one virtual MAC address for each group."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from vyos_api.agent.node_config import Macvlan
from vyos_api.models.virtual_mac import VirtualMac
from vyos_cluster.vrrp import reasons
from vyos_cluster.vrrp.grouping import VrrpGroup
from vyos_cluster.vrrp.model import ConversionReport, Instance, VirtualAddress


def fields(groups: Sequence[VrrpGroup], report: ConversionReport) -> list[dict[str, Any]]:
    """Return a dict for each group, with its field `virtualMAC`. It is empty if the group needs none."""
    used = [{old for i in g.instances for a in i.addresses.values() if (old := _vrrp_macvlan(i, a))} for g in groups]
    group_fields = []
    for number, group in enumerate(groups):
        others = set().union(*used[:number], *used[number + 1 :])
        wanted = [instance.virtual_mac.mac for instance in group.instances if instance.virtual_mac]
        # A group uses its MAC address on all its interfaces, so skip addresses that another group uses on any of them.
        free = (mac for mac in wanted if others.isdisjoint(_macvlans(group, mac)))
        chosen = next(free, VirtualMac()) if wanted else None
        used[number] |= _macvlans(group, chosen) if chosen else set()
        group_fields.append({"virtualMAC": chosen.model_dump(exclude_none=True)} if chosen else {})
        for instance in group.instances:
            if chosen:
                _compare(group, instance, chosen, report)
            elif instance.vrid:
                report.add_note(instance.vrid.at, f"the virtual router ID: {reasons.VRID}")
    return group_fields


def _macvlan(instance: Instance, address: VirtualAddress, mac: VirtualMac) -> Macvlan:
    return Macvlan(instance.interface_of(address) or "", mac.rendered("", "", str(address.network.ip)))


def _macvlans(group: VrrpGroup, mac: VirtualMac) -> set[Macvlan]:
    return {_macvlan(i, address, mac) for i in group.instances for address in i.addresses.values()}


def _vrrp_macvlan(instance: Instance, address: VirtualAddress) -> Macvlan | None:
    """Return the macvlan on which VRRP puts an address, if any. Only the instance's own interface has a macvlan."""
    if not (instance.virtual_mac and instance.interface) or address.interface not in (None, instance.interface.text):
        return None
    # An address of the other IP version is on the macvlan of the first address.
    first = next(iter(instance.addresses))
    return Macvlan(instance.interface.text, instance.virtual_mac.mac.rendered("", "", str(first.ip)))


def _compare(group: VrrpGroup, instance: Instance, mac: VirtualMac, report: ConversionReport) -> None:
    """Report the addresses that get another MAC address, and the interfaces that get another name."""
    for address in instance.addresses.values():
        new = _macvlan(instance, address, mac)
        name = new.name if mac != VirtualMac() else f"a macvlan on {new.interface}"
        if new != _vrrp_macvlan(instance, address):
            what = f"{address.network.ip} gets another MAC address, and is on {name}: {group.name} has one virtualMAC"
            fix = "by hand: change static ARP entries, and firewall rules that name the old interface"
            report.add_note(address.at, f"{what}; {fix}")
        elif instance.virtual_mac and instance.virtual_mac.interface != name:
            what = f"the interface {instance.virtual_mac.interface} is called {name} here"
            report.add_note(instance.virtual_mac.at, f"{what}; by hand: change firewall rules and daemons that name it")
