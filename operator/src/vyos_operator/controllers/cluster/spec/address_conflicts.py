"""Addresses that several clusters claim on the same node, and which cluster gets each of them. Pure.

Two clusters with the same address on one node would undo each other's changes. The cluster that holds an address keeps
it; otherwise the older cluster gets it. Age alone is not enough: an older cluster could be edited to claim an address
that agents already hold for a younger one. Rejected clusters keep running, so both would hold it.

The same applies to virtual MAC addresses, routes and rules, and to a shared address that is a heartbeat target. It also
applies to host services, because the standby of one cluster would stop what the owner of the other starts. But stored
configurations may have one unit in two clusters. Both then keep it, and their other edits are applied.

A *place* is one such item on one node (`AddressOnNode`). A cluster *requests* the places in its spec, and *holds* those
in its members' ConfigMaps. Both together are its *claim* (`AddressRequest`). `Claims` finds the clusters that compete
with one, and `conflicts` decides between them.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Iterable, Iterator
from typing import NamedTuple, TypeVar

from vyos_api.agent import collisions
from vyos_api.agent.node_config import KernelObject, NodeConfig

K = TypeVar("K")


class AddressOnNode(NamedTuple):
    """An IP address, a virtual MAC address, a route, a rule or a host service on a node."""

    node: str
    address: str
    """An opaque key that is equal for addresses, macvlans, routes or rules that can conflict."""
    kernel_object: KernelObject | None = None
    is_target: bool = False
    """Whether the node sends heartbeats from or to the address. Several clusters may do so."""
    is_unit: bool = False

    @property
    def slot(self) -> tuple[str, str]:
        """The index key. Only claims with the same key can conflict."""
        return self.node, self.address

    @property
    def text(self) -> str:
        """The name of the address, route or rule, for messages."""
        return self.kernel_object.text if self.kernel_object else self.address

    def excludes(self, other: AddressOnNode) -> bool:
        """Return whether this claim conflicts with another cluster's claim that has the same `slot`."""
        if self.kernel_object and other.kernel_object:
            return self.kernel_object.clashes(other.kernel_object)
        return not (self.is_target and other.is_target)


@dataclasses.dataclass(frozen=True, slots=True)
class AddressRequest:
    """The addresses that a cluster asks for and holds, and its creation time."""

    cluster: str
    created: str
    """The creationTimestamp. Its fixed format makes it sortable as text."""
    requested: frozenset[AddressOnNode]
    held: frozenset[AddressOnNode]
    orphans: tuple[str, ...] = ()
    """If the cluster was deleted, the names of its remaining ConfigMaps."""

    def rank(self, other: AddressOnNode) -> tuple[bool, str, str]:
        """Return the sort key for a conflict. The current holder wins, then the older cluster, then the lower name."""
        holds = any(place.slot == other.slot and place.excludes(other) for place in self.held)
        return (not holds, self.created, self.cluster)


@dataclasses.dataclass(frozen=True, slots=True)
class Conflict:
    """An address that another cluster gets."""

    place: AddressOnNode
    winner: str
    held: bool
    """Whether the winner holds the address. If not, it wins by its age or its name."""


def places(config: NodeConfig) -> frozenset[AddressOnNode]:
    """Return each address, macvlan, route, rule and unit on each member that may have it, and heartbeat targets."""
    return frozenset(place for member in config.members for place in _places(config, member))


def _places(config: NodeConfig, member: str) -> Iterator[AddressOnNode]:
    for group in config.groups:
        if member in group.members:
            for claim in collisions.claims(group):
                yield AddressOnNode(member, claim.slot, claim.kernel_object, is_unit=claim.is_unit)
    for nodes in config.unicast_addresses.values():
        yield from (AddressOnNode(member, ip, is_target=True) for ip in nodes.values())


def held(config: NodeConfig | None) -> frozenset[AddressOnNode]:
    """Return the addresses, routes and rules that a configuration reserves on its node. None reserves nothing."""
    if config is None:
        return frozenset()
    shared_ips = config.shared_node_addresses or ()
    # Reserve the heartbeat targets. No Node reports a last known address, so another cluster could otherwise claim it.
    targets = (ip for addresses in config.nodes.values() for ip in addresses if ip not in shared_ips)
    return frozenset(
        (*_places(config, config.node), *(AddressOnNode(config.node, ip, is_target=True) for ip in targets))
    )


def conflicts(request: AddressRequest, others: Iterable[AddressRequest]) -> tuple[Conflict, ...]:
    """Return the addresses that `request` asks for but does not get, sorted by address and node."""
    competitors: dict[tuple[str, str], list[tuple[AddressRequest, AddressOnNode]]] = {}
    for other in others:
        for theirs in other.requested | other.held:
            competitors.setdefault(theirs.slot, []).append((other, theirs))
    lost = []
    for place in request.requested:
        if place.is_unit and place in request.held:
            continue
        winners = [
            other.rank(place)
            for other, theirs in competitors.get(place.slot, ())
            if place.excludes(theirs) and other.rank(place) < request.rank(theirs)
        ]
        if winners:
            only_claims, _, winner = min(winners)
            lost.append(Conflict(place, winner, not only_claims))
    return tuple(sorted(lost, key=lambda conflict: (conflict.place.text, conflict.place.node)))


class Claims:
    """The claims of all clusters. They are indexed by address, so that a change affects only competing clusters."""

    def __init__(self) -> None:
        self._by_cluster: dict[str, AddressRequest] = {}
        self._by_place: dict[tuple[str, str], set[str]] = {}
        self.holders: dict[str, set[str]] = {}
        """The clusters that hold each shared address, on any node."""

    def replace(self, name: str, claim: AddressRequest | None) -> frozenset[str]:
        """Replace or delete (None) the claim of a cluster. Returns the other clusters that must be reconciled."""
        before = self._by_cluster.get(name)
        if claim == before:
            return frozenset()
        old = _slots(before)
        new = _slots(claim)
        _reindex(self._by_place, name, old, new)
        _reindex(self.holders, name, held_addresses(before), held_addresses(claim))
        if claim is None:
            self._by_cluster.pop(name, None)
        else:
            self._by_cluster[name] = claim
        return self._sharing(name, old | new)

    def of(self, name: str) -> AddressRequest | None:
        """Return the claim of a cluster."""
        return self._by_cluster.get(name)

    def competing(self, name: str) -> tuple[AddressRequest, ...]:
        """Return the claims of other clusters that share an address and node with `name`."""
        sharing = self._sharing(name, _slots(self._by_cluster.get(name)))
        return tuple(self._by_cluster[other] for other in sorted(sharing))

    def _sharing(self, name: str, wanted: set[tuple[str, str]]) -> frozenset[str]:
        return frozenset(other for place in wanted for other in self._by_place.get(place, ()) if other != name)


def held_addresses(claim: AddressRequest | None) -> set[str]:
    """Return the shared addresses that a cluster holds on any node."""
    if claim is None:
        return set()
    return {place.address for place in claim.held if not (place.is_target or place.is_unit or place.kernel_object)}


def _slots(claim: AddressRequest | None) -> set[tuple[str, str]]:
    return {place.slot for place in claim.requested | claim.held} if claim else set()


def _reindex(index: dict[K, set[str]], cluster: str, old: set[K], new: set[K]) -> None:
    """Move a cluster from the `old` keys of an index to the `new` ones."""
    for key in old - new:
        index[key].discard(cluster)
        if not index[key]:
            del index[key]
    for key in new - old:
        index.setdefault(key, set()).add(cluster)
