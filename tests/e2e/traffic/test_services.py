"""Follow docs/kubernetes-services.md: a client reaches a pod through the shared address, whichever member owns it.

The page leaves the choice of the pod to the reader. Here it is an HTTP server on node3, which is not a member, so that
neither the owner nor the next owner can answer by itself.
"""

from __future__ import annotations

import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from documents.editing import edit
from e2e.pages import CLUSTER, SERVICE_BLOCKS, SERVICES, begin, end, follow, services_blocks
from e2e.services import PATIENCE_S, SHARED, WORD, ask, kube_proxy, place, web
from testbed.api import Testbed
from testbed.product import Manifest, Product
from testbed.shell import scaled
from vyos_api import names

__all__ = ["web"]

pytestmark = pytest.mark.e2e
PORTS = {"web": 80, "web-external": 8080}
"""The Services of the page: one of type LoadBalancer, one with externalIPs."""
LOCAL = services_blocks("keep-the-clients-addresses")
"""The blocks of the page that set the policy. SERVICE_BLOCKS expect that it is not set."""
SHOP = "192.168.0.124"
"""The address of the page's second group."""


def ingress(testbed: Testbed) -> list[dict[str, str]]:
    """Return the addresses that the operator has assigned to the Service of type LoadBalancer."""
    status = testbed.get("service", "web", "--namespace=default")["status"]
    return list(status["loadBalancer"].get("ingress", []))


def wait_answers(testbed: Testbed) -> None:
    for name, port in PORTS.items():
        testbed.wait(lambda port=port: ask(testbed, port) == WORD, PATIENCE_S, f"{name} to answer on {SHARED}:{port}")  # type: ignore[misc]


def wait_for_pods(testbed: Testbed, *, of_web: str, of_shop: str) -> None:
    """Wait until the pods on these nodes answer for the two Services."""
    replies = [f"the pod on {of_web}", f"the pod on {of_shop}"]
    testbed.wait(lambda: [ask(testbed, 80, ip) for ip in (SHARED, SHOP)] == replies, PATIENCE_S, str(replies))


@pytest.fixture(params=["iptables", pytest.param("ipvs", marks=pytest.mark.e2e_long)])
def proxy_mode(product: Product, request: pytest.FixtureRequest) -> Iterator[None]:
    """Run kube-proxy in these modes. test_uplink.py has the mode nftables."""
    if request.param == "ipvs" and not Path("/proc/net/ip_vs").exists():
        pytest.skip("the kernel module ip_vs is not loaded: load it, or run `make e2e ON=ipvs`")
    with kube_proxy(product.testbed, request.param):
        yield


@pytest.mark.usefixtures("proxy_mode")
@pytest.mark.timeout(scaled(300), func_only=True)
def test_service_answers_on_the_shared_address_before_and_after_failover(
    product: Product, web: None, tmp_path: Path
) -> None:
    testbed = product.testbed
    try:
        begin(product, tmp_path)
        assert [ask(testbed, port) for port in PORTS.values()] == ["", ""]
        follow(SERVICES, product, tmp_path, SERVICE_BLOCKS)
        assert testbed.holders(SHARED) == {"node1"}
        wait_answers(testbed)
        assert ingress(testbed) == [{"ip": SHARED, "ipMode": "VIP", "ports": [{"port": 80, "protocol": "TCP"}]}]
        testbed.fault.power_off("node1")
        assert testbed.wait_holder(SHARED, 15, other_than="node1") == "node2"
        wait_answers(testbed)
        assert testbed.client_arp(SHARED) == testbed.mac("node2")
        assert testbed.holders(SHARED) == {"node2"}
    finally:
        testbed.mend()
        end(product)
    testbed.wait(lambda: ingress(testbed) == [], PATIENCE_S, "the Service to lose the address of the deleted cluster")


def move_pod(product: Product, owner: str, other: str) -> None:
    """Run the pod on one member instead of the other, and wait until the group is there and the Service answers."""
    testbed = product.testbed
    place(product, owner)
    testbed.wait(lambda: testbed.holders(SHARED) == {owner}, 30, f"the group to move to {owner}")
    reply = f"the pod on {owner}"
    testbed.wait(lambda: ask(testbed, PORTS["web"]) == reply, 30, f"an answer of {reply}")
    for value in ("default/web", other):
        product.wait_condition(CLUSTER, "Degraded", "False", says=value)
    product.wait_owner(CLUSTER, "cluster", owner)


@pytest.mark.timeout(scaled(300), func_only=True)
def test_group_follows_the_pod_of_a_service_with_local_traffic_policy(
    product: Product, web: None, tmp_path: Path
) -> None:
    """With this policy, only a pod on the owner can answer. node3, where the pod runs first, is not a member."""
    testbed = product.testbed
    try:
        begin(product, tmp_path)
        follow(SERVICES, product, tmp_path, SERVICE_BLOCKS)
        testbed.wait(lambda: ask(testbed, PORTS["web"]) == WORD, PATIENCE_S, "the Service to answer")
        follow(SERVICES, product, tmp_path, LOCAL)
        move_pod(product, "node2", "node1")
        move_pod(product, "node1", "node2")
        assert product.status(CLUSTER)["groups"][0]["reason"] == "CheckFailed"
        place(product, "node2", "second")
        product.wait_condition(CLUSTER, "Degraded", "False", reason="Healthy")
        assert ask(testbed, PORTS["web"]) == "the pod on node1"
        testbed.fault.power_off("node1")
        testbed.wait(lambda: ask(testbed, PORTS["web"]) == "the pod on node2", PATIENCE_S, "an answer of the other pod")
    finally:
        testbed.mend()
        end(product)


@pytest.mark.e2e_long
@pytest.mark.timeout(scaled(400), func_only=True)
def test_local_service_gets_an_event_only_if_it_stays_down(product: Product, web: None, tmp_path: Path) -> None:
    testbed = product.testbed

    def outage_events() -> list[Manifest]:
        uid = testbed.get("service", "web", "--namespace=default")["metadata"]["uid"]
        events = product.events("web")
        return [event for event in events if event["reason"] == "ServiceDown" and event["involvedObject"]["uid"] == uid]

    try:
        begin(product, tmp_path)
        follow(SERVICES, product, tmp_path, SERVICE_BLOCKS)
        place(product, "node1")
        follow(SERVICES, product, tmp_path, LOCAL)
        move_pod(product, "node2", "node1")
        time.sleep(40)  # longer than the 20 s plus two keepalive intervals after which the page expects the Event
        assert not outage_events(), "a deploy that works is no outage"

        testbed.kubectl("delete", "pod", "web", "--namespace=default")
        (event,) = testbed.wait(outage_events, 2 * PATIENCE_S, "the Event ServiceDown")
        assert event["type"] == "Warning"
        product.wait_condition(CLUSTER, "Ready", says="default/web")
        assert testbed.holders(SHARED) == {"node2"}, "no other member has a pod"
    finally:
        end(product)


@pytest.mark.e2e_long
@pytest.mark.timeout(scaled(300), func_only=True)
def test_service_keeps_its_address_when_the_manifest_is_applied_again(
    product: Product, web: None, tmp_path: Path
) -> None:
    testbed = product.testbed
    try:
        begin(product, tmp_path)
        follow(SERVICES, product, tmp_path, SERVICE_BLOCKS)
        wait_answers(testbed)

        edit(tmp_path / "cluster.yaml", "spec: {deadInterval: 4s}")
        testbed.kubectl("apply", f"--filename={tmp_path}/cluster.yaml")
        product.wait_condition(CLUSTER, "Programmed")
        time.sleep(5)  # nothing must happen: a Service that is refused loses its address within a second
        assert [entry["ip"] for entry in ingress(testbed)] == [SHARED]
        wait_answers(testbed)
    finally:
        end(product)


@pytest.mark.e2e_long
@pytest.mark.timeout(scaled(400), func_only=True)
def test_second_service_with_its_own_group_survives_a_deploy_to_the_other_node(
    product: Product, web: None, tmp_path: Path
) -> None:
    testbed = product.testbed
    try:
        begin(product, tmp_path)
        place(product, "node1")
        place(product, "node1", "shop", app="shop")
        second = services_blocks("give-a-second-service-its-own-group")
        follow(SERVICES, product, tmp_path, [*SERVICE_BLOCKS, *LOCAL, *second])
        wait_for_pods(testbed, of_web="node1", of_shop="node1")

        place(product, "node2", "shop", app="shop")
        wait_for_pods(testbed, of_web="node1", of_shop="node2")
    finally:
        end(product)


@pytest.mark.e2e_long
@pytest.mark.timeout(scaled(400), func_only=True)
def test_serving_service_keeps_its_address_in_its_own_group(product: Product, web: None, tmp_path: Path) -> None:
    testbed = product.testbed
    try:
        begin(product, tmp_path)
        place(product, "node1")
        place(product, "node1", "shop", app="shop")
        follow(SERVICES, product, tmp_path, [*SERVICE_BLOCKS, *LOCAL])
        addresses = [f"{SHARED}/24/eth0", f"{SHOP}/24/eth0"]
        edit(tmp_path / "cluster.yaml", f"spec: {{groups: [{{name: cluster, services: {addresses}}}]}}")
        for name, address in (("web", SHARED), ("shop", SHOP)):
            annotations = {names.ANNOTATION_GROUP: "edge/cluster", names.ANNOTATION_ADDRESS: address}
            edit(tmp_path / f"{name}.yaml", f"metadata: {{annotations: {annotations}}}")
        testbed.kubectl("apply", *(f"--filename={tmp_path}/{name}.yaml" for name in ("web", "cluster", "shop")))
        wait_for_pods(testbed, of_web="node1", of_shop="node1")

        follow(SERVICES, product, tmp_path, services_blocks("move-a-serving-service-to-its-own-group"))
        product.wait_owner(CLUSTER, "shop", "node1")
        wait_for_pods(testbed, of_web="node1", of_shop="node1")

        place(product, "node2", "shop", app="shop")
        wait_for_pods(testbed, of_web="node1", of_shop="node2")
    finally:
        end(product)


@pytest.mark.e2e_long
@pytest.mark.timeout(scaled(300), func_only=True)
def test_drain_interrupts_a_local_service_until_a_standby_has_a_pod(
    product: Product, web: None, tmp_path: Path
) -> None:
    """docs/operations.md warns of this with `onCordon: Standby`. The evicted pod would serve for another 30 s."""
    testbed = product.testbed
    try:
        begin(product, tmp_path)
        edit(tmp_path / "cluster.yaml", "spec: {onCordon: Standby}")
        follow(SERVICES, product, tmp_path, [*SERVICE_BLOCKS, *LOCAL])
        move_pod(product, "node1", "node2")

        testbed.kubectl("cordon", "node1")
        testbed.kubectl("delete", "pod", "web", "--namespace=default", "--grace-period=30", "--wait=false")
        testbed.wait(lambda: testbed.holders(SHARED) == {"node2"}, PATIENCE_S, "the group to leave the old pod")
        assert ask(testbed, 80) == ""
        place(product, "node2", "second")
        testbed.wait(lambda: ask(testbed, 80) == "the pod on node2", PATIENCE_S, "an answer of the new pod")
    finally:
        testbed.kubectl("uncordon", "node1")
        end(product)
