"""Compares `fastTakeover` with keepalived at the same heartbeats, and at heartbeats that give it the same outage."""

from __future__ import annotations

import contextlib
import dataclasses
import os
import random
import time
from collections.abc import Iterator, Sequence
from functools import partial

from benchmarks import cost
from benchmarks.gateway import trials
from benchmarks.gateway.systems import System
from benchmarks.recording import Row
from testbed.lan import disturbances
from testbed.lan.gateway import ANSWER_S, Gateway
from testbed.lan.waiting import wait
from testbed.shell import TestbedError

REST_N, REST_S, DISTURBED_S = 3, 10, 30
BUSY, LOSS, FROZEN = DISTURBANCES = "busy CPUs", f"{disturbances.LOSS_PERCENT} % loss", "daemon frozen"
TIMEOUTS_MS = (100, 20)
ROUTERS = OWNER, STANDBY = "r1", "r2"
CONTROL_S = 2
"""For how long the outage without a fault is measured."""


@dataclasses.dataclass(frozen=True, slots=True)
class Pair:
    """The settings of two routers."""

    system: str
    keepalive_ms: int
    dead_ms: int
    timeout_ms: int | None
    """Our timeout, or the one whose outage keepalived is to match."""

    def __str__(self) -> str:
        timeout = f", timeout {self.timeout_ms}ms" * (self.system == "vyoscluster")
        return f"{self.system}, {self.keepalive_ms}ms/{self.dead_ms}ms{timeout}"

    def row(self, trial: str, **values: object) -> Row:
        return {"trial": trial, **dataclasses.asdict(self), **values}

    def running(self) -> contextlib.AbstractContextManager[System]:
        return trials.running(
            "vyoscluster" if self.system == "vyoscluster" else "keepalived-best",
            interfaces=["eth0", "eth2"],
            keepaliveInterval=self.keepalive_ms,
            deadInterval=self.dead_ms,
            fastTakeover={"timeout": self.timeout_ms},
        )


PAIRS = (
    *(Pair("vyoscluster", 500, 3_000, timeout_ms) for timeout_ms in TIMEOUTS_MS),
    Pair("keepalived-best", 500, 3_000, None),
    Pair("keepalived-fast", 50, 150, 100),
    Pair("keepalived-fast", 10, 40, 20),
)
SYSTEMS = tuple(dict.fromkeys(pair.system for pair in PAIRS))


def jobs(n: int, systems: Sequence[str], faults: Sequence[str]) -> list[partial[Iterator[Row]]]:
    """Return the jobs for n power-offs of each pair. No `systems` selects all; any `faults` omit the disturbances."""
    pairs = [pair for pair in PAIRS if not systems or pair.system in systems]
    return [
        *(partial(at_rest, pair, n=min(n, REST_N)) for pair in pairs),
        *[partial(power_off, pair) for pair in pairs] * n,
        *(partial(survival, pair) for pair in pairs),
        *(partial(false_takeovers, name, pairs=pairs) for name in DISTURBANCES if not faults),
    ]


def at_rest(pair: Pair, n: int) -> Iterator[Row]:
    """Measure the CPU time n times, and the outage without a fault."""
    with pair.running() as system:
        traffic = system.routers.traffic
        system.await_standby()
        traffic.probe_s = 0.25  # a daemon wakes up more cheaply on a CPU that traffic keeps awake
        time.sleep(system.start_s)
        yield pair.row("rest with network", cpu_ms_per_s=_cpu_ms_per_s(system))
        with _network_on_another_cpu(system.routers):
            yield from (pair.row("rest", cpu_ms_per_s=_cpu_ms_per_s(system)) for _ in range(n))
        trials.probe_closely(traffic)
        begun_s = time.monotonic()
        time.sleep(CONTROL_S)
        yield pair.row("control", outage_ms=round(1000 * traffic.outage_s(begun_s)))


def power_off(pair: Pair) -> Iterator[Row]:
    """Measure the outage of a silent power-off."""
    with pair.running() as system:
        trials.probe_closely(system.routers.traffic)
        yield pair.row("outage", outage_ms=round(1000 * _power_off(system, pair)))


def survival(pair: Pair) -> Iterator[Row]:
    """Count the connections that survive a silent power-off."""
    with pair.running() as system:
        opened = system.routers.connect(trials.CONNECTIONS)
        time.sleep(trials.REST_S)  # the last connections must be copied
        _power_off(system, pair)
        yield pair.row("survival", survived=opened.check().survived, files=system.files())


@contextlib.contextmanager
def _network_on_another_cpu(routers: Gateway) -> Iterator[None]:
    """Keep the work of the switches and of the other router's kernel out of the sender's CPU time, as hardware does."""
    cpus = os.sched_getaffinity(0)
    disturbances.receive_on(routers.lan.place, max(cpus))
    for router in routers.routers:
        disturbances.run_on(router, {min(cpus)})
    yield
    disturbances.receive_on(routers.lan.place, None)
    for router in routers.routers:
        disturbances.run_on(router, cpus)


def _cpu_ms_per_s(system: System) -> list[float]:
    """Return the CPU time of the owner's heartbeat daemon, and of the standby's."""
    daemons = [system.heartbeat_processes(router) for router in system.routers.routers]
    before = [cost.cpu_ns(pids) for pids in daemons]
    time.sleep(REST_S)
    return [round(ns / 1e6 / REST_S, 2) for ns in map(cost.used_ns, before, map(cost.cpu_ns, daemons))]


def _power_off(system: System, pair: Pair) -> float:
    """Silence the owner at a random time between two heartbeats. Return the client's outage in seconds."""
    routers = system.routers
    system.await_standby()
    time.sleep(ANSWER_S + random.uniform(0, pair.keepalive_ms / 1000))
    system.takeovers.expect(STANDBY)
    begun_s = time.monotonic()
    disturbances.cut(routers, routers.lan[OWNER])
    time.sleep(0.2)  # until then, `passes` may refer to datagrams from before the cut
    wait(routers.traffic.passes, "the takeover")
    time.sleep(ANSWER_S)
    if not (outage_s := routers.traffic.outage_s(begun_s)):
        raise TestbedError(f"the traffic did not pass through {OWNER}")
    return outage_s


def false_takeovers(disturbance: str, pairs: Sequence[Pair]) -> Iterator[Row]:
    """Disturb all pairs at the same time, and count their takeovers."""
    with contextlib.ExitStack() as stack:
        systems = []
        for pair in pairs:
            systems.append(stack.enter_context(pair.running()))
            systems[-1].takeovers.expect(*ROUTERS)  # the start of the next pair is a disturbance, too
        for system in systems:
            if not system.holds(system.routers.routers[0]):
                system.move_to(system.routers.routers[0])
            system.await_standby()
        for system in systems:
            system.takeovers.expect(*ROUTERS)
            disturbances.separate_cpus(system.routers)
            if disturbance == LOSS:
                disturbances.lose_frames(system.routers)
        owners = [pid for system in systems for pid in system.heartbeat_processes(system.routers.routers[0])]
        with disturbances.busy_cpus() if disturbance == BUSY else contextlib.nullcontext():
            for _ in range(DISTURBED_S):
                if disturbance == FROZEN:
                    disturbances.freeze(*owners)
                else:
                    time.sleep(1)
        for pair, system in zip(pairs, systems, strict=True):
            counts = system.takeovers.expect(*ROUTERS)
            yield pair.row("disturbed", disturbance=disturbance, false_takeovers=counts[STANDBY])
