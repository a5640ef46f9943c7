"""The loss of the node on which the leader of the operators runs: a standby keeps the status up to date."""

from __future__ import annotations

import json
import time
from collections.abc import Iterator

import pytest

from testbed.layout import NODES
from testbed.product import NAMESPACE, OPERATOR, OPERATORS, Product, group, manifest
from testbed.shell import progress

pytestmark = pytest.mark.e2e_long

SHARED = "192.168.0.123"


@pytest.fixture
def spread(product: Product) -> Iterator[Product]:
    """Let the operators run on any node. In other tests, they run on a node that is never switched off."""
    testbed = product.testbed
    place = testbed.get(OPERATOR, f"-n{NAMESPACE}")["spec"]["template"]["spec"]["nodeSelector"]
    _select(product, None)
    testbed.wait(lambda: leader(product), 30, "one of the new operators to be the leader")
    yield product
    testbed.mend()
    _select(product, place)


def _select(product: Product, place: dict[str, str] | None) -> None:
    """Replace the nodeSelector of the operators."""
    patch = {"spec": {"template": {"spec": {"nodeSelector": place}}}}
    product.testbed.kubectl("patch", f"-n{NAMESPACE}", OPERATOR, "--type=merge", f"-p={json.dumps(patch)}")
    product.wait_rollout()


def operators(product: Product) -> dict[str, str]:
    """Return the node of each operator pod."""
    pods = product.testbed.get("pods", f"-n{NAMESPACE}", OPERATORS)["items"]
    return {
        p["metadata"]["name"]: p["spec"].get("nodeName", "") for p in pods if "deletionTimestamp" not in p["metadata"]
    }


def holder(product: Product) -> str:
    """Return the name of the operator's pod that holds the Lease, or an empty string."""
    lease = product.testbed.get("lease", "vyos-cluster-operator", f"-n{NAMESPACE}")
    return str(lease["spec"].get("holderIdentity") or "")


def leader(product: Product) -> str | None:
    """Return the node of the operator that is the leader; None while there is none."""
    return operators(product).get(holder(product))


def measure_status_pause_s(product: Product) -> float:
    """Switch off the leader's node, which also owns a group. Return the seconds until the status shows that."""
    testbed = product.testbed
    assert len(set(operators(product).values())) == 2, "the operators must run on different nodes"
    lost = testbed.wait(lambda: leader(product), 30, "a leader")
    successor = next(node for node in NODES if node != lost)
    (standby,) = (name for name, node in operators(product).items() if node != lost)
    with product.cluster(manifest("standby", group("g", (lost, successor), f"{SHARED}/24/eth0"))) as name:
        assert product.status(name)["owners"] == f"g={lost}"
        off_s = time.monotonic()
        testbed.fault.power_off(lost)
        testbed.wait(lambda: product.status(name)["owners"] == f"g={successor}", 90, "the status to be written again")
        pause_s = time.monotonic() - off_s
        assert holder(product) == standby, "the standby must continue, not a pod that Kubernetes creates later"
        testbed.mend()
        product.wait_rollout()
    return pause_s


@pytest.mark.timeout(400, func_only=True)
def test_standby_operator_takes_over_when_the_leaders_node_fails(
    spread: Product, capsys: pytest.CaptureFixture[str]
) -> None:
    pause_s = measure_status_pause_s(spread)
    with capsys.disabled():
        progress(f"the status was written again after {pause_s:.1f} s")
