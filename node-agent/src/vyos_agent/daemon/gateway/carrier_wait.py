"""Decide whether an owner waits for the carrier of its own uplink (docs/protocol.md [MOVE-15]).

A hook or a host service may set the uplink down on a standby, so that each move restarts the link. An owner without a
carrier gives its group away after 10 s. If the carrier needs longer on both routers, as with a mobile modem, the group
would move forever. But a slow port looks like an unplugged one, and a move to an unplugged one must be undone quickly.

So the first try of each router is short. A router waits only if the group then returns, because the port of another
router has failed, too. With a carrier that needs 15 s:

     0 s   a user moves the group from r1 to r2
    10 s   r2 has no carrier, and gives the group to r1
    20 s   r1 has no carrier, and gives the group back; r2 waits
    35 s   r2 has its carrier

The wait has a limit, because this uplink may be dead, and that of the other router may have returned. A router
that has waited in vain then *rests* while the others have their turns: it has a little damage. Otherwise, a failback
to it would cut their waits short, and a third router would never be tried.
"""

from __future__ import annotations

import enum
from collections.abc import Callable

from vyos_agent.core.effects import Decided
from vyos_agent.core.model import OWN_UPLINK_MS, Damage
from vyos_agent.daemon.kernel.expected_routes import RAISING_MS, SCRIPTS_MS
from vyos_agent.daemon.kernel.rtnetlink import Link
from vyos_agent.daemon.process.clock import now
from vyos_api.states import OWNING, Reason, State

TURN_MS = RAISING_MS + OWN_UPLINK_MS + SCRIPTS_MS
"""For how long another router may keep the group in vain: its wait, the delay of the move, and its scripts."""
REST_AFTER_FAILBACK_MS = 3_600_000
"""The rest of a router whose tries began with a failback. The next one would again cut the clients off for minutes."""


class _Phase(enum.Enum):
    """What has happened on an interface since it was set up."""

    UNTRIED = enum.auto()
    """It has had no carrier, and this member has not owned the group."""
    TRYING = enum.auto()
    """It has had no carrier, although this member has owned the group."""
    SETTLED = enum.auto()
    """It has had a carrier, or a user has ended the try."""


class CarrierWait:
    """The tries of this member to get a carrier for one group."""

    def __init__(self) -> None:
        self.tried_interface = ""
        self._enabled_interface: str | None = None
        self._phase = _Phase.UNTRIED
        self._given_up_ms: int | None = None
        """When a try last ended without a working route, usually because a script set the uplink down."""
        self._follows_failback = False
        self._waits_until_ms: int | None = None
        """When the wait of this owner ends or has ended. None if it has not waited, or has got its carrier."""
        self._rests_until_ms = 0

    def waiting_ms(self) -> int:
        """Return for how much longer a missing carrier must not move the group; 0 if this member does not wait."""
        return max(0, (self._waits_until_ms or 0) - now())

    def is_resting(self) -> bool:
        """Whether this member has recently waited in vain."""
        return now() < self._rests_until_ms

    def record_uplink(self, link: Link | None, *, is_owner: bool) -> None:
        """Record the interface that has the default route, or that had it until it lost its carrier."""
        enabled_interface = link.name if link and link.details.enabled else None
        if enabled_interface != self._enabled_interface:
            if self._phase is _Phase.TRYING:
                self._given_up_ms = now()
            self._enabled_interface = enabled_interface
            self._phase = _Phase.UNTRIED
        if link and link.up:
            self._phase = _Phase.SETTLED
            if link.name == self.tried_interface:  # a standby may have another route, such as one through the owner
                self._forget_tries()
        elif enabled_interface and is_owner and self._phase is _Phase.UNTRIED:
            self._phase = _Phase.TRYING
            self.tried_interface = enabled_interface

    def record_decision(self, decision: Decided, other_members: int, giver_damage: Callable[[], int]) -> None:
        """Begin or end the wait. Each of the group's other members may have a turn between two of this one.

        `giver_damage` returns the damage of the previous owner. One whose port only flaps may well serve the clients.
        """
        if decision.after not in OWNING:
            if self._waits_until_ms is not None and now() >= self._waits_until_ms:
                rest_ms = REST_AFTER_FAILBACK_MS if self._follows_failback else other_members * RAISING_MS
                self._rests_until_ms = now() + rest_ms
            self._waits_until_ms = None
        elif decision.before is State.STANDBY:
            is_back = self._given_up_ms is not None and now() < self._given_up_ms + other_members * TURN_MS
            if is_back and decision.reason is Reason.PORT_FAILED and giver_damage() >= Damage.TOTAL:
                self._waits_until_ms = now() + RAISING_MS
            else:
                self._follows_failback = decision.reason is Reason.FAILBACK
            self._rests_until_ms = 0
        elif decision.reason is Reason.HANDOVER_REQUESTED:  # the user wants the other router to get the long try
            self._phase = _Phase.SETTLED
            self._forget_tries()

    def _forget_tries(self) -> None:
        self._given_up_ms = None
        self._waits_until_ms = None
        self._rests_until_ms = 0
