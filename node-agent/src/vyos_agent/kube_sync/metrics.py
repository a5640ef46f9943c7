"""Add kube-sync's own counters to the /metrics page. docs/monitoring.md lists all metrics."""

from __future__ import annotations

from collections.abc import Iterator

from prometheus_client.core import Metric

from vyos_agent.kube_sync.api.kube_client import Counts
from vyos_agent.kube_sync.state import SharedState
from vyos_agent.metrics.daemon_page import DaemonPage, Series

CONNECTED = Series("vyos_cluster_kube_sync_connected", "Whether kube-sync receives the daemon's reports.")
API_ERRORS = Series("vyos_cluster_kube_sync_api_errors_total", "Failed requests to the API server.", ("code",))
WRITES = Series("vyos_cluster_kube_sync_status_writes_total", "Status updates that the API server accepted.")
SUCCESS = Series(
    "vyos_cluster_kube_sync_api_success_timestamp_seconds", "Time of the last successful request to the API server."
)


class MetricsPage(DaemonPage):
    """The /metrics page of kube-sync, which adds its own counters."""

    def __init__(self, socket: str, shared: SharedState, counts: Counts) -> None:
        super().__init__(socket)
        self._shared = shared
        self._counts = counts

    def _own(self) -> Iterator[Metric]:
        counts = self._counts
        yield CONNECTED.of([((), self._shared.connected)])
        yield API_ERRORS.of(((code,), count) for code, count in sorted(counts.errors.items()))
        yield WRITES.of([((), counts.writes)])
        if counts.success_s:
            yield SUCCESS.of([((), counts.success_s)])
