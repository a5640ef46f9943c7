"""Measures the costs of an owner and a standby at rest. The switch counts the frames, because a capture would use CPU
time.
"""

from __future__ import annotations

import os
import time
from collections.abc import Iterator

from benchmarks import cost
from benchmarks.failover.lan import NODES, Lan
from benchmarks.failover.session import Session
from benchmarks.recording import Row
from testbed.shell import wait

MEASURE_S = 10.0
FILL_S = 60.0
"""How long the owner may take to add all addresses. heartbeat runs a script for each."""


def await_rest(session: Session, lan: Lan) -> None:
    """Start the pair, and wait until the work of the start is over. Raises Unsteady or TestbedError."""
    system = session.system
    session.steady()
    wait(lambda: lan.watcher.addresses[NODES[0]] == set(system.addresses), FILL_S, "the owner to have all addresses")
    time.sleep(system.start_s)


def measure(session: Session, lan: Lan, seconds: float = MEASURE_S) -> Iterator[Row]:
    """Return a row for the owner and one for the standby of a running pair."""
    system = session.system
    pids = {node: session.pids(node) for node in NODES}
    load = os.getloadavg()[0]
    at_s = time.monotonic()
    before = {node: (cost.cpu_ns(pids[node]), *lan.sent(node)) for node in NODES}
    time.sleep(seconds)  # the measured interval
    took_s = time.monotonic() - at_s
    after = {node: (cost.cpu_ns(pids[node]), *lan.sent(node)) for node in NODES}
    for node in NODES:
        yield {
            "system": system.name,
            "setting": system.setting.name,
            "groups": len(system.addresses),
            "role": "owner" if node == NODES[0] else "standby",
            "processes": len(pids[node]),
            "memory_kib": cost.memory_kib(pids[node]),
            "cpu_ms_per_s": round(cost.used_ns(before[node][0], after[node][0]) / 1e6 / took_s, 3),
            "bytes_per_s": round((after[node][1] - before[node][1]) / took_s, 1),
            "frames_per_s": round((after[node][2] - before[node][2]) / took_s, 2),
            "load": round(load, 2),
        }
