"""Runs the trials of one system and setting in one network: wait for a steady state, cause a fault, observe, repair.

Faults come at random times relative to the heartbeats. The result is a `Course`, from which timeline.py computes the
values. r1 is the owner and gets the fault. After its daemon died, the failback that repairs the pair is itself a trial,
until there are enough trials of failbacks.
"""

from __future__ import annotations

import contextlib
import os
import random
import signal
import time
from collections import Counter
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, assert_never

from benchmarks import signals
from benchmarks.failover import timeline
from benchmarks.failover.cage import Cage
from benchmarks.failover.lan import NODES, Lan
from benchmarks.failover.probe import Prober
from benchmarks.failover.systems import SYSTEMS
from benchmarks.failover.systems.base import System
from benchmarks.failover.timeline import Course
from benchmarks.failover.words import DEADLY, FREEZES, HEALED, KILLS, SETTINGS, Fault
from vyos_cluster.lab import wiring

OLD, NEW = NODES
Trial = dict[str, Any]
"""A trial as a line of build/bench-trials.jsonl."""

STEADY_MIN_MS = 1_000
BEFORE_MIN_MS = 400
"""Minimum time of probing before a fault, which also measures the precision of the probe."""
AFTER_MS = 500
"""Time of probing after the address has moved."""
SIGNALED_MS = 2_000
"""For how long after the dead interval a kill, a freeze or the control is watched."""
SETTLE_MAX_S = 45
FRESH_NS = 100_000_000
POLL_S = 0.004
READY_S, ASK_S = 5.0, 0.1
TRIES = 3


class Unsteady(Exception):
    """The pair did not reach the state that a trial needs."""


class Session:
    """A system that runs on both routers, and its trials."""

    def __init__(self, lan: Lan, prober: Prober, system: System) -> None:
        self.system = system
        self._lan, self._prober = lan, prober
        self._cages: dict[str, Cage] = {}

    def trials(self, wanted: Counter[Fault]) -> Iterator[Trial]:
        """Run this number of trials for each fault. Raises Unsteady."""
        left = Counter({fault: n for fault, n in wanted.items() if n > 0})
        while left:
            fault = self._next(left)
            left -= Counter({fault: 1})
            yield self._trial(fault)

    def start(self, node: str) -> None:
        """Start a router's daemon."""
        s = self.system
        self._cages[node] = Cage(self._lan.places[node], node, s.setup(node), s.command(node), s.log(node))

    def end(self, node: str) -> None:
        """Kill a router's daemon, remove its addresses, and restore its links."""
        cage = self._cages.pop(node, None)
        if cage is not None:
            cage.end()
        self._lan.sweep(node)
        self._lan.isolate(node, cut=False)
        self._lan.plug(node, up=True)

    def close(self) -> None:
        """End both daemons."""
        for node in NODES:
            self.end(node)

    def pids(self, node: str) -> list[int]:
        """Return the processes of a router's daemon."""
        return self._cages[node].pids() if node in self._cages else []

    def steady(self, more_ms: int = 0) -> None:
        """Wait until r1 is the owner and r2 the standby, both without errors, for some time. Raises Unsteady."""
        hold_ms = max(STEADY_MIN_MS, 3 * self.system.setting.keepalive_ms) + self.system.rest_ms + more_ms
        limit_s = (self.system.boot_ms + hold_ms) / 1000
        for _ in range(TRIES):
            if all(self.pids(node) for node in NODES) and self._comes_to_rest(limit_s, hold_ms):
                return
            for node in NODES:
                self.end(node)
            for node in NODES:
                self.start(node)
            if self._comes_to_rest(limit_s, hold_ms):
                return
        tails = "\n".join(f"--- {node}: {_tail(self.system.log(node))}" for node in NODES)
        raise Unsteady(f"{self.system.name} {self.system.setting.name}: r1 did not become the only owner\n{tails}")

    # -- one trial

    def _next(self, left: Counter[Fault]) -> Fault:
        """Return the next fault. Failbacks come first if the pair is ready for one, and last if it must be prepared."""
        if left[Fault.FAILBACK] and (set(self._cages) == {NEW} or len(left) == 1):
            return Fault.FAILBACK
        rest = [fault for fault in left if fault is not Fault.FAILBACK]
        deadly = [fault for fault in rest if fault in DEADLY] if left[Fault.FAILBACK] else []
        return (deadly or rest)[0]

    def _trial(self, fault: Fault) -> Trial:
        lan, system, watcher = self._lan, self.system, self._lan.watcher
        if fault is Fault.FAILBACK:
            self._ready_for_failback()
        else:
            self.steady(system.rest_partition_ms if fault is Fault.PARTITION else 0)
        old, new = (NEW, OLD) if fault is Fault.FAILBACK else (OLD, NEW)
        watcher.changes.clear()
        load = os.getloadavg()[0]
        lan.forget()
        self._prober.begin()
        try:
            self._sleep_ms(max(BEFORE_MIN_MS, 1.2 * system.setting.keepalive_ms) + self._phase_ms())
            held = frozenset(watcher.owners())
            pids = self._victims(fault) if fault in KILLS + FREEZES else []
            fault_ns = time.time_ns()
            self._hurt(fault, pids)
            ok = self._watch(fault, new)
            heal_ns = None
            if fault in HEALED:
                self._sleep_ms(self._phase_ms())
                heal_ns = time.time_ns()
                self._heal(fault, pids)
                ok = self._settled() and ok
        finally:
            seen = self._prober.finish()
        course = Course(fault, system.dead_ms, fault_ns, heal_ns, old, new, held, tuple(watcher.changes), seen)
        trial: Trial = {
            "system": system.name,
            "setting": system.setting.name,
            "fault": fault.value,
            "links": system.links,
            "files": system.files(OLD),
            "ok": ok,
            "valid": held == {old},
            "load": round(load, 2),
            "at": time.strftime("%Y-%m-%dT%H:%M:%S"),
            **timeline.measure(course),
            "dead_ms": round(system.dead_ms, 1),
            "changes": [[c.node, c.holds, round((c.at_ns - fault_ns) / 1e6, 1)] for c in watcher.changes[:20]],
        }
        self._mend(fault)
        return trial

    def _victims(self, fault: Fault) -> list[int]:
        parent = self.system.main(self._cages[OLD])
        return signals.victims(fault, parent, [pid for pid in self.pids(OLD) if pid != parent])

    def _hurt(self, fault: Fault, pids: list[int]) -> None:
        cage, lan = self._cages.get(OLD), self._lan
        if fault is Fault.FAILBACK:
            self.start(OLD)
            return
        assert cage is not None
        match fault:
            case Fault.POWER_OFF:
                cage.kill()
                lan.plug(OLD, up=False)
            case Fault.LINK_CUT:
                lan.plug(OLD, up=False, links=("eth0",))
            case Fault.KILL | Fault.KILL_CHILD | Fault.KILL_PARENT:
                signals.kill(pids)
            case Fault.FREEZE | Fault.FREEZE_CHILD | Fault.FREEZE_PARENT:
                wiring.send_signal(pids, signal.SIGSTOP)
            case Fault.STOP:
                self.system.stop(cage)
            case Fault.SWITCHOVER:
                self.system.switch(cage)
            case Fault.PARTITION:
                lan.isolate(OLD, cut=True)
            case Fault.NONE:
                pass
            case _:
                assert_never(fault)

    def _watch(self, fault: Fault, new: str) -> bool:
        """Wait until the client has been served again for some time. Return False if this takes too long."""
        dead_ms = self.system.dead_ms
        limit_s = (4 * dead_ms + 12_000 + (self.system.boot_ms if fault is Fault.FAILBACK else 0)) / 1000

        def moved() -> bool:
            at_ns, who = self._prober.last()
            return self._lan.watcher.holds[new] and who == new and time.time_ns() - at_ns < FRESH_NS

        def served() -> bool:
            at_ns, _ = self._prober.last()
            return time.time_ns() - at_ns < FRESH_NS

        if fault in (*KILLS, *FREEZES, Fault.NONE):
            # Either router may serve: the owner's kernel still replies, and a parent may restart its child.
            self._sleep_ms(dead_ms + SIGNALED_MS)
            return served() or self._wait(served, limit_s, AFTER_MS)
        if fault is Fault.SWITCHOVER:
            ok = self._wait(moved, limit_s, 0)  # a failback may soon undo a planned move
            self._sleep_ms(AFTER_MS)
            return ok
        return self._wait(moved, limit_s, AFTER_MS)

    def _heal(self, fault: Fault, pids: list[int]) -> None:
        match fault:
            case Fault.FREEZE | Fault.FREEZE_CHILD | Fault.FREEZE_PARENT:
                wiring.send_signal(pids[::-1], signal.SIGCONT)
            case Fault.LINK_CUT:
                self._lan.plug(OLD, up=True)
            case _:
                self._lan.isolate(OLD, cut=False)

    def _settled(self) -> bool:
        """Return True if one owner serves the client for longer than any pending timer."""
        calm_ms = max(self.system.calm_ms, 2 * self.system.dead_ms)

        def one() -> bool:
            at_ns, who = self._prober.last()
            return self._lan.watcher.owners() == {who} and time.time_ns() - at_ns < 2 * FRESH_NS

        return self._wait(one, SETTLE_MAX_S + calm_ms / 1000, calm_ms)

    def _mend(self, fault: Fault) -> None:
        """Undo the fault, unless the pair recovers by itself."""
        if fault in DEADLY:
            self.end(OLD)
        elif fault is Fault.SWITCHOVER:
            self.system.switch_back(self._cages[OLD])

    def _ready_for_failback(self) -> None:
        if set(self._cages) != {NEW}:
            self.steady()
            self.end(OLD)
        hold_ms = max(STEADY_MIN_MS, 2 * self.system.setting.keepalive_ms) + self.system.rest_ms
        limit_s = (4 * self.system.dead_ms + self.system.boot_ms + hold_ms) / 1000
        if not self._wait(lambda: self._lan.watcher.owners() == {NEW}, limit_s, hold_ms):
            raise Unsteady(f"{self.system.name} {self.system.setting.name}: r2 did not take over from a dead owner")

    # -- waiting

    def _comes_to_rest(self, limit_s: float, hold_ms: float) -> bool:
        """Return True if the pair becomes steady. Query the daemons only rarely, because this uses their CPU time."""
        if not self._wait(self._is_steady, limit_s, hold_ms):
            return False
        end = time.monotonic() + READY_S
        while not all(self.system.ready(node) for node in NODES):
            if time.monotonic() > end:
                return False
            time.sleep(ASK_S)
        return self._is_steady()

    def _is_steady(self) -> bool:
        return self._lan.watcher.owners() == {OLD}

    def _phase_ms(self) -> float:
        return random.uniform(0, max(self.system.setting.keepalive_ms, 100))

    def _sleep_ms(self, ms: float) -> None:
        time.sleep(ms / 1000)

    def _wait(self, condition: Callable[[], bool], timeout_s: float, hold_ms: float) -> bool:
        """Return True if the condition becomes true, and stays true for `hold_ms`, within the timeout."""
        end, since = time.monotonic() + timeout_s + hold_ms / 1000, None
        while (now := time.monotonic()) < end:
            if not condition():
                since = None
            elif since is None:
                since = now
            if since is not None and (now - since) * 1000 >= hold_ms:
                return True
            time.sleep(POLL_S)
        return False


@contextlib.contextmanager
def session(
    lan: Lan, prober: Prober, directory: Path, name: str, setting: str, *, links: int = 1, groups: int = 1
) -> Iterator[Session]:
    """Run a session during a `with` block."""
    pair = Session(lan, prober, SYSTEMS[name](SETTINGS[setting], directory, links=links, groups=groups))
    try:
        yield pair
    finally:
        pair.close()


def _tail(path: Path) -> str:
    with contextlib.suppress(OSError):
        return "\n".join(path.read_text(errors="replace").splitlines()[-8:])
    return ""
