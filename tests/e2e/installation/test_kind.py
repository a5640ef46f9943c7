"""Test the product on kind, from installation to uninstallation, and stop a node's container in between.

This smoke test checks the chart, the images and kind-config.yaml on a Kubernetes that kubeadm installed. The other
tests in this folder use the testbed, which is faster and can cause more kinds of faults.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import ExitStack

import pytest

from testbed.kind.cluster import Kind, running
from testbed.product import AGENTS_NAMESPACE, NAME, NAMESPACE, Release, secret_for
from testbed.shell import TestbedError, Unavailable

# The time limit starts after the fixtures: the first build takes minutes
pytestmark = [pytest.mark.e2e_kind, pytest.mark.timeout(300, func_only=True)]
CLUSTER, GROUP = "edge", "cluster"  # as in examples/demo.yaml


@pytest.fixture(scope="module")
def kind(request: pytest.FixtureRequest) -> Iterator[Kind]:
    """Start a kind cluster with the project's images."""
    terminal = request.config.pluginmanager.getplugin("capturemanager").global_and_fixture_disabled
    with ExitStack() as stack:
        with terminal():
            try:
                kind = stack.enter_context(running())
            except Unavailable:
                raise
            except TestbedError as error:
                pytest.fail(f"no kind to test on: {error}", pytrace=False)
        yield kind


@pytest.fixture(scope="module")
def product(kind: Kind) -> Release:
    """Install the chart."""
    return kind.install()


@pytest.fixture(scope="module")
def address(kind: Kind, product: Release) -> str:
    """Apply the example, wait until it is Available, and return its address."""
    example = kind.example()
    product.apply(secret_for(example), example)
    product.wait_condition(CLUSTER, "Available")
    return kind.address().partition("/")[0]


def owners(kind: Kind) -> str:
    """Return the owners that `kubectl get vyosclusters` shows."""
    header, line = kind.kubectl("get", "vyosclusters", CLUSTER).splitlines()
    return line[header.index("OWNERS") :].split()[0]


def test_every_node_runs_an_agent(kind: Kind, product: Release) -> None:
    nodes = {node["metadata"]["name"] for node in kind.get("nodes")["items"]}
    assert nodes == set(kind.nodes)
    pods = kind.get("pods", f"-n{AGENTS_NAMESPACE}")["items"]
    assert {pod["spec"]["nodeName"] for pod in pods if pod["status"]["phase"] == "Running"} == nodes
    assert product.agent_report(kind.nodes[0])


def test_the_primary_owns_the_address(kind: Kind, address: str) -> None:
    assert kind.wait_holder(address) == kind.nodes[0]
    assert owners(kind) == f"{GROUP}={kind.nodes[0]}"
    kind.wait(lambda: kind.answers(address), 10, f"{address} to answer")


def test_address_moves_when_the_owners_container_stops(kind: Kind, product: Release, address: str) -> None:
    owner = kind.wait_holder(address)
    kind.power_off(owner)
    successor = kind.wait_holder(address, other_than=owner)
    assert successor in kind.nodes[:2]
    kind.wait(lambda: kind.answers(address), 10, f"{address} to answer")
    product.wait_owner(CLUSTER, GROUP, successor)
    assert owners(kind) == f"{GROUP}={successor}"
    kind.run("docker", "start", owner)
    kind.wait_nodes()
    product.wait_rollout()
    product.wait_condition(CLUSTER, "Degraded", "False", timeout_s=90)
    assert kind.holders(address) == {successor}, "without autoFailback the group must stay"


def test_uninstall_removes_everything(kind: Kind, product: Release, address: str) -> None:
    product.delete(CLUSTER)
    kind.wait(lambda: not kind.holders(address), 30, f"{address} to go")
    product.uninstall()
    assert NAME not in kind.helm("list", "--all-namespaces", "--short").split()
    assert not {NAMESPACE, AGENTS_NAMESPACE} & _namespaces(kind)


def _namespaces(kind: Kind) -> set[str]:
    return {str(item["metadata"]["name"]) for item in kind.get("namespaces")["items"]}
