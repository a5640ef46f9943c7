"""Reply to the requests that only read a daemon's state: its report, status, history and metrics."""

from __future__ import annotations

import uuid
from collections.abc import Callable, Container, Mapping
from typing import TypeVar

import msgspec

from vyos_agent.daemon.cluster import Cluster
from vyos_agent.daemon.config.configure_request import RejectedCluster
from vyos_agent.daemon.process.realtime import ProcessTuning
from vyos_agent.daemon.saved_configs import SavedConfigs
from vyos_agent.daemon.self_check import SelfCheck
from vyos_agent.daemon.shared_resources import SharedResources
from vyos_agent.daemon.supervisor import Supervisor, named
from vyos_agent.daemon.telemetry.revision import ReportRevision
from vyos_api import __version__
from vyos_api.agent import control_protocol as protocol

T = TypeVar("T")


class DaemonReports:
    """The state of all clusters of a daemon, and of its process. A cluster whose query fails is left out."""

    def __init__(
        self,
        node: str,
        supervisors: Mapping[bytes, Supervisor],
        rejections: Callable[[], tuple[RejectedCluster, ...]],
        *,
        shared: SharedResources,
        saved_configs: SavedConfigs,
        self_check: SelfCheck,
        tuning: ProcessTuning,
    ) -> None:
        """`supervisors` is the daemon's own dictionary, which it keeps up to date."""
        self.instance = str(uuid.uuid4())
        """Identifies this run of the daemon."""
        self._node = node
        self._supervisors = supervisors
        self._rejections = rejections
        self._shared = shared
        self._saved_configs = saved_configs
        self._self_check = self_check
        self._tuning = tuning
        self._revision = ReportRevision(self._revised_fields)

    def changed(self) -> None:
        """Note that the report may have changed. If it has, the clients that wait for it get their reply."""
        self._revision.compare_soon()

    async def report(self, after: int | None, timeout_s: float) -> protocol.Report:
        """Return the report as soon as its revision differs from `after`, or after the timeout."""
        await self._revision.wait(after, timeout_s)
        return protocol.Report(
            revision=self._revision.revision,
            node=self._node,
            agent_version=__version__,
            instance=self.instance,
            clusters=self._query("report", _report_with_drops),
            refused=tuple(rejection.report for rejection in self._rejections()),
            process=self._tuning.report(),
            daemon_problems=self._self_check.problems,
            listed_units=dict(self._shared.services.restorer.ledger.listed),
        )

    def _revised_fields(self) -> dict[str, object]:
        """Return what creates a new revision, which is all but the counters: by cluster, and "" for the daemon."""
        of_clusters = {report.cluster: report for report in self._query("revision", Cluster.report)}
        listed_units = self._shared.services.restorer.ledger.listed
        return {**of_clusters, "": (self._rejections(), self._self_check.problems, listed_units)}

    async def status(self, after: int | None, timeout_s: float, *, changes_only: bool = False) -> protocol.StatusAnswer:
        """Return the detailed state of the clusters, as `protocol.StatusRequest` describes."""
        await self._revision.wait(after, timeout_s)
        changed = None
        if changes_only and after is not None and after < self._revision.revision:
            changed = self._revision.changed_after(after)
        return protocol.StatusAnswer(
            node=self._node,
            revision=self._revision.revision,
            clusters=self._query("status", Cluster.status, changed),
            refused=(*(rejection.report for rejection in self._rejections()), *self._saved_configs.unusable),
            daemon_problems=self._self_check.problems,
        )

    def history(self, cluster: str | None) -> tuple[protocol.ClusterHistory, ...]:
        """Return this node's changes of ownership, by cluster."""
        return self._query("history", Cluster.history, None if cluster is None else {cluster})

    def metrics(self) -> protocol.Metrics:
        """Return counters and gauges for monitoring. Never waits."""
        return protocol.Metrics(
            node=self._node,
            agent_version=__version__,
            refused=len(self._rejections()) + len(self._saved_configs.unusable),
            process=self._tuning.report(),
            clusters=self._query("metrics", Cluster.metrics),
            sync_errors=self._shared.sync.errors,
            daemon_problems=self._self_check.problems,
        )

    def _query(
        self, name: str, read: Callable[[Cluster], T | None], clusters: Container[str] | None = None
    ) -> tuple[T, ...]:
        """Return the results of the clusters with these names, or of all."""
        results = (
            supervisor.query(name, read)
            for supervisor in named(self._supervisors.values(), None)
            if clusters is None or supervisor.desired.config.cluster in clusters
        )
        return tuple(result for result in results if result is not None)


def _report_with_drops(cluster: Cluster) -> protocol.ClusterReport | None:
    report = cluster.report()
    return None if report is None else msgspec.structs.replace(report, drops=cluster.drops)
