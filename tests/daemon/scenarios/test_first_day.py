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
