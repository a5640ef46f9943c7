"""With `fastTakeover`, a client does not wait for the dead interval when the owner loses power."""

from __future__ import annotations

import time
from pathlib import Path
from typing import Any

import pytest

from testbed.lan import disturbances, mistakes
from testbed.lan.gateway import INSIDE, Gateway, gateway
from testbed.lan.waiting import wait

pytestmark = pytest.mark.netns

DEAD_S = 20
"""So long that even a busy machine cannot blur the difference."""
SPEC: dict[str, Any] = {"interfaces": ["eth0", "eth2"], "deadInterval": f"{DEAD_S}s"}
NO_VERDICT_S = 1
"""Enough time for a verdict, if the standby were armed. A cut of 2 s can move the group for another reason: the owner's
port is then worse than the standby's in three rounds of its survey ([PORT-3])."""


def unicast(address: str) -> dict[str, Any]:
    return {
        "unicastAddresses": [
            {"node": f"r{number}", "interface": f"eth{link}", "address": address.format(link, number)}
            for number in (1, 2)
            for link in (0, 2)
        ]
    }


def assert_fast_takeover(routers: Gateway) -> None:
    owner, standby = routers.routers
    routers.await_armed()
    assert routers.holders() == [{owner.name}] * 2
    disturbances.cut(routers, owner)
    routers.power_off(owner)
    routers.settle(standby, DEAD_S / 2)
    assert standby.false_takeovers() == 0


def assert_no_fast_takeover(routers: Gateway) -> None:
    changes = routers.lan.watcher.changes()
    disturbances.cut(routers, routers.routers[0])
    time.sleep(NO_VERDICT_S)
    disturbances.reconnect(routers)
    assert routers.lan.watcher.changes() == changes, routers.lan.watcher.spans[INSIDE]


@pytest.mark.parametrize(
    "transport",
    [
        pytest.param({}, id="multicast-IPv4"),
        pytest.param({"mcastGroup": "ff02::4:2"}, id="multicast-IPv6", marks=pytest.mark.e2e_long),
        pytest.param(unicast("192.168.{}.1{}"), id="unicast-IPv4", marks=pytest.mark.e2e_long),
        pytest.param(unicast("fd0{}::1{}"), id="unicast-IPv6", marks=pytest.mark.e2e_long),
        pytest.param({"group": {"virtualMAC": {"vrid": 51}}}, id="virtual-MAC", marks=pytest.mark.e2e_long),
    ],
)
@pytest.mark.essential
def test_silent_power_off_is_taken_over_before_the_dead_interval(tmp_path: Path, transport: dict[str, Any]) -> None:
    with gateway(tmp_path, fastTakeover={}, **SPEC, **transport) as routers:
        standby, rule = routers.routers[1], "icmp type echo-request masquerade random"
        standby.exec("nft", f"table ip nat {{ chain c {{ type nat hook postrouting priority 100; {rule}; }}; }}")
        routers.start_all()
        routers.await_armed()
        # First, a mistake in the standby's firewall must not displace the owner.
        standby.exec("nft", "table inet deaf { chain c { type filter hook input priority 0; policy drop; }; }")
        time.sleep(0.3)
        standby.exec("nft", "delete table inet deaf")
        assert_fast_takeover(routers)


@pytest.mark.e2e_long
def test_it_is_turned_off_and_on_while_the_daemons_run(tmp_path: Path) -> None:
    with gateway(tmp_path, fastTakeover={}, **SPEC) as routers:
        routers.start_all()
        routers.await_armed()
        del routers.spec["fastTakeover"]
        routers.edit()
        wait(lambda: not any(router.arming() for router in routers.routers), "reports without the field")
        assert_no_fast_takeover(routers)
        routers.spec["fastTakeover"] = {"timeout": "200ms"}
        routers.edit()
        assert_fast_takeover(routers)


@pytest.mark.e2e_long
def test_two_interfaces_on_one_cable_do_not_arm(tmp_path: Path) -> None:
    with gateway(tmp_path, fastTakeover={}, **SPEC | {"interfaces": ["upper8", "upper9"]}) as routers:
        for router in routers.routers:
            for number in (8, 9):
                router.ip("link", "add", f"upper{number}", "link", "eth0", "up", "type", "macvlan")
                router.ip("address", "add", routers.own_address(router, number), "dev", f"upper{number}")
        routers.start_all()
        wait(lambda: routers.routers[1].arming() == "SharedDevice", "the report")
        assert_no_fast_takeover(routers)


@pytest.mark.e2e_long
def test_example_whose_direct_cable_loses_its_carrier_and_its_address_first(tmp_path: Path) -> None:
    with mistakes.example(tmp_path) as routers:
        owner, standby = routers.routers
        routers.spec |= SPEC | {"fastTakeover": {"timeout": "300ms"}}
        routers.edit()
        routers.await_armed()
        owner.ip("link", "set", "eth2", "down")
        standby.ip("address", "flush", "dev", "eth2")  # as systemd-networkd does
        disturbances.cut(routers, owner)
        wait(lambda: routers.claims(standby) == ["FastTakeover"], "the takeover", DEAD_S / 2)
