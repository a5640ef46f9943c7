"""How long a member backs off from a group after a failure.

A standby cannot test a host service, a route or a check with `when: Owner`, so it remembers its failure for this long.
"""

from __future__ import annotations

BACKOFF_MS = 30_000
"""How long a member backs off after its first failure. The time doubles with each further failure ([MOVE-5])."""
BACKOFF_MAX_MS = 3_600_000
"""The longest backoff. After this much time without a failure, the backoff is reset to `BACKOFF_MS`."""
RETRY_MS = 1_000
"""After n earlier failures, a member waits 2^n - 1 times this long before it claims a released group ([ELECT-10])."""


class FailureBackoff:
    """An exponential backoff: 30 s x 2^n, at most an hour."""

    def __init__(self) -> None:
        self.until_ms = 0
        self.retry_ms = 0
        """The earliest time at which this member may claim the group after another member has released it."""
        self.reclaim_ms = 0
        """The earliest time at which this member may claim the group again after releasing it. This delay does not
        grow, because the group has no owner meanwhile."""
        self._allows_trial = False
        self._failures = 0

    def is_active(self, now: int) -> bool:
        """Whether the backoff is running."""
        return now < self.until_ms

    def is_blocking(self, now: int) -> bool:
        """Whether the backoff is running, and allows no trial."""
        return self.is_active(now) and not self._allows_trial

    def awaits_trial(self, now: int) -> bool:
        """Whether the backoff is running, but a fault of the owner justifies one more attempt ([MOVE-16])."""
        return self.is_active(now) and self._allows_trial

    def fail(self, now: int, *, addresses: bool = False, allows_trial: bool = False) -> None:
        """Record a failure, and start a longer backoff. `addresses` is true if holding the addresses failed.

        `allows_trial` has no effect while the backoff of an earlier failure allows none.
        """
        self._allows_trial = allows_trial and not self.is_blocking(now)
        if now - self.until_ms >= BACKOFF_MAX_MS:
            self._failures = 0
        self.until_ms = now + min(BACKOFF_MAX_MS, BACKOFF_MS * 2**self._failures)
        if addresses:
            self.retry_ms = now + min(BACKOFF_MS, RETRY_MS * (2**self._failures - 1))
        self.reclaim_ms = now + BACKOFF_MS
        # More doublings than this would exceed the maximum in any case.
        self._failures = min(self._failures + 1, BACKOFF_MAX_MS.bit_length())

    def reset(self) -> None:
        """Forget all failures, after a user's command or a repair."""
        self.until_ms = 0
        self.retry_ms = 0
        self.reclaim_ms = 0
        self._failures = 0
