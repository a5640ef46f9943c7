"""The addresses that the last member of a group goes on without, because its kernel rejects them ([LINK-11]).

An owner normally releases the whole group for one rejected address, so that another member can serve all of it. If no
other member lives, that would only cut off the remaining clients. For example, r2 has IPv6 disabled:

    r1 dies           r2 takes over, and serves the IPv4 address alone
    every RETRY_MS    r2 tries the IPv6 address again
    r1 is ready       r2 tries it at once, and releases the group if it is still rejected
"""

from __future__ import annotations

from collections.abc import Iterable

from vyos_agent.core.election.snapshot import GroupSnapshot
from vyos_api.agent.node_config import Address

RETRY_MS = 10_000


class RejectedAddresses:
    """The rejected addresses of one group."""

    def __init__(self) -> None:
        self.are_tolerated = False
        """Whether this member has been the only living one, and no other has been ready to serve since."""
        self.addresses: frozenset[Address] = frozenset()
        """The addresses that were rejected, and have not been held since."""
        self.retry_ms: int | None = None
        """When to try them again; None while they are being tried."""

    @property
    def skipped(self) -> frozenset[Address]:
        """The addresses that must not be added now."""
        return frozenset() if self.retry_ms is None else self.addresses

    def record(self, addresses: Iterable[Address], now: int) -> None:
        """Go on without these addresses."""
        self.addresses = self.addresses.union(addresses)
        self.retry_ms = now + RETRY_MS

    def review(self, addresses: Iterable[Address], snap: GroupSnapshot) -> None:
        """Decide whether to go on without the rejected ones of the group's `addresses`, or to try them again."""
        others = [standing.entry for standing in snap.view.standings.values() if not standing.peer.leaving]
        is_alone = not (others or snap.view.claims)
        can_be_replaced = bool(snap.view.claims) or any(entry.ready for entry in others)
        self.are_tolerated = is_alone or (self.are_tolerated and not can_be_replaced)
        if self.retry_ms is not None and (snap.now >= self.retry_ms or not self.are_tolerated):
            self.retry_ms = None
        if self.addresses and self.retry_ms is None:
            self.addresses = self.addresses.intersection(addresses) - snap.node.held

    def forget(self) -> None:
        """Forget the addresses, because this member no longer owns the group."""
        self.addresses = frozenset()
        self.retry_ms = None
