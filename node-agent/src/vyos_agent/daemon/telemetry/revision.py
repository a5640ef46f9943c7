"""Count revisions of the report, and let clients wait for the next one.

This is a long poll: a client of the control socket passes the last revision that it has seen, and gets its reply as
soon as the report differs.

A comparison, and the reply with the whole report, take time for each cluster, changed or not. So the changes within a
pause share one revision, and the pause grows with the number of clusters.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping

from vyos_agent.daemon.process import background

PAUSE_PER_PART_S = 0.001
PAUSE_MAX_S = 0.1


class ReportRevision:
    """The report's revision. Use it in the event loop's thread."""

    def __init__(self, shown: Callable[[], Mapping[str, object]]) -> None:
        """The revision increases whenever the result of `shown()` changes. That has the report's parts by name."""
        self.revision = 0
        self._read = shown
        self._shown: Mapping[str, object] = {}
        self._revisions: dict[str, int] = {}
        """The revision in which each part has last changed."""
        self._changed = asyncio.Event()
        self._timer: asyncio.TimerHandle | None = None

    def compare_soon(self) -> None:
        """Check whether the report has changed, once, after the pause."""
        if self._timer is None:
            pause_s = min(PAUSE_PER_PART_S * len(self._shown), PAUSE_MAX_S)
            self._timer = asyncio.get_running_loop().call_later(pause_s, self._compare)

    async def wait(self, after: int | None, timeout_s: float) -> None:
        """Wait until the revision differs from `after`, or until the timeout."""
        if after == self.revision:
            await background.wait(self._changed, timeout_s)
        self._compare()  # the caller reads the state now, so the revision must include the latest change

    def changed_after(self, revision: int) -> set[str]:
        """Return the names of the parts that have changed since a revision."""
        return {name for name, latest in self._revisions.items() if latest > revision}

    def _compare(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        before = self._shown
        self._shown = self._read()
        if self._shown != before:
            self.revision += 1
            self._revisions = {
                name: self._revisions[name] if name in before and before[name] == part else self.revision
                for name, part in self._shown.items()
            }
            self._changed.set()
            self._changed = asyncio.Event()
