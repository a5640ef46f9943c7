"""What two VyosClusters with a common member cannot both have. That member's daemon would refuse one of them."""

from __future__ import annotations

import itertools
from collections.abc import Iterable, Iterator
from typing import NamedTuple

from vyos_api.agent.node_config import Address
from vyos_api.models import services
from vyos_api.models.v1alpha1 import VyosCluster


class Collision(NamedTuple):
    """A field of a cluster that collides with another cluster."""

    field: str
    what: str
    """The address, virtual MAC address, route or rule, and the nodes: "192.0.2.1 on node1, node2"."""
    fix: str


def between(mine: VyosCluster, other: VyosCluster) -> list[Collision]:
    """Return the fields of `mine` that collide with `other`, each once."""
    found = [
        *_addresses(mine, other),
        *_virtual_macs(mine, other),
        *_uplinks(mine, other),
        *_kernel_objects(mine, other),
        *_heartbeat_targets(mine, other),
    ]
    return list({collision.field: collision for collision in reversed(found)}.values())


def _addresses(mine: VyosCluster, other: VyosCluster) -> Iterator[Collision]:
    """Yield the common addresses. A daemon also compares those of groups of which it is not a member."""
    nodes = _common(mine.spec.members, other.spec.members)
    taken = {address.scoped for group in other.spec.groups for address in group.addresses} if nodes else set()
    for i, group in enumerate(mine.spec.groups):
        for j, service in enumerate(map(services.parse, group.services)):
            if isinstance(service, Address) and service.scoped in taken:
                what = f"{service.scoped} on {nodes}"
                yield Collision(f"spec.groups[{i}].services[{j}]", what, "remove it from one of the two")


def _heartbeat_targets(mine: VyosCluster, other: VyosCluster) -> Iterator[Collision]:
    """Yield the addresses that one cluster shares, and to which the other sends heartbeats."""
    if not (nodes := _common(mine.spec.members, other.spec.members)):
        return
    hint = "heartbeats need an address that is not shared"
    for i, entry in enumerate(mine.spec.unicast_addresses):
        if entry.ip in other.spec.shared_ips:
            yield Collision(f"spec.unicastAddresses[{i}].address", f"{entry.ip} on {nodes}", hint)
    targets = {entry.ip for entry in other.spec.unicast_addresses}
    for i, group in enumerate(mine.spec.groups):
        for j, service in enumerate(map(services.parse, group.services)):
            if isinstance(service, Address) and service.ip in targets:
                yield Collision(f"spec.groups[{i}].services[{j}]", f"{service.ip} on {nodes}", hint)


def _virtual_macs(mine: VyosCluster, other: VyosCluster) -> Iterator[Collision]:
    for (i, group), rival in itertools.product(enumerate(mine.spec.groups), other.spec.groups):
        if group.virtual_mac and rival.virtual_mac and (nodes := _common(group.members, rival.members)):
            ours, theirs = group.rendered_addresses(mine.metadata.name), rival.rendered_addresses(other.metadata.name)
            for address, taken in itertools.product(ours, theirs):
                if why := address.clash(taken):
                    yield Collision(f"spec.groups[{i}].virtualMAC", f"{address.device or address.mac} on {nodes}", why)


def _uplinks(mine: VyosCluster, other: VyosCluster) -> Iterator[Collision]:
    for (i, group), rival in itertools.product(enumerate(mine.spec.groups), other.spec.groups):
        for j, name in enumerate(group.uplinks or ()):
            if name in (rival.uplinks or ()) and (nodes := _common(group.members, rival.members)):
                yield Collision(f"spec.groups[{i}].uplinks[{j}]", f"{name} on {nodes}", "remove it from one of the two")


def _kernel_objects(mine: VyosCluster, other: VyosCluster) -> Iterator[Collision]:
    for ((i, field, j), found), (at, taken) in itertools.product(
        mine.spec.kernel_objects(), other.spec.kernel_objects()
    ):
        clash = found.table == taken.table and found.clashes(taken)
        if clash and (nodes := _common(mine.spec.groups[i].members, other.spec.groups[at[0]].members)):
            yield Collision(f"spec.groups[{i}].{field}[{j}]", f"{found.text} on {nodes}", found.HINT)


def _common(members: Iterable[str], others: Iterable[str]) -> str:
    """Return the nodes that are in both, separated by commas."""
    return ", ".join(sorted(set(members).intersection(others)))
