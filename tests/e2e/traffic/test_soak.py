"""`make soak`: examples/gateway.yaml for two hours, with traffic, and with pods and Services that come and go.

The first quarter has faults of the matrix, with its judge (testbed/matrix/README.md). The rest is longer than the hour
between two complete copies of the conntrack table. At the end, the owner loses power.
"""

from __future__ import annotations

import collections
import contextlib
import functools
import itertools
import os
import re
import socket
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import NamedTuple

import pytest

from e2e.example_gateway import alarms, example, running
from e2e.services import pod
from e2e.watch import Holders
from testbed import gateway, layout
from testbed.gateway import INSIDE, NAME, ROUTERS, SERVER
from testbed.machines import cgroups
from testbed.matrix import faults, site, trial
from testbed.matrix.faults import PAIR, Fault
from testbed.matrix.hosts import Client
from testbed.matrix.judge import Outcome
from testbed.matrix.systems import Recommended
from testbed.product import Product
from testbed.shell import progress
from vyos_cluster.lab import wiring

pytestmark = pytest.mark.soak

DURATION_S = int(os.environ.get("MINUTES", "120")) * 60
EXTRA_S = 1_200
"""For the setup and the last power-off, and for the faults of a short run, which need more than its first quarter."""
FAULTS = faults.parse("r1:off+r1.lan:silent+r1:frozen+r1.wan:no-tx+r2.lan:no-rx+r1:no-forward")
BUSY, IDLE = 5, 100
SAMPLE_S, POD_S = 5, 20
GROWTH_MAX_KIB = 2_048
"""Two arenas of Python's allocator. In 90 minutes, this is 100 bytes for each received heartbeat."""
GROWTH_MAX_DESCRIPTORS = 2
"""A pool of connections to the API server varies by this much."""
PROGRAMS = ("vyos-cluster-heartbeat", "vyos-cluster-kube-sync", "vyos-cluster-operator", "vyos_agent.conntrack")
PROGRAM = re.compile(rf"({'|'.join(PROGRAMS)})\0")


class Usage(NamedTuple):
    memory_kib: int
    """Anonymous memory, because the kernel may drop the pages of files at any time."""
    descriptors: int


class KubernetesSite:
    """The testbed as a `trial.Site`."""

    members: tuple[str, ...] = PAIR
    limit_s, has_status = Recommended.limit_s, True
    now_s, wait = staticmethod(time.monotonic), staticmethod(time.sleep)

    def __init__(self, product: Product, stack: contextlib.ExitStack) -> None:
        self._product, self._testbed, self._stack = product, product.testbed, stack
        self.clients = [stack.enter_context(contextlib.closing(Client(layout.netns("client"), SERVER, new_flows=True)))]
        self._listener = stack.enter_context(self._testbed.socket("provider", socket.AF_INET, socket.SOCK_STREAM))
        self._listener.bind((SERVER, 0))
        self._listener.listen()
        self._repairs = contextlib.ExitStack()
        self._nodes: dict[str, str] = {}

    def judge(self, fault: Fault) -> Outcome:
        """Cause and repair a fault, in which r1 is the present owner."""
        owner = self._testbed.wait_holder(INSIDE)
        (standby,) = set(ROUTERS) - {owner}
        self._nodes = {"r1": owner, "r2": standby}
        return trial.run(self, (fault,))

    @contextlib.contextmanager
    def connection(self) -> Iterator[Callable[[], bool]]:
        """Open a TCP connection. The result uses it, and returns whether it works."""
        with self._testbed.socket("client", socket.AF_INET, socket.SOCK_STREAM) as near:
            near.connect(self._listener.getsockname())
            with self._listener.accept()[0] as far:
                yield functools.partial(site.works, (near, far))

    def connect(self, count: int = site.CONNECTIONS) -> list[Callable[[], bool]]:
        return [self._stack.enter_context(self.connection()) for _ in range(count)]

    def holders(self) -> set[str]:
        return {router for router, node in self._nodes.items() if node in self._testbed.holders(INSIDE)}

    def reports(self) -> set[str]:
        return {f"{alarm['type']}={alarm['status']}:{alarm['reason']}" for alarm in alarms(self._product)}

    def transitions(self) -> set[tuple[str, str]]:
        """Return each condition's type, and when it last changed."""
        return {(entry["type"], entry["lastTransitionTime"]) for entry in self._product.status(NAME)["conditions"]}

    def cause(self, fault: Fault) -> None:
        router, _, link = fault.part.partition(".")
        node, inject = self._nodes[router], self._testbed.fault
        if fault.kind == "off":
            inject.power_off(node)
            self._repairs.callback(self._boot, node)
        elif fault.kind == "frozen":
            inject.hang(node)
            self._repairs.callback(inject.unhang, node)
        elif fault.kind == "no-forward":
            for interface in layout.INTERFACES:  # the CNI plugin would turn ip_forward on again for the next pod
                sysctl = layout.netns(node), f"ipv4/conf/{interface}/forwarding"
                wiring.set_sysctl(*sysctl, 0)
                self._repairs.callback(wiring.set_sysctl, *sysctl, 1)
        else:
            port = f"{node}.{'eth0' if link == 'lan' else 'eth1'}"
            site.drop(layout.LAN_NETNS, site.dropped_at(port, fault.kind))
            self._repairs.callback(site.drop, layout.LAN_NETNS, [])

    def repair(self) -> None:
        self._repairs.close()

    def _boot(self, node: str) -> None:
        self._testbed.fault.power_on(node)
        gateway.prepare(node)


@contextlib.contextmanager
def churning(product: Product) -> Iterator[None]:
    """Replace a pod and its Service every POD_S, on the routers in turn."""
    testbed, over = product.testbed, threading.Event()

    def churn() -> collections.Counter[str]:
        phases: collections.Counter[str] = collections.Counter()
        routers = itertools.cycle(ROUTERS)
        while not over.is_set():
            product.apply(pod("churn", next(routers)))
            testbed.kubectl("expose", "--namespace=default", "pod/churn", "--port=80", "--type=NodePort")
            over.wait(POD_S)
            phases[testbed.read("/api/v1/namespaces/default/pods/churn")["status"]["phase"]] += 1
            testbed.kubectl("delete", "--namespace=default", "pod/churn", "service/churn")
        return phases

    with ThreadPoolExecutor(1) as thread:
        pods = thread.submit(churn)
        try:
            yield
        finally:
            over.set()
    progress(f"pods: {dict(pods.result())}")
    assert pods.result()["Running"] > pods.result().total() / 2


def usages() -> dict[str, Usage]:
    """Return what each process of the product uses, by its node, program and PID."""
    by_process = {}
    for node in layout.NODES:
        for pid in cgroups.members(node):
            with contextlib.suppress(OSError):  # it has ended
                if program := PROGRAM.search(Path(f"/proc/{pid}/cmdline").read_text()):
                    sizes_kib = re.findall(r"(?:RssAnon|VmSwap):\s+(\d+)", Path(f"/proc/{pid}/status").read_text())
                    descriptors = len(list(Path(f"/proc/{pid}/fd").iterdir()))
                    by_process[f"{node} {program[1]} {pid}"] = Usage(sum(map(int, sizes_kib)), descriptors)
    return by_process


def rest(built: KubernetesSite, holders: Holders, until_s: float, samples: list[dict[str, Usage]]) -> Iterator[str]:
    """Yield each alarm, move and loss during a time without a fault, and append to `samples`."""
    began_s, transitions = time.monotonic(), built.transitions()
    holders.watch(INSIDE)
    while time.monotonic() < until_s:
        with built.connection() as works:
            time.sleep(SAMPLE_S)  # a sampling interval; one connection is open at any time
            if not works():
                yield "a new connection has failed"
        before, transitions = transitions, built.transitions()
        yield from (f"{kind} has changed at {at}; now: {built.reports()}" for kind, at in transitions - before)
        samples.append(usages())
    if len(history := holders.history(INSIDE)) > 1:
        yield f"the group has moved: {history}"
    if lost := sum(not replied for _, replied in built.clients[0].results(began_s)):
        yield f"{lost} pings were lost"


def growth(samples: list[dict[str, Usage]]) -> Iterator[str]:
    """Compare the minima of the first and the last tenth, and yield each process that has ended or grown too much."""
    assert {process.split()[1] for process in samples[0]} == set(PROGRAMS)
    tenth = max(1, len(samples) // 10)
    for process in sorted(samples[0].keys() & samples[1].keys()):  # a child has its parent's name until its exec
        if process not in samples[-1]:
            yield f"{process} has ended"
            continue
        first, last = (
            Usage(*map(min, zip(*(sample[process] for sample in part), strict=True)))
            for part in (samples[:tenth], samples[-tenth:])
        )
        more_kib, more_descriptors = last.memory_kib - first.memory_kib, last.descriptors - first.descriptors
        progress(
            f"{process}: {first.memory_kib:,} {more_kib:+,} KiB, {first.descriptors} {more_descriptors:+} descriptors"
        )
        if more_kib > GROWTH_MAX_KIB or more_descriptors > GROWTH_MAX_DESCRIPTORS:
            yield f"{process} has grown"


def soak(built: KubernetesSite, holders: Holders) -> Iterator[str]:
    """Yield what goes wrong, so that one failure does not waste the remaining hours."""
    for fault in FAULTS:
        next_s = time.monotonic() + DURATION_S / 4 / len(FAULTS)
        outcome = built.judge(fault)
        progress(f"{fault}: {outcome}")
        yield from (f"{fault}: {mark}" for mark in outcome.marks)
        yield from rest(built, holders, next_s, [])
    samples: list[dict[str, Usage]] = []
    yield from rest(built, holders, time.monotonic() + DURATION_S * 3 / 4, samples)
    yield from growth(samples)


@pytest.mark.timeout(DURATION_S + EXTRA_S, func_only=True)
def test_gateway_serves_its_clients_for_hours(product: Product, holders: Holders) -> None:
    failures = []
    with running(product, example()) as busy, contextlib.ExitStack() as stack:
        built = KubernetesSite(product, stack)
        idle = built.connect(IDLE)
        busy.open(BUSY)
        assert busy.wait() == BUSY
        with churning(product):
            for failure in soak(built, holders):
                progress(f"FAILED: {failure}")
                failures.append(failure)
        owner = product.testbed.wait_holder(INSIDE)
        product.testbed.power_off(owner)
        product.testbed.wait_holder(INSIDE, other_than=owner)
        assert all(works() for works in idle)
        assert busy.check().survived == BUSY
        progress(f"{IDLE} idle and {BUSY} busy connections have survived")
        assert not failures
