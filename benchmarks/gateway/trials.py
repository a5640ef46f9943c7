"""The measurements of the gateway benchmark. Each builds its own network, and returns one row."""

from __future__ import annotations

import contextlib
import os
import random
import signal
import socket
import statistics
import tempfile
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

from benchmarks import cost
from benchmarks.failover.words import Fault
from benchmarks.false_takeovers import Takeovers
from benchmarks.gateway.systems import SYSTEMS, WITH_VIRTUAL_MAC, System
from benchmarks.recording import Row
from testbed import netns
from testbed.instruments.sockets import CLIENT_PRIORITY, be_prompt
from testbed.lan import campus
from testbed.lan.delay_line import Delay
from testbed.lan.gateway import OUTSIDE, SERVER, Traffic, gateway
from testbed.lan.routers import Router, port_name
from testbed.lan.waiting import wait
from testbed.shell import TestbedError
from vyos_agent.core.wire import MAGIC
from vyos_agent.daemon.lan.listener import ETH_P_ALL
from vyos_cluster.lab import wiring
from vyos_cluster.lab.traffic import TICK_S

CONTROL = Fault.NONE.value
HEARTBEAT_S = 10
CONNECTIONS = 15_000
FLOWS, FLOWS_PER_S, FLOWS_PER_SOCKET = 200_000, 20_000, 10
ROUND_TRIP_MS = 20
VRRP = 112
DATAGRAM_MS = 1
"""The time between two datagrams while an outage is measured."""
REST_S = 2
"""The time that each system gets to copy the last connections."""


def silent_power_off(system: System, router: Router) -> None:
    """The switch keeps its entries, as it does for a router behind another switch, or in a virtual machine."""
    routers = system.routers
    chains = (
        f"chain {port} {{ type filter hook ingress device {port} priority 0; policy drop; }};"
        for port in routers.ports(router)
    )
    netns.run(*routers.lan.inside("nft", f"table netdev off {{ {' '.join(chains)} }}"))
    # Otherwise it would release the group, and hold the lock of the kernel that it shares with the other router.
    router.send_all(signal.SIGSTOP)


def _power_off(system: System) -> None:
    owner = system.routers.routers[0]
    # `power_off` stops only our daemon before it unplugs the router. All systems must fall silent equally early.
    wiring.send_signal(system.heartbeat_processes(owner), signal.SIGSTOP)
    system.routers.power_off(owner)


FAULTS: dict[str, Callable[[System], None]] = {
    "power-off": _power_off,
    "kill-child": lambda system: system.kill(system.routers.routers[0], "kill-child"),
    "kill-parent": lambda system: system.kill(system.routers.routers[0], "kill-parent"),
    "kill": lambda system: system.kill(system.routers.routers[0], "kill"),
    "switchover": lambda system: system.move_to(system.routers.routers[1]),
    CONTROL: lambda _: None,
}
VIRTUAL_MAC_FAULTS = {"silent power-off": lambda system: silent_power_off(system, system.routers.routers[0])} | {
    name: FAULTS[name] for name in ("power-off", "switchover", CONTROL)
}
"""After a power-off that the switch notices, it floods the frames, and keepalived's backup forwards them at once."""


@contextlib.contextmanager
def running(name: str, *, lans: int = 0, **spec: Any) -> Iterator[System]:
    """Run a system on a new network with so many more `lans`. `spec` replaces fields of our spec, also for others.

    Raises FalseTakeover at the end, after a takeover that `system.takeovers` did not expect.
    """
    # keepalived rejects scripts below a directory that others can write
    with (
        tempfile.TemporaryDirectory(prefix="vcb-", dir="/run") as directory,
        gateway(Path(directory), **{"keepaliveInterval": 100, "deadInterval": 300, **spec}) as routers,
    ):
        system = (SYSTEMS | WITH_VIRTUAL_MAC)[name](routers)
        routers.load_firewall()
        if lans:
            campus.add_lans(routers, lans)
        routers.lan.watcher.sees_all_programs = True
        try:
            system.start()
            with Takeovers(routers.lan.watcher, [OUTSIDE]) as system.takeovers:
                yield system
        finally:
            for router in routers.routers:
                routers.power_off(router)


def _expect(system: System, fault: str) -> None:
    if fault != CONTROL:
        system.takeovers.expect(system.routers.routers[1].name)


@contextlib.contextmanager
def _prompt_hosts(system: System) -> Iterator[None]:
    """Run the TCP client and server above the daemons. Not during a check, whose load would delay the heartbeats."""
    pids = system.routers.client.pids() + system.routers.server.pids()
    for pid in pids:
        be_prompt(CLIENT_PRIORITY, pid)
    yield
    for pid in pids:
        os.sched_setscheduler(pid, os.SCHED_OTHER, os.sched_param(0))


def survival(name: str, fault: str) -> Row:
    """Count the connections that survive a fault, and measure the median stall of the busy ones."""
    with running(name) as system:
        opened = system.routers.connect(0)
        opened.open(CONNECTIONS)
        if (before := opened.check()).survived != CONNECTIONS:
            raise TestbedError(f"before the fault, only {before}")
        with _prompt_hosts(system):
            time.sleep(REST_S)
            _expect(system, fault)
            FAULTS[fault](system)
            time.sleep(1)  # the takeover must be over before the connections are asked
        result = opened.check()
        files = system.files()
    # Each gap between two replies includes the client's own pause between two messages.
    stall_ms = round(1000 * (statistics.median(result.stalls_s) - TICK_S)) if result.stalls_s else None
    return {
        "trial": "survival",
        "system": name,
        "fault": fault,
        "opened": before.survived,
        "survived": result.survived,
        "stall_ms": stall_ms,
        "files": files,
    }


def probe_closely(traffic: Traffic) -> None:
    """Send a datagram every DATAGRAM_MS from now on, even while the daemons are busy with a takeover."""
    assert traffic.native_id is not None
    be_prompt(CLIENT_PRIORITY, traffic.native_id)
    traffic.probe_s = DATAGRAM_MS / 1000


def outage(name: str, fault: str) -> Row:
    """Send a datagram through the routers each millisecond, and count those that a fault loses or duplicates."""
    with running(name) as system:
        traffic = system.routers.traffic
        probe_closely(traffic)
        time.sleep(1)  # the first announcements must be over
        netns.within(system.routers.lan.place, lambda: await_heartbeat("r1"))
        begun_s, traffic.duplicates = time.monotonic(), 0
        _expect(system, fault)
        VIRTUAL_MAC_FAULTS[fault](system)
        time.sleep(1.5)  # the takeover, and the time for the last answers
        row = {"outage_ms": round(1000 * traffic.outage_s(begun_s)), "duplicates": traffic.duplicates}
        return {"trial": "outage", "system": name, "fault": fault, **row, "files": system.files()}


def is_heartbeat(frame: bytes) -> bool:
    """Return whether an Ethernet frame is our multicast heartbeat, or a VRRP advertisement."""
    is_ours = frame[23] == socket.IPPROTO_UDP and MAGIC in frame[:64]
    return frame[:3] == b"\x01\x00\x5e" and (is_ours or frame[23] == VRRP)


def await_heartbeat(router: str) -> None:
    """Wait for a router's next heartbeat. A fault at a random moment would hide differences below 30 ms."""
    with socket.socket(socket.AF_PACKET, socket.SOCK_RAW, 0) as sock:
        sock.settimeout(1)
        sock.bind((port_name(router, 0), ETH_P_ALL))
        end_s = time.monotonic() + HEARTBEAT_S
        while time.monotonic() < end_s:
            frame, (_, _, direction, _, _) = sock.recvfrom(64)
            if is_heartbeat(frame) and direction != socket.PACKET_OUTGOING:
                return
    raise TestbedError(f"{router} has sent no heartbeat for {HEARTBEAT_S} s: its daemon may have died")


def opening(name: str, fault: str, *, distant: bool = False) -> Row:
    """Open 1,000 connections a second during a fault, and count those that are lost."""
    with running(name) as system:
        if distant:
            system.routers.delay_server(Delay(ROUND_TRIP_MS / 1000))
        opened = system.routers.connect(50)
        opened.open(3_000, per_second=1_000)
        time.sleep(1.5 + random.uniform(0, 0.1))  # the client opens them in bursts
        _expect(system, fault)
        if fault != CONTROL:
            # `power_off` stops the daemon before it unplugs the router, which would forward without copying.
            system.routers.port(system.routers.routers[0], "down")
        FAULTS[fault](system)
        result = opened.check()
    return {"trial": "distant" if distant else "opening", "system": name, "fault": fault, "lost": len(result.lost_s)}


def copying(name: str) -> Row:
    """Measure the processes that copy connections: while UDP flows are opened, and then while these are idle.

    A list in the row has the values of the owner and of the standby. The idle time includes the share of a complete
    copy, which is measured separately.
    """
    with running(name) as system:
        both = system.routers.routers
        for router in both:
            router.exec("sysctl", "-qw", "net.netfilter.nf_conntrack_udp_timeout=900")
        copiers = [system.copier(router) for router in both]
        before = cost.cpu_ns(copiers)
        netns.within(system.routers.client.place, _send)
        time.sleep(REST_S)
        cpu_us = cost.used_ns(before, cost.cpu_ns(copiers)) / FLOWS / 1e3
        idle = {pid: cost.cpu_ns([pid]) for pid in copiers}
        time.sleep(system.idle_s)
        idle_ms = [cost.used_ns(idle[pid], cost.cpu_ns([pid])) / 1e6 for pid in copiers]
        copy_ms = _complete_copy_ms(system, copiers) if system.copy_period_s else [0, 0]
        shares = [ms / (system.copy_period_s or 1) for ms in copy_ms]
        return {
            "trial": "cost",
            "system": name,
            "cpu_us": round(cpu_us, 1),
            "idle_ms_per_s": [round(ms / system.idle_s + share, 2) for ms, share in zip(idle_ms, shares, strict=True)],
            "copy_ms": copy_ms,
            "mib": [*map(_peak_mib, copiers)],
            "entries": [int(router.exec("conntrack", "-C")) for router in both],
        }


def _complete_copy_ms(system: System, copiers: list[int]) -> list[int]:
    """Return the CPU time of each process for a complete copy and its sweep. Deleting a copy causes them."""

    def is_quiet() -> bool:
        earlier = cost.cpu_ns(copiers)
        time.sleep(1)
        return cost.used_ns(earlier, cost.cpu_ns(copiers)) < 50e6

    before = {pid: cost.cpu_ns([pid]) for pid in copiers}
    system.routers.routers[1].exec("conntrack", "-D", "-p", "udp", "--dport", "7")
    wait(is_quiet, "the end of the copy", 120)
    system.routers.await_copies()
    return [round(cost.used_ns(before[pid], cost.cpu_ns([pid])) / 1e6) for pid in copiers]


def _send() -> None:
    begun_s = time.monotonic()
    for first in range(0, FLOWS, FLOWS_PER_SOCKET):
        with socket.socket(type=socket.SOCK_DGRAM) as sock:
            for number in range(first, first + FLOWS_PER_SOCKET):
                sock.sendto(b"", (SERVER, 1_024 + number % 50_000))
                if number % 100 == 0:
                    time.sleep(max(0.0, begun_s + number / FLOWS_PER_S - time.monotonic()))


def _peak_mib(pid: int) -> int:
    return round(int(Path(f"/proc/{pid}/status").read_text().partition("VmHWM:")[2].split()[0]) / 1024)
