"""What a user sees of the daemons' reports: FailoverReady as kube-sync and the operator derive it, and deviations."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from vyos_agent.kube_sync.status import status_entries
from vyos_api.agent.control_protocol import Report
from vyos_api.agent.node_config import NodeConfig
from vyos_api.models.status import Status
from vyos_operator.status import conditions, health

NOT_READY = "FailoverReady="
"""The prefix of the report that the condition is not True. Its reason follows."""


class Collector:
    """The status of one cluster. A member that stops leaves its last entry there."""

    def __init__(self, config: NodeConfig) -> None:
        self._config = config
        self._status: dict[str, dict[str, Any]] = {"nodes": {}, "groups": {}}

    def problems(self, reports: Iterable[Report]) -> set[str]:
        """Write the reports of the running members into the status, and return what is not green."""
        problems = set()
        members = frozenset(name for group in self._config.groups for name in group.members)
        unwritten = status_entries.NodeView("", False, members, {}, None, "")
        for report in reports:
            (cluster,) = report.clusters
            for entry in status_entries.entries(report.node, "", report, cluster, unwritten):
                self._status[entry.field][entry.value["name"]] = {**entry.value}
            problems |= {f"{report.node}:{deviation.state}({deviation.name})" for deviation in cluster.deviations}
            if cluster.fast_takeover and cluster.fast_takeover.state not in ("Armed", "NotStandby"):
                problems.add(f"{report.node}:{cluster.fast_takeover.state}")
        for node in self._status["nodes"].values():
            node.pop("publicKey", None)
        status = Status.model_validate({field: list(entries.values()) for field, entries in self._status.items()})
        ready = conditions.failover_ready(self._config, health.assess(self._config, status, {}), status, None)
        return problems if ready.status == "True" else {*problems, f"{NOT_READY}{ready.reason}"}
