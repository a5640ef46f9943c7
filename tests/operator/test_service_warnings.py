"""Nothing that a Service asks for is ignored in silence, and a Service that gets all it asks for has no Event."""

from __future__ import annotations

import pytest

from vyos_api import limits, names
from vyos_operator.controllers.services.controller import ALL as SERVICES
from vyos_operator.kube import resources

from .services import V4, V4B, V6, Json, service
from .watched import Watched, body, child
from .worlds import NOW, group, secret

FOREIGN = "192.168.0.200"


def watching(*services: Json, **settings: bool) -> Watched:
    watched = Watched(**(settings or {"services": True}))
    addresses = [f"{V4}/24/eth0", f"{V4B}/24/eth0", f"{V6}/64/eth0"]
    edge = body("edge", group() | {"namespaceSelector": {}, "services": addresses})
    watched.put(resources.NAMESPACES, {"metadata": {"name": "shop"}})
    watched.put(resources.CLUSTERS, edge)
    watched.put(resources.CONFIG_MAPS, child(edge, "node1"))
    for manifest in services:
        watched.put(resources.SERVICES, manifest)
    return watched


def events(watched: Watched) -> list[Json]:
    return [dict(event) for event in watched.manager.services.plan(NOW).events]


@pytest.mark.parametrize(
    ("manifest", "addresses", "reason"),
    [
        pytest.param(service(loadBalancerIP=V4B), (V4B,), None, id="new"),
        pytest.param(service(loadBalancerIP=V4B, ingress=(V4B,)), (V4B,), None, id="it has that address"),
        pytest.param(service(loadBalancerIP=V4B, ingress=(V4,)), (V4B,), None, id="the field is edited"),
        pytest.param(service(loadBalancerIP=FOREIGN), (), "NoAddress", id="new, with a foreign address"),
        pytest.param(service(loadBalancerIP="web"), (), "NoAddress", id="new, with no address"),
        pytest.param(service(loadBalancerIP=V4, ingress=(V4, V4B)), (V4, V4B), "FieldIgnored", id="served on all"),
        pytest.param(service(loadBalancerIP=FOREIGN, ingress=(V4,)), (V4,), "FieldIgnored", id="served, foreign"),
        pytest.param(service(loadBalancerIP=V6), (), "NoAddress", id="new, other family"),
        pytest.param(service(loadBalancerIP=V6, ingress=(V4,)), (V4,), "FieldIgnored", id="served, other family"),
        pytest.param(
            service(loadBalancerIP=V4B, ingress=(V4, V6), families=("IPv4", "IPv6"), policy="RequireDualStack"),
            (V4, V6),
            "FieldIgnored",
            id="served, needs both families",
        ),
        pytest.param(service(address=V4, loadBalancerIP=V4, ingress=(V4, V4B)), (V4,), None, id="the Event's advice"),
        pytest.param(service(address=V4, loadBalancerIP=V4B), (V4,), "FieldIgnored", id="against the annotation"),
    ],
)
def test_load_balancer_ip(manifest: Json, addresses: tuple[str, ...], reason: str | None) -> None:
    watched = watching(manifest)
    (assignment,) = watched.manager.services.assignments()
    assert assignment.addresses == addresses
    assert [event["reason"] for event in events(watched)] == ([reason] if reason else [])
    assert all("spec.loadBalancerIP" in event["note"] for event in events(watched))


@pytest.mark.parametrize(
    ("key", "is_reported"),
    [
        ("cluster.vyos.io/addresses", True),
        ("metallb.io/loadBalancerIPs", True),
        ("kube-vip.io/loadbalancerIPs", True),
        (names.ANNOTATION_ADDRESS, False),
        ("prometheus.io/scrape", False),
    ],
)
def test_annotation_without_an_effect(key: str, is_reported: bool) -> None:
    manifest = service()
    manifest["metadata"]["annotations"][key] = V4
    watched = watching(manifest)
    assert [key in event["note"] for event in events(watched)] == [True] * is_reported
    assert watched.manager.services.plan(NOW).writes[0].addresses


@pytest.mark.parametrize(
    ("manifest", "is_reported"),
    [
        (service(loadBalancerClass=""), True),
        (service(group=None, loadBalancerClass="cluster.vyos.io/vyos-cluster"), True),
        (service(group=None, loadBalancerClass=""), False),
        (service(group=None, loadBalancerClass="example.com/other"), False),
        (service(type="ClusterIP", loadBalancerClass=""), False),
    ],
)
def test_service_of_another_class(manifest: Json, is_reported: bool) -> None:
    watched = watching(manifest)
    assert ["spec.loadBalancerClass" in event["note"] for event in events(watched)] == [True] * is_reported
    assert not watched.manager.services.plan(NOW).writes


def test_service_that_the_group_cannot_follow() -> None:
    services = [service(f"web-{n}", created=n, ports=((80 + n, "TCP"),)) for n in range(limits.GROUP_CHECKS + 1)]
    for manifest in services:
        manifest["spec"]["healthCheckNodePort"] = 30000
    (event,) = events(watching(*services))
    assert event["regarding"]["name"] == f"web-{limits.GROUP_CHECKS}"


def local(name: str = "web", group: str = "edge/cluster", health_port: int = 30_000, port: int = 80) -> Json:
    manifest = service(name, group, ports=((port, "TCP"),))
    manifest["spec"]["healthCheckNodePort"] = health_port
    return manifest


def following(*services: Json) -> tuple[Watched, Json]:
    """Return an operator whose members have the checks of these Services, and its VyosCluster with two groups."""
    shop = group() | {"name": "shop", "services": [f"{V4B}/24/eth0"], "namespaceSelector": {}}
    edge = body("edge", group() | {"namespaceSelector": {}}, shop)
    watched = Watched(services=True)
    watched.put(resources.NAMESPACES, {"metadata": {"name": "shop"}})
    watched.put(resources.SECRETS, secret(secret="x"))
    watched.put(resources.CLUSTERS, edge)
    watched.put(resources.CONFIG_MAPS, child(edge, "node1"))
    for manifest in services:
        watched.put(resources.SERVICES, manifest)
    for written in watched.plan("edge").apply:
        if written["kind"] == "ConfigMap":
            watched.put(resources.CONFIG_MAPS, version(2, written))
    return watched, edge


def version(number: int, manifest: Json) -> Json:
    return {**manifest, "metadata": {**manifest["metadata"], "resourceVersion": str(number)}}


@pytest.mark.parametrize(
    ("changed", "is_reported"),
    [
        pytest.param(local("new", health_port=30_001, port=81), True, id="a new Service"),
        pytest.param(local("plain", health_port=30_001, port=82), True, id="changed to Local"),
        pytest.param(local(health_port=30_001), True, id="created again"),
        pytest.param(local(group="edge/shop"), True, id="moved to another group"),
        pytest.param(local(), False, id="followed since before"),
        pytest.param(service("new", ports=((81, "TCP"),)), False, id="the policy Cluster"),
    ],
)
@pytest.mark.parametrize(("edit", "cause"), [({"paused": True}, "spec.paused"), ({"deadInterval": "1ms"}, "rejected")])
def test_service_that_the_members_do_not_learn_of(changed: Json, is_reported: bool, edit: Json, cause: str) -> None:
    watched, edge = following(local(), service("plain", ports=((82, "TCP"),)))
    watched.put(resources.SERVICES, version(2, changed))
    assert not events(watched), "the members are about to get the check"

    watched.news()
    edited = edge | {"spec": edge["spec"] | edit}
    edited["metadata"] = edge["metadata"] | {"generation": 4}
    watched.put(resources.CLUSTERS, version(2, edited))
    watched.put(resources.CLUSTERS, version(3, edited | {"status": watched.plan("edge").status}))
    assert SERVICES in watched.news()
    reported = [(event["regarding"]["name"], event["reason"], cause in event["note"]) for event in events(watched)]
    assert reported == [(changed["metadata"]["name"], "FieldIgnored", True)] * is_reported
    assert "deadInterval" not in str(events(watched)), "tenants may not read the spec"

    watched.put(resources.CLUSTERS, version(4, edge))
    assert not events(watched)


def test_events_in_the_default_namespace_are_limited() -> None:
    watched = watching(*(service(f"web-{n}") for n in range(100)), report_external_ips=True)
    assert 0 < len(events(watched)) < 100
    assert {(e["metadata"]["namespace"], e["reason"]) for e in events(watched)} == {("default", "ServicesDisabled")}
    assert not watched.manager.services.plan(NOW).writes


@pytest.mark.parametrize("is_enabled", [False, True])
def test_namespace_selector_needs_the_value_of_the_chart(is_enabled: bool) -> None:
    assert ("operator.services.enabled" in str(watching(services=is_enabled).plan("edge").status)) != is_enabled


def test_tenant_cannot_change_a_condition() -> None:
    watched = Watched(report_external_ips=True)
    edge = body("edge")
    watched.put(resources.CLUSTERS, edge)
    watched.put(resources.CONFIG_MAPS, child(edge, "node1"))
    watched.put(resources.SERVICES, service())
    assert "operator.services.enabled" not in str(watched.plan("edge").status)
