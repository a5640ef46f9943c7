"""Services of type LoadBalancer get the addresses of their group, with a real API server."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from vyos_api import names

from .. import harness
from ..harness import Api, Json, Make, Operator, spec, until

pytestmark = pytest.mark.apiserver
NAMESPACE = "op-shop"
PATH = f"/api/v1/namespaces/{NAMESPACE}/services"
SHARED, OTHER = "192.168.0.123", "192.168.0.124"
RBAC = f"""
apiVersion: v1
kind: List
items:
- {{apiVersion: v1, kind: Namespace, metadata: {{name: {NAMESPACE}}}}}
- apiVersion: rbac.authorization.k8s.io/v1
  kind: ClusterRole
  metadata: {{name: {harness.ACCOUNT}-services}}
  rules:
  - {{apiGroups: [""], resources: [services, namespaces], verbs: [get, list, watch]}}
  - {{apiGroups: [""], resources: [services/status], verbs: [patch]}}
  - {{apiGroups: [events.k8s.io], resources: [events], verbs: [create]}}
- apiVersion: rbac.authorization.k8s.io/v1
  kind: ClusterRoleBinding
  metadata: {{name: {harness.ACCOUNT}-services}}
  roleRef: {{apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {harness.ACCOUNT}-services}}
  subjects: [{{kind: ServiceAccount, name: {harness.ACCOUNT}, namespace: {harness.OPERATOR_NS}}}]
"""
"""Exactly the permissions that kube_client.py names and that the chart grants with operator.services.enabled."""


@pytest.fixture(scope="module")
def operator(api: Api, account: Path, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Operator]:
    api.server.kubectl("apply", "-f", "-", stdin=RBAC)
    with harness.operator(account, tmp_path_factory.mktemp("operator"), SERVICES_ENABLED="true") as found:
        until(lambda: found.logged("all watches are complete"), "the operator to start", 60)
        yield found
    api.server.kubectl("delete", "--ignore-not-found", "--wait=false", "-f", "-", stdin=RBAC)


@pytest.fixture
def serve(api: Api, operator: Operator) -> Iterator[Callable[..., None]]:
    """Return a function that creates a Service. All are deleted after the test."""
    made: list[str] = []

    def create(name: str, group: str | None, port: int = 80, **more: Any) -> None:
        made.append(name)
        annotations = {names.ANNOTATION_GROUP: group} if group else {}
        api.request(
            "POST",
            PATH,
            {
                "apiVersion": "v1",
                "kind": "Service",
                "metadata": {"name": name, "annotations": annotations},
                "spec": {
                    "type": "LoadBalancer",
                    "loadBalancerClass": names.LOAD_BALANCER_CLASS,
                    "allocateLoadBalancerNodePorts": False,
                    "ports": [{"port": port}],
                }
                | more,
            },
        )

    yield create
    for name in made:
        api.request("DELETE", f"{PATH}/{name}")


def offering(selector: Json | None = None, **changes: Any) -> Json:
    cluster_spec = spec(**changes)
    cluster_spec["groups"][0]["namespaceSelector"] = selector or {}
    return cluster_spec


def ingress(api: Api, name: str) -> list[Json]:
    found: list[Json] = api.request("GET", f"{PATH}/{name}")["status"]["loadBalancer"].get("ingress", [])
    return found


def has(api: Api, name: str, *addresses: str) -> None:
    """Wait until a Service has these addresses, and no others."""
    until(lambda: tuple(entry["ip"] for entry in ingress(api, name)) == addresses, f"{name} to have {addresses}")


def edit(api: Api, name: str, body: Json, sub: str = "") -> None:
    api.request("PATCH", f"{PATH}/{name}{sub}", body, "application/merge-patch+json")


def refused(api: Api, name: str, reason: str) -> Json:
    """Wait for an Event about a Service, and return it."""

    def there() -> list[Json]:
        uid = api.request("GET", f"{PATH}/{name}")["metadata"]["uid"]
        events = api.request("GET", f"/apis/events.k8s.io/v1/namespaces/{NAMESPACE}/events")["items"]
        return [e for e in events if (e["regarding"]["uid"], e["reason"]) == (uid, reason)]

    until(there, f"the Event {reason} about {name}")
    (found,) = there()
    return found


def test_service_follows_its_group(api: Api, make: Make, serve: Callable[..., None], operator: Operator) -> None:
    serve("web", "edge/cluster")
    assert "there is no VyosCluster 'edge'" in refused(api, "web", "GroupNotFound")["note"]
    assert 'vyos_cluster_operator_services{state="Refused"} 1.0' in operator.metrics()
    make("edge", offering())
    has(api, "web", SHARED)
    assert 'vyos_cluster_operator_services{state="Served"} 1.0' in operator.metrics()
    make("edge", offering(address=f"{OTHER}/24/eth0"))
    has(api, "web", OTHER)
    edit(api, "web", {"status": {"loadBalancer": {"ingress": [{"ip": "192.0.2.1"}]}}}, "/status")
    has(api, "web", OTHER)
    edit(api, "web", {"metadata": {"annotations": {names.ANNOTATION_GROUP: None}}})
    has(api, "web")
    refused(api, "web", "InvalidAnnotation")
    edit(api, "web", {"metadata": {"annotations": {names.ANNOTATION_GROUP: "edge/cluster"}}})
    has(api, "web", OTHER)
    api.request("DELETE", f"{harness.CLUSTERS}/edge")
    has(api, "web")
    assert operator.health() == (200, "ok\n")


def test_service_with_local_traffic_policy_gets_a_health_check(
    api: Api, make: Make, serve: Callable[..., None]
) -> None:
    """The API server chooses the port on which kube-proxy answers."""
    make("edge", offering())
    serve("web", "edge/cluster", externalTrafficPolicy="Local")
    has(api, "web", SHARED)

    def checks() -> list[Json]:
        found: list[Json] = api.config("edge", "node1")["groups"][0]["checks"]
        return found

    until(checks, "the check")
    (found,) = checks()
    port = api.request("GET", f"{PATH}/web")["spec"]["healthCheckNodePort"]
    assert (found["name"], found["probe"]["port"]) == (f"Service {NAMESPACE}/web", port)
    edit(api, "web", {"spec": {"externalTrafficPolicy": "Cluster"}})
    until(lambda: not checks(), "the check to be removed")


@pytest.mark.e2e_long
def test_local_service_learns_of_a_pause_and_is_followed_after_it(
    api: Api, make: Make, serve: Callable[..., None]
) -> None:
    make("edge", offering())
    serve("web", "edge/cluster")
    has(api, "web", SHARED)
    make("edge", offering(paused=True))
    api.says("edge", "Programmed", "False", "Paused")
    edit(api, "web", {"spec": {"externalTrafficPolicy": "Local"}})
    assert "spec.paused" in refused(api, "web", "FieldIgnored")["note"]
    make("edge", offering())
    until(lambda: api.config("edge", "node1")["groups"][0]["checks"], "the check")


def test_newer_service_waits_for_a_port_in_use(api: Api, make: Make, serve: Callable[..., None]) -> None:
    make("edge", offering())
    serve("b-old", "edge/cluster")
    has(api, "b-old", SHARED)
    until(lambda: harness.ago(0) > api.request("GET", f"{PATH}/b-old")["metadata"]["creationTimestamp"], "a second")
    serve("a-young", "edge/cluster")
    assert f"{NAMESPACE}/b-old has {SHARED} port 80/TCP" in refused(api, "a-young", "PortConflict")["note"]
    assert ingress(api, "a-young") == []
    edit(api, "b-old", {"spec": {"ports": [{"port": 81}]}})
    has(api, "a-young", SHARED)
    has(api, "b-old", SHARED)


def test_service_follows_the_labels_of_its_namespace(api: Api, make: Make, serve: Callable[..., None]) -> None:
    make("edge", offering({"matchLabels": {"edge": "yes"}}))
    serve("web", "edge/cluster")
    refused(api, "web", "NotAllowed")
    for value, addresses in (("yes", [SHARED]), ("no", [])):
        api.server.kubectl("label", "namespace", NAMESPACE, "--overwrite", f"edge={value}")
        has(api, "web", *addresses)


def test_service_that_changes_its_type_loses_its_address(api: Api, make: Make, serve: Callable[..., None]) -> None:
    make("edge", offering())
    serve("web", "edge/cluster")
    has(api, "web", SHARED)
    edit(api, "web", {"spec": {"type": "ClusterIP", "loadBalancerClass": None, "allocateLoadBalancerNodePorts": None}})
    has(api, "web")


def test_load_balancer_ip_selects_an_address(api: Api, make: Make, serve: Callable[..., None]) -> None:
    both = offering()
    both["groups"][0]["services"] = [f"{SHARED}/24/eth0", f"{OTHER}/24/eth0"]
    make("edge", both)
    serve("new", "edge/cluster", loadBalancerIP=OTHER)
    serve("foreign", "edge/cluster", 81, loadBalancerIP="192.168.0.200")
    serve("served", "edge/cluster", 82)
    has(api, "new", OTHER)
    assert "spec.loadBalancerIP" in refused(api, "foreign", "NoAddress")["note"]
    has(api, "served", SHARED, OTHER)
    edit(api, "served", {"spec": {"loadBalancerIP": OTHER}})
    assert "spec.loadBalancerIP" in refused(api, "served", "FieldIgnored")["note"]
    has(api, "served", SHARED, OTHER)


@pytest.mark.e2e_long
def test_only_our_service_counts_as_refused_when_the_selector_vanishes(
    api: Api, make: Make, serve: Callable[..., None], operator: Operator
) -> None:
    """The alert VyosClusterServiceRefused uses this series, and names the command."""
    series = 'vyos_cluster_operator_services{state="Refused"}'
    make("edge", offering())
    serve("foreign", None, loadBalancerClass="example.org/other")
    serve("classless", None, loadBalancerClass=None)
    serve("web", "edge/cluster")
    has(api, "web", SHARED)
    assert f"{series} 0.0" in operator.metrics()

    make("edge", spec())
    has(api, "web")
    assert f"{series} 1.0" in operator.metrics()
    listed = api.server.kubectl("get", "services", "--all-namespaces").splitlines()
    assert any(" web " in line and "<pending>" in line for line in listed)
    refused(api, "web", "NotAllowed")
    assert "namespaceSelector" in api.server.kubectl("describe", "service", "web", f"--namespace={NAMESPACE}")


def test_service_without_the_class_gets_an_event(api: Api, serve: Callable[..., None]) -> None:
    serve("web", "edge/cluster", loadBalancerClass=None)
    assert names.LOAD_BALANCER_CLASS in refused(api, "web", "FieldIgnored")["note"]
