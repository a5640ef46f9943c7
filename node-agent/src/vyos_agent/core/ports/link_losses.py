"""Find the heartbeat links that lose the frames of a living peer ([PORT-1]).

A peer sends each frame on all links with the same sequence number, so a gap on one link is a loss there. A few losses
raise a *doubt*, on which `Ports` begins to find out whose port is broken. Many losses, or a silence for a whole dead
interval, are also a *problem* that the status reports.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Iterable

from vyos_agent.core.election.local_health import LocalHealth
from vyos_agent.core.membership.peer import Peer
from vyos_agent.core.model import UNICAST, Config, Doubt, MemberId
from vyos_agent.core.quick_moves import may_move_quickly
from vyos_api.states import LinkProblem

SOME_LOST = 3
SOME_OF = 16
"""A link is in doubt if it has lost SOME_LOST of a peer's last SOME_OF frames."""
LOST_IN_A_ROW = 0b11
"""Where moves are quick, the two newest frames suffice, so that the survey ends with the dead interval. At a loss of
5 %, chance reaches this less often."""
MANY_LOST = 10
"""Of `LOSS_WINDOW` frames. At a loss of 10 %, chance reaches this less than a thousandth of the time."""
LINGER_MS = 5_000
"""How long a doubt outlasts its cause, so that a lossy link is reported steadily."""

LinkProblems = dict[tuple[str, MemberId], LinkProblem]
"""By interface and peer."""


@dataclasses.dataclass(slots=True)
class _DoubtedLink:
    doubt: Doubt = Doubt.NONE
    is_silent: bool = False
    is_lossy: bool = False
    doubt_until_ms: int = 0
    recovery_until_ms: int = 0
    """A silence erases the record of lost frames. Until it has `SOME_OF` frames again, any loss counts."""

    @property
    def problem(self) -> LinkProblem | None:
        if self.is_silent:
            return LinkProblem.SILENT
        return LinkProblem.LOSSY if self.is_lossy else None

    def update(self, missed: int, now: int, keepalive_ms: int, *, silent: bool, is_quick: bool) -> None:
        """Apply `missed`, which has a bit set for each lost frame, the lowest for the newest.

        A link stays lossy for as long as it is in doubt or recovers.
        """
        some_lost = (missed % (1 << SOME_OF)).bit_count() >= SOME_LOST
        if is_quick and missed & LOST_IN_A_ROW == LOST_IN_A_ROW:
            some_lost = True
        many_lost = missed.bit_count() >= MANY_LOST
        if silent:
            self.recovery_until_ms = now + SOME_OF * keepalive_ms
        if silent or some_lost:
            self.doubt_until_ms = now + LINGER_MS
        if now >= self.doubt_until_ms:
            self.doubt = Doubt.NONE
        else:
            self.doubt = Doubt.MANY if silent or many_lost else Doubt.SOME
        self.is_silent = silent
        if many_lost or (missed > 0 and now < self.recovery_until_ms):
            self.is_lossy = True


class LinkLosses:
    """The heartbeat interfaces of one node that are in doubt."""

    def __init__(self) -> None:
        self._doubted: dict[tuple[str, MemberId], _DoubtedLink] = {}
        self._up_ms: dict[str, int] = {}
        """Since when each interface could have received frames."""

    @property
    def problems(self) -> LinkProblems:
        """The links that are silent or lossy."""
        return {key: link.problem for key, link in self._doubted.items() if link.problem}

    @property
    def has_doubt(self) -> bool:
        """Whether any link is in doubt, or is recovering."""
        return bool(self._doubted)

    def doubt(self, interface: str) -> Doubt:
        """Return the doubt about an interface, for the peer that is heard worst."""
        return max((link.doubt for (name, _), link in self._doubted.items() if name == interface), default=Doubt.NONE)

    def review(self, config: Config, health: LocalHealth, peers: Iterable[Peer], now: int) -> None:
        """Count the missing frames of these living peers."""
        names = [name for name in config.interfaces if isinstance(name, str) and health.up(name)]
        self._up_ms = {name: self._up_ms.get(name, now) for name in names}
        is_quick = all(may_move_quickly(group, config.keepalive_ms, config.dead_ms) for group in config.groups)
        before = self._doubted
        self._doubted = {}
        for peer in peers:
            for name in names:
                number = config.interfaces.index(name)
                link = before.get((name, peer.id)) or _DoubtedLink()
                # With unicast, a LAN may drop all multicast on purpose.
                expected = number in peer.life.links or UNICAST not in config.interfaces
                # After an edit of the links, the peer may use other links, so only a known silence counts.
                is_edited = bool(config.former) or peer.changes_path
                overdue = not is_edited and now >= max(peer.since_ms, self._up_ms[name]) + peer.dead_ms
                silent = number not in peer.life.heard_on and ((expected and overdue) or link.is_silent)
                missed = peer.missed_on(number, peer.newest - peer.parts, now)  # the newest frame may be on its way
                link.update(missed, now, peer.keepalive_ms, silent=silent, is_quick=is_quick)
                if now < max(link.doubt_until_ms, link.recovery_until_ms):
                    self._doubted[name, peer.id] = link
