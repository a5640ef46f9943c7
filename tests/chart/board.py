"""Read the queries of the Grafana dashboard, and compare them with the metrics that the processes export."""

from __future__ import annotations

import dataclasses
import json
import re
from collections.abc import Iterator, Mapping
from typing import Any

from prometheus_client.parser import text_string_to_metric_families

from chart.helm import CHART

FILE = CHART / "dashboard.json"
SCRAPED = frozenset({"instance", "cluster"})
"""Labels that Prometheus adds to every series itself. It adds `cluster` if it watches several Kubernetes clusters."""
_METRIC = re.compile(r"(vyos_cluster_\w+)(?:\{([^}]*)\})?")
_MATCHER = re.compile(r'(\w+)\s*(?:=~|!~|!=|=)\s*"')

Exported = dict[str, frozenset[str]]
"""Names of the labels by sample name, such as x_bucket."""


@dataclasses.dataclass(frozen=True)
class Query:
    """A query (target) of a dashboard panel."""

    panel: str
    expr: str
    legend: str

    def __str__(self) -> str:
        return f"{self.panel}: {self.expr}"

    @property
    def metrics(self) -> set[str]:
        return {name for name, _ in _METRIC.findall(self.expr)}

    def filled(self, window: str) -> str:
        """Return the expression as Grafana sends it: for all clusters, and with this value for $__rate_interval."""
        return self.expr.replace("$__rate_interval", window).replace("$vyoscluster", ".*")

    def unknown(self, exported: Exported) -> list[str]:
        """Return the metrics and labels that the query uses and no process exports."""
        problems = []
        kept = set(SCRAPED)
        for name, matchers in _METRIC.findall(self.expr):
            labels = exported.get(name)
            if labels is None:
                return [f"{self}: there is no {name}"]
            kept |= labels
            problems += [f"{self}: {name} has no {label}" for label in set(_MATCHER.findall(matchers)) - labels]
        grouped = [set(re.split(r"\s*,\s*", by)) for by in re.findall(r"\bby\s*\(([^)]*)\)", self.expr)]
        for by in grouped:
            problems += [f"{self}: nothing to sum by {label}" for label in by - kept]
            kept &= by
        shown = set(re.findall(r"\{\{\s*(\w+)\s*\}\}", self.legend))
        return problems + [f"{self}: its legend shows {label}, which is not left" for label in shown - kept]


def load() -> dict[str, Any]:
    dashboard: dict[str, Any] = json.loads(FILE.read_text())
    return dashboard


def queries(board: Mapping[str, Any]) -> Iterator[Query]:
    for panel in board["panels"]:
        for target in panel["targets"]:
            yield Query(panel["title"], target["expr"], target["legendFormat"])


def exported(*pages: str) -> Exported:
    """Parse pages in Prometheus' text format."""
    labels_by_metric: dict[str, frozenset[str]] = {}
    for page in pages:
        for family in text_string_to_metric_families(page):
            for sample in family.samples:
                labels_by_metric[sample.name] = labels_by_metric.get(sample.name, frozenset()) | sample.labels.keys()
    return labels_by_metric
