"""What two clusters on one node may not share. The operator and the daemon reject one of them, and `lint` warns.

`claims` lists what a group takes for itself on each member. `between` finds the collisions, and says where they are.
"""

from __future__ import annotations

import itertools
from collections.abc import Iterator
from typing import Literal, NamedTuple

from vyos_api.agent.node_config import Group, KernelObject, NodeConfig, Route

HEARTBEAT_HINT = "heartbeats need an address that is not shared"
UNIT_HINT = "the standby of one cluster would stop what the owner of the other starts, so list it in only one of them"


class ResourceClaim(NamedTuple):
    """An address, macvlan, uplink, route, rule or host service that a group takes for itself on each member."""

    slot: str
    """A key that is equal for claims that can collide. Except for a route or a rule, it is the name for messages."""
    kernel_object: KernelObject | None = None
    """A route or a rule. Rules with the same slot collide only if one `clashes` with the other."""
    is_unit: bool = False

    @property
    def identity(self) -> object:
        """A key that is equal only for claims of the same thing."""
        return self.kernel_object.key if self.kernel_object else self.slot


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


def claims(group: Group) -> Iterator[ResourceClaim]:
    """Yield everything of a group that no other cluster may use on the same node."""
    yield from (ResourceClaim(address.scoped) for address in group.addresses)
    yield from (ResourceClaim(macvlan.text) for macvlan in group.macvlans)
    yield from (ResourceClaim(unit, is_unit=True) for unit in group.units)
    yield from (claim for _, _, claim in _routing_claims(group))


def _routing_claims(group: Group) -> Iterator[tuple[Literal["uplinks", "objects"], int, ResourceClaim]]:
    """Yield the claims of uplinks, routes and rules, each with its field of the group and its index there."""
    for index, uplink in enumerate(group.uplinks):
        yield "uplinks", index, ResourceClaim(uplink.text)
    for index, item in enumerate(group.objects):
        slot = item.key if isinstance(item, Route) else (item.version, item.table, item.priority)
        yield "objects", index, ResourceClaim(str(slot), item)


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
    other_claims: dict[str, list[KernelObject | None]] = {}
    for group in other_groups:
        for _, _, claim in _routing_claims(group):
            other_claims.setdefault(claim.slot, []).append(claim.kernel_object)
    for i, group in enumerate(config.groups):
        if config.node not in group.members:
            continue
        macs = {
            (address.interface, address.mac): (j, address) for j, address in enumerate(group.addresses) if address.mac
        }
        for (j, address), other_address in itertools.product(macs.values(), other_macs.values()):
            if hint := address.clash(other_address):
                yield Collision(f"{address.device or address.mac}", hint, "mac", i, j)
        for field, j, claim in _routing_claims(group):
            ours = claim.kernel_object
            rivals = other_claims.get(claim.slot, ())
            if ours is None and rivals:
                yield Collision(claim.slot, "remove one", field, i, j)
            elif ours and any(theirs and ours.clashes(theirs) for theirs in rivals):
                yield Collision(ours.text, ours.HINT, field, i, j)


def _heartbeat_targets(config: NodeConfig) -> set[str]:
    return {ip for nodes in config.unicast_addresses.values() for ip in nodes.values()}
