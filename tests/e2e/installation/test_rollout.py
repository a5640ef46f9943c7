"""A rollout never replaces the last working router of examples/gateway.yaml, and can always be ended."""

from __future__ import annotations

import contextlib
import socket
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import pytest

from e2e.example_gateway import example
from e2e.upgrades import PODS
from e2e.watch import Holders, stays_available
from testbed import gateway, layout
from testbed.api import Testbed
from testbed.gateway import NAME, PUBLIC, ROUTERS, SERVER
from testbed.machines import daemons, network
from testbed.product import AGENTS_NAMESPACE, CHART, NAMESPACE, OPERATOR, OPERATORS, Manifest, Product, secret_for
from testbed.product import NAME as RELEASE
from testbed.shell import run
from vyos_cluster.lab.traffic import Connections
from vyos_operator.controllers.rollout import decision, needed_label, pod_protection, pod_reader

pytestmark = [pytest.mark.e2e_long, pytest.mark.timeout(400, func_only=True)]

CONNECTIONS = 100
ENTRIES = 100_000
REACTION_S = 5
"""Longer than the DaemonSet controller needs to delete a pod that is not protected."""


@pytest.fixture
def traffic(product: Product) -> Iterator[Connections]:
    """Run the gateway with open connections. node1 is its owner, and is protected."""
    cluster = example()
    product.apply(secret_for(cluster))
    with gateway.prepared() as connections, product.cluster(cluster):
        product.wait_condition(NAME, "FailoverReady")
        product.wait_rollout()
        product.testbed.wait(lambda: has(pod(product, "node1"), pod_protection.CONDITION), 30, "the protection")
        connections.open(CONNECTIONS)
        assert connections.wait() == CONNECTIONS
        yield connections
    if product.installed():
        product.upgrade("--set=agents.protectLastMember=true,agents.maxUnavailable=1")


@pytest.fixture
def large_table(testbed: Testbed, traffic: Connections) -> Iterator[None]:
    """Send datagrams through the gateway, each with its own entry. Their timeout outlasts the test."""
    for router in ROUTERS:
        run(*network.inside(layout.netns(router), "sysctl", "-qw", "net.netfilter.nf_conntrack_udp_timeout=200"))
    for _ in range(ENTRIES // 1_000):
        with testbed.socket("client", socket.AF_INET, socket.SOCK_DGRAM) as sock:
            for port in range(10_000, 11_000):
                sock.sendto(b"", (SERVER, port + 1_000 * (sock.getsockname()[1] % 50)))
        time.sleep(0.05)  # at most 20,000 entries per second, for which the stream's buffer is sized
    yield
    for router in ROUTERS:
        run(*network.inside(layout.netns(router), "sysctl", "-qw", "net.netfilter.nf_conntrack_udp_timeout=30"))
        run(*network.inside(layout.netns(router), "conntrack", "-F"))


def pod(product: Product, node: str) -> Manifest:
    """Return the agent's pod on a node; empty if there is none, or if it is terminating."""
    pods = product.testbed.read(PODS, fieldSelector=f"spec.nodeName={node}")["items"]
    return next((body for body in pods if "deletionTimestamp" not in body["metadata"]), {})


def has(body: Manifest, condition: str) -> bool:
    return bool(body) and condition in pod_reader.trim(body)["conditions"]


def upgrade(product: Product, *options: str) -> None:
    """Start a rollout of all agents."""
    restart = f"--set-string=agents.podAnnotations.rollout={time.time_ns()}"
    product.testbed.helm("upgrade", RELEASE, str(CHART), f"-n{NAMESPACE}", "--reuse-values", restart, *options)


@contextlib.contextmanager
def replaced(product: Product, *nodes: str) -> Iterator[None]:
    """Wait at the end of the `with` block until these nodes have new pods that are ready."""
    previous = {product.agent(node) for node in nodes}
    yield

    def done() -> bool:
        pods = (pod(product, node) for node in nodes)
        return all(has(body, "Ready") and body["metadata"]["name"] not in previous for body in pods)

    with product.timeline_on_failure():
        product.testbed.wait(done, 180, f"new pods on {nodes}")


@contextlib.contextmanager
def operator_down(product: Product) -> Iterator[None]:
    """Keep the operator from running, in a way that `helm rollback` does not undo."""
    testbed = product.testbed
    testbed.kubectl("cordon", testbed.nodes[-1])
    try:
        testbed.kubectl("delete", "pods", f"-n{NAMESPACE}", OPERATORS)
        yield
    finally:
        testbed.kubectl("uncordon", testbed.nodes[-1])


@pytest.mark.usefixtures("large_table")
@pytest.mark.alone
def test_helm_waits_for_the_upgrade_of_a_pair_with_a_large_table(product: Product, traffic: Connections) -> None:
    messages = set()
    with stays_available(product, NAME), replaced(product, *ROUTERS), ThreadPoolExecutor() as threads:
        helm = threads.submit(upgrade, product, "--wait")
        while not helm.done():
            messages.add(product.condition(NAME, "Degraded")["message"])
            time.sleep(0.2)
        helm.result()
    assert any("restarting" in message for message in messages)
    assert [message for message in messages if "is down" in message or "nodeSelector" in message] == []
    assert traffic.check().survived == CONNECTIONS
    product.wait_condition(NAME, "Degraded", "False")
    (group,) = product.ask(product.testbed.wait_holder(PUBLIC), {"op": "status"})["clusters"][0]["groups"]
    assert group["epoch"] > 1
    assert group["connections"]["entries"] > 0.99 * ENTRIES
    assert "ConnectionsLost" not in {event["reason"] for event in product.events(NAME)}


def test_mistake_spares_the_last_router_and_is_rolled_back_without_the_operator(
    product: Product, traffic: Connections, holders: Holders
) -> None:
    testbed, owner = product.testbed, product.agent("node1")
    holders.watch(PUBLIC)
    with replaced(product, "node2"):
        upgrade(product, "--set=agents.image.tag=typo,agents.maxUnavailable=100%")
        product.wait_condition(NAME, "Degraded", reason="RolloutWaiting", says="node2")
        testbed.fault.kill("node1", "kube-sync")
        testbed.wait(lambda: not has(pod(product, "node1"), "Ready"), 30, "the kubelet to notice")
        time.sleep(REACTION_S)
        with operator_down(product):
            testbed.helm("rollback", RELEASE, f"-n{NAMESPACE}")
            testbed.wait(lambda: has(pod(product, "node2"), "Ready"), 120, "the rollback")
    assert product.agent("node1") == owner
    assert holders.history(PUBLIC) == ["0 ms: node1"]
    assert traffic.check().survived == CONNECTIONS


@pytest.mark.usefixtures("traffic")
def test_rollout_waits_for_a_standby_without_an_uplink_until_it_is_overridden(product: Product) -> None:
    testbed, owner = product.testbed, product.agent("node1")
    testbed.fault.pull("node2", "eth1")
    product.wait_condition(NAME, "FailoverReady", "False")
    with stays_available(product, NAME), replaced(product, "node2", "node3"):
        upgrade(product)
    time.sleep(REACTION_S)
    product.wait_condition(NAME, "Degraded", reason="RolloutWaiting", says="eth1")
    assert product.agent("node1") == owner
    with replaced(product, "node1"):
        product.upgrade("--set=agents.protectLastMember=false")


def test_rollout_waits_for_a_standby_that_is_worse_than_the_owner(product: Product, traffic: Connections) -> None:
    nft, owner = network.inside(layout.netns("node2"), "nft"), product.agent("node1")
    run(*nft, "table ip mistake { chain c { type filter hook forward priority 0; tcp dport 443 drop; }; }")
    try:
        product.wait_condition(NAME, "FailoverReady", "False", reason="RulesetDiffers")
        with replaced(product, "node2", "node3"):
            upgrade(product)
        time.sleep(decision.REDETECTION_S + REACTION_S)
        product.wait_condition(NAME, "Degraded", reason="RolloutWaiting", says="node2")
        assert product.agent("node1") == owner
    finally:
        run(*nft, "delete table ip mistake")
    product.testbed.wait(lambda: pod(product, "node1").get("metadata", {}).get("name", owner) != owner, 90, "the rest")
    product.wait_rollout()
    assert traffic.check().survived == CONNECTIONS


def test_reboots_in_turn_lose_nothing_if_they_wait_for_the_label(product: Product, traffic: Connections) -> None:
    """The steps and the query are those of kured with --blocking-pod-selector."""
    testbed = product.testbed
    testbed.kubectl("patch", "vyoscluster", NAME, "--type=merge", '--patch={"spec": {"onCordon": "Standby"}}')

    def reboot(node: str) -> None:
        query = {"labelSelector": needed_label.NEEDED, "fieldSelector": f"spec.nodeName={node}"}
        testbed.wait(lambda: not testbed.read("/api/v1/pods", **query)["items"], 120, f"a stand-in for {node}")
        testbed.kubectl("drain", node, "--ignore-daemonsets")
        try:
            testbed.fault.shutdown(node)
            testbed.wait(lambda: not daemons.alive(f"power-{node}"), 120, f"{node} to shut down")
            testbed.fault.power_on(node)
            gateway.prepare(node)
            testbed.wait(lambda: testbed.ready(node), 60, f"{node} to be Ready")
        finally:
            testbed.kubectl("uncordon", node)

    reboot("node2")
    reboot("node1")
    assert traffic.check().survived == CONNECTIONS
    product.wait_condition(NAME, "Ready", reason="Healthy", timeout_s=90)
    assert "MemberReturned" in {event["reason"] for event in product.events(NAME)}


@pytest.mark.usefixtures("traffic")
def test_administrator_deletes_and_uninstalls_without_the_operator(product: Product) -> None:
    testbed = product.testbed
    testbed.kubectl("scale", f"-n{NAMESPACE}", OPERATOR, "--replicas=0")
    testbed.kubectl("wait", "pods", f"-n{NAMESPACE}", OPERATORS, "--for=delete")
    assert has(pod(product, "node1"), pod_protection.CONDITION)
    # A dry run passes admission, too, and leaves the protected pod for the uninstallation
    testbed.kubectl("delete", "pod", f"-n{AGENTS_NAMESPACE}", product.agent("node1"), "--dry-run=server")
    product.uninstall()
    assert not testbed.holders(PUBLIC)
