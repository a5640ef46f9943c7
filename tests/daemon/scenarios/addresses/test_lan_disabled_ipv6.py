"""Another program disables IPv6 on an owner: for a moment, as NetworkManager does, or for good."""

from __future__ import annotations

import re
import time
from collections.abc import Iterator
from pathlib import Path

import msgspec
import pytest
from typer.testing import CliRunner

from daemon.support import values
from daemon.support.lan_pair import SERVICES, SHARED, SHARED6, config
from daemon.support.wire import Wire, listening
from testbed.lan.routers import Lan, lan
from testbed.lan.waiting import wait
from vyos_agent.daemon.kernel.rtnetlink import ip_address
from vyos_api.agent.node_config import Address, Group, Route
from vyos_cluster.__main__ import app

pytestmark = pytest.mark.netns

DEAD_MS = 20_000
"""With this interval, addresses have lifetimes of many seconds, and the daemon restores them at once."""
ROUTE = Route("fd09::/64", via="fd00::1", interface="eth0", metric=1024)
PLAIN = values.group("cluster", *SERVICES, objects=(ROUTE,))
VIRTUAL = msgspec.structs.replace(
    PLAIN,
    addresses=(
        Address(SHARED, 24, "eth0", mac="00:00:5e:00:01:07"),
        Address(SHARED6, 64, "eth0", mac="00:00:5e:00:02:07"),
    ),
)


@pytest.fixture
def network(tmp_path: Path) -> Iterator[Lan]:
    with lan(tmp_path, "r1", "r2") as network:
        yield network


def start(network: Lan, group: Group, **changes: object) -> None:
    """Let r1 own the group."""
    changes |= {"groups": (group,), "dead_ms": DEAD_MS, "init_dead_ms": DEAD_MS}
    for router in network.routers.values():
        router.start()
        router.configure(values.entry(config(router.name, ("r1", "r2"), **changes)))
    network.held_by("r1", address=SHARED6)
    network.all_hear_all()


def has_announcement(wire: Wire) -> bool:
    """Return whether an IPv6 neighbor advertisement for the shared address has gone to all nodes."""
    all_nodes = bytes.fromhex("333300000001")
    target = ip_address(SHARED6).packed
    return any((frame[:6], frame[54:55], frame[62:78]) == (all_nodes, b"\x88", target) for _, frame in wire.frames())


@pytest.mark.parametrize(
    ("group", "interface"), [(PLAIN, "eth0"), pytest.param(VIRTUAL, "all", marks=pytest.mark.e2e_long)]
)
def test_owner_keeps_the_group_if_ipv6_is_disabled_for_50_ms(network: Lan, group: Group, interface: str) -> None:
    """The heartbeats use IPv6, too."""
    start(network, group, mcast_group="ff05::694")
    owner = network["r1"]
    setting = f"/proc/sys/net/ipv6/conf/{interface}/disable_ipv6"
    since = time.monotonic()
    with listening(network["r2"].place) as wire:
        owner.exec("sh", "-c", f"echo 1 >{setting}; sleep 0.05; echo 0 >{setting}; ip addr add fd00::11/64 dev eth0")
        wait(lambda: has_announcement(wire), "the announcement")
    wait(lambda: owner.ip("-6", "route", "show", ROUTE.to), "the route")
    wait(lambda: not owner.problems(), "no problem")
    assert network.watcher.holders(SHARED6) == {"r1"}
    assert network.watcher.without_holder_s(SHARED, since) == 0
    assert (owner.state(), owner.cluster()["groups"][0]["epoch"]) == ("Owner", 1)


@pytest.mark.e2e_long
def test_group_moves_if_ipv6_stays_disabled_and_the_advised_command_clears_the_problem(network: Lan) -> None:
    start(network, PLAIN)
    owner = network["r1"]
    owner.exec("sysctl", "-qw", "net.ipv6.conf.eth0.disable_ipv6=1")
    network.held_by("r2", address=SHARED6, timeout_s=5)
    wait(lambda: owner.state() == "Standby", "the release")
    (problem,) = owner.reported("Address", "Failed")

    owner.exec("sysctl", "-qw", "net.ipv6.conf.eth0.disable_ipv6=0")
    (command,) = re.findall(r"vyos-cluster (.*/cluster)", problem.message)
    assert CliRunner().invoke(app, [*command.split(), f"--socket={owner.socket}"]).exit_code == 0
    network.held_by("r1", address=SHARED6)
    wait(lambda: not owner.problems(), "no problem")
