"""Choose the source addresses of heartbeats. A shared address is never used as a source.

The kernel would choose a shared address whenever that is the first one of its interface. Another member that holds the
same address drops such a datagram, so two owners would never hear each other.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Callable, Collection, Iterable

from vyos_agent.daemon.kernel.rtnetlink import IpAddress, KernelAddress

LINK_LOCAL_SCOPE = 2
"""An IPv6 multicast address has its scope in the low four bits of its second byte (RFC 4291 section 2.7)."""


class Sources:
    """The node's own addresses that one cluster may send from. Call `update` when they change."""

    def __init__(self) -> None:
        self._entries: list[KernelAddress] = []
        self._indexes: Collection[int] = ()
        self._named: Collection[str] = ()

    def update(
        self,
        entries: Iterable[KernelAddress],
        *,
        indexes: Collection[int],
        shared: Collection[str],
        named: Collection[str],
    ) -> None:
        """Set the node's addresses. `indexes` are heartbeat interfaces, and `named` are configured node addresses.

        A heartbeat interface that has lost its last address, as during a renewal by DHCP, keeps it as a source.
        Reverse-path filters of other members would drop frames from any other address.
        """
        present = [entry for entry in entries if not entry.ip.is_loopback]
        numbered = {(entry.index, entry.ip.version) for entry in present}
        previous = (entry for entry in self._entries if entry.index in indexes)
        lost = [entry for entry in previous if (entry.index, entry.ip.version) not in numbered]
        self._entries = [entry for entry in (*present, *lost) if entry.address not in shared]
        self._indexes = indexes
        self._named = named

    def for_group(self, group: str, index: int) -> str | None:
        """Return the source for a multicast group on an interface; None if the node has no suitable address."""
        ip = ipaddress.ip_address(group)
        is_link_local = ip.version == 6 and (ip.packed[1] & 0xF) <= LINK_LOCAL_SCOPE

        # An address of the interface comes first, if possible with the scope of the group.
        on_interface = (entry for entry in self._entries if entry.index == index)
        if best := self._best(ip, on_interface, rank=lambda entry: (entry.ip.is_link_local == is_link_local,)):
            return best
        elsewhere = (entry for entry in self._entries if not entry.ip.is_link_local)
        return self._best(ip, elsewhere, rank=lambda _: ())

    def for_member(self, address: str) -> str | None:
        """Return the source for another member's node address; None if the node has no suitable address."""
        ip = ipaddress.ip_address(address)

        def rank(entry: KernelAddress) -> tuple[bool, ...]:
            is_in_same_subnet = ip in entry.network
            is_node_address = entry.address in self._named
            is_on_heartbeat_interface = entry.index in self._indexes
            return is_in_same_subnet, is_node_address, is_on_heartbeat_interface

        usable = (entry for entry in self._entries if not entry.ip.is_link_local)
        return self._best(ip, usable, rank)

    @staticmethod
    def _best(
        to: IpAddress, usable: Iterable[KernelAddress], rank: Callable[[KernelAddress], tuple[bool, ...]]
    ) -> str | None:
        """Return the best source address by `rank`. A /32 or /128 loses a tie, because another program may share it."""
        candidates = [entry for entry in usable if entry.ip.version == to.version]
        best = max(candidates, key=lambda entry: (*rank(entry), entry.prefix < entry.ip.max_prefixlen), default=None)
        return None if best is None else best.address
