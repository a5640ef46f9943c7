"""Count revisions of the report, and let clients wait for the next one.

This is a long poll: a client of the control socket passes the last revision that it has seen, and gets its reply as
soon as the report differs.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable


class ReportRevision:
    """The report's revision. Use it in the event loop's thread."""

    def __init__(self, shown: Callable[[], object]) -> None:
        """The revision increases whenever the result of `shown()` changes."""
        self.revision = 0
        self._read = shown
        self._shown: object = None
        self._changed = asyncio.Event()
        self._pending = False

    def compare_soon(self) -> None:
        """Check whether the report has changed, once, after this iteration of the event loop."""
        if not self._pending:
            self._pending = True
            asyncio.get_running_loop().call_soon(self._compare)

    async def wait(self, after: int | None, timeout_s: float) -> None:
        """Wait until the revision differs from `after`, or until the timeout."""
        self._compare()
        if after == self.revision:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(timeout_s):
                    await self._changed.wait()
        if self._pending:  # the caller reads the state now, so the revision must include the latest change
            self._compare()

    def _compare(self) -> None:
        self._pending = False
        shown = self._read()
        if shown != self._shown:
            self._shown = shown
            self.revision += 1
            self._changed.set()
            self._changed = asyncio.Event()
