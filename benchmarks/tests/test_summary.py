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


def test_cpu_time_is_the_median_of_the_runs_of_the_newest_version() -> None:
    size = {"system": "vyoscluster", "setting": "A", "clusters": 1, "groups": 1, "role": "owner"}
    rest = size | {"memory_kib": 1, "loop_lag_ms": None, "run": "make bench", "machine": ""}
    runs = [("old", 99), ("new", 20), ("new", 10), ("new", 60)]
    rows: list[Row] = [
        rest | {"started": str(number), "versions": {"vyoscluster": version}, "cpu_ms_per_s": cpu}
        for number, (version, cpu) in enumerate(runs)
    ]
    rows[2]["versions"] |= {"ucarp": "1"}  # other systems in a run do not matter
    assert "| 20 (10 to 60, n = 3) |" in page(*rows)
    assert page(*map(dict, summary.newest(rows)), *rows) == page(*rows), "publishing twice must not count a run twice"
