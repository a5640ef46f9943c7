"""The generated section of docs/benchmarks.md."""

from __future__ import annotations

import pytest

from benchmarks.failover.results import summary
from benchmarks.failover.results.rows import Row


def row(system: str, median_ms: float, started: str = "1") -> Row:
    run = {"started": started, "run": "make bench", "machine": "", "versions": {}}
    counts = {"n": 2, "moved_n": 2, "invalid_n": 0}
    return {"system": system, "setting": "A", "fault": "stop", "median_ms": median_ms, **counts, **run}


def page(*rows: Row) -> str:
    return "\n".join(summary.paragraphs(summary.newest(rows)))


@pytest.mark.parametrize(("ours_ms", "verdict"), [(90, "ahead"), (97, "level with ucarp"), (110, "behind ucarp")])
def test_ours_is_compared_with_the_best_other_system(ours_ms: float, verdict: str) -> None:
    assert f"| {verdict} " in page(row("vyoscluster", ours_ms), row("heartbeat", 500), row("ucarp", 100))


def test_the_newest_run_counts_and_values_of_other_runs_are_marked() -> None:
    text = page(row("vyoscluster", 22, started="2"), row("vyoscluster", 11), row("ucarp", 100))
    assert "| 22 (n = 2)  | 100 (n = 2) † |" in text
    assert "11" not in text
