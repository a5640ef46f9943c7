"""How long a quorum lets this member hold the addresses of one group.

`GroupMachine` begins and ends a claim. In between, `QuorumRule` collects the votes, and reports when the quorum ends.
No address gets a lifetime beyond that, so the kernel removes it in time even if the daemon hangs ([QUORUM-2]).
"""

from __future__ import annotations

import enum

from vyos_agent.core.model import NEVER_MS, MemberId
from vyos_api.lease_timing import LIFETIME_MIN_MS

CONFIRM_MS = 1_000
"""How long a new claim waits for votes before it is given up. Its frames are repeated every 50 ms."""
GIVEN_MS = 2_000
"""How long an owner that has given the group away may hold the addresses without new votes ([QUORUM-8])."""


class _Support(enum.Enum):
    """The result of the last count."""

    PENDING = enum.auto()
    """The claim is new, and has had no quorum yet."""
    ENOUGH = enum.auto()
    """The quorum lasts for at least the shortest lifetime of an address, or no quorum is needed."""
    EXPIRING = enum.auto()
    """The quorum ends too soon for another renewal. More votes may still save the claim."""


class Authority:
    """The votes for this member's claim to one group. Without a quorum rule, the claim never expires."""

    def __init__(self) -> None:
        self.until_ms = NEVER_MS
        """When the quorum ends if no more votes arrive."""
        self.floor = 0
        """The newest sequence number sent before the claim. Only later acknowledgements are votes for it."""
        self.votes_ms: dict[MemberId, int] = {}
        """When each vote expires. The voter is bound at least until then."""
        self._since_ms = 0
        self._support = _Support.ENOUGH

    @property
    def pending(self) -> bool:
        """Whether this is a new claim that has no quorum yet."""
        return self._support is _Support.PENDING

    @property
    def open(self) -> bool:
        """Whether an address could be added or renewed when the votes were last counted."""
        return self._support is _Support.ENOUGH

    def begin(self, floor: int, now: int) -> None:
        """Ask for votes for a new claim."""
        self.floor = floor
        self._since_ms = now
        self.until_ms = 0
        self._support = _Support.PENDING
        self.votes_ms = {}

    def vote(self, me: MemberId) -> None:
        """Count this member's own vote. The adopted addresses show that its previous incarnation voted for itself."""
        self.votes_ms[me] = NEVER_MS

    def end(self) -> None:
        """Reset everything, because the claim or the quorum rule has ended."""
        self.until_ms = NEVER_MS
        self._support = _Support.ENOUGH
        self.votes_ms = {}

    def count(self, until_ms: int, now: int) -> bool:
        """Record until when a quorum supports the claim. Returns whether addresses may be added again from now on."""
        was_open = self.open
        self.until_ms = until_ms
        if self.life_ms(now) >= LIFETIME_MIN_MS:
            self._support = _Support.ENOUGH
            return not was_open
        if was_open:
            self._support = _Support.EXPIRING
        return False

    def life_ms(self, now: int) -> int:
        """Return the longest lifetime that an address may get now, rounded down to whole seconds."""
        return max(0, self.until_ms - now) // 1_000 * 1_000

    def is_lost(self, now: int) -> bool:
        """Whether the claim must be given up, because no quorum supports it."""
        return now >= self.due_ms()

    def due_ms(self) -> int:
        """When the claim ends if no more votes arrive."""
        return self._since_ms + CONFIRM_MS if self.pending else self.until_ms
