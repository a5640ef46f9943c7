"""The status is true, or says that it is unknown, when parts of Kubernetes fail around the agents."""

from __future__ import annotations

import contextlib
import json
import time
from collections.abc import Iterator

import pytest

from e2e.filters import drop_on_the_lan
from e2e.plugin import run
from e2e.services import ask, place, web
from e2e.watch import Holders, stays_available
from testbed import layout
from testbed.product import AGENTS_NAMESPACE, NAMESPACE, OPERATOR, Manifest, Product, group, manifest
from vyos_api import names

__all__ = ["web"]
pytestmark = [pytest.mark.e2e_long, pytest.mark.timeout(300, func_only=True)]

SHARED, UPLINK = "192.168.0.123", "192.168.1.123"
PAIR = ("node1", "node2")


def pair(name: str) -> Manifest:
    return manifest(name, group("g", PAIR, f"{SHARED}/24/eth0", f"{UPLINK}/24/eth1", namespaceSelector={}))


@contextlib.contextmanager
def flushed_rulesets(product: Product) -> Iterator[None]:
    """Remove the rules of kube-proxy from both members, and keep it from restoring them."""
    try:
        for node in PAIR:
            product.testbed.fault.service_stop(node, "kube-proxy")
            product.testbed.exec(node, "nft", "flush ruleset")
        yield
    finally:
        for node in PAIR:
            product.testbed.fault.service_start(node, "kube-proxy")


def test_agents_that_lose_the_api_server_are_unknown(product: Product) -> None:
    testbed = product.testbed
    with product.cluster(pair("unknown")) as name:
        with flushed_rulesets(product):
            testbed.fault.pull("node1", "eth1")
            product.wait_condition(name, "Available", "Unknown", 60, reason="NoAgents")
            assert testbed.holders(SHARED) == {"node2"}
            assert product.status(name)["unknownMembers"] == list(PAIR)
            assert "g=<unknown>" in testbed.kubectl("get", "vyosclusters", "-owide")
            assert json.loads(run(product, "status", "-ojson").stdout)["groups"][0]["status"] == "Unknown"
        testbed.wait(lambda: "unknownMembers" not in product.status(name), 60, "both agents to report again")
        product.wait_condition(name, "Available")
        assert product.status(name)["owners"] == "g=node2"


def test_command_line_notices_silent_agents_without_the_operator(product: Product) -> None:
    testbed = product.testbed
    with product.cluster(pair("frozen")):
        try:
            testbed.kubectl(f"-n{NAMESPACE}", "scale", OPERATOR, "--replicas=0")
            assert run(product, "status").returncode == 0
            with flushed_rulesets(product):
                time.sleep(60)
                assert json.loads(run(product, "status", "-ojson").stdout)["groups"][0]["status"] == "Unknown"
        finally:
            testbed.kubectl(f"-n{NAMESPACE}", "scale", OPERATOR, "--replicas=2")


def test_agents_with_the_api_servers_address_report_without_kube_proxy(product: Product) -> None:
    testbed, values = product.testbed, "--set=agents.apiServer.host={0},operator.apiServer.host={0}"

    def renewed() -> str:
        lease = testbed.get("lease", names.agent_lease("node1"), f"-n{AGENTS_NAMESPACE}")
        return str(lease["spec"].get("renewTime"))

    product.upgrade(values.format(layout.CTL_ADDRESS))
    try:
        with product.cluster(pair("direct")) as name, flushed_rulesets(product):
            time.sleep(3)  # the last reports of the start
            version, before = product.read(name)["metadata"]["resourceVersion"], renewed()
            testbed.wait(lambda: renewed() != before, 30, "a renewal")
            assert product.read(name)["metadata"]["resourceVersion"] == version
            testbed.fault.pull("node1", "eth1")
            product.wait_owner(name, "g", "node2")
            product.wait_condition(name, "Degraded", says="eth1")
            assert "eth1" in run(product, "explain").stdout
            assert "eth1" in run(product, "force", "standby", name).stderr
    finally:
        product.upgrade(values.format(""))


def test_orphaned_config_maps_are_named_and_adopted(product: Product, holders: Holders) -> None:
    testbed = product.testbed
    with product.cluster(pair("orphan")) as name:
        holders.watch(SHARED)
        testbed.kubectl("delete", "vyoscluster", name, "--cascade=orphan")
        with product.cluster(pair("other"), settle=False) as other:
            product.wait_condition(other, "Accepted", "False", says="delete configmap orphan.node1 orphan.node2")
        product.apply(pair(name))
        product.wait_condition(name, "Available")
        assert holders.history(SHARED) == ["0 ms: node1"]
    testbed.wait(lambda: not testbed.holders(SHARED), 60, "the address to go with the new cluster")


@pytest.mark.usefixtures("web")
def test_group_with_a_service_leaves_a_node_that_is_not_ready(product: Product) -> None:
    testbed, fault = product.testbed, product.testbed.fault
    service = {
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": {"name": "web", "namespace": "default", "annotations": {names.ANNOTATION_GROUP: "ready/g"}},
        "spec": {
            "type": "LoadBalancer",
            "loadBalancerClass": names.LOAD_BALANCER_CLASS,
            "selector": {"app": "web"},
            "ports": [{"port": 80, "targetPort": 8080}],
        },
    }

    def stop(node: str) -> None:
        for unit in ("kubelet", "kube-proxy"):
            undo.callback(fault.service_start, node, unit)
            fault.service_stop(node, unit)
        testbed.wait(lambda: not testbed.ready(node), 90, f"{node} to be NotReady")

    with product.cluster(pair("ready")) as name, contextlib.ExitStack() as undo:
        product.apply(service)
        testbed.wait(lambda: ask(testbed, 80), 60, "the Service to answer")
        with stays_available(product, name):
            stop("node1")
            place(product, "node3")
            product.wait_owner(name, "g", "node2")
        testbed.wait(lambda: ask(testbed, 80), 30, "the new pod to answer")
        stop("node2")
        time.sleep(8)  # longer than a move would take
        assert testbed.holders(SHARED) == {"node2"}


def drop_frames(sender: str, receiver: str) -> None:
    """Let the switch drop all frames in one direction. If ARP passed, beacons would prevent a takeover."""
    drop_on_the_lan(f'iifname "{sender}.*" oifname "{receiver}.*"')


def begin_partition_at_node2(product: Product, name: str) -> None:
    """Make node2 take over because it hears nothing, and wait for more than two dead intervals."""
    product.wait_condition(name, "FailoverReady")
    drop_frames("node1", "node2")
    product.wait_owner(name, "g", "node2")
    time.sleep(8)


def test_filter_that_reaches_the_routers_in_turn_is_a_split_brain(product: Product) -> None:
    with product.cluster(pair("staggered")) as name:
        begin_partition_at_node2(product, name)
        drop_frames("node2", "node1")
        product.wait_condition(name, "Available", "False", reason="SplitBrain")
        assert product.testbed.holders(SHARED) == set(PAIR)
        product.testbed.fault.heal()
        product.wait_condition(name, "Available")


def test_hung_daemon_beside_a_running_kube_sync_is_no_split_brain(product: Product) -> None:
    """Both entries say Owner, and report the other router as dead, just as in the test above."""
    testbed = product.testbed
    with product.cluster(pair("hung")) as name:
        begin_partition_at_node2(product, name)
        testbed.fault.pause("node2", "heartbeat")
        product.wait_owner(name, "g", "node1")
        end_s = time.monotonic() + 20  # a renewal of the Lease, and the operator's delay of a contradiction
        while time.monotonic() < end_s:
            assert product.condition(name, "Available")["reason"] != "SplitBrain"
            time.sleep(0.5)
        assert product.status(name)["owners"] == "g=node1"
        testbed.mend()
