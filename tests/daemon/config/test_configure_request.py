"""The `configure` request: each entry is checked separately, and each rejection names the field."""

from __future__ import annotations

from typing import Any

import msgspec
import pytest

from daemon.support import values
from vyos_agent.core.events import Hint
from vyos_agent.daemon.config import configure_request
from vyos_api.agent.node_config import Address

OTHER_UID = "11111111-2222-3333-4444-555555555555"


def read(*entries: Any) -> configure_request.DesiredClusters:
    return configure_request.read(list(entries), "r1")


def test_valid_request_is_accepted() -> None:
    request = read(values.entry(values.config(), claims={"cluster": {"epoch": 7, "owner": "r2"}}))
    assert request.rejected == ()
    assert request.clusters[0].config == values.config()
    assert request.clusters[0].claims == {"cluster": Hint(7, "r2")}


def test_cluster_without_keys_is_kept() -> None:
    request = read({"config": {"cluster": "edge", "uid": values.UID}, "keys": None})
    assert request == configure_request.DesiredClusters(
        (), (), frozenset({configure_request.Identity(values.UID, "edge")})
    )


def second(**changes: Any) -> dict[str, Any]:
    group = values.group("g2", changes.pop("address", "192.168.0.200/24/eth0"))
    config = values.config("r1", group, cluster="second", uid=OTHER_UID, **changes)
    return values.entry(config)


BROKEN = {
    "node:": values.entry(values.config("r2")),
    "Expected `object`, got `null`": {"config": None, "keys": None},
    "keys:": values.entry(values.config()) | {"keys": {"version": 1, "uid": values.UID, "keys": []}},
    "claims:": values.entry(values.config(), claims=7),
    "claims[...]:": values.entry(values.config(), claims={"cluster": 7}),
    "claims[...].epoch:": values.entry(values.config(), claims={"cluster": {"epoch": -1, "owner": "r2"}}),
    "claims[...].owner:": values.entry(values.config(), claims={"cluster": {"epoch": 1, "owner": 1}}),
    "fence:": values.entry(values.config(fence="Iptables")),
    "groups[0].addresses[0].interface": values.entry(
        values.config("r1", values.group(addresses=(Address("192.0.2.1", 24, "eth/0"),)))
    ),
}


@pytest.mark.parametrize("text", BROKEN)
def test_invalid_entry_is_refused_without_affecting_others(text: str) -> None:
    request = read(BROKEN[text], second())
    assert [i.config.cluster for i in request.clusters] == ["second"]
    (rejection,) = request.rejected
    assert rejection.message.startswith(text), rejection.message


def test_unreadable_entry_is_reported_with_the_known_fields() -> None:
    (rejection,) = read({"config": {"cluster": "edge", "generation": 4, "uid": "u"}, "keys": {}}).rejected
    assert (rejection.cluster, rejection.generation, rejection.message.split(":")[0]) == ("edge", 4, "version")
    assert read({"config": {"cluster": "edge", "uid": 7}, "keys": {}}).rejected[0].report.cluster == ""
    assert read({}).rejected[0].report.cluster == ""


def test_two_clusters_with_the_same_address_or_name() -> None:
    request = read(values.entry(values.config()), second(address="192.168.0.123/24/eth1"))
    assert request.rejected[0].message.startswith("groups[0].addresses[0]: 192.168.0.123")
    twice = msgspec.structs.replace(values.config(), uid="twin")
    request = read(values.entry(values.config()), values.entry(twice))
    assert request.rejected[0].message.startswith("cluster: edge")


def test_two_clusters_with_the_same_virtual_mac() -> None:
    first, other = values.entry(values.config()), second(address="10.0.0.1/24/eth0")
    for entry in (first, other):
        entry["config"]["groups"][0]["addresses"][0].update(mac="00:00:5e:00:01:07", interface="eth0")
    assert [rejection.cluster for rejection in read(first, other).rejected] == [other["config"]["cluster"]]
    other["config"]["groups"][0]["addresses"][0]["interface"] = "eth1"
    assert read(first, other).rejected == ()


def test_two_clusters_with_the_same_link_local_address() -> None:
    first = values.entry(values.config("r1", values.group("g", "fe80::1/64/eth0")))
    assert read(first, second(address="fe80::1/64/eth1")).rejected == ()
    (rejection,) = read(first, second(address="fe80::1/64/eth0")).rejected
    assert rejection.message.startswith("groups[0].addresses[0]: fe80::1%eth0")


@pytest.mark.parametrize("raw", [None, {}, "x", [1], [None]])
def test_invalid_request(raw: Any) -> None:
    with pytest.raises(configure_request.InvalidClusters, match=r"^clusters:"):
        configure_request.read(raw, "r1")


def test_fields_of_a_newer_operator_are_logged_once(caplog: pytest.LogCaptureFixture) -> None:
    entry = values.entry(values.config())
    entry["config"]["later"] = {"a": "S3cr#t"}
    for _ in range(2):
        assert read(entry).clusters[0].config == values.config()
    assert [record.args for record in caplog.records] == [("later",)]
