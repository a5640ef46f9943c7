"""The schedule of gratuitous ARPs and neighbor advertisements: a burst, then a slow refresh.

The rules are in docs/protocol.md, section 20. The numbers come from `spec.announcements`, whose defaults are in
`vyos_api.models.announcements`. `daemon.lan.announcer` sends the frames.
"""

from __future__ import annotations

from vyos_agent.core.addresses.announcement_repeats import GAP_MS
from vyos_agent.core.model import NEVER_MS


class AnnouncementTimer:
    """When to announce a group's addresses on the LAN: a burst on arrival, then a slow refresh."""

    def __init__(self) -> None:
        self._count = 0
        """The number of announcements in the latest burst."""
        self._left = 0
        """How many of them are still to be sent."""
        self._urgent_left = 0
        """How many of those are urgent. A burst that is not urgent inherits this from the one that it replaces."""
        self.due_ms = NEVER_MS

    @property
    def is_urgent(self) -> bool:
        """Whether the next announcement belongs to a move, and so does not wait for the port's budget ([ARP-9])."""
        return self._urgent_left > 0

    @property
    def is_mid_burst(self) -> bool:
        """Whether the next announcement belongs to a burst, and is neither its first nor its last."""
        return 1 < self._left < self._count

    def is_imminent(self, now: int) -> bool:
        """Whether the next announcement follows so soon that a repeat would only waste the port's budget."""
        return self.due_ms <= now + GAP_MS

    def burst(self, now: int, count: int, *, urgent: bool = True) -> None:
        """Announce `count` times, beginning now."""
        self._count = count
        self._left = count
        self._urgent_left = count if urgent else min(count, self._urgent_left)
        self.due_ms = now

    def cancel(self) -> None:
        """Announce nothing more, because the group is given away."""
        self._left = 0
        self._urgent_left = 0
        self.due_ms = NEVER_MS

    def take(self, now: int, *, interval_ms: int, refresh_ms: int) -> None:
        """Count one announcement that is made now, and schedule the next."""
        self._left = max(0, self._left - 1)
        self._urgent_left = max(0, self._urgent_left - 1)
        self.due_ms = now + (interval_ms if self._left else refresh_ms)
