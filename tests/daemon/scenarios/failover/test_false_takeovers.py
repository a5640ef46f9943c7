"""A disturbance causes no fast takeover, and a false one loses no connection. Run these tests on an idle machine.

The environment variable MINUTES (0.5) says how long each disturbance lasts. To see the figures, run pytest with -s.
"""

from __future__ import annotations

import collections
import contextlib
import itertools
import os
import random
import socket
import statistics
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

import pytest

from daemon.support.wire import Wire, listening
from testbed.lan import disturbances
from testbed.lan.gateway import CLIENT, INSIDE, OUTSIDE, SERVER, Gateway, gateway, tcp
from testbed.lan.routers import Router
from testbed.lan.waiting import wait
from testbed.programs import packages

DURATION_S = 60 * float(os.environ.get("MINUTES", "0.5"))
ENTRIES, VERDICTS, TIMEOUT_MS, CUT_MS = 200_000, 4, 100, 150
FREQUENT_COPIES = """import sys
if "vyos_agent.conntrack" in sys.orig_argv:
    from vyos_agent.conntrack import entry, schedule
    entry.PASS_S, schedule.CHECK_S = 30, 5
"""
"""Shortens the hour between complete copies. A copy that a fault causes would find the standby disarmed already."""

pytestmark = [pytest.mark.netns, pytest.mark.e2e_long, pytest.mark.alone, pytest.mark.timeout(DURATION_S + 400)]


@contextlib.contextmanager
def armed(directory: Path) -> Iterator[Gateway]:
    """Run a NAT gateway with the settings of examples/gateway.yaml, and a range of ports for each router."""
    packages.require(["conntrack"])
    with gateway(
        directory,
        interfaces=["eth0", "eth2"],
        keepaliveInterval="500ms",
        deadInterval="3s",
        fastTakeover={"timeout": TIMEOUT_MS},
        group={"connectionSync": {}},
    ) as routers:
        routers.load_firewall()
        for router, ports in zip(routers.routers, ("1024-33279", "33280-65535"), strict=True):
            rule = f"oifname eth1 meta l4proto {{ tcp, udp }} snat ip to {OUTSIDE}:{ports} fully-random"
            router.exec("nft", f"insert rule inet gateway postrouting {rule}")
        routers.start_all()
        routers.await_armed()
        yield routers


def endure(name: str, routers: Gateway, disturb: Callable[[Gateway], None]) -> float:
    """Disturb an armed pair again and again, and fail if its group moves. Return the share of the time it was armed."""
    disturbances.separate_cpus(routers)
    standby, changes, end_s = routers.routers[1], routers.lan.watcher.changes(), time.monotonic() + DURATION_S

    def repeat() -> int:
        count = 0
        while time.monotonic() < end_s and routers.lan.watcher.changes() == changes:
            routers.await_armed()
            disturb(routers)
            count += 1
        return count

    states: collections.Counter[str] = collections.Counter()
    with ThreadPoolExecutor(1) as thread:
        repeats = thread.submit(repeat)
        while not repeats.done():
            states[standby.arming()] += 1
            time.sleep(0.5)
    assert routers.lan.watcher.changes() == changes, f"{name}: the group has moved\n{standby.log[-3000:]}"
    print(f"{name}: no move in {DURATION_S:g} s, with {repeats.result()} repeats; the standby was {dict(states)}")
    return states["Armed"] / states.total()


def pull_cable(routers: Gateway, link: int) -> None:
    """Unplug the standby for longer than the dead interval. A copper port reports that only after half a second."""
    for state, pause_s in (("blocked", 0.5), ("down", 4), ("forwarding", 1)):
        routers.port(routers.routers[1], state, link)
        time.sleep(pause_s)


def drop_pings(routers: Gateway) -> None:
    time.sleep(random.random())
    disturbances.drop_pings(routers.routers[0], 2)


def test_no_move_under_disturbances(tmp_path_factory: pytest.TempPathFactory) -> None:
    """Each disturbance has its own pair. All run at the same time, so all have busy CPUs, too."""
    cases: dict[str, Callable[[Gateway], None]] = {
        "busy CPUs": lambda _: time.sleep(1),
        "loss": lambda _: time.sleep(1),
        "frozen daemon": lambda routers: disturbances.freeze(routers.routers[0].daemon),
        "dropped pings": drop_pings,
        "LAN cable": partial(pull_cable, link=0),
        "direct cable": partial(pull_cable, link=2),
    }
    with contextlib.ExitStack() as stack:
        pairs = {name: stack.enter_context(armed(tmp_path_factory.mktemp("pair"))) for name in cases}
        disturbances.lose_frames(pairs["loss"])
        with disturbances.busy_cpus(), ThreadPoolExecutor(len(cases)) as threads:
            shares = dict(zip(cases, threads.map(endure, cases, pairs.values(), cases.values()), strict=True))
    assert min(shares[name] for name in ("busy CPUs", "loss", "frozen daemon")) > 0.8, "these must not disarm it"


def await_refresh(routers: Gateway, ports: tuple[int, int]) -> None:
    """Wait until a complete copy extends the timeout of an idle UDP flow on the standby."""

    def expiry_s() -> float:
        lookup = f"conntrack -G -p udp -s {CLIENT} -d {SERVER} --sport {ports[0]} --dport {ports[1]}"
        time.sleep(1)
        return time.monotonic() + int(routers.routers[1].exec(*lookup.split()).split()[2])

    before_s = expiry_s()
    wait(lambda: expiry_s() > before_s + 5, "a complete copy", 120)


def test_no_move_during_complete_copies(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """It runs alone: all namespaces share one hash table, so a listing would also pause the owners of other pairs."""
    (tmp_path / "sitecustomize.py").write_text(FREQUENT_COPIES)
    monkeypatch.setenv("PYTHONPATH", str(tmp_path))
    with armed(tmp_path) as routers:
        for router in routers.routers:
            router.exec("sysctl", "-qw", f"net.netfilter.nf_conntrack_udp_timeout={DURATION_S + 400:.0f}")
        for first in range(0, ENTRIES, 1_000):
            sock = tcp(routers, routers.client, kind=socket.SOCK_DGRAM)
            for number in range(first, first + 1_000):
                sock.sendto(b"", (SERVER, port := 1_024 + number % 50_000))
            time.sleep(0.05)
        wait(lambda: int(routers.routers[1].exec("conntrack", "-C")) >= ENTRIES, "the copies", 60)
        endure("complete copies", routers, partial(await_refresh, ports=(sock.getsockname()[1], port)))


def interrupt(routers: Gateway, router: Router) -> tuple[float, float] | None:
    """Cut all links of a router for CUT_MS, and wait for one owner.

    Return the seconds with two holders, and those from the first heartbeat after the cut until only one was left.
    Return None if the cut ended before a verdict.
    """
    spans = routers.lan.watcher.spans
    before = len(spans[INSIDE])
    with listening(routers.routers[0].place, "eth2") as one, listening(routers.routers[1].place, "eth2") as other:
        time.sleep(random.uniform(0.5, 1))
        disturbances.cut(routers, router, CUT_MS)
        time.sleep(1)
        routers.settle()
        frames = sorted([*received(one, routers.routers[0]), *received(other, routers.routers[1])])
    disturbances.reconnect(routers)
    if len(spans[INSIDE]) == before:
        return None
    both_s = sum(
        end - begin for (begin, names), (end, _) in itertools.pairwise(spans[INSIDE][before:]) if len(names) > 1
    )
    settled_s = max(spans[address][-1][0] for address in (INSIDE, OUTSIDE))
    # The cut is the last long gap that began before the takeover. The frames may have had an earlier one.
    gaps = [(begin, end) for (begin, _), (end, _) in itertools.pairwise(frames) if end - begin > TIMEOUT_MS / 1000]
    healed_s = max(end for begin, end in gaps if begin < spans[INSIDE][before][0])
    return both_s, settled_s - next(at_s for at_s, frame in frames if at_s >= healed_s and is_heartbeat(frame))


def received(wire: Wire, router: Router) -> list[tuple[float, bytes]]:
    """Return the frames that a router has not sent itself, with their times by `time.monotonic`."""
    mac, offset_s = router.exec("cat", "/sys/class/net/eth2/address").strip(), time.time() - time.monotonic()
    return [(at_s - offset_s, frame) for at_s, frame in wire.frames() if frame[6:12].hex(":") != mac]


def is_heartbeat(frame: bytes) -> bool:
    return frame[:3] == b"\x01\x00\x5e" and frame[23] == socket.IPPROTO_UDP


def test_wrong_verdicts_lose_no_connection(tmp_path: Path) -> None:
    """The cut is at the owner and at the standby in turn, while the client opens 200 connections a second."""
    times_s: list[tuple[float, float]] = []
    with armed(tmp_path) as routers:
        connections = routers.connect(200)
        for cuts in itertools.count(1):
            assert cuts <= 2 * VERDICTS, "most cuts cause no verdict"
            routers.await_armed()
            owner, standby = sorted(routers.routers, key=lambda router: router.state() != "Owner")
            connections.open(400, per_second=200)
            result = interrupt(routers, (owner, standby)[len(times_s) % 2])
            survival = connections.check()
            assert not survival.lost_s, f"after {cuts} cuts, {survival}"
            if result is None:
                continue
            times_s.append(result)
            assert (standby.false_takeovers(), owner.arming()) == (1, "BackingOff")
            if len(times_s) == VERDICTS:
                break
            for router in (owner, standby):  # a new daemon is armed at once
                routers.await_copies()
                router.end()
                routers.start(router)
                routers.settle()
    print(f"{VERDICTS} wrong verdicts in {cuts} cuts: all {survival.opened:,} connections survived")
    both_s, settling_s = zip(*times_s, strict=True)
    for name, values in (("two holders", both_s), ("from the first frame to one owner", settling_s)):
        print(f"{name}: median {1000 * statistics.median(values):.0f} ms, at most {1000 * max(values):.0f} ms")
    assert max(settling_s) < 0.2
