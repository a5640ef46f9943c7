"""The host services of one group on this node: systemd units that run only on the owner.

`guards` sets what is wanted. The daemon starts or stops the units, and reports their state. Frames say whether they
have stopped, so that a new owner can wait for that before it starts its own.
"""

from __future__ import annotations

from vyos_agent.core.election.snapshot import GroupSnapshot
from vyos_agent.core.model import NEVER_MS, MemberId
from vyos_api.states import Serving

LATE_REPORT_MS = 2_000
"""For how long after a carrier's return the daemon may still report a stop that the lease has caused without it."""


class Services:
    """The wanted and the reported state of one group's host services."""

    def __init__(self) -> None:
        self.wanted: bool | None = None
        """Whether the services must run; None until that is decided, which leaves them unchanged."""
        self.reported: Serving | None = None
        self.message = ""
        self.awaited: frozenset[MemberId] = frozenset()
        """The members that must stop the services before this member starts them."""
        self.excused_until_ms = 0
        """Until when a failure is put down to a lease that could not be renewed."""

    def report(self, reported: Serving, message: str) -> None:
        """Record the state that the daemon reports."""
        self.reported = reported
        self.message = message

    def record_carrier(self, now: int, *, is_unplugged: bool) -> None:
        """Record whether this member lacks all heartbeat links, without which it cannot renew the services' lease."""
        self.excused_until_ms = NEVER_MS if is_unplugged else min(self.excused_until_ms, now + LATE_REPORT_MS)

    def track_peers(self, snap: GroupSnapshot, *, may_run: bool) -> None:
        """Find the members that may still run the services. Only a member that `may_run` them waits for any."""
        if not may_run:
            self.awaited = frozenset()
            return
        others = {standing.peer.id for standing in snap.view.standings.values() if not standing.entry.services_stopped}
        others -= snap.node.cut_off.overruled  # they cannot learn that they should stop
        self.awaited = snap.node.presumed_dead.union(others)

    def must_not_start(self, now: int) -> bool:
        """Whether the lease cannot be renewed, or the daemon is still clearing up after it has ended."""
        is_stopping = self.wanted is False and not self.ended
        return self.excused_until_ms == NEVER_MS or (now < self.excused_until_ms and is_stopping)

    def want(self, wanted: bool | None) -> None:
        """Set whether the services must run. A change discards their last reported state."""
        if wanted != self.wanted:
            self.wanted = wanted
            if self.reported is not Serving.ABSENT:
                self.reported = None

    @property
    def ended(self) -> bool:
        """Whether the daemon reports that none of the services runs."""
        return self.reported in (Serving.STOPPED, Serving.ABSENT)

    def are_stopped(self, units: tuple[str, ...]) -> bool:
        """Whether it is certain that none of the services runs here."""
        return not units or (self.wanted is False and self.ended)

    def have_failed(self) -> bool:
        """Whether the services must run, but cannot."""
        return self.wanted is True and self.reported in (Serving.FAILED, Serving.ABSENT)

    def cannot_stop(self) -> bool:
        """Whether the services must stop, but did not."""
        return self.wanted is False and self.reported is Serving.FAILED
