"""Addresses of one group that no member has held yet. Another host on the LAN may have them.

An owner adds such an address only after a conflict probe by ARP or neighbor discovery (docs/protocol.md [ELECT-17] to
[ELECT-20]). No member has used the address yet, so this delays no takeover and no planned move.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable

from vyos_agent.core.model import NEVER_MS
from vyos_api.agent.node_config import Address

ASK_AGAIN_MS = 1_000
"""The first delay before an address that another host has is probed again. It doubles after each conflict probe."""
ASK_AGAIN_MAX_MS = 10_000
"""The longest such delay."""


class FirstUse:
    """The addresses of one group that no member has held, as far as this member knows."""

    def __init__(self) -> None:
        self.awaited = False
        """Whether the group was claimed for the first time, and the conflict probe has no result yet."""
        self.is_about_to_add = False
        """Whether the group was claimed for the first time, and the kernel has not added the addresses yet."""
        self._needs_conflict_probe: frozenset[str] = frozenset()
        """The addresses that no member has held, by `Address.scoped`."""
        self._asks = False
        self._ask_ms = 0
        self._wait_ms = ASK_AGAIN_MS

    @property
    def withheld(self) -> frozenset[str]:
        """The addresses that an owner must not add yet."""
        return self._needs_conflict_probe if self._asks else frozenset()

    def configure(self, needs_conflict_probe: Iterable[str], now: int, *, asks: bool) -> None:
        """Apply a configuration. Unused addresses wait for a probe only if `asks` is true (conflictPolicy: Refuse)."""
        new = frozenset(needs_conflict_probe)
        if new - self._needs_conflict_probe:
            self._ask_ms = now
            self._wait_ms = ASK_AGAIN_MS
        self._needs_conflict_probe = new
        self._asks = asks
        if not self.withheld:
            self.awaited = False

    def known(self, addresses: Iterable[str]) -> frozenset[str]:
        """Return the group's addresses that a member has held."""
        return frozenset(addresses) - self._needs_conflict_probe

    def begin(self, now: int, *, first: bool) -> None:
        """Schedule a conflict probe for a newly claimed group. `first` is true for a first claim."""
        self._ask_ms = now
        self._wait_ms = ASK_AGAIN_MS
        self.awaited = first and bool(self.withheld)
        self.is_about_to_add = first

    def ask(self, addresses: Iterable[Address], now: int) -> tuple[Address, ...]:
        """Return the withheld addresses if a conflict probe is due, and schedule the next probe."""
        if now < self._ask_ms:
            return ()
        due = tuple(address for address in addresses if address.scoped in self.withheld)
        if due:
            self._ask_ms = now + self._wait_ms
            self._wait_ms = min(2 * self._wait_ms, ASK_AGAIN_MAX_MS)
        return due

    def record_probe(self, free: Collection[str]) -> None:
        """Record the result of a conflict probe. No other host has the addresses `free`, so they can be added."""
        self.awaited = False
        self.record_held(free)

    def record_added(self) -> None:
        """End a first claim, because the kernel has added or rejected each of its addresses."""
        self.is_about_to_add = False

    def record_held(self, addresses: Collection[str]) -> None:
        """Record addresses that a member holds or may add."""
        if not self._needs_conflict_probe.isdisjoint(addresses):
            self._needs_conflict_probe = self._needs_conflict_probe.difference(addresses)

    def learn(self, withheld: frozenset[str]) -> None:
        """Record which addresses the owner must not add yet, according to its frames or its kernel."""
        self._needs_conflict_probe = withheld

    def due_ms(self) -> int:
        """When to call `ask`."""
        return self._ask_ms if self.withheld else NEVER_MS
