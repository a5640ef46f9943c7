"""Find items that collide between two clusters on one node. The daemon rejects one cluster, and `lint` warns."""

from __future__ import annotations

import itertools
from collections.abc import Iterator
from typing import Literal, NamedTuple

from vyos_api.agent.node_config import NodeConfig

HEARTBEAT_HINT = "heartbeats need an address that is not shared"
UNIT_HINT = "the standby of one cluster would stop what the owner of the other starts, so list it in only one of them"


class Collision(NamedTuple):
    """An item of a NodeConfig that another cluster on the same node also uses."""

    text: str
    """The address, virtual MAC address, uplink, route, rule or host service."""
    hint: str
    field: Literal["addresses", "mac", "uplinks", "objects", "units", "unicastAddresses"]
    group: int = 0
    """The index of the item's group, unless the field is unicastAddresses."""
    item: int = 0
    """The index of the item in its field. For "mac", the index of the address."""

    @property
    def path(self) -> str:
        """The path of the item in the NodeConfig."""
        if self.field == "mac":
            return f"groups[{self.group}].addresses[{self.item}].mac"
        if self.field == "unicastAddresses":
            return self.field
        return f"groups[{self.group}].{self.field}[{self.item}]"


def between(config: NodeConfig, other: NodeConfig) -> Iterator[Collision]:
    """Yield the items of `config` that collide with `other`. Both are for one node, and have canonical addresses."""
    yield from _addresses(config, other)
    yield from _kernel_state(config, other)


def shared_units(config: NodeConfig, other: NodeConfig) -> Iterator[Collision]:
    """Yield the host services that both configurations, which are for one node, would start and stop there.

    They are not part of `between`, because two clusters that already have the same unit must keep running.
    """
    other_units = {unit for group in other.groups if other.node in group.members for unit in group.units}
    for i, group in enumerate(config.groups):
        for j, unit in enumerate(group.units):
            if config.node in group.members and unit in other_units:
                yield Collision(unit, UNIT_HINT, "units", i, j)


def _addresses(config: NodeConfig, other: NodeConfig) -> Iterator[Collision]:
    """Compare heartbeat targets and shared addresses, even in groups of which the node is not a member."""
    other_ips = {address.scoped: address.ip for group in other.groups for address in group.addresses}
    other_targets = _heartbeat_targets(other)
    for i, group in enumerate(config.groups):
        for j, address in enumerate(group.addresses):
            if address.scoped in other_ips:
                yield Collision(address.scoped, "remove one", "addresses", i, j)
            elif address.ip in other_targets:
                yield Collision(address.ip, HEARTBEAT_HINT, "addresses", i, j)
    for ip in sorted(_heartbeat_targets(config).intersection(other_ips.values())):
        yield Collision(ip, HEARTBEAT_HINT, "unicastAddresses")


def _kernel_state(config: NodeConfig, other: NodeConfig) -> Iterator[Collision]:
    """Compare virtual MAC addresses, uplinks, routes and rules in the groups of which the node is a member."""
    other_groups = [group for group in other.groups if other.node in group.members]
    other_addresses = [address for group in other_groups for address in group.addresses]
    # Many addresses share a virtual MAC address. One for each interface and MAC address is enough to compare.
    other_macs = {(address.interface, address.mac): address for address in other_addresses if address.mac}
    other_uplinks = {uplink.interface for group in other_groups for uplink in group.uplinks}
    other_objects = [kernel_object for group in other_groups for kernel_object in group.objects]
    for i, group in enumerate(config.groups):
        if config.node not in group.members:
            continue
        macs = {
            (address.interface, address.mac): (j, address) for j, address in enumerate(group.addresses) if address.mac
        }
        for (j, address), other_address in itertools.product(macs.values(), other_macs.values()):
            if hint := address.clash(other_address):
                yield Collision(f"{address.device or address.mac}", hint, "mac", i, j)
        for j, uplink in enumerate(group.uplinks):
            if uplink.interface in other_uplinks:
                yield Collision(uplink.text, "remove one", "uplinks", i, j)
        for j, ours in enumerate(group.objects):
            if any(ours.table == theirs.table and ours.clashes(theirs) for theirs in other_objects):
                yield Collision(ours.text, ours.HINT, "objects", i, j)


def _heartbeat_targets(config: NodeConfig) -> set[str]:
    return {ip for nodes in config.unicast_addresses.values() for ip in nodes.values()}
