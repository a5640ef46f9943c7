"""Choose the source addresses of heartbeats. A shared address is never used as a source.

The kernel would choose a shared address whenever that is the first one of its interface. Another member that holds the
same address drops such a datagram, so two owners would never hear each other.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Callable, Collection, Iterable

from vyos_agent.daemon.kernel.rtnetlink import IpAddress, KernelAddress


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
        present = [e for e in entries if not e.ip.is_loopback]
        numbered = {(e.index, e.ip.version) for e in present}
        lost = [e for e in self._entries if e.index in indexes and (e.index, e.ip.version) not in numbered]
        self._entries = [e for e in (*present, *lost) if e.address not in shared]
        self._indexes = indexes
        self._named = named

    def for_group(self, group: str, index: int) -> str | None:
        """Return the source for a multicast group on an interface; None if the node has no suitable address."""
        ip = ipaddress.ip_address(group)
        on_link = ip.version == 6 and ip.packed[1] & 0xF <= 2  # the scope of the group (RFC 4291 section 2.7)
        on_interface = (e for e in self._entries if e.index == index)
        elsewhere = (e for e in self._entries if not e.ip.is_link_local)
        best = self._best(ip, on_interface, lambda e: (e.ip.is_link_local == on_link,))
        return best or self._best(ip, elsewhere, lambda _: ())

    def for_member(self, address: str) -> str | None:
        """Return the source for another member's node address; None if the node has no suitable address."""
        ip = ipaddress.ip_address(address)
        usable = (e for e in self._entries if not e.ip.is_link_local)
        return self._best(ip, usable, lambda e: (ip in e.network, e.address in self._named, e.index in self._indexes))

    @staticmethod
    def _best(
        to: IpAddress, usable: Iterable[KernelAddress], rank: Callable[[KernelAddress], tuple[bool, ...]]
    ) -> str | None:
        """Return the best source address by `rank`. A /32 or /128 loses a tie, because another program may share it."""
        candidates = [e for e in usable if e.ip.version == to.version]
        best = max(candidates, key=lambda e: (*rank(e), e.prefix < e.ip.max_prefixlen), default=None)
        return None if best is None else best.address
