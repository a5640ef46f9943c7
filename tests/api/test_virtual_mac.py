"""Virtual MAC addresses and unicast addresses: what members get, and the errors that CEL cannot find."""

from __future__ import annotations

from typing import Any

import pytest

from vyos_api.agent import node_config_render
from vyos_api.agent.node_config import Macvlan
from vyos_api.models import v1alpha1
from vyos_api.schema.validation_errors import InvalidObject


def parse(*groups: tuple[dict[str, Any], list[str]], name: str = "edge", **spec: Any) -> v1alpha1.VyosCluster:
    listed = [
        {"name": f"g{i}", "primary": "r1", "secondaries": ["r2"], "virtualMAC": mac, "services": services}
        for i, (mac, services) in enumerate(groups)
    ]
    spec = {"interfaces": ["eth0"], "preSharedSecret": {"value": "x"}, "groups": listed, **spec}
    metadata = {"name": name, "uid": "u", "generation": 1}
    return v1alpha1.parse(
        {"apiVersion": "cluster.vyos.io/v1alpha1", "kind": "VyosCluster", "metadata": metadata, "spec": spec}
    )


def macs(cluster: v1alpha1.VyosCluster) -> list[str | None]:
    return [address.mac for group in node_config_render.render(cluster, "r1").groups for address in group.addresses]


def test_one_vrid_can_serve_each_ip_version_and_each_interface() -> None:
    groups = [({"vrid": 7}, [text]) for text in ("10.0.0.1/24/eth0", "fd00::1/64/eth0", "10.0.1.1/24/eth1")]
    assert macs(parse(*groups)) == ["00:00:5e:00:01:07", "00:00:5e:00:02:07", "00:00:5e:00:01:07"]


def test_derived_addresses_differ_by_cluster_and_group_and_never_change() -> None:
    groups = [({}, ["10.0.0.1/24"]), ({}, ["10.0.0.2/24"])]
    derived = macs(parse(*groups)) + macs(parse(*groups, name="core"))
    assert (derived[0], len(set(derived))) == ("02:76:b3:d0:f0:18", 4)


def test_long_name_keeps_its_end() -> None:
    assert Macvlan("enp0s31f6.100", "00:00:5e:00:02:ff").name == "s31f6.100v255v6"


@pytest.mark.parametrize(
    ("mac", "one", "other"),
    [
        ({"vrid": 7}, "10.0.0.1/24/eth0", "10.0.0.2/24/eth0"),
        ({"address": "00:00:5E:00:01:07"}, "10.0.0.1/24/eth0", "fd00::1/64/eth0"),
        ({"vrid": 7}, "10.0.0.1/24/eth0", "10.0.1.1/24"),
        ({"vrid": 7}, "10.0.0.1/24/a-very-long-name", "10.0.1.1/24/b-very-long-name"),
    ],
)
def test_groups_whose_macvlans_conflict_are_refused(mac: dict[str, Any], one: str, other: str) -> None:
    with pytest.raises(InvalidObject, match=r"spec\.groups\[1\]\.virtualMAC: .*spec\.groups\[0\]"):
        parse(({"vrid": 7}, [one]), (mac, [other]))


@pytest.mark.parametrize(
    ("second", "path"),
    [
        ({"interface": "eth1"}, r"\[1\]\.interface"),
        ({"node": "r1"}, r"\[1\]"),
        ({"address": "10.0.0.11"}, r"\[1\]\.address"),
        ({"address": "10.0.0.1"}, r"\[1\]\.address"),
        ({"address": "fd00::12"}, r"\[1\]\.address"),
        ({"node": "r3"}, ""),
    ],
)
def test_unicast_addresses_that_cannot_work_are_refused(second: dict[str, str], path: str) -> None:
    entries = [{"node": f"r{n}", "interface": "eth0", "address": f"10.0.0.1{n}"} for n in (1, 2)]
    with pytest.raises(InvalidObject, match=rf"spec\.unicastAddresses{path}: "):
        parse(({}, ["10.0.0.1/24"]), unicastAddresses=[entries[0], entries[1] | second])
