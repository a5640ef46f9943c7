"""Follow the five steps of docs/from-keepalived.md, from a running keepalived to a VyosCluster."""

from __future__ import annotations

import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml

from e2e.watch import Holders
from testbed.product import Manifest, Product
from testbed.shell import progress

pytestmark = pytest.mark.e2e_long

SHARED = "192.168.0.123"
PRIORITIES = {"node1": 150, "node2": 100}
CONF_PATH = "/etc/keepalived/keepalived.conf"
CONF = """
vrrp_instance edge {{
    interface eth0
    state BACKUP
    virtual_router_id 51
    priority {priority}
    advert_int 1
    virtual_ipaddress {{
        {address}/24
    }}
}}
"""
VRRP_DEAD_MS = 3_600
"""The migration must interrupt clients for less than a failover of keepalived does (RFC 3768, section 6.1)."""


@pytest.fixture
def converted(product: Product, tmp_path: Path) -> Iterator[Manifest]:
    """Run keepalived on two routers, and return what `vyos-cluster convert` makes of their configurations."""
    testbed = product.testbed
    testbed.wait(lambda: not testbed.holders(SHARED), 30, "the cluster of the previous test to release the address")
    for node, priority in PRIORITIES.items():
        text = CONF.format(priority=priority, address=SHARED)
        (tmp_path / node).write_text(text)
        testbed.exec(node, "tee", CONF_PATH, stdin=text)
        testbed.exec(node, "systemctl", "enable", "--now", "keepalived")
    try:
        testbed.wait(lambda: testbed.holders(SHARED) == {"node1"}, 30, "node1 to be the master")
        command = [str(Path(sys.executable).with_name("vyos-cluster")), "convert"]
        cluster = yaml.safe_load(subprocess.check_output([*command, *(f"{n}={tmp_path / n}" for n in PRIORITIES)]))
        cluster["spec"]["preSharedSecret"] = {"value": "a new secret"}
        yield cluster
    finally:
        for node in PRIORITIES:
            testbed.exec(node, "systemctl", "stop", "keepalived")
            testbed.exec(node, "rm", CONF_PATH)


def test_only_the_last_step_of_the_migration_interrupts_clients(
    product: Product, converted: Manifest, holders: Holders, capsys: pytest.CaptureFixture[str]
) -> None:
    testbed = product.testbed
    (group,) = converted["spec"]["groups"]
    group["maintenance"] = list(PRIORITIES)
    holders.watch(SHARED)
    with product.cluster(converted, settle=False) as name:
        testbed.wait(lambda: product.status(name).get("members") == "2/2", 40, "both members to be alive")
        testbed.exec("node2", "systemctl", "disable", "--now", "keepalived")
        del group["maintenance"]
        product.apply(converted)
        product.wait_condition(name, "Programmed")
        product.wait_condition(name, "Available", "False", reason="AddressOccupied")
        assert holders.history(SHARED) == ["0 ms: node1"]
        with testbed.probe(SHARED, interval_ms=1) as probe:
            time.sleep(0.5)  # the probe needs answers before the gap
            testbed.exec("node1", "systemctl", "disable", "--now", "keepalived")
            product.wait_condition(name, "Available")
            time.sleep(0.5)
        assert testbed.holders(SHARED) == {"node1"}
        assert holders.overlap_ms(SHARED) == 0, holders.history(SHARED)
        assert probe.longest_gap_ms < VRRP_DEAD_MS, (probe, holders.history(SHARED))
    with capsys.disabled():
        progress(f"the client got no answer for {probe.longest_gap_ms:.0f} ms")
