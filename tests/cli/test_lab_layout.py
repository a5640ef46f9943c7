"""The layout that the lab plans for a manifest, without creating it."""

from __future__ import annotations

import ipaddress
from pathlib import Path
from typing import Any

import pytest
import yaml

from vyos_api.manifests import manifest_file
from vyos_cluster.lab import layout
from vyos_cluster.output.diagnostics import CommandError

EXAMPLES = Path(__file__).resolve().parents[2] / "examples"


def document(**spec: Any) -> str:
    group = {"name": "g", "primary": "r1", "secondaries": ["r2"], "services": ["192.168.0.123/24/eth0"]}
    full = {"interfaces": ["eth0"], "preSharedSecret": {"value": "S3cr#t"}, "groups": [group]} | spec
    return yaml.safe_dump(
        {"apiVersion": "cluster.vyos.io/v1alpha1", "kind": "VyosCluster", "metadata": {"name": "edge"}, "spec": full}
    )


def group(**fields: Any) -> dict[str, Any]:
    return {"name": "g", "primary": "r1", "secondaries": ["r2"], "services": ["192.168.0.123/24/eth0"]} | fields


def test_vyos_example_becomes_two_routers_on_one_lan() -> None:
    planned = layout.plan((EXAMPLES / "vyos-manual.yaml").read_text())
    assert planned.routers == ("node1", "node2")
    assert [lan.interface for lan in planned.lans] == ["eth0"]
    assert planned.addresses == {"192.168.0.123": "cluster"}
    assert planned.dead_ms == 20_000


def test_lab_addresses_do_not_conflict() -> None:
    text = document(groups=[group(services=["192.168.0.1/24", "192.168.0.3/24"], monitors=["192.168.0.2"])])
    (lan,) = layout.plan(text).lans
    own = [i.ip for addresses in lan.routers.values() for i in addresses] + [lan.client[0].ip]
    assert len(set(own)) == 3
    assert not {str(ip) for ip in own} & {"192.168.0.1", "192.168.0.2", "192.168.0.3"}
    assert ipaddress.ip_interface("192.168.0.2/24") in lan.client


def test_secret_reaches_the_daemons_unchanged() -> None:
    for text in (document(preSharedSecret={"value": "a: #\t'\"ü"}), (EXAMPLES / "vyos-manual.yaml").read_text()):
        assert manifest_file.read(layout.plan(text).manifest).secret == manifest_file.read(text).secret


def test_repr_does_not_show_the_secret() -> None:
    assert "S3cr#t" not in repr(layout.plan(document()))


def test_host_services_are_omitted_and_reported() -> None:
    planned = layout.plan((EXAMPLES / "vyos-manual.yaml").read_text())
    (served,) = manifest_file.read(planned.manifest).cluster.spec.groups
    assert served.services == ("192.168.0.123/24/eth0",)
    assert any("ssh" in note for note in planned.notes)


def test_intervals_change_only_with_fast() -> None:
    text = document(keepaliveInterval=1000, deadInterval="4s", monitorDeadInterval="5s")
    kept, fast = (manifest_file.read(layout.plan(text, fast=f).manifest).cluster.spec for f in (False, True))
    assert (kept.keepalive_interval.ms, kept.dead_interval.ms, kept.monitor_dead_interval.ms) == (1000, 4000, 5000)
    assert (fast.keepalive_interval.ms, fast.dead_interval.ms) == (200, 3000)


def test_interface_without_a_subnet_gets_its_own() -> None:
    planned = layout.plan(document(interfaces=["eth0", "eth1"]))
    second = planned.lans[1].routers["r1"]
    assert [str(i.network) for i in second] == ["10.254.1.0/24"]


def test_client_has_a_route_to_an_address_outside_its_subnet() -> None:
    planned = layout.plan(document(groups=[group(services=["192.0.2.1/32/eth0"])]))
    assert planned.routes == (("192.0.2.1", "eth0"),)


def test_ipv6_addresses_are_independent_of_ipv4() -> None:
    (lan,) = layout.plan(document(groups=[group(services=["2001:db8::9/64/eth0"])])).lans
    assert [i.version for i in lan.routers["r1"]] == [4, 6]


def test_unreachable_monitor_is_reported() -> None:
    planned = layout.plan(document(groups=[group(monitors=["198.51.100.1"])]))
    assert ["198.51.100.1" in note for note in planned.notes] == [True]


def test_unicast_gets_the_other_members_addresses() -> None:
    planned = layout.plan(document(unicast=True))
    assert list(planned.peers("r1")) == [f"r2={planned.lans[0].routers['r2'][0].ip}"]


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("{", "YAML"),
        (document(keepaliveInterval="no"), "spec.keepaliveInterval"),
        (document(groups=[group(services=["ssh"])]), "group g"),
        (document(interfaces=["an-interface-too-long"]), "at most 15 characters"),
        (document(groups=[group(secondaries=[f"s{n}" for n in range(16)])]), "at most 16 routers, not 17"),
    ],
)
def test_unsupported_manifests_are_rejected(text: str, message: str) -> None:
    with pytest.raises(CommandError, match=message):
        layout.plan(text)
