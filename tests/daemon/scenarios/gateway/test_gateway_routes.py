"""Routes, rules and checks of links on real routers, whose WAN has no address but the shared one."""

from __future__ import annotations

import signal
import time
from pathlib import Path

import pytest

from daemon.support import values
from daemon.support.routing_gateway import DEFAULT, FAR, ROUTES, RULES, objects, served_by, started
from testbed.lan.gateway import CLIENT, INSIDE, OUTSIDE, SERVER, gateway
from testbed.lan.routers import Router, lan
from testbed.lan.waiting import wait
from testbed.programs import packages
from vyos_agent.daemon.kernel.routing.object_kind import PROTOCOL
from vyos_api.agent.node_config import Route

pytestmark = pytest.mark.netns

WRONG = {"to": "10.9.0.0/16", "via": "10.99.0.1"}
SERVICES = [f"{INSIDE}/24/eth0", f"{OUTSIDE}/24/eth1", "2001:db8::1/64/eth1"]


def rejected(router: Router) -> list[str]:
    return [problem.name for problem in router.reported("Routing")]


def is_ready(router: Router) -> bool:
    reply = router.ask("status")
    assert reply is not None
    candidates = reply["clusters"][0]["groups"][0]["candidates"]
    return any(candidate["ready"] for candidate in candidates if candidate["name"] == router.name)


@pytest.mark.essential
def test_routes_and_rules_follow_the_owner_and_are_restored(tmp_path: Path) -> None:
    with started(tmp_path, services=SERVICES, routes=ROUTES, rules=RULES) as routers:
        r1, r2 = routers.routers
        served_by(routers, r1)
        assert {
            f"default via {SERVER} dev eth1 proto {PROTOCOL}",
            f"10.1.0.0/16 via 10.2.0.1 dev eth1 table 1000 proto {PROTOCOL} metric 5",
            f"10.3.0.0/16 via 10.4.0.1 dev eth1 proto {PROTOCOL} src {OUTSIDE} onlink",
            f"32002: from all fwmark 0x7 lookup 1000 proto {PROTOCOL}",
        } <= set(objects(r1))
        for damage in (
            "-loops 0 address flush dev eth1",  # by default, ip fails if the daemon restores them 10 times
            "route flush table 1000",
            "-4 route flush dev eth1",
            "-6 route flush dev eth1",
            "-4 route flush dev eth0",
            "route flush default",
            "-6 route flush default",
            "rule del priority 9",
        ):
            r1.ip(*damage.split())
            served_by(routers, r1)
        # A new standby declines a move before its first inspection, which waits 1.5 s for the silent next hops.
        wait(lambda: is_ready(r2), "the standby to be ready")
        routers.move_to(r2)
        served_by(routers, r2)
        r2.kill_daemon()
        assert objects(r2) == [], "the guardian removes them"
        served_by(routers, r1)
        assert routers.claims(r1)[-1] == "PeerLeft", "objects that are already gone must not stop its leave frame"
        routers.start(r2)
        routers.settle(r1)
        r1.end()
        served_by(routers, r2)
        assert not rejected(r2)


def test_edits_and_restarts_leave_no_gap_and_nothing_behind(tmp_path: Path) -> None:
    with started(tmp_path, routes=[DEFAULT, ROUTES[-1]], rules=RULES[-1:]) as routers:
        r1, r2 = routers.routers
        served_by(routers, r1, 3)
        r1.ip("route", "add", "default", "via", CLIENT, "metric", "1000")
        routers.server.ip("address", "add", "192.168.1.51/24", "dev", "eth1")
        routers.edit(routes=[{**DEFAULT, "via": "192.168.1.51"}, ROUTES[-1]])
        wait(lambda: "192.168.1.51" in r1.ip("route", "get", FAR), "the new router")
        assert r1.log.count(f"via {SERVER}") == 1, (
            "the old route is replaced in one step, so only its addition is logged"
        )
        for router in (r2, r1):
            router.end(signal.SIGKILL)
        assert len(objects(r1)) == 3
        routers.spec["groups"][0] |= {"routes": [DEFAULT], "rules": []}
        routers.start(r1)
        wait(lambda: objects(r1) == [f"default via {SERVER} dev eth1 proto {PROTOCOL}"], "adoption and sweep", 10)
        assert routers.claims(r1) in ([], ["Adopted"])
        r1.end()
        assert objects(r1) == []
        assert f"default via {CLIENT}" in r1.ip("route"), "the administrator's route stays"


@pytest.mark.e2e_long
@pytest.mark.rule("CHECK-8")
def test_wrong_route_moves_the_group_to_a_member_that_accepts_it_and_never_in_circles(tmp_path: Path) -> None:
    with started(tmp_path, routes=[DEFAULT, WRONG], autoFailback=True, failbackDelay=0) as routers:
        r1, r2 = routers.routers
        wait(lambda: rejected(r1) and rejected(r2) and r1.state() == "Owner", "both to have tried", 20)
        assert rejected(r1) == ["route 10.9.0.0/16 via 10.99.0.1"]
        routers.settle(r1)
        since_s, changes = time.monotonic(), routers.lan.watcher.changes()
        r2.ip("link", "add", "pod", "up", "type", "veth", "peer", "name", "pod-peer")
        r2.ip("address", "add", "10.244.0.1/24", "dev", "pod")
        time.sleep(4)
        assert routers.lan.watcher.changes() == changes
        r2.ip("address", "add", "10.99.0.2/24", "dev", "eth0")
        routers.settle(r2)
        served_by(routers, r2, 2)
        assert (rejected(r2), routers.claims(r2)[-1]) == ([], "CheckFailed")
        assert routers.traffic.outage_s(since_s) == 0


@pytest.mark.e2e_long
@pytest.mark.rule("CHECK-8")
def test_standby_reports_a_route_that_is_in_the_way_for_as_long_as_it_exists(tmp_path: Path) -> None:
    with started(tmp_path, routes=[DEFAULT]) as routers:
        r1, r2 = routers.routers
        r2.ip("route", "add", "default", "via", CLIENT, "metric", "1000")
        r2.ip("route", "add", "default", "via", CLIENT)
        before = r2.ip("route")
        wait(lambda: rejected(r2), "the report, before any move", 20)
        assert (routers.claims(r2), r2.ip("route")) == ([], before)
        r2.ask("force", to="Active")
        wait(lambda: routers.claims(r1)[-1] == "CheckFailed", "the group to return")
        r2.ip("route", "del", "default", "via", CLIENT, "metric", "0")
        wait(lambda: not rejected(r2), "the previous owner to notice the repair", 20)
        served_by(routers, r1, 1)


@pytest.mark.e2e_long
@pytest.mark.parametrize("mac", [None, {"vrid": 51}])
def test_routes_follow_an_address_to_another_interface(tmp_path: Path, mac: object) -> None:
    routes = [DEFAULT, {**DEFAULT, "table": 9}, {"to": "::/0", "via": "2001:db8::50"}]
    with started(tmp_path, services=SERVICES, routes=routes, virtualMAC=mac) as routers:
        r1, r2 = routers.routers
        for number, router in enumerate(routers.routers, 1):
            router.ip("link", "add", "eth2", "up", "type", "veth", "peer", "name", "switch")
            router.ip("link", "set", "switch", "up")
            router.ip("address", "add", f"10.8.0.{number}/24", "dev", "eth2")  # without any, the kernel removes routes
        for name in ("eth2", "eth1"):
            routers.edit(services=[service.replace("eth1", name) for service in SERVICES])
            wait(lambda: sum(f"dev {name}" in line for line in objects(r1)) == 3, "the routes")  # noqa: B023 - called here
        served_by(routers, r1, 3)
        assert (rejected(r1), routers.claims(r2)) == ([], [])


@pytest.mark.parametrize("mac", [None, {"vrid": 51}])
@pytest.mark.e2e_long
def test_subnet_routes_are_restored_for_a_group_without_routes(tmp_path: Path, mac: object) -> None:
    with started(tmp_path, services=[*SERVICES, "fd00::1/64/eth0"], virtualMAC=mac) as routers:
        r1, r2 = routers.routers
        for subnet in ("192.168.0.0/24", "192.168.1.0/24", "fd00::/64", "2001:db8::/64"):
            family = "-6" if ":" in subnet else "-4"
            before = r1.ip(family, "route", "show", subnet).split()[:7]
            r1.ip("route", "del", subnet)
            wait(lambda: r1.ip(family, "route", "show", subnet).split()[:7] == before, subnet)  # noqa: B023 - called here
        routers.client.exec("ping", "-c1", "-w5", SERVER)
        routers.move_to(r2)
        assert r1.ip("route", "show", "192.168.1.0/24") == "", "a restored route ends with its address"


@pytest.mark.rule("CHECK-8")
@pytest.mark.parametrize(
    ("verb", "via"),
    [("replace", CLIENT), *(pytest.param("prepend", via, marks=pytest.mark.e2e_long) for via in (CLIENT, "fd00::50"))],
)
def test_group_leaves_a_member_while_another_program_overrides_its_route(tmp_path: Path, verb: str, via: str) -> None:
    with started(tmp_path, services=SERVICES, routes=ROUTES[:2], autoFailback=True, failbackDelay=0) as routers:
        r1, r2 = routers.routers
        r1.ip("route", verb, "default", "via", via, "proto", "dhcp")
        routers.settle(r2)
        served_by(routers, r2, 2)
        assert len(rejected(r1)) == 1
        r1.ip("route", "del", "default", "via", via, "proto", "dhcp")
        routers.settle(r1)
        served_by(routers, r1, 2)


@pytest.mark.e2e_long
@pytest.mark.timeout(150)
@pytest.mark.rule("CHECK-8")
def test_previous_owner_tries_again_although_it_cannot_see_the_repair(tmp_path: Path) -> None:
    with started(tmp_path, routes=[DEFAULT], autoFailback=True, failbackDelay=0) as routers:
        r1, r2 = routers.routers
        r2.ip("route", "add", WRONG["via"], "dev", "eth0")
        routers.edit(routes=[DEFAULT, WRONG])
        routers.settle(r2)
        r1.ip("route", "add", WRONG["via"], "dev", "eth0")
        routers.settle(r1, 90)
        served_by(routers, r1, 2)


def test_route_or_rule_that_diverts_the_traffic_to_a_member_is_rejected(tmp_path: Path) -> None:
    routes = [
        DEFAULT,
        {"to": "192.168.0.0/16", "via": SERVER},
        {"to": "192.168.0.8/29", "via": SERVER},
        {**DEFAULT, "table": 9},
    ]
    rules = [{"from": "192.168.0.0/24", "table": 9}, {"from": "192.168.0.48/29", "table": 9}]
    with started(tmp_path, routes=routes, rules=rules, maintenance=["r2"]) as routers:
        r1 = routers.routers[0]
        assert wait(lambda: rejected(r1), "the report") == [
            f"route 192.168.0.8/29 via {SERVER}",
            "rule from 192.168.0.0/24 table 9 priority 32000",
        ]
        r1.exec("ping", "-c1", "-w5", "192.168.0.12")
        served_by(routers, r1, 4)
        routers.edit(routes=[DEFAULT, routes[-1], {"to": "192.168.0.0/24", "interface": "eth0", "table": 9}])
        wait(lambda: not rejected(r1), "the rule to be accepted, because its table now leads to the LAN")


@pytest.mark.rule("CHECK-6", "CHECK-7")
def test_link_check_follows_the_carrier_of_an_interface_that_appears_later(tmp_path: Path) -> None:
    """The checks would need an hour if they were polled."""
    checks = [
        {"name": "uplink", "link": {"interface": "wan1"}, "interval": "1h"},
        {"name": "elsewhere", "tcp": {"port": 1}, "members": ["r3"], "onFailure": "Release"},
    ]
    with gateway(tmp_path, ("r1", "r2", "r3"), group={"checks": checks}) as routers:
        r1, r2, _ = routers.routers
        routers.routers.pop()
        routers.spec["initDeadInterval"] = 1_500
        routers.start_all()
        assert "uplink" in [check.name for check in r1.reported("Check", "Failed")]
        for router in (r2, r1):
            router.ip("link", "add", "wan1", "up", "type", "veth", "peer", "name", "modem")
            router.ip("link", "set", "modem", "up")
            routers.settle(r2)
        wait(lambda: r1.cluster()["checks"] == {"ready": 2, "all": 2}, "both checks to pass")
        r2.ip("link", "set", "modem", "down")
        routers.settle(r1)
        assert "uplink" in [check.name for check in r2.reported("Check", "Failed")]
        r1.ip("link", "set", "modem", "down")
        wait(lambda: r1.cluster()["checks"]["ready"] == 1, "the check to fail")
        time.sleep(1)
        assert not routers.unsettled(r1), "if all uplinks are down, the group stays"


BGP = """router id {address};
protocol device {{}}
protocol kernel {{
  learn;
  ipv4 {{ import where krt_source = 118; export {learned}; }};
}}
"""
SESSION = """protocol bgp {{
  local {address} as {mine}; neighbor {peer} as {theirs}; connect delay time 1;
  ipv4 {{ import all; export where source = RTS_INHERIT; }};
}}
"""


@pytest.mark.e2e_long
@pytest.mark.host_programs
def test_bird_announces_a_route_only_from_the_owner(tmp_path: Path) -> None:
    packages.require(["bird2"])
    with gateway(tmp_path, group={"routes": [{"to": "10.10.0.0/16", "type": "blackhole"}]}) as routers:
        own = {router.name: routers.own_address(router, 1)[:-3] for router in routers.routers}
        texts = {
            name: BGP.format(address=ip, learned="none")
            + SESSION.format(address=ip, peer=SERVER, mine=65001, theirs=65000)
            for name, ip in own.items()
        }
        sessions = (SESSION.format(address=SERVER, peer=ip, mine=65000, theirs=65001) for ip in own.values())
        texts["server"] = BGP.format(address=SERVER, learned="all") + "".join(sessions)
        for name, text in texts.items():
            (path := tmp_path / name / "bird.conf").write_text(text)
            routers.run(routers.lan[name], "bird", "-f", "-c", str(path), "-s", f"{path}.sock")

        def announcers() -> set[str]:
            shown = routers.server.exec("birdc", "-s", str(tmp_path / "server/bird.conf.sock"), "show", "route")
            return {name for name, ip in own.items() if f"via {ip} " in shown}

        routers.start_all()
        r1, r2 = routers.routers
        wait(lambda: announcers() == {"r1"}, "the announcement of the owner", 30)
        routers.move_to(r2)
        wait(lambda: announcers() == {"r2"}, "the announcement of the new owner", 30)
        r2.kill_daemon()
        wait(lambda: announcers() == {r1.name}, "its withdrawal by the guardian", 30)


@pytest.mark.e2e_long
def test_rejected_route_of_an_ipv6_group_causes_no_busy_loop(tmp_path: Path) -> None:
    """Each attempt adds and removes the route. The events of that must not cause the next attempt."""
    route = Route("fd00::10/124", "fd01::50", metric=1024)
    group = values.group("cluster", "fd00::1/64/eth0", "fd01::1/64/eth1", maintenance=("r2",), objects=(route,))
    targets = {"eth0": {"r1": "fd00::11", "r2": "fd00::12"}}
    with lan(tmp_path, "r1", "r2", links=2) as network:
        for name in ("r2", "r1"):  # a route is checked only against the members that r1 has heard
            network[name].start()
            config = values.config(name, group, keepalive_ms=300, dead_ms=3000, unicast_addresses=targets)
            network[name].configure(values.entry(config))
        wait(lambda: rejected(network["r1"]), "the report")
        events = network["r1"].exec("sh", "-c", "timeout 1 ip -6 monitor route; true")
        assert events.count(route.to) < 20


@pytest.mark.e2e_long
def test_new_owner_adds_a_summary_route_that_covers_a_dead_heartbeat_cable(tmp_path: Path) -> None:
    summary = {"to": "192.168.0.0/16", "via": CLIENT}
    with gateway(tmp_path, interfaces=["eth0", "eth2"], group={"routes": [DEFAULT, summary]}) as routers:
        r1, r2 = routers.routers
        routers.start_all()
        routers.power_off(r1)
        r2.ip("link", "set", "eth2", "down")
        wait(lambda: len(objects(r2)) == 2, "both routes on r2", 15)
