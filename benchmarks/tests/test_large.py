"""The plan and the simulation of large clusters."""

from __future__ import annotations

import itertools
from pathlib import Path

from benchmarks.failover import large, plan
from benchmarks.failover.environment.lan import ROUTERS


def test_the_groups_of_each_cluster_name_all_members() -> None:
    for job in itertools.chain(*plan.large_parts(plan.LARGE_MEMBERS, plan.LARGE_GROUPS)):
        assert {name for n in range(job.groups) for name in large.secondaries(job, n)} == set(ROUTERS[1 : job.members])


def test_a_simulated_cluster_settles_after_the_dead_interval(tmp_path: Path) -> None:
    row = large.measure(plan.Large(4, 2, simulated=True), tmp_path)
    assert 20_000 <= row["settled_ms"] < 21_000
    assert row["bytes_per_s"] > 0
