"""A gateway with `uplinks`.

The tests set the address themselves; tests/e2e/traffic/test_dhcp.py has the real client.
"""

from __future__ import annotations

import re
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from testbed import netns
from testbed.lan.gateway import INSIDE, OUTSIDE, SERVER, Gateway, gateway
from testbed.lan.routers import START_S, Router, lan
from testbed.lan.waiting import wait
from testbed.product import ROOT
from vyos_agent.daemon.gateway.forwarding_check import DIAL_S

pytestmark = pytest.mark.netns

MACVLAN, MAC, CHANGED = "eth1v51v4", "00:00:5e:00:01:33", "192.168.1.2"


@pytest.fixture
def routers(tmp_path: Path) -> Iterator[Gateway]:
    check = {"name": "internet", "forwarding": {"addresses": [SERVER]}, "interval": 300, "timeout": 300}
    group = {"services": [f"{INSIDE}/24/eth0"], "uplinks": ["eth1"], "virtualMAC": {"vrid": 51}}
    with gateway(tmp_path, group=group | {"connectionSync": {}, "checks": [check]}) as routers:
        for router in routers.routers:
            router.exec("sysctl", "-qw", "net.ipv6.conf.eth1.disable_ipv6=1")
            router.ip("address", "flush", "dev", "eth1")
            router.exec("nft", "-f", str(ROOT / "examples/dhcp/gateway.nft"))
            routers.start(router)
        assign(routers.routers[0], OUTSIDE)
        routers.settle(routers.routers[0])
        routers.await_copies()
        yield routers


def assign(router: Router, address: str) -> None:
    wait(lambda: router.macvlans().get(MACVLAN), "the macvlan to be up", START_S)
    router.ip("address", "flush", "dev", MACVLAN)
    router.ip("address", "add", f"{address}/24", "dev", MACVLAN)
    wait(lambda: router.cluster()["groups"][0]["uplinks"] == [f"{address}/24/eth1"], "the report")


def reasons(router: Router) -> set[str]:
    return {state for _, _, state in router.problems()}


@pytest.mark.rule("UPLINK-1", "UPLINK-2", "UPLINK-3")
def test_connections_survive_a_killed_daemon_and_end_with_their_address(routers: Gateway) -> None:
    first, second = routers.routers
    connections = routers.connect(50)
    assert not second.macvlans()[MACVLAN]
    first.kill_daemon()  # its kernel deletes the masqueraded entries when the guardian sets the macvlan down
    assert not first.macvlans()[MACVLAN]
    assign(second, OUTSIDE)
    assert connections.check().survived == 50
    assign(second, CHANGED)
    wait(lambda: not second.exec("conntrack", "-L", "--reply-dst", OUTSIDE), "the deletion", START_S)
    routers.settle(second)


@pytest.mark.e2e_long
@pytest.mark.rule("UPLINK-5")
def test_packets_after_the_loss_of_the_address_do_not_replace_the_copies(routers: Gateway) -> None:
    connections = routers.connect(50)
    for owner, standby in (routers.routers, reversed(routers.routers)):
        owner.ip("route", "add", "default", "dev", "eth0", "metric", "1000")
        owner.ip("address", "flush", "dev", MACVLAN)
        time.sleep(2)  # each connection sends meanwhile, and gets an entry without NAT
        # A new owner without its address sends translated packets here, too. Their entries have the reply tuples.
        ports = re.findall(r"sport=7000 dport=(\d+)", standby.exec("conntrack", "-L", "--reply-dst", OUTSIDE))
        for port in ports[:5] if owner is routers.routers[0] else ():  # the second owner's copies outlast the address
            flow = f"-s {OUTSIDE} -d {SERVER} -p tcp --sport {port} --dport 7000"
            owner.exec("conntrack", "-I", *flow.split(), "--state", "ESTABLISHED", "-t", "300")
        standby.ask("force", to="Active")
        assign(standby, OUTSIDE)
        assert connections.check().survived == 50
        routers.await_copies()


@pytest.mark.e2e_long
def test_edits_keep_the_macvlan_up(routers: Gateway) -> None:
    owner = routers.routers[0]
    owner.ip("route", "add", "default", "via", SERVER, "dev", MACVLAN)
    routers.edit(uplinks=["eht1"])
    assert "Deferred" in reasons(owner)
    routers.edit(uplinks=["eth1"], services=["192.168.0.2/24/eth0"])
    routers.edit(services=[f"{INSIDE}/24/eth0"])
    routers.settle(owner)
    assert MACVLAN in owner.ip("route", "show", "default")


@pytest.mark.e2e_long
@pytest.mark.timeout(120)
@pytest.mark.rule("UPLINK-4")
def test_owner_without_an_address_has_time_to_dial_and_then_hands_over(routers: Gateway) -> None:
    first, second = routers.routers
    first.ip("address", "flush", "dev", MACVLAN)
    began_s = time.monotonic()
    wait(lambda: "NoUplinkAddress" in reasons(first), "the report", DIAL_S)
    wait(lambda: second.state() == "Owner", "the move", DIAL_S)
    assert time.monotonic() - began_s >= DIAL_S
    assign(second, OUTSIDE)
    wait(lambda: "NoUplinkAddress" not in reasons(first) | reasons(second), "the end of the report")


@pytest.mark.e2e_long
@pytest.mark.timeout(120)
def test_mistakes_of_a_standby_are_reported(routers: Gateway) -> None:
    owner, standby = routers.routers
    routers.port(standby, "down", link=1)
    standby.ip("address", "add", "192.168.100.2/24", "dev", "eth1")
    standby.exec("nft", "flush chain inet gateway postrouting")
    wait(lambda: reasons(standby) >= {"UplinkDown", "UplinkInUse", "NoNAT"}, "the reports", 40)
    routers.settle(owner)

    routers.port(standby, "forwarding", link=1)
    standby.ip("address", "flush", "dev", "eth1")
    standby.exec("nft", "-f", str(ROOT / "examples/dhcp/gateway.nft"))
    wait(lambda: not reasons(standby), "the end of the reports", 40)


@pytest.mark.e2e_long
def test_idle_owner_is_reachable_from_the_uplink_after_a_split_brain(routers: Gateway) -> None:
    routers.edit(checks=[])
    routers.client.ip("route", "del", "default")  # any packet to the uplink would repair the switch
    for router in routers.routers:
        router.exec("sysctl", "-qw", f"net.ipv6.conf.{MACVLAN}.disable_ipv6=1")
    routers.lan.isolate("r2", cut=True)
    assign(routers.routers[1], OUTSIDE)
    routers.lan.isolate("r2", cut=False)
    wait(lambda: {router.state() for router in routers.routers} == {"Owner", "Standby"}, "one owner", START_S)
    owner, loser = sorted(routers.routers, key=Router.state)
    owner.ip("neighbor", "flush", "dev", MACVLAN)
    # As if the loser had sent the last frame.
    netns.run(*routers.lan.inside("bridge", "fdb", "replace", MAC, "dev", f"p1-{loser.name}", "master", "dynamic"))
    show = routers.lan.inside("bridge", "fdb", "show", "brport", f"p1-{owner.name}")
    wait(lambda: MAC in netns.run(*show), "the switch to learn the owner's port", 5)


@pytest.mark.e2e_long
def test_ipv6_address_does_not_hide_a_missing_lease(routers: Gateway) -> None:
    owner = routers.routers[0]
    owner.ip("address", "add", "2001:db8::1/64", "dev", MACVLAN, "nodad")
    owner.ip("-4", "address", "flush", "dev", MACVLAN)
    wait(lambda: "NoUplinkAddress" in reasons(owner), "the report", DIAL_S)


@pytest.mark.e2e_long
def test_connections_survive_a_new_lease_of_the_same_address(routers: Gateway) -> None:
    owner, connections = routers.routers[0], routers.connect(50)
    owner.ip("address", "flush", "dev", MACVLAN)
    wait(lambda: not owner.cluster()["groups"][0]["uplinks"], "the report")
    assign(owner, OUTSIDE)
    wait(lambda: owner.exec("conntrack", "-L", "-p", "tcp", "--reply-dst", OUTSIDE), "the entries", 5)
    assert connections.check().survived == 50
    routers.settle(owner)


@pytest.mark.e2e_long
@pytest.mark.host_programs
def test_lease_that_overlaps_the_lan_is_rejected_by_the_script_or_reported(routers: Gateway) -> None:
    owner, script = routers.routers[0], str(ROOT / "examples/dhcp/wan-dhcp-script")
    for ip, mask in (("192.168.0.70", 26), ("192.168.9.9", 16), (CHANGED, 24)):
        lease = (f"interface={MACVLAN}", f"ip={ip}", f"mask={mask}", f"staticroutes=0.0.0.0/0 {SERVER}")
        owner.exec("env", f"RUNTIME_DIRECTORY={owner.directory}", *lease, script, "bound")
        assert (SERVER in owner.ip("route", "show", "default")) == (ip == CHANGED)
    assign(owner, "192.168.0.70")
    wait(lambda: "UplinkOverlaps" in reasons(owner), "the report", START_S)
    assign(owner, OUTSIDE)
    wait(lambda: "UplinkOverlaps" not in reasons(owner), "the end of the report")


@pytest.mark.parametrize(
    ("lease_s", "event", "is_resumed"), [(3_600, "deconfig", True), (3_600, "nak", False), (5, "deconfig", False)]
)
def test_script_resumes_only_a_valid_lease(tmp_path: Path, lease_s: int, event: str, is_resumed: bool) -> None:
    with lan(tmp_path, "r1") as network:
        router, script = network["r1"], str(ROOT / "examples/dhcp/wan-dhcp-script")
        client = ("env", f"RUNTIME_DIRECTORY={tmp_path}", "interface=eth0")
        router.exec(*client, f"ip={OUTSIDE}", "mask=24", f"router={SERVER}", f"lease={lease_s}", script, "bound")
        router.exec(*client, script, event)
        assert not router.ip("-4", "address", "show", "dev", "eth0")
        router.exec(*client, script, "leasefail")
        assert (SERVER in router.ip("route", "show", "default")) == is_resumed


@pytest.mark.parametrize(("route", "is_applied"), [("default", True), ("128.0.0.0/1", True), ("203.0.0.0/16", False)])
def test_script_takes_no_default_route_for_a_network(tmp_path: Path, route: str, is_applied: bool) -> None:
    with lan(tmp_path, "r1") as network:
        router = network["r1"]
        router.ip("link", "add", "lte0", "up", "type", "veth", "peer", "name", "modem")
        router.ip("route", "add", route, "dev", "lte0", "metric", "700")
        lease = ("interface=eth0", "ip=203.0.113.7", "mask=24", "router=203.0.113.1")
        router.exec(
            "env", f"RUNTIME_DIRECTORY={tmp_path}", *lease, str(ROOT / "examples/dhcp/wan-dhcp-script"), "bound"
        )
        assert ("203.0.113.7" in router.ip("-4", "address", "show", "dev", "eth0")) == is_applied


def test_pppoe_route_outranks_the_routers_own_default_route_and_keeps_it(tmp_path: Path) -> None:
    with lan(tmp_path, "r1") as network:
        router = network["r1"]
        router.ip("route", "add", "default", "via", "10.9.0.1", "dev", "eth0", "onlink")
        router.ip("link", "add", "ppp0", "up", "type", "veth", "peer", "name", "provider")
        router.ip("link", "set", "provider", "up")
        router.exec("sh", str(ROOT / "examples/pppoe/default-route"), "ppp0")
        assert "dev ppp0" in router.ip("route", "get", "198.51.100.1")
        router.ip("link", "delete", "ppp0")
        assert "via 10.9.0.1" in router.ip("route", "show", "default")
