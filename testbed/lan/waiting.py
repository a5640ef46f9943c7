"""Wait for a condition instead of a fixed time.

The timeouts are generous, because any process may wait for a processor. A test that proves a limit compares times that
the daemon, the kernel or systemd recorded.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Iterator
from typing import TypeVar

T = TypeVar("T")
POLL_S = 0.01
POLL_MAX_S = 0.05
"""Many conditions start a process or ask a daemon, so a long wait polls less often."""
TIMEOUT_S = 30.0


def _pauses() -> Iterator[float]:
    """Yield the times between two polls, which grow from POLL_S to POLL_MAX_S within half a second."""
    pause = POLL_S
    while True:
        yield pause
        pause = min(1.1 * pause, POLL_MAX_S)


async def until(condition: Callable[[], object], timeout_s: float = TIMEOUT_S, what: str = "") -> None:
    """Return when the condition holds. Fail if it does not hold in time."""
    end = time.monotonic() + timeout_s
    pauses = _pauses()
    while not condition():
        if time.monotonic() > end:
            raise AssertionError(f"timed out after {timeout_s:g} s waiting for {what or condition}")
        await asyncio.sleep(next(pauses))


def wait(condition: Callable[[], T], what: str, timeout_s: float = TIMEOUT_S) -> T:
    """Wait without an event loop until the condition returns a true value, and return that."""
    end = time.monotonic() + timeout_s
    pauses = _pauses()
    while True:
        result = condition()
        if result:
            return result
        if time.monotonic() > end:
            raise AssertionError(f"timed out after {timeout_s:g} s waiting for {what} (last result: {result!r})")
        time.sleep(next(pauses))
