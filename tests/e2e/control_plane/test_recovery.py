"""The disasters of docs/operations.md. Each test prints for how long no router had the address."""

from __future__ import annotations

import time

import pytest

from e2e.watch import Holders
from testbed import lifecycle
from testbed.machines import daemons
from testbed.paths import STATE
from testbed.product import AGENTS_NAMESPACE, NAMESPACE, Product, group, manifest
from testbed.shell import run
from vyos_operator.kube.election import LEASE

pytestmark = [pytest.mark.e2e_long, pytest.mark.timeout(400, func_only=True)]

SHARED = "192.168.0.123"
CLUSTER = manifest("edge", group("g", ("node1", "node2"), f"{SHARED}/24/eth0"))
NOTICED_S = 30
"""Without noticing the restore, the status would be wrong until the next list of the agents and the operator."""
RECREATED_S = 120
"""No bound on the product. A namespace disappears only after its pods, which have 30 s to stop, and Kubernetes retries
its deletion with growing delays. Afterwards, new agents must start before the cluster can settle."""


def with_etcd_stopped(product: Product, script: str) -> None:
    product.testbed.fault.api_stop()
    product.testbed.fault.etcd_stop()
    run("sh", "-c", f"cd /proc/{daemons.pid(lifecycle.ETCD_DISK)}/root{STATE}/etcd && {script}")
    product.testbed.fault.etcd_start()
    product.testbed.fault.api_start()
    product.testbed.wait(product.testbed.api.ready, 60, "the API server")


def await_lease_renewal(product: Product) -> None:
    """Wait until the operator's leader has renewed its Lease once more."""

    def version() -> str:
        lease = product.testbed.read(f"/apis/coordination.k8s.io/v1/namespaces/{NAMESPACE}/leases/{LEASE}")
        return str(lease["metadata"]["resourceVersion"])

    before = version()
    product.testbed.wait(lambda: version() != before, 60, "a renewal of the operator's Lease")


def test_restored_etcd_is_noticed(product: Product, holders: Holders) -> None:
    with product.cluster(CLUSTER) as name:
        with_etcd_stopped(product, "cp -a data snapshot")
        product.ask("node2", {"op": "force", "to": "Active"})
        product.testbed.wait(lambda: product.status(name).get("owners") == "g=node2", 60, "the move")
        # The leader notices a restore when its Lease is older than at the last read, and it reads before each renewal.
        # So the backup must be two renewals old, as any real one is. A younger one is left to the periodic audit.
        await_lease_renewal(product)
        await_lease_renewal(product)
        holders.watch(SHARED)
        with_etcd_stopped(product, "rm -r data && mv snapshot data")
        begun_s = time.monotonic()
        product.testbed.wait(lambda: product.status(name).get("owners") == "g=node2", NOTICED_S, "the true owner")
        print(f"\nthe status is true {time.monotonic() - begun_s:.0f} s after the API server is back")
        assert holders.history(SHARED) == ["0 ms: node2"]
    for node in product.testbed.nodes:  # as after any restore, the kubelets must list their pods again
        product.testbed.exec(node, "systemctl", "restart", "kubelet")
    lifecycle.restart_controller_manager()


@pytest.mark.parametrize("what", [f"namespace/{AGENTS_NAMESPACE}", "crd/vyosclusters.cluster.vyos.io"])
def test_helm_upgrade_and_the_backup_restore_what_was_deleted(product: Product, holders: Holders, what: str) -> None:
    testbed = product.testbed
    with product.cluster(CLUSTER) as name:
        holders.watch(SHARED)
        testbed.kubectl("delete", what, timeout_s=RECREATED_S)
        product.upgrade()
        testbed.kubectl("wait", "--for=condition=Established", "crd/vyosclusters.cluster.vyos.io")
        product.apply(CLUSTER)
        for kind in ("Programmed", "Available"):
            product.wait_condition(name, kind, timeout_s=RECREATED_S)
        testbed.wait_holder(SHARED)
        print(f"\n{what}: no holder for {holders.without_holder_ms(SHARED)} ms")
