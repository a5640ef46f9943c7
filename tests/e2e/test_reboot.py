"""A reboot of the owner on a node with ifupdown, with and without the kubelet's setting of docs/install.md.

At a shutdown, systemd does not wait for the pods before it stops networking.service. Other nodes of the testbed have no
such service, so their network works until the end, and their kubelets have the setting.
"""

from __future__ import annotations

import time
from collections.abc import Iterator

import pytest
import yaml

from documents import reading
from e2e.debian_machines import copy_package_sources, run_online
from testbed.machines import nodes
from testbed.product import Product, group, manifest

pytestmark = [pytest.mark.e2e_long, pytest.mark.timeout(400, func_only=True)]

OWNER = "node1"
SHARED = "192.168.0.123"
DEAD_MS = 6_000
KUBELET_FILE = "/etc/kubernetes/kubelet.yaml"
"""The testbed restores it at each boot."""
(ADVICE,) = (yaml.safe_load(block.text) for block in reading.fences("docs/install.md") if "shutdownGrace" in block.text)


@pytest.fixture
def with_ifupdown(product: Product) -> Iterator[Product]:
    """Let ifupdown manage the owner's eth0. It gets a spare address, because the testbed adds the node's own."""
    copy_package_sources(OWNER)
    run_online(OWNER, "apt-get update\napt-get install --yes --no-install-recommends ifupdown")
    interfaces = "auto eth0\niface eth0 inet static\n address 192.0.2.1/24\n"
    nodes.execute(OWNER, "tee", "/etc/network/interfaces", stdin=interfaces)
    nodes.execute(OWNER, "systemctl", "restart", "networking")
    yield product
    product.testbed.mend()
    # Without its state, ifupdown leaves eth0 up when it is removed.
    script = """
        rm -r /run/network /etc/network/interfaces
        apt-get purge --yes ifupdown
        ip address delete 192.0.2.1/24 dev eth0
        truncate --size=0 /etc/resolv.conf
    """
    nodes.execute(OWNER, "sh", "-c", script)


def test_reboot_hands_over_only_with_the_kubelets_shutdown_grace_period(with_ifupdown: Product) -> None:
    by_default_ms = reboot_gap_ms(with_ifupdown, {})
    as_advised_ms = reboot_gap_ms(with_ifupdown, ADVICE)
    print(f"the longest gap is {by_default_ms} ms by default, and {as_advised_ms} ms with {ADVICE}")
    assert by_default_ms > DEAD_MS / 2, "the standby must have waited for deadInterval"
    assert as_advised_ms < DEAD_MS / 4


def reboot_gap_ms(product: Product, shutdown_settings: dict[str, str]) -> int:
    """Reboot the owner with these settings of its kubelet. Returns a client's longest time without a reply."""
    testbed = product.testbed
    settings = yaml.safe_load(nodes.execute(OWNER, "cat", KUBELET_FILE))
    others = {name: value for name, value in settings.items() if not name.startswith("shutdownGrace")}
    nodes.execute(OWNER, "tee", KUBELET_FILE, stdin=yaml.safe_dump(others | shutdown_settings))
    nodes.execute(OWNER, "systemctl", "restart", "kubelet")
    if shutdown_settings:
        testbed.wait(lambda: "kubelet" in nodes.execute(OWNER, "systemd-inhibit", "--list"), 60, "the kubelet's lock")

    pair = manifest("reboot", group("g", (OWNER, "node2"), f"{SHARED}/24/eth0"), deadInterval=f"{DEAD_MS}ms")
    pair["spec"]["initDeadInterval"] = f"{2 * DEAD_MS}ms"
    with product.cluster(pair) as name:
        product.wait_condition(name, "FailoverReady")
        assert testbed.holders(SHARED) == {OWNER}
        with testbed.probe(SHARED) as probe:
            time.sleep(0.5)
            testbed.fault.shutdown(OWNER)  # unlike a real machine, the node would be back within deadInterval
            testbed.wait_holder(SHARED, 60, other_than=OWNER)
            time.sleep(1)
        testbed.wait(lambda: testbed.on_since_s(OWNER) is None, 60, "the end of the shutdown")
        testbed.mend()
        product.wait_rollout()
    for node in (OWNER, "node2"):
        product.wait_no_clusters(node)
    return probe.longest_gap_ms
