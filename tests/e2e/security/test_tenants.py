"""A tenant tries everything in the table of docs/security.md, while a client pings the shared address."""

from __future__ import annotations

import time
from collections.abc import Iterator

import pytest
import yaml

from e2e.services import BALANCER, pod
from e2e.watch import Holders
from testbed import layout
from testbed.product import Manifest, Product, group, manifest
from testbed.shell import TestbedError
from vyos_api import names

pytestmark = pytest.mark.e2e_long

SHARED, MULTICAST, TENANT = "192.168.0.123", "239.251.252.253", "tenant"
ROUTERS = [layout.address(node) for node in ("node1", "node2")]
FLOOD = 100


def service(name: str, port: int, protocol: str = "TCP", node_port: int | None = None, **spec: object) -> Manifest:
    ports = [{"port": port, "protocol": protocol, "targetPort": 8080, "nodePort": node_port}]
    meta = {"name": name, "annotations": {names.ANNOTATION_GROUP: "edge/g"}}
    return {
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": meta,
        "spec": {"selector": {"app": "web"}, "ports": ports, **spec},
    }


def own_pod(name: str, container: Manifest | None = None, **spec: object) -> Manifest:
    body = pod(name, "node2")
    del body["metadata"]["namespace"]
    body["spec"] |= spec
    body["spec"]["containers"][0] |= container or {}
    return body


SLICE = {"apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "metadata": {"name": "x"}, "addressType": "IPv4"}
BY_POLICY = {
    "spec.ports.*694": service("sync", 694, externalIPs=[SHARED]),
    "spec.externalIPs": service("thief", 80, externalIPs=ROUTERS),
}
REJECTED = BY_POLICY | {
    "host namespaces": own_pod("host", hostNetwork=True),
    "hostPort": own_pod("port", {"ports": [{"containerPort": 8080, "hostPort": 694, "protocol": "UDP"}]}),
    "not in the valid range": service("node-port", 694, "UDP", 694, type="NodePort"),
    "endpointslices.* is forbidden": SLICE,
    "vyosclusters.* is forbidden": manifest("mine", group("g", ("node1", "node2"), "192.168.0.9/24/eth0")),
}
OLDER_THAN_THE_GATEWAY = service("heartbeats", 694, "UDP", externalIPs=[MULTICAST, *ROUTERS])
ACCEPTED = [
    own_pod("web"),
    service("local", 80, externalTrafficPolicy="Local", **BALANCER),
    service("node-port", 694, "UDP", type="NodePort"),
    *(service(f"flood-{number}", 1000 + number, **BALANCER) for number in range(FLOOD)),
]


@pytest.fixture
def tenant(product: Product) -> Iterator[tuple[str, ...]]:
    """Return the options with which kubectl acts as the tenant."""
    kubectl = product.testbed.kubectl
    kubectl("create", "namespace", TENANT)
    kubectl("label", "namespace", TENANT, "pod-security.kubernetes.io/enforce=baseline")
    kubectl("create", "rolebinding", TENANT, f"-n{TENANT}", "--clusterrole=edit", f"--user={TENANT}")
    yield f"--as={TENANT}", f"-n{TENANT}"
    # No bound on the product: the namespace disappears only after Kubernetes has deleted its FLOOD Services one by one.
    kubectl("delete", "namespace", TENANT, timeout_s=120)


@pytest.mark.threat("TENANT-1")
@pytest.mark.timeout(300, func_only=True)
def test_tenant_cannot_harm_the_routers(product: Product, holders: Holders, tenant: tuple[str, ...]) -> None:
    testbed = product.testbed

    def create(*objects: Manifest, dry: str = "none") -> str:
        return testbed.kubectl("create", *tenant, f"--dry-run={dry}", "-f-", stdin=yaml.safe_dump_all(objects))

    def is_admitted(body: Manifest) -> bool:
        try:
            return bool(create(body, dry="server"))
        except TestbedError:
            return False

    def in_force() -> bool:
        return not any(map(is_admitted, BY_POLICY.values()))

    testbed.wait(lambda: is_admitted(OLDER_THAN_THE_GATEWAY), 60, "the gateways of earlier tests to be gone")
    create(OLDER_THAN_THE_GATEWAY)
    cluster = manifest("edge", group("g", ("node1", "node2"), f"{SHARED}/24/eth0", connectionSync={}), unicast=True)
    with product.cluster(cluster) as name, testbed.probe(SHARED) as probe:
        holders.watch(SHARED)
        testbed.wait(in_force, 60, "the API server to find the policy's parameters")
        for why, body in REJECTED.items():
            with pytest.raises(TestbedError, match=why):
                create(body)
        create(*ACCEPTED)
        testbed.kubectl("wait", *tenant, "pod/web", "--for=condition=Ready")
        testbed.wait(lambda: MULTICAST in testbed.exec("node1", "iptables-save"), 30, "kube-proxy")
        time.sleep(8)  # two dead intervals, and the time in which a group follows a pod
        assert not any(created["status"]["loadBalancer"] for created in testbed.get("services", *tenant)["items"])
        assert "namespaceSelector: {matchLabels:" in testbed.kubectl("describe", *tenant, "service/local")
        assert holders.history(SHARED) == ["0 ms: node1"]
        product.wait_condition(name, "FailoverReady")
        product.wait_condition(name, "Degraded", reason="ForeignExternalIP", says=f"{TENANT}/heartbeats")
    assert probe.lost == 0
