"""Decide to which group a connection belongs (docs/protocol.md [SYNC-6]). Pure.

The owner and its standbys classify each conntrack entry by its addresses alone. The first rule that applies decides:

1. A connection that begins or ends on a member, or has NAT to a member's own address, has no group.
2. One with SNAT to a shared address, or else DNAT from one, has that address's group.
3. Any other has the group whose networks contain its source, or else its destination.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Iterable

from vyos_agent.conntrack.entry import Ends
from vyos_agent.sync_protocol import GroupKey, SyncConfig


class Prefixes:
    """Networks, each with the first group that lists it."""

    def __init__(self, networks: Iterable[tuple[str, GroupKey]]) -> None:
        tables: dict[tuple[int, int], dict[int, GroupKey]] = {}
        for text, key in networks:
            network = ipaddress.ip_network(text)
            host_bits = network.max_prefixlen - network.prefixlen
            table = tables.setdefault((network.max_prefixlen // 8, host_bits), {})
            table.setdefault(int(network.network_address) >> host_bits, key)

        self._tables: dict[int, list[tuple[int, dict[int, GroupKey]]]] = {}
        """Maps each address length in bytes to pairs of host bit count and {network: group}, longest prefix first."""
        for address_bytes, host_bits in sorted(tables):
            self._tables.setdefault(address_bytes, []).append((host_bits, tables[address_bytes, host_bits]))

    def group(self, address: bytes, shortest: int = 0) -> GroupKey | None:
        """Return the group of the longest prefix that contains a packed address, and has `shortest` bits or more."""
        number = int.from_bytes(address, "big")
        for host_bits, groups in self._tables.get(len(address), ()):
            key = groups.get(number >> host_bits)
            if key is not None and len(address) * 8 - host_bits >= shortest:
                return key
        return None


class Classifier:
    """The addresses and networks of all groups of this node."""

    def __init__(self, config: SyncConfig) -> None:
        groups = config.groups.items()
        self.definitions = [(key, group.addresses, group.networks, bool(group.members)) for key, group in groups]
        """The inputs that come from the specs. They are compared to detect an edit."""
        self.shared = {_packed(text): key for key, group in groups for text in group.addresses}
        """The group of each shared address."""
        self.own = frozenset(map(_packed, config.own)).difference(self.shared)
        """This node's addresses that never move. All addresses here are packed."""
        replaced = frozenset(_packed(text) for _, group in groups for text in group.replaced)
        self.replaced = replaced.difference(self.shared, self.own)
        """The previous addresses of the uplinks."""
        peers = frozenset(_packed(text) for cluster in config.clusters for text in cluster.peers)
        self.members = self.own | peers.difference(self.shared)
        """The own addresses of this node and its peers."""
        self.networks = Prefixes((text, key) for key, group in groups for text in group.networks)
        """The networks whose connections are copied."""
        self.subnets = Prefixes((text, key) for key, group in groups for text in group.subnets)
        """The subnets of the shared addresses."""

    def group(self, ends: Ends) -> GroupKey | None:
        """Return a connection's group; None if there is none, or if the connection cannot survive a move."""
        source, destination, reply_source, reply_destination = ends
        shared = self.shared
        of_network = self.networks.group
        if not self.members.isdisjoint(ends) or source in shared or reply_source in shared:
            return None
        if self.has_replaced_nat(ends):
            return None
        by_nat = shared.get(reply_destination) or shared.get(destination)
        # One group's 0.0.0.0/0 must not match connections from the internet to another group's networks.
        return by_nat or of_network(source, shortest=1) or of_network(destination)

    def may_extend(self, earlier: Classifier) -> bool:
        """Return whether this classifier may assign more connections to a group than `earlier` did."""
        removed = map(ipaddress.ip_address, earlier.members - self.members)
        return self.definitions != earlier.definitions or not all(ip.is_link_local for ip in removed)

    def has_replaced_nat(self, ends: Ends) -> bool:
        """Return whether a connection has NAT to or from an address that the provider has taken back."""
        _, destination, reply_source, reply_destination = ends
        if reply_destination in self.replaced:
            return True
        return destination in self.replaced and destination != reply_source

    def has_shared_snat(self, ends: Ends) -> bool:
        """Return whether a connection has SNAT to a shared address, so that only the owner receives its replies."""
        source, _, _, reply_destination = ends
        return reply_destination in self.shared and reply_destination != source


def _packed(text: str) -> bytes:
    return ipaddress.ip_address(text).packed
