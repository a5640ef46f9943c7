"""What a user sees of the daemons' reports: conditions as kube-sync and the operator derive them, and problems."""

from __future__ import annotations

from collections.abc import Collection, Iterable
from typing import Any

from vyos_agent.kube_sync.status import status_entries
from vyos_api.agent.control_protocol import Report, StatusAnswer
from vyos_api.agent.node_config import NodeConfig
from vyos_api.models.status import Status
from vyos_api.status import from_daemon, group_verdict
from vyos_operator.controllers.cluster.spec.validation import ValidationResult
from vyos_operator.controllers.cluster.status import conditions, health

NOT_READY = "FailoverReady="
"""The prefix of the report that the condition is not True. Its reason follows."""


def is_green(status: StatusAnswer) -> bool:
    """Return whether a daemon says that each group is served, and that a standby could take over."""
    return all(map(group_verdict.is_ready, from_daemon.groups(status)))


def readiness(problems: Iterable[str]) -> dict[str, bool]:
    """Return whether FailoverReady is True, by that name, from the result of `Collector.problems`."""
    return {"FailoverReady": not any(problem.startswith(NOT_READY) for problem in problems)}


class Collector:
    """The status of one cluster. A member that stops leaves its last entry there."""

    def __init__(self, config: NodeConfig) -> None:
        self.config = config
        self._status: dict[str, dict[str, Any]] = {"nodes": {}, "groups": {}}

    def write(self, reports: Iterable[Report]) -> None:
        """Write the reports of the running members into the status."""
        unwritten = status_entries.NodeView("", False, frozenset(self.config.members), {}, None, "")
        for report in reports:
            for cluster in report.clusters:
                for entry in status_entries.entries(report.node, "", report, cluster, unwritten):
                    value = {key: value for key, value in entry.value.items() if key != "publicKey"}
                    self._status[entry.field][value["name"]] = value

    def failover_ready(self, expired: Collection[str] = ()) -> conditions.Result:
        """Return the condition. `expired` are the members that have stopped renewing their Lease."""
        return conditions.failover_ready(self.config, health.assess(self.config, self._parsed(), {}, expired=expired))

    def all_conditions(self, running: Collection[str], expired: Collection[str] = ()) -> list[dict[str, Any]]:
        """Return `status.conditions` for an accepted spec. The `running` members renew their Lease."""
        status = self._parsed()
        fields = conditions.fields(
            generation=self.config.generation,
            validated=ValidationResult(None, configs=(self.config,)),
            rotation=None,
            unusable_keys=(),
            running=self.config,
            health=health.assess(self.config, status, {}, expired=expired, seen_running=running),
            status=status,
            spec=None,
            observed=(),
            denials=(),
            now="",
        )
        return list(fields["conditions"])

    def problems(self, reports: Iterable[Report]) -> set[str]:
        """Write the reports of the running members into the status, and return what is not green."""
        problems = set()
        for report in reports:
            self.write([report])
            (cluster,) = report.clusters
            problems |= {f"{report.node}:{problem.state}({problem.name})" for problem in cluster.problems}
            if cluster.fast_takeover and cluster.fast_takeover.state not in ("Armed", "NotStandby"):
                problems.add(f"{report.node}:{cluster.fast_takeover.state}")
        ready = self.failover_ready()
        return problems if ready.status == "True" else {*problems, f"{NOT_READY}{ready.reason}"}

    def _parsed(self) -> Status:
        return Status.model_validate({field: list(entries.values()) for field, entries in self._status.items()})
