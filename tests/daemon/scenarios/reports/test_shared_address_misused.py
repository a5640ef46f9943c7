"""The advice names the mistake if a shared address is also a member's own address, or the target of a check."""

from __future__ import annotations

import functools
from pathlib import Path

import pytest

from daemon.support import values
from daemon.support.lan_pair import SHARED, D, K
from testbed.lan.routers import Router, lan
from testbed.lan.waiting import wait
from vyos_api.agent.node_config import Check, HttpProbe, TcpProbe

pytestmark = [pytest.mark.netns, pytest.mark.e2e_long]

OF_R1 = "192.168.0.11"
CLOSED_PORT = 8404


def start(router: Router, shared: str, *checks: Check) -> None:
    group = values.group("cluster", f"{shared}/24/eth0", members=("r1", "r2"), checks=checks)
    router.start()
    router.configure(values.entry(values.config(router.name, group, keepalive_ms=K, dead_ms=D, init_dead_ms=D)))


def test_firewall_is_not_blamed_if_the_only_address_is_a_shared_one(tmp_path: Path) -> None:
    with lan(tmp_path, "r1") as network:
        r1 = network["r1"]
        start(r1, OF_R1)
        wait(lambda: r1.reported("Heartbeat"), "r1 to report that it cannot send")
        (problem,) = r1.reported("Heartbeat")
        assert problem.cause == "EADDRNOTAVAIL"
        assert "firewall" not in problem.advice
        assert "eth0" in problem.advice


def test_only_a_check_of_the_shared_address_on_all_members_is_advised_against(tmp_path: Path) -> None:
    check = functools.partial(Check, interval_ms=200, timeout_ms=100, fall=1, rise=1)
    checks = (
        check("tcp", TcpProbe(SHARED, CLOSED_PORT)),
        check("http", HttpProbe(SHARED, CLOSED_PORT, "/", "localhost")),
        check("local", TcpProbe("127.0.0.1", CLOSED_PORT)),
        check("owner", TcpProbe(SHARED, CLOSED_PORT), when="Owner"),
    )
    with lan(tmp_path, "r1") as network:
        r1 = network["r1"]
        start(r1, SHARED, *checks)
        wait(lambda: len(r1.reported("Check")) == len(checks), "all checks to fail")
        advised = {problem.name for problem in r1.reported("Check") if SHARED in problem.advice}
        assert advised == {"tcp", "http"}
