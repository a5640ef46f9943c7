"""Measures the costs of an owner and a standby at rest. The switch counts the frames, because a capture would use CPU
time.
"""

from __future__ import annotations

import os
import time
from collections.abc import Iterator
from typing import Any

from benchmarks.failover import cost
from benchmarks.failover.lan import NODES, VIP_RANGE, Lan
from benchmarks.failover.session import Session, Unsteady
from testbed import netns

MEASURE_S = 12.0
CALM_S = 3.0
"""Time until the announcements after the start are over (ours: 5 times 200 ms; keepalived repeats them after 5 s)."""
FILL_S = 60.0
POLL_S = 0.2


def measure(session: Session, lan: Lan, seconds: float = MEASURE_S) -> Iterator[dict[str, Any]]:
    """Return a row for the owner and one for the standby. Raises Unsteady."""
    session.steady()
    _fill(session, lan)
    time.sleep(CALM_S)
    pids = {node: session.pids(node) for node in NODES}
    load = os.getloadavg()[0]
    at_s = time.monotonic()
    before = {node: (cost.cpu_ns(pids[node]), *lan.sent(node)) for node in NODES}
    time.sleep(seconds)
    took_s = time.monotonic() - at_s
    after = {node: (cost.cpu_ns(pids[node]), *lan.sent(node)) for node in NODES}
    for node in NODES:
        yield {
            "system": session.system.name,
            "setting": session.system.setting.name,
            "groups": len(session.system.addresses),
            "clusters": len(session.system.addresses) if session.system.separate else 1,
            "role": "owner" if node == NODES[0] else "standby",
            "processes": len(pids[node]),
            "memory_kib": cost.memory_kib(pids[node]),
            "cpu_ms_per_s": round(cost.used_ns(before[node][0], after[node][0]) / 1e6 / took_s, 3),
            "bytes_per_s": round((after[node][1] - before[node][1]) / took_s, 1),
            "frames_per_s": round((after[node][2] - before[node][2]) / took_s, 2),
            "seconds": round(took_s, 1),
            "load": round(load, 2),
            "date": time.strftime("%Y-%m-%dT%H:%M:%S"),
        }


def _fill(session: Session, lan: Lan) -> None:
    """Wait until the owner has all addresses. Systems that use scripts need some time for it."""
    wanted, end = len(session.system.addresses), time.monotonic() + FILL_S
    while (found := _held(lan)) != wanted:
        if time.monotonic() > end:
            raise Unsteady(f"{session.system.name}: the owner holds {found} of {wanted} addresses")
        time.sleep(POLL_S)


def _held(lan: Lan) -> int:
    shown = netns.ip("-o", "addr", "show", "dev", "eth0", "to", VIP_RANGE, netns=lan.places[NODES[0]])
    return len(shown.splitlines())
