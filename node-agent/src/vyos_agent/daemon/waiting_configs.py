"""Keep the configurations that wait for a lock, and try them again.

A configuration is *waiting* if it was rejected because another process has the lock of one of its routes, rules or
macvlans. No supervisor gets it until the lock is free, so until then it has no more effect than any rejected one.
"""

from __future__ import annotations

import asyncio
import dataclasses
from collections.abc import Awaitable, Callable, Collection, Coroutine
from typing import Any

from vyos_agent.daemon.config import admission
from vyos_agent.daemon.config.configure_request import DesiredCluster, DesiredClusters, RejectedCluster
from vyos_agent.daemon.process.object_locks import ObjectLocks

LOCKS_POLL_S = 1.0
"""How often the locks of waiting configurations are tried. The kernel sends no event when one is free."""


@dataclasses.dataclass(frozen=True, slots=True)
class WaitingConfig:
    """A configuration that is applied when a lock is free."""

    desired: DesiredCluster
    rejection: RejectedCluster
    needs_lock: bool
    """False if it only needs something, such as an address, that another cluster gives up in a waiting edit."""


class WaitingConfigs:
    """The waiting configurations of a daemon, by cluster ID."""

    def __init__(
        self,
        object_locks: ObjectLocks,
        configuring: asyncio.Lock,
        spawn: Callable[[Coroutine[Any, Any, None]], asyncio.Task[None]],
        retry: Callable[[list[DesiredCluster]], Awaitable[None]],
    ) -> None:
        """`retry` gets configurations that may be able to run now. `configuring` is held while it runs."""
        self._object_locks = object_locks
        self._configuring = configuring
        self._spawn = spawn
        self._retry = retry
        self._entries: dict[bytes, WaitingConfig] = {}
        self._poller: asyncio.Task[None] | None = None

    @property
    def configs(self) -> dict[bytes, DesiredCluster]:
        """The configurations that wait."""
        return {cluster_id: entry.desired for cluster_id, entry in self._entries.items()}

    @property
    def rejections(self) -> list[RejectedCluster]:
        """Why each of them waits."""
        return [entry.rejection for entry in self._entries.values()]

    def record_request(self, request: DesiredClusters, waiting: dict[bytes, WaitingConfig]) -> None:
        """Add the configurations of a request that must wait, and drop those that it replaces or removes."""
        self._entries = waiting | {
            cluster_id: entry for cluster_id, entry in self._entries.items() if _still_wanted(entry.desired, request)
        }
        if self._entries and (self._poller is None or self._poller.done()):
            self._poller = self._spawn(self._poll())

    def record_retry(self, retried: Collection[bytes], waiting: dict[bytes, WaitingConfig]) -> None:
        """Drop the configurations that were tried again, except for those that are still `waiting`."""
        self._entries = waiting | {
            cluster_id: entry for cluster_id, entry in self._entries.items() if cluster_id not in retried
        }

    def clear(self) -> None:
        """Drop all configurations."""
        self._entries.clear()

    async def _poll(self) -> None:
        while self._entries:
            await asyncio.sleep(LOCKS_POLL_S)
            async with self._configuring:
                # The sources take turns, because only the clusters of one request are known not to collide.
                await self._retry_source(from_file=False)
                await self._retry_source(from_file=True)

    async def _retry_source(self, *, from_file: bool) -> None:
        """Try the configurations of one source again, unless all the locks that they need are still taken."""
        entries = [entry for entry in self._entries.values() if entry.desired.from_file == from_file]
        lock_errors = [self._object_locks.take(entry.desired.core) for entry in entries if entry.needs_lock]
        if not entries or (lock_errors and all(lock_errors)):
            return
        await self._retry([entry.desired for entry in entries])


def _still_wanted(waiting: DesiredCluster, request: DesiredClusters) -> bool:
    """Return whether a request neither replaces nor removes a waiting configuration."""
    if request.from_file and not waiting.from_file:  # a file never replaces a configuration from Kubernetes
        return True
    if any(desired.core.cluster_id == waiting.core.cluster_id for desired in request.clusters):
        return False
    return request.keeps(waiting) or admission.may_concern(request.rejected, waiting)
