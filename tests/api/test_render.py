"""Rendering a VyosCluster into NodeConfigs, and the list of unsupported features."""

from __future__ import annotations

from typing import Any

import pytest

from api import objects
from vyos_api.agent import node_config, node_config_render
from vyos_api.agent.node_config import (
    Address,
    Announcements,
    Check,
    ConnectionSync,
    ExecProbe,
    Group,
    HttpProbe,
    LinkProbe,
    NodeConfig,
    Requirement,
    Route,
    RoutingRule,
    TcpProbe,
    UnitProbe,
)
from vyos_api.models import v1alpha1
from vyos_api.models.v1alpha1 import VyosCluster

METADATA = {"metadata": {"name": "edge", "uid": "5e0c", "generation": 3}}


def cluster(**changes: Any) -> VyosCluster:
    return v1alpha1.parse(objects.changed(objects.cluster() | METADATA, changes))


def test_render_everything() -> None:
    config = node_config_render.render(cluster(), "node2")
    web = HttpProbe("::1", 8443, "/healthz", "www.example.org", tls=True, expect=204)
    assert config == NodeConfig(
        cluster="edge",
        uid="5e0c",
        generation=3,
        node="node2",
        interfaces=("eth0", "eth1"),
        keepalive_ms=5_000,
        dead_ms=20_000,
        monitor_dead_ms=20_000,
        init_dead_ms=60_000,
        mcast_group="239.1.2.3",
        port=694,
        ttl=1,
        announcements=Announcements(count=5, interval_ms=200, refresh_ms=60_000),
        groups=(
            Group(
                name="cluster",
                members=("node1", "node2", "node3"),
                auto_failback=True,
                failback_delay_ms=30_000,
                addresses=(Address("192.168.0.123", 24, "eth0"),),
                units=("ssh.service",),
                monitors=("192.168.0.1", "2001:db8::1"),
                maintenance=("node3",),
                checks=(
                    Check("dns", TcpProbe("192.168.0.53", 53), 2_000, 1_000, 3, 2, "Release", "Always"),
                    Check("web", web, 5_000, 500, 2, 5, "Demote", "Owner"),
                    Check("bgp", ExecProbe("check-bgp"), 2_000, 1_000, 3, 2),
                    Check("uplink", LinkProbe("wan1"), 2_000, 1_000, 3, 2),
                    Check("proxy", UnitProbe("haproxy.service"), 2_000, 1_000, 3, 2, members=("node2",)),
                ),
                objects=(
                    Route("2001:db8:1::/48", metric=1024, type="blackhole"),
                    Route("0.0.0.0/0", "203.0.113.1", "wan0", "192.168.0.123", metric=5, table=100, on_link=True),
                    RoutingRule(4, 100, 1000, "10.0.2.0/24", "10.0.3.1/32", mark=7),
                ),
                connection_sync=ConnectionSync(("10.0.0.0/8", "2001:db8::/32"), "eth0"),
            ),
            Group(
                name="v6",
                members=("node2", "node1"),
                auto_failback=False,
                failback_delay_ms=20_000,  # the default is deadInterval
                addresses=(Address("2001:db8::123", 64),),
            ),
        ),
        unicast=True,
        fence="Nftables",
        quorum="Witness",
        conflict_policy="Report",
        namespaces={"cluster": (Requirement("team", "In", ("shop",)), Requirement("stage", "NotIn", ("test",)))},
    )
    assert node_config.from_json(node_config.NodeConfig, node_config.to_json(config)) == config


ADDRESSES = {
    "node1": ("10.0.0.1", "192.168.0.123", "2001:db8::1"),
    "node2": ("2001:db8::123",),
    "node3": tuple(f"10.0.3.{i}" for i in range(20)),
    "node9": ("10.0.0.9",),
}


def test_unicast_requires_node_addresses() -> None:
    config = node_config_render.render(cluster(), "node2", ADDRESSES)
    assert config.nodes == {"node1": ("10.0.0.1", "2001:db8::1"), "node3": tuple(f"10.0.3.{i}" for i in range(8))}
    assert node_config.from_json(node_config.NodeConfig, node_config.to_json(config)) == config


def test_node_addresses_have_no_effect_without_unicast() -> None:
    plain = cluster(**{"spec.unicast": None})
    config = node_config_render.render(plain, "node2", ADDRESSES)
    assert config == node_config_render.render(plain, "node2")
    assert config.nodes == {}


@pytest.mark.parametrize("nodes", [[], {"node1": "10.0.0.1"}, {"node1": [1]}])
def test_invalid_node_addresses(nodes: Any) -> None:
    raw = {**node_config.to_dict(node_config_render.render(cluster(), "node1")), "nodes": nodes or [1]}
    with pytest.raises(node_config.ConfigError, match=r"^nodes"):
        node_config.from_dict(node_config.NodeConfig, raw)


def test_failback_delay_of_zero_is_omitted() -> None:
    config = node_config_render.render(cluster(**{"spec.groups[0].failbackDelay": 0}), "node1")
    assert config.groups[0].failback_delay_ms == 0


def test_config_lists_all_members() -> None:
    everyone = cluster().spec.members
    assert everyone == ("node1", "node2", "node3")
    assert {node_config_render.render(cluster(), node).members for node in everyone} == {everyone}


def test_only_members_get_a_configuration() -> None:
    with pytest.raises(ValueError, match="node4"):
        node_config_render.render(cluster(), "node4")


@pytest.mark.parametrize("field", ["uid", "generation"])
def test_object_without_uid_or_generation_is_refused(field: str) -> None:
    with pytest.raises(ValueError, match="uid"):
        node_config_render.render(cluster(**{f"metadata.{field}": objects.ABSENT}), "node1")


@pytest.mark.parametrize(
    ("wanted", "cordoned", "standby"),
    [("Standby", {"node1"}, True), ("Standby", {"node2"}, False), ("Ignore", {"node1"}, False), ("Standby", (), False)],
)
def test_cordoned_node_is_rendered_as_standby(wanted: str, cordoned: tuple[str, ...], standby: bool) -> None:
    config = node_config_render.render(cluster(**{"spec.onCordon": wanted}), "node1", cordoned=cordoned)
    assert config.standby is standby
    assert node_config.from_json(node_config.NodeConfig, node_config.to_json(config)) == config


@pytest.mark.parametrize(("address", "host"), [("192.0.2.1", "192.0.2.1"), ("2001:db8::1", "[2001:db8::1]")])
def test_http_check_sends_the_address_as_host(address: str, host: str) -> None:
    changed = objects.changed(
        objects.cluster(),
        {"spec.groups[0].checks[1].http": {"port": 80, "path": "/", "address": address}},
    )
    parsed = v1alpha1.parse(changed | {"metadata": {"name": "edge", "uid": "5e0c", "generation": 3}})
    probe = node_config_render.render(parsed, "node1").groups[0].checks[1].probe
    assert probe == HttpProbe(address, 80, "/", host)
