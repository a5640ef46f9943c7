"""The lease of the addresses, and their adoption after a restart.

The lease is this node's right to hold addresses. It ends with their lifetime in the kernel or, if they are quiet, a
fixed time after the last accepted frame. One lease covers all addresses of a cluster on this node, because they are
renewed in one batch (docs/protocol.md, section 13).

A member that hangs cannot remove its addresses. So they can get a short lifetime, which each heartbeat renews, and
the kernel removes them when the heartbeats stop. A *top-up* is a renewal between two heartbeats. *Quiet* addresses have
a long lifetime instead, and are rarely renewed. They rely on another fence, such as the guardian process.
"""

from __future__ import annotations

import collections
from collections.abc import Mapping

from vyos_agent.core.model import NEVER_MS, Config
from vyos_api.agent.node_config import Address
from vyos_api.lease_timing import LIFETIME_MIN_MS, QUIET_LIFETIME_MS, QUIET_RENEWAL_MS, TOP_UP_MS, lifetime_ms

FRAMES_REMEMBERED = 3
"""How many recent frames limit the lifetime by their dead interval. A peer may have lost the last two ([LEASE-2])."""
RENEWAL_GAP_MAX_MS = 250
"""The longest time for which renewals are skipped: a quarter of the shortest lifetime, to allow for a stall."""


def next_renewal_ms(config: Config, life_ms: int, now: int) -> int:
    """Return when the next renewal is needed, for addresses that get this lifetime now.

    All clusters of a node have the same clock, so their quiet addresses are due at the same moments ([LEASE-11]). With
    very short intervals, even the shortest lifetime lasts much longer than the peers wait ([LEASE-10]).
    """
    if config.quiet and life_ms == QUIET_LIFETIME_MS:
        return (now // QUIET_RENEWAL_MS + 1) * QUIET_RENEWAL_MS
    if config.quiet:  # a handover, whose frames are frequent
        return now + life_ms // 4
    return now + max(0, min(RENEWAL_GAP_MAX_MS, LIFETIME_MIN_MS - TOP_UP_MS - config.dead_ms))


class AddressLease:
    """When the addresses were last renewed, and the dead intervals that this node's recent frames have stated."""

    def __init__(self) -> None:
        self._dead_ms: collections.deque[int] = collections.deque(maxlen=FRAMES_REMEMBERED)
        self.limit_ms = NEVER_MS
        """When the lease of quiet addresses ends unless another frame is sent ([LEASE-12])."""
        self.write_by_ms = NEVER_MS
        """Until when an address may be added or renewed. With a quorum rule, even the shortest lifetime must end before
        the votes expire."""
        self.fresh_until_ms = 0
        """When the next renewal is needed; 0 if it is needed now."""
        self.top_up_ms = 0
        """When the addresses must be renewed if no frame is sent before; 0 means never."""
        self._expiry_ms = 0
        self._frame_ms = 0

    @property
    def end_ms(self) -> int:
        """When the lease ends; 0 if this node has held no address, or has stalled."""
        return min(self._expiry_ms, self.limit_ms)

    def record_sent_frame(self, now: int, dead_ms: int) -> None:
        """Record that a frame with this dead interval was accepted for sending."""
        self._dead_ms.append(dead_ms)
        self._frame_ms = now

    def life_ms(self, config: Config) -> int:
        """Return the lifetime that an address may get now."""
        if config.quiet:
            return QUIET_LIFETIME_MS
        return lifetime_ms(dead_ms=min(self._dead_ms, default=config.dead_ms), keepalive_ms=config.keepalive_ms)

    def renew(self, now: int, life_ms: int, write_by_ms: int, fresh_until_ms: int) -> None:
        """Start a new lease that lasts as long as the shortest lifetime that an address got."""
        self._expiry_ms = now + life_ms
        self.write_by_ms = write_by_ms
        self.fresh_until_ms = fresh_until_ms
        is_quiet = life_ms == QUIET_LIFETIME_MS and fresh_until_ms > now
        self.top_up_ms = fresh_until_ms if is_quiet else self._expiry_ms - TOP_UP_MS

    def outdate(self) -> None:
        """Force the next renewal, even if nothing has changed."""
        self.fresh_until_ms = 0

    def lapse(self) -> None:
        """End the lease: nothing may be added, renewed or announced until the next renewal."""
        self._expiry_ms = 0
        self.fresh_until_ms = 0
        self.top_up_ms = 0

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
        """Whether the previous incarnation ended outside a handover, judging by the remaining lifetimes."""

    @property
    def due_ms(self) -> int:
        """When the adoption must be decided, so that enough lifetime remains to renew the addresses."""
        return self.end_ms - TOP_UP_MS


def left_behind(addresses: tuple[Address, ...], left_ms: Mapping[Address, int], *, quiet: bool) -> dict[Address, int]:
    """Return the group's addresses that are still in the kernel, with their remaining lifetimes.

    A quiet address is treated as having at most the shortest lifetime, because another member may have it already
    ([ADOPT-7]).
    """
    most_ms = LIFETIME_MIN_MS if quiet else NEVER_MS
    return {address: min(left_ms[address], most_ms) for address in addresses if left_ms.get(address, 0) > 0}
