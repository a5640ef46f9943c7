"""The ConfigMap with the dashboard. tests/chart/test_prometheus.py runs its queries."""

from __future__ import annotations

import json

import pytest

from chart import board
from chart.helm import RELEASE_NAMESPACE, one, render


@pytest.mark.apiserver
def test_config_map_contains_the_dashboard_and_is_off_by_default() -> None:
    assert not [o for o in render() if o["kind"] == "ConfigMap"]
    config_map = one(render("--set=metrics.dashboard.enabled=true"), "ConfigMap")
    assert config_map["metadata"]["namespace"] == RELEASE_NAMESPACE
    assert config_map["metadata"]["labels"]["grafana_dashboard"] == "1"
    assert {name: json.loads(text) for name, text in config_map["data"].items()} == {"vyos-cluster.json": board.load()}
