"""What the announcements of a peer whose frames do not arrive mean for one group ([LINK-10]).

`owner_beacons` explains these announcements, and judges each one that arrives.
"""

from __future__ import annotations

from vyos_agent.core.election.snapshot import GroupSnapshot
from vyos_agent.core.model import MemberId


class UnheardOwner:
    """The signs that an unheard peer owns one group."""

    def __init__(self) -> None:
        self.beacon_until_ms = 0
        """Until when the last beacon of an unheard owner holds this standby back."""
        self.successor: MemberId | None = None
        """The dead peer that has announced the group, and to which this owner has yielded."""

    def record_beacon(self, now: int, hold_ms: int) -> None:
        """Hold this standby back for `hold_ms`."""
        self.beacon_until_ms = now + hold_ms

    def yield_to(self, peer: MemberId) -> None:
        """Leave the group to a dead peer that has announced it."""
        self.successor = peer

    def update(self, snap: GroupSnapshot) -> None:
        """Forget a successor that is heard again, because its frames now decide."""
        if self.successor not in snap.node.dead:
            self.successor = None

    def record_claim(self) -> None:
        """Forget the successor, because this member claims the group again."""
        self.successor = None
