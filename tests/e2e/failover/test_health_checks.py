"""Health checks whose executable the nodes' systemd runs. tests/daemon tests all kinds of checks and their results."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from e2e.watch import Holders
from testbed.product import Manifest, Product, group, manifest

pytestmark = pytest.mark.e2e

SHARED = "192.168.0.123"
PAIR = ("node1", "node2")
COMMAND = "check-e2e"
EXECUTABLE = f"/etc/vyos-cluster/hooks/{COMMAND}"
BROKEN = "/run/vyos-e2e-broken"
"""The check fails on a node that has this file."""


@pytest.fixture(autouse=True)
def executable(product: Product) -> Iterator[None]:
    """Install the check's executable on both routers, as an administrator does."""
    script = f"umask 022; mkdir -p $(dirname {EXECUTABLE}); cat > {EXECUTABLE}; chmod 755 {EXECUTABLE}"
    for node in PAIR:
        product.testbed.exec(node, "sh", "-c", script, stdin=f"#!/bin/sh\ntest ! -e {BROKEN} || exit 7\n")
    yield
    product.testbed.mend()
    for node in PAIR:
        product.testbed.exec(node, "rm", "-f", EXECUTABLE, BROKEN)


def example(name: str) -> Manifest:
    """Return a cluster with one check, which fails within about a second."""
    fields = {"name": "web", "exec": {"command": COMMAND}, "interval": "500ms", "timeout": "5s", "fall": 2, "rise": 1}
    return manifest(name, group("g", PAIR, f"{SHARED}/24/eth0", checks=[fields]))


def passing(product: Product, name: str) -> dict[str, str]:
    """Return how many checks pass on each node, according to the status."""
    return {node["name"]: node.get("checks", "") for node in product.status(name).get("nodes", ())}


def test_failed_check_moves_the_group_without_a_gap(product: Product, holders: Holders) -> None:
    testbed = product.testbed
    with product.cluster(example("checked")) as name:
        product.wait_owner(name, "g", "node1")
        testbed.wait(
            lambda: passing(product, name) == {"node1": "1/1", "node2": "1/1"}, 30, "the check to pass on both"
        )
        holders.watch(SHARED)
        testbed.exec("node1", "touch", BROKEN)
        product.wait_owner(name, "g", "node2")
        testbed.wait(lambda: testbed.holders(SHARED) == {"node2"}, 10, "node1 to remove the address")
        assert holders.without_holder_ms(SHARED) == 0, holders.history(SHARED)
        assert product.status(name)["groups"][0]["reason"] == "CheckFailed"
        degraded = product.wait_condition(name, "Degraded")
        assert (degraded["reason"], COMMAND in degraded["message"]) == ("CheckFailed", True), degraded
        testbed.wait(
            lambda: "CheckFailed" in [event["reason"] for event in product.events(name)], 20, "the Event of the move"
        )
        testbed.exec("node2", "touch", BROKEN)
        testbed.wait(
            lambda: passing(product, name) == {"node1": "0/1", "node2": "0/1"}, 30, "the check to fail on both"
        )
        testbed.exec("node2", "rm", BROKEN)
        testbed.exec("node1", "rm", BROKEN)
        product.wait_condition(name, "Degraded", "False")
        assert holders.history(SHARED)[-1].endswith(": node2"), "neither a tie nor a recovery moves the group"


def test_unit_check_follows_the_units_state_on_the_members_that_run_it(product: Product) -> None:
    testbed, check = (
        product.testbed,
        {"name": "proxy", "unit": {"name": "e2e-proxy"}, "members": ["node1"], "interval": "200ms"},
    )
    testbed.exec("node1", "systemd-run", "--collect", "--unit=e2e-proxy", "sleep", "120")
    with product.cluster(manifest("unit", group("g", PAIR, f"{SHARED}/24/eth0", checks=[check]))) as name:
        testbed.wait(lambda: passing(product, name) == {"node1": "1/1", "node2": "1/1"}, 30, "the check to pass")
        product.wait_owner(name, "g", "node1")
        testbed.exec("node1", "systemctl", "stop", "e2e-proxy")
        product.wait_owner(name, "g", "node2")
        product.wait_condition(name, "Degraded", reason="CheckFailed", says="e2e-proxy.service")
