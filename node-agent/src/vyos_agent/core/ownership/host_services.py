"""The host services of one group on this node, and the backoff after a failure."""

from __future__ import annotations

from collections.abc import Iterable

from vyos_agent.core.model import MemberId
from vyos_api.states_and_reasons import Serving

BACKOFF_MS = 30_000
"""How long a member backs off after its first failure. The time doubles with each further failure ([MOVE-5])."""
BACKOFF_MAX_MS = 3_600_000
"""The longest backoff, and the time without a failure after which it starts at `BACKOFF_MS` again."""
RETRY_MS = 1_000
"""After n earlier failures, a member does not claim a released group for 2^n - 1 times this ([ELECT-10])."""


class FailureBackoff:
    """An exponential backoff: 30 s x 2^n, at most an hour."""

    def __init__(self) -> None:
        self.until_ms = 0
        self.retry_ms = 0
        """Until when this member does not claim a group that another member has released."""
        self.reclaim_ms = 0
        """Until when it does not claim a group that it has released itself. This time does not grow, because the group
        has no owner meanwhile."""
        self._failures = 0

    def active(self, now: int) -> bool:
        """Whether the backoff is running."""
        return now < self.until_ms

    def fail(self, now: int, *, addresses: bool = False) -> None:
        """Record a failure, and start a longer backoff. `addresses`: the member could not hold them."""
        if now - self.until_ms >= BACKOFF_MAX_MS:
            self._failures = 0
        self.until_ms = now + min(BACKOFF_MAX_MS, BACKOFF_MS << self._failures)
        if addresses:
            self.retry_ms = now + min(BACKOFF_MS, (RETRY_MS << self._failures) - RETRY_MS)
        self.reclaim_ms = now + BACKOFF_MS
        self._failures = min(self._failures + 1, BACKOFF_MAX_MS.bit_length())

    def reset(self) -> None:
        """Forget all failures, after a user's command."""
        self.until_ms = self.retry_ms = self.reclaim_ms = self._failures = 0


class Services:
    """The wanted and the reported state of one group's host services."""

    def __init__(self) -> None:
        self.wanted: bool | None = None
        """Whether they must run; None: not decided yet, so they are left unchanged."""
        self.reported: Serving | None = None
        self.message = ""
        self.awaited: frozenset[MemberId] = frozenset()
        """Members that must stop them before this one starts them."""

    @property
    def shown(self) -> object:
        """Everything that the report depends on."""
        return self.wanted, self.reported, self.awaited

    def report(self, reported: Serving, message: str) -> None:
        """Record the state that the daemon reports."""
        self.reported, self.message = reported, message

    def await_stop(self, members: Iterable[MemberId]) -> None:
        """Set the members that must stop the services before this one starts them."""
        self.awaited = frozenset(members)

    def want(self, wanted: bool | None) -> None:
        """Change the wanted state. An earlier report does not count for it."""
        if wanted != self.wanted:
            self.wanted = wanted
            if self.reported is not Serving.ABSENT:
                self.reported = None

    @property
    def ended(self) -> bool:
        """Whether the daemon reports that none of the services runs."""
        return self.reported in (Serving.STOPPED, Serving.ABSENT)

    def stopped(self, units: tuple[str, ...]) -> bool:
        """Whether it is certain that none of the services runs here."""
        return not units or (self.wanted is False and self.ended)

    def failed(self) -> bool:
        """Whether the services must run, but cannot."""
        return self.wanted is True and self.reported in (Serving.FAILED, Serving.ABSENT)

    def cannot_stop(self) -> bool:
        """Whether the services must stop, but did not."""
        return self.wanted is False and self.reported is Serving.FAILED
