"""Run `vyos-cluster show status` with the chart's daemons, and compare each report exactly with VyOS's format.

The command uses the control socket in the container's file system. On a router it would use the same socket.
"""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

from testbed.layout import address, netns
from testbed.product import Product, group, manifest

pytestmark = pytest.mark.e2e
SHARED = "192.168.0.123"
PAIR = ("node1", "node2")
MONITOR = address("client")
SETTLE_S = 60
"""Seconds within which a router that boots becomes a member again."""
SOCKET = "run/vyos-cluster/control.sock"
PRIMARY = """=== Status report on primary node node1 ===

  Primary node1 (this node): {own}

  Secondary node2: {peer}

  Monitor 192.168.0.9: Reachable

  Resources [192.168.0.123/24/eth0]:
    {where}

"""
SECONDARY = """=== Status report on secondary node node2 ===

  Primary node1: {peer}

  Secondary node2 (this node): {own}

  Monitor 192.168.0.9: Reachable

  Resources [192.168.0.123/24/eth0]:
    {where}

"""


ACTIVE, STANDBY = "Active", "Active (standby)"


def primary(own: str, peer: str, where: str) -> str:
    return PRIMARY.format(own=own, peer=peer, where=where)


def secondary(own: str, peer: str, where: str) -> str:
    return SECONDARY.format(own=own, peer=peer, where=where)


def socket_of(node: str) -> Path:
    """Return the control socket of a node's daemon, which is found by its process's network namespace."""
    network = Path("/run/netns", netns(node)).stat().st_ino
    for process in Path("/proc").glob("[0-9]*"):
        try:
            is_daemon = b"heartbeat" in (process / "cmdline").read_bytes()
            if is_daemon and (process / "ns/net").stat().st_ino == network and (process / "root" / SOCKET).is_socket():
                return process / "root" / SOCKET
        except OSError:  # the process has ended
            continue
    raise AssertionError(f"no heartbeat daemon runs on {node}")


def show(node: str) -> tuple[int, str]:
    """Run the command on a node, and return its exit code and output."""
    command = [sys.executable, "-P", "-m", "vyos_cluster", "show", "status", "--socket", str(socket_of(node))]
    done = subprocess.run(command, capture_output=True, text=True, check=False, timeout=60)
    assert "Traceback" not in done.stderr
    return done.returncode, done.stdout or done.stderr


def wait_output(product: Product, node: str, text: str) -> None:
    """Wait until the command prints exactly this text on a node. A failure shows the actual output."""
    shown: list[tuple[int, str]] = []

    def so() -> bool:
        shown.append(show(node))
        return shown[-1] == (0, text)

    try:
        product.testbed.wait(so, SETTLE_S, f"the report of {node}")
    finally:
        assert shown[-1] == (0, text)


def test_report_matches_vyos_before_and_after_failover(product: Product) -> None:
    testbed = product.testbed
    groups = group("cluster", PAIR, f"{SHARED}/24/eth0", monitors=[MONITOR])
    wait_output(product, "node1", "Clustering is not configured\n")
    with product.cluster(manifest("status", groups)):
        active, here = "Active on primary node1", "Active on primary node1 (this node)"
        wait_output(product, "node1", primary(ACTIVE, STANDBY, here))
        wait_output(product, "node2", secondary(STANDBY, ACTIVE, active))
        testbed.fault.power_off("node1")
        testbed.wait_holder(SHARED, 15, other_than="node1")
        here = "Active on secondary node2 (this node)"
        wait_output(product, "node2", secondary(ACTIVE, "Down", here))
        testbed.fault.power_on("node1")
        testbed.wait(lambda: testbed.ready("node1"), 60, "node1 to be Ready")
        testbed.wait(lambda: product.status("status")["members"] == "2/2", 60, "node1 to be a member again")
        elsewhere = "Active on secondary node2"
        wait_output(product, "node1", primary(STANDBY, ACTIVE, elsewhere))
