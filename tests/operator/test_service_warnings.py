"""Nothing that a Service asks for is ignored in silence, and a Service that gets all it asks for has no Event."""

from __future__ import annotations

import pytest

from vyos_api import limits, names
from vyos_operator.kube import resources

from .services import V4, V4B, V6, Json, service
from .watched import Watched, body, child
from .worlds import NOW, group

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
