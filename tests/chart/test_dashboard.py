"""The dashboard: off by default, rendered unchanged, and limited to metrics that the processes export.

tests/chart/test_prometheus.py runs its queries. No Grafana runs in the tests; only the documented structure of the file
is checked.
"""

from __future__ import annotations

import asyncio
import itertools
import json
import re
from typing import Any
from unittest import mock

import msgspec
import pytest

from chart import board
from chart.helm import RELEASE_NAMESPACE, ROOT, one, render
from sync.fakes import documented_metrics
from vyos_agent.control_client import AsyncSession
from vyos_agent.kube_sync import metrics
from vyos_agent.kube_sync.api.kube_client import Counts
from vyos_agent.kube_sync.state import SharedState
from vyos_api.control_protocol import Metrics, MetricsAnswer
from vyos_operator import metrics as operators

SHOWN = {
    "vyos_cluster_group_owning",
    metrics.MOVES.name,
    metrics.DROPS.name,
    f"{metrics.GAPS.name}_bucket",
    metrics.LAG.name,
    f"{operators.SECONDS}_bucket",
    operators.ERRORS,
    metrics.API_ERRORS.name,
}
WIDTH = 24
"""Columns of Grafana's grid."""


@pytest.fixture(scope="module")
def dashboard() -> dict[str, Any]:
    return board.load()


@pytest.fixture(scope="module")
def exported() -> board.Exported:
    """Return the metrics of an agent with a documented daemon status, and of an operator."""
    counts = Counts(writes=1, success_s=1.0)
    counts.errors.update(["409"])
    answer = MetricsAnswer(metrics=msgspec.convert(documented_metrics()["metrics"], Metrics))
    with (
        mock.patch.object(AsyncSession, "ask", return_value=answer),
        asyncio.Runner(loop_factory=asyncio.new_event_loop) as runner,
    ):
        agent = runner.run(metrics.MetricsPage("", SharedState(), counts).page()).decode()
    return board.exported(agent, operators.OperatorMetrics(lambda: ()).page().decode())


def test_queries_use_only_existing_metrics_and_labels(dashboard: dict[str, Any], exported: board.Exported) -> None:
    found = list(board.queries(dashboard))
    assert [problem for query in found for problem in query.unknown(exported)] == []
    assert set().union(*(query.metrics for query in found)) == SHOWN


def test_variables_are_defined_and_used(dashboard: dict[str, Any], exported: board.Exported) -> None:
    variables = {v["name"]: v for v in dashboard["templating"]["list"]}
    assert variables.keys() == {"datasource", "cluster"}
    label_query = re.fullmatch(r"label_values\((\w+), (\w+)\)", variables["cluster"]["query"])
    assert label_query is not None
    assert label_query[2] in exported[label_query[1]]
    assert variables["cluster"]["allValue"] == ".*", "the query must match all clusters with =~"
    for query in board.queries(dashboard):
        assert set(re.findall(r"\$(\w+)", query.expr)) <= {"cluster", "__rate_interval"}, query
        clustered = all("cluster" in exported[name] for name in query.metrics)
        assert (query.expr.count('{cluster=~"$cluster"}') > 0) == clustered, query


def test_panels_do_not_overlap_and_have_descriptions(dashboard: dict[str, Any]) -> None:
    panels = dashboard["panels"]
    assert len({p["id"] for p in panels}) == len(panels)
    source = {"type": "prometheus", "uid": "${datasource}"}
    for panel in panels:
        assert panel["title"]
        assert panel["description"]
        assert panel["datasource"] == source
        assert panel["type"] in ("timeseries", "state-timeline", "heatmap")
        assert panel["fieldConfig"]["defaults"]["unit"]
        assert len({t["refId"] for t in panel["targets"]}) == len(panel["targets"])
    cells = [
        {(x, y) for x in range(g["x"], g["x"] + g["w"]) for y in range(g["y"], g["y"] + g["h"])}
        for g in (p["gridPos"] for p in panels)
    ]
    assert all(0 <= x < WIDTH for cell in cells for x, _ in cell)
    assert not any(one & other for one, other in itertools.combinations(cells, 2))


def test_dashboard_is_documented(dashboard: dict[str, Any]) -> None:
    text = (ROOT / "docs/metrics.md").read_text()
    for panel in dashboard["panels"]:
        assert f"| {panel['title']} |" in text


@pytest.mark.apiserver
def test_config_map_contains_the_dashboard_and_is_off_by_default() -> None:
    assert not [o for o in render() if o["kind"] == "ConfigMap"]
    found = one(render("--set=metrics.dashboard.enabled=true"), "ConfigMap")
    assert found["metadata"]["namespace"] == RELEASE_NAMESPACE
    assert found["metadata"]["labels"]["grafana_dashboard"] == "1"
    assert {name: json.loads(text) for name, text in found["data"].items()} == {"vyos-cluster.json": board.load()}
