"""Edits that the routers cannot apply, while a client uses the gateway."""

from __future__ import annotations

import time
from pathlib import Path
from typing import Any

import pytest

from daemon.support.routing_gateway import DEFAULT, FAR, served_by, started
from testbed.lan.gateway import INSIDE, OUTSIDE, SERVER
from testbed.lan.mistakes import await_green, client_works, example, internet
from testbed.lan.routers import Router
from testbed.lan.waiting import wait
from vyos_agent.daemon.components.routing import GRACE_MS

pytestmark = pytest.mark.netns

LAN = f"{INSIDE}/24/eth0"
WRONG_HOP = "192.186.1.50"


def on(uplink: str) -> dict[str, Any]:
    """Return a group that names its uplink in every possible place."""
    return {
        "services": [LAN, f"{OUTSIDE}/24/{uplink}"],
        "routes": [{**DEFAULT, "interface": uplink}],
        "checks": [{"name": "uplink", "link": {"interface": uplink}, "onFailure": "Release"}],
    }


def deferred(router: Router) -> list[str]:
    return [d["name"] for d in router.cluster()["deviations"] if d["state"] == "Deferred"]


def test_mistyped_interface_and_next_hop_do_not_interrupt_the_traffic(tmp_path: Path) -> None:
    with started(tmp_path, routes=[DEFAULT]) as routers:
        r1, r2 = routers.routers
        since_s = time.monotonic()
        routers.edit(services=[LAN, f"{OUTSIDE}/24/eht1"], routes=[{**DEFAULT, "via": WRONG_HOP}])
        assert deferred(r1) == deferred(r2) == [f"{OUTSIDE}/24/eht1", f"route 0.0.0.0/0 via {WRONG_HOP}"]
        assert ["altname eht1" in problem.message for problem in r1.reported(state="Deferred")] == [True, False]
        served_by(routers, r1, 1)
        assert routers.traffic.outage_s(since_s) == 0
        routers.move_to(r2)
        served_by(routers, r2, 1)


@pytest.mark.e2e_long
@pytest.mark.timeout(180)
def test_no_kind_of_typo_moves_the_group(tmp_path: Path) -> None:
    services = [LAN, f"{OUTSIDE}/24/eth1", "2001:db8::1/64/eth1", "fe80::1/64/eth0", "fe80::1/64/eth1"]
    six = {"to": "::/0", "via": "2001:db8::50"}
    good = {"services": services, "routes": [DEFAULT, six]}
    wrong_routes: list[dict[str, Any]] = [
        {"via": WRONG_HOP, "metric": 5},
        {"via": "192.168.1.255"},
        {"interface": "eht1"},
        {"interface": "eth0"},
        {"from": "192.168.1.2"},
    ]
    typos: list[dict[str, Any]] = [
        *({"services": [LAN, f"{OUTSIDE}/24{end}", *services[2:]]} for end in ("/unplugged", "")),
        {"services": [*services[:-1], "fe80::1/64/eht1"]},
        {"services": [*services, "10.5.0.1/24/eht2"]},
        {"routes": [DEFAULT, {**six, "via": "2001:bd8::50"}]},
        *({"routes": [DEFAULT | fields, six]} for fields in wrong_routes),
    ]
    with started(tmp_path, **good) as routers:
        r1, r2 = routers.routers
        for router in routers.routers:
            router.ip("link", "add", "unplugged", "up", "type", "veth", "peer", "name", "switch")
        since_s = time.monotonic()
        for typo in typos:
            routers.edit(**good | typo)
            time.sleep(GRACE_MS / 1000 + 0.5)
            assert (len(deferred(r1)), deferred(r2)) == (1, deferred(r1)), typo
            served_by(routers, r1, 2)
        routers.edit(**good)
        assert deferred(r1) == deferred(r2) == routers.claims(r2) == []
        assert routers.traffic.outage_s(since_s) == 0


@pytest.mark.e2e_long
@pytest.mark.parametrize("mac", [None, {"vrid": 51}])
def test_edit_stays_deferred_across_restarts(tmp_path: Path, mac: object) -> None:
    with started(tmp_path, virtualMAC=mac, **on("eth1")) as routers:
        r1, r2 = routers.routers
        r2.end()  # it first reads the typo when it starts
        routers.spec["groups"][0] |= on("eht1")
        routers.generation += 1
        routers.reload(r1)
        routers.start(r2)
        routers.settle(r1)
        r1.end()
        served_by(routers, r2, 1)
        r1.ip("link", "set", "eth1", "down")
        r1.ip("link", "set", "eth1", "name", "late")  # as in a boot, the uplink appears after the daemon's start
        routers.start(r1)
        r1.ip("link", "set", "late", "name", "eth1", "up")
        routers.settle(r2)
        routers.power_off(r2)
        served_by(routers, r1, 1)
        assert len(deferred(r1)) == 3


@pytest.mark.e2e_long
def test_edit_is_completed_when_that_becomes_possible(tmp_path: Path) -> None:
    with started(tmp_path, **on("eth1")) as routers:
        r1, r2 = routers.routers
        routers.edit(**on("wan"))
        r1.ip("link", "add", "wan", "type", "veth", "peer", "name", "new-port", "netns", routers.lan.place)
        routers.lan.bridge("link", "set", "new-port", "master", "br1", "up")
        r1.ip("link", "set", "wan", "up")
        wait(lambda: f"via {SERVER} dev wan" in r1.ip("route"), "the new interface")
        served_by(routers, r1, 1)
        assert (deferred(r1), len(deferred(r2))) == ([], 3)
        routers.edit(routes=[{**DEFAULT, "via": FAR}])
        assert deferred(r1)
        r1.ip("route", "add", FAR, "dev", "wan")
        wait(lambda: f"default via {FAR}" in r1.ip("route"), "the new next hop")
        assert deferred(r1) == routers.claims(r2) == []


@pytest.mark.e2e_long
def test_address_and_next_hop_can_change_together(tmp_path: Path) -> None:
    with started(tmp_path, routes=[DEFAULT]) as routers:
        r1, r2 = routers.routers
        routers.edit(services=[LAN, "203.0.113.2/30/eth1"], routes=[{**DEFAULT, "via": "203.0.113.1"}])
        assert deferred(r1) == deferred(r2) == []
        wait(lambda: "default via 203.0.113.1" in r1.ip("route"), "the new next hop")


@pytest.mark.e2e_long
def test_lan_that_is_mistyped_everywhere_keeps_its_gateway(tmp_path: Path) -> None:
    with example(tmp_path, checks=internet(interface="eth0")) as routers:
        r1, r2 = routers.routers
        since_s = time.monotonic()
        for name, count in (("eht0", 2), ("eth0", 0)):
            routers.spec["interfaces"][0] = name
            routers.edit(services=[f"{INSIDE}/24/{name}", f"{OUTSIDE}/24/eth1"], checks=internet(interface=name))
            time.sleep(2 * routers.spec["deadInterval"] / 1000)
            assert (client_works(routers), len(deferred(r1)), routers.claims(r2)) == (True, count, [])
        assert routers.traffic.outage_s(since_s) == 0
        await_green(routers)
