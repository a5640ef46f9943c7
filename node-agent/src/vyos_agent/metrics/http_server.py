"""A small HTTP server with fixed limits, for /metrics and the kubelet's probes."""

from __future__ import annotations

import asyncio
import http
import logging
from collections.abc import Awaitable, Callable, Mapping

import h11

logger = logging.getLogger(__name__)

DEFAULT_PORT = 9695
REQUEST_BYTES_MAX = 8192
"""Limit of a request in bytes. The kubelet sends about 200; any process on the node can connect."""
REQUEST_S = 3.0
CONNECTIONS_MAX = 16

Response = tuple[int, bytes, str]
"""Status, body and content type."""
Page = Callable[[], Awaitable[Response]]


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
        return await page() if page else text_response(404, "not found")


def text_response(status: int, text: str) -> Response:
    """Return a response of one line."""
    return status, f"{text}\n".encode(), "text/plain"
