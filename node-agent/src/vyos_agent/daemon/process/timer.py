"""A timer that is set again and again, and has at most one call pending."""

from __future__ import annotations

import asyncio
from collections.abc import Callable


class Timer:
    """Calls one function in the running event loop."""

    def __init__(self, callback: Callable[[], None]) -> None:
        self._callback = callback
        self._pending: asyncio.TimerHandle | None = None

    def set(self, wait_ms: int | None) -> None:
        """Replace the pending call with one after this time. None only cancels it."""
        if self._pending is not None:
            self._pending.cancel()
        loop = asyncio.get_running_loop()
        self._pending = None if wait_ms is None else loop.call_later(wait_ms / 1000, self._callback)
