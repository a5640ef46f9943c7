"""The guardian of one daemon with virtual time. It does what `vyos_agent.guardian.process` does with a real kernel.

Each step takes a random time, and the guardian may die before any step.
"""

from __future__ import annotations

import typing

from vyos_agent.core.guardian_plan import Leave
from vyos_agent.core.model import NEVER_MS

if typing.TYPE_CHECKING:
    from sim.machine.host import Host

STEP_MS = (0, 2)
DOUBT_MS, REPEAT_MS, REPEATS = 2, 20, 3


class Guardian:
    """A guardian, which ends shortly after its daemon."""

    def __init__(self, host: Host, steps_left: int | None = None) -> None:
        self._host = host
        self.count = 0
        """How often it has released the addresses."""
        self.noticed = 0
        """How many of these releases the node knows."""
        self.steps_left = steps_left
        """How many steps it makes before it dies; None: it does not die by itself."""
        self._plan: tuple[Leave, list[tuple[str, int, tuple[bytes, ...]]]] | None = None
        self._run_by_ms = self._armed_ms = NEVER_MS

    @property
    def released(self) -> bool:
        """Whether it has released the addresses, and the node does not know it yet."""
        return self.count != self.noticed

    def prepare(self, leave: Leave | None) -> None:
        self._plan = None if leave is None else (leave, list(self._host.transport.out(leave.datagrams)))

    def ran(self, run_by_ms: int) -> None:
        """Note the end of a turn of the daemon."""
        self._run_by_ms = run_by_ms
        if self._plan is not None and self._armed_ms > run_by_ms:
            self._armed_ms = run_by_ms
            self._host.at_local(run_by_ms, self._look)

    def daemon_ended(self) -> None:
        self._run_by_ms = NEVER_MS
        self._step(self._release)

    def die(self) -> None:
        self.steps_left = 0

    def _look(self) -> None:
        self._armed_ms = NEVER_MS
        if self._plan is None or self._run_by_ms == NEVER_MS:
            return
        if self._host.now < self._run_by_ms:
            self.ran(self._run_by_ms)
        else:
            self._host.later(DOUBT_MS, self._doubted, outlives=True)

    def _doubted(self) -> None:
        if self._host.now >= self._run_by_ms:
            self._run_by_ms = NEVER_MS
            self._step(self._release)

    def _step(self, action: typing.Callable[[], None], wait_ms: int = 0) -> None:
        def act() -> None:
            if self.steps_left is not None:
                self.steps_left -= 1
            if self.steps_left is None or self.steps_left >= 0:
                action()

        self._host.later(wait_ms + self._host.rng.randint(*STEP_MS), act, outlives=True)

    def _release(self) -> None:
        if self._plan is not None:
            leave, datagrams = self._plan
            self.count += 1
            self._step(lambda: self._remove(leave, datagrams))

    def _remove(self, leave: Leave, datagrams: list[tuple[str, int, tuple[bytes, ...]]]) -> None:
        host = self._host
        for address in host.kernel.holds(host.now) - leave.kept:
            host.kernel.remove(address)
        host.look()
        for i in range(REPEATS):
            self._step(lambda: self._send(datagrams), i * REPEAT_MS)

    def _send(self, datagrams: list[tuple[str, int, tuple[bytes, ...]]]) -> None:
        network = self._host.world.network
        network.begin_frame(self._host.name)
        for interface, port, parts in datagrams:
            for data in parts:
                network.send(self._host.name, interface, data, port)
