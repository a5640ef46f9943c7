"""The lease of the addresses, and their adoption after a restart.

The kernel removes the addresses of a process that was killed or frozen, before its peers take over. One lease covers
all addresses of a cluster on this node, because they are renewed in one batch (docs/protocol.md, section 13).
"""

from __future__ import annotations

import collections
from collections.abc import Mapping

from vyos_agent.core.model import NEVER_MS
from vyos_api.lease_timing import LIFETIME_MIN_MS, TOP_UP_MS, lifetime_ms
from vyos_api.node_config import Address

FRAMES_REMEMBERED = 3
"""How many frames count for the lifetime: a peer that lost the two newest ones still judges by the third
([LEASE-2])."""
RENEWAL_GAP_MAX_MS = 250
"""A quarter of the shortest lifetime, so that the rest of it covers a stall of the thread that calls the kernel."""


def renewal_gap_ms(dead_ms: int) -> int:
    """Return for how long after a renewal an equal one is unnecessary ([LEASE-10]).

    With very short intervals, even the shortest lifetime lasts much longer than the peers wait for this member.
    """
    return max(0, min(RENEWAL_GAP_MAX_MS, LIFETIME_MIN_MS - TOP_UP_MS - dead_ms))


class AddressLease:
    """When the addresses were last renewed, and the dead intervals by which the peers may judge this node."""

    def __init__(self) -> None:
        self._dead_ms: collections.deque[int] = collections.deque(maxlen=FRAMES_REMEMBERED)
        self.end_ms = 0
        """When the addresses may have expired; 0: this node holds none, or was late."""
        self.write_by_ms = NEVER_MS
        """Until when an address may be added or renewed. With a quorum rule, even the shortest lifetime must end before
        the votes."""
        self.fresh_until_ms = 0
        """Until when the last renewal need not be repeated ([LEASE-10]); 0: the next renewal is needed."""
        self._frame_ms = 0

    def frame_sent(self, now: int, dead_ms: int) -> None:
        """Record that a frame with this dead interval was accepted for sending."""
        self._dead_ms.append(dead_ms)
        self._frame_ms = now

    def life_ms(self, *, dead_ms: int, keepalive_ms: int) -> int:
        """Return the lifetime that an address may get now."""
        return lifetime_ms(dead_ms=min(self._dead_ms) if self._dead_ms else dead_ms, keepalive_ms=keepalive_ms)

    def renew(self, now: int, life_ms: int, write_by_ms: int, gap_ms: int) -> None:
        """Start a new lease, as long as the shortest lifetime that an address got. It is fresh for `gap_ms`."""
        self.end_ms, self.write_by_ms = now + life_ms, write_by_ms
        self.fresh_until_ms = now + gap_ms

    def outdate(self) -> None:
        """Let the next renewal take place, even if it repeats the last one."""
        self.fresh_until_ms = 0

    def lapse(self) -> None:
        """End the lease: nothing may be added, renewed or announced until the next renewal."""
        self.end_ms = self.fresh_until_ms = 0

    def top_up_ms(self) -> int:
        """Return when the addresses must be renewed if no frame is sent before."""
        return self.end_ms - TOP_UP_MS

    def may_top_up(self, now: int, keepalive_ms: int, alone: bool) -> bool:
        """Whether addresses may be renewed between frames ([LEASE-4]).

        This is allowed only within one keepalive after an accepted frame, because the peers count the dead interval
        from that frame. If no peer is living (`alone`), it is always allowed, because no other member can take over.
        """
        return alone or now - self._frame_ms <= keepalive_ms


class Adoption:
    """Addresses of one group that a previous incarnation of this node left in the kernel.

    The group is adopted if the peers acknowledge the new incarnation in time. Until then nothing is renewed, because
    the peers may be about to take over ([ADOPT-1] to [ADOPT-3]).
    """

    def __init__(self, left_ms: Mapping[Address, int], now: int) -> None:
        self.addresses = frozenset(left_ms)
        self.end_ms = now + min(left_ms.values())
        self.owned = max(left_ms.values()) > LIFETIME_MIN_MS
        """Whether the lifetimes show that the previous incarnation was not in a handover when it ended."""

    @property
    def due_ms(self) -> int:
        """When to decide, with just enough lifetime left to renew the addresses."""
        return self.end_ms - TOP_UP_MS


def witnessed(addresses: tuple[Address, ...], left_ms: Mapping[Address, int]) -> dict[Address, int]:
    """Return those of a group's addresses that are alive in the kernel, with their remaining lifetimes."""
    return {address: left_ms[address] for address in addresses if left_ms.get(address, 0) > 0}
