"""The README's commands lead to a failover with its values, and what these turn off names the value for it."""

from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml

from documents import reading
from documents.running import marked
from e2e import pages
from e2e.booting import wait_for_success
from testbed.product import HOST_SERVICES, ROOT, Product, group, manifest

pytestmark = pytest.mark.e2e_long

PAIR = ("node1", "node2")
SHARED = "192.168.0.123"
ADDRESS = "192.168.0.124/24/eth0"
SCRIPT = {"name": "script", "exec": {"command": "healthy"}, "onFailure": "Release"}
NEED_SYSTEMD = (
    manifest("service", group("g", PAIR, ADDRESS, "ssh")),
    manifest("script", group("g", PAIR, ADDRESS, checks=[SCRIPT])),
    manifest("unit", group("g", PAIR, ADDRESS, checks=[{"name": "running", "unit": {"name": "haproxy"}}])),
    manifest("fence", group("g", PAIR, ADDRESS), fence="Nftables"),
)


@pytest.fixture
def with_values(product: Product) -> Iterator[Product]:
    enabled = yaml.safe_load(reading.text("examples/values.yaml"))["agents"]["hostServices"]["enabled"]
    product.upgrade(f"--set={HOST_SERVICES}={enabled}")
    yield product
    product.upgrade(f"--set={HOST_SERVICES}=true")


@pytest.mark.timeout(400, func_only=True)
def test_example_becomes_ready_and_fails_over(with_values: Product, tmp_path: Path) -> None:
    testbed = with_values.testbed
    apply, show = marked("README.md", "readme")
    try:
        pages.follow("README.md", with_values, tmp_path / "apply", [apply])
        for condition in ("Ready", "FailoverReady"):
            with_values.wait_condition(pages.CLUSTER, condition)
        pages.follow("README.md", with_values, tmp_path / "show", [show])
        testbed.fault.power_off("node1")
        testbed.wait(lambda: testbed.holders(SHARED) == {"node2"}, 60, "node2 to take over")
    finally:
        testbed.mend()
        with_values.wait_rollout()
        pages.end(with_values)


@pytest.mark.timeout(400, func_only=True)
def test_features_that_need_systemd_name_the_value(with_values: Product) -> None:
    for cluster in NEED_SYSTEMD:
        with with_values.cluster(cluster, settle=False) as name:
            print(with_values.wait_condition(name, "Degraded", says=HOST_SERVICES)["message"])


@pytest.mark.timeout(600, func_only=True)
def test_example_of_the_vyos_manual_needs_only_that_value(product: Product) -> None:
    testbed = product.testbed
    example = str(ROOT / "examples/vyos-manual.yaml")

    def with_ssh() -> set[str]:
        return {node for node in PAIR if testbed.exec(node, "systemctl", "show", "-PActiveState", "ssh") == "active\n"}

    product.uninstall()
    product.install()
    try:
        testbed.kubectl("apply", "-f", example)
        testbed.wait(lambda: HOST_SERVICES in testbed.kubectl("get", "vyosclusters", "-o", "wide"), 90, "the advice")
        assert with_ssh() == set(PAIR)

        product.upgrade(f"--set={HOST_SERVICES}=true")
        for condition in ("Ready", "FailoverReady"):
            product.wait_condition("edge", condition, timeout_s=90)
        owner = testbed.wait_holder(SHARED)
        (standby,) = set(PAIR) - {owner}
        assert with_ssh() == {owner}

        testbed.fault.power_off(owner)
        testbed.wait_holder(SHARED, 60, other_than=owner)
        wait_for_success(standby, "systemctl is-active ssh")
    finally:
        testbed.mend()
        product.wait_rollout()
        testbed.kubectl("delete", "--ignore-not-found", "-f", example)
        testbed.wait(lambda: with_ssh() == set(PAIR), 60, "ssh to run on both nodes again")
        product.uninstall()
