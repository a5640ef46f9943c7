"""What tenants, administrators and firewalls do on healthy routers must not take an address from its holder."""

from __future__ import annotations

import contextlib
import socket
import time

import pytest

from e2e.filters import MULTICAST, drop_on_the_lan
from e2e.services import place
from e2e.watch import Holders
from testbed.machines import nodes
from testbed.product import Manifest, Product, group, manifest
from vyos_agent.core.model import wire_id

pytestmark = pytest.mark.e2e

SHARED = "192.168.0.123"
PAIR = ("node1", "node2")
DEAD_S = 3
STAYED = ["0 ms: node1"]


def pair(name: str, **spec: object) -> Manifest:
    return manifest(name, group("g", PAIR, f"{SHARED}/24/eth0"), **spec)


def test_service_on_the_multicast_group_does_not_get_the_heartbeats(product: Product, holders: Holders) -> None:
    testbed = product.testbed
    spec = {"selector": {"app": "web"}, "externalIPs": [MULTICAST], "ports": [{"port": 694, "protocol": "UDP"}]}
    service = {
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": {"name": "thief", "namespace": "default"},
        "spec": spec,
    }
    with product.cluster(pair("tenant")) as name:
        holders.watch(SHARED)
        try:
            product.apply(service)
            place(product, "node3")
            for node in PAIR:
                testbed.wait(lambda n=node: MULTICAST in testbed.exec(n, "iptables-save"), 30, "kube-proxy")  # type: ignore[misc]
            time.sleep(2 * DEAD_S)
            assert holders.history(SHARED) == STAYED
            assert product.status(name)["members"] == "2/2"
        finally:
            testbed.kubectl("delete", "service/thief", "pod/web", "--namespace=default", "--ignore-not-found")


@pytest.mark.e2e_long
def test_intervals_can_be_shortened_late_between_two_heartbeats(product: Product, holders: Holders) -> None:
    """The owner's last heartbeat is then older than what its guardian tolerates with the new intervals."""
    testbed = product.testbed
    times = {"monitorDeadInterval": "20s", "initDeadInterval": "20s"}
    with product.cluster(pair("shorter", keepaliveInterval="5s", deadInterval="20s", **times)) as name:
        holders.watch(SHARED)
        with contextlib.closing(
            testbed.socket("client", socket.AF_PACKET, socket.SOCK_DGRAM, socket.htons(0x800))
        ) as tap:
            tap.settimeout(10)
            while tap.recv(1500)[56:60] != wire_id("node1").to_bytes(4):
                pass
        time.sleep(3)
        product.apply(pair("shorter", keepaliveInterval="1s", deadInterval="5s", **times))
        product.wait_condition(name, "Programmed")
        assert holders.history(SHARED) == STAYED
        assert product.status(name)["groups"][0]["reason"] == "FirstClaim"


@pytest.mark.e2e_long
def test_holder_keeps_the_address_against_a_standby_that_restarted_deaf(product: Product, holders: Holders) -> None:
    testbed = product.testbed
    with product.cluster(pair("healing")) as name:
        holders.watch(SHARED)
        before = nodes.container("node2", "heartbeat")
        testbed.fault.pause("node2", "heartbeat")
        drop_on_the_lan("udp dport 694")
        testbed.fault.kill("node2", "heartbeat")
        testbed.wait(lambda: "InUse" in product.problem_states(name, "node2"), 60, "node2 to find the address in use")
        product.wait_condition(name, "Degraded")
        assert nodes.container("node2", "heartbeat") != before
        testbed.fault.heal()
        product.wait_condition(name, "Degraded", "False")
        assert holders.history(SHARED) == STAYED
        product.wait_owner(name, "g", "node1")


@pytest.mark.e2e_long
@pytest.mark.parametrize("fence", ["None", "Lifetime"])
def test_one_refused_heartbeat_costs_nothing(product: Product, holders: Holders, fence: str) -> None:
    testbed = product.testbed
    every_third = "udp dport 694 numgen inc mod 3 == 0 counter drop"
    times = {"keepaliveInterval": "1s", "deadInterval": "5s"}
    with product.cluster(pair("refused", fence=fence, **times)):
        holders.watch(SHARED)
        chain = f"chain c {{ type filter hook output priority 0; {every_third}; }}"
        testbed.exec("node1", "nft", f"table ip own {{ {chain}; }}")
        try:
            testbed.wait(lambda: "packets 3" in testbed.exec("node1", "nft", "list", "table", "own"), 20, "refusals")
        finally:
            testbed.exec("node1", "nft", "delete", "table", "own")
        assert holders.history(SHARED) == STAYED
        (metrics,) = product.ask("node1", {"op": "metrics"})["metrics"]["clusters"]
        assert "Suspended" not in str(metrics)
