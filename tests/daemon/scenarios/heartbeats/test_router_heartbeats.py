"""Real daemons on routers whose own configuration, or whose switch, could stop the heartbeats."""

from __future__ import annotations

import contextlib
import errno
import signal
import socket
import struct
import time
from pathlib import Path
from typing import Any

import pytest
from pyroute2.netlink import NETLINK_NETFILTER, NLM_F_CREATE, NLM_F_REQUEST
from pyroute2.netlink.nfnetlink.nfctsocket import IPS_ASSURED, IPS_CONFIRMED, NFCTAttrTuple, nfct_msg

from daemon.support import wire
from documents import reading
from testbed import netns
from testbed.lan.gateway import INSIDE, OUTSIDE, Gateway, gateway
from testbed.lan.routers import Router
from testbed.lan.waiting import wait
from vyos_agent.netlink.netlink_socket import BATCH_MAX, NetlinkSocket, encode

pytestmark = pytest.mark.netns

PATHS = {"multicast": {}, "IPv6": {"mcastGroup": "ff05::4:2"}, "unicast": {"unicast": True}}
DEAD_S = 1.5
STATEFUL = """table ip own {
  chain a { type filter hook prerouting priority raw; udp dport 7 notrack; udp sport 7 notrack; }
  chain b { type filter hook forward priority 0; ct state invalid drop; }
}"""
"""It turns connection tracking on, except for the client's traffic, whose entry the kernel could evict."""
NO_MULTICAST = "table bridge switch { chain c { type filter hook forward priority 0; ip daddr 239.0.0.0/8 drop; }; }"


def stays(routers: Gateway, since_s: float, for_s: float = 2 * DEAD_S) -> None:
    """Check that the primary keeps the group for this time, that no problem is reported, and no traffic is lost."""
    time.sleep(for_s)
    assert [routers.claims(router) for router in routers.routers] == [["FirstClaim"], []]
    assert [d for router in routers.routers for d in router.problems()] == []
    assert routers.traffic.outage_s(since_s) == 0


def drop_multicast(routers: Gateway) -> None:
    netns.run(*routers.lan.inside("nft", NO_MULTICAST))


@pytest.mark.parametrize("path", ["multicast", pytest.param("unicast", marks=pytest.mark.e2e_long)])
def test_owners_settle_although_a_shared_address_is_the_first_of_its_interface(tmp_path: Path, path: str) -> None:
    """systemd-networkd and DHCP clients remove a router's own address and add it again."""
    with gateway(tmp_path, **PATHS[path]) as routers:
        if path == "unicast":
            drop_multicast(routers)
        routers.start_all()
        r1 = routers.routers[0]
        r1.ip("address", "del", routers.own_address(r1), "dev", "eth0")
        wait(lambda: f"{INSIDE}/24" in r1.ip("address"), "the shared address to get the subnet")
        r1.ip("address", "add", routers.own_address(r1), "dev", "eth0")
        for link in (0, 1):  # on the uplink, r1 would learn of the takeover ([PORT-9])
            routers.port(r1, "blocked", link)
        routers.lan.held_by("r1", "r2", address=INSIDE)
        for link in (0, 1):
            routers.port(r1, "forwarding", link)
        routers.settle()


@pytest.mark.rule("PORT-9")
@pytest.mark.essential
def test_deaf_owner_does_not_hold_back_its_successor_on_an_idle_lan(tmp_path: Path) -> None:
    """With this dead interval, r1 sees the conflict on the uplink before it knows that it is cut off."""
    with gateway(tmp_path, deadInterval=800) as routers:
        routers.start_all()
        r1, r2 = routers.routers
        routers.lan.bridge("link", "set", "p-client", "down")
        time.sleep(2)  # until the burst of announcements after the first claim has ended
        routers.port(r1, "blocked")
        routers.lan.held_by("r2", address=OUTSIDE)
        time.sleep(3)  # until r2 is cut off as well
        assert (r2.state(), routers.claims(r2)) == ("Owner", ["PeerDead"])


@pytest.mark.parametrize(
    "path",
    [
        "multicast",
        pytest.param("IPv6", marks=pytest.mark.e2e_long),
        pytest.param("unicast", marks=pytest.mark.e2e_long),
    ],
)
@pytest.mark.host_programs
def test_nat_rules_do_not_apply_to_heartbeats_even_after_a_reload(tmp_path: Path, path: str) -> None:
    rules = f"""flush ruleset
    table inet nat {{
      chain a {{ type nat hook postrouting priority 100; oifname eth0 meta nfproto ipv4 snat ip to {INSIDE}; }}
      chain b {{ type nat hook output priority -100; udp dport 694 redirect to :9; }}
      chain c {{ type nat hook prerouting priority -100; udp dport 694 redirect to :9; }}
    }}"""
    with gateway(tmp_path, **PATHS[path]) as routers:
        routers.start_all()
        since_s = time.monotonic()
        for router in routers.routers:
            router.exec("nft", rules)
        stays(routers, since_s)
        routers.routers[1].exec("nft", "flush table inet vyos-heartbeats-694")
        wait(lambda: routers.routers[1].exec("nft", "list", "ruleset").count("notrack") == 2, "the rules to return")
        routers.routers[1].end()
        assert "vyos" not in routers.routers[1].exec("nft", "list", "tables")


@pytest.mark.e2e_long
@pytest.mark.host_programs
def test_saved_copy_of_an_old_fence_is_removed(tmp_path: Path) -> None:
    """Nothing renews such a table, so it would drop the packets for the addresses."""
    with gateway(tmp_path, fence="Nftables") as routers:
        routers.start_all()
        r1, r2 = routers.routers
        saved = wait(lambda: "netdev" in (rules := r1.exec("nft", "list", "ruleset")) and rules, "the fence")
        routers.spec["fence"], routers.generation = "None", 2
        routers.reload(r1)
        wait(lambda: not r1.has_fence(), "the removal of the fence")
        r2.end()
        for router in (r1, r2):
            router.exec("nft", f"flush ruleset\n{saved}")
        routers.start(r2)
        wait(lambda: all("netdev" not in r.exec("nft", "list", "tables") for r in (r1, r2)), "the copies to go")
        routers.settle(r1)


def test_heartbeats_of_daemon_and_guardian_are_network_control(tmp_path: Path) -> None:
    count = (
        "table ip seen { chain c { type filter hook output priority 0; udp dport 694 meta priority != 0:7 counter; }; }"
    )
    with gateway(tmp_path, unicast=True) as routers, wire.listening(routers.routers[1].place) as capture:
        routers.routers[0].exec("nft", count)
        routers.start_all()
        routers.routers[0].kill_daemon()
        routers.settle(routers.routers[1])
        assert {data[15] >> 2 for _, data in capture.frames() if data[42:46] == b"VYCB"} == {48}
        assert "packets 0" in routers.routers[0].exec("nft", "list", "table", "seen")


def fill_conntrack_table(router: Router) -> None:
    """Add connections that the kernel does not evict, until it rejects one."""
    marker = socket.inet_aton("10.255.255.254")
    there = {"saddr": "10.255.255.254", "daddr": "198.51.100.1", "proto": 17, "sport": 1, "dport": 2}
    tuples = NFCTAttrTuple(**there), NFCTAttrTuple(**there).reverse()
    attributes: list[Any] = [
        (f"CTA_TUPLE_{k}", {"attrs": t.attrs()}) for k, t in zip(("ORIG", "REPLY"), tuples, strict=True)
    ]
    attributes += [("CTA_TIMEOUT", 300), ("CTA_STATUS", IPS_ASSURED | IPS_CONFIRMED)]
    request = encode(nfct_msg(), 1 << 8, NLM_F_REQUEST | NLM_F_CREATE, {"nfgen_family": socket.AF_INET}, attributes)
    limit = int(router.exec("sysctl", "-n", "net.netfilter.nf_conntrack_max"))
    with contextlib.closing(netns.within(router.place, lambda: NetlinkSocket(NETLINK_NETFILTER))) as sock:
        for first in range(0, limit + BATCH_MAX, BATCH_MAX):
            sources = (struct.pack("!I", (10 << 24) + number) for number in range(first, first + BATCH_MAX))
            if error := next(filter(None, sock.change([request.replace(marker, source) for source in sources])), None):
                assert error.errno == errno.ENOMEM, error
                return
    raise AssertionError("the table takes more than its limit")


@pytest.mark.e2e_long
@pytest.mark.alone
def test_nothing_moves_with_full_conntrack_tables(tmp_path: Path) -> None:
    """It runs alone: all namespaces share one hash table, so each dump of another test would walk these entries."""
    with gateway(tmp_path) as routers:
        r1, r2 = routers.routers
        for router in routers.routers:
            router.exec("nft", STATEFUL)
        routers.start_all()
        for router in routers.routers:
            fill_conntrack_table(router)
        with (
            pytest.raises(PermissionError),
            netns.within(r1.place, lambda: socket.socket(type=socket.SOCK_DGRAM)) as sock,
        ):
            # The kernel evicts the few entries that are not assured, which makes room for as many.
            _ = [sock.sendto(b"needs an entry", ("192.168.0.12", port)) for port in range(1, 100)]
        since_s = time.monotonic()
        r2.end()
        routers.start(r2)
        routers.settle(r1)
        stays(routers, since_s, 3 * DEAD_S)


@pytest.mark.parametrize("who", [0, pytest.param(1, marks=pytest.mark.e2e_long)], ids=["owner", "standby"])
def test_nothing_moves_while_a_router_with_strict_filters_lacks_its_own_address(tmp_path: Path, who: int) -> None:
    with gateway(tmp_path) as routers:
        for router in routers.routers:
            router.exec("sysctl", "-qw", "net.ipv4.conf.all.rp_filter=1")
        routers.start_all()
        router = routers.routers[who]
        router.ip("address", "del", routers.own_address(router), "dev", "eth0")
        time.sleep(2 * DEAD_S)
        # A standby also reports that it claims nothing until it hears a member again.
        expected = ["NoAddress", "PortUnverified"] if who else ["NoAddress"]
        assert [state for kind, _, state in router.problems() if kind != "Peer"] == expected
        router.ip("address", "add", routers.own_address(router), "dev", "eth0")
        routers.settle(routers.routers[0])
        assert routers.claims(routers.routers[1]) == []


@pytest.mark.e2e_long
def test_member_joins_the_group_again_when_the_kernel_has_dropped_it(tmp_path: Path) -> None:
    """With an MTU below 1280, the kernel forgets everything about IPv6 on an interface."""
    with gateway(tmp_path, **PATHS["IPv6"]) as routers:
        routers.start_all()
        r2, since_s = routers.routers[1], time.monotonic()
        r2.ip("link", "set", "eth0", "mtu", "1000")
        r2.ip("link", "set", "eth0", "mtu", "1500")
        stays(routers, since_s)


@pytest.mark.parametrize("path", ["multicast", pytest.param("IPv6", marks=pytest.mark.e2e_long)])
def test_documented_rules_suffice_behind_a_snooping_switch(tmp_path: Path, path: str) -> None:
    """The switch asks every second, which is Linux's minimum, and forgets a member after 2.5 s, instead of 260 s."""
    rules = next(block.text for block in reading.fences("docs/platforms.md") if "# heartbeats.nft" in block.text)
    chains = (f"chain {h} {{ type filter hook {h} priority 0; policy drop\n{rules}\n}}" for h in ("input", "output"))
    firewall = "table inet own {{\n{}\n}}".format("\n".join(chains))
    timers_cs = {"query": 100, "startup_query": 100, "query_response": 20, "membership": 250}
    with gateway(tmp_path, **PATHS[path]) as routers:
        for name, value in timers_cs.items():
            routers.lan.bridge("link", "set", "br0", "type", "bridge", f"mcast_{name}_interval", str(value))
        routers.lan.bridge("link", "set", "br0", "type", "bridge", "mcast_snooping", "1", "mcast_querier", "1")
        for router in routers.routers:
            router.exec("nft", firewall)
        routers.start_all()
        since_s, group = time.monotonic(), routers.spec.get("mcastGroup", "239.251")
        while time.monotonic() < since_s + 3 * DEAD_S:  # look often: a forgotten member would soon join again
            assert netns.run(*routers.lan.inside("bridge", "mdb")).count(group) == 2
            time.sleep(0.1)
        stays(routers, since_s, 0)


@pytest.mark.e2e_long
def test_replugged_standby_waits_for_its_blocked_port(tmp_path: Path) -> None:
    with gateway(tmp_path) as routers:
        routers.start_all()
        r2, since_s = routers.routers[1], time.monotonic()
        routers.port(r2, "down")
        wait(lambda: ("Interface", "eth0", "Down") in r2.problems(), "the lost carrier")
        routers.port(r2, "blocked")
        time.sleep(3 * DEAD_S)
        routers.port(r2, "forwarding")
        routers.settle(routers.routers[0])
        stays(routers, since_s, 0.5)


def test_owner_whose_firewall_rejects_heartbeats_leaves_before_the_takeover(tmp_path: Path) -> None:
    with gateway(tmp_path) as routers:
        routers.start_all()
        r1, since_s = routers.routers[0], time.monotonic()
        r1.exec("nft", "table ip own { chain c { type filter hook output priority 0; udp dport 694 drop; }; }")
        routers.lan.held_by("r2", address=OUTSIDE)
        assert routers.lan.watcher.most(OUTSIDE, since_s) == 1
        r1.logged("HeartbeatsRefused")
        assert "Refused" in [state for _, _, state in r1.problems()]
        assert "Slept" not in r1.log


def test_restarted_daemon_removes_the_addresses_that_it_has_lost(tmp_path: Path) -> None:
    with gateway(tmp_path) as routers:
        routers.start_all()
        r1 = routers.routers[0]
        r1.end(signal.SIGKILL)
        routers.lan.held_by("r1", "r2", address=INSIDE)
        routers.start(r1)
        routers.settle(routers.routers[1])
