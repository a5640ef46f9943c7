"""Answer the kubelet's probes at /healthz and /readyz.

Healthy means that every loop was active recently. A failure of the API server or of the daemon does not count, because
a restart would not help.
"""

from __future__ import annotations

from collections.abc import Callable

from vyos_agent.kube_sync.state import now_ms
from vyos_agent.metrics.http_server import Page, Response, text_response

MarkActive = Callable[[], None]
"""Records that a loop is active."""


class LoopActivity:
    """The latest activity of each loop."""

    def __init__(self) -> None:
        self._last_ms: dict[str, int] = {}
        self._limit_ms: dict[str, int] = {}

    def add(self, name: str, limit_ms: int) -> MarkActive:
        """Add a loop that is active at least every `limit_ms`."""
        self._limit_ms[name] = limit_ms

        def mark_active() -> None:
            self._last_ms[name] = now_ms()

        mark_active()
        return mark_active

    def late(self) -> list[str]:
        """Return the loops that are stuck."""
        now = now_ms()
        return [name for name, last in self._last_ms.items() if now - last > self._limit_ms[name]]


def probes(activity: LoopActivity, ready: Callable[[], bool]) -> dict[bytes, Page]:
    """Return the pages for the kubelet's probes."""

    async def healthz() -> Response:
        late = activity.late()
        return text_response(503, f"stuck: {', '.join(late)}") if late else text_response(200, "ok")

    async def readyz() -> Response:
        return text_response(200, "ok") if ready() else text_response(503, "not ready")

    return {b"/healthz": healthz, b"/readyz": readyz}
