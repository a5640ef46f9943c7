"""How the outage and the CPU time of a move grow with the number of dual-stack LANs in one group."""

from __future__ import annotations

import time
from collections.abc import Sequence
from functools import partial

from benchmarks import cost
from benchmarks.gateway import trials
from benchmarks.gateway.systems import SYSTEMS
from benchmarks.results import Row
from testbed import netns
from testbed.lan import campus
from testbed.lan.waiting import wait

LANS = (1, 10, 100)
KEEPALIVE_MS, DEAD_MS = 500, 3_000
"""The intervals of examples/gateway.yaml."""
SETTLE_S, REST_S, MOVE_S = 5, 10, 2
"""The time until the start is over, and for how long the CPU time at rest and that of a move are measured."""


def jobs(n: int, systems: Sequence[str]) -> list[partial[Row]]:
    """Return n trials of each size. An empty sequence selects all systems."""
    return [partial(growth, name, lans) for lans in LANS for name in SYSTEMS if not systems or name in systems] * n


def growth(name: str, lans: int) -> Row:
    """Measure a gateway at rest, in a planned move, and in a power-off. CPU times are of both heartbeat daemons."""
    with trials.running(name, lans=lans, keepaliveInterval=KEEPALIVE_MS, deadInterval=DEAD_MS) as system:
        first, second = system.routers.routers
        time.sleep(SETTLE_S)
        daemons = [*system.heartbeat_processes(first), *system.heartbeat_processes(second)]
        before = cost.cpu_ns(daemons)
        time.sleep(REST_S)
        rest_ms_per_s = cost.used_ns(before, cost.cpu_ns(daemons)) / 1e6 / REST_S
        pinger = campus.pinger(system.routers, lans)
        wait(lambda: not pinger.unreachable(), "replies in all LANs")

        before, begun_s = cost.cpu_ns(daemons), time.monotonic()
        system.begin_move(second)
        wait(lambda: system.holds(second), "the new owner")  # keepalived preempts only after a dead interval
        time.sleep(MOVE_S)
        move_cpu_ms = cost.used_ns(before, cost.cpu_ns(daemons)) / 1e6
        wait(lambda: system.holds(second) and not system.holds(first) and not pinger.unreachable(), "the move")
        move_s = pinger.outage_s(begun_s)

        time.sleep(SETTLE_S)
        netns.within(system.routers.lan.place, partial(trials.await_heartbeat, second.name))
        begun_s = time.monotonic()
        trials.silent_power_off(system, second)
        time.sleep(DEAD_MS / 1000 + MOVE_S)
        wait(lambda: not pinger.unreachable(), "the takeover")
        return {
            "trial": "growth",
            "system": name,
            "lans": lans,
            "rest_ms_per_s": round(rest_ms_per_s, 2),
            "move_cpu_ms": round(move_cpu_ms),
            "move_outage_ms": round(1000 * move_s),
            "over_dead_ms": round(1000 * (pinger.last_loss_s() - begun_s) - DEAD_MS),
        }
