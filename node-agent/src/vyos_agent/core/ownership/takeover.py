"""The owner of one group as this member sees it, and this member's position in a takeover.

All standbys notice at the same time that the owner is gone. So that only one claims the group, each computes its
`place` in the ranking, and waits until the claims of those before it could have arrived ([ELECT-6]).
"""

from __future__ import annotations

from vyos_agent.core.election import ranking
from vyos_agent.core.election.ranking import Claim
from vyos_agent.core.election.snapshot import GroupSnapshot
from vyos_agent.core.model import MemberId
from vyos_api.states import Reason, State


class OwnerTracker:
    """The current owner of one group, and the last known one."""

    def __init__(self) -> None:
        self.owner: Claim | None = None
        self.last: Claim | None = None
        self._candidate_since: int | None = None
        """The newest sequence number sent before this member became a candidate; None if it is not a candidate."""

    def track_candidacy(self, snap: GroupSnapshot, *, is_candidate: bool) -> None:
        """Record when this member became a candidate, which `place` depends on."""
        if not is_candidate:
            self._candidate_since = None
        elif self._candidate_since is None:
            self._candidate_since = snap.node.sent.newest

    def update(self, snap: GroupSnapshot, mine: Claim | None) -> None:
        """Record the owner with the strongest claim. `mine` is this member's own claim, if it has one."""
        claims = snap.view.claims if mine is None else (*snap.view.claims, mine)
        self.owner = ranking.strongest(claims)
        self.last = self.owner or self.last

    def was_mine(self, snap: GroupSnapshot) -> bool:
        """Whether this member was the last owner."""
        return self.last is not None and self.last.owner == snap.node.me

    def reason(self, snap: GroupSnapshot) -> Reason:
        """Return why the group has no owner now."""
        if self.last is None:
            return Reason.FIRST_CLAIM
        if self.last.owner in snap.node.presumed_dead:
            return Reason.FAST_TAKEOVER
        if self.last.owner in snap.node.cut_off.replaced - snap.node.dead:
            return Reason.PORT_FAILED
        if self.last.owner in snap.node.left:
            return Reason.PEER_LEFT
        return Reason.PEER_DEAD if self.last.owner in snap.node.dead else Reason.PEER_RELEASED

    def place(self, snap: GroupSnapshot) -> int:
        """Return how many other members would claim the group before this member.

        A peer that has not acknowledged a frame since this member became a candidate may have become one at the same
        moment, for example because a shared switch recovered ([ELECT-12], [ELECT-13]). If this member is not a
        candidate, it comes after all candidates.
        """
        since = self._candidate_since
        others = [*snap.view.candidates, *snap.view.silent]
        if self.last is None:
            others += snap.view.coming
        non_candidates = [
            standing
            for standing in snap.view.standings.values()
            if standing.entry.state is State.STANDBY and not standing.entry.candidate and not standing.peer.leaving
        ]
        if since is None:
            preferred = [standing for standing in non_candidates if standing.candidate.rank < snap.mine.rank]
            return len(others) + len(preferred)
        if self.was_mine(snap) and any(
            not self._has_acknowledged(candidate.member, since, snap) for candidate in others
        ):
            return len(others)  # the others do not count this member as a candidate yet
        possible_candidates = [
            standing.candidate for standing in non_candidates if standing.peer.life.complete_ack <= since
        ]
        return ranking.position(others + possible_candidates, snap.mine)

    def _has_acknowledged(self, member: MemberId, since: int, snap: GroupSnapshot) -> bool:
        standing = snap.view.direct(member)
        return standing is not None and standing.peer.life.complete_ack > since
