"""Delays between attempts at a task that failed. Standard library only."""

from __future__ import annotations

import random


class Backoff:
    """The delays between attempts at one task: doubled after each failure, up to a limit."""

    def __init__(self, first_ms: int, max_ms: int, *, jitter: bool = False) -> None:
        """With `jitter`, each delay is shortened at random by up to a half, so that nodes do not retry together."""
        self.failures = 0
        """The number of failures since the last success."""
        self._first_ms = first_ms
        self._max_ms = max_ms
        self._jitter = jitter
        self._next_ms = first_ms

    def failed(self) -> int:
        """Record a failure and return the delay in milliseconds."""
        self.failures += 1
        wait_ms = self._next_ms
        self._next_ms = min(self._max_ms, 2 * self._next_ms)
        return random.randint(wait_ms // 2, wait_ms) if self._jitter else wait_ms

    def worked(self) -> None:
        """Record a success, which resets the delay."""
        self.failures = 0
        self._next_ms = self._first_ms
