"""Claims that are known only from the VyosCluster's status, and when an owner must raise its epoch above them.

The status accepts only the claim with the highest epoch. If that is an old claim of another member, the status names
the wrong owner until the real one *outbids* it by raising its own epoch. But it must not do so at once.

During a partition, both sides may reach the API server. If an owner raised its epoch above every epoch in the status,
it would win against the newer owner on the other side when the partition heals. For the same reason, frames do not
contain epochs that are known only from the status. Such an epoch counts only for this member's next claim ([EPOCH-4],
[EPOCH-5]).
"""

from __future__ import annotations

import dataclasses

from vyos_agent.core.election.snapshot import GroupSnapshot
from vyos_agent.core.model import MemberId

HEARD_KEEPALIVES = 2
"""A living member has reported its state in every group after this many of its keepalive intervals ([SKEW-3])."""
AWARE_DEADS = 16
"""How many dead intervals an owner waits before it outbids the epoch of a silent member, if that member knew of the
owner's claim. That member's claim is the newer one, and most partitions end within this time. The wait must end,
because the member may have died during the partition."""


@dataclasses.dataclass(frozen=True, slots=True)
class ReportedClaim:
    """Another member's claim from the status. Its epoch is at least as high as any epoch known from frames."""

    owner: MemberId
    epoch: int
    at_ms: int
    """When this node learned of the claim."""


class ReportedClaims:
    """The highest claim of another member in the status, and the members that know of this owner's claim."""

    def __init__(self) -> None:
        self.pending: ReportedClaim | None = None
        self._aware: frozenset[MemberId] = frozenset()

    @property
    def epoch(self) -> int:
        """The epoch that a new claim of this member must exceed; 0 if there is none."""
        return 0 if self.pending is None else self.pending.epoch

    def restart(self) -> None:
        """Forget which members know of this member's claim, because this member acquired or released the group."""
        self._aware = frozenset()

    def learn(self, owner: MemberId, epoch: int, now: int) -> None:
        """Record a claim of another member. A repeated or lower claim changes nothing."""
        pending = self.pending
        if pending is None or epoch > pending.epoch or (epoch == pending.epoch and owner != pending.owner):
            self.pending = ReportedClaim(owner, epoch, now)

    def track_aware(self, snap: GroupSnapshot, epoch: int) -> None:
        """Record the members that know of this owner's claim, by the epoch that they state."""
        self._aware |= {member for member, standing in snap.view.standings.items() if standing.entry.epoch >= epoch}

    def to_outbid(self, snap: GroupSnapshot, epoch: int) -> int | None:
        """Return the epoch that this owner's epoch must now exceed; None if there is none.

        If the other claim is heard in frames, the frames settle the conflict. A member that is heard without a claim,
        or that has been silent for long enough, no longer claims the group.
        """
        pending = self.pending
        if pending is None or pending.epoch < epoch:
            self.pending = None
            return None
        if any(claim.owner == pending.owner for claim in snap.view.claims):
            return None
        if not self._is_heard_without_claim(pending, snap) and snap.now < self._wait_end_ms(pending, snap):
            return None
        self.pending = None
        self._aware |= {pending.owner}  # if that member raises its epoch again, it is alive
        return pending.epoch

    def due_ms(self, snap: GroupSnapshot) -> list[int]:
        """When to call `to_outbid` again if no event comes before."""
        pending = self.pending
        if pending is None:
            return []
        standing = snap.view.standings.get(pending.owner)
        heard = [] if standing is None else [pending.at_ms + HEARD_KEEPALIVES * standing.peer.keepalive_ms]
        return [self._wait_end_ms(pending, snap), *heard]

    def _wait_end_ms(self, pending: ReportedClaim, snap: GroupSnapshot) -> int:
        deads = AWARE_DEADS if pending.owner in self._aware else 1
        return pending.at_ms + deads * snap.node.config.dead_ms

    @staticmethod
    def _is_heard_without_claim(pending: ReportedClaim, snap: GroupSnapshot) -> bool:
        standing = snap.view.standings.get(pending.owner)
        if standing is None or standing.peer.last_ms < pending.at_ms:
            return False
        return snap.now >= pending.at_ms + HEARD_KEEPALIVES * standing.peer.keepalive_ms
