"""Serve /healthz and /readyz for the kubelet, and /metrics.

Healthy means that every loop was active recently. A failure of the API server or of the daemon does not count, because
a restart would not help.
"""

from __future__ import annotations

import asyncio
import http
import logging
from collections.abc import Awaitable, Callable, Mapping

import h11

from vyos_agent.kube_sync.state import now_ms

logger = logging.getLogger(__name__)

REQUEST_BYTES_MAX = 8192
"""Limit of a request in bytes. The kubelet sends about 200; any process on the node can connect."""
REQUEST_S = 3.0
CONNECTIONS_MAX = 16

Response = tuple[int, bytes, str]
"""Status, body and content type."""
Page = Callable[[], Awaitable[Response]]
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
        return _text(503, f"stuck: {', '.join(late)}") if late else _text(200, "ok")

    async def readyz() -> Response:
        return _text(200, "ok") if ready() else _text(503, "not ready")

    return {b"/healthz": healthz, b"/readyz": readyz}


class Server:
    """Serves GET requests for a fixed set of paths."""

    def __init__(self, pages: Mapping[bytes, Page]) -> None:
        self._pages = pages
        self._open = 0

    async def serve(self, port: int, address: str = "127.0.0.1") -> None:
        """Serve until cancelled. Raises OSError if it cannot listen."""
        server = await asyncio.start_server(self._handle, address, port, limit=REQUEST_BYTES_MAX)
        async with server:
            await server.serve_forever()

    async def _handle(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._open += 1
        try:
            if self._open <= CONNECTIONS_MAX:
                async with asyncio.timeout(REQUEST_S):
                    await self._exchange(reader, writer)
        except (OSError, TimeoutError, h11.RemoteProtocolError):
            logger.debug("health: invalid or slow request")
        finally:
            self._open -= 1
            writer.close()

    async def _exchange(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Serve one request. Raises h11.RemoteProtocolError for invalid HTTP."""
        connection = h11.Connection(h11.SERVER, max_incomplete_event_size=REQUEST_BYTES_MAX)
        while (event := connection.next_event()) is h11.NEED_DATA:
            connection.receive_data(await reader.read(REQUEST_BYTES_MAX))
        if not isinstance(event, h11.Request):
            return
        status, body, kind = await self._page(event)
        headers = [("Content-Type", kind), ("Content-Length", str(len(body))), ("Connection", "close")]
        head = h11.Response(status_code=status, headers=headers, reason=http.HTTPStatus(status).phrase)
        sent = b"" if event.method == b"HEAD" else body
        for part in (head, h11.Data(data=sent), h11.EndOfMessage()):
            writer.write(connection.send(part) or b"")
        await writer.drain()

    async def _page(self, request: h11.Request) -> Response:
        page = self._pages.get(request.target) if request.method == b"GET" else None
        return await page() if page else _text(404, "not found")


def _text(status: int, text: str) -> Response:
    return status, f"{text}\n".encode(), "text/plain"
