"""Repeat a change or a read of the kernel that has failed, until it works or is no longer wanted."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable

from vyos_api.runtime.backoff import Backoff

NFTABLES_MAX_MS = 30_000
"""The longest delay for nftables, where an attempt may run nft or modprobe."""


class Retry:
    """The backoff of one kind of work, in the event loop's thread. Nothing waits for it."""

    def __init__(self, log: logging.Logger | logging.LoggerAdapter[logging.Logger], max_ms: int = 2_000) -> None:
        self._log = log
        self._backoff = Backoff(first_ms=100, max_ms=max_ms)
        self._timer: asyncio.TimerHandle | None = None
        self._error = ""

    def failed(self, error: str, again: Callable[[], object]) -> None:
        """Log an error unless it repeats the previous one, and call `again` later, unless a call is pending."""
        if error != self._error:
            self._log.warning("%s; retrying", error)
        self._error = error
        loop = asyncio.get_running_loop()
        if self._timer is None or self._timer.when() <= loop.time():
            self._timer = loop.call_later(self._backoff.failed() / 1000, again)

    def end(self) -> None:
        """Cancel the pending call and reset the backoff, because the work has succeeded or is no longer wanted."""
        if self._timer is not None:
            self._log.info("no longer retrying: %s", self._error)
            self._timer.cancel()
        self._timer = None
        self._error = ""
        self._backoff.worked()
