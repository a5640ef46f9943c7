"""A claim that has reached nobody must lose against the owner that has the clients ([PORT-13]).

Of two owners, the newer one normally stays, because the clients have followed its announcements. That is wrong if these
never left its switch. For example, the switch of the standby r2 restarts, and spanning tree blocks its trunk:

     0 s   r2 hears neither r1 nor a neighbor.
    20 s   r2 claims the group, because it may be the sole survivor. No host uses that claim: it is *unused*.
    30 s   The trunk forwards. r2 hears r1, which still has all connections, and releases the group.

r2 may hear a neighbor shortly before r1. So a claim counts as used only when the LAN has worked for CONTACT_MS.
"""

from __future__ import annotations

CONTACT_MS = 2_500
"""How long two members may need to hear each other once a port forwards: a second until the next IGMP report,
FRAME_GAP_MS until the next frame, and a margin of a second."""
FRAME_GAP_MS = 500
"""The longest time between two frames of a member with an unused claim. It bounds how long the LAN sees two holders."""
FRAME_LEAD_MS = 30
"""How long a frame precedes each announcement of an unused claim: a round trip, and the owner's delay of a reply. If
the port has begun to forward, the reply ends the claim before it draws a client, whose connections would be reset."""


class UnusedClaims:
    """The groups that this member has claimed while it reached nobody, and in which it has served nobody since."""

    def __init__(self) -> None:
        self.groups: frozenset[str] = frozenset()
        self._owned: frozenset[str] = frozenset()
        self._reached_nobody = False
        self._contact_since_ms = 0

    def update(self, owned: frozenset[str], now: int, *, reaches_nobody: bool) -> None:
        """Apply the groups that this member owns, and whether it hears neither a peer nor a neighbor."""
        if self._reached_nobody:  # the last decisions were made in that state
            self.groups |= owned - self._owned
            self._contact_since_ms = now
        elif now >= self._contact_since_ms + CONTACT_MS:
            self.groups = frozenset()
        self.groups &= owned
        self._owned = owned
        self._reached_nobody = reaches_nobody
