"""Watch the clusters that have host services on this node, to learn of their deletion at once.

An agent usually learns of a deletion when the garbage collector removes its ConfigMap. That takes up to 30 s after the
first installation. A `helm uninstall` in that time would stop the agent first, and ssh would stay stopped. This watch
needs neither the garbage collector nor the operator, and it stays open when Helm removes the agent's permissions.

Only an event counts as a deletion. A cluster that is merely missing may have been deleted with `--cascade=orphan`, so
it is left to the garbage collector.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import Callable, Collection, Mapping

from vyos_agent.kube_sync.api.kube_client import Api, ApiProblem, ClusterEvent, WatchedObject
from vyos_agent.kube_sync.state import SharedState, retry_delays
from vyos_api.runtime.log_format import ClusterLogger

logger = logging.getLogger(__name__)

FOREGROUND = "foregroundDeletion"
"""The finalizer with which a cluster waits for the garbage collector to delete its ConfigMaps."""


class Deletions:
    """The deletions that this process has seen. `on_change` is called after each, and when a cluster returns."""

    def __init__(self, api: Api, shared: SharedState, relist_s: int, on_change: Callable[[], None]) -> None:
        self._api = api
        self._shared = shared
        self._relist_s = relist_s
        self._on_change = on_change
        self._names: set[str] = set()
        """The watched clusters whose latest event was a deletion."""
        self._uids: dict[str, set[str]] = {}
        """The deleted UIDs by watched cluster. A new cluster of the same name does not revive their ConfigMaps."""
        self._uncollected: Collection[str] = ()
        """The deleted clusters that still have a ConfigMap. They stay watched, because a backup may restore them."""

    def is_deleted(self, cluster: str) -> bool:
        """Return whether a cluster was deleted, and no other one of that name has been seen since."""
        return cluster in self._names

    def without_garbage(self, config_maps: Mapping[str, WatchedObject]) -> dict[str, WatchedObject]:
        """Return this node's ConfigMaps by cluster, except those that the garbage collector is going to delete."""
        self._uncollected = {
            cluster for cluster, watched in config_maps.items() if watched.owner in self._uids.get(cluster, ())
        }
        return {cluster: watched for cluster, watched in config_maps.items() if cluster not in self._uncollected}

    async def run(self) -> None:
        """Start and stop the watches until cancelled."""
        watches: dict[str, asyncio.Task[None]] = {}
        async with asyncio.TaskGroup() as group:
            while True:
                report = self._shared.report
                wanted = {*self._uncollected, *(report.listed_units if report else ())}
                for cluster in wanted - watches.keys():
                    self._uids[cluster] = set()
                    watches[cluster] = group.create_task(self._watch(cluster), name=f"deletion of {cluster}")
                for cluster in watches.keys() - wanted:
                    watches.pop(cluster).cancel()
                    self._names.discard(cluster)
                    del self._uids[cluster]
                await self._shared.changed.wait(self._shared.changed.version, self._relist_s * 1000)

    async def _watch(self, cluster: str) -> None:
        """Watch one cluster. Start again every `relist_s`, in case the stream has stopped sending."""
        delays = retry_delays()
        while True:
            try:
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout(self._relist_s):
                        async for event in self._api.watch_cluster(cluster):
                            delays.worked()
                            self._record(cluster, event)
            except ApiProblem as problem:
                ClusterLogger(logger, cluster).debug("cannot watch for its deletion: %s", problem)
                await asyncio.sleep(delays.failed() / 1000)

    def _record(self, cluster: str, event: ClusterEvent) -> None:
        exists = not (event.deleting or event.removed)
        was_deleted = cluster in self._names or event.uid in self._uids[cluster]
        if _deletes_config_maps(event):
            self._names.add(cluster)
            self._uids[cluster].add(event.uid)
        elif exists and was_deleted:
            self._names.discard(cluster)
            self._uids[cluster].discard(event.uid)  # a backup of etcd restores the UID, too
        else:
            return
        self._on_change()
        self._shared.changed.notify()


def _deletes_config_maps(event: ClusterEvent) -> bool:
    """Return whether an event proves a cascading deletion.

    The last event of a cluster still has the finalizer that was removed last. That is "orphan" after
    `--cascade=orphan`, unless another program's finalizer has outlasted it.
    """
    if event.deleting and FOREGROUND in event.finalizers:
        return True
    return event.removed and not event.finalizers
