"""The loss of the node on which the leader of the operators runs: a standby keeps the status up to date.

The chart keeps the operators apart if it finds two nodes for them. With one worker, that must block nothing.
"""

from __future__ import annotations

import contextlib
import json
import time
from collections.abc import Iterator

import pytest

from testbed.layout import NODES
from testbed.product import CHART, NAME, NAMESPACE, OPERATOR, OPERATORS, Product, group, manifest
from testbed.shell import progress

pytestmark = pytest.mark.e2e_long

SHARED = "192.168.0.123"
CONTROL_PLANE_TAINT = "node-role.kubernetes.io/control-plane:NoSchedule"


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
    """Return the node of each operator pod, or "" while it has none. A reboot leaves ended pods, which are omitted."""
    pods = product.testbed.get("pods", f"-n{NAMESPACE}", OPERATORS)["items"]
    return {
        pod["metadata"]["name"]: pod["spec"].get("nodeName", "")
        for pod in pods
        if "deletionTimestamp" not in pod["metadata"] and pod["status"]["phase"] not in ("Succeeded", "Failed")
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


@contextlib.contextmanager
def only_workers(product: Product, *workers: str) -> Iterator[None]:
    """Taint all other nodes like those of a control plane, and restore the usual release at the end."""
    testbed = product.testbed
    others = [node for node in NODES if node not in workers]
    testbed.kubectl("taint", "nodes", *others, CONTROL_PLANE_TAINT)
    try:
        yield
    finally:
        testbed.mend()
        testbed.kubectl("taint", "nodes", *others, f"{CONTROL_PLANE_TAINT}-")
        testbed.kubectl("uncordon", *workers)
        product.upgrade("--set=operator.podAnnotations=null")


def upgrade(product: Product, revision: str, *more: str) -> None:
    """Replace the operator's pods with `helm upgrade`, and let them run on any node."""
    values = ("--set=operator.nodeSelector=null", f"--set=operator.podAnnotations.revision={revision}")
    release = (NAME, str(CHART), f"--namespace={NAMESPACE}")
    product.testbed.helm("upgrade", *release, "--reset-then-reuse-values", *values, *more)


def ready_revisions(product: Product) -> list[str | None]:
    """Return the `revision` of `upgrade` for each operator that is ready and not terminating."""
    pods = product.testbed.get("pods", f"-n{NAMESPACE}", OPERATORS)["items"]
    return [
        pod["metadata"].get("annotations", {}).get("revision")
        for pod in pods
        if "deletionTimestamp" not in pod["metadata"]
        and any(c["type"] == "Ready" and c["status"] == "True" for c in pod["status"].get("conditions", ()))
    ]


def drain(product: Product, node: str) -> None:
    product.testbed.kubectl("drain", node, "--ignore-daemonsets", "--delete-emptydir-data", "--timeout=50s")


@pytest.mark.timeout(600, func_only=True)
def test_operators_are_apart_again_when_the_second_node_is_back(product: Product) -> None:
    testbed = product.testbed

    def assert_apart() -> None:
        product.wait_rollout()
        assert sorted(operators(product).values()) == ["node1", "node2"]

    with only_workers(product, "node1", "node2"):
        upgrade(product, "first")
        assert_apart()

        testbed.fault.power_off("node2")
        testbed.wait(lambda: "node2" not in operators(product).values(), 90, "the eviction of node2's operator")
        testbed.mend()
        assert_apart()
        print(f"the status was written again after {measure_status_pause_s(product):.1f} s")
        assert_apart()

        testbed.fault.shutdown("node2")
        testbed.wait(lambda: testbed.on_since_s("node2") is None, 60, "node2 to shut down")
        testbed.mend()
        assert_apart()

        drain(product, "node1")
        testbed.kubectl("uncordon", "node1")
        assert_apart()


@pytest.mark.timeout(400, func_only=True)
def test_operator_is_upgraded_while_one_of_two_nodes_is_down(product: Product) -> None:
    testbed = product.testbed
    with only_workers(product, "node1", "node2"):
        upgrade(product, "first")
        product.wait_rollout()
        testbed.fault.power_off("node2")
        testbed.wait(lambda: "node2" not in operators(product).values(), 90, "the eviction of node2's operator")
        upgrade(product, "second")
        testbed.wait(lambda: ready_revisions(product) == ["second"], 60, "the new operator to replace the old one")
        testbed.mend()
        product.wait_rollout()
        assert sorted(operators(product).values()) == ["node1", "node2"]


@pytest.mark.timeout(400, func_only=True)
def test_one_worker_is_upgraded_and_drained(product: Product) -> None:
    with only_workers(product, "node1"):
        upgrade(product, "first", "--wait")
        product.wait_rollout()
        assert ready_revisions(product) == ["first", "first"]
        drain(product, "node1")
