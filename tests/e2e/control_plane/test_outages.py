"""A control plane that hangs or answers with errors. The routers continue without it.

The owner fails during the outage, and afterwards the status must catch up. The kubelets show
whether any container restarted. The tests print how long the status took; their limits are generous.
"""

from __future__ import annotations

import time
from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from e2e.watch import Holders
from testbed.api import Testbed
from testbed.instruments import clock
from testbed.product import AGENTS_NAMESPACE, NAMESPACE, Product, group, manifest

pytestmark = pytest.mark.e2e_long

SHARED = "192.168.0.123"
PAIR = ("node1", "node2")
DEAD_MS = 3000
OUTAGE_S = 15
LONG_S = 200
"""Longer than every timeout and back-off of the operator and of kube-sync."""
STEP_S = 3000
"""Step of the clock in seconds.

It is less than the lifetime of a service account's token (an hour), or all tokens would expire at once.
"""
CATCH_UP_S = 20
"""Maximum time for the status to catch up. The goal is 5 s, but a busy machine needs longer to start processes."""


@contextmanager
def hanging(testbed: Testbed) -> Iterator[None]:
    """The API server accepts connections, and answers nothing."""
    testbed.fault.api_hang()
    try:
        yield
    finally:
        testbed.fault.api_resume()


@contextmanager
def failing(testbed: Testbed) -> Iterator[None]:
    """The API server runs without its etcd, and answers with 500 and 504."""
    testbed.fault.etcd_hang()
    try:
        yield
    finally:
        testbed.fault.etcd_resume()


OUTAGES = {"hanging": hanging, "failing": failing}


@pytest.mark.alone
def test_clock_step_moves_no_group(product: Product, holders: Holders, capsys: pytest.CaptureFixture[str]) -> None:
    """A step of the clock on all nodes, which share it, moves no group. Its correction is a step forward.

    New connections may fail, because a certificate may seem not to be valid yet.
    """
    testbed = product.testbed
    with product.cluster(manifest("clock", group("g", PAIR, f"{SHARED}/24/eth0"))) as name:
        before = _restarts(product)
        holders.watch(SHARED)
        with clock.stepped(-STEP_S), testbed.probe(SHARED) as probe:
            time.sleep(OUTAGE_S)  # the wrong clock lasts for this time
            assert holders.history(SHARED) == ["0 ms: node1"], "a step of the clock must not move the group"
            testbed.fault.power_off("node1")
            testbed.wait_holder(SHARED, 10, other_than="node1")
            time.sleep(1)
        assert probe.longest_gap_ms <= DEAD_MS + 1000, probe
        assert holders.overlap_ms(SHARED) == 0, holders.history(SHARED)
        corrected_s = time.monotonic()
        product.wait_owner(name, "g", "node2", CATCH_UP_S)
        took_s = time.monotonic() - corrected_s
        assert _restarts(product) == before, "no container may restart"
    with capsys.disabled():
        print(f"\nthe status named the new owner {took_s * 1000:.0f} ms after the clock was right again")


@pytest.mark.timeout(LONG_S + 300, func_only=True)
@pytest.mark.parametrize(("outage", "outage_s"), [("failing", OUTAGE_S), ("hanging", LONG_S)])
def test_failover_during_an_api_server_outage(
    product: Product, holders: Holders, outage: str, outage_s: float, capsys: pytest.CaptureFixture[str]
) -> None:
    testbed = product.testbed
    with product.cluster(manifest("outage", group("g", PAIR, f"{SHARED}/24/eth0"))) as name:
        before = _restarts(product)
        holders.watch(SHARED)
        with OUTAGES[outage](testbed):
            time.sleep(outage_s / 2)  # half of the outage
            assert holders.history(SHARED) == ["0 ms: node1"], "an outage alone must not move the group"
            with testbed.probe(SHARED) as probe:
                time.sleep(0.5)
                testbed.fault.power_off("node1")
                testbed.wait_holder(SHARED, 10, other_than="node1")
                time.sleep(1)
            assert probe.longest_gap_ms <= DEAD_MS + 1000, probe
            assert holders.overlap_ms(SHARED) == 0, holders.history(SHARED)
            time.sleep(outage_s / 2)  # half of the outage
        testbed.wait(testbed.api.ready, 30, "the API server")
        ready_s = time.monotonic()
        product.wait_owner(name, "g", "node2", CATCH_UP_S)
        took_s = time.monotonic() - ready_s
        after = _restarts(product)
    assert after == before, "no container may restart"
    with capsys.disabled():
        print(f"\n{outage} for {outage_s:g} s: the status named the new owner {took_s * 1000:.0f} ms after /readyz")


def _restarts(product: Product) -> dict[tuple[str, str], int]:
    """Return how often each container of the product has restarted, except on node1, which is switched off."""
    counts = {}
    for namespace in (NAMESPACE, AGENTS_NAMESPACE):
        pods = product.testbed.get("pods", f"-n{namespace}")["items"]
        for pod in [p for p in pods if p["spec"]["nodeName"] != "node1"]:
            for container in pod["status"].get("containerStatuses", ()):
                counts[str(pod["spec"]["nodeName"]), str(container["name"])] = int(container["restartCount"])
    return counts
