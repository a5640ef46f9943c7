"""A work queue as in client-go: it merges duplicates, gives a name to one worker at a time, and retries failures.

A name, such as that of a VyosCluster, passes through three stages:

    `enqueue` -> scheduled (`_timers`) -> due (`_due`) -> being reconciled (`_busy`)

If it becomes due again while it is busy, it runs once more afterwards, so no change is lost.

A name that fails backs off exponentially. An `Outage` is different: all names fail together, and a long backoff would
delay the recovery. They retry at random times instead, and the first response makes all the others due.
"""

from __future__ import annotations

import asyncio
import logging
import random
from collections.abc import Awaitable, Callable

from vyos_api.runtime.backoff import Backoff
from vyos_api.runtime.log_format import ClusterLogger

logger = logging.getLogger(__name__)

WORKERS = 8
"""The number of clusters that are reconciled in parallel. It hides latency without causing API throttling."""
SETTLE_S = 0.1
"""The delay after a change. A takeover causes several writes, which are handled together."""
BACKOFF_FIRST_MS = 500
BACKOFF_MAX_MS = 60_000
"""The first and the longest wait before a retry. The wait doubles with each failure."""

OUTAGE_FIRST_S = 1.0
OUTAGE_MAX_S = 3.0
"""The range of retry delays after an Outage. The minimum is the API server's Retry-After (1 s). The maximum lets the
status be up to date 5 s after the outage ends."""
OUTAGE_TRIES_PER_S = 2.5
"""The rate of retries during an outage, for all names together. After the first success, the others are retried
immediately."""
OUTAGE_THRESHOLD = 3
"""Consecutive failures that count as an outage. A single name may always fail, for example because of a webhook."""


class TemporaryError(Exception):
    """A failure that a retry may solve. It is logged without a traceback."""


class Outage(TemporaryError):
    """The API server is unreachable or overloaded. The failure does not depend on the name."""


class WorkQueue:
    """A queue of names to reconcile, and its workers. Must be used in a single event loop."""

    def __init__(self, *, workers: int = WORKERS) -> None:
        self._workers = workers
        self._timers: dict[str, asyncio.TimerHandle] = {}
        """The timer of each name that is scheduled for later."""
        self._due: set[str] = set()
        """The names that are due. Each waits for a free worker, or for its current worker to finish."""
        self._ready: asyncio.Queue[str] = asyncio.Queue()
        """The due names that wait for a free worker."""
        self._busy: set[str] = set()
        self._backoffs: dict[str, Backoff] = {}
        self._not_before: dict[str, float] = {}
        """The earliest retry of each failed name, by the event loop's clock. It applies even after a new change."""
        self._outage: set[str] = set()
        """Names whose last attempt failed with an Outage."""
        self._consecutive_failures = 0

    def enqueue(self, name: str, *, delay_s: float = SETTLE_S) -> None:
        """Schedule a name. If a retry is already pending, move the retry forward, but keep the minimum backoff."""
        loop = asyncio.get_running_loop()
        timer = self._timers.get(name)
        due = max(loop.time() + delay_s, self._not_before.get(name, 0.0))
        if name in self._due or (timer is not None and timer.when() <= due):
            return
        if timer is not None:
            timer.cancel()
        self._timers[name] = loop.call_at(due, self._mark_due, name)

    async def run(self, reconcile: Callable[[str], Awaitable[None]]) -> None:
        """Reconcile enqueued names until cancelled."""
        async with asyncio.TaskGroup() as group:
            for number in range(self._workers):
                group.create_task(self._work(reconcile), name=f"reconciler {number}")

    def _mark_due(self, name: str) -> None:
        del self._timers[name]
        if name not in self._due:
            self._due.add(name)
            if name not in self._busy:
                self._ready.put_nowait(name)

    async def _work(self, reconcile: Callable[[str], Awaitable[None]]) -> None:
        while True:
            name = await self._ready.get()
            self._due.discard(name)
            self._busy.add(name)
            try:
                await reconcile(name)
            except Exception as error:  # retry this name, and continue with others
                self._failed(name, error)
            else:
                self._backoffs.pop(name, None)
                self._not_before.pop(name, None)
                self._record_response(name)
            finally:
                self._busy.discard(name)
                if name in self._due:
                    self._ready.put_nowait(name)

    def _record_response(self, name: str) -> None:
        """Record that the API server has responded. After an outage, retry all names that failed because of it."""
        self._outage.discard(name)
        if self._consecutive_failures >= OUTAGE_THRESHOLD:
            for other in self._outage:
                self.enqueue(other, delay_s=0.0)
        self._consecutive_failures = 0

    def _failed(self, name: str, error: Exception) -> None:
        """Schedule and log the retry of a name."""
        backoff = self._backoffs.setdefault(name, Backoff(BACKOFF_FIRST_MS, BACKOFF_MAX_MS))
        wait_s = backoff.failed() / 1000
        if isinstance(error, Outage):
            self._outage.add(name)
            self._consecutive_failures += 1
            mean_wait_s = len(self._outage) / OUTAGE_TRIES_PER_S
            wait_s = random.uniform(OUTAGE_FIRST_S, max(OUTAGE_MAX_S, 2 * mean_wait_s))
        else:
            self._record_response(name)

        now_s = asyncio.get_running_loop().time()
        self._not_before[name] = now_s + BACKOFF_FIRST_MS / 1000
        if name in self._due or name in self._timers:  # the name was enqueued again during the attempt
            wait_s = BACKOFF_FIRST_MS / 1000
            self._due.discard(name)
            if timer := self._timers.pop(name, None):
                timer.cancel()
        self.enqueue(name, delay_s=wait_s)
        # An Outage is retried every few seconds, perhaps for days, so only attempts 1, 2, 4, 8 and so on are warnings.
        ClusterLogger(logger, name).log(
            logging.DEBUG if isinstance(error, Outage) and backoff.failures.bit_count() > 1 else logging.WARNING,
            "attempt %d failed, retrying in %.1f s: %s: %s",
            backoff.failures,
            wait_s,
            type(error).__name__,
            error,
            exc_info=None if isinstance(error, TemporaryError) else error,
        )
