"""Addresses that several clusters claim on the same node, and which cluster gets each of them. Pure.

Two clusters with the same address on one node would undo each other's changes. The cluster that holds an address keeps
it; otherwise the older cluster gets it. Age alone is not enough: an older cluster could be edited to claim an address
that agents already hold for a younger one. Refused clusters keep running, so both would hold it.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Iterable
from typing import NamedTuple

from vyos_api.node_config import NodeConfig


class AddressOnNode(NamedTuple):
    """An IP address or a virtual MAC address on a node."""

    node: str
    address: str
    """`Address.scoped` or `Macvlan.text`. Both may include an interface, so this is only compared, and never parsed."""


@dataclasses.dataclass(frozen=True, slots=True)
class AddressRequest:
    """The addresses that a cluster asks for and holds, and its creation time."""

    cluster: str
    created: str
    """RFC 3339 in UTC and whole seconds, as written by the API server, so that it can be sorted as text."""
    requested: frozenset[AddressOnNode]
    held: frozenset[AddressOnNode]

    def rank(self, place: AddressOnNode) -> tuple[bool, str, str]:
        """Return the sort key for a place: a cluster that holds it comes first, then the older one, then by name."""
        return (place not in self.held, self.created, self.cluster)


@dataclasses.dataclass(frozen=True, slots=True)
class Conflict:
    """An address that another cluster gets."""

    place: AddressOnNode
    winner: str
    held: bool


def places(config: NodeConfig) -> frozenset[AddressOnNode]:
    """Return every address and every macvlan on every member that may hold it."""
    return frozenset(
        AddressOnNode(member, name)
        for group in config.groups
        for name in (*(address.scoped for address in group.addresses), *(each.text for each in group.macvlans))
        for member in group.members
    )


def held(config: NodeConfig | None) -> frozenset[AddressOnNode]:
    """Return what a configuration allows its own member to hold; nothing if the configuration is unreadable."""
    return frozenset(place for place in places(config) if place.node == config.node) if config else frozenset()


def conflicts(mine: AddressRequest, others: Iterable[AddressRequest]) -> tuple[Conflict, ...]:
    """Return the addresses that `mine` asks for but does not get, sorted by address and node."""
    found = []
    for place in mine.requested:
        rivals = [other for other in others if place in other.requested or place in other.held]
        winner = min([mine, *rivals], key=lambda claim: claim.rank(place))
        if winner is not mine:
            found.append(Conflict(place, winner.cluster, place in winner.held))
    return tuple(sorted(found, key=lambda c: (c.place.address, c.place.node)))


class Claims:
    """The claims of all clusters, indexed by address, so that a change only affects clusters that share one."""

    def __init__(self) -> None:
        self._by_cluster: dict[str, AddressRequest] = {}
        self._by_place: dict[AddressOnNode, set[str]] = {}

    def replace(self, name: str, claim: AddressRequest | None) -> frozenset[str]:
        """Replace or delete (None) the claim of a cluster. Returns the other clusters that must be reconciled."""
        before = self._by_cluster.get(name)
        if claim == before:
            return frozenset()
        old = _all(before)
        new = _all(claim)
        for place in old - new:
            self._by_place[place].discard(name)
            if not self._by_place[place]:
                del self._by_place[place]
        for place in new - old:
            self._by_place.setdefault(place, set()).add(name)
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
        sharing = self._sharing(name, _all(self._by_cluster.get(name)))
        return tuple(self._by_cluster[other] for other in sorted(sharing))

    def _sharing(self, name: str, wanted: frozenset[AddressOnNode]) -> frozenset[str]:
        return frozenset(other for place in wanted for other in self._by_place.get(place, ()) if other != name)


def _all(claim: AddressRequest | None) -> frozenset[AddressOnNode]:
    return claim.requested | claim.held if claim else frozenset()
