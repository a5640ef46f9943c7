"""A check fails on the owner, while an interface of the standby has no carrier."""

from __future__ import annotations

import time
from pathlib import Path

import pytest

from daemon.support import values
from daemon.support.lan_pair import SHARED, D, K
from testbed.lan.routers import lan
from testbed.lan.waiting import wait
from vyos_api.agent.node_config import Check, LinkProbe

pytestmark = pytest.mark.netns
long = pytest.mark.e2e_long

MOVE_S = 2
"""Ten times as long as a move for a link check waits."""


@pytest.mark.rule("MOVE-15")
@pytest.mark.parametrize(
    ("has_shared_address", "is_route_removed", "cure"),
    [
        (False, True, "ip link set eth1 down"),
        pytest.param(False, False, "sysctl -w net.ipv4.ip_forward=0", marks=long),
        pytest.param(True, True, "ip route add default via 192.168.0.1", marks=long),
    ],
)
def test_group_stays_away_from_a_default_route_without_a_carrier(
    tmp_path: Path, has_shared_address: bool, is_route_removed: bool, cure: str
) -> None:
    addresses = [f"{SHARED}/24/eth0"]
    if has_shared_address:
        addresses.append("192.168.1.123/24/eth1")
    check = Check("backend", LinkProbe("eth2"), interval_ms=1000, timeout_ms=1000, fall=1, rise=1)
    group = values.group("cluster", *addresses, members=("r1", "r2"), checks=(check,))
    with lan(tmp_path, "r1", "r2", links=3) as network:
        for name, router in network.routers.items():
            router.ip("route", "add", "default", "via", "192.168.1.1")
            router.ip("route", "add", "default", "via", SHARED, "metric", "1000")
            router.exec("sysctl", "-w", "net.ipv4.ip_forward=1")
            router.start()
            router.configure(values.entry(values.config(name, group, keepalive_ms=K, dead_ms=D)))
        network.held_by("r1")
        network.all_hear_all()
        standby = network["r2"]

        network.cable("r2", plugged=False, link=1)
        wait(lambda: standby.reported(state="Down"), "the lost carrier")
        if is_route_removed:
            standby.ip("route", "delete", "default")
            standby.end()
            standby.start()
            network.all_hear_all()
        network.cable("r1", plugged=False, link=2)
        wait(lambda: network["r1"].reported("Check"), "the failed check")
        time.sleep(MOVE_S)
        assert standby.state() == "Standby"
        status = network["r1"].ask("status")
        assert status is not None
        (of_group,) = status["clusters"][0]["groups"]
        assert of_group["standbyProblems"]

        standby.exec(*cure.split())
        network.held_by("r2")
