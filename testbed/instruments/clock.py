"""Changes the wall clock for a test. All namespaces share this clock, so the change affects the whole machine.

At the end, the clock is restored from the monotonic clock, which is not changed.
"""

from __future__ import annotations

import time
from collections.abc import Iterator
from contextlib import contextmanager


@contextmanager
def stepped(by_s: float) -> Iterator[None]:
    """Change the clock by a number of seconds during a `with` block."""
    offset_s = time.clock_gettime(time.CLOCK_REALTIME) - time.clock_gettime(time.CLOCK_MONOTONIC)
    time.clock_settime(time.CLOCK_REALTIME, time.time() + by_s)
    try:
        yield
    finally:
        time.clock_settime(time.CLOCK_REALTIME, time.clock_gettime(time.CLOCK_MONOTONIC) + offset_s)
