"""The HTTP server for the probes (200, or 503 with the problems) and for /metrics.

An unreachable API server fails only the readiness probe, because a restart does not help.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import AsyncIterator, Callable

from aiohttp import web
from prometheus_client.exposition import CONTENT_TYPE_PLAIN_0_0_4

logger = logging.getLogger(__name__)

CONNECTIONS_MAX = 32
"""Any pod can connect. Beyond this number, the oldest connections are closed, so idle ones cannot fail a probe."""


class ProcessHealth:
    """The current problems of this process, by topic."""

    def __init__(self) -> None:
        self._problems: dict[str, str] = {}
        self._why_unready: Callable[[], str] = lambda: "the cache is not synced yet"

    @property
    def problems(self) -> dict[str, str]:
        """Return the topic and description of each problem that a restart solves."""
        return dict(self._problems)

    def set_problem(self, topic: str, sentence: str) -> None:
        """Report a problem that a restart solves."""
        if self._problems.get(topic) != sentence:
            logger.error("%s: %s", topic, sentence)
        self._problems[topic] = sentence

    def clear_problem(self, topic: str) -> None:
        """Report that there is no problem with `topic`."""
        if self._problems.pop(topic, None) is not None:
            logger.info("%s: problem solved", topic)

    def ready(self, why_not: Callable[[], str]) -> None:
        """Report that this process can reconcile clusters as soon as it is the leader, while `why_not()` is ""."""
        self._why_unready = why_not

    @contextlib.asynccontextmanager
    async def served(self, address: str, port: int, metrics: Callable[[], bytes]) -> AsyncIterator[None]:
        """Serve the probes and /metrics while the context is open. An empty `address` means all addresses."""

        async def page(request: web.Request) -> web.Response:
            return web.Response(body=metrics(), headers={"Content-Type": CONTENT_TYPE_PLAIN_0_0_4})

        app = web.Application()
        app.router.add_get("/healthz", self._health)
        app.router.add_get("/readyz", self._readiness)
        app.router.add_get("/metrics", page)
        runner = web.AppRunner(app, handle_signals=False, access_log=None, shutdown_timeout=1.0)
        await runner.setup()
        try:
            listener = await asyncio.get_running_loop().create_server(lambda: _accept(runner), address or None, port)
            with contextlib.closing(listener):
                yield
        finally:
            await runner.cleanup()

    async def _readiness(self, request: web.Request) -> web.Response:
        if why := self._why_unready():
            return web.Response(status=503, text=f"{why}\n")
        return await self._health(request)

    async def _health(self, request: web.Request) -> web.Response:
        if not self._problems:
            return web.Response(text="ok\n")
        lines = [f"{topic}: {sentence}\n" for topic, sentence in self._problems.items()]
        return web.Response(status=503, text="".join(lines))


def _accept(runner: web.AppRunner) -> web.RequestHandler:
    """Return the handler of a new connection, and make room for it."""
    assert runner.server is not None
    for oldest in runner.server.connections[: -CONNECTIONS_MAX + 1]:
        if oldest.transport is not None:
            oldest.transport.abort()
    return runner.server()
