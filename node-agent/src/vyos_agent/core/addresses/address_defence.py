"""How an owner defends its addresses on the LAN against a second owner: by announcing them again.

The neighbor caches of clients follow the last announcement, so the owner that stays must be the last one to announce
(docs/protocol.md [SETTLE-5]).

For example, r1 and r2 both own a group when a partition heals. r1 has the stronger claim, and announces once when it
hears r2. Until r2 has removed the addresses, its kernel still replies to ARP requests, and may win clients back. So r1
sends a full burst when r2 has released the group.
"""

from __future__ import annotations

import dataclasses

from vyos_agent.core.addresses.announcement_timer import AnnouncementTimer
from vyos_agent.core.election.snapshot import GroupSnapshot

OUTLAST_KEEPALIVES = 2
"""If a competing claim lasts this long, `announce_count` announcements are sent without waiting for its end
([SETTLE-5])."""


@dataclasses.dataclass(frozen=True, slots=True)
class CompetingClaim:
    """A competing claim that was answered with one announcement."""

    until_ms: int
    """When `announce_count` announcements are due if the claim persists."""
    of_handover: bool
    """Whether the claim is that of the previous owner in a planned move, and so is no conflict."""
    outlasted: bool = False
    """Whether the claim has persisted, and the full burst of announcements was sent."""


class AddressDefence:
    """The announcements of one owner against competing claims."""

    def __init__(self) -> None:
        self._rival: CompetingClaim | None = None
        self.moved_in = False
        """An edit has moved an address here from another group, whose owner may still have it."""
        self.ack_floor: int | None = None
        """This node's sequence number when it first held a moved address. The peers must acknowledge a later frame."""

    def restart(self) -> None:
        """Forget the competing claims, because this member has acquired or released the group."""
        self._rival = None
        self.ack_floor = None

    def defend(self, snap: GroupSnapshot, announcements: AnnouncementTimer, *, in_handover: bool) -> None:
        """Announce once when a competing claim begins, and `announce_count` times when it ends or lasts too long."""
        count = snap.node.config.announce_count
        kept = any(standing.entry.keeping for standing in snap.view.standings.values())
        peer_may_hold = bool(snap.view.claims) or snap.view.releasing_until_ms is not None or kept
        if peer_may_hold:
            if self._rival is None:
                until_ms = snap.now + OUTLAST_KEEPALIVES * snap.node.config.keepalive_ms
                self._rival = CompetingClaim(until_ms, of_handover=in_handover)
                announcements.burst(snap.now, 1, urgent=in_handover)
            elif not self._rival.outlasted and snap.now >= self._rival.until_ms:
                self._rival = dataclasses.replace(self._rival, outlasted=True)
                announcements.burst(snap.now, count, urgent=self._rival.of_handover)
        elif self._rival is not None:
            announcements.burst(snap.now, count, urgent=self._rival.of_handover)
            self._rival = None

    def record_moved_in(self) -> None:
        """Record that an edit has moved an address here from another group. `follow_edit` then announces it again."""
        self.moved_in = True

    def follow_edit(self, snap: GroupSnapshot, announcements: AnnouncementTimer, *, complete: bool) -> None:
        """Announce a moved address again once the old owner has removed it. `complete` means no address is missing."""
        if not (self.moved_in and complete):
            self.ack_floor = None
        elif self.ack_floor is None:
            self.ack_floor = snap.node.sent.newest
        elif all(standing.peer.life.complete_ack > self.ack_floor for standing in snap.view.standings.values()):
            self.moved_in = False
            self.ack_floor = None
            announcements.burst(snap.now, snap.node.config.announce_count)

    def due_ms(self) -> list[int]:
        """When `defend` must be called again if no event comes before."""
        return [] if self._rival is None else [self._rival.until_ms]
