"""Measures one large cluster, with real daemons or in the simulator: its costs at rest, then a power-off of r1."""

from __future__ import annotations

import contextlib
import os
import socket
import statistics
import tempfile
import time
from collections.abc import Sequence
from pathlib import Path

from benchmarks.failover import cost
from benchmarks.failover.environment.cage import Cage
from benchmarks.failover.environment.lan import ROUTERS, SHARED_ADDRESSES, Lan, lan, mac
from benchmarks.failover.environment.storm import ETH_P_IP
from benchmarks.failover.idle_cost import CALM_S, HEADERS_BYTES
from benchmarks.failover.plan import Large
from benchmarks.failover.results.rows import Row
from benchmarks.failover.systems.ours import VyosCluster
from benchmarks.failover.words import SETTINGS
from sim.build import config, group
from sim.machine.host import Host
from sim.memo import shared_decoding
from sim.world import World
from testbed.instruments.sockets import socket_in
from testbed.shell import TestbedError, progress, wait
from vyos_api.node_config import Address

SETTING = SETTINGS["default"]
"""64 daemons receive 4,032 frames per keepalive interval, and share the CPUs of one machine."""
OWNER = ROUTERS[0]
SECONDARIES = 8
"""For each group. This is the smallest number with which 8 groups name 64 members."""
MEASURE_S, START_S, SETTLE_S = 15, 150, 40
LOSS = 0.05
READ_MS = 10
ETHERNET_BYTES = 14


def measure(job: Large, directory: Path) -> Row:
    """Return the row of a cluster. After a failure, it lacks the remaining values."""
    row: Row = {"members": job.members, "groups": job.groups, "setting": SETTING.name}
    row["network"] = f"simulated, {LOSS:.0%} loss" if job.simulated else "real"
    try:
        if job.simulated:
            with shared_decoding():
                _simulate(job, row)
        else:
            _run(job, Path(tempfile.mkdtemp(dir=directory)), row)
        progress(f"{job}: done")
    except (TestbedError, TimeoutError) as error:
        progress(f"{job}: failed: {error}")
    return row | {"load": round(os.getloadavg()[0], 2), "date": time.strftime("%Y-%m-%dT%H:%M:%S")}


def secondaries(job: Large, number: int) -> list[str]:
    """Return the secondaries of a group. The groups spread evenly over all members."""
    others = ROUTERS[1 : job.members]
    first = number * len(others) // job.groups
    return [*others[first:], *others[:first]][:SECONDARIES]


def _by_role(field: str, values: Sequence[float]) -> Row:
    return {f"owner_{field}": round(values[0], 2), f"standby_{field}": round(statistics.median(values[1:]), 2)}


# -- real daemons


class _Cluster(VyosCluster):
    def __init__(self, job: Large, directory: Path) -> None:
        super().__init__(SETTING, directory, groups=job.groups)
        self._job = job

    def secondaries(self, group: int) -> list[str]:
        return secondaries(self._job, group)


def _run(job: Large, directory: Path, row: Row) -> None:
    system, nodes = _Cluster(job, directory), ROUTERS[: job.members]
    with lan("large", job.members) as wires, contextlib.ExitStack() as stack:
        cages = []
        for node in nodes:
            cages.append(Cage(wires.places[node], node, system.setup(node), system.command(node), system.log(node)))
            stack.callback(cages[-1].end)
        for cage in cages:
            stack.callback(cage.kill)  # all at once, so that none reacts to the end of another
        wanted = {(OWNER, address) for address in system.addresses}

        def steady() -> bool:
            return set(wires.watcher.added_ns) == wanted and all(map(system.ready, nodes))

        wait(steady, START_S, f"{OWNER} to own all groups, and all members to hear each other", every_s=1)
        time.sleep(CALM_S)  # until the announcements of the start are over
        pids = [cage.pids() for cage in cages]
        before = [(time.monotonic(), cost.cpu_ns(p), wires.sent(node)[0]) for node, p in zip(nodes, pids, strict=True)]
        cpu_ms_per_s, sent_bytes = [], 0
        for node, own, (at_s, cpu_ns, old_bytes) in zip(nodes, pids, before, strict=True):
            time.sleep(max(0, at_s + MEASURE_S - time.monotonic()))  # each member is measured for equally long
            cpu_ms_per_s.append(cost.used_ns(cpu_ns, cost.cpu_ns(own)) / 1e6 / (time.monotonic() - at_s))
            sent_bytes += wires.sent(node)[0] - old_bytes
        row["bytes_per_s"] = round(sent_bytes / MEASURE_S)
        row |= _by_role("cpu_ms_per_s", cpu_ms_per_s)
        row |= _by_role("memory_mib", [cost.memory_kib(own) / 1024 for own in pids])
        row["settled_ms"] = _power_off(wires, cages[0], system.addresses)


def _power_off(wires: Lan, owner: Cage, addresses: Sequence[str]) -> int:
    """Power off the owner after its next frame. Return the milliseconds until each address has one holder."""
    with socket_in(wires.places["c"], socket.AF_PACKET, socket.SOCK_DGRAM, socket.htons(ETH_P_IP)) as capture:
        capture.settimeout(SETTLE_S)
        wait(lambda: capture.recvfrom(1)[1][-1].hex(":") == mac(OWNER), SETTLE_S, "a frame of the owner", every_s=0)
        off_ns = time.time_ns()
        wires.plug(OWNER, up=False)
        owner.kill()

    def settled() -> bool:
        held = sorted(address for node, address in list(wires.watcher.added_ns) if node != OWNER)
        return held == sorted(addresses) and time.time_ns() - wires.watcher.changed_ns > CALM_S * 1e9

    wait(settled, SETTLE_S, "each address to have one holder")
    return round((wires.watcher.changed_ns - off_ns) / 1e6)


# -- the simulator


class _BusyHost(Host):
    """A host that reads its frames together, after READ_MS. A decision after each frame would take too long."""

    _due_ms = 0

    def readable(self) -> None:
        if self._due_ms <= self.world.now:
            self._due_ms = self.world.now + READ_MS
            self.at_local(self.now + READ_MS, super().readable)


def _simulate(job: Large, row: Row) -> None:
    addresses = [Address(ip, 23, "eth0") for ip in SHARED_ADDRESSES[: job.groups]]
    groups = [
        group(f"g{n}", [OWNER, *secondaries(job, n)], address=address, auto_failback=True)
        for n, address in enumerate(addresses)
    ]
    configs = [
        config(node, groups, keepalive_ms=SETTING.keepalive_ms, dead_ms=SETTING.dead_ms, init_dead_ms=SETTING.dead_ms)
        for node in ROUTERS[: job.members]
    ]
    world = World(configs, check=False)
    world.hosts = {c.me: _BusyHost(world, c, world.seed) for c in configs}
    world.start(spread_ms=0)
    world.run(SETTING.keepalive_ms)
    world.loss, world.tape = LOSS, []
    world.run(MEASURE_S * 1000)
    if any(world.holders(address) != {OWNER} for address in addresses):
        raise TestbedError(f"{OWNER} is not the only owner of all groups")
    row["bytes_per_s"] = round(sum(ETHERNET_BYTES + HEADERS_BYTES + len(data) for *_, data in world.tape) / MEASURE_S)
    last_ms = max(frame.at_ms for frame in world.network.tape if frame.source == OWNER)
    world.hosts[OWNER].power_off()
    for _ in range(SETTLE_S):
        world.run(1000)
        changed_ms = max(world.history.spans[address][-1][0] for address in addresses)
        if all(len(world.holders(address)) == 1 for address in addresses) and world.now - changed_ms > CALM_S * 1000:
            row["settled_ms"] = changed_ms - last_ms
            break
    row["both_ms"] = max(world.overlap_ms(0, address) for address in addresses)
