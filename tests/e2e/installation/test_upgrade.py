"""Replace the agents of the DaemonSet one node after the other, while addresses are in use. No client notices.

The test prints the longest interruption. Its limit is what a person might notice.
"""

from __future__ import annotations

import time
from collections.abc import Collection

import pytest

from e2e.upgrades import PODS
from e2e.watch import Holders, stays_available
from testbed.product import AGENT, AGENTS_NAMESPACE, Manifest, Product, group, manifest

pytestmark = pytest.mark.e2e

SHARED, SECOND = "192.168.0.123", "192.168.0.124"
THREE = ("node1", "node2", "node3")
PROBE_MS = 10
"""Probes have real-time priority, so a shorter interval delays the pods."""
NOTICEABLE_MS = 500
"""Maximum interruption of a planned move, as in test_handover.py."""


def wait_ended(product: Product, version: str, names: Collection[str]) -> list[Manifest]:
    """Return the final state of these pods, which were deleted after a resourceVersion."""

    def ended() -> list[Manifest] | None:
        changed = (event["object"] for event in product.testbed.api.changes(PODS, version))
        pods = {pod["metadata"]["name"]: pod for pod in changed}
        finished = [pods[name] for name in names if name in pods and pods[name]["status"]["phase"] != "Running"]
        return finished if len(finished) == len(names) else None

    with product.timeline_on_failure():
        return product.testbed.wait(ended, 30, "the old pods to end")


def test_rolling_restart_of_agents_does_not_interrupt_clients(
    product: Product, holders: Holders, capsys: pytest.CaptureFixture[str]
) -> None:
    testbed = product.testbed
    groups = [
        group("a", THREE, f"{SHARED}/24/eth0", auto_failback=True),
        group("b", THREE[1:], f"{SECOND}/24/eth0"),
    ]
    with product.cluster(manifest("rolling", *groups)) as name, stays_available(product, name):
        before = {node: product.agent(node) for node in THREE}
        version = testbed.read(PODS)["metadata"]["resourceVersion"]
        for address in (SHARED, SECOND):
            holders.watch(address)
        with (
            testbed.probe(SHARED, interval_ms=PROBE_MS) as first,
            testbed.probe(SECOND, interval_ms=PROBE_MS) as second,
        ):
            time.sleep(0.5)
            at = time.monotonic()
            testbed.kubectl(f"-n{AGENTS_NAMESPACE}", "rollout", "restart", f"daemonset/{AGENT}")
            product.wait_rollout()
            took_s = time.monotonic() - at
            product.wait_owner(name, "a", "node1")
            time.sleep(1)
        assert all(product.agent(node) != pod for node, pod in before.items()), "every agent must have been replaced"
        for pod in wait_ended(product, version, before.values()):  # it fails if it is killed after its grace period
            assert pod["status"]["phase"] == "Succeeded", pod["status"]
        for address, probe in ((SHARED, first), (SECOND, second)):
            assert probe.longest_gap_ms < NOTICEABLE_MS, (address, probe, holders.history(address))
            assert holders.without_holder_ms(address) < NOTICEABLE_MS, holders.history(address)
        product.wait_condition(name, "Degraded", "False")
    with capsys.disabled():
        for address, probe in ((SHARED, first), (SECOND, second)):
            lost = f"{probe.lost} of {len(probe.samples)} probes lost, longest gap {probe.longest_gap_ms:.0f} ms"
            print(f"\n{address} while three agents were replaced in {took_s:.0f} s: {lost}")
