"""Measures the costs of an owner and a standby at rest. The switch counts the frames, because a capture would use CPU
time.
"""

from __future__ import annotations

import contextlib
import os
import socket
import time
from collections.abc import Iterator
from typing import Any

from benchmarks.failover import cost
from benchmarks.failover.environment.lan import NODES, SO_RCVBUFFORCE, Lan
from benchmarks.failover.environment.storm import ETH_P_IP
from benchmarks.failover.session import Session, Unsteady
from testbed.instruments import sockets
from vyos_agent.core import wire

MEASURE_S, MEASURE_KEEPALIVES = 12.0, 12
"""A measurement takes the longer of these two."""
LAG_WINDOW_S = 60
"""The reported loop lag covers this time, so it includes the start after a shorter measurement."""
HEADERS_BYTES = 28
"""IPv4 and UDP."""
CALM_S = 3.0
"""Time until the announcements after the start are over (ours: 5 times 200 ms; keepalived repeats them after 5 s)."""
FILL_S = 60.0
POLL_S = 0.2


def measure(session: Session, lan: Lan, seconds: float | None = None) -> Iterator[dict[str, Any]]:
    """Return a row for the owner and one for the standby. Raises Unsteady."""
    system = session.system
    seconds = seconds or max(MEASURE_S, MEASURE_KEEPALIVES * system.setting.keepalive_ms / 1000)
    owned_ms = _start(session, lan)
    start_lag_ms = {node: system.loop_lag_ms(node) for node in NODES}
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
            "system": system.name,
            "setting": system.setting.name,
            "groups": len(system.addresses),
            "clusters": len(system.addresses) if system.separate else 1,
            "role": "owner" if node == NODES[0] else "standby",
            "processes": len(pids[node]),
            "memory_kib": cost.memory_kib(pids[node]),
            "cpu_ms_per_s": round(cost.used_ns(before[node][0], after[node][0]) / 1e6 / took_s, 3),
            "bytes_per_s": round((after[node][1] - before[node][1]) / took_s, 1),
            "frames_per_s": round((after[node][2] - before[node][2]) / took_s, 2),
            "owned_ms": owned_ms if node == NODES[0] else None,
            "start_lag_ms": start_lag_ms[node],
            "loop_lag_ms": system.loop_lag_ms(node) if seconds >= LAG_WINDOW_S else None,
            "seconds": round(took_s, 1),
            "load": round(load, 2),
            "date": time.strftime("%Y-%m-%dT%H:%M:%S"),
        }


def _start(session: Session, lan: Lan) -> float | None:
    """Start the pair. Return the milliseconds from the moment when both routers have sent a frame in every cluster
    until the owner has all addresses, or None if the frames are not ours.
    """
    first_ns: dict[tuple[bytes, bytes], int] = {}
    with sockets.socket_in(lan.places["c"], socket.AF_PACKET, socket.SOCK_DGRAM, socket.htons(ETH_P_IP)) as capture:
        capture.setsockopt(socket.SOL_SOCKET, SO_RCVBUFFORCE, 1 << 26)  # frames are read only after the start
        sockets.stamp_packets(capture)
        session.steady()
        _fill(session, lan)
        with contextlib.suppress(BlockingIOError):
            while True:
                packet, control, _, (*_, sender) = capture.recvmsg(128, 64, socket.MSG_DONTWAIT)
                if (frame := packet[HEADERS_BYTES:]).startswith(wire.MAGIC):
                    first_ns.setdefault((sender, frame[wire.CLUSTER_ID]), sockets.arrival_ns(control))
    return round((max(lan.watcher.added_ns.values()) - max(first_ns.values())) / 1e6, 1) if first_ns else None


def _fill(session: Session, lan: Lan) -> None:
    """Wait until the owner has all addresses. Systems that use scripts need some time for it."""
    wanted, end = len(session.system.addresses), time.monotonic() + FILL_S
    while (found := sum(node == NODES[0] for node, _ in list(lan.watcher.added_ns))) != wanted:
        if time.monotonic() > end:
            raise Unsteady(f"{session.system.name}: the owner holds {found} of {wanted} addresses")
        time.sleep(POLL_S)
