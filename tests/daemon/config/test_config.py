"""Conversion of a NodeConfig to the core's Config: what is accepted, and which field an error names."""

import pytest

from daemon.support import values
from vyos_agent.daemon.config import resolve as configs
from vyos_api.agent.node_config import Address, ConfigError


def test_every_field_is_converted() -> None:
    group = values.group("g", "192.168.0.123/24/eth0/192.168.0.255", "FD00:0::123/64/eth1")
    built = configs.resolve(values.config("r2", group, generation=7), values.keys())
    assert built.me == "r2"
    assert built.generation == 7
    assert built.members == ("r1", "r2")
    assert built.groups[0].addresses == (
        Address("192.168.0.123", 24, "eth0", "192.168.0.255"),
        Address("fd00::123", 64, "eth1"),
    )
    assert built.keyring.send_id == 1
    assert values.SECRET.hex() not in repr(built)
    assert str(values.SECRET) not in repr(built)


def test_link_local_address_on_two_interfaces() -> None:
    config = values.config("r1", values.group("a", "fe80::1/64/eth0"), values.group("b", "fe80::1/64/eth1"))
    assert [g.addresses[0].interface for g in configs.resolve(config, values.keys()).groups] == ["eth0", "eth1"]


def test_cluster_id_depends_only_on_the_name() -> None:
    first, restored, other = (values.desired(**changes) for changes in ({}, {"uid": "another"}, {"cluster": "other"}))  # type: ignore[arg-type]
    assert first.core.cluster_id == restored.core.cluster_id != other.core.cluster_id


def test_two_members_with_the_same_id(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(configs, "wire_id", lambda name: 7)
    with pytest.raises(ConfigError, match=r"^node: .*'r1'.*'r2'"):
        configs.resolve(values.config(), values.keys())
    monkeypatch.setattr(configs, "wire_id", lambda name: {"r1": 1, "r2": 2}.get(name, 3))
    with pytest.raises(ConfigError, match=r"^groups: .*'a'.*'b'"):
        configs.resolve(
            values.config("r1", values.group("a"), values.group("b", "192.168.0.124/24/eth0")), values.keys()
        )


@pytest.mark.parametrize(
    ("path", "addresses"),
    [
        ("[0].ip", ["224.0.0.1/24/eth0"]),
        ("[0].ip", ["fe80::1%eth0/64/eth0"]),
        ("[0].prefix", ["192.0.2.1/33/eth0"]),
        ("[0].broadcast", ["192.0.2.1/24/eth0/all"]),
        ("[0].broadcast", ["fd00::1/64/eth0/192.0.2.255"]),
        ("[1]", ["192.0.2.1/24/eth0", "192.0.2.1/32/eth1"]),
        ("[1]", ["fe80::1/64/eth0", "fe80::1/128/eth0"]),
        ("[1]", ["fe80::1/64", "fe80::1/64/eth0"]),
    ],
)
def test_invalid_group(path: str, addresses: list[str]) -> None:
    with pytest.raises(ConfigError) as caught:
        configs.resolve(values.config("r1", values.group("g", *addresses)), values.keys())
    assert str(caught.value).startswith(f"groups[0].addresses{path}:")


@pytest.mark.parametrize(
    ("path", "fields"),
    [
        ("groups[0].addresses[0].ip", {"groups": (values.group(addresses=(Address("x", 24, "eth0"),)),)}),
        ("nodes.r2[1]", {"unicast": True, "nodes": {"r2": ("192.0.2.2", "x")}}),
        ("nodes.r2[0]", {"unicast": True, "nodes": {"r2": ("fe80::1",)}}),
        ("mcastGroup", {"mcast_group": "all"}),
        ("mcastGroup", {"mcast_group": "192.0.2.1"}),
    ],
)
def test_invalid_field(path: str, fields: dict[str, object]) -> None:
    with pytest.raises(ConfigError) as caught:
        configs.resolve(values.config(**fields), values.keys())
    assert str(caught.value).startswith(f"{path}:")


@pytest.mark.threat("LAN-5")
def test_keys_of_another_cluster() -> None:
    with pytest.raises(ConfigError, match=r"^uid: .*'other'"):
        configs.resolve(values.config(), values.keys(uid="other"))


def test_too_many_members() -> None:
    crowds = [tuple(f"r{i}" for i in range(start, start + 32)) for start in (0, 32, 64)]
    groups = [values.group(f"g{i}", f"192.0.2.{i + 1}/24/eth0", members=m) for i, m in enumerate(crowds)]
    with pytest.raises(ConfigError, match=r"^groups: .*64.*96"):
        configs.resolve(values.config("r1", *groups), values.keys())
