"""What only the models check of routes, rules and checks, and what members get of them."""

from __future__ import annotations

from typing import Any

import pytest

from vyos_api.agent import node_config
from vyos_api.agent.node_config_render import render
from vyos_api.models.v1alpha1 import parse
from vyos_api.schema.validation_errors import InvalidObject

DEFAULT = {"to": "0.0.0.0/0", "via": "10.0.0.254"}


def config(first: dict[str, Any], second: dict[str, Any] | None = None) -> node_config.NodeConfig:
    groups = [
        {"name": "a", "primary": "r1", "secondaries": ["r2"], "services": ["10.0.0.1/24", "fe80::1/64/eth0"], **first},
        {"name": "b", "primary": "r2", "secondaries": ["r3"], "services": ["10.0.1.1/24"], **(second or {})},
    ]
    spec = {"interfaces": ["eth0"], "preSharedSecret": {"value": "secret"}, "groups": groups}
    metadata = {"name": "edge", "uid": "u", "generation": 1}
    return render(
        parse({"apiVersion": "cluster.vyos.io/v1alpha1", "kind": "VyosCluster", "metadata": metadata, "spec": spec}),
        "r2",
    )


@pytest.mark.parametrize(
    ("first", "second", "problem"),
    [
        ({"routes": [{**DEFAULT, "to": "10.1.0.1/16"}]}, None, r"groups.0..routes.0..to: .* write 10.1.0.0/16"),
        (
            {"routes": [DEFAULT]},
            {"routes": [{**DEFAULT, "via": "10.0.1.254"}]},
            r"groups.1..routes.0.: .* from spec.groups.0..routes.0.",
        ),
        (
            {"routes": [{"to": "::/0", "interface": "a"}, {"to": "0::/0", "interface": "b", "metric": 1024}]},
            None,
            "different metrics",
        ),
        (
            {"rules": [{"mark": 1, "table": 1, "priority": 5}, {"to": "10.0.0.0/8", "table": 1, "priority": 5}]},
            None,
            "different priorities",
        ),
        ({"checks": [{"name": "c", "unit": {"name": "u"}, "members": ["r3"]}]}, None, r"checks.0..members: .* not r3"),
    ],
)
def test_ambiguous_input_is_refused(first: dict[str, Any], second: dict[str, Any] | None, problem: str) -> None:
    with pytest.raises(InvalidObject, match=problem):
        config(first, second)


def test_groups_without_a_common_member_may_have_the_same_route() -> None:
    rendered = config({"routes": [DEFAULT], "secondaries": ["r4"]}, {"routes": [DEFAULT]})
    assert rendered.groups[0].objects == rendered.groups[1].objects


def test_defaults_follow_from_the_group_and_survive_the_file() -> None:
    routes, rules = [DEFAULT, {"to": "10.0.0.254", "interface": "eth0"}], [{"mark": 1, "table": 9}]
    rendered = config({"routes": routes, "rules": rules, "connectionSync": {}}, {"rules": rules})
    assert [kernel_object.text for group in rendered.groups for kernel_object in group.objects] == [
        "route 10.0.0.254/32 dev eth0",
        "route 0.0.0.0/0 via 10.0.0.254",
        "rule from 0.0.0.0/0 fwmark 1 table 9 priority 32000",
        "rule from ::/0 fwmark 1 table 9 priority 32000",
        "rule from 0.0.0.0/0 fwmark 1 table 9 priority 32001",
    ]
    assert [group.connection_sync for group in rendered.groups] == [node_config.ConnectionSync(("10.0.0.0/24",)), None]
    assert node_config.from_json(node_config.NodeConfig, node_config.to_json(rendered)) == rendered
