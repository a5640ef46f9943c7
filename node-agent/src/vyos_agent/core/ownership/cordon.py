"""When a cordoned member is a candidate all the same, because it is the healthiest ([MOVE-18]).

A cordon says that a node is about to be serviced. That is a smaller risk to the clients than an owner with a fault. The
member decides this itself, so a peer needs to know nothing but that it is a candidate.
"""

from __future__ import annotations

from vyos_agent.core.election.snapshot import GroupSnapshot
from vyos_agent.core.member_health import Criterion
from vyos_api.states import State

CONFIRM_KEEPALIVES = 2
"""For how long the member must have been the healthiest. A switch that restarts takes all carriers within this time."""


class Cordon:
    """The effect of this member's cordon on one group."""

    def __init__(self) -> None:
        self.lifted_ms: int | None = None
        """From when the cordon does not count. None if this member is not cordoned, or is not needed."""
        self._was_sent_away = False
        """Whether a command has taken the group from this member despite the others' faults. It outranks this rule."""

    def update(self, snap: GroupSnapshot, *, gives_on_request: bool) -> None:
        """Review whether this member is needed."""
        is_needed = snap.node.config.standby and _is_healthiest(snap)
        self._was_sent_away = is_needed and (self._was_sent_away or gives_on_request)
        if not is_needed or self._was_sent_away:
            self.lifted_ms = None
        elif self.lifted_ms is None:
            self.lifted_ms = snap.now + CONFIRM_KEEPALIVES * snap.node.config.keepalive_ms

    def spares(self, snap: GroupSnapshot) -> bool:
        """Whether the cordon makes this member a last resort."""
        return snap.node.config.standby and (self.lifted_ms is None or snap.now < self.lifted_ms)


def _is_healthiest(snap: GroupSnapshot) -> bool:
    """Whether every other member has a fault that this one is known to lack.

    Neighbors that reply to nobody, and forwarding checks that begin to fail on an owner, may be the provider's fault.
    Only a move could show that, and a drained node is no place for an experiment.
    """
    standings = snap.view.standings.values()
    others = [other.candidate for other in standings if other.entry.state is not State.NONE and not other.peer.leaving]
    if not others or snap.may_share_fault:
        return False
    for other in others:
        is_guess = snap.mine.first_difference(other) is Criterion.FORWARDING and not other.health.not_last
        if is_guess or not snap.mine.lacks_fault_of(other):
            return False
    return True
