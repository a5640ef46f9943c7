"""The standbys to which this member has failed to hand a group over ([MOVE-16]).

A handover that fails halfway has stopped the owner's host services for nothing, so the owner backs off from that
target. But the target may have been repaired since, and only a handover can show that. If the owner has a fault, the
clients have little to lose, so it makes one *trial*. For example:

    0 s    `force active` on r2 fails.    No failback or cordon moves the group to r2 for 30 s.
    10 s   r1 loses a monitor.            r1 tries r2 nevertheless.
    11 s   That fails, too.               Only a command or a hard reason moves the group to r2 for 60 s.
"""

from __future__ import annotations

import dataclasses

from vyos_agent.core.backoff import FailureBackoff
from vyos_agent.core.election.snapshot import GroupSnapshot
from vyos_agent.core.model import MemberId
from vyos_api.states import State


@dataclasses.dataclass(slots=True)
class _Target:
    backoff: FailureBackoff = dataclasses.field(default_factory=FailureBackoff)
    incarnation: int | None = None
    """The run of the daemon that has failed. None if it ended in the handover, so that its restart shows no repair."""


class FailedHandovers:
    """A backoff for each target. It outlasts this member's ownership."""

    def __init__(self) -> None:
        self._targets: dict[MemberId, _Target] = {}

    def record(self, member: MemberId, snap: GroupSnapshot, *, was_for_fault: bool) -> None:
        """Record a failed handover. `was_for_fault` is whether its reason was a fault of this owner."""
        target = self._targets.setdefault(member, _Target())
        target.backoff.fail(snap.now, allows_trial=not was_for_fault)
        standing = snap.view.direct(member)
        target.incarnation = standing.peer.life.incarnation if standing and not standing.peer.leaving else None

    def forget_repaired(self, snap: GroupSnapshot, *, stands_by: bool) -> None:
        """Forget the targets that have restarted, have replaced this member as the owner, or are no members."""
        for member, target in list(self._targets.items()):
            standing = snap.view.standings.get(member)
            if member not in snap.node.names:
                del self._targets[member]
            elif standing is not None:
                has_restarted = target.incarnation not in (None, standing.peer.life.incarnation)
                has_passed = stands_by and standing.entry.state is State.OWNER and standing.entry.ready
                if has_restarted or has_passed:
                    del self._targets[member]

    def is_backing_off(self, member: MemberId, now: int) -> bool:
        """Whether a move to this member needs a fault of this owner as its reason, or more than that."""
        return member in self._targets and self._targets[member].backoff.is_active(now)

    def is_blocking(self, member: MemberId, now: int) -> bool:
        """Whether not even a fault of this owner moves the group to this member."""
        return member in self._targets and self._targets[member].backoff.is_blocking(now)

    def due_ms(self) -> list[int]:
        """When the backoffs end."""
        return [target.backoff.until_ms for target in self._targets.values()]
