"""Edits that the routers cannot apply, while a client uses the gateway."""

from __future__ import annotations

import time
from pathlib import Path
from typing import Any

import pytest

from daemon.support.routing_gateway import DEFAULT, FAR, served_by, started
from testbed.lan.gateway import INSIDE, OUTSIDE, SERVER, Gateway, gateway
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


# -- addresses that a router cannot have

BOTH = [LAN, f"{OUTSIDE}/24/eth1"]
SIX = "2001:db8::1"


def set_ipv6(router: Router, interface: str, *, enabled: bool) -> None:
    router.exec("sysctl", "-qw", f"net.ipv6.conf.{interface}.disable_ipv6={int(not enabled)}")


def assert_undisturbed(routers: Gateway, since_s: float) -> None:
    """Check that r1 has served all along. It would give the group up after its conflict probe, or a route's grace."""
    time.sleep(GRACE_MS / 1000 + 1)
    assert routers.claims(routers.routers[1]) == []
    assert routers.traffic.outage_s(since_s) == 0


def test_ipv6_address_and_its_route_wait_until_ipv6_is_enabled(tmp_path: Path) -> None:
    with started(tmp_path, routes=[DEFAULT]) as routers:
        r1, r2 = routers.routers
        for router in routers.routers:
            set_ipv6(router, "eth1", enabled=False)
        since_s = time.monotonic()
        routers.edit(
            services=[*BOTH, f"{SIX}/64/eth1"], routes=[DEFAULT, {"to": "::/0", "via": "fe80::50", "interface": "eth1"}]
        )
        assert_undisturbed(routers, since_s)
        assert (len(deferred(r1)), deferred(r1)[0]) == (2, f"{SIX}/64/eth1")
        assert deferred(r2) == deferred(r1)

        set_ipv6(r1, "eth1", enabled=True)
        routers.lan.held_by("r1", address=SIX)
        served_by(routers, r1, 2)
        assert (deferred(r1), len(deferred(r2))) == ([], 2)
        assert routers.traffic.outage_s(since_s) == 0


@pytest.mark.e2e_long
@pytest.mark.parametrize(
    ("mac", "service", "fault", "repair"),
    [
        pytest.param(None, f"{SIX}/64/spare", "ip link set spare mtu 1200", "ip link set spare mtu 1500", id="MTU"),
        pytest.param(
            {"vrid": 51},
            f"{SIX}/64/eth0",
            "sysctl -qw net.ipv6.conf.default.disable_ipv6=1",
            "sysctl -qw net.ipv6.conf.default.disable_ipv6=0",
            id="no IPv6 on new macvlans",
        ),
        pytest.param(
            None, "10.5.0.1/24/eth0", "ip address add 10.5.0.1/32 dev spare", "ip -4 address flush spare", id="copy"
        ),
        pytest.param(
            None, "10.5.0.1/24/eth0", "ip address add 10.5.0.9/24 dev spare", "ip -4 address flush spare", id="subnet"
        ),
    ],
)
def test_new_address_waits_until_the_router_can_have_it(
    tmp_path: Path, mac: object, service: str, fault: str, repair: str
) -> None:
    with started(tmp_path, virtualMAC=mac) as routers:
        r1, r2 = routers.routers
        for router in routers.routers:
            router.ip("link", "add", "spare", "up", "type", "veth", "peer", "name", "switch")
            router.ip("link", "set", "switch", "up")
            router.exec(*fault.split())
        since_s = time.monotonic()
        routers.edit(services=[*BOTH, service])
        assert_undisturbed(routers, since_s)
        assert deferred(r1) == deferred(r2) == [service]

        for router in (r2, r1):
            router.exec(*repair.split())
        wait(lambda: f" {service.partition('/')[0]}/" in r1.ip("address", "show", "dynamic"), "the new address", 10)
        assert deferred(r1) == routers.claims(r2) == []


@pytest.mark.e2e_long
@pytest.mark.parametrize("mac", [None, {"vrid": 51}])
def test_addresses_that_a_router_can_have_are_not_deferred(tmp_path: Path, mac: object) -> None:
    """Each of them resembles one that is deferred. A macvlan has IPv6 even if its parent has none."""
    with started(tmp_path, virtualMAC=mac) as routers:
        r1, r2 = routers.routers
        for router in routers.routers:
            set_ipv6(router, "eth1", enabled=False)
        six = f"{SIX}/64/{'eth1' if mac else 'eth0'}"
        routers.edit(services=[f"{INSIDE}/25/eth0", BOTH[1], six, "192.168.0.77/32/eth1", "10.5.0.1/24/eth1"])
        assert deferred(r1) == deferred(r2) == []
        routers.settle(r1)


@pytest.mark.e2e_long
def test_standby_is_still_heard_after_an_edit_that_shares_its_own_address(tmp_path: Path) -> None:
    """The standby then sends its heartbeats from its address on eth1."""
    with gateway(tmp_path) as routers:
        routers.start_all()
        r1, r2 = routers.routers
        routers.edit(services=[*BOTH, "192.168.0.12/24/eth0"])
        wait(lambda: " 192.168.0.12/" in r1.ip("address", "show", "dynamic"), "the new address", 10)
        time.sleep(routers.spec["deadInterval"] / 1000 + 1)
        assert deferred(r2) == []
        routers.lan.all_hear_all()


@pytest.mark.e2e_long
def test_ipv6_route_on_another_interface_waits_with_the_address(tmp_path: Path) -> None:
    with started(tmp_path) as routers:
        for router in routers.routers:
            set_ipv6(router, "all", enabled=False)
        since_s = time.monotonic()
        routers.edit(
            services=[*BOTH, f"{SIX}/64/eth0"], routes=[{"to": "::/0", "via": "fe80::50", "interface": "eth1"}]
        )
        assert_undisturbed(routers, since_s)
        assert len(deferred(routers.routers[0])) == 2


@pytest.mark.e2e_long
def test_owner_that_leaves_out_the_only_route_still_fails_over_for_a_check(tmp_path: Path) -> None:
    with started(tmp_path, checks=[{"name": "spare", "link": {"interface": "spare"}}]) as routers:
        r1, r2 = routers.routers
        for router in routers.routers:
            router.ip("link", "add", "spare", "up", "type", "veth", "peer", "name", "far")
            router.ip("link", "set", "far", "up")
        set_ipv6(r1, "all", enabled=False)
        routers.edit(
            services=[*BOTH, f"{SIX}/64/eth1"], routes=[{"to": "::/0", "via": "fe80::50", "interface": "eth1"}]
        )
        wait(lambda: (len(deferred(r1)), r1.owner()) == (2, "r1"), "the deferred address and route")
        r1.ip("link", "set", "far", "down")
        wait(lambda: r2.owner() == "r2", "the failover", 10)


@pytest.mark.e2e_long
def test_edit_that_also_changes_all_working_addresses_is_applied_to_those(tmp_path: Path) -> None:
    with started(tmp_path) as routers:
        r1, r2 = routers.routers
        for router in routers.routers:
            set_ipv6(router, "eth1", enabled=False)
        since_s = time.monotonic()
        routers.edit(services=[f"{INSIDE}/23/eth0", f"{OUTSIDE}/25/eth1", f"{SIX}/64/eth1"])
        assert_undisturbed(routers, since_s)
        assert deferred(r1) == deferred(r2) == [f"{SIX}/64/eth1"]


@pytest.mark.e2e_long
def test_address_keeps_its_form_if_the_new_one_would_be_rejected(tmp_path: Path) -> None:
    """With a host prefix, an address may be in the subnet of another interface."""
    with started(tmp_path, services=[*BOTH, "192.168.0.77/32/eth1"]) as routers:
        r1, r2 = routers.routers
        since_s = time.monotonic()
        routers.edit(services=[*BOTH, "192.168.0.77/24/eth1"])
        routers.move_to(r2)
        assert deferred(r1) == deferred(r2) == ["192.168.0.77/24/eth1"]
        assert routers.lan.watcher.without_holder_s("192.168.0.77", since_s) == 0


@pytest.mark.e2e_long
@pytest.mark.timeout(120)
@pytest.mark.parametrize("affected", [("r1",), ("r2",), ("r1", "r2")], ids="+".join)
def test_routers_without_ipv6_fail_over_and_reboot_while_the_address_is_deferred(
    tmp_path: Path, affected: tuple[str, ...]
) -> None:
    with gateway(tmp_path, initDeadInterval=4_000) as routers:
        r1, r2 = routers.routers
        for name in affected:
            set_ipv6(routers.lan[name], "all", enabled=False)
        routers.start_all()
        since_s = time.monotonic()
        routers.edit(services=[*BOTH, f"{SIX}/64/eth0"])
        time.sleep(10)  # a standby's probes for an address that the owner lacks must not move the group either
        assert_undisturbed(routers, since_s)

        for old, new in ((r1, r2), (r2, r1)):
            routers.power_off(old)
            routers.lan.held_by(new.name, address=INSIDE)
            wait(routers.traffic.passes, "the traffic")
            routers.lan.held_by(*{new.name}.difference(affected), address=SIX)
            routers.start(old)  # as in a boot, the carrier comes after the daemon's start
            for link in routers.links:
                routers.port(old, "forwarding", link)
            wait(lambda old=old: old.state() == "Standby", "the standby", 20)
            routers.lan.all_hear_all()
            assert bool(deferred(old)) == (old.name in affected)
