"""Rank a standby whose uplink only an owner brings up, by its last try (docs/protocol.md [MOVE-15]).

A standby cannot see whether such an uplink works, and an owner cannot tell a slow uplink from a dead one. An owner with
a failed uplink leaves after 10 s if a standby has less damage, so the standbys decide how long its try lasts. One that
has failed *rests*: it has as much damage as the owner, until that owner has been offline for RAISING_MS.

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
from vyos_agent.daemon.kernel.expected_routes import LEASE_MS, NO_ROUTE_MS, RAISING_MS, SCRIPTS_MS
from vyos_api.states import Reason

TURN_MS = RAISING_MS + OWN_UPLINK_MS + SCRIPTS_MS
"""For how long a router may keep the group in vain. A failed try is remembered this long for each other member."""
FAILBACK_DOUBT_MS = 3_600_000
"""For how long a router is doubted after a failback has failed. The next one would cut the clients off again."""
GIVE_WAY_MS = 5_000
"""How much later the standby that has had the last turn asks for another. A third router is thus tried, too."""
TURN_REVIEW_MS = 1_000
"""How often a standby that remembers a fault looks whether its turn has come."""


class OwnerOutage:
    """For how long the owner has been offline, by its frames. Only a recovery that lasts LEASE_MS ends an outage."""

    def __init__(self) -> None:
        self.length_ms = 0
        self.has_failed = False
        """Whether the owner has the damage of a failed uplink. One that may be waiting for its lease has none."""
        self._last_offline_ms = 0
        self._claim: tuple[str | None, int] | None = None

    def record(self, now: int, group: CoreGroupReport) -> None:
        """Record the owner's state. It states a missing route only when that has lasted NO_ROUTE_MS."""
        handicap = next((member.handicap for member in group.candidates if member.name == group.owner), ())
        lacks_route = Obstacle.NOT_READY in group.obstacles.get(group.owner or "", Obstacle.NONE)
        self.has_failed = Health.from_handicap(handicap).damage >= Damage.OWN_UPLINK
        if self.has_failed or lacks_route:
            passed_ms = now - self._last_offline_ms
            if self._claim != (group.owner, group.epoch) or passed_ms >= LEASE_MS:
                self._claim = (group.owner, group.epoch)
                self.length_ms = 0
            self.length_ms += min(passed_ms, NO_ROUTE_MS if lacks_route else TURN_REVIEW_MS)
            self._last_offline_ms = now


class UplinkTries:
    """What this member remembers of its uplink, for one group."""

    def __init__(self) -> None:
        self.owner_outage = OwnerOutage()
        self.failed_interface = ""
        self._claimed_ms = 0
        self._works_since_ms: int | None = None
        self._broke_ms = 0
        """When the uplink last stopped working. A short success does not count: a silent next hop looks like one."""
        self._failback_ms = 0
        self._doubted_until_ms = 0
        self._rests_until_ms = 0

    def record_uplink(self, now: int, *, works: bool) -> None:
        """Record the state of the uplink."""
        if works:
            self._doubted_until_ms = self._rests_until_ms = 0
        elif self._works_since_ms is not None and now >= self._works_since_ms + OWN_UPLINK_MS:
            self._broke_ms = now
        self._works_since_ms = (self._works_since_ms or now) if works else None

    def record_claim(self, now: int, reason: Reason) -> None:
        """Begin a try."""
        self._claimed_ms = now
        self._failback_ms = now if reason is Reason.FAILBACK else self._failback_ms
        self._doubted_until_ms = self._rests_until_ms = 0

    def record_failure(self, now: int, interface: str, group: CoreGroupReport, me: str) -> None:
        """Record that this member gives the group away with a failed uplink."""
        has_had_turn = now >= max(self._claimed_ms, self._broke_ms) + RAISING_MS
        if self._broke_ms > self._claimed_ms and not has_had_turn:  # a restart may cure it, so it gets a short try
            return
        others = [member for member in group.candidates if member.name != me]
        is_failed_failback = self._failback_ms > self._broke_ms
        self.failed_interface = interface
        self._doubted_until_ms = now + (FAILBACK_DOUBT_MS if is_failed_failback else len(others) * TURN_MS)
        if has_had_turn or any(member.handicap for member in others):  # a doubted member has a handicap
            self._rests_until_ms = now + len(others) * TURN_MS

    def damage(self, now: int, *, has_lasting_fault: bool) -> Damage | None:
        """Return the weight of this standby's memory; None if it is empty. With a lasting fault, it always rests."""
        if not has_lasting_fault and now >= self._rests_until_ms:
            return Damage.PARTIAL if now < self._doubted_until_ms else None
        is_another_next = self._rests_until_ms - now > TURN_MS  # the rest lasts one turn for each other member
        is_due = self.owner_outage.length_ms >= RAISING_MS + (GIVE_WAY_MS if is_another_next else 0)
        return Damage.NONE if is_due and self.owner_outage.has_failed else Damage.OWN_UPLINK
