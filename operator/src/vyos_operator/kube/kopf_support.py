"""The retry delays, the storage and the HTTP session with which `handlers` configures kopf."""

from __future__ import annotations

import asyncio
import itertools
import socket
import time
from collections.abc import Iterator
from typing import Any

import aiohttp
import kopf

from vyos_api.runtime import tcp_keepalive
from vyos_operator.kube import kube_client
from vyos_operator.kube.watch_errors import WatchResponse

RETRY_S = (1.0, 2.0)
RETRY_MAX_S = 3.0
"""The longest wait between attempts, so that the status is up to date 5 s after an outage."""
WATCH_S = 1.0
"""The minimum interval between two watch requests for one resource. kopf restarts a closed watch without a delay."""


class EndlessBackoff:
    """Retry delays that never run out. After a finite series, kopf gives up and the process exits."""

    def __iter__(self) -> Iterator[float]:
        return itertools.chain(RETRY_S, itertools.repeat(RETRY_MAX_S))


class NoDiffs(kopf.DiffBaseStorage):
    """Prevents kopf from copying and comparing each object at each event, which is not needed here."""

    def build(self, **_: Any) -> kopf.BodyEssence:
        """Return an empty essence."""
        return kopf.BodyEssence({})

    def fetch(self, **_: Any) -> kopf.BodyEssence | None:
        """Return None, as nothing is stored."""
        return None

    def store(self, **_: Any) -> None:
        """Do nothing."""


async def new_session() -> kopf.AiohttpSession:
    """Open a session with the current token. kopf would exit if a login returned the same ConnectionInfo twice."""
    credentials = await kube_client.configuration()
    token = (credentials.api_key.get("BearerToken") or "").split()
    info = kopf.ConnectionInfo(
        server=credentials.host,
        ca_path=credentials.ssl_ca_cert,
        certificate_path=credentials.cert_file,
        private_key_path=credentials.key_file,
        token=token[-1] if token else None,
    )
    tls = info.as_ssl_context()
    connector = aiohttp.TCPConnector(limit=0, ssl=tls, socket_factory=_keepalive_socket)
    hooks = [_rate_limit(), kube_client.follow_ca_rotation(tls, credentials.ssl_ca_cert)]
    session = aiohttp.ClientSession(
        connector=connector, headers=info.as_http_headers(), trace_configs=hooks, response_class=WatchResponse
    )
    return kopf.AiohttpSession(server=info.server, aiohttp_session=session)


def _keepalive_socket(address: aiohttp.AddrInfoType) -> socket.socket:
    """Return a socket that notices a dead connection. A watch only reads, so it would otherwise wait forever."""
    family, kind, protocol, _, _ = address
    tcp_socket = socket.socket(family, kind, protocol)
    for level, option, value in tcp_keepalive.SOCKET_OPTIONS:
        tcp_socket.setsockopt(level, option, value)
    return tcp_socket


def _rate_limit() -> aiohttp.TraceConfig:
    """Delay a watch that begins less than WATCH_S after the previous watch of the same resource."""
    next_s: dict[str, float] = {}

    async def wait(session: Any, context: Any, request: aiohttp.TraceRequestStartParams) -> None:
        if "watch" in request.url.query:
            await asyncio.sleep(next_s.get(request.url.path, 0.0) - time.monotonic())
            next_s[request.url.path] = time.monotonic() + WATCH_S
            # After a 401, kopf closes the session. It retries after this error, but exits at aiohttp's AssertionError.
            if session.closed:
                raise RuntimeError("Session is closed")

    hooks = aiohttp.TraceConfig()
    hooks.on_request_start.append(wait)
    return hooks
