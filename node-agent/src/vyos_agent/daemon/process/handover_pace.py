"""Limits how many clusters of one daemon are in a handover at once.

In a handover, a cluster sends 20 frames a second, and has about a second to add its addresses. With a hundred at once,
the frames leave no processor time for the addresses, and every handover fails. So a stop or a command reaches the
clusters one after the other, as fast as their handovers end. A move that a cluster decides itself, such as a failback,
waits in its core while this pace `holds_back`. A handover ends only when the old owner has removed its addresses:
otherwise, the removals pile up, and both routers answer for these addresses.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Coroutine, Iterable, Iterator
from typing import Any

from vyos_agent.core.ownership.handover import MovePhase
from vyos_agent.daemon.process import background
from vyos_agent.daemon.process.clock import now

CONCURRENT_MAX = 4
"""These keep a slow processor busy. With more, each takes longer and sends more frames, so that all end later."""
PREPARING_SHARE = 0.25
"""What a handover counts while it waits for a hook: it still sends frames, and many hooks may end at once."""
COUNTED_MS = 2_000
"""A handover that takes longer waits for a peer or a host service rather than the processor, and holds no other up."""
LEAVING_S = 15
"""After this time, the remaining clusters of a stop or a shutdown hurry, because a pod is killed after 30 s."""
HURRIED_MS = 40
"""How long each of them still waits for handovers that wait for a hook, a host service or a reply. It does not pass
those that count as MOVING: more would starve the target's workers, and even addresses that it has taken expire."""
POLL_S = 0.005


class HandoverPace:
    """The clusters of a daemon that are in a handover."""

    def __init__(self) -> None:
        self._moving_since_ms: dict[str, int] = {}
        self._phases: dict[str, MovePhase] = {}
        """The clusters that are in a handover."""
        self._deadlines_ms: list[int] = []
        self._waiting: dict[Callable[[], None], None] = {}
        """The arguments of `call_when_room`, in their order."""

    def record(self, cluster: str, phase: MovePhase) -> None:
        """Record whether a cluster is in a handover, and in which phase."""
        if phase >= MovePhase.BEFORE_GO:
            self._moving_since_ms.setdefault(cluster, now())
        else:
            self._moving_since_ms.pop(cluster, None)
        if phase is MovePhase.NONE:
            self._phases.pop(cluster, None)
        else:
            self._phases[cluster] = phase

    @contextlib.contextmanager
    def deadline(self) -> Iterator[None]:
        """Until the block ends, let the clusters hurry from LEAVING_S on."""
        deadline_ms = now() + int(1000 * LEAVING_S)
        self._deadlines_ms.append(deadline_ms)
        try:
            yield
        finally:
            self._deadlines_ms.remove(deadline_ms)

    async def run_each(self, steps: Iterable[Callable[[], Coroutine[Any, Any, None]]]) -> None:
        """Begin each step, which may begin a handover, when there is room. Wait until all have ended."""
        async with asyncio.TaskGroup() as tasks:
            for step in steps:
                await self.await_room()
                tasks.create_task(step())
                await asyncio.sleep(0)  # lets it begin its handover

    async def await_room(self) -> None:
        """Wait until another cluster may begin a handover."""
        hurried_ms = now() + HURRIED_MS
        # It polls, because no event marks the time at which a handover stops counting.
        while self._count(is_hurried=now() >= hurried_ms and self._is_overdue()) >= CONCURRENT_MAX:  # noqa: ASYNC110
            await asyncio.sleep(POLL_S)

    def holds_back(self, cluster: str) -> bool:
        """Return whether a cluster must not begin a handover now. One that is in a handover may move further groups."""
        return cluster not in self._phases and self._count() >= CONCURRENT_MAX and not self._is_overdue()

    def call_when_room(self, step: Callable[[], None]) -> None:
        """Call a function, which may begin a handover, once there is room."""
        if not self._waiting:
            background.start("pace of the handovers", self._call_waiting)
        self._waiting[step] = None

    async def _call_waiting(self) -> None:
        while self._waiting:
            await self.await_room()
            step = next(iter(self._waiting))
            step()
            del self._waiting[step]

    def _is_overdue(self) -> bool:
        return any(now() >= deadline_ms for deadline_ms in self._deadlines_ms)

    def _count(self, *, is_hurried: bool = False) -> float:
        oldest_ms = now() - COUNTED_MS
        counted = [self._phases[cluster] for cluster, since_ms in self._moving_since_ms.items() if since_ms > oldest_ms]
        if is_hurried:
            return counted.count(MovePhase.MOVING)
        return len(counted) + PREPARING_SHARE * list(self._phases.values()).count(MovePhase.PREPARING)
