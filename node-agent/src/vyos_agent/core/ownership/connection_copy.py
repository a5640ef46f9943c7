"""What this member's frames say about its copy of a group's conntrack entries (docs/protocol.md, section 29).

The copy falls behind as soon as the owner dies, long before the takeover. The other candidates must still know which
member had a good copy, so a member reports that it is out of sync only once it hears the owner again.
"""

from __future__ import annotations

from vyos_agent.core.election.snapshot import GroupView


class ConnectionCopy:
    """Tracks whether this member's copy of one group's conntrack entries is in sync."""

    def __init__(self) -> None:
        self.in_sync = False
        """Whether the copy is complete and current. The value is kept while the owner is silent."""
        self.missed = False
        """Whether this member has taken the group from another owner without a copy, while connection sync was on."""
        self._lost_ms: int | None = None

    @property
    def in_doubt(self) -> bool:
        """Whether the copy has fallen behind, and the owner's next frame is awaited."""
        return self._lost_ms is not None

    def update(self, view: GroupView, now: int, *, enabled: bool, current: bool) -> None:
        """Record whether this member's conntrack entries are `current`. An owner is always in sync ([SYNC-1])."""
        if current or not enabled:
            self.in_sync = enabled
            self._lost_ms = None
        elif self.in_sync:
            if self._lost_ms is None:
                self._lost_ms = now
            # An owner without a standing is known only from the report of a third member.
            owners = (view.standings.get(claim.owner) for claim in view.claims)
            if any(owner is None or owner.peer.last_ms > self._lost_ms for owner in owners):
                self.in_sync = False
                self._lost_ms = None

    def record_claim(self, *, first: bool, enabled: bool) -> None:
        """Record a claim. `first` is true for a first claim, and `enabled` if the group has connection sync."""
        self.missed = enabled and not (first or self.in_sync)
