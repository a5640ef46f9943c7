"""Read sockets that any host on the LAN can flood. A wake-up costs far more than a packet, so floods are batched.

Normally, each packet is read at once. The reader counts its wake-ups in windows of 100 ms. After 20 in one window, it
stops watching the socket for 10 ms whenever it has emptied it, and packets collect in the socket's buffer. A flood of
10,000 packets a second then causes 100 wake-ups a second, each of which reads 100 packets.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable

WINDOW_S = 0.1
"""The period over which wake-ups are counted."""
WAKEUPS_MAX = 20
"""A socket that wakes the event loop more often than this in one window is flooded."""
PAUSE_S = 0.01
"""The pause after a flooded socket has been emptied. Its buffer has room for 10 ms of 100,000 heartbeats a second."""
PAUSES_PER_WINDOW = WINDOW_S / PAUSE_S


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
            self._begin_window(now_s)
        self._wakeups += 1
        if self._wakeups > WAKEUPS_MAX and not (has_backlog or self._is_closed):
            self._loop.remove_reader(self._descriptor)
            self._pause = self._loop.call_later(PAUSE_S, self._listen)

    def _begin_window(self, now_s: float) -> None:
        """Reset the count of wake-ups. If a flood continues, the new window pauses from its first wake-up."""
        was_mostly_paused = self._wakeups > WAKEUPS_MAX + PAUSES_PER_WINDOW / 2
        follows_directly = now_s < self._window_end_s + WINDOW_S
        self._window_end_s = now_s + WINDOW_S
        self._wakeups = WAKEUPS_MAX if was_mostly_paused and follows_directly else 0
