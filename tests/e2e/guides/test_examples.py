"""Apply the files of examples/ unchanged, and use what they promise.

test_gateway.py does this for the gateway. release/test_release_publish.py applies vyos-manual.yaml.
"""

from __future__ import annotations

import contextlib
import json
import socket
import ssl
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml

from e2e.services import PATIENCE_S, WORD, ask, web
from testbed import layout
from testbed.api import Testbed
from testbed.containers.images import VERSION
from testbed.product import ROOT, Product, secret_for

__all__ = ["web"]
pytestmark = [pytest.mark.e2e_long, pytest.mark.timeout(300, func_only=True)]


@contextlib.contextmanager
def applied(product: Product, example: str | Path) -> Iterator[None]:
    """Apply an example, and wait until node1 owns its group and nothing is wrong."""
    path = ROOT / "examples" / example
    (cluster,) = (document for document in yaml.safe_load_all(path.read_text()) if document["kind"] == "VyosCluster")
    name = cluster["metadata"]["name"]
    product.apply(secret_for(cluster))
    product.testbed.kubectl("apply", "-f", str(path))
    try:
        product.wait_condition(name, "Available", timeout_s=PATIENCE_S)
        product.wait_condition(name, "Degraded", "False", reason="Healthy")
        product.wait_owner(name, cluster["spec"]["groups"][0]["name"], "node1")
        yield
    finally:
        product.testbed.mend()
        product.wait_rollout()
        product.testbed.kubectl("delete", "-f", str(path))
        for node in product.testbed.nodes:
            product.wait_no_clusters(node)


def wait_only_holder(testbed: Testbed, address: str, node: str) -> None:
    testbed.wait(lambda: testbed.holders(address) == {node}, PATIENCE_S, f"only {node} to hold {address}")


@pytest.mark.usefixtures("web")
def test_service_of_type_load_balancer_survives_its_node(product: Product) -> None:
    testbed, shared = product.testbed, "192.168.0.100"
    with applied(product, "load-balancer.yaml"):
        testbed.wait(lambda: ask(testbed, 80, shared) == WORD, PATIENCE_S, "the Service to answer")
        testbed.fault.power_off("node1")
        wait_only_holder(testbed, shared, "node2")
        testbed.wait(lambda: ask(testbed, 80, shared) == WORD, PATIENCE_S, "the Service to answer again")


@pytest.mark.usefixtures("web")
def test_service_fails_back_only_after_kube_proxy_has_started(product: Product) -> None:
    """With kubeadm, kube-proxy is a pod, and may start long after the agent."""
    testbed, shared, name = product.testbed, "192.168.0.100", "services"
    with applied(product, "load-balancer.yaml"):
        failback = [{"op": "add", "path": "/spec/groups/0/autoFailback", "value": True}]
        testbed.kubectl("patch", "vyoscluster", name, "--type=json", f"-p={json.dumps(failback)}")
        testbed.wait(lambda: ask(testbed, 80, shared) == WORD, PATIENCE_S, "the Service to answer")
        product.wait_condition(name, "Programmed")
        gate = "/etc/systemd/system/kube-proxy.service.d/late.conf"
        script = f"mkdir -p $(dirname {gate}); cat >{gate}; sync -f /etc"
        testbed.exec("node1", "sh", "-c", script, stdin="[Unit]\nConditionPathExists=/nonexistent\n")
        try:
            testbed.fault.power_off("node1")
            wait_only_holder(testbed, shared, "node2")
            testbed.fault.power_on("node1")
            product.wait_condition(name, "Degraded", says="kube-proxy", timeout_s=120)
            assert (testbed.holders(shared), ask(testbed, 80, shared)) == ({"node2"}, WORD)
        finally:
            testbed.exec("node1", "sh", "-c", f"rm {gate}; systemctl daemon-reload; systemctl start kube-proxy")
        wait_only_holder(testbed, shared, "node1")
        assert ask(testbed, 80, shared) == WORD
        product.wait_condition(name, "FailoverReady")


def test_script_in_a_pod_decides_and_its_update_moves_nothing(product: Product, tmp_path: Path) -> None:
    testbed, shared, path = product.testbed, "192.168.0.124", tmp_path / "script-check.yaml"
    text = (ROOT / "examples" / path.name).read_text()
    path.write_text(text := text.replace("python:3.13-alpine", f"localhost/vyos-cluster-agent:{VERSION}"))

    def updated_pods() -> int:
        return testbed.kubectl("logs", "--namespace=default", "--selector=app=router-check", "--tail=1").count(
            "updated"
        )

    with applied(product, path):
        product.wait_condition("scripted", "FailoverReady")
        before = product.status("scripted")["groups"]
        path.write_text(text.replace("    cut -f2", "    echo updated; cut -f2"))
        testbed.kubectl("apply", "-f", str(path))
        testbed.wait(lambda: updated_pods() == 2, 150, "the pods on both members to run the new script")
        assert product.status("scripted")["groups"] == before

        route = testbed.exec("node1", "ip", "-4", "route", "show", "default").split()
        testbed.exec("node1", "ip", "route", "del", *route)
        try:
            wait_only_holder(testbed, shared, "node2")
        finally:
            testbed.exec("node1", "ip", "route", "add", *route)
        product.wait_condition("scripted", "FailoverReady")


def test_address_of_the_control_plane_follows_a_ready_api_server(product: Product) -> None:
    """The testbed has one API server, so a proxy for it stands in on each node. test_static_pods.py tests the boot."""
    testbed, shared = product.testbed, "192.168.0.10"
    proxy = ("--socket-property=ListenStream=6443", "/lib/systemd/systemd-socket-proxyd")

    def version() -> str:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        with context.wrap_socket(testbed.socket("client", socket.AF_INET, socket.SOCK_STREAM)) as sock:
            sock.settimeout(10)
            sock.connect((shared, 6443))
            sock.sendall(b"GET /version HTTP/1.0\r\n\r\n")
            return str(json.loads(b"".join(iter(lambda: sock.recv(4096), b"")).partition(b"\r\n\r\n")[2])["major"])

    try:
        for node in testbed.nodes:
            testbed.exec(
                node, "systemd-run", "--collect", "--unit=api", *proxy, f"{layout.CTL_ADDRESS}:{layout.API_PORT}"
            )
        with applied(product, "control-plane.yaml"):
            for node, successor in (("node1", "node2"), ("node2", "node3")):
                testbed.exec(node, "systemctl", "stop", "api.socket", "api.service")
                wait_only_holder(testbed, shared, successor)
                assert version() == "1"
    finally:
        for node in testbed.nodes:
            testbed.exec(node, "sh", "-c", "systemctl stop api.socket api.service || true")
