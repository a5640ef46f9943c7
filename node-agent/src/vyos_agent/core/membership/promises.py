"""What this node and one other member have promised each other about votes (docs/protocol.md, section 26).

With a quorum rule, an owner holds addresses only while it has enough votes. It cannot learn in time that a voter has
changed its mind, so each voter promises to keep its vote for a dead interval.

One byte in each entry of a frame's peer list states the promise of the sender to that peer. It is 0 in a cluster
without a quorum.
"""

from __future__ import annotations

import dataclasses

PROMISED = 0x80
"""The sender votes, and keeps each vote for the peer's dead interval ([QUORUM-3])."""
FREE = 0x40
"""The sender is free of all votes that it cast before its restart ([QUORUM-6])."""
JOINT = 0x20
"""The list of voters has changed, and the sender still needs a quorum of the old list, too ([QUORUM-12])."""
GRANT_S = 0x1F
"""For how many more whole seconds the sender has the vote of the witness; 0 if it does not have it."""


@dataclasses.dataclass(slots=True)
class Promises:
    """The promises between this node and one peer."""

    kept_until_ms: int = 0
    """Until when this node's votes for the peer are binding."""
    previous_until_ms: int = 0
    """Until when this node's votes for the peer's previous incarnation are binding."""
    knows_me: bool = False
    """Whether the peer has verified this node's incarnation, and therefore ignores votes of earlier incarnations."""
    free: bool = False
    """Whether the peer is free of all votes that it cast before its restart."""
    joint: bool = False
    """Whether the peer still needs a quorum of an old list of voters, too."""
    pledged: int = 0
    """The newest sequence number that the peer has acknowledged with a promise, in a complete frame."""
    pledging: int = 0
    """The newest sequence number that the peer has acknowledged with a promise, even in an incomplete frame."""
    grant_ms: int = 0
    """The earliest time at which the peer can lose the vote of the witness."""

    def hear(self, votes: int, acked: int, sent_ms: int) -> bool:
        """Record the `votes` byte from a frame that acknowledges the sequence number `acked`, sent at `sent_ms`.

        Returns whether a decision may depend on the change. The grant is counted from `sent_ms`, which is earlier than
        the peer's frame, so that no clocks are compared.
        """
        if not votes & PROMISED:
            return False
        before = (self.knows_me, self.free, self.joint, self.grant_ms > sent_ms)
        self.knows_me = True
        self.free = bool(votes & FREE)
        self.joint = bool(votes & JOINT)
        self.pledging = max(self.pledging, acked)
        self.grant_ms = sent_ms + 1_000 * (votes & GRANT_S)
        return before != (self.knows_me, self.free, self.joint, self.grant_ms > sent_ms)

    def forget(self) -> None:
        """Discard what the peer's previous incarnation promised. This node's promises to the peer remain valid."""
        self.previous_until_ms = self.kept_until_ms
        self.free = False
        self.pledged = 0
        self.pledging = 0
        self.grant_ms = 0
