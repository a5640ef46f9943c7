"""Detect problems of the daemon itself: a failed task, an unwritable disk, CPU throttling, no real-time scheduling."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path

from vyos_agent.daemon.process import background
from vyos_agent.daemon.process.clock import now
from vyos_agent.daemon.process.realtime import ProcessTuning
from vyos_agent.daemon.state_store import StateStore
from vyos_agent.daemon.telemetry.problem_log import ProblemLog
from vyos_api.agent.node_config import NodeConfig
from vyos_api.condition_reasons import DegradedReason
from vyos_api.problem_kinds import FailoverEffect, ProblemKind
from vyos_api.status.problems import Problem

INTERVAL_S = 5.0
THROTTLED_MS = 600_000
"""How long CPU throttling is still reported after it was last seen, because throttling comes in bursts."""
SHORT_DEAD_MS = 1_000
"""The dead interval below which real-time scheduling is needed. On a busy node, a process may wait 500 ms for a CPU."""


class SelfCheck:
    """The problems of this daemon's process. `watch` keeps them up to date."""

    def __init__(self, node: str, state: StateStore, tuning: ProcessTuning) -> None:
        self.problems: tuple[Problem, ...] = ()
        """The current problems. The `name` of each is the affected cluster, or "" for all clusters."""
        self._daemon = f"the daemon on {node}"
        self._log = ProblemLog("daemon", node)
        self._state = state
        self._tuning = tuning
        self._throttled_until_ms = 0

    async def watch(self, configs: Callable[[], Iterable[NodeConfig]], on_change: Callable[[], None]) -> None:
        """Update `problems` every INTERVAL_S until cancelled. `configs()` returns the running configurations."""
        periods = await asyncio.to_thread(_throttled_periods)
        while True:
            await asyncio.sleep(INTERVAL_S)
            before = periods
            periods = await asyncio.to_thread(_throttled_periods)
            if periods > before:
                self._throttled_until_ms = now() + THROTTLED_MS
            problems = tuple(
                Problem(ProblemKind.AGENT, name, reason, effect=FailoverEffect.NONE, fact=fact, advice=advice)
                for name, reason, fact, advice in self._find(configs())
            )
            if problems != self.problems:
                self._log.update(problems)
                self.problems = problems
                on_change()

    def _find(self, configs: Iterable[NodeConfig]) -> Iterator[tuple[str, DegradedReason, str, str]]:
        """Yield the affected cluster ("" for all), the reason, the fact and the advice of each problem."""
        if failures := ", ".join(background.failures()):
            yield "", DegradedReason.TASK_FAILED, f"{self._daemon} has an internal error in {failures}", "see its log"
        if problem := self._state.problem:
            effect = "so it would restart with an old configuration and old keys"
            yield "", DegradedReason.STATE_NOT_SAVED, f"{self._daemon} {problem}, {effect}", "make room there"
        if now() < self._throttled_until_ms:
            hint = "remove the limit, which a LimitRange may have set"
            yield "", DegradedReason.THROTTLED, f"a CPU limit has paused {self._daemon} in the last 10 minutes", hint
        for config in configs:
            if config.dead_ms < SHORT_DEAD_MS and not self._tuning.real_time:
                hint = "allow it (agents.heartbeat.realTime), or set deadInterval to 1s or more"
                yield config.cluster, DegradedReason.NOT_REAL_TIME, f"{self._daemon} lacks real-time scheduling", hint


def _throttled_periods() -> int:
    """Return how often a CPU limit has throttled this process's cgroup (v1 or v2), or 0 if that is unknown."""
    folders: list[str] = []
    with contextlib.suppress(OSError):
        for line in Path("/proc/self/cgroup").read_text().splitlines():
            _, controllers, path = line.split(":", 2)
            if "cpu" in controllers.split(","):  # cgroup v1, in which a container sees its own cgroup as the root
                folders = [f"cpu{path}", "cpu", *folders]
            elif not controllers:  # cgroup v2
                folders.append(f".{path}")
    for folder in folders:
        with contextlib.suppress(OSError):
            lines = Path("/sys/fs/cgroup", folder, "cpu.stat").read_text().splitlines()
            counters = dict(line.split() for line in lines)
            return int(counters.get("nr_throttled", 0))
    return 0
