"""The history of one port, which outlasts its surveys ([PORT-11]).

A survey judges the last six seconds, and needs more than half of the replies to be missing. That misses a port that is
silent for 2 s of every 6, or loses 30 % each way. And it acquits a port in each pause of a fault that keeps returning,
so that `autoFailback` would bring the group back for the next outage. Such ports are *unstable*.

Chance rarely loses two replies in a row, so those are what counts. With x for a lost reply:

    5 % loss each way      ....x.........x...x.....     1 round in 100 is a second miss in a row
    2 s of every 6         xxxx........xxxx........     1 in 4
    30 % loss each way     x.xx..x.xxx..x.xx..xx.x.     1 in 4
"""

from __future__ import annotations

import collections
import itertools
from collections.abc import Collection
from typing import NamedTuple

from vyos_agent.core.membership.peer import FOREVER_AGO
from vyos_agent.core.model import HISTORY

WINDOW = 64
"""How many rounds are remembered: 32 s, while replies come and go."""
REPEATED_MISSES = 10
"""How many of them must be a second miss in a row. The two faults above reach that in about 20 s."""
OUTAGES = 3
"""How often the replies must have stopped. A single outage, however long, is the survey's matter."""
WORSE_BY = 4
"""How many times as much as another member's port this one must lose."""
ONGOING_MISSES = 3
"""While this many of the last HISTORY replies are missing, an unstable port is not recovering."""
HOLD_MS = 30_000
HOLD_MAX_MS = 480_000
"""For how long an unstable port must work to be trusted again. The time doubles with each relapse."""
RELAPSE_MS = 120_000
"""A fault that returns within this time after a recovery is the same fault."""


CARRIER_LOSSES = 3
CARRIER_WINDOW_MS = 300_000
"""A carrier flaps if it was lost that often in that time. An administrator or a switch may well cause two losses."""
OWNER_DOWN_MS = 5_000
STANDBY_DOWN_MS = 2_000
"""How long these losses must have lasted together. Shorter ones cost the clients less than a move."""
FLAP_HOLD_MIN_MS = 30_000
"""A standby's carrier must then stay for two of the flap's periods, and at least this long; an owner's half as long.

Both limits favor the owner, so that a switch that has cut off all members moves nothing."""


class _CarrierLoss(NamedTuple):
    began_ms: int
    owned: Collection[str]
    """The groups that this member owned then."""
    ended_ms: int = 0


class CarrierHistory:
    """Whether the carrier of one port flaps, as with a loose plug.

    If the port is the only heartbeat link, nothing else notices that: each loss is over before the dead interval.
    """

    def __init__(self, owner_down_ms: int = OWNER_DOWN_MS) -> None:
        self._owner_down_ms = owner_down_ms
        self._losses: collections.deque[_CarrierLoss] = collections.deque(maxlen=WINDOW)
        self._ongoing: _CarrierLoss | None = None

    def record(self, owned: Collection[str], now: int, *, is_up: bool) -> None:
        """Record the state of the carrier, and the groups that this member owns."""
        if not is_up and self._ongoing is None:
            self._ongoing = _CarrierLoss(now, owned)
        elif is_up and self._ongoing is not None:
            self._losses.append(self._ongoing._replace(ended_ms=now))
            self._ongoing = None

    def flaps(self, group: str, now: int, *, owns: bool) -> bool:
        """Whether the carrier has flapped, and has not stayed for long enough since.

        An owner counts only the losses that have hit the group's clients.
        """
        losses = [loss for loss in self._losses if group in loss.owned or not owns]
        if len(losses) < CARRIER_LOSSES:
            return False
        last_ms = losses[-1].ended_ms
        recent = [loss for loss in losses if last_ms < loss.ended_ms + CARRIER_WINDOW_MS]
        down_ms = sum(loss.ended_ms - loss.began_ms for loss in recent)
        if len(recent) < CARRIER_LOSSES or down_ms < (self._owner_down_ms if owns else STANDBY_DOWN_MS):
            return False
        period_ms = (last_ms - recent[0].ended_ms) // (len(recent) - 1)
        hold_ms = max(FLAP_HOLD_MIN_MS, 2 * period_ms)
        return now < last_ms + (hold_ms // 2 if owns else hold_ms)


class Sample(NamedTuple):
    """One round of a survey."""

    missed: bool
    peer_loss: float | None
    """The share of its latest replies, from 0 to 1, that the best other member lacks; None if that is unknown."""


class PortHistory:
    """Whether one port is unstable."""

    def __init__(self) -> None:
        self._samples: collections.deque[Sample] = collections.deque(maxlen=WINDOW)
        self._damaged_ms = FOREVER_AGO
        self._is_damaged = False
        self._is_relapse = False
        """Whether the port is damaged again, soon after it had recovered."""
        self._unstable_until_ms = FOREVER_AGO
        self._hold_ms = HOLD_MS

    def is_unstable(self, now: int) -> bool:
        """Whether the port has failed repeatedly, and has not worked for long enough since."""
        return now < self._unstable_until_ms

    def forget_samples(self) -> None:
        """Begin to count again: for a new survey, or because an owner and a standby measure different paths."""
        self._samples.clear()

    def record_damage(self, now: int, *, is_damaged: bool) -> None:
        """Record whether a survey finds the port damaged."""
        if is_damaged != self._is_damaged:
            self._is_damaged = is_damaged
            self._is_relapse = is_damaged and now < self._damaged_ms + RELAPSE_MS
        if is_damaged:
            self._damaged_ms = now
        if self._is_relapse:
            self._distrust(now)

    def record(self, sample: Sample, now: int) -> None:
        """Apply one round."""
        self._samples.append(sample)
        if not sample.missed:
            return
        latest = list(self._samples)[-HISTORY:]
        is_ongoing = [earlier.missed for earlier in latest].count(True) >= ONGOING_MISSES
        is_compared = any(earlier.peer_loss is not None for earlier in latest)
        if is_ongoing and is_compared and (self.is_unstable(now) or self._is_worse()):
            self._distrust(now)

    def _is_worse(self) -> bool:
        """Whether this port keeps losing replies, while that of another member does not."""
        misses = [sample.missed for sample in self._samples]
        outages = [len(list(rounds)) for missed, rounds in itertools.groupby(misses) if missed]
        repeated_misses = sum(length - 1 for length in outages)
        if len(outages) < OUTAGES or repeated_misses < REPEATED_MISSES:
            return False
        peer_losses = [sample.peer_loss for sample in self._samples if sample.peer_loss is not None]
        own_loss = sum(outages) / len(misses)
        return own_loss >= WORSE_BY * sum(peer_losses) / len(peer_losses)

    def _distrust(self, now: int) -> None:
        """Mark the port as unstable, or keep it so for longer."""
        if not self.is_unstable(now):
            if now < self._unstable_until_ms + RELAPSE_MS:
                self._hold_ms = min(2 * self._hold_ms, HOLD_MAX_MS)
            else:
                self._hold_ms = 2 * HOLD_MS if self._is_relapse else HOLD_MS
        self._unstable_until_ms = now + self._hold_ms
