"""This member's vote in one group. A member supports one claim at a time.

A claimant holds addresses on the strength of a vote, so the voter cannot simply switch to a stronger claim. The vote
*binds* it until the claimant has released the group, has passed it on with GO in a handover, or has been silent for
its dead interval ([QUORUM-3]). `quorum_rule` has an example.
"""

from __future__ import annotations

from vyos_agent.core.election.ranking import Claim, strongest
from vyos_agent.core.election.snapshot import GroupSnapshot
from vyos_agent.core.membership.peer import Peer
from vyos_agent.core.model import GroupId, MemberId
from vyos_agent.core.wire_entries import Handover
from vyos_api.states import OWNING, State

RELEASED = frozenset({State.STANDBY, State.NONE})
"""States in which a member holds none of the group's addresses, and has given up every earlier claim."""


class Ballot:
    """The last vote of this member, and how long it is binding."""

    def __init__(self, group: GroupId) -> None:
        self.claim: Claim | None = None
        """The claim that this member supports, and states in its frames; None if it supports none."""
        self._group = group
        self._peer: Peer | None = None
        """The claimant that got the last vote."""

    def binds(self, now: int) -> bool:
        """Whether the last vote still forbids this member to vote for another claim, or to claim ([QUORUM-3]).

        The claimant may hold the addresses until the vote expires or the claimant reports a release.
        """
        if self._peer is None:
            return False
        entry = self._peer.life.groups.get(self._group)
        return now < self._end_ms(self._peer) and (entry is None or entry.state not in RELEASED)

    def _end_ms(self, peer: Peer) -> int:
        """Return when the vote expires if no more frames of the claimant arrive.

        If a new incarnation of the claimant has not named the group yet, only the vote for its previous incarnation
        binds.
        """
        if self._group not in peer.life.groups:
            return peer.promises.previous_until_ms
        heard_ms = peer.frame_to_ack.at_ms + peer.dead_ms if peer.frame_to_ack is not None else 0
        return max(peer.promises.kept_until_ms, heard_ms)

    def due_ms(self) -> list[int]:
        """When the vote expires if no more frames of the claimant arrive."""
        return [] if self._peer is None else [self._end_ms(self._peer)]

    def cast(self, snap: GroupSnapshot, *, successor: MemberId | None) -> None:
        """Support the strongest claim that is heard, unless an earlier vote binds this member.

        `successor` is the target of this member's handover. If it is set, only the target's claim can be supported.
        """
        claims = self._heard_claims(snap, successor)
        bound = self._peer if self.binds(snap.now) else None
        chosen: Claim | None
        if bound is not None:
            target = self._given_to()
            chosen = claims[target] if target in claims else claims.get(bound.id, self.claim)
        else:
            # A claimant that holds the addresses has a quorum already, and must not lose it to one that does not.
            holding = [claim for claim in claims.values() if snap.view.standings[claim.owner].entry.ready]
            chosen = strongest(holding or claims.values())
        self.claim = chosen

        standing = snap.view.standings.get(chosen.owner) if chosen is not None else None
        if standing is not None:
            self._peer = standing.peer
        elif bound is None:
            self._peer = None

    def keep(self, snap: GroupSnapshot) -> None:
        """Support this member's own claim, as soon as no earlier vote binds it."""
        if self._given_to() == snap.node.me or not self.binds(snap.now):
            self.claim = None
            self._peer = None

    def _heard_claims(self, snap: GroupSnapshot, successor: MemberId | None) -> dict[MemberId, Claim]:
        """Return the claims for which this member could vote, by claimant."""
        claims = {}
        for member, standing in snap.view.standings.items():
            if standing.entry.state not in OWNING or member not in snap.node.names:
                continue
            if successor is not None and member != successor:
                continue
            if snap.now < self._end_ms(standing.peer):  # skip the outdated entry of a peer that only others hear
                claims[member] = Claim(member, standing.entry.epoch, standing.entry.rank)
        return claims

    def _given_to(self) -> MemberId | None:
        """Return the member to which the supported claimant sends GO, if any. The vote may follow the group there."""
        entry = self._peer.life.groups.get(self._group) if self._peer is not None else None
        return entry.target if entry is not None and entry.handover is Handover.GO else None
