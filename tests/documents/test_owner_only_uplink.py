"""Follow the advice of docs/health-checks.md for a modem that only the owner dials. The test plays the modem."""

from __future__ import annotations

import time
from pathlib import Path

import pytest
import yaml

from documents import reading
from testbed.lan import mistakes
from testbed.lan.gateway import INSIDE, SERVER, Gateway, gateway
from testbed.lan.routers import Router
from testbed.lan.waiting import TIMEOUT_S, wait

pytestmark = [pytest.mark.netns, pytest.mark.e2e_long, pytest.mark.timeout(400, func_only=True)]

PAGE = "docs/health-checks.md"
DIALING_S = 60
"""The time that the page's modem may need."""


def connect_modem(router: Router) -> None:
    router.ip("route", "replace", "default", "via", SERVER)


def move_to(routers: Gateway, router: Router) -> None:
    """Move the group, and do not wait for traffic, since the modem has not connected yet."""
    assert router.ask("force", to="Active")["ok"]
    routers.lan.held_by(router.name, address=INSIDE, timeout_s=TIMEOUT_S)


def wait_until_green(routers: Gateway) -> None:
    wait(lambda: routers.traffic.passes() and not mistakes.reports(routers), "traffic and a green status", 60)


def test_forwarding_check_waits_for_a_slow_modem_but_not_for_a_dead_one(tmp_path: Path) -> None:
    check = {"name": "internet", "forwarding": {"addresses": [mistakes.FAR]}}
    check |= yaml.safe_load(reading.quoted(PAGE, "fall: 35"))
    group = {"services": [f"{INSIDE}/24/eth0"], "checks": [check]}
    with gateway(tmp_path, ("node1", "node2"), interfaces=["eth0", "eth2"], group=group) as routers:
        node1, node2 = routers.routers
        routers.server.ip("address", "add", mistakes.FAR, "dev", "lo")
        routers.hook("release", "ip route flush exact 0.0.0.0/0")
        for router in routers.routers:  # this rule does not show the uplink, so only the check can move the group
            router.exec("nft", "table ip nat { chain out { type nat hook postrouting priority 100; masquerade; }; }")
            routers.start(router)
        wait(lambda: node1.state() == "Owner", "the first claim")
        connect_modem(node1)
        wait_until_green(routers)

        move_to(routers, node2)
        changes = routers.lan.watcher.changes()
        time.sleep(DIALING_S)  # the modem dials, and the check runs at its real interval
        connect_modem(node2)
        time.sleep(20)  # together with DIALING_S, longer than the 70 s after which the check would fail
        wait_until_green(routers)
        assert routers.lan.watcher.changes() == changes

        move_to(routers, node1)
        wait(lambda: node2.state() == "Owner", "the group to return", 2 * DIALING_S)
        assert routers.claims(node2)[-1] == "CheckFailed"


def test_clients_get_online_although_each_move_restarts_a_slow_link(tmp_path: Path) -> None:
    group = {"services": [f"{INSIDE}/24/eth0"]}
    with gateway(tmp_path, ("node1", "node2"), interfaces=["eth0", "eth2"], group=group) as routers:
        node1, node2 = routers.routers
        routers.hook("acquire", f"ip link set eth1 up; ip route replace default via {SERVER}")
        routers.hook("release", "ip link set eth1 down")
        for router in routers.routers:
            router.ip("link", "set", "eth1", "down")
            router.exec(
                "nft", "table ip nat { chain out { type nat hook postrouting priority 100; oif eth1 masquerade; }; }"
            )
        routers.start_all()

        for router in routers.routers:  # no link gets its carrier within 10 s
            routers.lan.cable(router.name, plugged=False, link=1)
        move_to(routers, node2)
        wait(lambda: routers.claims(node2) == ["HandoverRequested", "PortFailed"], "the group to return", 60)
        claims = routers.claims(node1)
        time.sleep(20)  # twice as long as a first try
        assert routers.claims(node1) == claims
        assert node2.reported(state="UplinkDown")
        routers.lan.cable("node2", plugged=True, link=1)
        wait(lambda: routers.traffic.passes() and not node2.reported(state="UplinkDown"), "traffic", 60)
        assert node1.reported(state="UplinkDown")  # its try has failed
        assert routers.claims(node1) == claims
