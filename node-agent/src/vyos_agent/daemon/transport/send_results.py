"""Track whether the kernel accepts this member's heartbeats on any link.

A firewall that drops only outgoing heartbeats leaves a member that hears everybody, and so has no other lasting sign
of a fault. After a dead interval, the other members consider it dead.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable


class SendResults:
    """What has become of the heartbeats of one cluster. Call `record` after each frame."""

    def __init__(self, on_change: Callable[[], None]) -> None:
        """`on_change` is called when `is_silenced` has changed."""
        self.is_sending = False
        """Whether a link has accepted the latest frame."""
        self.is_silenced = False
        """Whether frames fail, and no link has accepted one for a dead interval. Only the report reads this."""
        self._on_change = on_change
        self._loop = asyncio.get_running_loop()
        self._accepted_s = self._loop.time()
        self._timer: asyncio.TimerHandle | None = None
        """Set from the first failure until a frame is accepted again."""

    def record(self, *, accepted: bool, dead_ms: int) -> None:
        """Record whether any link has accepted a frame."""
        self.is_sending = accepted
        if accepted:
            self._accepted_s = self._loop.time()
            self.close()
            self._set_silenced(False)
        elif self._timer is None:
            self._timer = self._loop.call_at(self._accepted_s + dead_ms / 1000, self._set_silenced, True)

    def close(self) -> None:
        """Cancel the timer."""
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None

    def _set_silenced(self, is_silenced: bool) -> None:
        if is_silenced != self.is_silenced:
            self.is_silenced = is_silenced
            self._on_change()
