"""Write the daemon's report to the status if the two differ.

An entry is written only if it changed, or if the API's copy changed after the last write. The cluster's UID is compared
first, so that a recreated cluster does not get its predecessor's status.
"""

from __future__ import annotations

import asyncio
import dataclasses
import logging
import random
from collections.abc import Mapping
from typing import Any, NamedTuple

from vyos_agent.kube_sync.api.cluster_cache import Clusters
from vyos_agent.kube_sync.api.kube_client import CONFLICT, ApiProblem
from vyos_agent.kube_sync.desired import Keys, PartialNodeConfig
from vyos_agent.kube_sync.loop_activity import MarkActive
from vyos_agent.kube_sync.state import Attempts, SharedState, Signal, now_ms, retry_delays
from vyos_agent.kube_sync.status import status_entries
from vyos_api import names
from vyos_api.agent.control_protocol import ClusterReport, Report
from vyos_api.runtime.backoff import Backoff
from vyos_api.runtime.log_format import ClusterLogger

logger = logging.getLogger(__name__)

IDLE_MS = 30_000
FRESH_MS = 1_000
"""Age up to which a cluster need not be read again before a write."""
SETTLE_MS = 100
"""Delay that combines the changes of a takeover, which follow within milliseconds, into one write."""
REJECTED_MAX_MS = 15_000
"""The longest delay before a rejected entry is sent again."""
REJECTIONS = frozenset({400, 403, CONFLICT, 413, 422})
"""The HTTP statuses for a rejected entry. The admission policy returns 403, and schema validation returns 422."""


class Key(NamedTuple):
    """Identifies a status entry. Each entry has its own field manager."""

    cluster: str
    manager: str


@dataclasses.dataclass(slots=True)
class _Written:
    """The last write of one entry."""

    wanted: Mapping[str, Any]
    shown: Mapping[str, Any] | None
    """The entry as the API server stored it, including the fields of other field managers."""


@dataclasses.dataclass(slots=True)
class _Rejected:
    """An entry that the API server rejected."""

    wanted: Mapping[str, Any]
    backoff: Backoff
    until_ms: int


class Publisher:
    """Publishes the status, and remembers what was written and what was rejected."""

    def __init__(
        self,
        shared: SharedState,
        clusters: Clusters,
        node: str,
        public_key: str,
        review_s: int,
        mark_active: MarkActive,
    ) -> None:
        self._shared = shared
        self._clusters = clusters
        self._node = node
        self._public_key = public_key
        self._review_ms = int(review_s * 1000 * random.uniform(0.8, 1.0))
        self._mark_active = mark_active
        self._written: dict[Key, _Written] = {}
        self._rejected: dict[Key, _Rejected] = {}
        self._attempts = Attempts(logger, "cannot write the status until the API server responds")
        self._done = -1
        """The latest version of the shared state that the status includes."""
        self._progress = Signal()

    def can_publish(self) -> bool:
        """Return whether the API server responds, and accepts this node's own entries."""
        own = names.node_manager(self._node)
        return not self._attempts.failing and all(manager != own for _, manager in self._rejected)

    async def caught_up(self, version: int) -> None:
        """Return when the status includes everything known at `version`."""
        while self._done < version:
            await self._progress.wait(self._progress.version, IDLE_MS)

    async def run(self) -> None:
        """Publish until cancelled."""
        while True:
            self._mark_active()
            seen = self._shared.changed.version
            try:
                wait_ms = await self._once()
            except ApiProblem as problem:
                await asyncio.sleep(self._attempts.failed(problem) / 1000)
                continue
            if self._attempts.worked():
                logger.info("the status is up to date again")
            self._done = seen
            self._progress.notify()
            await self._shared.changed.wait(seen, wait_ms)
            await asyncio.sleep(SETTLE_MS / 1000)

    async def _once(self) -> int:
        """Write the entries that differ. Returns the delay until the next run."""
        current = self._shared.report
        if current is None or current.node != self._node:
            return self._review_ms
        clusters = [cluster for cluster in current.clusters if cluster.uid != names.FILE_UID]
        clusters += self._not_running(current)
        self._forget({cluster.cluster for cluster in clusters})
        soonest_ms = self._review_ms
        for cluster in clusters:
            soonest_ms = min(soonest_ms, await self._publish(current, cluster))
        return max(soonest_ms, 0)

    def _not_running(self, current: Report) -> list[ClusterReport]:
        """Return empty reports for the clusters that the daemon has rejected, or whose keys are still missing."""
        served = {(cluster.cluster, cluster.uid) for cluster in current.clusters}
        rejected = {rejection.cluster for rejection in current.refused}
        without_keys = {name for name, keys in self._shared.keys.items() if not isinstance(keys, Keys)}
        reports = []
        for name, config in (self._shared.configs or {}).items():
            if not isinstance(config, PartialNodeConfig) or (name, config.uid) in served:
                continue
            if name in rejected or name in without_keys:
                reports.append(ClusterReport.not_running(name, config.uid))
        return reports

    async def _publish(self, current: Report, cluster: ClusterReport) -> int:
        """Write one cluster's entries that differ. Returns the delay until the next run, in milliseconds.

        They are first compared with the cached cluster, which usually needs no request, and then with a fresh one.
        """
        self._mark_active()
        name = cluster.cluster
        for age_ms in (self._review_ms, FRESH_MS):  # the second pass runs only if there is something to write
            view = self._clusters.view(name, age_ms) or await self._clusters.read(name)
            if view is None or view.uid != cluster.uid:
                return self._review_ms  # deleted or recreated; the configurer determines which
            entries = status_entries.entries(self._node, self._public_key, current, cluster, view)
            different = [entry for entry in entries if self._differs(name, entry, view)]
            if not different:
                self._rejected.pop(Key(name, names.node_manager(self._node)), None)
                return self._review_ms
            if age_ms != FRESH_MS and any(entry.field == "groups" for entry in different):
                # That write needs the current resourceVersion, and in a move, other members have just written.
                self._clusters.invalidate([name])

        soonest_ms = self._review_ms
        for entry in different:
            rejected = self._rejected.get(Key(name, entry.manager))
            if rejected is not None and rejected.wanted == entry.value and rejected.until_ms > now_ms():
                soonest_ms = min(soonest_ms, rejected.until_ms - now_ms())
            else:
                soonest_ms = min(soonest_ms, await self._write(name, entry))
        return soonest_ms

    def _differs(self, cluster: str, entry: status_entries.StatusEntry, view: status_entries.NodeView) -> bool:
        shown = entry.shown(view)
        if shown == entry.value:
            return False
        # Do not repeat a write while its result is unchanged. The stored entry may always differ from the written
        # one, because server-side apply keeps the fields that another field manager has added.
        written = self._written.get(Key(cluster, entry.manager))
        return written is None or written.wanted != entry.value or written.shown != shown

    async def _write(self, cluster: str, entry: status_entries.StatusEntry) -> int:
        self._mark_active()
        key = Key(cluster, entry.manager)
        try:
            view = await self._clusters.apply(cluster, entry)
        except ApiProblem as problem:
            # A write without a response may have succeeded. After a rejection, the cluster may have a higher epoch.
            self._clusters.invalidate([cluster])
            if problem.status is None or problem.status not in REJECTIONS:
                raise
            return self._record_rejection(key, entry, problem)
        self._rejected.pop(key, None)
        if view is not None:
            self._written[key] = _Written(entry.value, entry.shown(view))
        return 0  # run again at once: an epoch that is far ahead is raised in steps

    def _record_rejection(self, key: Key, entry: status_entries.StatusEntry, problem: ApiProblem) -> int:
        """Record the rejection. Returns the delay until the entry is sent again, in milliseconds."""
        before = self._rejected.get(key)
        if before is None or before.wanted != entry.value:
            level = logging.DEBUG if problem.status == CONFLICT else logging.WARNING  # another member wrote meanwhile
            ClusterLogger(logger, key.cluster).log(
                level, "the status entry of %s was rejected: %s", key.manager, problem
            )
            before = _Rejected(entry.value, retry_delays(REJECTED_MAX_MS), 0)
            self._rejected[key] = before
        wait_ms = before.backoff.failed()
        before.until_ms = now_ms() + wait_ms
        return wait_ms

    def _forget(self, present: set[str]) -> None:
        """Forget clusters that the daemon no longer serves, because a new cluster may have the same name."""
        self._written = {key: write for key, write in self._written.items() if key.cluster in present}
        self._rejected = {key: write for key, write in self._rejected.items() if key.cluster in present}
