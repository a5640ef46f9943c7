"""Health checks for Services with externalTrafficPolicy Local: who has them, where they connect, and how many fit."""

from __future__ import annotations

import dataclasses
from typing import Any

import pytest

from vyos_api import limits, names
from vyos_api.agent.node_config import Check, HttpProbe, NodeConfig, from_json
from vyos_operator.controllers.cluster.observed import World
from vyos_operator.controllers.cluster.spec import last_known
from vyos_operator.controllers.cluster.spec.service_checks import LocalService
from vyos_operator.controllers.services import load_balancer
from vyos_operator.controllers.services.controller import ALL as SERVICES
from vyos_operator.kube import resources

from ..services import CLUSTERS, V4B, V6, service
from ..watched import Watched, body, child
from ..worlds import carried_out, cluster, group, plan_for, world

WEB = LocalService("shop/web", 30_001, 4)
SHARED_V4 = "10.0.0.123"
SHARED_V6 = "2001:db8::123"
DUAL_STACK = group(services=(f"{SHARED_V4}/24/eth0", f"{SHARED_V6}/64/eth0"))


def local(name: str = "web", port: int = 30_001, **more: Any) -> dict[str, Any]:
    """Return a Service as the API server stores it."""
    manifest = service(name, **more)
    manifest["spec"] |= {"externalTrafficPolicy": "Local", "healthCheckNodePort": port}
    return manifest


def checks(found: World) -> dict[str, tuple[Check, ...]]:
    """Return the checks of the first group in each ConfigMap."""
    configs = [from_json(NodeConfig, body["data"][names.CONFIG_KEY]) for body in found.config_maps]
    return {config.node: config.groups[0].checks for config in configs}


def proxy_addresses(observed: World) -> dict[str, str]:
    """Return the address at which each member asks its kube-proxy."""
    return {config.node: config.groups[0].proxy_check.probe.address for config in last_known.configs(observed)}


def with_unicast() -> World:
    """Return a cluster with unicast heartbeats, a Service, and a shared address of each IP version."""
    holders = {ip: frozenset({"edge"}) for ip in (SHARED_V4, SHARED_V6)}
    return world(cluster(DUAL_STACK, unicast=True), with_services=frozenset({"cluster"}), holders=holders)


def test_only_local_services_with_an_address_are_checked() -> None:
    bodies = (
        service("other", ports=((81, "TCP"),)),
        local("old", address=V4B),
        local("young", 30_002, created=2, ports=((443, "TCP"),)),
        local("refused", 30_003, created=3),
        local("pending", 30_004, group="new/cluster"),
        local("six", 30_005, address=V6, families=("IPv6",)),
    )
    services = [s for b in bodies if (s := load_balancer.of_body(b)) is not None]
    assert load_balancer.local_services(load_balancer.assign(services, CLUSTERS)) == {
        "cluster": (
            LocalService("shop/old", 30_001, 4),
            LocalService("shop/six", 30_005, 6),
            LocalService("shop/young", 30_002, 4),
        )
    }


def test_each_member_checks_its_own_kube_proxy() -> None:
    addresses = {"node1": ("2001:db8::1", "10.0.0.1", "10.0.0.9"), "node2": ("10.0.0.2",)}
    before = world(local_services={"cluster": (WEB, LocalService("shop/six", 30_002, 6))}, addresses=addresses)
    after = carried_out(before)
    assert {node: [c.probe for c in node_checks] for node, node_checks in checks(after).items()} == {
        "node1": [
            HttpProbe("10.0.0.1", 30_001, "/healthz", "localhost"),
            HttpProbe("2001:db8::1", 30_002, "/healthz", "localhost"),
        ],
        "node2": [
            HttpProbe("10.0.0.2", 30_001, "/healthz", "localhost"),
            HttpProbe("::1", 30_002, "/healthz", "localhost"),
        ],
    }
    assert {c.on_failure for node_checks in checks(after).values() for c in node_checks} == {"Demote"}
    assert plan_for(after).apply == ()
    moved = dataclasses.replace(after, addresses=addresses | {"node2": ("10.0.0.3",)})
    assert [b["metadata"]["name"] for b in plan_for(moved).apply] == ["edge.node2"]
    assert set(checks(carried_out(dataclasses.replace(after, local_services={}))).values()) == {()}


@pytest.mark.parametrize("groups", [{"cluster"}, set()])
def test_only_a_group_with_services_checks_kube_proxy(groups: set[str]) -> None:
    config_maps = carried_out(world(with_services=frozenset(groups))).config_maps
    assert ["10256" in body["data"][names.CONFIG_KEY] for body in config_maps] == [bool(groups)] * 2


@pytest.mark.parametrize(
    ("addresses", "loopback"),
    [
        (("2001:db8::1",), "::1"),
        (("2001:db8::1", "10.0.0.1"), "::1"),
        (("10.0.0.1", "2001:db8::1"), "127.0.0.1"),
        ((), "127.0.0.1"),
    ],
)
def test_kube_proxy_is_asked_with_the_ip_version_of_its_node(addresses: tuple[str, ...], loopback: str) -> None:
    before = carried_out(world(with_services=frozenset({"cluster"}), addresses={"node2": ("10.0.0.2",)}))
    after = carried_out(dataclasses.replace(before, addresses={"node1": addresses, "node2": ("10.0.0.2",)}))
    assert proxy_addresses(after) == {"node1": loopback, "node2": "127.0.0.1"}


@pytest.mark.parametrize(
    ("own", "as_owner", "loopback"),
    [
        (("10.0.0.1", "2001:db8::1"), (SHARED_V4, "2001:db8::1"), "127.0.0.1"),
        (("2001:db8::1", "10.0.0.1"), (SHARED_V6, "10.0.0.1"), "::1"),
        (("2001:db8::1", "10.0.0.1"), ("2001:db8::1", SHARED_V4), "::1"),
        (("10.0.0.1", "2001:db8::1"), (SHARED_V4, SHARED_V6), "127.0.0.1"),
        (("2001:db8::1",), (SHARED_V6,), "::1"),
        (("2001:db8::1",), (SHARED_V4,), "::1"),
        (("2001:db8::1",), (), "::1"),
    ],
)
def test_shared_address_as_internal_ip_does_not_change_how_kube_proxy_is_asked(
    own: tuple[str, ...], as_owner: tuple[str, ...], loopback: str
) -> None:
    """A kubelet without --node-ip may report a shared address while its node is the owner."""
    observed = with_unicast()
    for reported in (own, as_owner, as_owner, own):
        observed = carried_out(dataclasses.replace(observed, addresses={"node1": reported, "node2": ("10.0.0.2",)}))
        assert proxy_addresses(observed) == {"node1": loopback, "node2": "127.0.0.1"}, reported


@pytest.mark.parametrize(
    ("reported", "loopback"),
    [((SHARED_V4, "2001:db8::1"), "127.0.0.1"), ((SHARED_V6, "10.0.0.1"), "::1"), ((SHARED_V6,), "::1")],
)
def test_shared_address_gives_the_ip_version_without_an_earlier_one(reported: tuple[str, ...], loopback: str) -> None:
    """The cluster has run with multicast, so its configurations have no addresses of nodes."""
    before = carried_out(dataclasses.replace(with_unicast(), cluster=cluster(DUAL_STACK, generation=2)))
    addresses = {"node1": reported, "node2": ("10.0.0.2",)}
    after = carried_out(dataclasses.replace(before, cluster=with_unicast().cluster, addresses=addresses))
    assert proxy_addresses(after)["node1"] == loopback


def test_the_checks_of_the_spec_come_first() -> None:
    own = [{"name": f"c{i}", "tcp": {"port": 53}} for i in range(limits.CHECKS)]
    many = tuple(LocalService(f"{'n' * 63}/{i:063}", 30_000 + i, 4) for i in range(20))
    reconciled = carried_out(world(cluster({**group(), "checks": own}), local_services={"cluster": many}))
    mine = [check.name for check in checks(reconciled)["node1"]]
    assert len(mine) == limits.GROUP_CHECKS
    assert mine[: limits.CHECKS] == [check["name"] for check in own]
    assert mine[limits.CHECKS :] == [
        f"Service {local_service.path}" for local_service in many[: limits.GROUP_CHECKS - limits.CHECKS]
    ]


@pytest.mark.parametrize("policy", ["Local", "Cluster"])
def test_service_change_reconciles_its_cluster_only(policy: str) -> None:
    watched = Watched(services=True)
    watched.put(resources.NAMESPACES, {"metadata": {"name": "shop", "uid": "n", "resourceVersion": "1"}})
    edge = body("edge", {**body("x")["spec"]["groups"][0], "namespaceSelector": {}})
    for other in (edge, body("other")):
        watched.put(resources.CLUSTERS, other)
    watched.put(resources.CONFIG_MAPS, child(edge, "node1"))
    watched.news()
    watched.put(resources.SERVICES, local() if policy == "Local" else service())
    assert watched.news() == {SERVICES, "edge"}
    found, other = watched.world("edge"), watched.world("other")
    assert found.local_services == ({"cluster": (WEB,)} if policy == "Local" else {})
    assert (found.with_services, other.with_services, other.local_services) == ({"cluster"}, set(), {})
    watched.drop(resources.SERVICES, "shop", "web", "uid-of-web")
    assert watched.news() == {SERVICES, "edge"}
