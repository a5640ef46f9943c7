"""Provide monotonic time for the core, and stable wall-clock times for reports."""

from __future__ import annotations

import contextvars
import time
from typing import Protocol

from vyos_agent.core.model import Millis

NS_PER_MS = 1_000_000
SUSPEND_MIN_MS = 100
"""The shortest suspension of the machine that is reported; shorter ones add up. A delay between reading two clocks can
cause a smaller difference, and the votes of a quorum have a margin of 150 ms for it ([QUORUM-2])."""


class Clock(Protocol):
    """The functions of the module `time` that the daemon uses."""

    def monotonic_ns(self) -> int:
        """Return the monotonic time."""

    def time_ns(self) -> int:
        """Return the wall-clock time."""

    def clock_gettime_ns(self, clock_id: int, /) -> int:
        """Return the time of a POSIX clock."""


SOURCE = contextvars.ContextVar[Clock]("clock", default=time)
"""The clock that this module reads. A `Daemon` sets it, and its tasks and callbacks inherit it."""


def now() -> Millis:
    """Return monotonic milliseconds, the time of the core and of asyncio."""
    return Millis(SOURCE.get().monotonic_ns() // NS_PER_MS)


def uptime_ms() -> int:
    """Return the milliseconds since the machine has booted, including the time for which it was suspended."""
    return SOURCE.get().clock_gettime_ns(time.CLOCK_BOOTTIME) // NS_PER_MS


def thread_cpu_s() -> float:
    """Return the CPU time that the calling thread has used."""
    return SOURCE.get().clock_gettime_ns(time.CLOCK_THREAD_CPUTIME_ID) / 1e9


def wall_ms() -> int:
    """Return wall-clock milliseconds since 1970, for display only."""
    return SOURCE.get().time_ns() // NS_PER_MS


class SuspendWatch:
    """Detects that the machine was suspended: CLOCK_BOOTTIME then continues, while monotonic time stands still."""

    def __init__(self) -> None:
        self._known_ms = self._suspended_ms()

    def slept_ms(self) -> int:
        """Return for how long the machine was suspended since the last call."""
        slept_ms = self._suspended_ms() - self._known_ms
        if slept_ms < SUSPEND_MIN_MS:
            return 0
        self._known_ms += slept_ms
        return slept_ms

    @staticmethod
    def _suspended_ms() -> int:
        clock = SOURCE.get()
        # In this order, a delay between the two calls makes the result too small, and never too large.
        return (clock.clock_gettime_ns(time.CLOCK_BOOTTIME) - clock.monotonic_ns()) // NS_PER_MS


class Calendar:
    """Converts monotonic times to wall-clock times, each only once.

    A repeated conversion could differ by a millisecond, or by hours after the wall clock was set. Each difference would
    cause a write to the API.
    """

    def __init__(self) -> None:
        self._known: dict[object, int] = {}

    def wall_ms(self, key: object, at_ms: int) -> int:
        """Return the wall-clock time of `at_ms`, cached by `key`. The key of a recurring event must include `at_ms`."""
        if key not in self._known:
            self._known[key] = wall_ms() - (now() - at_ms)
        return self._known[key]

    def keep(self, keys: set[object]) -> None:
        """Drop all cached times except those with these keys."""
        self._known = {key: at for key, at in self._known.items() if key in keys}
