"""`make soak`: runs our daemon at rest for half an hour, then with other systems for 10 minutes on busy CPUs.

At rest, the memory must not grow. Under load, no standby may take over, because no owner died. build/soak.json has a
row for each pair of daemons and phase.
"""

from __future__ import annotations

import contextlib
import os
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

from benchmarks.failover import cost
from benchmarks.failover.environment import cage, machine
from benchmarks.failover.environment.lan import NODES, PREFIX, Lan, lan
from benchmarks.failover.environment.probe import Prober
from benchmarks.failover.results import pages, table
from benchmarks.failover.results.store import BUILD, write
from benchmarks.failover.session import Session, session
from benchmarks.failover.systems import SYSTEMS
from testbed.shell import progress

OURS = "vyoscluster"
REST_MINUTES, LOAD_MINUTES = 30, 10
REST_PAIRS = ((OURS, "A", 10), (OURS, "B", 10))
LOAD_SETTING = "B"
LOAD_SYSTEMS = (OURS, "keepalived-v3", "heartbeat")
SAMPLE_S = 10.0
TELL_S = 120.0
BUSY = "while True: pass"
"""Keeps one CPU busy. One process for each CPU runs this, with normal priority."""


class Pair:
    """Two daemons in their own network, and their samples."""

    def __init__(self, wires: Lan, session: Session) -> None:
        self.wires, self.session = wires, session
        self.samples: list[tuple[float, dict[str, int], dict[str, dict[str, int]]]] = []

    def sample(self) -> None:
        """Measure memory and CPU time now."""
        pids = {node: self.session.pids(node) for node in NODES}
        memory = {node: cost.memory_kib(pids[node]) for node in NODES}
        self.samples.append((time.monotonic(), memory, {node: cost.cpu_ns(pids[node]) for node in NODES}))

    def rows(self, phase: str, load: float) -> Iterator[dict[str, Any]]:
        """Return a row for each daemon."""
        first_s, _, before = self.samples[0]
        last_s, _, after = self.samples[-1]
        tenth = max(1, len(self.samples) // 10)
        for node in NODES:
            used = [memory[node] for _, memory, _ in self.samples]
            yield {
                "system": self.session.system.name,
                "setting": self.session.system.setting.name,
                "groups": len(self.session.system.addresses),
                "phase": phase,
                "role": "owner" if node == NODES[0] else "standby",
                "seconds": round(last_s - first_s),
                "every_s": SAMPLE_S,
                "memory_first_kib": round(statistics.median(used[:tenth])),
                "memory_last_kib": round(statistics.median(used[-tenth:])),
                "cpu_ms_per_s": round(cost.used_ns(before[node], after[node]) / 1e6 / (last_s - first_s), 3),
                "takeovers": sum(c.holds for c in self.wires.watcher.changes),
                "memory_kib": used,
                "load": round(load, 2),
                "date": time.strftime("%Y-%m-%dT%H:%M:%S"),
            }


def run(rest_minutes: int | None, load_minutes: int | None, systems: Sequence[str]) -> None:
    """Run both phases, and write build/soak.json after each."""
    loaded = [name for name in systems or LOAD_SYSTEMS if LOAD_SETTING in SYSTEMS[name].settings]
    resting = [pair for pair in REST_PAIRS if not systems or pair[0] in systems]
    facts = machine.prepare(sorted({OURS, *loaded})) | {"run": "make soak"}
    BUILD.mkdir(exist_ok=True)
    found: list[dict[str, Any]] = []
    for phase, pairs, minutes in (
        ("rest", resting, rest_minutes or REST_MINUTES),
        ("load", [(name, LOAD_SETTING, 1) for name in loaded], load_minutes or LOAD_MINUTES),
    ):
        if not pairs:
            continue
        what = ", ".join(f"{name} {setting} {groups} groups" for name, setting, groups in pairs)
        progress(f"{phase}, {minutes} minutes: {what}")
        try:
            for row in _phase(phase, pairs, minutes * 60):
                found.append(row | facts)
        finally:
            write(BUILD / "soak.json", found)
            print(table.markdown(table.SOAK_HEAD, table.soak_lines(found)))
    whole = not (rest_minutes or load_minutes or systems)
    for path in pages.draw_soak(found, pages.DOCS if whole else pages.PARTIAL):
        progress(f"wrote {path}")
    progress("build/soak.json")


def _phase(phase: str, pairs: Sequence[tuple[str, str, int]], seconds: float) -> Iterator[dict[str, Any]]:
    """Return the rows of all pairs, even if the phase is interrupted."""
    with contextlib.ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix=f"{PREFIX}-")))
        found = []
        for number, (name, setting, groups) in enumerate(pairs):
            wires = stack.enter_context(lan(f"s{number}"))
            prober = stack.enter_context(contextlib.closing(Prober(wires.places["c"])))
            place = directory / str(number)
            running = stack.enter_context(session(wires, prober, place, name, setting, groups=groups))
            running.steady()
            found.append(Pair(wires, running))
        time.sleep(SAMPLE_S)
        for pair in found:
            pair.wires.watcher.changes.clear()
        if phase == "load":
            for _ in range(os.cpu_count() or 1):
                stack.enter_context(_busy())
        try:
            _watch(found, seconds)
        finally:
            load = os.getloadavg()[0]
            for pair in found:
                if len(pair.samples) > 1:
                    yield from pair.rows(phase, load)


def _watch(pairs: Sequence[Pair], seconds: float) -> None:
    begin_s = told_s = time.monotonic()
    while True:
        for pair in pairs:
            pair.sample()
        now_s = time.monotonic()
        if now_s - begin_s >= seconds:
            return
        if now_s - told_s >= TELL_S:
            told_s = now_s
            changes = sum(len(pair.wires.watcher.changes) for pair in pairs)
            progress(f"{(now_s - begin_s) / 60:.0f} min: the addresses changed {changes} times")
        time.sleep(min(SAMPLE_S, max(0.1, begin_s + seconds - now_s)))


@contextlib.contextmanager
def _busy() -> Iterator[None]:
    process = subprocess.Popen([sys.executable, "-c", BUSY], start_new_session=True, preexec_fn=cage.die_with_parent)
    try:
        yield
    finally:
        process.kill()
        process.wait()
