"""Contracts between the parts of the project: names, keys, and the files NodeConfig and KeySet."""

from __future__ import annotations

import base64
import json
import re
from typing import Any

import pytest

from api import objects
from vyos_api import names
from vyos_api.agent import node_config, node_config_render
from vyos_api.agent.node_config import ConfigError, NodeConfig
from vyos_api.keys import heartbeat_key
from vyos_api.keys.key_set import HeartbeatKey, KeySet
from vyos_api.models import v1alpha1

LONG = "node-" + "x" * 47 + "." + "y" * 60


def test_names() -> None:
    assert names.config_map("edge", "node1.lan") == "edge.node1.lan"
    assert names.key_secret("edge") == "edge"
    assert names.node_manager("node1") == "vyos-cluster-node-node1"
    assert names.group_manager("wan") == "vyos-cluster-group-wan"


@pytest.mark.parametrize(
    ("node", "short"),
    [
        ("node1", "node1"),
        ("n" * 63, "n" * 63),
        ("n" * 64, "n" * 52 + "-ce068a195a"),
        (LONG, "node-" + "x" * 47 + "-f855c714e6"),
    ],
)
def test_short_names(node: str, short: str) -> None:
    assert names.short(node) == short
    assert len(short) <= 63


def test_short_names_are_valid_labels() -> None:
    """A name that is cut directly after a dot would give `a.-b`, which the API server refuses."""
    assert "x.-" not in names.short("x" * 51 + "." + "y" * 60)


@pytest.mark.threat("LAN-5", "SECRET-7")
def test_heartbeat_key_is_derived_with_hkdf() -> None:
    """The expected key is the output of `openssl kdf -keylen 32 -kdfopt digest:SHA256 ... HKDF`."""
    key = heartbeat_key.heartbeat_key(b"S3cr#t", "5e0c")
    assert key.hex() == "e5a50f141d42186c2c1b53b69f9a6cf20f46982d58d70f9a680d57ecc591e753"
    assert heartbeat_key.heartbeat_key(b"S3cr#t", "5e0d") != key


def edge_config() -> dict[str, Any]:
    metadata = {"name": "edge", "uid": "5e0c", "generation": 3}
    cluster = v1alpha1.parse(objects.cluster() | {"metadata": metadata})
    document: dict[str, Any] = json.loads(node_config.to_json(node_config_render.render(cluster, "node1")))
    return document


@pytest.mark.threat("EDITOR-2")
@pytest.mark.parametrize(
    ("changes", "message"),
    [
        ({"version": 2}, "version: 2 is not supported (this release reads 1)"),
        ({"uid": objects.ABSENT}, "Object missing required field `uid`"),
        ({"uid": 5}, "uid: Expected `str`, got `int`"),
        ({"uid": "x" * 65}, "uid: Expected `str` of length <= 64"),
        ({"generation": True}, "generation: Expected `int`, got `bool`"),
        ({"generation": 2**64}, "generation: Expected `int` <= 9223372036854775807"),
        ({"keepaliveMs": 0}, "keepaliveMs: Expected `int` >= 1"),
        ({"deadMs": 10_000}, "deadMs: 10000 is not more than 2 x keepaliveMs (5000)"),
        ({"deadMs": 60_001}, "deadMs: Expected `int` <= 60000"),
        ({"initDeadMs": 2**32}, "initDeadMs: Expected `int` <= 4294967295"),
        ({"port": 65_536}, "port: Expected `int` <= 65535"),
        ({"ttl": 256}, "ttl: Expected `int` <= 255"),
        ({"fence": "Iptables"}, "fence: Invalid enum value 'Iptables'"),
        ({"interfaces": []}, "interfaces: Expected `array` of length >= 1"),
        ({"interfaces": [f"eth{i}" for i in range(9)]}, "interfaces: Expected `array` of length <= 8"),
        ({"interfaces": [1]}, "interfaces[0]: Expected `str`, got `int`"),
        ({"interfaces": ["eth0", "eth0"]}, "interfaces: one is named twice"),
        ({"groups[1].name": "cluster"}, "groups: two groups have the same name"),
        ({"groups": {}}, "groups: Expected `array`, got `object`"),
        ({"groups[0]": []}, "groups[0]: Expected `object`, got `array`"),
        ({"groups[0].name": objects.ABSENT}, "groups[0]: Object missing required field `name`"),
        ({"groups[0].members": ["node1"]}, "groups[0].members: Expected `array` of length >= 2"),
        ({"groups[0].members": ["node1", "node1"]}, "groups[0]: a member is listed twice"),
        ({"groups[0].members": [f"r{i}" for i in range(33)]}, "groups[0].members: Expected `array` of length <= 32"),
        ({"groups[0].addresses[0].prefix": "24"}, "groups[0].addresses[0].prefix: Expected `int`, got `str`"),
        ({"groups[0].addresses[0].interface": 0}, "groups[0].addresses[0].interface: Expected `str | null`, got `int`"),
        ({"announcements.count": 0}, "announcements.count: Expected `int` >= 1"),
        ({"groups[0].checks[1].name": "dns"}, "groups[0]: checks: two checks have the same name"),
        ({"groups[0].checks[0].probe.kind": "udp"}, "groups[0].checks[0].probe.kind: Invalid value 'udp'"),
        (
            {"groups[0].checks[2].probe.command": "../x"},
            "groups[0].checks[2].probe.command: Expected `str` matching regex '^[a-zA-Z0-9][-a-zA-Z0-9_.]*$'",
        ),
        (
            {"groups[0].checks[1].probe.path": "/ HTTP/1.1"},
            "groups[0].checks[1].probe.path: Expected `str` matching regex '^/[!-~]*$'",
        ),
    ],
    ids=str,
)
def test_invalid_node_config(changes: dict[str, Any], message: str) -> None:
    with pytest.raises(ConfigError) as error:
        node_config.from_dict(NodeConfig, objects.changed(edge_config(), changes))
    assert str(error.value) == message


@pytest.mark.parametrize("name", ["eth 0", "a/b", "eth0:1", ".", "..", "", "x" * 128])
def test_invalid_interface_names(name: str) -> None:
    for path in ("interfaces[0]", "groups[0].addresses[0].interface"):
        with pytest.raises(ConfigError, match=f"^{re.escape(path)}: Expected `str` matching regex"):
            node_config.from_dict(NodeConfig, objects.changed(edge_config(), {path: name}))


@pytest.mark.parametrize("text", ["", "{", b"\xff", '{"version": 1', "[" * 100_000])
def test_truncated_file(text: str | bytes) -> None:
    with pytest.raises(ConfigError, match="JSON"):
        node_config.from_json(NodeConfig, text)


def test_serialization_is_stable() -> None:
    text = json.dumps(edge_config())
    parsed = node_config.from_json(NodeConfig, text)
    assert node_config.to_json(parsed) == node_config.to_json(
        node_config.from_json(NodeConfig, node_config.to_json(parsed))
    )


SECRET = bytes(range(32))
KEYS = KeySet("5e0c", (HeartbeatKey(1, "send", SECRET), HeartbeatKey(2, "accept", SECRET[::-1])))


def test_key_sets() -> None:
    assert node_config.from_json(KeySet, node_config.to_json(KEYS)) == KEYS
    assert KEYS.send.id == 1
    assert "\\x1f" not in repr(KEYS)


@pytest.mark.parametrize(
    ("changes", "message"),
    [
        ({"version": 2}, "version: 2 is not supported (this release reads 1)"),
        ({"keys": []}, "keys: Expected `array` of length >= 1"),
        ({"keys": {"numbered": {"id": 1, "use": "send", "key": base64.b64encode(SECRET).decode()}, "times": 5}},
         "keys: Expected `array` of length <= 4"),
        ({"keys[1].id": 1}, "keys: two keys have the same id"),
        ({"keys[1].use": "send"}, 'keys: exactly one key must have the use "send"'),
        ({"keys[1].id": 256}, "keys[1].id: Expected `int` <= 255"),
        ({"keys[1].use": "keep"}, "keys[1].use: Expected `str` matching regex '^(send|accept)$'"),
        ({"keys[1].key": "S3cr#t"}, "keys[1].key: Invalid base64 encoded string"),
        ({"keys[1].key": "UzNjcmV0"}, "keys[1].key: Expected `bytes` of length >= 32"),
    ],
    ids=str,
)  # fmt: skip
def test_invalid_key_set(changes: dict[str, Any], message: str) -> None:
    with pytest.raises(ConfigError) as error:
        node_config.from_dict(KeySet, objects.changed(node_config.to_dict(KEYS), changes))
    assert str(error.value) == message


def test_fields_of_a_newer_operator_are_ignored() -> None:
    """The operator and the agents can be upgraded in either order."""
    newer = {"announcements.speed": 1, "groups[0].weights": [], "groups[1].weights": [], "later": {"a": 1}}
    changed = objects.changed(edge_config(), newer)
    parsed = node_config.from_dict(NodeConfig, changed)
    assert parsed == node_config.from_dict(NodeConfig, edge_config())
    unknown = {"announcements.speed", "groups[].weights", "later"}
    assert set(node_config.unknown_fields(changed, node_config.to_dict(parsed))) == unknown
    keys = node_config.to_dict(KEYS)
    assert node_config.from_dict(KeySet, {**keys, "rotated": "2026"}) == KEYS


def test_optional_fields_of_a_configuration_have_a_default() -> None:
    older = objects.changed(
        edge_config(), {"nodes": objects.ABSENT, "standby": objects.ABSENT, "groups[1].checks": objects.ABSENT}
    )
    assert node_config.from_dict(NodeConfig, older) == node_config.from_dict(NodeConfig, edge_config())
