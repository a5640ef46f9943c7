"""A histogram of the time between a peer's accepted heartbeats. It is a metric, and no decision depends on it."""

from __future__ import annotations

import bisect
import dataclasses

from vyos_agent.core import wire

BOUNDS_MS = (15, 30, 75, 150, 300, 750, 1_500, 3_000, 7_500, 15_000, 30_000)
"""Upper bounds of the histogram: one and a half times each common keepalive interval (10, 20, 50, 100 ms ... 20 s).

With one of these intervals, a gap above its bound means a lost frame. The bounds cover every interval that the API
accepts (vyos_api.models.v1alpha1: keepaliveInterval from 10 ms, deadInterval under 30 s).
"""


@dataclasses.dataclass(slots=True)
class GapHistogram:
    """One peer's histogram and its latest heartbeat."""

    counts: list[int] = dataclasses.field(default_factory=lambda: [0] * (len(BOUNDS_MS) + 1))
    """The number of gaps in each bucket of `BOUNDS_MS`. The last element counts those above all bounds."""
    sum_ms: int = 0
    _incarnation: int = 0
    _first_sequence: int = 0
    _at_ms: int = 0

    def record(self, frame: wire.Frame, at_ms: int) -> None:
        """Record the gap before a frame. Further parts of a frame and an incarnation's first frame are not counted."""
        first_sequence = frame.sequence - frame.part
        if frame.incarnation == self._incarnation:
            if first_sequence == self._first_sequence:
                return
            gap_ms = max(0, at_ms - self._at_ms)
            self.counts[bisect.bisect_left(BOUNDS_MS, gap_ms)] += 1
            self.sum_ms += gap_ms
        self._incarnation = frame.incarnation
        self._first_sequence = first_sequence
        self._at_ms = at_ms
