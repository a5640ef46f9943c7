"""The operator's metrics about its own work and about the clusters."""

from __future__ import annotations

import pytest
from prometheus_client.parser import text_string_to_metric_families

from vyos_api.condition_reasons import ConditionType
from vyos_operator.metrics import CLUSTERS, ERRORS, LEADER, SECONDS, OperatorMetrics


def samples(metrics: OperatorMetrics) -> dict[tuple[str, tuple[str, ...]], float]:
    families = text_string_to_metric_families(metrics.page().decode())
    return {(s.name, tuple(s.labels.values())): s.value for f in families for s in f.samples}


async def test_reconciles_and_failures_are_counted() -> None:
    metrics = OperatorMetrics(())

    async def look(fail: bool) -> None:
        if fail:
            raise OSError("no way")

    await metrics.timed(look(False))
    with pytest.raises(OSError, match="no way"):
        await metrics.timed(look(True))
    values = samples(metrics)
    assert values[f"{SECONDS}_count", ()] == 2
    assert values[ERRORS, ()] == 1
    assert 0 < values[f"{SECONDS}_sum", ()] < 5


def test_clusters_are_counted_by_known_conditions_only() -> None:
    conditions = [("Available", "True"), ("Available", "True"), ("Available", "False"), ("Stranger", "True")]
    values = samples(OperatorMetrics([{"status": {"conditions": [{"type": t, "status": s}]}} for t, s in conditions]))
    assert values[CLUSTERS, ("Available", "True")] == 2
    assert values[CLUSTERS, ("Available", "False")] == 1
    assert values[CLUSTERS, ("Degraded", "True")] == 0, "the series must exist with the value 0"
    assert {labels[0] for name, labels in values if name == CLUSTERS} == {c.value for c in ConditionType}


def test_leader_metric() -> None:
    metrics, answers = OperatorMetrics(()), [True, False]
    assert samples(metrics)[LEADER, ()] == 0
    metrics.follow(lambda: answers.pop(0))
    assert [samples(metrics)[LEADER, ()] for _ in range(2)] == [1, 0]
