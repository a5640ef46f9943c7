"""Follow the numbered steps of docs/operations.md for draining and rebooting the owner, while a client pings."""

import shlex
from pathlib import Path

import pytest

from documents import reading
from e2e import plugin
from e2e.booting import wait_for_boot
from e2e.pages import CLUSTER, begin, end
from e2e.services import SHARED
from testbed.machines import nodes
from testbed.product import Product
from testbed.shell import scaled

pytestmark = [pytest.mark.e2e_long, pytest.mark.timeout(scaled(600), func_only=True)]

PAGE = "docs/operations.md"
NOTICEABLE_MS = 2_000
"""Well below the dead interval, for which clients wait after a reboot without a handover."""


def test_steps_move_the_group_away_and_back(product: Product, tmp_path: Path) -> None:
    testbed = product.testbed

    def follow(command: str) -> str:
        done = plugin.kubectl(testbed.kubeconfig, *shlex.split(reading.quoted(PAGE, command))[1:])
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    try:
        begin(product, tmp_path / "start")
        testbed.kubectl("patch", "vyoscluster", CLUSTER, "--type=merge", '--patch={"spec": {"onCordon": "Standby"}}')
        product.wait_condition(CLUSTER, "Programmed")
        product.wait_condition(CLUSTER, "FailoverReady")
        assert testbed.holders(SHARED) == {"node1"}

        with testbed.probe(SHARED) as probe:
            assert "node2 could take over" in follow("kubectl vyos-cluster status")
            follow("kubectl drain node1 --ignore-daemonsets")
            testbed.wait(lambda: "node2" in follow("kubectl get vyosclusters"), 60, "node2 in the column OWNERS")
            assert testbed.holders(SHARED) == {"node2"}

            boot_id = nodes.boot_id("node1")
            testbed.fault.reboot("node1")
            wait_for_boot("node1", boot_id)

            follow("kubectl uncordon node1")
            follow("kubectl wait --for=condition=FailoverReady --timeout=5m vyoscluster/edge")
            follow("kubectl vyos-cluster force active edge/cluster --node node1")
            testbed.wait(lambda: testbed.holders(SHARED) == {"node1"}, 30, "the group to return")
        assert probe.longest_gap_ms < NOTICEABLE_MS, probe
    finally:
        testbed.kubectl("uncordon", "node1")
        testbed.mend()
        end(product)
