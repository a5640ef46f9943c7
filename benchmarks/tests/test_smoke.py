"""A short run of the complete failover benchmark: network, probe, daemons, a fault, and a result row."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from pathlib import Path

import pytest

from benchmarks.failover import rest, rows
from benchmarks.failover.lan import Lan, lan
from benchmarks.failover.probe import Prober
from benchmarks.failover.session import Session, session
from benchmarks.failover.words import Fault

pytestmark = [pytest.mark.netns, pytest.mark.extended]


@pytest.fixture
def network() -> Iterator[Lan]:
    with lan() as network:
        yield network


@pytest.fixture
def pair(network: Lan, tmp_path: Path) -> Iterator[Session]:
    prober = Prober(network.places["c"])
    try:
        with session(network, prober, tmp_path, "vyoscluster", "B") as running:
            yield running
    finally:
        prober.close()


def test_a_power_off_and_the_failback_after_it(pair: Session, network: Lan) -> None:
    trials = list(pair.trials(Counter({Fault.POWER_OFF: 1, Fault.FAILBACK: 1})))
    assert [t["fault"] for t in trials] == ["power-off", "failback"]
    assert all(t["ok"] and t["valid"] for t in trials), trials
    power_off, failback = rows.rows(trials)
    assert power_off["median_ms"] > 100, "a takeover must take at least the dead interval, less one keepalive interval"
    assert power_off["lost_median"] > 100
    assert 0 < power_off["over_dead_median_ms"] + power_off["dead_ms"] < 2_000
    assert failback["median_ms"] < power_off["median_ms"] + 500
    assert network.watcher.owners() == {"r1"}


@pytest.mark.e2e_long
def test_the_cost_of_a_pair_at_rest(pair: Session, network: Lan) -> None:
    rest.await_rest(pair, network)
    owner, standby = rest.measure(pair, network, seconds=1.0)
    assert (owner["role"], standby["role"]) == ("owner", "standby")
    for row in (owner, standby):
        assert row["processes"] == 2, "the daemon and its guardian"
        assert 5 * 1024 < row["memory_kib"] < 100 * 1024
        assert row["cpu_ms_per_s"] > 0
        assert 5 < row["frames_per_s"] < 40, "there must be ten heartbeats per second, and a few other frames"
