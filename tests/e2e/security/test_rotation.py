"""Change the pre-shared secret of a running cluster: no member is considered dead, and no client notices."""

from __future__ import annotations

import time

import pytest

from e2e.watch import Holders
from testbed.product import AGENTS_NAMESPACE, Product, group, manifest

pytestmark = pytest.mark.e2e

SHARED = "192.168.0.123"
SECRETS = ("the first secret of all", "another secret now")


def cluster(secret: str) -> dict[str, object]:
    three = group("g", ("node1", "node2", "node3"), f"{SHARED}/24/eth0")
    return manifest("turning", three, preSharedSecret={"value": secret})


@pytest.mark.threat("SECRET-5")
def test_changing_the_secret_does_not_interrupt_the_cluster(product: Product, holders: Holders) -> None:
    testbed = product.testbed

    def keys() -> list[tuple[int, list[int]]]:
        return [(n["sendKey"], n["acceptKeys"]) for n in product.status(name)["nodes"]]

    def public_keys() -> dict[str, str]:
        return {n["name"]: n["publicKey"] for n in product.status(name)["nodes"]}

    with product.cluster(cluster(SECRETS[0])) as name:
        product.wait_condition(name, "Programmed")
        testbed.wait(lambda: keys() == [(1, [1])] * 3, 10, "every member to report its key")
        holders.watch(SHARED)
        before, published = product.status(name)["groups"], public_keys()
        with testbed.probe(SHARED, interval_ms=1) as probe:
            time.sleep(0.3)
            # A restarted kube-sync has a new public key, with which the operator encrypts the heartbeat keys again
            testbed.fault.kill("node2", "kube-sync")
            product.apply(cluster(SECRETS[1]))
            testbed.wait(lambda: keys() == [(2, [2])] * 3, 60, "every member to have only the new key")
            time.sleep(4)  # longer than the dead interval: a member whose frames were rejected would be dead by now
        assert probe.lost == 0, probe
        assert holders.history(SHARED) == ["0 ms: node1"]
        assert product.status(name)["groups"] == before, "the owner and epoch must not change"
        assert {n for n, key in public_keys().items() if key != published[n]} == {"node2"}
        assert all(not n["deviations"] for n in product.status(name)["nodes"])
        product.wait_condition(name, "Programmed")
        logs = "".join(
            testbed.kubectl("logs", f"-n{AGENTS_NAMESPACE}", product.agent(n), "--all-containers", "--tail=-1")
            for n in ("node1", "node2", "node3")
        )
        assert not any(secret in logs for secret in SECRETS)
