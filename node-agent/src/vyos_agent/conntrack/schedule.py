"""Decide when an owner repeats its complete copies (docs/protocol.md [SYNC-14])."""

from __future__ import annotations

import time
from collections.abc import Iterable

from vyos_agent.conntrack import entry
from vyos_agent.conntrack.context import Context

CHECK_S = 100
"""The time between two complete copies while events are not enough. A copy of release 0.1 may expire after 250 s."""
SAMPLES_MAX = 256


class Schedule:
    """Schedules a complete copy every hour, or earlier if events may have been missed."""

    def __init__(self, context: Context) -> None:
        self.check_s = time.monotonic() + CHECK_S
        """When `check` is due."""
        self._context = context
        self._pass_s = time.monotonic() + entry.PASS_S
        self._reclassified = False
        self._samples: dict[bytes, bytes] = {}
        """By the original tuple: entries of the last complete copy whose end no event has reported. An entry causes no
        events if it was created while no program listened, or if a rule suppresses them."""

    def apply_config(self) -> None:
        """Apply a new configuration."""
        self._reclassified |= self._context.reclassified

    def begin_copy(self) -> None:
        """Record that all standbys get a complete copy."""
        self._samples, self._reclassified, self._pass_s = {}, False, time.monotonic() + entry.PASS_S

    def sample(self, messages: list[bytes]) -> None:
        """Watch some entries of a dump. Its order is that of a hash, so the first ones are a random sample."""
        self._samples |= {entry.original(m): m for m in messages[: SAMPLES_MAX - len(self._samples)]}

    def observe(self, events: Iterable[bytes]) -> None:
        """Stop watching the entries whose end is reported."""
        for event in events if self._samples else ():
            if entry.change(event) < 0:
                self._samples.pop(entry.original(event), None)

    def missing(self) -> list[bytes]:
        """Return the original tuples of the samples that have ended. A lookup causes the event of an expired one."""
        return [name for name, message in self._samples.items() if not self._context.table.has(message)]

    def check(self, missing: Iterable[bytes]) -> bool:
        """Return whether all standbys need a complete copy. The events since `missing` must have been observed."""
        self.check_s = time.monotonic() + CHECK_S
        return time.monotonic() >= self._pass_s or self._reclassified or not self._samples.keys().isdisjoint(missing)
