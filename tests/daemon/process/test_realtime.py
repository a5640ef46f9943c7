"""Process tuning: real-time priority and locked memory within the limits, loop lateness, garbage collection."""

from __future__ import annotations

import asyncio
import gc
import os
import sys
import time
import weakref
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from testbed.lan.routers import Router, lan
from testbed.lan.waiting import until, wait
from vyos_agent.daemon.process import realtime as module
from vyos_agent.daemon.process.realtime import ProcessTuning

MODEST = (
    *("prlimit", "--memlock=65536:65536", "--rtprio=0:0", "setpriv"),
    *("--bounding-set=-ipc_lock,-sys_nice,-sys_resource",),
)


@pytest.fixture
def tuning(monkeypatch: pytest.MonkeyPatch) -> Iterator[ProcessTuning]:
    monkeypatch.setattr(module, "_lock_memory", lambda *_: False)
    monkeypatch.setattr(module, "_set_priority", lambda *_: False)
    monkeypatch.setattr(module, "YOUNG_S", 0.05)
    made, before = ProcessTuning(), gc.get_threshold()
    yield made
    made.end()
    assert gc.get_threshold() == before


async def test_event_loop_lag_is_measured(tuning: ProcessTuning) -> None:
    tuning.begin()
    await asyncio.sleep(0.1)
    before = tuning.report()
    time.sleep(0.15)  # noqa: ASYNC251 (blocks the loop on purpose)
    await asyncio.sleep(0.05)
    reported = tuning.report()
    assert reported.loop_lag_ms >= 100
    assert reported.loop_late > before.loop_late


async def test_garbage_is_collected_by_a_timer(tuning: ProcessTuning) -> None:
    class Ring:
        def __init__(self) -> None:
            self.me = self

        def __del__(self) -> None:
            time.sleep(0.002)  # makes the collection long enough to measure

    tuning.begin()
    ring = weakref.ref(Ring())
    await until(lambda: ring() is None)
    assert tuning.report().collect_ms >= 2


async def test_many_new_objects_are_collected_in_small_steps(tuning: ProcessTuning) -> None:
    """Neither a large young generation nor a full collection may stop the event loop."""
    tuning.begin()
    full = gc.get_stats()[2]["collections"]
    kept: list[list[None]] = [[] for _ in range(300_000)]
    assert len(gc.get_objects(0)) + len(gc.get_objects(1)) < 3 * module.THRESHOLDS[0] < len(kept)
    assert gc.get_stats()[2]["collections"] == full


async def test_objects_of_the_first_clusters_are_not_scanned_again(tuning: ProcessTuning) -> None:
    tuning.begin()
    first: list[None] = []
    assert any(tracked is first for tracked in gc.get_objects())
    tuning.started()
    later: list[None] = []
    scanned = {id(tracked) for tracked in gc.get_objects()}
    assert id(first) not in scanned
    assert id(later) in scanned


async def test_full_collection_follows_only_growth_after_the_start(
    tuning: ProcessTuning, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(module, "OLD_EVERY", 1)
    tuning.begin()
    full = gc.get_stats()[2]["collections"]
    kept = [object() for _ in range(sys.getallocatedblocks() // 10)]
    await asyncio.sleep(3 * module.YOUNG_S)  # the timer runs first; no event shows that it skipped the collection
    assert gc.get_stats()[2]["collections"] == full
    kept += [object() for _ in kept]
    await until(lambda: gc.get_stats()[2]["collections"] > full)


def process(router: Router) -> dict[str, Any]:
    answer = router.ask("report")
    assert answer is not None
    reported: dict[str, Any] = answer["report"]["process"]
    return reported


def status(router: Router, name: str) -> str:
    text = Path(f"/proc/{router.daemon}/status").read_text()
    return next(line.split(":")[1].strip() for line in text.splitlines() if line.startswith(name))


MANIFEST = """
apiVersion: cluster.vyos.io/v1alpha1
kind: VyosCluster
metadata: {name: edge}
spec:
  interfaces: [eth0]
  keepaliveInterval: 100ms
  deadInterval: 1s
  monitorDeadInterval: 1s
  initDeadInterval: 1s
  preSharedSecret: {value: secret}
  groups: [{name: cluster, primary: r1, secondaries: [r2], services: [192.168.0.123/24/eth0]}]
"""


@pytest.mark.netns
def test_every_thread_has_the_reported_scheduling_policy(tmp_path: Path) -> None:
    """All threads have the reported scheduling policy.

    Files, the kernel, the log and a running hook use threads at this time.
    """
    hooks, running = tmp_path / "hooks", tmp_path / "running"
    hooks.mkdir()
    (hooks / "acquire").write_text(f"#!/bin/sh\ntouch {running}\nsleep 5\n")
    (hooks / "acquire").chmod(0o755)
    (tmp_path / "edge.yaml").write_text(MANIFEST)
    with lan(tmp_path, "r1") as routers:
        router = routers["r1"]
        router.start("--config", str(tmp_path / "edge.yaml"), "--hooks", str(hooks))
        wait(running.exists, "the hook to run")
        reported = process(router)
        pid = router.daemon
        threads = [int(entry.name) for entry in Path(f"/proc/{pid}/task").iterdir()]
        names = {thread: Path(f"/proc/{pid}/task/{thread}/comm").read_text().strip() for thread in threads}
        policies = {thread: os.sched_getscheduler(thread) & ~os.SCHED_RESET_ON_FORK for thread in threads}
        wanted = os.SCHED_RR if reported["realTime"] else os.SCHED_OTHER
        assert len(threads) >= 3, "there must be at least the event loop and the threads for kernel and disk"
        assert policies == dict.fromkeys(threads, wanted), (
            f"a thread with ordinary priority would delay the event loop: {names}"
        )
        if reported["realTime"]:
            others = {os.sched_getparam(thread).sched_priority for thread in threads if thread != pid}
            assert max(others) < os.sched_getparam(pid).sched_priority, "the event loop must have the highest priority"
        assert (status(router, "VmLck") != "0 kB") is reported["memoryLocked"]


@pytest.mark.netns
def test_daemon_runs_without_realtime_limits(tmp_path: Path) -> None:
    with lan(tmp_path, "r1") as routers:
        router = routers["r1"]
        router.under = MODEST
        router.start()
        reported = process(router)
        assert (reported["memoryLocked"], reported["realTime"]) == (False, False)
        assert status(router, "VmLck") == "0 kB"


@pytest.mark.parametrize(("lag_ms", "count"), [(19.9, 0), (20, 1)])
def test_loop_counts_as_late_from_20_ms(lag_ms: float, count: int) -> None:
    tuning = ProcessTuning()
    tuning.record_lag(lag_ms)
    assert tuning.report().loop_late == count
