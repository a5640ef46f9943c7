"""Lock memory, request real-time scheduling for every thread, and schedule garbage collection.

A page fault, a busy processor or a long garbage collection delays heartbeats, and peers may then declare this node
dead. This module reduces all three.

The process uses only what its resource limits allow. The report shows what it got, and how late the event loop has
been: a daemon that is late on an idle machine will miss its deadlines on a busy one.
"""

from __future__ import annotations

import asyncio
import collections
import concurrent.futures
import contextlib
import ctypes
import gc
import logging
import os
import resource
import sys
import threading
import time

from vyos_api.agent.control_protocol import Process

logger = logging.getLogger(__name__)

# The flags of mlockall(2), from linux/mman.h
MCL_CURRENT = 1
MCL_FUTURE = 2
MCL_ONFAULT = 4
"""Locks pages when they are first used, so unused stacks and libraries take no memory."""
CAP_IPC_LOCK = 14
"""The capability to lock memory beyond RLIMIT_MEMLOCK, from linux/capability.h."""
WORKER_PRIORITY = 1
"""The lowest real-time priority: above every ordinary process, below other real-time processes."""
LOOP_PRIORITY = 2
"""The priority of the event loop, which sends the heartbeats: just above its workers."""
FILE_WORKERS = 4
"""Threads for `asyncio.to_thread`."""
LATE_MS = 20
"""The lag at which the event loop counts as late. It matters with a keepalive interval of 30 ms, but not with 1 s."""
WINDOW = 12
"""The report has the maximum lag of the event loop over this many periods of YOUNG_S: one minute."""
YOUNG_S = 5.0
"""The interval at which the young generations are collected."""
OLD_EVERY = 60
"""After this many periods of YOUNG_S (5 minutes), all generations are collected if the heap has grown."""
GROWTH = 1.02
"""Growth of the heap that triggers a full garbage collection, which stops the event loop for 0.2 ms per cluster."""
THRESHOLDS = 1_000, 0, 2**31 - 1
"""The arguments of `gc.set_threshold`. The interpreter collects the young generations after 1,000 new objects, in about
1 ms. Collecting the objects of 200 new clusters at once would take 15 ms. It never starts a full collection."""


class ProcessTuning:
    """Scheduling, memory and garbage collection of this process. Call `begin` first and `end` last."""

    def __init__(self) -> None:
        self.memory_locked = False
        self.real_time = False
        self.late = 0
        """How often the event loop was at least LATE_MS late."""
        self._lags_ms: collections.deque[float] = collections.deque([0.0], maxlen=WINDOW)
        """The longest lag in each period of YOUNG_S. The current period is last."""
        self._timer: asyncio.TimerHandle | None = None
        self._collections = 0
        self._blocks = 0
        """The size of the heap, in allocated blocks, from which its growth is measured."""
        self._late_s = 0.0
        """When a late timer last ran, in monotonic time."""
        self._gc_began_s = 0.0
        self._worst_gc_ms = 0.0
        self._thresholds = gc.get_threshold()

    def begin(self) -> None:
        """Lock memory and request real-time scheduling, and exempt all existing objects from garbage collection.

        This takes 10 to 20 ms, so no cluster may be running yet.
        """
        self.memory_locked = _lock_memory()
        self.real_time = _set_priority(LOOP_PRIORITY, WORKER_PRIORITY)
        memory = "locked" if self.memory_locked else "not locked"
        scheduling = "real-time (round robin)" if self.real_time else "ordinary"
        logger.info("memory is %s, scheduling is %s", memory, scheduling)

        gc.collect()
        gc.freeze()
        gc.set_threshold(*THRESHOLDS)
        gc.callbacks.append(self._time_collection)
        self._collect_later()

    def started(self) -> None:
        """Exempt the first clusters and the modules that they loaded from garbage collection, too."""
        gc.freeze()

    def end(self) -> None:
        """Stop measuring and return garbage collection to the interpreter."""
        if self._timer is not None:
            self._timer.cancel()
            gc.callbacks.remove(self._time_collection)
        gc.unfreeze()
        gc.set_threshold(*self._thresholds)

    def report(self) -> Process:
        """Return the `process` part of the report."""
        return Process(
            memory_locked=self.memory_locked,
            real_time=self.real_time,
            loop_lag_ms=round(max(self._lags_ms), 1),
            loop_late=self.late,
            collect_ms=round(self._worst_gc_ms, 1),
        )

    def record_lag(self, lag_ms: float) -> None:
        """Record how late a timer was. No dedicated timer measures the lag, because each wake-up costs CPU time."""
        self._lags_ms[-1] = max(self._lags_ms[-1], lag_ms)
        if lag_ms >= LATE_MS:
            now_s = time.monotonic()
            due_s = now_s - lag_ms / 1000
            if due_s > self._late_s:  # one stall delays many timers, but counts once
                self.late += 1
            self._late_s = now_s

    def _collect(self, due_s: float) -> None:
        self._collections += 1
        self._lags_ms.append(0.0)
        self.record_lag((time.monotonic() - due_s) * 1000)
        gc.collect(1)
        if self._collections == OLD_EVERY:  # until now, the heap has grown because clusters have started
            self._blocks = sys.getallocatedblocks()
        elif self._collections % OLD_EVERY == 0 and sys.getallocatedblocks() > GROWTH * self._blocks:
            gc.collect()
            self._blocks = sys.getallocatedblocks()
        self._collect_later()

    def _time_collection(self, phase: str, _: object) -> None:
        if phase == "start":
            self._gc_began_s = time.monotonic()
        else:
            self._worst_gc_ms = max(self._worst_gc_ms, (time.monotonic() - self._gc_began_s) * 1000)

    def _collect_later(self) -> None:
        due_s = time.monotonic() + YOUNG_S
        self._timer = asyncio.get_running_loop().call_at(due_s, self._collect, due_s)


def _lock_memory() -> bool:
    """Lock all memory, unless a finite limit would make a later allocation fail."""
    soft, _ = resource.getrlimit(resource.RLIMIT_MEMLOCK)
    if soft != resource.RLIM_INFINITY and not _has_capability(CAP_IPC_LOCK):
        return False
    return bool(ctypes.CDLL(None).mlockall(MCL_CURRENT | MCL_FUTURE | MCL_ONFAULT) == 0)


def prepare_loop() -> None:
    """Make the threads that asyncio starts for this event loop real-time workers; call it first in the loop."""
    asyncio.get_running_loop().set_default_executor(worker_pool("files", FILE_WORKERS))


def worker_pool(name: str, size: int) -> concurrent.futures.ThreadPoolExecutor:
    """Return a pool of real-time worker threads that are all running already.

    Starting a thread blocks the caller until the new thread gets a processor, which may take long on a busy machine.
    """
    pool = concurrent.futures.ThreadPoolExecutor(size, name, use_worker_priority)
    # The pool starts a thread only if none is idle, so each task blocks until all threads exist.
    started = threading.Barrier(size + 1)
    for _ in range(size):
        pool.submit(started.wait)
    started.wait()
    return pool


def use_worker_priority() -> None:
    """Give the calling worker thread real-time priority, below that of the event loop.

    Workers share locks with the event loop, especially the GIL. An ordinary thread that is preempted while it holds a
    lock delays the loop, whatever the loop's priority. With 16 other busy processes, that delay is 14 ms.
    """
    _set_priority(WORKER_PRIORITY)


def _set_priority(*priorities: int) -> bool:
    """Set the calling thread's priority to the first one that the limits allow. Child processes do not inherit it."""
    for priority in priorities:
        with contextlib.suppress(OSError):
            os.sched_setscheduler(0, os.SCHED_RR | os.SCHED_RESET_ON_FORK, os.sched_param(priority))
            return True
    return False


def _has_capability(capability: int) -> bool:
    with contextlib.suppress(OSError, ValueError), open("/proc/self/status") as status:
        for line in status:
            if line.startswith("CapEff:"):
                effective = int(line.removeprefix("CapEff:"), 16)
                return bool(effective & (1 << capability))
    return False
