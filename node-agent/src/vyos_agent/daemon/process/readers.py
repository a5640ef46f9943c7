"""Read sockets that any host on the LAN can flood. A wake-up costs far more than a packet, so floods are batched."""

from __future__ import annotations

import asyncio
from collections.abc import Callable

WAKEUPS_MAX, WINDOW_S = 20, 0.1
"""A socket that wakes the event loop more often than this is flooded."""
PAUSE_S = 0.01
"""The pause after a flooded socket has been emptied. Its buffer has room for 10 ms of 100,000 heartbeats a second."""


class BatchingReader:
    """Calls `read` when a socket is readable. No packet is dropped here, and none waits longer than PAUSE_S."""

    def __init__(self, descriptor: int, read: Callable[[], bool]) -> None:
        """`read()` returns whether it has left packets in the socket."""
        self._descriptor = descriptor
        self._read = read
        self._loop = asyncio.get_running_loop()
        self._window_end_s = 0.0
        self._wakeups = 0
        self._pause: asyncio.TimerHandle | None = None
        self._is_closed = False
        self._listen()

    def close(self) -> None:
        """Stop reading. Call it before the socket is closed."""
        self._is_closed = True
        if self._pause is not None:
            self._pause.cancel()
        else:
            self._loop.remove_reader(self._descriptor)

    def _listen(self) -> None:
        self._pause = None
        self._loop.add_reader(self._descriptor, self._readable)

    def _readable(self) -> None:
        has_backlog = self._read()
        now_s = self._loop.time()
        if now_s >= self._window_end_s:
            # A flood that still fills every pause begins the next window with a pause, too.
            is_flooded = self._wakeups > WAKEUPS_MAX + WINDOW_S / PAUSE_S / 2 and now_s < self._window_end_s + WINDOW_S
            self._window_end_s = now_s + WINDOW_S
            self._wakeups = WAKEUPS_MAX * is_flooded
        self._wakeups += 1
        if self._wakeups > WAKEUPS_MAX and not (has_backlog or self._is_closed):
            self._loop.remove_reader(self._descriptor)
            self._pause = self._loop.call_later(PAUSE_S, self._listen)
