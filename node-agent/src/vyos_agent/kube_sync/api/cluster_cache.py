"""Keep the VyosClusters as last read from the API, and determine whether a cluster was deleted.

VyosClusters are read before a write and periodically. With a watch, every agent would receive every status write of
every other agent. `deletions.py` accepts that cost only for the clusters that have host services on this node.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping
from http import HTTPStatus
from typing import Any, NamedTuple

from vyos_agent.kube_sync.api.kube_client import Api, ApiProblem, NoSuchCluster
from vyos_agent.kube_sync.state import Signal, now_ms
from vyos_agent.kube_sync.status import status_entries
from vyos_api import host_units

NO_TYPE_MS = 10_000
"""How long the API server must report that it does not know VyosClusters before they count as deleted. It also reports
this briefly while the CustomResourceDefinition is replaced."""
_LONG_AGO_MS = -(1 << 62)


class _Cached(NamedTuple):
    view: status_entries.NodeView
    read_ms: int


class Clusters:
    """The clusters as last read from the API."""

    def __init__(self, api: Api, node: str, changed: Signal, seen_deleted: Callable[[str], bool]) -> None:
        self.seen_deleted = seen_deleted
        """Returns whether the latest event of a cluster's watch was its deletion."""
        self._api = api
        self._node = node
        self._changed = changed
        self._views: dict[str, _Cached] = {}
        self._no_type_since_ms: int | None = None
        """Since when the API server has replied only that it does not know VyosClusters."""

    def view(self, cluster: str, age_ms_max: int) -> status_entries.NodeView | None:
        """Return a cached cluster, or None if it is missing or was read more than `age_ms_max` ago."""
        cached = self._views.get(cluster)
        return cached.view if cached is not None and now_ms() - cached.read_ms <= age_ms_max else None

    def last(self, cluster: str) -> status_entries.NodeView | None:
        """Return a cluster as last read, regardless of its age."""
        cached = self._views.get(cluster)
        return cached.view if cached is not None else None

    def keep(self, clusters: Collection[str]) -> None:
        """Remove all clusters from the cache except these."""
        self._views = {name: cached for name, cached in self._views.items() if name in clusters}

    def invalidate(self, clusters: Iterable[str]) -> None:
        """Require these clusters to be read again before the next write."""
        for cluster in clusters:
            if cluster in self._views:
                self._views[cluster] = _Cached(self._views[cluster].view, _LONG_AGO_MS)

    async def read(self, cluster: str) -> status_entries.NodeView | None:
        """Read a cluster from the API; None if it does not exist. Raises ApiProblem."""
        try:
            return self._store(cluster, await self._api.cluster(cluster))
        except NoSuchCluster:
            self._views.pop(cluster, None)
            return None

    async def apply(self, cluster: str, entry: status_entries.StatusEntry) -> status_entries.NodeView | None:
        """Apply an entry to a cluster as last read, and return the result; None if the cluster does not exist.

        Raises ApiProblem, with status 409 if the cluster was changed or recreated in the meantime.
        """
        last = self.last(cluster)
        if last is None:
            return None
        try:
            document = entry.document(cluster, last.version)
            return self._store(cluster, await self._api.apply_status(cluster, entry.manager, document))
        except NoSuchCluster:
            self._views.pop(cluster, None)
            return None

    async def is_member(self, cluster: str) -> bool:
        """Check whether a cluster exists and has this node as a member. Raises ApiProblem.

        The cluster's UID is ignored, because it changes when the cluster is restored from a backup.
        """
        resource = await self._existing(cluster)
        return resource is not None and self._node in self._store(cluster, resource).members

    async def listed_units(self, cluster: str) -> set[str]:
        """Return the full names of a cluster's host services; none if it was deleted. Raises ApiProblem."""
        resource = await self._existing(cluster)
        if resource is None:
            return set()
        # While an edit is paused or rejected, an owner still runs units that only the status has.
        services: list[str] = []
        for part in ("spec", "status"):
            for group in (resource.get(part) or {}).get("groups") or ():
                services += group.get("services") or ()
        # An entry with a slash is a shared address.
        return {host_units.full_name(service) for service in services if "/" not in service}

    async def _existing(self, cluster: str) -> Mapping[str, Any] | None:
        """Return a VyosCluster, or None if it is deleted or being deleted. Raises ApiProblem if that is unknown."""
        try:
            resource = await self._api.cluster(cluster)
        except NoSuchCluster:
            self._no_type_since_ms = None
            return None
        except ApiProblem as problem:
            if self._means_deleted(cluster, problem):
                return None
            raise
        self._no_type_since_ms = None
        return None if status_entries.view(resource, self._node).deleting else resource

    def _means_deleted(self, cluster: str, problem: ApiProblem) -> bool:
        """Return whether a failure to read a cluster shows that it was deleted."""
        if problem.status != HTTPStatus.NOT_FOUND:
            self._no_type_since_ms = None
            # `helm uninstall` removes the agent's permissions and its ServiceAccount before the agent stops.
            return problem.status in (HTTPStatus.UNAUTHORIZED, HTTPStatus.FORBIDDEN) and self.seen_deleted(cluster)
        if self._no_type_since_ms is None:
            self._no_type_since_ms = now_ms()
        return self.seen_deleted(cluster) or now_ms() - self._no_type_since_ms >= NO_TYPE_MS

    def _store(self, cluster: str, resource: Mapping[str, Any]) -> status_entries.NodeView:
        self._no_type_since_ms = None
        view = status_entries.view(resource, self._node)
        before = self._views.get(cluster)
        self._views[cluster] = _Cached(view, now_ms())
        if before is None or before.view != view:
            self._changed.notify()
        return view
