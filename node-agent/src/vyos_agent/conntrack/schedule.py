"""Decide when an owner repeats its complete copies (docs/protocol.md [SYNC-14]).

Between two complete copies of the conntrack entries, the standbys get only the kernel's events. Some entries cause
none. To notice that, the `EntrySender` samples each copy, and looks the samples up every CHECK_S. If one is gone
without a deletion event, events are not enough, and the copy is repeated.
"""

from __future__ import annotations

import time
from collections.abc import Iterable

from vyos_agent.conntrack import entry
from vyos_agent.conntrack.shared_context import Context

CHECK_S = 100
"""The interval between complete copies if events are not enough."""
SAMPLES_MAX = 256


class Schedule:
    """Schedules a complete copy every hour, or earlier if events may have been missed."""

    def __init__(self, context: Context) -> None:
        self.check_s = time.monotonic() + CHECK_S
        """When `check` is due."""
        self._context = context
        self._pass_s = time.monotonic() + entry.PASS_S
        """When the hourly copy is due."""
        self._reclassified = False
        """Whether a group may have gained connections by a new configuration. That causes no events."""
        self._samples: dict[bytes, bytes] = {}
        """Sampled entries of the last complete copy that have had no deletion event, by original tuple. An entry causes
        no events if it was created while no program listened, or if a rule suppresses its events."""

    def apply_config(self) -> None:
        """Apply a new configuration."""
        if self._context.reclassified:
            self._reclassified = True

    def begin_copy(self) -> None:
        """Record that all standbys get a complete copy."""
        self._samples = {}
        self._reclassified = False
        self._pass_s = time.monotonic() + entry.PASS_S

    def sample(self, messages: list[bytes]) -> None:
        """Watch the first entries of a dump. A dump is in hash order, so these entries are a random sample."""
        room = SAMPLES_MAX - len(self._samples)
        for message in messages[:room]:
            self._samples[entry.original(message)] = message

    def observe(self, events: Iterable[bytes]) -> None:
        """Stop watching the entries that these events report as deleted."""
        if not self._samples:
            return
        for event in events:
            if entry.change(event) == entry.DELETED:
                self._samples.pop(entry.original(event), None)

    def missing(self) -> list[bytes]:
        """Return the original tuples of the samples that are gone. Looking up an expired entry triggers its event."""
        return [name for name, message in self._samples.items() if not self._context.table.has(message)]

    def check(self, missing: Iterable[bytes]) -> bool:
        """Return whether all standbys need a complete copy. First call `missing`, and then `observe` new events."""
        self.check_s = time.monotonic() + CHECK_S
        ended_without_event = not self._samples.keys().isdisjoint(missing)
        return time.monotonic() >= self._pass_s or self._reclassified or ended_without_event
