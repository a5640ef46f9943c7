"""A complete standby is not ready if a move to it would fail, or would not happen."""

from __future__ import annotations

import signal
from collections.abc import Iterator
from pathlib import Path

import pytest
from typer.testing import CliRunner, Result

from daemon.support import values
from daemon.support.lan_pair import SHARED, config
from testbed.lan.routers import Lan, Router, lan
from testbed.lan.waiting import wait
from vyos_cluster.__main__ import app

pytestmark = [pytest.mark.netns, pytest.mark.e2e_long]

NOT_READY = 4
TUNNEL = (
    "ip link add vpn0 up type veth peer name vpn1; ip link set vpn1 up; ip route add 192.168.0.0/24 dev vpn0 table 52"
)


@pytest.fixture
def network(tmp_path: Path) -> Iterator[Lan]:
    """The heartbeats have a link of their own."""
    with lan(tmp_path, "r1", "r2", links=2) as network:
        for router in network.routers.values():
            router.start()
            router.configure(values.entry(config(router.name, ("r1", "r2"), interfaces=("eth1",))))
        network.held_by("r1")
        await_verdict(network, 0)
        yield network


def command(router: Router, *words: str) -> Result:
    return CliRunner().invoke(app, [*words, f"--socket={router.socket}"])


def await_verdict(network: Lan, code: int) -> None:
    routers = network.routers.values()
    wait(lambda: all(command(r, "status", "--require-ready").exit_code == code for r in routers), f"exit {code}", 40)


def test_standby_without_ipv6_is_not_ready_and_serves_ipv4_if_the_owner_dies(network: Lan) -> None:
    standby = network["r2"]
    standby.exec("sysctl", "-qw", "net.ipv6.conf.eth0.disable_ipv6=1")
    await_verdict(network, NOT_READY)
    assert "disable_ipv6" in command(standby, "status").stdout
    assert standby.moves() == []

    network["r1"].end(signal.SIGKILL)
    wait(lambda: standby.reported("Address", "Failed"), "the takeover", 15)
    network.held_by("r2", address=SHARED)
    assert (standby.state(), standby.reported("Address", "Unusable")) == ("Owner", [])


def test_standby_whose_lan_is_routed_into_a_tunnel_is_not_ready(network: Lan) -> None:
    standby = network["r2"]
    standby.exec("sh", "-c", f"{TUNNEL}; ip rule add priority 5270 lookup 52")
    await_verdict(network, NOT_READY)
    assert "vpn0" in command(standby, "status").stdout
    standby.exec("ip", "rule", "del", "priority", "5270")
    await_verdict(network, 0)
    assert standby.moves() == []


def test_standby_that_the_owner_does_not_hear_is_not_ready_and_force_says_why(network: Lan) -> None:
    chain = "type filter hook input priority 0; udp dport 694 drop;"
    network["r1"].exec("nft", f"table inet t {{ chain i {{ {chain} }}; }}")
    await_verdict(network, NOT_READY)
    (problem,) = network["r2"].reported("Link", "OneWay")
    assert problem.fact in command(network["r2"], "force", "active", "--wait=1").stderr
    network["r1"].exec("nft", "delete table inet t")
    await_verdict(network, 0)


def test_standby_does_not_say_that_an_owner_without_its_lan_serves(network: Lan) -> None:
    def verdict() -> str:
        return command(network["r2"], "status").stdout.splitlines()[0]

    assert "r1 serves" in verdict()
    for name in ("r2", "r1"):
        network[name].ip("link", "set", "eth0", "down")
    wait(lambda: "r1 serves" not in verdict(), "the standby to notice", 10)
    assert network["r1"].state() == "Owner"
    network["r1"].ip("link", "set", "eth0", "up")
    wait(lambda: "r1 serves" in verdict(), "the standby to notice the repair", 20)
