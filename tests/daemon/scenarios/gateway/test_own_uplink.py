"""Each router masquerades on an uplink of its own, eth1 (docs/protocol.md [MOVE-15]). The simulator has the moves."""

from __future__ import annotations

import contextlib
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from daemon.support import hosts, values
from daemon.support.lan_pair import SHARED, D, K
from testbed.lan.routers import Lan, lan
from testbed.lan.waiting import wait

pytestmark = [pytest.mark.netns, pytest.mark.rule("MOVE-15")]
long = pytest.mark.e2e_long

NEXT_HOP = "192.168.1.1"
MASQUERADE = "oifname eth1 masquerade"
LAN = values.group("cluster", f"{SHARED}/24/eth0", members=("r1", "r2"))
OTHER_UID = "00000000-0000-4000-8000-000000000002"
NOTICED_S = 1
"""Ten times the pause between two lookups of the routes."""


@contextlib.contextmanager
def routers(directory: Path, rules: str = MASQUERADE) -> Iterator[Lan]:
    """Yield two routers that have a default route and these rules. Their daemons do not run yet."""
    with lan(directory, "r1", "r2", links=2) as network:
        network.bridge("address", "add", f"{NEXT_HOP}/24", "dev", "br1")
        for router in network.routers.values():
            router.exec("sysctl", "-w", "net.ipv4.ip_forward=1")
            router.ip("route", "add", "default", "via", NEXT_HOP)
            base_chain = f"chain out {{ type nat hook postrouting priority srcnat; {rules}; }}"
            router.exec("nft", f"table inet nat {{ chain zone {{ oifname != lo masquerade; }}; {base_chain}; }}")
        yield network


def start(network: Lan, *addresses: str) -> None:
    group = values.group("cluster", f"{SHARED}/24/eth0", *addresses, members=("r1", "r2"))
    for name, router in network.routers.items():
        router.start()
        router.configure(values.entry(values.config(name, group, keepalive_ms=K, dead_ms=D)))
    network.held_by("r1")
    network.all_hear_all()


def test_standby_reports_each_fault_until_its_repair(tmp_path: Path) -> None:
    with routers(tmp_path) as network:
        start(network)
        standby = network["r2"]
        standby.exec("sysctl", "-w", "net.ipv4.conf.eth1.forwarding=0")
        wait(lambda: standby.reported(state="NotForwarding"), "the sysctl to be noticed")
        standby.exec("sysctl", "-w", "net.ipv4.conf.eth1.forwarding=1")
        wait(lambda: not standby.reported(), "the report to end")

        standby.ip("route", "replace", "default", "via", SHARED)
        wait(lambda: standby.reported(state="UplinkDown"), "the route through the owner to be noticed")
        standby.ip("route", "replace", "default", "nexthop", "via", NEXT_HOP, "nexthop", "via", "192.168.1.2")
        wait(lambda: not standby.reported(), "several next hops to count as a route")

        standby.ip("link", "delete", "eth1")
        standby.end()
        standby.start()
        wait(lambda: standby.reported(state="UplinkDown"), "the missing interface to be noticed after a restart")


@pytest.mark.parametrize(
    ("rules", "is_router"),
    [
        ("oifname eth0 goto zone; oifname eth1 goto zone", False),
        ("oifname eth0 masquerade; oifname eth1 goto zone", True),
        pytest.param('oifname "eth*" masquerade', False, marks=long),
        pytest.param('oifname "eth*" oifname != eth0 masquerade', True, marks=long),
        pytest.param("ip saddr 192.168.0.0/24 oifname { eth0, eth1 } masquerade", True, marks=long),
    ],
    ids=["one zone", "hairpin NAT", "all cards", "all other cards", "one rule that names the LAN"],
)
def test_nat_on_all_cards_makes_no_router(tmp_path: Path, rules: str, is_router: bool) -> None:
    with routers(tmp_path, rules) as network:
        start(network)
        network.cable("r2", plugged=False, link=1)
        if is_router:
            wait(lambda: network["r2"].reported(state="UplinkDown"), "the lost carrier")
        else:
            time.sleep(2 * NOTICED_S)
            assert network["r2"].reported() == []


@long
@pytest.mark.host_programs
def test_route_of_a_host_service_in_another_cluster_is_not_expected_after_a_restart(tmp_path: Path) -> None:
    """The route is there at the first start, so only its end shows that it is the service's."""
    with routers(tmp_path) as network, hosts.host(tmp_path, netns=network["r1"].place) as host:
        primary = network["r1"]
        route = f"/bin/sh -c 'ip route %s default via {NEXT_HOP}'"
        host.service(
            "wan", "Type=oneshot", "RemainAfterExit=yes", f"ExecStart={route % 'replace'}", f"ExecStop={route % 'del'}"
        )
        primary.environment["DBUS_SYSTEM_BUS_ADDRESS"] = host.address
        start(network)
        lan_entry = values.entry(values.config("r1", LAN, keepalive_ms=K, dead_ms=D))
        wan = values.group("wan", "192.168.0.124/24/eth0", members=("r1", "r2"), units=("wan.service",))
        wan_config = values.config("r1", wan, cluster="wan", uid=OTHER_UID, port=695)
        primary.configure(lan_entry, values.entry(wan_config))
        wait(lambda: host.active("wan.service") == "active", "the service")
        primary.end()
        assert not primary.ip("route", "show", "default")

        primary.start()
        primary.configure(lan_entry)
        network.all_hear_all()
        time.sleep(2 * NOTICED_S)
        assert primary.reported(state="UplinkDown") == []


@long
def test_lost_ipv6_route_is_no_fault_beside_ipv4(tmp_path: Path) -> None:
    with routers(tmp_path) as network:
        network.bridge("address", "add", "fd01::1/64", "dev", "br1", "nodad")
        for router in network.routers.values():
            router.exec("sysctl", "-w", "net.ipv6.conf.all.forwarding=1")
            router.ip("-6", "route", "add", "default", "via", "fd01::1")
        start(network, "fd00::123/64/eth0")
        network["r1"].ip("-6", "route", "delete", "default")
        time.sleep(2 * NOTICED_S)
        assert network["r1"].reported(state="UplinkDown") == []
