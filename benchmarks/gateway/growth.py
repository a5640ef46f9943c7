"""How the outage and the CPU time of a move grow with the number of dual-stack LANs in one group."""

from __future__ import annotations

import contextlib
import time
from collections.abc import Iterator, Sequence
from functools import partial

from benchmarks import cost
from benchmarks.gateway import capture, trials
from benchmarks.gateway.systems import SYSTEMS, System
from benchmarks.recording import Row
from testbed.instruments.pinger import Pinger
from testbed.instruments.sockets import CLIENT_PRIORITY
from testbed.lan import campus
from testbed.lan.waiting import wait

LANS = (1, 10, 100)
KEEPALIVE_MS, DEAD_MS = 500, 3_000
"""The intervals of examples/gateway.yaml."""
SETTLE_S = cost.OTHERS_START_S
"""The pause before a move or a power-off. keepalived's second burst of announcements must not count for these."""
MOVE_S = 2
"""For how long the CPU time of a move is measured."""
LAST_LAN_PING_MS = 0.5
"""The time between two pings in a takeover. Pinging all LANs so often would take the CPUs from the routers."""
REST_S = 60
"""For how long the CPU time at rest is measured: one period of our refresh of the announcements."""
START_S = cost.OUR_START_S + 30
"""Repeated announcements are limited to 10 packets a second, so those of 100 LANs end later."""


def jobs(n: int, systems: Sequence[str]) -> list[partial[Row]]:
    """Return n trials of each size. An empty sequence selects all systems."""
    return [partial(growth, name, lans) for lans in LANS for name in SYSTEMS if not systems or name in systems] * n


def rest_jobs(n: int, systems: Sequence[str]) -> list[partial[Iterator[Row]]]:
    """Return the job for n measurements at rest. An empty sequence selects all systems."""
    names = [name for name in SYSTEMS if not systems or name in systems]
    return [partial(growth_at_rest, names=names, n=n)] if names else []


def _running(name: str, lans: int) -> contextlib.AbstractContextManager[System]:
    return trials.running(name, lans=lans, keepaliveInterval=KEEPALIVE_MS, deadInterval=DEAD_MS)


def _daemons(system: System) -> list[int]:
    return [pid for router in system.routers.routers for pid in system.heartbeat_processes(router)]


def growth_at_rest(names: Sequence[str], n: int) -> Iterator[Row]:
    """Measure the CPU time of both heartbeat daemons. All systems and sizes run side by side, to wait only once."""
    with contextlib.ExitStack() as stack:
        daemons = {}
        for lans in LANS:
            for name in names:
                system = stack.enter_context(_running(name, lans))
                system.routers.traffic.stop()
                daemons[name, lans] = _daemons(system)
        time.sleep(START_S)
        for _ in range(n):
            before = {case: cost.cpu_ns(pids) for case, pids in daemons.items()}
            time.sleep(REST_S)
            for (name, lans), pids in daemons.items():
                ms_per_s = cost.used_ns(before[name, lans], cost.cpu_ns(pids)) / 1e6 / REST_S
                yield {"trial": "growth at rest", "system": name, "lans": lans, "rest_ms_per_s": round(ms_per_s, 2)}


def growth(name: str, lans: int) -> Row:
    """Measure a gateway in a planned move and in a power-off. The CPU time is that of both heartbeat daemons."""
    with _running(name, lans) as system:
        first, second = system.routers.routers
        time.sleep(SETTLE_S - MOVE_S)  # the control fills the rest
        daemons = _daemons(system)
        pinger = campus.pinger(system.routers, lans)
        wait(lambda: not pinger.unreachable(), "replies in all LANs")
        begun_s = time.monotonic()
        time.sleep(MOVE_S)  # the control: as long as the move below is observed, but without a fault
        control_s = pinger.outage_s(begun_s)

        system.takeovers.expect(second.name)
        before, begun_s = cost.cpu_ns(daemons), time.monotonic()
        system.begin_move(second)
        wait(lambda: system.holds(second), "the new owner")  # keepalived preempts only after a dead interval
        time.sleep(MOVE_S)
        move_cpu_ms = cost.used_ns(before, cost.cpu_ns(daemons)) / 1e6
        wait(lambda: system.holds(second) and not system.holds(first) and not pinger.unreachable(), "the move")
        move_s = pinger.outage_s(begun_s)
        round_s = pinger.longest_round_s(begun_s)
        pinger.close()  # it is too coarse for the takeover, and would compete with it for the CPUs

        takeover_ms = _takeover_ms(system, lans)
        pinger = campus.pinger(system.routers, lans)
        wait(lambda: not pinger.unreachable(), "the takeover")
        return {
            "trial": "growth",
            "system": name,
            "lans": lans,
            "move_cpu_ms": round(move_cpu_ms),
            "move_outage_ms": round(1000 * move_s),
            "control_outage_ms": round(1000 * control_s),
            "ping_interval_ms": round(1000 * round_s),
            "over_dead_ms": round(takeover_ms - system.dead_ms(), 1),
        }


def _takeover_ms(system: System, lans: int) -> float:
    """Power the second router off, and return the time from its last heartbeat until the last LAN replies."""
    routers = system.routers
    owner = routers.routers[1]
    shared = campus.addresses(lans)
    last_lan = shared[-2:]  # both systems add and announce the addresses in their order
    received = capture.Capture(routers)
    time.sleep(SETTLE_S - MOVE_S)  # the move ended MOVE_S ago
    routers.lan.watcher.stop()  # its thread would delay the pings
    trials.silent_power_off(system, owner)
    silenced_ns = time.time_ns()
    with contextlib.closing(Pinger(routers.client.place, last_lan, LAST_LAN_PING_MS / 1000, CLIENT_PRIORITY)):
        time.sleep(DEAD_MS / 1000 + MOVE_S)
    old_ip = routers.own_address(owner).partition("/")[0]
    return capture.takeover_ms(received.frames(), old_ip, silenced_ns, shared=shared, pinged=last_lan)
