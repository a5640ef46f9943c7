"""`helm test` with its real pod and permissions, and with an address that moves and is then removed."""

from __future__ import annotations

import subprocess

import pytest

from testbed.api import environment
from testbed.product import CHART, NAME, NAMESPACE, Product
from testbed.programs.bins import bins

pytestmark = [pytest.mark.e2e, pytest.mark.timeout(400, func_only=True)]
ADDRESS = "192.0.2.123"
"""The test address in the chart's default values."""


def test_helm_test_moves_and_removes_its_test_address(product: Product) -> None:
    testbed = product.testbed
    _set(product, interface="eth0")
    try:
        command = [str(bins() / "helm"), "test", NAME, f"--namespace={NAMESPACE}", "--timeout=240s"]
        done = subprocess.run(command, env=environment(), capture_output=True, text=True, timeout=280, check=False)
    finally:
        _set(product, interface="")
    output = done.stdout + done.stderr
    assert done.returncode == 0, output
    assert "passed: " in output
    assert f"node1 owns {ADDRESS}/32/eth0" in output
    assert "node2 took over " in output
    assert f"only node2 answers for {ADDRESS}/32 on the LAN" in output
    assert testbed.kubectl("get", "vyosclusters,clusterroles", "-oname").count("vyos-cluster-test") == 0
    testbed.wait(lambda: not testbed.holders(ADDRESS), 20, f"{ADDRESS} to go")


def _set(product: Product, interface: str) -> None:
    """Set the chart's value test.interface, on which no running pod depends."""
    where = (f"--namespace={NAMESPACE}", "--reset-then-reuse-values", f"--set=test.interface={interface}")
    product.testbed.helm("upgrade", NAME, str(CHART), *where)
    product.wait_rollout()
