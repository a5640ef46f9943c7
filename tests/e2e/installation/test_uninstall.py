"""Uninstall the release, and install it again with the clusters that were kept.

The fixture `product` restores it for the next test.
"""

from __future__ import annotations

import json

import pytest

from e2e.watch import Holders
from testbed.product import AGENTS_NAMESPACE, CHART, NAME, NAMESPACE, OPTIONAL_FEATURES, Product, group, manifest

pytestmark = pytest.mark.e2e

SHARED, SECOND = "192.168.0.123", "192.168.0.124"


def cluster(name: str, address: str) -> dict[str, object]:
    return manifest(name, group("g", ("node1", "node2"), f"{address}/24/eth0"))


def test_uninstall_removes_addresses_and_reinstall_restores_them(product: Product, holders: Holders) -> None:
    """An uninstallation removes the addresses, and an installation restores those of the clusters that still exist.

    A cluster that was deleted in between, while no operator ran, stays deleted.
    """
    testbed = product.testbed
    with product.cluster(cluster("kept", SHARED)) as name, product.cluster(cluster("dropped", SECOND)) as dropped:
        testbed.helm("uninstall", NAME, f"--namespace={NAMESPACE}")
        testbed.wait(lambda: not testbed.holders(SHARED) | testbed.holders(SECOND), 30, "the addresses to go")
        pods = f"/api/v1/namespaces/{AGENTS_NAMESPACE}/pods"
        testbed.wait(lambda: not testbed.read(pods)["items"], 90, "the agents to go")
        left = product.condition(name, "Ready")
        assert product.condition(name, "FailoverReady") == {}
        assert (left["status"], left["reason"], product.status(name).get("owners")) == ("Unknown", "NotInstalled", None)
        holders.watch(SECOND)
        product.delete(dropped)  # fails if a finalizer blocks the deletion while no operator runs
        assert testbed.kubectl("get", "vyosclusters", "-oname").split() == [f"vyoscluster.cluster.vyos.io/{name}"]
        product.install(OPTIONAL_FEATURES)
        testbed.wait_holder(SHARED, 60)
        product.wait_condition(name, "Available")
        product.delete(name)
        testbed.wait(lambda: not testbed.holders(SHARED), 10, f"{SHARED} to go")
        assert holders.history(SECOND) == ["0 ms: -"], "the state directory must not revive a deleted cluster"
        # The daemon may delete a file between the listing and the reading.
        with_keys = ("sh", "-c", """cd /var/lib/vyos-cluster && { grep -rsl '"keys"' . || true; }""")
        testbed.wait(lambda: not testbed.exec("node1", *with_keys), 10, "the keys to be deleted")


@pytest.mark.e2e_long
def test_reinstall_while_a_node_is_off(product: Product) -> None:
    testbed = product.testbed
    with product.cluster(cluster("off", SHARED)):
        values = testbed.helm("get", "values", NAME, f"--namespace={NAMESPACE}", "--output=json")
        testbed.fault.power_off("node2")
        testbed.helm("uninstall", NAME, f"--namespace={NAMESPACE}")
        testbed.wait(lambda: not testbed.holders(SHARED), 30, f"{SHARED} to go")
        settings = (f"--set-json={key}={json.dumps(value)}" for key, value in json.loads(values).items())
        testbed.helm("install", NAME, str(CHART), f"--namespace={NAMESPACE}", *settings)
        assert testbed.wait_holder(SHARED, 90) == "node1"
