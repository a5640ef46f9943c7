"""The kopf handlers. Each watch event updates the cache, which enqueues the affected clusters for `reconcile`.

kopf logs in and watches, but never writes: see docs/decisions/0022-kopf-watches.md.
"""

from __future__ import annotations

import asyncio
import itertools
from collections.abc import Callable, Iterable
from typing import Any

import kopf

from vyos_operator.kube import kopf_support, resources
from vyos_operator.kube.cache import Store
from vyos_operator.kube.resources import ResourceWatch

LOGIN_AGAIN_S = 2.0
"""The wait before a new login after the API server has rejected the token."""


def register(store: Store, watches: Iterable[ResourceWatch], on_listed: Callable[[], None]) -> kopf.OperatorRegistry:
    """Return handlers that put watched objects into `store`. They call `on_listed` when kopf lists a resource."""
    registry = kopf.OperatorRegistry()
    logins = itertools.count()

    @kopf.on.startup(id="configure", registry=registry)
    async def configure(settings: kopf.OperatorSettings, **_: Any) -> None:
        settings.posting.enabled = False
        settings.scanning.disabled = True  # scanning needs more permissions; `__main__` waits for the CRD
        settings.persistence.diffbase_storage = kopf_support.NoDiffs()
        settings.queueing.idle_timeout = 1.0  # idle workers delay the shutdown by this many seconds
        settings.networking.error_backoffs = kopf_support.EndlessBackoff()
        settings.networking.request_timeout = 30.0
        settings.watching.server_timeout = 300  # the API server then closes the watch, and kopf starts another
        for kind in resources.WATCHED:
            if kind.label_selector:
                settings.watching.label_selectors[kind.group, kind.version, kind.plural] = kind.label_selector
            if kind.field_selector:
                settings.watching.field_selectors[kind.group, kind.version, kind.plural] = kind.field_selector

    @kopf.on.login(id="login", registry=registry)
    async def login(**_: Any) -> kopf.AiohttpSession:
        if next(logins):  # the token has expired, or the API server is starting and cannot check it yet
            await asyncio.sleep(LOGIN_AGAIN_S)
        return await kopf_support.new_session()

    for kind in (watch.kind for watch in watches):

        @kopf.on.event(kind.group, kind.version, kind.plural, id=kind.plural, param=kind, registry=registry)
        async def update_cache(event: kopf.RawEvent, param: Any = None, **_: Any) -> None:
            if event["type"] is None:  # from a list, not from a watch
                on_listed()
            if event["type"] == "DELETED":
                meta = event["object"]["metadata"]
                store.drop(param, meta.get("namespace"), meta["name"], meta["uid"])
            else:
                store.put(param, event["object"])

    return registry
