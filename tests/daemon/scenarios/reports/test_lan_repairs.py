"""The report that a member cannot add an address lasts as long as its cause, and ends without a command."""

from __future__ import annotations

import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from daemon.support import values
from daemon.support.lan_pair import SHARED, SHARED6, config
from testbed.lan.routers import Lan, Router, lan
from testbed.lan.waiting import wait
from vyos_agent.core.backoff import BACKOFF_MS
from vyos_agent.daemon.kernel.addresses.inspector import FOLLOW_S

pytestmark = [pytest.mark.netns, pytest.mark.e2e_long]

CAUSES = {
    "IPv6 is disabled": (
        "sysctl -qw net.ipv6.conf.eth0.disable_ipv6=1",
        "sysctl -qw net.ipv6.conf.eth0.disable_ipv6=0",
    ),
    "the MTU is too small": ("ip link set eth0 mtu 1200", "ip link set eth0 mtu 1500"),
    "another interface has the subnet": (
        "ip address add 10.7.0.2/24 dev eth1",
        "ip address del 10.7.0.2/24 dev eth1",
    ),
    "the address has a short lease": (
        "ip address add 10.7.0.1/32 dev eth0 valid_lft 55 preferred_lft 55",
        "ip address del 10.7.0.1/32 dev eth0",
    ),
}
"""The commands that cause each fault, and that repair it."""


@pytest.fixture
def network(tmp_path: Path) -> Iterator[Lan]:
    with lan(tmp_path, "r1", "r2", links=2) as network:
        yield network


def start(router: Router, heartbeats: str, *services: str) -> None:
    router.start()
    groups = (values.group("cluster", *services, members=("r1", "r2")),)
    router.configure(values.entry(config(router.name, ("r1", "r2"), interfaces=(heartbeats,), groups=groups)))


def create_bridge(router: Router) -> None:
    router.ip("link", "add", "vmbr0", "type", "bridge")
    router.ip("link", "set", "eth0", "master", "vmbr0")
    router.ip("address", "add", f"192.168.0.1{router.name[-1]}/24", "dev", "vmbr0")
    router.ip("link", "set", "vmbr0", "up")


@pytest.mark.parametrize("heartbeats", ["vmbr0", "eth1"])
def test_owner_whose_bridge_is_created_again_is_ready_without_a_backoff(network: Lan, heartbeats: str) -> None:
    routers = list(network.routers.values())
    for router in routers:
        router.ip("address", "flush", "dev", "eth0")
        create_bridge(router)
        start(router, heartbeats, f"{SHARED}/24/vmbr0")
    network.held_by("r1")
    network.all_hear_all()

    for owner, standby in (routers, reversed(routers)):
        owner.ip("link", "del", "vmbr0")
        network.held_by(standby.name)
        assert owner.problems()

        create_bridge(owner)
        assert not owner.reported("Failover", "BackingOff")
        wait(lambda: not any(router.problems() for router in routers), "no problem", 40)


@pytest.mark.parametrize("cause", CAUSES)
def test_previous_owner_notices_the_repair(network: Lan, cause: str) -> None:
    make, repair = CAUSES[cause]
    first = network["r1"]
    first.exec("sh", "-c", make)
    for router in network.routers.values():
        start(router, "eth1", f"{SHARED}/24/eth0", f"{SHARED6}/64/eth0", "10.7.0.1/24/eth0")
    wait(lambda: first.reported("Address", "Failed"), "the failure", 30)
    wait(lambda: first.owner() == "r2", "the move", 30)
    time.sleep(2 * FOLLOW_S)
    assert first.reported("Address", "Failed")

    first.exec("sh", "-c", repair)
    wait(lambda: not first.reported("Address"), "the end of the report", BACKOFF_MS / 1000)
    assert first.owner() == "r2"
