"""The shared addresses in the status, which `kubectl get -o wide` shows."""

import dataclasses
from typing import Any

import pytest

from ..worlds import carried_out, cluster, group, plan_for, world


def shown(*groups: dict[str, Any]) -> str | None:
    return carried_out(world(cluster(*groups))).cluster["status"].get("addresses")


def test_addresses_of_all_groups_are_listed_without_prefixes_and_units() -> None:
    lan = group("lan", services=("10.0.0.1/24/eth0", "ssh"))
    assert shown(lan, group("wan", services=("2001:db8::1/64/eth1",))) == "10.0.0.1,2001:db8::1"


@pytest.mark.parametrize(("count", "end"), [(3, ""), (4, ",+1"), (200, ",+197")])
def test_further_addresses_are_counted(count: int, end: str) -> None:
    services = tuple(f"10.0.0.{number + 1}/24/eth0" for number in range(count))
    assert shown(group(services=services)) == f"10.0.0.1,10.0.0.2,10.0.0.3{end}"


def test_cluster_without_addresses_shows_none() -> None:
    assert shown(group(services=("ssh",))) is None


@pytest.mark.parametrize(("paused", "address"), [(False, "10.0.0.2"), (True, "192.168.0.123")])
def test_edit_is_shown_only_if_it_is_applied(paused: bool, address: str) -> None:
    before = carried_out(world())
    edited = cluster(group(services=("10.0.0.2/24/eth0",)), generation=4, paused=paused)
    after = carried_out(dataclasses.replace(before, cluster=edited | {"status": before.cluster["status"]}))
    assert after.cluster["status"]["addresses"] == address


def test_status_is_written_if_only_the_addresses_are_missing() -> None:
    settled = carried_out(carried_out(world()))
    assert plan_for(settled).status is None
    del settled.cluster["status"]["addresses"]
    assert plan_for(settled).status is not None
