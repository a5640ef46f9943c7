"""An HTTP client for the API server with admin rights. kubectl is too slow for thousands of small requests."""

from __future__ import annotations

import json
import re
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

import aiohttp

from testbed.apiserver import ApiServer

Json = dict[str, Any]
CONNECTIONS = 24
APPLY = "application/apply-patch+yaml"
WRITES = re.compile(
    r'^apiserver_request_total\{.*code="(?P<code>\d+)".*[,{]resource="(?P<resource>[a-z]+)".*'
    r'verb="(?:POST|PUT|PATCH|APPLY|DELETE)".*\} (?P<count>\S+)$'
)
OURS = ("configmaps", "secrets", "vyosclusters", "events")
"""Kinds that the operator and the agents write. Other writes, such as leases, come from the API server itself."""


@asynccontextmanager
async def connected(server: ApiServer) -> AsyncIterator[Http]:
    """Return a client during an `async with` block."""
    connector = aiohttp.TCPConnector(limit=CONNECTIONS, ssl=server.tls)
    async with aiohttp.ClientSession(server.url, connector=connector, timeout=aiohttp.ClientTimeout()) as session:
        yield Http(session)


class Http:
    """Requests and watches."""

    def __init__(self, session: aiohttp.ClientSession) -> None:
        self._session = session

    async def request(self, method: str, path: str, body: object = None, kind: str = "application/json") -> Json:
        """Send a request and return the JSON response. Raises RuntimeError with the API server's message."""
        data = None if body is None else json.dumps(body).encode()
        async with self._session.request(method, path, data=data, headers={"Content-Type": kind}) as reply:
            text = await reply.text()
            if reply.status >= 300:
                raise RuntimeError(f"{method} {path}: {reply.status} {text[:500]}")
            parsed: Json = json.loads(text)
            return parsed

    async def apply(self, path: str, body: Json, manager: str) -> Json:
        """Send a server-side apply request."""
        return await self.request("PATCH", f"{path}?fieldManager={manager}&force=true", body, APPLY)

    async def watch(self, path: str, version: str) -> AsyncIterator[tuple[str, Json]]:
        """Yield the events of a kind since a resource version, until cancelled."""
        async with self._session.get(f"{path}?watch=1&resourceVersion={version}") as reply:
            buffer = b""
            async for chunk, _ in reply.content.iter_chunks():
                *lines, buffer = (buffer + chunk).split(b"\n")
                for line in lines:
                    event = json.loads(line)
                    yield event["type"], event["object"]

    async def writes(self) -> dict[str, int]:
        """Return how many writes of the kinds in OURS the API server has executed, by kind."""
        async with self._session.get("/metrics") as reply:
            text = await reply.text()
        counts = dict.fromkeys(OURS, 0)
        for line in text.splitlines():
            match = WRITES.match(line)
            if match and match["resource"] in counts and match["code"].startswith("2"):
                counts[match["resource"]] += int(float(match["count"]))
        return counts
