"""The addresses of a kernel, with lifetimes in whole seconds and late removal."""

from __future__ import annotations

import random
from collections.abc import Mapping

from vyos_api.node_config import Address

LATE_MS = 1_100
"""How late a kernel may remove an expired address: docs/protocol.md [LEASE-1]. The core has its own constant."""


class Kernel:
    """The addresses of one machine, by its own clock. They survive the daemon, but not a power loss."""

    def __init__(self, rng: random.Random) -> None:
        self._rng = rng
        self._ends_ms: dict[Address, int] = {}
        """When each address expires. The kernel may remove it up to 1.1 s later."""
        self._gone_ms: dict[Address, int] = {}
        self.refuses: set[Address] = set()
        self.late_ms = (0, LATE_MS)

    def apply(self, lifetimes_ms: Mapping[Address, int], now: int) -> dict[Address, str]:
        """Add or renew addresses (0: leave unchanged), and remove all others. Return refused ones with the reason."""
        for address in self._gone_ms.keys() - lifetimes_ms.keys():
            del self._gone_ms[address], self._ends_ms[address]
        failed = {}
        late_ms = self._rng.randint(*self.late_ms)
        for address, life_ms in lifetimes_ms.items():
            if life_ms and address in self.refuses:
                failed[address] = "refused"
            elif life_ms:
                self._ends_ms[address] = now + life_ms
                self._gone_ms[address] = now + life_ms + late_ms
        return failed

    def remove(self, address: Address) -> None:
        """Remove an address, as another program could."""
        self._gone_ms.pop(address, None)
        self._ends_ms.pop(address, None)

    def holds(self, now: int) -> frozenset[Address]:
        """Return the addresses that answer ARP now."""
        return frozenset(v for v, t in self._gone_ms.items() if t > now)

    def left_ms(self, now: int) -> dict[Address, int]:
        """Return the remaining lifetimes, from whole seconds and a start time in hundredths (ifa_cacheinfo)."""
        return {v: max(0, self._ends_ms[v] - now) // 10 * 10 for v in self.holds(now)}

    def next_gone_ms(self, now: int) -> int | None:
        """Return when the next address disappears without a renewal."""
        return min((t for t in self._gone_ms.values() if t > now), default=None)
