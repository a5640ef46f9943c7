"""Mistakes of a first installation that the daemon cannot prove. Its output must still lead to them."""

from __future__ import annotations

from pathlib import Path

import pytest

from daemon.support import values
from daemon.support.lan_pair import config
from testbed.lan.routers import lan

pytestmark = pytest.mark.netns

OWN_SUBNET = "192.168.0.0/24"


@pytest.mark.parametrize(
    ("service", "lines"),
    [
        ("192.168.10.123/24/eth0", 1),
        pytest.param("192.168.0.123/24/eth0", 0, marks=pytest.mark.e2e_long),
        pytest.param("192.168.10.123/32/eth0", 0, marks=pytest.mark.e2e_long),  # a routed address has no subnet
    ],
)
def test_address_outside_the_subnets_of_its_interface_is_logged_once(tmp_path: Path, service: str, lines: int) -> None:
    groups = (values.group("cluster", service, members=("r1", "r2")),)
    with lan(tmp_path, "r1") as network:
        router = network["r1"]
        router.start()
        for generation in (1, 2):
            router.configure(values.entry(config("r1", ("r1", "r2"), groups=groups, generation=generation)))
            router.logged(f"generation {generation}")
        assert router.log.count(OWN_SUBNET) == lines


@pytest.mark.e2e_long
@pytest.mark.parametrize("is_clone", [True, False])
def test_cloned_address_is_a_suspect_only_for_a_member_that_was_never_heard(tmp_path: Path, is_clone: bool) -> None:
    with lan(tmp_path, "r1", "r2") as network:
        if is_clone:  # the kernel drops packets from one of its own addresses
            network["r2"].exec("ip", "-4", "address", "flush", "dev", "eth0")
            network["r2"].exec("ip", "address", "add", "192.168.0.11/24", "dev", "eth0")
        for router in network.routers.values():
            router.start()
            router.configure(values.entry(config(router.name, ("r1", "r2"), mcast_group="239.251.252.253")))
        if not is_clone:
            network.all_hear_all()
            network["r2"].exec("ip", "link", "set", "eth0", "down")

        network["r1"].logged("PeerUnheard" if is_clone else "PeerDead:")
        assert ("IP address" in network["r1"].log) == is_clone
