"""Conversion of VRRP's per-instance virtual MAC addresses to one virtual MAC address for each group.

A group keeps the MAC address of one of its instances if it can, so that the neighbors' ARP entries stay valid. For
example, a sync group has VRID 10 on eth0, and VRID 20 on eth1. The group gets the MAC address of VRID 10 on both. If
another group has VRID 10 on eth1, it gets that of VRID 20 instead. If that collides too, it gets a generated one.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from vyos_api.agent.node_config import Macvlan
from vyos_api.models.virtual_mac import VirtualMac
from vyos_cluster.convert.vrrp import reasons
from vyos_cluster.convert.vrrp.grouping import VrrpGroup
from vyos_cluster.convert.vrrp.model import ConversionReport, Instance, VirtualAddress

_GENERATED = VirtualMac()
"""`virtualMAC: {}`, for which the MAC address is generated."""


def fields(groups: Sequence[VrrpGroup], report: ConversionReport) -> list[dict[str, Any]]:
    """Return a dict for each group, with its field `virtualMAC`. It is empty if the group needs none."""
    used = [_vrrp_macvlans(group) for group in groups]
    group_fields: list[dict[str, Any]] = []
    for number, group in enumerate(groups):
        wanted = [instance.virtual_mac.mac for instance in group.instances if instance.virtual_mac]
        if not wanted:
            group_fields.append({})
            for instance in group.instances:
                if instance.vrid:
                    report.add_note(instance.vrid.at, f"the virtual router ID: {reasons.VRID}")
            continue

        # A group uses its MAC address on all its interfaces, so skip addresses that another group uses on any of them.
        used_by_others = set().union(*used[:number], *used[number + 1 :])
        free = (mac for mac in wanted if used_by_others.isdisjoint(_macvlans(group, mac)))
        chosen = next(free, _GENERATED)
        used[number] |= _macvlans(group, chosen)
        group_fields.append({"virtualMAC": chosen.model_dump(exclude_none=True)})
        for instance in group.instances:
            _compare(group, instance, chosen, report)
    return group_fields


def _macvlan(instance: Instance, address: VirtualAddress, mac: VirtualMac) -> Macvlan:
    """Return the macvlan on which an agent would put an address. Only a generated MAC address depends on the names."""
    return Macvlan(instance.interface_of(address) or "", mac.rendered(cluster="", group="", ip=str(address.network.ip)))


def _macvlans(group: VrrpGroup, mac: VirtualMac) -> set[Macvlan]:
    return {_macvlan(instance, address, mac) for instance in group.instances for address in instance.addresses.values()}


def _vrrp_macvlans(group: VrrpGroup) -> set[Macvlan]:
    macvlans = (
        _vrrp_macvlan(instance, address) for instance in group.instances for address in instance.addresses.values()
    )
    return {macvlan for macvlan in macvlans if macvlan}


def _vrrp_macvlan(instance: Instance, address: VirtualAddress) -> Macvlan | None:
    """Return the macvlan on which VRRP puts an address, if any. Only the instance's own interface has a macvlan."""
    if not (instance.virtual_mac and instance.interface) or address.interface not in (None, instance.interface.text):
        return None
    # An address of the other IP version is on the macvlan of the first address.
    first = next(iter(instance.addresses))
    return Macvlan(instance.interface.text, instance.virtual_mac.mac.rendered(cluster="", group="", ip=str(first.ip)))


def _compare(group: VrrpGroup, instance: Instance, mac: VirtualMac, report: ConversionReport) -> None:
    """Report the addresses that get another MAC address, and the interfaces that get another name."""
    for address in instance.addresses.values():
        new = _macvlan(instance, address, mac)
        name = f"a macvlan on {new.interface}" if mac == _GENERATED else new.name
        if new != _vrrp_macvlan(instance, address):
            what = f"{address.network.ip} gets another MAC address, and is on {name}: {group.name} has one virtualMAC"
            fix = "by hand: change static ARP entries, and make firewall rules for the old interface match both"
            report.add_note(address.at, f"{what}; {fix}")
        elif instance.virtual_mac and instance.virtual_mac.interface != name:
            what = f"the interface {instance.virtual_mac.interface} is called {name} here"
            report.add_note(instance.virtual_mac.at, f"{what}; by hand: change firewall rules and daemons that name it")
