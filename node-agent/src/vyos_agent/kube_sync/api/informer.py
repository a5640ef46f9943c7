"""Keep an up-to-date copy of one kind of object: list, watch, and list again.

A new list every `relist_s` corrects any failure of a watch, such as a stream that has stopped sending. Known objects
are kept during an outage.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import random
from collections.abc import Callable, Mapping

from vyos_agent.kube_sync.api.kube_client import Api, ApiProblem, WatchedKind, WatchedObject
from vyos_agent.kube_sync.loop_activity import MarkActive
from vyos_agent.kube_sync.state import Attempts
from vyos_api.runtime.resource_version import is_newer

logger = logging.getLogger(__name__)

EXPIRED = 410
"""HTTP status 410: the resource version is too old to watch from, so a new list is needed."""


class Informer:
    """Follows one kind of object. After a change, `publish` gets all objects by name, and the latest list's version."""

    def __init__(
        self,
        api: Api,
        kind: WatchedKind,
        relist_s: int,
        publish: Callable[[Mapping[str, WatchedObject], str], None],
        mark_active: MarkActive,
        on_recovery: Callable[[], None] = lambda: None,
    ) -> None:
        """`on_recovery` is called after an outage of the API server."""
        self._on_recovery = on_recovery
        self._api = api
        self._kind = kind
        self._relist_s = relist_s
        self._publish = publish
        self._mark_active = mark_active
        self._attempts = Attempts(logger, f"{kind.value}: cannot read from the API server; keeping the known objects")

    async def run(self) -> None:
        """Follow the objects until cancelled."""
        newest = "0"
        while True:
            self._mark_active()
            try:
                version, objects = await self._api.list(self._kind)
                if self._attempts.worked():
                    logger.info("%s: listed again, %d objects", self._kind.value, len(objects))
                    self._on_recovery()
                if is_newer(newest, version):  # the API server was restored from a backup, so versions start again
                    self._publish({}, version)
                newest = version
                self._publish(objects, version)
                await self._watch(version, objects)
            except ApiProblem as problem:
                wait_ms = self._attempts.failed(None if problem.status == EXPIRED else problem)
                await asyncio.sleep(wait_ms / 1000)

    async def _watch(self, version: str, objects: dict[str, WatchedObject]) -> None:
        # Vary the interval, so that agents that started together do not always list together.
        time_s = self._relist_s * random.uniform(0.8, 1.0)
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(time_s):
                async for event, watched in self._api.watch(self._kind, version, int(time_s) + 1):
                    if event == "DELETED":
                        objects.pop(watched.name, None)
                    else:
                        objects[watched.name] = watched
                    self._publish(objects, version)
