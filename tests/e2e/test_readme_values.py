"""The README's values run its first manifest, and what they turn off names the value that turns it on."""

import pytest
import yaml

from documents import reading
from testbed.product import NAMESPACE, Product, group, manifest, secret_for

pytestmark = pytest.mark.e2e_long

PAIR = ("node1", "node2")
ADDRESS = "192.168.0.124/24/eth0"
VALUE = "agents.hostServices.enabled"
SCRIPT = {"name": "script", "exec": {"command": "healthy"}, "onFailure": "Release"}
NEED_SYSTEMD = (
    manifest("service", group("g", PAIR, ADDRESS, "ssh")),
    manifest("script", group("g", PAIR, ADDRESS, checks=[SCRIPT])),
    manifest("unit", group("g", PAIR, ADDRESS, checks=[{"name": "running", "unit": {"name": "haproxy"}}])),
    manifest("fence", group("g", PAIR, ADDRESS), fence="Nftables"),
)


@pytest.mark.timeout(400, func_only=True)
def test_first_manifest_is_healthy_and_others_name_the_value(product: Product) -> None:
    enabled = yaml.safe_load(reading.text("examples/values.yaml"))["agents"]["hostServices"]["enabled"]
    first = yaml.safe_load(next(fence.text for fence in reading.fences("README.md") if fence.language == "yaml"))
    secret = secret_for(first)
    product.apply(secret)
    try:
        product.upgrade(f"--set={VALUE}={enabled}")
        with product.cluster(first) as name:
            product.wait_condition(name, "Degraded", "False")
        for cluster in NEED_SYSTEMD:
            with product.cluster(cluster, settle=False) as name:
                print(product.wait_condition(name, "Degraded", says=VALUE)["message"])
    finally:
        product.upgrade(f"--set={VALUE}=true")
        product.testbed.kubectl("delete", "secret", secret["metadata"]["name"], f"-n{NAMESPACE}")
