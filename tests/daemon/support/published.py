"""Build the status of a VyosCluster as kube-sync and the operator write it, from the reports of running daemons."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import msgspec

from vyos_agent.kube_sync.status import status_entries
from vyos_api import names
from vyos_api.agent.control_protocol import Report
from vyos_api.agent.node_config import NodeConfig
from vyos_api.models import v1alpha1
from vyos_api.models.status import Status
from vyos_operator.controllers.cluster.spec.validation import ValidationResult
from vyos_operator.controllers.cluster.status import conditions, health

NOW = "2026-12-18T00:00:00Z"
PUBLIC_KEY = "A" * 43 + "="


class Published:
    """The status of one cluster. An update fails where the API server would refuse an entry."""

    def __init__(self) -> None:
        self.nodes: dict[str, dict[str, Any]] = {}
        self.groups: dict[str, dict[str, Any]] = {}
        self._cluster: Mapping[str, Any] = {}

    def update(self, cluster: Mapping[str, Any], reports: Mapping[str, Mapping[str, Any]]) -> None:
        """Write the entries that each node's kube-sync would write for this VyosCluster and these reports."""
        self._cluster = cluster
        for node, raw in reports.items():
            whole = msgspec.convert(raw, Report)
            for served in whole.clusters:
                shown = status_entries.view({**cluster, "status": self.status()}, node)
                for entry in status_entries.entries(node, PUBLIC_KEY, whole, served, shown):
                    self._apply(entry)

    def prune(self, config: NodeConfig) -> None:
        """Remove entries of former members and groups, as the operator does."""
        groups = {group.name for group in config.groups}
        self.nodes = {name: entry for name, entry in self.nodes.items() if name in config.members}
        self.groups = {name: entry for name, entry in self.groups.items() if name in groups}

    def status(self) -> dict[str, Any]:
        return {"nodes": list(self.nodes.values()), "groups": list(self.groups.values())}

    def split(self, config: NodeConfig) -> Mapping[str, tuple[str, ...]]:
        """Return the groups that the operator would report with several owners."""
        return health.assess(config, self._parsed(), {}).split

    def conditions(self, config: NodeConfig) -> dict[str, str]:
        """Return the operator's conditions. Those that are not in their normal state include the reason and message."""
        status = self._parsed()
        fields = conditions.fields(
            generation=config.generation,
            validated=ValidationResult(None, configs=(config,)),
            rotation=None,
            unusable_keys=(),
            running=config,
            health=health.assess(config, status, {}),
            status=status,
            spec=v1alpha1.parse(self._cluster).spec,
            now=NOW,
            observed=(),
            denials=(),
        )
        return {c["type"]: f"{c['status']} {c['reason']}: {c['message']}" for c in fields["conditions"]}

    def _parsed(self) -> Status:
        return Status.model_validate(self.status())

    def _apply(self, entry: status_entries.StatusEntry) -> None:
        value = dict(entry.value)
        if entry.field == "nodes":
            self.nodes[value["name"]] = value
            return
        assert entry.manager == names.group_manager(value["name"])
        before = self.groups.get(value["name"])
        if before is not None:
            assert value["epoch"] >= before["epoch"], "a group's epoch must not decrease"
            assert value["owner"] == before["owner"] or value["epoch"] > before["epoch"], (
                "a new owner needs a higher epoch"
            )
        self.groups[value["name"]] = value
