"""Count revisions of the report, and let clients wait for the next one."""

from __future__ import annotations

import asyncio
from collections.abc import Callable


class ReportRevision:
    """The report's revision. Use it in the event loop's thread."""

    def __init__(self, shown: Callable[[], object]) -> None:
        """`shown()` returns what is compared; it contains no counters."""
        self.revision = 0
        self._read = shown
        self._shown: object = None
        self._moved = asyncio.Event()
        self._pending = False

    def compare_soon(self) -> None:
        """Compare after this turn of the event loop, once for all its changes."""
        if not self._pending:
            self._pending = True
            asyncio.get_running_loop().call_soon(self._compare)

    async def wait(self, after: int | None, timeout_s: float) -> None:
        """Wait until the revision differs from `after`, or until the timeout."""
        self._compare()
        if after == self.revision:
            try:
                async with asyncio.timeout(timeout_s):
                    await self._moved.wait()
            except TimeoutError:
                pass
        if self._pending:  # the caller reads the state now, so the revision must include the latest change
            self._compare()

    def _compare(self) -> None:
        self._pending = False
        shown = self._read()
        if shown != self._shown:
            self._shown = shown
            self.revision += 1
            self._moved.set()
            self._moved = asyncio.Event()
