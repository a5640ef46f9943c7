"""A standby's requests for one of the owner's shared addresses, which replace heartbeats on a port ([PORT-16]).

Broadcasts reach every host, also the provider's router, so they are rare. With short intervals, the standby therefore
*watches* the owner in between: it sends the same request to the owner's MAC address, about as often as a heartbeat.
"""

from __future__ import annotations

import dataclasses

from vyos_agent.core.model import Replies
from vyos_agent.core.ports.evidence import ENOUGH_REQUESTS, has_replied

LAN_WATCH_MS = 500
UPLINK_WATCH_MS = 250
"""The shortest time between two such requests on all LANs of a node together, and on all its uplinks. One trunk may
carry them all, and its switch limits the rate of ARP packets."""


@dataclasses.dataclass(slots=True)
class OwnerWatch:
    """How one address of the owner has replied."""

    replies: Replies
    watched: int = 1
    """How many addresses this node asks for on ports of the same kind, in all its clusters."""
    _first_miss_ms: int | None = None
    """When the first of the latest requests without a reply was sent."""
    _silence_ms: int = 0

    def record(self, replied: bool, asked_ms: int) -> None:
        """Apply the result of a request."""
        self.replies = self.replies.after(replied)
        if replied:
            self._first_miss_ms = None
        elif self._first_miss_ms is None:
            self._first_miss_ms = asked_ms
        self._silence_ms = 0 if self._first_miss_ms is None else asked_ms - self._first_miss_ms

    def interval_ms(self, keepalive_ms: int, *, is_uplink: bool) -> int:
        """Return the time between two requests while the owner replies."""
        return max(keepalive_ms, self.watched * (UPLINK_WATCH_MS if is_uplink else LAN_WATCH_MS))

    def is_silent(self, keepalive_ms: int, dead_ms: int) -> bool:
        """Whether the replies are missing for as long as the heartbeats of a member that counts as dead.

        The dead interval begins at the last heartbeat that arrives, one keepalive interval before the first lost one.
        """
        has_missed_enough = self.replies.asked >= ENOUGH_REQUESTS and not has_replied(
            self.replies, within=ENOUGH_REQUESTS
        )
        return has_missed_enough and keepalive_ms + self._silence_ms >= dead_ms
