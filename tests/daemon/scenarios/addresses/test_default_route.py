"""The interface with the host's default route has no carrier."""

from __future__ import annotations

import contextlib
import time
from collections.abc import Iterator
from pathlib import Path

import msgspec
import pytest

from daemon.support import values
from daemon.support.lan_pair import SHARED, D, K
from testbed import netns
from testbed.lan.routers import Lan, lan
from testbed.lan.waiting import wait
from vyos_api.agent.node_config import Check, LinkProbe, Route

pytestmark = pytest.mark.netns
long = pytest.mark.e2e_long

LAN_ADDRESS = f"{SHARED}/24/eth0"
BACKEND = Check("backend", LinkProbe("eth2"), interval_ms=1000, timeout_ms=1000, fall=1, rise=1)
MASQUERADE = "table ip nat { chain out { type nat hook postrouting priority srcnat; oifname eth1 masquerade; }; }"
IGNORE_R1 = "table arp t { chain in { type filter hook input priority 0; arp saddr ip 192.168.1.11 drop; }; }"
MOVE_S = 2
"""Ten times as long as a move for a link check waits."""


@contextlib.contextmanager
def standby_without_uplink(
    directory: Path, *addresses: str, checks: tuple[Check, ...], routes: tuple[Route, ...] = ()
) -> Iterator[Lan]:
    """Run two routers whose default routes use eth1, and unplug that interface of the standby, r2."""
    group = values.group("cluster", *addresses, members=("r1", "r2"), checks=checks, objects=routes)
    with lan(directory, "r1", "r2", links=3) as network:
        for name, router in network.routers.items():
            router.ip("route", "add", "default", "via", "192.168.1.1")
            router.ip("route", "add", "default", "via", SHARED, "metric", "1000")
            router.exec("sysctl", "-w", "net.ipv4.ip_forward=1")
            router.start()
            router.configure(values.entry(values.config(name, group, keepalive_ms=K, dead_ms=D)))
        network.held_by("r1")
        network.all_hear_all()
        network.cable("r2", plugged=False, link=1)
        yield network


def fail_the_owners_check(network: Lan) -> None:
    network.cable("r1", plugged=False, link=2)
    wait(lambda: network["r1"].reported("Check"), "the failed check")


@pytest.mark.rule("MOVE-15")
def test_default_route_on_an_interface_without_a_shared_address_is_ignored(tmp_path: Path) -> None:
    """It may be a management port, or a tunnel that only the owner opens."""
    with standby_without_uplink(tmp_path, LAN_ADDRESS, checks=(BACKEND,)) as network:
        time.sleep(MOVE_S)
        assert network["r2"].reported() == []
        fail_the_owners_check(network)
        network.held_by("r2")


@long
@pytest.mark.rule("MOVE-15")
@pytest.mark.parametrize("fault", ["UplinkDown", "UplinkDown by command", "NotForwarding", "NextHopUnreachable"])
def test_group_leaves_a_nat_router_whose_own_uplink_fails(tmp_path: Path, fault: str) -> None:
    with standby_without_uplink(tmp_path, LAN_ADDRESS, checks=()) as network:
        network.bridge("address", "add", "192.168.1.1/24", "dev", "br1")
        for router in network.routers.values():
            router.exec("nft", MASQUERADE)
        wait(lambda: network["r2"].reported(state="UplinkDown"), "the rule to be noticed", 20)
        network.cable("r2", plugged=True, link=1)
        wait(lambda: not network["r2"].reported(), "the report to end")
        if fault == "UplinkDown":
            network.cable("r1", plugged=False, link=1)
        elif fault == "UplinkDown by command":
            network["r1"].ip("route", "delete", "default", "via", SHARED)
            wait(lambda: "192.168.1.11" in network.bridge("neighbor"), "r1 to ask its next hop", 20)
            network["r1"].ip("link", "set", "eth1", "down")
        elif fault == "NotForwarding":
            network["r1"].exec("sysctl", "-w", "net.ipv4.ip_forward=0")
        else:
            wait(lambda: "192.168.1.11" in network.bridge("neighbor"), "r1 to ask its next hop", 20)
            netns.run(*network.inside("nft", IGNORE_R1))
        network.held_by("r2", timeout_s=40)
        assert network["r1"].reported(state=fault.split()[0])


@long
@pytest.mark.rule("MOVE-15")
def test_next_hop_with_a_static_entry_need_not_reply(tmp_path: Path) -> None:
    with standby_without_uplink(tmp_path, LAN_ADDRESS, checks=()) as network:
        network.cable("r2", plugged=True, link=1)
        network["r1"].ip("neighbor", "replace", "192.168.1.1", "lladdr", "02:00:00:00:00:01", "dev", "eth1")
        for router in network.routers.values():
            router.exec("nft", MASQUERADE)
        wait(lambda: network["r2"].reported(state="NextHopUnreachable"), "r2 to miss the next hop", 20)
        time.sleep(2 * MOVE_S)
        assert network["r1"].reported(state="NextHopUnreachable") == []


@long
def test_link_check_keeps_the_group_from_a_standby_without_its_uplink(tmp_path: Path) -> None:
    """docs/health-checks.md advises this check for an uplink that has no shared address."""
    uplink = msgspec.structs.replace(BACKEND, name="uplink", probe=LinkProbe("eth1"))
    with standby_without_uplink(tmp_path, LAN_ADDRESS, checks=(BACKEND, uplink)) as network:
        wait(lambda: network["r2"].reported("Check"), "the lost carrier")
        fail_the_owners_check(network)
        time.sleep(MOVE_S)
        assert network["r2"].state() == "Standby"
        network.cable("r2", plugged=True, link=1)
        network.held_by("r2")


@long
@pytest.mark.rule("MOVE-15")
def test_group_stays_away_from_a_dead_port_that_had_the_default_route(tmp_path: Path) -> None:
    with standby_without_uplink(tmp_path, LAN_ADDRESS, "192.168.1.123/24/eth1", checks=(BACKEND,)) as network:
        standby = network["r2"]
        wait(lambda: standby.reported(state="Down"), "the lost carrier")
        standby.ip("route", "delete", "default")  # as NetworkManager does
        standby.end()
        standby.start()
        network.all_hear_all()
        fail_the_owners_check(network)
        time.sleep(MOVE_S)
        assert standby.state() == "Standby"
        status = network["r1"].ask("status")
        assert status is not None
        (of_group,) = status["clusters"][0]["groups"]
        assert of_group["standbyProblems"]

        standby.ip("route", "add", "default", "via", "192.168.0.1")
        network.held_by("r2")


@long
@pytest.mark.rule("MOVE-15")
@pytest.mark.parametrize(("table", "state"), [(100, "Standby"), (254, "Owner")])
def test_only_a_route_in_the_main_table_replaces_the_hosts_default_route(
    tmp_path: Path, table: int, state: str
) -> None:
    routes = (Route("0.0.0.0/0", interface="eth0", table=table, metric=50),)
    addresses = (LAN_ADDRESS, "192.168.1.123/24/eth1")
    with standby_without_uplink(tmp_path, *addresses, checks=(BACKEND,), routes=routes) as network:
        wait(lambda: network["r2"].reported(state="Down"), "the lost carrier")
        fail_the_owners_check(network)
        time.sleep(MOVE_S)
        wait(lambda: network["r2"].state() == state, f"r2 to be {state}", 10)
