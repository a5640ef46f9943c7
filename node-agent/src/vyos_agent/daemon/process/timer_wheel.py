"""The timers of all clusters, and the phases that make their frames due at the same time.

A process that has slept runs several times slower at first, because the CPU's caches are cold. Clusters with the same
keepalive interval therefore send their frames in batches, which need only one wake-up.
"""

from __future__ import annotations

import asyncio
import collections
import random
from collections.abc import Callable, Sequence

SLICE_S = 0.002
"""After this time, a batch lets the event loop do other work: a fifth of the shortest keepalive interval."""
BATCH_MAX = 25
"""Clusters with the same phase. At up to 0.4 ms for each, the last one is late by half of `realtime.LATE_MS`."""
MS_PER_CLUSTER = 10
"""A batch has at most one cluster for each 10 ms of its keepalive interval, so that it takes about 2 % of it."""
SLOW_MS, SLOW_BATCH_MAX = 2_000, 10
"""From this keepalive interval on, wake-ups are rare, so smaller batches cost little and reduce the lag."""

Callback = Callable[[], None]


class TimerWheel:
    """Calls functions at times in monotonic milliseconds, with one timer of the event loop for each distinct time."""

    def __init__(self, on_lag: Callable[[float], None]) -> None:
        """`on_lag` is called with the milliseconds by which calls were late."""
        self._on_lag = on_lag
        self._loop = asyncio.get_running_loop()
        self._slots: dict[int, tuple[asyncio.TimerHandle, dict[Callback, None]]] = {}
        self._origin_ms = random.randrange(2**31)  # differs between nodes, so that their batches do not coincide

    def add(self, at_ms: int, callback: Callback) -> None:
        """Call a function once, not before this time. It must not raise an exception."""
        if at_ms not in self._slots:
            self._slots[at_ms] = self._loop.call_at(at_ms / 1000, self._run, at_ms), {}
        self._slots[at_ms][1][callback] = None

    def remove(self, at_ms: int, callback: Callback) -> None:
        """Cancel a call that has not begun."""
        timer, callbacks = self._slots[at_ms]
        del callbacks[callback]
        if not callbacks:
            timer.cancel()
            del self._slots[at_ms]
            self._on_lag(max(0.0, self._loop.time() * 1000 - at_ms))  # after a stall, a frame may overtake the timer

    def phases(self, keepalives_ms: Sequence[int]) -> list[int | None]:
        """Return the phase for each cluster with these keepalive intervals. None: it shares its batch with no other."""
        totals, seen = collections.Counter(keepalives_ms), collections.Counter[int]()
        found: list[int | None] = []
        for interval_ms in keepalives_ms:
            most = BATCH_MAX if interval_ms < SLOW_MS else SLOW_BATCH_MAX
            size = min(most, interval_ms // MS_PER_CLUSTER, totals[interval_ms])
            if size < 2:
                found.append(None)
                continue
            batches = -(-totals[interval_ms] // size)
            found.append(self._origin_ms + seen[interval_ms] // size * interval_ms // batches)
            seen[interval_ms] += 1
        return found

    def _run(self, at_ms: int) -> None:
        begun_s = now_s = self._loop.time()
        while at_ms in self._slots:
            callbacks, now_s = self._slots[at_ms][1], self._loop.time()
            if now_s - begun_s > SLICE_S:
                self._slots[at_ms] = self._loop.call_at(now_s, self._run, at_ms), callbacks
                return
            callback = next(iter(callbacks))
            del callbacks[callback]
            if not callbacks:
                del self._slots[at_ms]
            callback()
        self._on_lag(now_s * 1000 - at_ms)
