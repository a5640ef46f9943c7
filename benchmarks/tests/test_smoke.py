"""A short run of the complete failover benchmark: network, probe, daemons, a fault, and a result row."""

from __future__ import annotations

import concurrent.futures
import contextlib
import multiprocessing
import os
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

import pytest

from benchmarks.failover import rest, rows
from benchmarks.failover.lan import NODES, SHARED, Lan, Watcher, lan
from benchmarks.failover.probe import Prober
from benchmarks.failover.session import Session, session
from benchmarks.failover.words import Fault
from testbed import netns
from testbed.lan.waiting import wait

pytestmark = pytest.mark.netns


@pytest.fixture
def wires() -> Iterator[Lan]:
    with lan("t") as found:
        yield found


@pytest.fixture
def pair(wires: Lan, tmp_path: Path) -> Iterator[Session]:
    prober = Prober(wires.places["c"])
    try:
        with session(wires, prober, tmp_path, "vyoscluster", "B") as found:
            yield found
    finally:
        prober.close()


def test_a_power_off_and_the_failback_after_it(pair: Session, wires: Lan) -> None:
    trials = list(pair.trials(Counter({Fault.POWER_OFF: 1, Fault.FAILBACK: 1})))
    assert [t["fault"] for t in trials] == ["power-off", "failback"]
    assert all(t["ok"] and t["valid"] for t in trials), trials
    power_off, failback = rows.rows(trials)
    assert power_off["median_ms"] > 100, "a takeover must take at least the dead interval, less one keepalive interval"
    assert power_off["lost_median"] > 100
    assert 0 < power_off["over_dead_median_ms"] + power_off["dead_ms"] < 2_000
    assert failback["median_ms"] < power_off["median_ms"] + 500
    assert wires.watcher.owners() == {"r1"}


@pytest.mark.e2e_long
def test_the_cost_of_a_pair_at_rest(pair: Session, wires: Lan) -> None:
    owner, standby = rest.measure(pair, wires, seconds=1.0, calm_s=2.0)
    assert (owner["role"], standby["role"]) == ("owner", "standby")
    for one in (owner, standby):
        assert one["processes"] == 2, "the daemon and its guardian"
        assert 5 * 1024 < one["memory_kib"] < 100 * 1024
        assert one["cpu_ms_per_s"] > 0
        assert 5 < one["frames_per_s"] < 40, "there must be ten heartbeats per second, and a few other frames"


def test_the_client_has_real_time_priority(wires: Lan) -> None:
    netns.ip("addr", "add", f"{SHARED}/23", "dev", "eth0", netns=wires.places["r1"])
    prober = Prober(wires.places["c"])
    try:
        prober.begin()
        wait(lambda: prober.last()[1] == "r1", "the first reply")
        (process,) = multiprocessing.active_children()
        assert process.pid is not None
        # The kernel still lists a joined thread until that thread gets a processor to exit
        wait(lambda: len(os.listdir(f"/proc/{process.pid}/task")) == 1, "the thread that created the sockets to exit")
        assert os.sched_getscheduler(process.pid) & ~os.SCHED_RESET_ON_FORK == os.SCHED_RR
        assert len(prober.finish().answers) > 0
    finally:
        prober.close()


def test_the_last_reply_is_never_read_half_written(wires: Lan) -> None:
    netns.ip("addr", "add", f"{SHARED}/23", "dev", "eth0", netns=wires.places["r1"])
    with contextlib.closing(Prober(wires.places["c"])) as prober:
        prober.begin()
        wait(lambda: prober.last()[1] == "r1", "the first reply")
        (process,), cpus = multiprocessing.active_children(), sorted(os.sched_getaffinity(0))
        assert process.pid is not None
        os.sched_setaffinity(process.pid, cpus[:1])  # on one CPU, the client would never be interrupted

        def read() -> set[str]:
            os.sched_setaffinity(0, cpus[-1:])
            return {prober.last()[1] for _ in range(2_000_000)}

        with concurrent.futures.ThreadPoolExecutor(1) as thread:
            assert thread.submit(read).result() == {"r1"}
        prober.finish()


@pytest.mark.e2e_long
def test_nothing_is_left(tmp_path: Path) -> None:
    with lan("gone") as wires:
        prober = Prober(wires.places["c"])
        with session(wires, prober, tmp_path, "vyoscluster", "B") as pair:
            pair.start("r1")
            pids = wait(lambda: pair.pids("r1"), "the daemon to run")
            assert all(Path(f"/proc/{pid}").exists() for pid in pids)
        prober.close()
        places = list(wires.places.values())
    assert not set(places) & set(os.listdir("/run/netns"))
    assert not any(Path(f"/proc/{pid}").exists() for pid in pids)


def test_late_watcher_sees_no_overlap_behind_a_queued_renewal(wires: Lan) -> None:
    late = Watcher({node: wires.places[node] for node in NODES})
    for node, verb in (("r1", "add"), ("r1", "replace"), ("r1", "del"), ("r2", "add"), ("r2", "del")):
        netns.ip("addr", verb, f"{SHARED}/32", "dev", "eth0", netns=wires.places[node])
    late.start()
    try:
        wait(lambda: len(late.changes) == 4, "the watcher to read all changes")
    finally:
        late.stop()
    at_ns = {(change.node, change.holds): change.at_ns for change in late.changes}
    assert at_ns["r1", False] <= at_ns["r2", True]
