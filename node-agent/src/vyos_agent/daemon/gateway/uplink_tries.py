"""Rank a standby whose uplink only an owner brings up, by its last try (docs/protocol.md [MOVE-15]).

A standby cannot see whether such an uplink works, and an owner cannot tell a slow uplink from a dead one. An owner
leaves 10 s after its uplink has failed, if a standby has less damage. So the standbys decide how long a try lasts.
One that has failed *rests*: it has as much damage as the owner, until that owner has been offline for RAISING_MS.

But each router first gets a short try, so that a move to an unplugged router is undone quickly. The first router to
fail its try is therefore only *doubted*, which is little damage. With carriers that need 15 s:

     0 s   a user moves the group from r1 to r2
    10 s   r2 has no carrier, and gives the group to r1; r2 is doubted
    20 s   r1 has no carrier, and gives the group to r2; r1 rests, because r2 has failed, too
    35 s   r2 has its carrier; otherwise, r1 would get its turn at 150 s
"""

from __future__ import annotations

from vyos_agent.core.member_health import Health
from vyos_agent.core.model import OWN_UPLINK_MS, Damage, Obstacle
from vyos_agent.core.report import CoreGroupReport
from vyos_agent.daemon.kernel.expected_routes import NO_ROUTE_MS, RAISING_MS, SCRIPTS_MS
from vyos_api.states import Reason

TURN_MS = RAISING_MS + OWN_UPLINK_MS + SCRIPTS_MS
"""For how long a router may keep the group in vain. A failed try is remembered this long for each other member."""
FAILBACK_DOUBT_MS = 3_600_000
"""For how long a router is doubted after a failback has failed. The next one would cut the clients off again."""
GIVE_WAY_MS = 5_000
"""How much later a standby asks for its turn while another has rested for longer. A third router is thus tried, too."""


class UplinkTries:
    """What this member remembers of its uplink, for one group."""

    def __init__(self) -> None:
        self.failed_interface = ""
        self._works_since_ms: int | None = None
        self._offline_since_ms = 0
        self._has_worked = False
        """Whether the uplink has worked since the claim."""
        self._follows_failback = False
        """Whether the uplink has not worked since a failback."""
        self._doubted_until_ms = 0
        self._rests_until_ms = 0
        self._offline_owner: str | None = None
        self._has_owner_failed = False
        self._turn_ms = 0
        """When `_offline_owner` will have been offline for RAISING_MS."""

    def record_uplink(self, now: int, *, works: bool) -> None:
        """Record the state of the uplink. A short success does not count, because a silent next hop looks like that."""
        if works:
            self._works_since_ms = self._works_since_ms or now
            self._doubted_until_ms = self._rests_until_ms = 0
        elif self._works_since_ms is not None:
            if now >= self._works_since_ms + OWN_UPLINK_MS:
                self._offline_since_ms = now
                self._has_worked = True
                self._follows_failback = False
            self._works_since_ms = None

    def record_claim(self, now: int, reason: Reason) -> None:
        """Begin a try."""
        self._offline_since_ms = now
        self._has_worked = False
        self._follows_failback |= reason is Reason.FAILBACK
        self._doubted_until_ms = self._rests_until_ms = 0

    def record_failure(self, now: int, interface: str, group: CoreGroupReport, me: str) -> None:
        """Record that this member gives the group away with a failed uplink."""
        has_had_turn = now >= self._offline_since_ms + RAISING_MS
        if self._has_worked and not has_had_turn:  # a new start may cure it, so it still gets its short try
            return
        others = [member for member in group.candidates if member.name != me]
        self.failed_interface = interface
        self._doubted_until_ms = now + (FAILBACK_DOUBT_MS if self._follows_failback else len(others) * TURN_MS)
        if has_had_turn or any(member.handicap for member in others):
            self._rests_until_ms = now + len(others) * TURN_MS

    def record_owner(self, now: int, group: CoreGroupReport) -> None:
        """Record what the owner's frames say. One that may only be waiting for its lease has not failed yet."""
        handicap = next((member.handicap for member in group.candidates if member.name == group.owner), ())
        self._has_owner_failed = Health.from_handicap(handicap).damage >= Damage.OWN_UPLINK
        lacks_route = Obstacle.NOT_READY in group.obstacles.get(group.owner or "", Obstacle.NONE)
        offline_owner = group.owner if self._has_owner_failed or lacks_route else None
        if offline_owner != self._offline_owner:
            self._offline_owner = offline_owner
            self._turn_ms = now + RAISING_MS - (NO_ROUTE_MS if lacks_route else 0)

    def damage(self, now: int, *, has_lost_route: bool) -> Damage | None:
        """Return the weight of what this standby remembers; None if that is nothing. A lost route makes it rest."""
        if not has_lost_route and now >= self._rests_until_ms:
            return Damage.PARTIAL if now < self._doubted_until_ms else None
        turn_ms = self._turn_ms + (GIVE_WAY_MS if now < self._rests_until_ms - TURN_MS else 0)
        return Damage.NONE if self._has_owner_failed and now >= turn_ms else Damage.OWN_UPLINK
