"""A clean shutdown of the owner's node, with the defaults of the kubelet, the chart and the intervals.

systemd does not wait for the pods before it stops networking.service, so the owner gets ifupdown. Other nodes of the
testbed have no such service, so their network works until the end, and their kubelets delay a shutdown.
"""

from __future__ import annotations

import time
from collections.abc import Iterator

import pytest
import yaml

from e2e.debian_machines import copy_package_sources, run_online
from testbed.machines import nodes
from testbed.product import HOST_SERVICES, Product, group, manifest

pytestmark = [pytest.mark.e2e_long, pytest.mark.timeout(400, func_only=True)]

OWNER = "node1"
STANDBY = "node2"
SHARED = "192.168.0.123"
GAP_MAX_MS = 2_000
KUBELET_FILE = "/etc/kubernetes/kubelet.yaml"
"""The testbed restores it at each boot."""


@pytest.fixture(scope="module")
def default_chart(release: Product) -> Iterator[None]:
    release.install_if_missing()
    release.upgrade(f"--set={HOST_SERVICES}=false")
    yield
    release.upgrade(f"--set={HOST_SERVICES}=true")


@pytest.fixture(scope="module")
def with_ifupdown(release: Product) -> Iterator[None]:
    """Let ifupdown manage the owner's eth0. It gets a spare address, because the testbed adds the node's own."""
    copy_package_sources(OWNER)
    run_online(OWNER, "apt-get update\napt-get install --yes --no-install-recommends ifupdown")
    interfaces = "auto eth0\niface eth0 inet static\n address 192.0.2.1/24\n"
    nodes.execute(OWNER, "tee", "/etc/network/interfaces", stdin=interfaces)
    nodes.execute(OWNER, "systemctl", "restart", "networking")
    yield
    release.testbed.mend()
    # Without its state, ifupdown leaves eth0 up when it is removed.
    script = """
        rm -r /run/network /etc/network/interfaces
        apt-get purge --yes ifupdown
        ip address delete 192.0.2.1/24 dev eth0
        truncate --size=0 /etc/resolv.conf
    """
    nodes.execute(OWNER, "sh", "-c", script)


@pytest.fixture
def pair(default_chart: None, with_ifupdown: None, product: Product) -> Iterator[str]:
    """Return the name of a cluster that is ready for a failover. Its owner's kubelet does not delay a shutdown."""
    settings = yaml.safe_load(nodes.execute(OWNER, "cat", KUBELET_FILE))
    defaults = {name: value for name, value in settings.items() if not name.startswith("shutdownGrace")}
    nodes.execute(OWNER, "tee", KUBELET_FILE, stdin=yaml.safe_dump(defaults))
    nodes.execute(OWNER, "systemctl", "restart", "kubelet")

    intervals = {"keepaliveInterval": "5s", "deadInterval": "20s", "initDeadInterval": "30s"}
    members = group("g", (OWNER, STANDBY), f"{SHARED}/24/eth0")
    with product.cluster(manifest("reboot", members, monitorDeadInterval="20s", **intervals)) as name:
        product.wait_condition(name, "FailoverReady")
        assert product.testbed.holders(SHARED) == {OWNER}
        yield name
        product.testbed.kubectl("uncordon", OWNER)
        product.testbed.mend()
        product.wait_rollout()
    for node in (OWNER, STANDBY):
        product.wait_no_clusters(node)


@pytest.mark.parametrize("is_drained", [False, True], ids=["undrained", "drained"])
@pytest.mark.parametrize("command", ["reboot", "poweroff"])
def test_clean_shutdown_hands_over(product: Product, pair: str, command: str, is_drained: bool) -> None:
    testbed = product.testbed
    if is_drained:
        testbed.kubectl("drain", OWNER, "--ignore-daemonsets", "--delete-emptydir-data")
        assert testbed.holders(SHARED) == {OWNER}, "the shutdown must move the group, not the drain"
    boot_id = nodes.boot_id(OWNER)
    with testbed.probe(SHARED) as probe:
        time.sleep(0.5)
        nodes.execute(OWNER, "systemctl", command)
        testbed.wait_holder(SHARED, 60, other_than=OWNER)
        if command == "reboot":
            testbed.wait(lambda: nodes.boot_id(OWNER) not in (boot_id, None), 120, "the next boot")
        else:
            testbed.wait(lambda: testbed.on_since_s(OWNER) is None, 120, "the end of the shutdown")
        time.sleep(1)
    print(f"the longest gap is {probe.longest_gap_ms} ms")
    assert testbed.holders(SHARED) == {STANDBY}
    assert probe.longest_gap_ms < GAP_MAX_MS

    testbed.mend()
    product.wait_rollout()
    product.wait_condition(pair, "FailoverReady")


def test_maintenance_of_systemd_moves_nothing(product: Product, pair: str) -> None:
    script = """
        systemctl daemon-reload
        systemctl daemon-reexec
        apt-get install --reinstall --yes systemd
        systemctl restart systemd-journald systemd-logind ssh containerd kubelet
        systemctl restart systemd-user-sessions
        systemctl stop systemd-user-sessions
        sleep 2
        systemctl start systemd-user-sessions
    """
    request = {"op": "history"}
    before = product.ask(OWNER, request)["clusters"]
    run_online(OWNER, script)
    product.wait_rollout()
    assert product.ask(OWNER, request)["clusters"] == before
    assert product.testbed.holders(SHARED) == {OWNER}
