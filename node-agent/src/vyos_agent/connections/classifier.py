"""Decide to which group a connection belongs (docs/protocol.md [SYNC-6]). Pure."""

from __future__ import annotations

import ipaddress

from vyos_agent.connections.entry import Ends
from vyos_api.sync_protocol import GroupKey, Orders


class Classifier:
    """The addresses and networks of all groups of this node."""

    def __init__(self, orders: Orders) -> None:
        groups = [((cluster.id, group.name), group) for cluster in orders.clusters for group in cluster.groups]
        self.shared = {_packed(text): key for key, group in groups for text in group.addresses}
        """The group of each shared address."""
        self.own = frozenset(map(_packed, orders.own)).difference(self.shared)
        peers = frozenset(_packed(text) for cluster in orders.clusters for text in cluster.peers)
        self._members = self.own | peers.difference(self.shared)
        tables: dict[tuple[int, int], dict[int, GroupKey]] = {}
        for key, group in groups:
            for network in map(ipaddress.ip_network, group.networks):
                shift = network.max_prefixlen - network.prefixlen
                table = tables.setdefault((network.max_prefixlen // 8, shift), {})
                table.setdefault(int(network.network_address) >> shift, key)
        self._networks = {size: [(at[1], tables[at]) for at in sorted(tables) if at[0] == size] for size in (4, 16)}
        """By the length of an address: the number of host bits and the groups of such networks, longest prefix
        first."""

    def group(self, ends: Ends) -> GroupKey | None:
        """Return the group of a connection; None if it has none, or if it could not continue on another member."""
        source, destination, reply_source, reply_destination = ends
        shared = self.shared
        if not self._members.isdisjoint(ends) or source in shared or reply_source in shared:
            return None
        return shared.get(reply_destination) or shared.get(destination) or self._of(source) or self._of(destination)

    def masqueraded(self, ends: Ends) -> GroupKey | None:
        """Return the group of a connection that is not copied only because its source is translated to this node.

        kube-proxy does that for Services, too, but it also translates their destination.
        """
        source, destination, reply_source, reply_destination = ends
        forwarded = source not in self._members and source not in self.shared
        return self._of(source) if reply_destination in self.own and forwarded and reply_source == destination else None

    def _of(self, address: bytes) -> GroupKey | None:
        number = int.from_bytes(address, "big")
        for shift, groups in self._networks.get(len(address), ()):
            if (found := groups.get(number >> shift)) is not None:
                return found
        return None


def _packed(text: str) -> bytes:
    return ipaddress.ip_address(text).packed
