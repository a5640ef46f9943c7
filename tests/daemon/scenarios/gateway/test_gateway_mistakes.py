"""An administrator's mistakes on a gateway, judged by a client and by the reports. `-s` shows the times."""

from __future__ import annotations

import socket
import time
from pathlib import Path
from typing import Any

import pytest

from testbed import netns
from testbed.lan.gateway import INSIDE, OUTSIDE, SERVER, pair, talk, tcp
from testbed.lan.mistakes import (
    FAR,
    MISTAKES,
    REPORT_S,
    RULES,
    await_green,
    await_report,
    client_works,
    example,
    internet,
    reports,
    shell,
)
from testbed.lan.waiting import wait

pytestmark = pytest.mark.netns
long = pytest.mark.e2e_long


@pytest.mark.parametrize(
    "name",
    [
        "new connections are dropped",
        pytest.param("NAT on another interface", marks=long),
        pytest.param("iptables-legacy drops", marks=[long, pytest.mark.host_programs]),
        pytest.param("smaller MTU", marks=long),
    ],
)
def test_broken_owner_hands_over(tmp_path: Path, name: str) -> None:
    mistake = MISTAKES[name]
    with example(tmp_path, checks=internet(size=1500) if "MTU" in name else internet()) as routers:
        r1, r2 = routers.routers
        began_s = time.monotonic()
        shell(routers, r1, mistake.make)
        assert not client_works(routers)
        reasons = {"ForwardingFailed", "Refused", "NotForwarding"}  # an inspection can be faster than the check
        wait(lambda: {state for *_, state in r1.problems()} & reasons, "a report of r1", 15)
        wait(lambda: client_works(routers), "the traffic", 15)
        print(f"\n{name}: traffic is back after {time.monotonic() - began_s:.1f} s")
        routers.settle(r2)
        if mistake.on_standby:
            time.sleep(2)  # no administrator is faster than an inspection
            shell(routers, r1, mistake.undo)
            await_green(routers)


@long
@pytest.mark.parametrize("name", ["NAT on another interface", "no port forward", "smaller MTU"])
def test_broken_standby_is_reported_and_moves_nothing(tmp_path: Path, name: str) -> None:
    mistake = MISTAKES[name]
    with example(tmp_path) as routers:
        r2 = routers.routers[1]
        shell(routers, r2, mistake.make)
        await_report(routers, mistake.on_standby or "", "r2", *["port_forwards"] * (name == "no port forward"))
        shell(routers, r2, mistake.undo)
        await_green(routers)
        assert not routers.claims(r2)


@long
@pytest.mark.parametrize("name", ["no firewall", "uplink in the wrong VLAN"])
def test_owner_that_cannot_forward_hands_over_without_a_check(tmp_path: Path, name: str) -> None:
    with example(tmp_path, checks=[], autoFailback=True, failbackDelay=0) as routers:
        r1, r2 = routers.routers
        shell(routers, r1, MISTAKES[name].make)
        routers.settle(r2, REPORT_S)
        r2.end()
        assert r1.state() == "Owner"
        routers.start(r2)
        routers.settle(r2, REPORT_S)
        r1.end()
        routers.start(r1)
        await_report(routers, MISTAKES[name].on_standby or "", "r1")
        assert not routers.claims(r1)


@long
@pytest.mark.parametrize(
    "edit",
    [
        {"routes": [{"to": "0.0.0.0/0", "via": "192.168.1.77"}]},
        {"services": [f"{INSIDE}/24/eth0", f"{OUTSIDE}/24/eth2"]},
    ],
    ids=["next hop", "interface"],
)
def test_wrong_spec_is_reported_without_a_check(tmp_path: Path, edit: dict[str, Any]) -> None:
    with example(tmp_path, checks=[]) as routers:
        routers.edit(**edit)
        await_report(routers, "NextHopUnreachable", "r1")


@long
def test_group_follows_the_first_repair_if_no_router_has_nat(tmp_path: Path) -> None:
    with example(tmp_path) as routers:
        r1, r2 = routers.routers
        for router in routers.routers:
            shell(routers, router, MISTAKES["no firewall"].make)
        wait(
            lambda: len(routers.claims(r1)) == 2 and ("Check", "Failed") in [d[::2] for d in r1.problems()],
            "a round",
            40,
        )
        r2.exec("nft", RULES)
        wait(lambda: client_works(routers), "the traffic", REPORT_S)


@long
def test_group_returns_from_a_new_owner_that_drops_everything(tmp_path: Path) -> None:
    with example(tmp_path) as routers:
        r1, r2 = routers.routers
        r2.exec("nft", "insert rule inet gateway before_dnat iifname eth0 drop")
        routers.server.exec("sysctl", "-qw", "net.ipv4.icmp_echo_ignore_all=1")
        wait(lambda: routers.claims(r2), "the move", REPORT_S)
        routers.settle(r1, REPORT_S)


@long
@pytest.mark.parametrize("dropped", ["limit rate over 1/second burst 1 packets", "arp saddr ether {owner}"])
def test_lost_probes_do_not_evict_an_owner(tmp_path: Path, dropped: str) -> None:
    with example(tmp_path, checks=[]) as routers:
        r1, r2 = routers.routers
        rule = f"arp saddr ip 0.0.0.0 {dropped} drop".format(
            owner=r1.exec("cat", "/sys/class/net/eth1/address").strip()
        )
        routers.server.exec("nft", f"table arp t {{ chain c {{ type filter hook input priority 0; {rule}; }}; }}")
        since_s = time.monotonic()
        time.sleep(REPORT_S)
        assert (routers.claims(r2), reports(routers), routers.traffic.outage_s(since_s)) == ([], [], 0)


@long
def test_standby_with_another_manifest_is_reported(tmp_path: Path) -> None:
    with example(tmp_path) as routers:
        routers.spec["groups"][0]["routes"] = []
        routers.reload(routers.routers[1])
        await_report(routers, "ConfigurationDiffers", "r2")


@long
def test_mistake_during_an_outage_of_another_check_is_not_taken_for_a_repair(tmp_path: Path) -> None:
    with example(tmp_path) as routers:
        r1, r2 = routers.routers
        routers.edit(checks=[*internet(), {"name": "dead", "forwarding": {"addresses": ["198.51.100.9"]}}])
        wait(lambda: len(routers.claims(r1)) == 2, "a round", 40)
        time.sleep(8)
        shell(routers, r1, MISTAKES["forward chain drops"].make)
        time.sleep(REPORT_S)
        assert (r2.state(), len(routers.claims(r1))) == ("Owner", 2)


@long
def test_replies_that_wait_in_a_full_buffer_move_nothing(tmp_path: Path) -> None:
    with example(tmp_path) as routers:
        shaper = "qdisc add dev p1-server root tbf rate 2mbit burst 4k latency 2s"
        netns.run(*routers.lan.inside("tc", *shaper.split()))
        routers.traffic.probe_s = 1
        upload = tcp(routers, routers.client, kind=socket.SOCK_DGRAM)
        upload.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 1 << 22)
        # A burst fills most of the buffer, and the link's own rate then keeps it so.
        began_s = time.monotonic() - 1.7
        packet_s = (1_400 + 42) * 8 / 2e6  # with the headers of UDP, IP and Ethernet
        for number in range(3_800):
            time.sleep(max(0.0, began_s + number * packet_s - time.monotonic()))
            upload.sendto(bytes(1_400), (FAR, 9))
        assert not client_works(routers, 1), "the queue is shorter than the check's timeout"
        assert not routers.claims(routers.routers[1])


@long
def test_next_hop_that_ignores_probes_and_a_slow_rollout_raise_no_alarm(tmp_path: Path) -> None:
    with example(tmp_path) as routers:
        routers.server.exec(
            "nft", "table arp t { chain c { type filter hook input priority 0; arp saddr ip 0.0.0.0 drop; }; }"
        )
        for router in routers.routers:
            router.exec("nft", "add rule inet gateway allow_input udp dport 500 accept")
            time.sleep(15)
        assert [
            line
            for router in routers.routers
            for line in router.log.splitlines()
            if "Differs" in line or "NextHop" in line
        ] == []


@long
def test_rules_that_miss_the_macvlan_are_reported(tmp_path: Path) -> None:
    with example(tmp_path, virtualMAC={}) as routers:
        routers.routers[1].exec("nft", RULES.replace('"eth1*"', '"eth1"'))
        await_report(routers, "VirtualMACUnmatched", "r2", "before_dnat")


@long
@pytest.mark.parametrize(("gateway", "more"), [("fd00::1", {}), ("fe80::1", {"virtualMAC": {"vrid": 7}})])
def test_ipv6_has_its_own_check_and_next_hop(tmp_path: Path, gateway: str, more: dict[str, Any]) -> None:
    with example(tmp_path, **more) as routers:
        r1, r2 = routers.routers
        routers.server.ip("address", "add", "2001:db8:9::1", "dev", "eth1", "nodad")
        routers.server.ip("route", "add", "fd00::/64", "via", "fd01::1")
        routers.edit(
            services=[f"{INSIDE}/24/eth0", f"{OUTSIDE}/24/eth1", f"{gateway}/64/eth0", "fd01::1/64/eth1"],
            routes=[{"to": "0.0.0.0/0", "via": SERVER}, {"to": "::/0", "via": "fd01::14"}],
            checks=[*internet(), {"name": "v6", "forwarding": {"addresses": ["2001:db8:9::1"], "size": 1499}}],
            connectionSync={"networks": ["192.168.0.0/24", "fd00::/64"]},
        )
        await_green(routers)
        assert not routers.claims(r2)
        r1.exec("ip6tables-legacy", "-P", "FORWARD", "DROP")
        await_report(routers, "ForwardingFailed", "v6", "r1")
        routers.settle(r2)
        routers.port(r1, "blocked", 1)
        await_report(routers, "NextHopUnreachable", "fd01::14")


@pytest.mark.soak  # it takes ten minutes; the matrix and the simulator have the same fault
@pytest.mark.timeout(800)
def test_outage_of_the_provider(tmp_path: Path) -> None:
    with example(tmp_path) as routers:
        routers.traffic.probe_s = 0.2
        idle = [pair(routers, routers.client, routers.server, (FAR, port)) for port in range(7000, 7020)]
        routers.port(routers.server, "blocked", 1)
        time.sleep(600)
        routers.port(routers.server, "forwarding", 1)
        ended_s = time.monotonic()
        wait(lambda: client_works(routers, 0.2), "the traffic", 5)
        back_s = time.monotonic() - ended_s
        talk(*idle)
        await_green(routers)
        moves = sum(len(routers.claims(router)) for router in routers.routers) - 1
        print(f"\n{moves} moves; traffic is back after {back_s:.1f} s")
        assert moves <= 4
