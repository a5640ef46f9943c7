"""This member's vote in one group. A member supports one claim at a time."""

from __future__ import annotations

from vyos_agent.core.election.ranking import Claim, strongest
from vyos_agent.core.election.snapshot import GroupSnapshot
from vyos_agent.core.membership.peer import Peer
from vyos_agent.core.model import GroupId, MemberId
from vyos_agent.core.wire import Handover
from vyos_api.states_and_reasons import OWNING, State

RELEASED = frozenset({State.STANDBY, State.NONE})
"""States in which a member holds none of the group's addresses, and has given up every earlier claim."""


class Ballot:
    """The last vote of this member, and how long it is binding."""

    def __init__(self, group: GroupId) -> None:
        self.claim: Claim | None = None
        """The claim that this member supports, and states in its frames; None if it supports none."""
        self._group = group
        self._peer: Peer | None = None

    def binds(self, now: int) -> bool:
        """Whether the last vote still forbids this member to vote for another claim, or to claim ([QUORUM-3]).

        The claimant may hold the addresses until the vote expires or the claimant reports a release.
        """
        if self._peer is None:
            return False
        entry = self._peer.groups.get(self._group)
        return now < self._end_ms(self._peer) and (entry is None or entry.state not in RELEASED)

    def _end_ms(self, peer: Peer) -> int:
        """Return when the vote expires if no more frames of the claimant arrive.

        If a new incarnation of the claimant has not named the group yet, only the vote for its previous incarnation
        binds.
        """
        if self._group not in peer.groups:
            return peer.promises.previous_until_ms
        heard_ms = peer.listed.at_ms + peer.dead_ms if peer.listed is not None else 0
        return max(peer.promises.kept_until_ms, heard_ms)

    def due_ms(self) -> list[int]:
        """When the vote expires if no more frames of the claimant arrive."""
        return [] if self._peer is None else [self._end_ms(self._peer)]

    def cast(self, snap: GroupSnapshot, *, successor: MemberId | None) -> None:
        """Support the strongest claim that is heard, unless an earlier vote binds this member.

        `successor` is the target of this member's handover. If it is set, only the target's claim can be supported.
        """
        claims = {
            member: Claim(member, standing.entry.epoch, standing.entry.rank)
            for member, standing in snap.view.standings.items()
            if standing.entry.state in OWNING and member in snap.node.names and successor in (None, member)
            if snap.now < self._end_ms(standing.peer)  # skip the outdated entry of a peer that only others hear
        }
        bound = self._peer if self.binds(snap.now) else None
        if bound is not None:
            given = bound.groups.get(self._group)
            gives = given is not None and given.handover is Handover.GO and given.target in claims
            chosen = claims.get(given.target if gives and given is not None else bound.id, self.claim)
        else:
            holding = [c for c in claims.values() if snap.view.standings[c.owner].entry.ready]
            chosen = strongest(holding or claims.values())
        self.claim = chosen
        standing = snap.view.standings.get(chosen.owner) if chosen is not None else None
        if standing is not None:
            self._peer = standing.peer
        elif bound is None:
            self._peer = None

    def keep(self, snap: GroupSnapshot) -> None:
        """Support this member's own claim, as soon as no earlier vote binds it."""
        given = self._peer.groups.get(self._group) if self._peer is not None else None
        taken = given is not None and given.handover is Handover.GO and given.target == snap.node.me
        if taken or not self.binds(snap.now):
            self.claim = self._peer = None
