"""The kopf handlers. Each watch event updates the cache, whose tables tell the controllers what has changed.

    kubectl apply of a VyosCluster -> update_cache, below -> controllers/cluster/watches.py queues its name
    -> ClusterController.reconcile writes a ConfigMap for each member, and the status

There is no `@kopf.on.create`, because a VyosCluster also depends on Nodes, Secrets and pods.

kopf logs in and watches, but never writes: see docs/decisions/0022-kopf-watches.md.
"""

from __future__ import annotations

import asyncio
import itertools
from collections.abc import Callable, Iterable
from typing import Any

import kopf

from vyos_operator.kube import kopf_support
from vyos_operator.kube.cache import Cache
from vyos_operator.kube.resources import ResourceWatch

LOGIN_AGAIN_S = 2.0
"""The wait before a new login after the API server has rejected the token."""
LIST_CHUNK = 100
"""The number of objects that kopf lists at once. All Nodes of a large cluster would exceed the memory limit."""


def by_operator(watches: Iterable[ResourceWatch], agent_namespace: str) -> dict[str | None, list[ResourceWatch]]:
    """Return the watches by namespace, or None for all namespaces. Each key needs its own kopf operator.

    A single kopf operator would watch ConfigMaps in both namespaces, which RBAC forbids in the operator's namespace.
    The kopf operator for the agents' namespace also watches the resources that have no namespace.
    """
    grouped: dict[str | None, list[ResourceWatch]] = {}
    for watch in watches:
        namespace = watch.namespace if watch.kind.namespaced else agent_namespace
        grouped.setdefault(namespace, []).append(watch)
    return grouped


def register(cache: Cache, watches: Iterable[ResourceWatch], on_listed: Callable[[], None]) -> kopf.OperatorRegistry:
    """Return handlers that put watched objects into `cache`. They call `on_listed` when kopf lists a resource."""
    registry = kopf.OperatorRegistry()
    kinds = [watch.kind for watch in watches]
    logins = itertools.count()

    @kopf.on.startup(id="configure", registry=registry)
    async def configure(settings: kopf.OperatorSettings, **_: Any) -> None:
        settings.posting.enabled = False
        settings.scanning.disabled = True  # scanning needs more permissions; `__main__` waits for the CRD
        settings.persistence.diffbase_storage = kopf_support.NoDiffs()
        settings.queueing.idle_timeout = 1.0  # idle workers delay the shutdown by this many seconds
        settings.networking.error_backoffs = kopf_support.EndlessBackoff()
        settings.networking.request_timeout = 30.0
        settings.networking.connect_timeout = 5.0  # a Service may still send new connections to a dead API server
        settings.watching.server_timeout = 300  # the API server then closes the watch, and kopf starts another
        settings.watching.chunk_size = LIST_CHUNK
        for kind in kinds:
            if kind.label_selector:
                settings.watching.label_selectors[kind.group, kind.version, kind.plural] = kind.label_selector
            if kind.field_selector:
                settings.watching.field_selectors[kind.group, kind.version, kind.plural] = kind.field_selector

    @kopf.on.login(id="login", registry=registry)
    async def login(**_: Any) -> kopf.AiohttpSession:
        earlier_logins = next(logins)
        if earlier_logins > 0:  # the token has expired, or the API server is starting and cannot check it yet
            await asyncio.sleep(LOGIN_AGAIN_S)
        return await kopf_support.new_session()

    for kind in kinds:

        @kopf.on.event(kind.group, kind.version, kind.plural, id=kind.plural, param=kind, registry=registry)
        async def update_cache(event: kopf.RawEvent, param: Any = None, **_: Any) -> None:
            if event["type"] is None:  # from a list, not from a watch
                on_listed()
            if event["type"] == "DELETED":
                meta = event["object"]["metadata"]
                cache.drop(param, meta.get("namespace"), meta["name"], meta["uid"])
            else:
                cache.put(param, event["object"])

    return registry
