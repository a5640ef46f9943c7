"""Close packet sockets outside the event loop, because the kernel waits 8 to 15 ms for each (synchronize_net).

While the daemon runs, one thread closes them in turn. At the exit of a router with 100 LANs, that would take 3 s.
Concurrent calls share the kernel's wait, so `finish` uses many threads.
"""

from __future__ import annotations

import contextlib
import queue
import socket
from concurrent.futures import ThreadPoolExecutor

from vyos_agent.daemon.process import realtime

EXIT_THREADS_MAX = 16

_pending: queue.SimpleQueue[socket.socket] = queue.SimpleQueue()
_thread = ThreadPoolExecutor(1, "listeners", realtime.use_worker_priority)


def start() -> None:
    """Start the thread, unless it is running. That blocks the event loop for a moment, so a move must not do it."""
    _thread.submit(_close_pending)


def close_later(*sockets: socket.socket) -> None:
    """Close these sockets soon."""
    for sock in sockets:
        _pending.put(sock)
    _thread.submit(_close_pending)


def finish() -> None:
    """Close the sockets that are still waiting. Blocks."""
    with ThreadPoolExecutor(EXIT_THREADS_MAX) as threads:
        for _ in range(min(_pending.qsize(), EXIT_THREADS_MAX)):
            threads.submit(_close_pending)


def _close_pending() -> None:
    with contextlib.suppress(queue.Empty):
        while True:
            _pending.get_nowait().close()
