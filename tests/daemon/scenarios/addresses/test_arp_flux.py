"""Each machine has a cable and Wi-Fi on one LAN, so two MAC addresses of the owner reply for a shared IPv4 address."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from daemon.support import values
from daemon.support.lan_pair import SERVICES, SHARED, SHARED6, D, K
from testbed.lan.routers import Lan, lan, port_name
from testbed.lan.waiting import wait
from vyos_api import limits
from vyos_api.status.problems import Problem

pytestmark = [pytest.mark.netns, pytest.mark.e2e_long]

ROUTERS = ("r1", "r2")
CURE = "net.ipv4.conf.all.arp_ignore=1"


@pytest.fixture
def network(tmp_path: Path) -> Iterator[Lan]:
    """Connect eth1 to the LAN of eth0, like Wi-Fi. eth2 is a separate link."""
    with lan(tmp_path, *ROUTERS, "stranger", links=3) as network:
        for number, name in enumerate(ROUTERS, 1):
            network.bridge("link", "set", port_name(name, 1), "master", "br0")
            network[name].ip("addr", "flush", "dev", "eth1", "scope", "global")
            network[name].ip("addr", "add", f"192.168.0.2{number}/24", "dev", "eth1", "metric", "600")
            network[name].exec("sysctl", "net.ipv4.conf.all.rp_filter=2")
        yield network


def start(network: Lan, interface: str) -> None:
    group = values.group("cluster", *SERVICES, members=ROUTERS)
    for name in ROUTERS:
        config = values.config(name, group, interfaces=(interface,), keepalive_ms=K, dead_ms=D, init_dead_ms=4000)
        network[name].start()
        network[name].configure(values.entry(config))
    network.held_by("r1")


def reported_by_standby(network: Lan, state: str, address: str = SHARED) -> Problem:
    problems = wait(lambda: network["r2"].reported("Answer", state), state, 90)
    assert all(len(problem.message) <= limits.PROBLEM_TEXT for problem in problems)
    (problem,) = (problem for problem in problems if problem.name == address)
    return problem


def test_arp_flux_is_named_with_its_cure(network: Lan) -> None:
    start(network, "eth0")
    problem = reported_by_standby(network, "TwoMACs")
    assert CURE in problem.advice
    assert "duplicate" not in problem.message
    assert network["r1"].problems() == []

    network["r1"].exec("sysctl", CURE)
    wait(lambda: not network["r2"].problems(), "the cure to work", 90)


def test_duplicate_address_beside_arp_flux_is_named(network: Lan) -> None:
    start(network, "eth0")
    reported_by_standby(network, "TwoMACs")
    network["stranger"].ip("addr", "add", f"{SHARED}/24", "dev", "eth0")
    wait(lambda: "duplicate" in reported_by_standby(network, "TwoMACs").fact, "the duplicate", 90)
    assert "arp_ignore" not in reported_by_standby(network, "TwoMACs").message


def test_both_causes_are_named_without_heartbeats_on_the_lan(network: Lan) -> None:
    """The standby then knows no other address of the owner there."""
    start(network, "eth2")
    problem = reported_by_standby(network, "TwoMACs")
    assert "duplicate" in problem.fact
    assert CURE in problem.advice


def test_owner_that_replies_to_arp_only_on_wifi_is_no_duplicate_address(network: Lan) -> None:
    """IPv6 neighbor discovery still uses the cable, so the standby sees another MAC address than that of ARP."""
    network["r1"].ip("route", "add", "192.168.0.12/32", "dev", "eth1")
    network["r1"].exec("sysctl", "net.ipv4.conf.all.arp_filter=1")
    start(network, "eth0")
    problem = reported_by_standby(network, "WrongMAC", SHARED6)
    assert CURE in problem.advice
    assert "arp_filter=0" in problem.advice
    assert "duplicate" not in problem.message
