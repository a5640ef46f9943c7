"""What a cordon changes: of members that are equally healthy, a cordoned one comes last ([MOVE-18]).

A cordon says that a node is about to be serviced. That is a smaller risk to the clients than any fault of another
member, or a Service that has no pod there. So a cordoned owner hands over only to a standby that is as healthy, and a
cordoned standby is a candidate while it is the healthiest. The cordoned member decides both itself.
"""

from __future__ import annotations

from vyos_agent.core.election.ranking import Candidate
from vyos_agent.core.election.snapshot import GroupSnapshot
from vyos_agent.core.model import Obstacle
from vyos_api.states import OWNING, State

CONFIRM_KEEPALIVES = 2
"""For how long the member must have been the healthiest. A switch that restarts takes all carriers within this time."""
RELAPSE_MS = 900_000
RELAPSE_HOLD_MS = 300_000
"""If a cordon has returned a group within RELAPSE_MS, the next target must be as healthy for this long."""


class Cordon:
    """The effect of this member's cordon on one group."""

    def __init__(self) -> None:
        self._lifted_ms: int | None = None
        """From when the cordon does not count. None if this member is not cordoned, or is not needed."""
        self._was_sent_away = False
        """Whether a command has taken the group from this member despite the others' faults. It outranks this rule."""
        self._stands_in = True
        """Whether this owner has got the group despite its cordon. Its handover is then a *return*."""
        self._return_ms: int | None = None
        """When that return is due. None while no standby is as healthy."""
        self._relapse_until_ms = 0

    def update(self, snap: GroupSnapshot, state: State, *, gives_on_request: bool) -> None:
        """Review whether this member is needed."""
        is_cordoned = snap.node.config.standby
        self._stands_in = is_cordoned and (self._stands_in or state not in OWNING)
        if state is not State.OWNER:
            self._return_ms = None
        is_needed = is_cordoned and _is_healthiest(snap)
        self._was_sent_away = is_needed and (self._was_sent_away or gives_on_request)
        if not is_needed or self._was_sent_away:
            self._lifted_ms = None
        elif self._lifted_ms is None:
            self._lifted_ms = snap.now + CONFIRM_KEEPALIVES * snap.node.config.keepalive_ms

    def due_ms(self) -> tuple[int | None, ...]:
        """When a decision is due if no event comes before."""
        return self._lifted_ms, self._return_ms

    def spares(self, snap: GroupSnapshot) -> bool:
        """Whether the cordon makes this member a last resort."""
        return snap.node.config.standby and (self._lifted_ms is None or snap.now < self._lifted_ms)

    def successors(self, ready: list[Candidate], snap: GroupSnapshot) -> list[Candidate]:
        """Return the ready members to which this owner hands the group now.

        A return is a failback. Spanning tree may still block the repaired port, and a fault that flaps must not move
        the group each time.
        """
        targets = [target for target in ready if prefers(target, snap)]
        if not self._stands_in:
            return targets
        targets = [target for target in targets if snap.may_be_on_lans(target.member)]
        if not targets:
            self._return_ms = None
        elif self._return_ms is None:
            self._return_ms = snap.now + (RELAPSE_HOLD_MS if snap.now < self._relapse_until_ms else 0)
        return targets if self._return_ms is not None and snap.now >= self._return_ms else []

    def record_handover(self, now: int) -> None:
        """Record that this owner asks one of its `successors`."""
        if self._stands_in:
            self._relapse_until_ms = now + RELAPSE_MS


def prefers(standby: Candidate, snap: GroupSnapshot) -> bool:
    """Whether this owner is cordoned, and the standby is as healthy."""
    return snap.node.config.standby and not snap.mine.is_healthier(standby)


def is_only_obstacle(standby: Candidate, snap: GroupSnapshot) -> bool:
    """Whether a standby would be a candidate without its cordon.

    A failed host service is no part of `Health`, so such a standby cannot know that it is needed. The owner asks it.
    """
    stated = snap.view.standings[standby.member].entry.obstacles & (Obstacle.CORDONED | Obstacle.BACKING_OFF)
    return stated == Obstacle.CORDONED and standby.health.major_damage <= snap.mine.health.major_damage


def _is_healthiest(snap: GroupSnapshot) -> bool:
    standings = snap.view.standings.values()
    others = [other.candidate for other in standings if other.entry.state is not State.NONE and not other.peer.leaving]
    return bool(others) and all(map(snap.mine.is_healthier, others))
