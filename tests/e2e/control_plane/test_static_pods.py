"""Routers that start the heartbeat daemon by themselves (docs/platforms.md), with the files of `manifest`."""

from __future__ import annotations

import json
import time
from collections.abc import Iterator

import pytest
import yaml
from typer.testing import CliRunner

from e2e.watch import Holders
from testbed import layout
from testbed.api import Testbed
from testbed.containers.images import VERSION
from testbed.product import AGENTS_NAMESPACE, Product, group, manifest
from vyos_api.names import LABEL_HEARTBEAT
from vyos_cluster.__main__ import app
from vyos_cluster.convert.vrrp.command_lines import Command

pytestmark = pytest.mark.e2e_long

SHARED, PAIR = "192.168.0.123", ("node1", "node2")
CLUSTER = manifest("edge", group("g", PAIR, f"{SHARED}/24/eth0"))
POD_FILE, CONFIG_FILE = "/etc/kubernetes/manifests/vyos-cluster.yaml", "/etc/vyos-cluster/cluster.yaml"
UNITS = "/etc/systemd/system"
HANDOVER_MS = 1_000
"""Both routers hold the address during a planned move. A second owner would last for a dead interval."""
THROUGH_THE_SHARED_ADDRESS = {
    "api.socket": f"[Socket]\nListenStream={SHARED}:6443\nFreeBind=yes\n[Install]\nWantedBy=sockets.target",
    "api.service": f"[Service]\nExecStart=/lib/systemd/systemd-socket-proxyd {layout.CTL_ADDRESS}:{layout.API_PORT}",
    "kubelet.service.d/api.conf": "[Service]\nExecStartPre=cp /root/kubelet.conf /etc/kubernetes/kubelet.conf",
}


def printed(*words: str) -> str:
    return CliRunner().invoke(app, ["manifest", *words]).stdout


def write(testbed: Testbed, node: str, path: str, text: str) -> None:
    testbed.exec(node, "install", "-D", "--mode=600", "/dev/stdin", path, stdin=text)


def pods(product: Product, node: str) -> dict[str, bool]:
    """Return the containers of the agents' pods on a node, and whether they are ready."""
    listing = product.testbed.read(f"/api/v1/namespaces/{AGENTS_NAMESPACE}/pods", fieldSelector=f"spec.nodeName={node}")
    return {
        "+".join(c["name"] for c in pod["spec"]["containers"]): "deletionTimestamp" not in pod["metadata"]
        and any(c["type"] == "Ready" and c["status"] == "True" for c in pod["status"].get("conditions", ()))
        for pod in listing["items"]
    }


def label(product: Product, node: str) -> None:
    """Give a node only kube-sync, and wait until its old agent has gone."""
    product.testbed.kubectl("label", "node", node, f"{LABEL_HEARTBEAT}=static")
    product.testbed.wait(lambda: "heartbeat+kube-sync" not in pods(product, node), 60, "the agent to end")


def await_static(product: Product, node: str) -> None:
    product.testbed.wait(
        lambda: pods(product, node) == {"heartbeat": True, "kube-sync": True}, 120, f"the pods of {node}"
    )


def restore(product: Product, node: str) -> None:
    product.testbed.exec(node, "rm", "-f", POD_FILE, CONFIG_FILE)
    product.testbed.wait(lambda: "heartbeat" not in pods(product, node), 60, "the static pod to end")
    product.testbed.kubectl("label", "node", node, f"{LABEL_HEARTBEAT}-")
    product.testbed.wait(lambda: pods(product, node) == {"heartbeat+kube-sync": True}, 120, f"the agent of {node}")


@pytest.fixture
def static(product: Product) -> Iterator[None]:
    product.upgrade("--set=agents.staticPods.enabled=true")
    yield
    product.testbed.mend()
    for node in PAIR:
        restore(product, node)
        product.testbed.exec(node, "sh", "-c", "rm -f /var/lib/vyos-cluster/*.adopted")
    product.upgrade("--set=agents.staticPods.enabled=false")


@pytest.mark.usefixtures("static")
@pytest.mark.timeout(400, func_only=True)
def test_start_from_a_file_then_takeover_then_cold_start(product: Product, holders: Holders) -> None:
    testbed = product.testbed
    for node in PAIR:
        label(product, node)
        write(testbed, node, CONFIG_FILE, json.dumps(CLUSTER))
        write(testbed, node, POD_FILE, printed("static-pod", "--host-services"))
    for node in PAIR:
        await_static(product, node)
    owner = testbed.wait_holder(SHARED)
    holders.watch(SHARED)
    with testbed.probe(SHARED) as probe:
        product.apply(CLUSTER)
        for kind, status in (("Programmed", "True"), ("Available", "True"), ("Degraded", "False")):
            product.wait_condition("edge", kind, status)
    try:
        assert (probe.lost, holders.history(SHARED)) == (0, [f"0 ms: {owner}"])
        for node in PAIR:
            testbed.exec(node, "rm", CONFIG_FILE)
        cold_start(product)
    finally:
        product.delete("edge")
    testbed.wait(lambda: not testbed.holders(SHARED), 60, "the daemons to release the deleted cluster")


def cold_start(product: Product) -> None:
    """Cut the power of all nodes, whose kubelets then reach the API server only through the shared address."""
    testbed = product.testbed
    try:
        for node in testbed.nodes:
            config = yaml.safe_load(testbed.exec(node, "cat", "/etc/kubernetes/kubelet.conf"))
            config["clusters"][0]["cluster"] |= {
                "server": f"https://{SHARED}:6443",
                "tls-server-name": layout.CTL_ADDRESS,
            }
            write(testbed, node, "/root/kubelet.conf", json.dumps(config))
            for name, text in THROUGH_THE_SHARED_ADDRESS.items():
                write(testbed, node, f"{UNITS}/{name}", text)
            testbed.exec(node, "systemctl", "enable", "api.socket")
        for node in testbed.nodes:
            testbed.fault.power_off(node)
        begun_s = time.monotonic()
        for node in testbed.nodes:
            testbed.fault.power_on(node)
        owner = testbed.wait_holder(SHARED, 90)
        print(f"\nthe group has an owner {time.monotonic() - begun_s:.0f} s after the power has returned")
        testbed.wait(lambda: all(map(testbed.ready, testbed.nodes)), 90, "all nodes to be Ready")
        assert f"{SHARED}:6443" in testbed.exec("node3", "ss", "-tn", "state", "established")
        for node in PAIR:
            await_static(product, node)
        product.wait_owner("edge", "g", owner, 90)
    finally:
        for node in testbed.nodes:
            undo = f"systemctl disable --now api.socket; cd {UNITS}; rm -f {' '.join(THROUGH_THE_SHARED_ADDRESS)}"
            testbed.exec(node, "sh", "-c", f"{undo}; systemctl daemon-reload")
            testbed.fault.power_off(node)  # a boot restores the kubelet's own configuration
        testbed.mend()


@pytest.mark.usefixtures("static")
@pytest.mark.timeout(400, func_only=True)
def test_change_to_static_pods_and_back(product: Product, holders: Holders) -> None:
    testbed = product.testbed
    with product.cluster(CLUSTER):
        holders.watch(SHARED)
        with testbed.probe(SHARED) as probe:
            for node in PAIR:
                label(product, node)
                write(testbed, node, POD_FILE, printed("static-pod", "--host-services"))
                await_static(product, node)
            product.wait_condition("edge", "Degraded", "False")
            for node in PAIR:
                restore(product, node)
        assert (probe.lost, holders.without_holder_ms(SHARED)) == (0, 0), holders.history(SHARED)
        assert holders.overlap_ms(SHARED) < HANDOVER_MS, holders.history(SHARED)


def test_systemd_unit_serves_reloads_and_hands_over(testbed: Testbed) -> None:
    """The nodes have no Python, so the unit runs in the file system of the agent's image."""
    check = {"name": "user", "exec": {"command": "as-nobody"}, "timeout": "5s", "onFailure": "Release"}
    executable, as_nobody = "/etc/vyos-cluster/hooks/as-nobody", Command(("true",), ("nobody",)).line()
    spec = manifest("plain", group("g", PAIR, f"{SHARED}/24/eth0", checks=[check]))
    unit, image = f"{UNITS}/vyos-cluster.service", f"localhost/vyos-cluster-agent:{VERSION}"
    own = ("--control=/run/plain/control.sock", "--state=/var/lib/plain")  # beside the node's agent
    root = "[Service]\nRootDirectory=/mnt\nBindReadOnlyPaths=/etc/vyos-cluster\n"
    root += "RuntimeDirectory=\nRuntimeDirectory=plain\n"
    root += "StateDirectory=\nStateDirectory=plain\nOOMScoreAdjust=0\n"
    try:
        for node in PAIR:
            testbed.exec(node, "ctr", "-n", "k8s.io", "images", "mount", "--rw", image, "/mnt")
            program = testbed.exec(node, "sh", "-c", "find /mnt -xdev -name vyos-cluster-heartbeat").split()[0]
            write(testbed, node, unit, printed("systemd-unit", f"--program={program.removeprefix('/mnt')}", "--", *own))
            write(testbed, node, f"{unit}.d/image.conf", root)
            write(testbed, node, executable, f"#!/bin/sh\nexec {as_nobody}\n")
            testbed.exec(node, "chmod", "700", executable)
            write(testbed, node, CONFIG_FILE, json.dumps(spec))
            testbed.exec(node, "systemctl", "start", "vyos-cluster")
            testbed.exec(node, "test", "-S", "/run/plain/control.sock")
        assert testbed.wait_holder(SHARED) == "node1"
        spec["spec"]["groups"][0] |= {"connectionSync": {}, "services": [f"{SHARED}/24/eth0", "192.168.0.124/24/eth0"]}
        for node in PAIR:
            write(testbed, node, CONFIG_FILE, json.dumps(spec))
            testbed.exec(node, "systemctl", "reload", "vyos-cluster")
        assert testbed.wait_holder("192.168.0.124") == "node1"
        testbed.wait(lambda: ":694 " in testbed.exec("node1", "ss", "-tn", "state", "established"), 30, "the stream")
        testbed.exec("node1", "systemctl", "stop", "vyos-cluster")
        assert testbed.holders(SHARED) == {"node2"}
    finally:
        for node in PAIR:
            print(testbed.exec(node, "journalctl", "-uvyos-cluster", "-n20"))
            testbed.exec(node, "rm", "-f", executable)
            undo = f"systemctl stop vyos-cluster; rm -rf {unit} {unit}.d {CONFIG_FILE}; systemctl daemon-reload"
            testbed.exec(node, "sh", "-c", f"{undo}; ctr -n k8s.io images unmount --rm /mnt; true")
