"""kopf's handlers and settings. kopf only watches: each event goes into the cache, which marks affected clusters.

Only `on.event` is used. Other handlers would make kopf write to the VyosCluster: a finalizer, or an annotation with the
whole spec, including a pre-shared secret. An index would keep a second copy of every object.
"""

from __future__ import annotations

import asyncio
import itertools
import time
from collections.abc import Callable, Iterable, Iterator
from typing import Any

import aiohttp
import kopf

from vyos_operator.kube import kube_client, resources
from vyos_operator.kube.cache import Store
from vyos_operator.kube.resources import ResourceKind, ResourceWatch

RETRY_S = (1.0, 2.0)
RETRY_MAX_S = 3.0
"""The longest wait between attempts, so that the status is up to date 5 s after an outage."""
LOGIN_AGAIN_S = 2.0
"""The wait before a new login after the API server has rejected the token."""
WATCH_S = 1.0
"""Least time between the starts of two watches of the same objects. A server may end each watch immediately, and kopf
repeats it without a delay."""


class Endless:
    """An endless series of waits between attempts. After a finite one, kopf gives up and the process ends."""

    def __iter__(self) -> Iterator[float]:
        yield from RETRY_S
        while True:
            yield RETRY_MAX_S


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


def register(store: Store, watches: Iterable[ResourceWatch], on_listed: Callable[[], None]) -> kopf.OperatorRegistry:
    """Return handlers that put watched objects into `store`. `on_listed` is called when a watch lists again."""
    registry = kopf.OperatorRegistry()
    logins = itertools.count()

    @kopf.on.login(registry=registry)
    async def login(**_: Any) -> kopf.AiohttpSession:
        if next(logins):  # the token has expired, or the API server is starting and cannot check it yet
            await asyncio.sleep(LOGIN_AGAIN_S)
        found = await kube_client.configuration()  # read each time, because tokens expire
        token = (found.api_key.get("BearerToken") or "").split()
        info = kopf.ConnectionInfo(
            server=found.host,
            ca_path=found.ssl_ca_cert,
            certificate_path=found.cert_file,
            private_key_path=found.key_file,
            token=token[-1] if token else None,
        )
        # Always a new session, because kopf ends if a login returns the same information as before
        session = aiohttp.ClientSession(
            connector=aiohttp.TCPConnector(limit=0, ssl=info.as_ssl_context()),
            headers=info.as_http_headers(),
            trace_configs=[_slow_watches()],
        )
        return kopf.AiohttpSession(server=info.server, aiohttp_session=session)

    for watch in watches:
        _watch(registry, watch.kind, store, on_listed)
    return registry


def _slow_watches() -> aiohttp.TraceConfig:
    """Delay a watch that begins less than WATCH_S after the previous one of the same objects."""
    next_s: dict[str, float] = {}

    async def wait(session: Any, context: Any, request: aiohttp.TraceRequestStartParams) -> None:
        if "watch" in request.url.query:
            await asyncio.sleep(next_s.get(request.url.path, 0.0) - time.monotonic())
            next_s[request.url.path] = time.monotonic() + WATCH_S

    found = aiohttp.TraceConfig()
    found.on_request_start.append(wait)
    return found


def settings() -> kopf.OperatorSettings:
    """Return settings with which kopf neither writes, nor scans for resources, nor gives up."""
    found = kopf.OperatorSettings()
    found.posting.enabled = False
    # Scanning needs more permissions, and misses a CRD that is installed later. `__main__` waits for the CRD instead.
    found.scanning.disabled = True
    found.peering.standalone = True
    found.persistence.diffbase_storage = NoDiffs()
    found.queueing.idle_timeout = 1.0  # the idle worker of each object delays the shutdown by this
    found.networking.error_backoffs = Endless()
    found.networking.request_timeout = 30.0
    found.watching.server_timeout = 300  # the API server ends a watch after this time, and kopf starts another
    for kind in resources.WATCHED:
        if kind.label_selector:
            found.watching.label_selectors[kind.group, kind.version, kind.plural] = kind.label_selector
        if kind.field_selector:
            found.watching.field_selectors[kind.group, kind.version, kind.plural] = kind.field_selector
    return found


def _watch(registry: kopf.OperatorRegistry, kind: ResourceKind, store: Store, on_listed: Callable[[], None]) -> None:
    @kopf.on.event(kind.group, kind.version, kind.plural, id=kind.plural, registry=registry)
    async def on_event(event: kopf.RawEvent, **_: Any) -> None:
        body = event["object"]
        if event["type"] is None:  # from a list, not from a watch
            on_listed()
        if event["type"] == "DELETED":
            meta = body["metadata"]
            store.drop(kind, meta.get("namespace"), meta["name"], meta["uid"])
        else:
            store.put(kind, body)
