"""The README's commands lead to a failover with its values, and what these turn off names the value for it."""

from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml

from documents import reading
from documents.running import marked
from e2e import pages
from testbed.product import Product, group, manifest

pytestmark = pytest.mark.e2e_long

PAIR = ("node1", "node2")
SHARED = "192.168.0.123"
ADDRESS = "192.168.0.124/24/eth0"
VALUE = "agents.hostServices.enabled"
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
    product.upgrade(f"--set={VALUE}={enabled}")
    yield product
    product.upgrade(f"--set={VALUE}=true")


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
            print(with_values.wait_condition(name, "Degraded", says=VALUE)["message"])
