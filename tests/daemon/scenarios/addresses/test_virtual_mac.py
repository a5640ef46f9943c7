"""A virtual MAC address on real routers, judged by the clients and by the switch."""

from __future__ import annotations

import contextlib
import itertools
import os
import signal
import socket
import statistics
import struct
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from testbed import netns
from testbed.instruments.sockets import set_receive_buffer
from testbed.lan.gateway import INSIDE, OUTSIDE, SERVER, Gateway, gateway, pair, talk
from testbed.lan.routers import Router
from testbed.lan.waiting import wait
from testbed.programs import packages
from testbed.programs.keepalived import pid_options

pytestmark = pytest.mark.netns

MAC4, MAC6 = "00:00:5e:00:01:33", "00:00:5e:00:02:33"
INSIDE6, OUTSIDE6, SERVER6 = "fd00::1", "fd01::1", "fd01::14"
SERVICES = [f"{INSIDE}/24/eth0", f"{OUTSIDE}/24/eth1", f"{INSIDE6}/64/eth0", f"{OUTSIDE6}/64/eth1"]
NAMES = ("eth0v51v4", "eth0v51v6", "eth1v51v4", "eth1v51v6")
UP, DOWN = dict.fromkeys(NAMES, True), dict.fromkeys(NAMES, False)
ARP_SETTINGS = ("sysctl", "-n", "net.ipv4.conf.eth0.arp_ignore", "net.ipv4.conf.eth0.arp_announce")
ETH_P_ALL = 3
KEEPALIVED = """vrrp_instance edge {{
  interface eth0
  virtual_router_id 51
  use_vmac
  priority {priority}
  virtual_ipaddress {{
    {address}/24
  }}
}}
"""


@contextlib.contextmanager
def network(tmp_path: Path, group: dict[str, Any] | None = None, **spec: Any) -> Iterator[Gateway]:
    """Create routers with strict reverse-path and ARP filters and the VRID 51, for IPv4 and IPv6."""
    packages.require(["conntrack"])
    with gateway(
        tmp_path, group={"virtualMAC": {"vrid": 51}, "services": SERVICES, **(group or {})}, **spec
    ) as routers:
        for router in routers.routers:
            router.exec("sysctl", "-qw", "net.ipv4.conf.all.rp_filter=1", "net.ipv4.conf.default.arp_filter=1")
        routers.client.ip("route", "add", "default", "via", INSIDE6)
        routers.server.ip("route", "add", "default", "via", OUTSIDE6)
        yield routers


def pin(routers: Gateway) -> None:
    routers.pin_neighbors(MAC4)
    for host, link, address in ((routers.client, "eth0", INSIDE6), (routers.server, "eth1", OUTSIDE6)):
        host.ip("neighbor", "replace", address, "lladdr", MAC6, "dev", link, "nud", "permanent")


def neighbor(host: Router, address: str) -> str:
    return host.ip("neighbor", "show", address).partition("lladdr ")[2][:17]


class Port:
    """Records when the switch receives frames from a virtual MAC address on a router's LAN port."""

    def __init__(self, routers: Gateway, router: Router) -> None:
        def listen() -> socket.socket:
            sock = socket.socket(socket.AF_PACKET, socket.SOCK_RAW | socket.SOCK_NONBLOCK, 0)
            set_receive_buffer(sock, 64 << 20)
            sock.setsockopt(263, 23, 1)  # PACKET_IGNORE_OUTGOING
            sock.setsockopt(socket.SOL_SOCKET, 35, 1)  # SO_TIMESTAMPNS
            sock.bind((f"p-{router.name}", ETH_P_ALL))
            return sock

        self._sock = routers.keep(netns.within(routers.lan.place, listen))

    def frames_s(self, header_end: bytes = b"") -> list[float]:
        """Return the wall-clock times of those since the last call, if their Ethernet header ends with these bytes."""
        times_s = []
        with contextlib.suppress(BlockingIOError):
            while True:
                data, ((_, _, stamp),), _, _ = self._sock.recvmsg(14, 64)
                if data[6:12].hex(":") in (MAC4, MAC6) and data.endswith(header_end):
                    seconds, nanoseconds = struct.unpack("=qq", stamp)
                    times_s.append(seconds + nanoseconds / 1e9)
        return times_s


@pytest.mark.essential
def test_clients_with_permanent_entries_keep_their_connections(tmp_path: Path) -> None:
    with network(tmp_path, {"connectionSync": {}}) as routers:
        r1, r2 = routers.routers
        pin(routers)
        routers.load_firewall()
        routers.start_all()
        pairs = [pair(routers, routers.client, routers.server, (server, 80)) for server in (SERVER, SERVER6)]
        for fault, owner, previous in (
            (lambda: routers.move_to(r2), r2, r1),
            (r2.kill_daemon, r1, r2),
            (lambda: routers.power_off(r1), r2, None),
        ):
            if r2.process is None:
                routers.start(r2)
            routers.await_copies()
            fault()
            routers.settle(owner)
            talk(*pairs)
            assert owner.macvlans() == UP
            assert previous is None or previous.macvlans() == DOWN


@pytest.mark.rule("ARP-8")
@pytest.mark.parametrize("rest_s", [5, pytest.param(40, marks=[pytest.mark.e2e_long, pytest.mark.timeout(200)])])
def test_only_the_owner_uses_the_virtual_mac_and_only_for_the_shared_addresses(tmp_path: Path, rest_s: int) -> None:
    with network(tmp_path) as routers:
        (r1, r2), client = routers.routers, routers.client
        owner, standby = Port(routers, r1), Port(routers, r2)
        routers.lan.bridge("link", "set", "br0", "type", "bridge", "mcast_snooping", "1", "mcast_querier", "1")
        routers.start_all()
        for address, mac in ((INSIDE, MAC4), (INSIDE6, MAC6), ("fe80::200:5eff:fe00:233", MAC6)):
            for host in (client, r1):  # the router then asks for the client, while it answers from the shared address
                host.ip("neighbor", "flush", "all")
            client.exec("ping", "-c1", "-w10", "-I", "eth0", address)
            assert neighbor(client, address) == mac
        client.exec("ping", "-c1", "-w10", "192.168.0.11")
        assert neighbor(client, "192.168.0.11") == r1.exec("cat", "/sys/class/net/eth0/address").strip()
        time.sleep(rest_s)
        client.ip("neighbor", "flush", "all")  # the announcements are over, so the client needs a reply
        client.exec("ping", "-c1", "-w10", INSIDE)
        assert standby.frames_s() == []
        reverse_arp_s = owner.frames_s(bytes.fromhex(MAC4.replace(":", "") + "8035"))
        assert reverse_arp_s[-1] > time.time() - 2.5, "a switch would forget the address"
        gaps_s = [later_s - sent_s for sent_s, later_s in itertools.pairwise(reverse_arp_s)]
        assert 0.6 < statistics.median(gaps_s) < 1.9, "one frame per second"
        assert r1.problems() + r2.problems() == []


@pytest.mark.parametrize(
    "fence",
    [
        pytest.param("None", marks=pytest.mark.e2e_long),
        pytest.param("Lifetime", marks=pytest.mark.e2e_long),
        "Nftables",
    ],
)
def test_traffic_passes_after_daemon_and_guardian_are_killed(tmp_path: Path, fence: str) -> None:
    with network(tmp_path, fence=fence) as routers:
        r1, r2 = routers.routers
        pin(routers)
        routers.start_all()
        if fence == "Nftables":
            wait(r1.has_fence, "the fence")
            r1.exec("nft", "--check", f"flush ruleset\n{r1.exec('nft', 'list', 'ruleset')}")
        port, killed_s, since_s = Port(routers, r1), time.time(), time.monotonic()
        r1.end(signal.SIGKILL)
        wait(lambda: r2.state() == "Owner", "the takeover")
        taken_s = time.time()
        while INSIDE + "/" in r1.ip("address") and (fence != "Nftables" or time.time() < taken_s + 3):
            with contextlib.suppress(Exception):  # a new host asks for the gateway
                routers.client.exec("ping", "-c1", "-W0.2", "-I", "eth0", "fe80::200:5eff:fe00:233")
            routers.client.ip("neighbor", "flush", "all")
            time.sleep(0.3)
        time.sleep(3)
        wait(routers.traffic.passes, "the traffic")
        talk(pair(routers, routers.client, routers.server, (SERVER6, 80)))
        last_s = max(port.frames_s(), default=killed_s)
        print(f"{fence}: last frame after {last_s - killed_s:.1f} s; outage {routers.traffic.outage_s(since_s):.2f} s")
        assert fence != "Nftables" or last_s < taken_s
        routers.start(r1)
        routers.settle(r2)
        wait(lambda: r1.macvlans() == DOWN, "the restarted daemon to set its macvlans down")


@pytest.mark.e2e_long
def test_route_to_the_lan_in_another_table_stays_on_the_interface_with_that_subnet(tmp_path: Path) -> None:
    """docs/gateway.md advises this route. On the macvlan, it would capture the routers' traffic to each other."""
    lan = "192.168.0.0/24"
    routes = [{"to": "0.0.0.0/0", "via": SERVER, "table": 100}, {"to": lan, "interface": "eth0", "table": 100}]
    with network(tmp_path, {"routes": routes, "rules": [{"from": lan, "table": 100}]}) as routers:
        routers.start_all()
        standby = routers.routers[1]
        routers.move_to(standby)
        wait(lambda: "lookup 100" in standby.ip("rule"), "the rule", 10)
        assert f"{lan} dev eth0 " in standby.ip("route", "show", "table", "100")


@pytest.mark.e2e_long
def test_live_edits_keep_the_traffic_and_leave_nothing(tmp_path: Path) -> None:
    """The routers have no address of their own on the WAN, so the route must follow the subnet to the macvlan."""
    routes = [{"to": "0.0.0.0/0", "via": SERVER, "interface": "eth1"}, {"to": "::/0", "via": SERVER6}]
    with network(tmp_path, {"virtualMAC": None, "routes": routes}) as routers:
        (r1, r2), client = routers.routers, routers.client
        for router in routers.routers:
            router.ip("address", "flush", "dev", "eth1", "scope", "global")
            router.exec("sysctl", "-qw", "net.ipv4.conf.eth0.arp_announce=1")
        r1.ip("address", "add", "10.5.0.1/24", "dev", "eth1")
        routers.server.ip("route", "add", "10.5.0.1", "dev", "eth1")
        routers.start_all()
        real, since_s = neighbor(client, INSIDE), time.monotonic()
        for setting, mac, device in (
            ({"vrid": 51}, MAC4, "eth1v51v4"),
            ({"address": "02:00:00:AB:CD:EF"}, "02:00:00:ab:cd:ef", "eth1vcdef"),
            (None, real, "eth1"),
        ):
            routers.edit(virtualMAC=setting)
            wait(lambda: neighbor(client, INSIDE) == mac, "the announcement")  # noqa: B023 - it is called here
            wait(lambda: f"dev {device} " in r1.ip("route", "show", "default"), "the route")  # noqa: B023 - as above
            routers.settle(r1)
            assert neighbor(routers.server, OUTSIDE) == mac or setting is None
            r1.ip("neighbor", "flush", "all")
            routers.server.exec("ping", "-c1", "-w10", "10.5.0.1")  # its answer leaves through another interface
            talk(pair(routers, client, routers.server, (SERVER6, 80 + routers.generation)))
        assert routers.lan.watcher.without_holder_s(INSIDE, since_s) == 0
        for router in (r1, r2):
            wait(lambda: router.macvlans() == {} and router.exec(*ARP_SETTINGS).split() == ["0", "1"], "the removal")  # noqa: B023 - as above
        assert routers.claims(r2) == []


def test_what_other_programs_change_is_repaired_and_what_a_run_leaves_is_removed(tmp_path: Path) -> None:
    with network(tmp_path) as routers:
        r1, r2 = routers.routers
        pin(routers)
        routers.start_all()
        for router, command in (
            (r1, "ip link del eth0v51v4"),
            (r1, "ip link set eth1v51v4 down"),
            (r1, "sysctl -qw net.ipv4.conf.eth0v51v4.rp_filter=1"),
            (r2, "ip link set eth0v51v6 up"),
            (r2, "ip link set eth0v51v4 name other"),
            (r1, "ip link set eth0 mtu 9000"),
        ):
            router.exec(*command.split())
            wait(lambda: (r1.macvlans(), r2.macvlans()) == (UP, DOWN), f"the repair of {command}")
            time.sleep(0.3)
            routers.settle(r1)
        wait(lambda: "mtu 9000" in r1.ip("link", "show", "eth0v51v4"), "the MTU to follow")
        r2.exec("sysctl", "-qw", "net.ipv4.conf.eth1.rp_filter=1")
        wait(lambda: r2.exec("sysctl", "-n", "net.ipv4.conf.eth1.rp_filter").strip() == "2", "the loose filter")
        r2.end()
        assert r2.exec("sysctl", "-n", "net.ipv4.conf.eth1.rp_filter").strip() == "1"
        assert r2.exec("sysctl", "-n", "net.ipv4.conf.eth0.rp_filter").strip() == "0"
        assert (r2.macvlans(), r2.exec(*ARP_SETTINGS).split()) == ({}, ["0", "0"])
        r1.end(signal.SIGKILL)
        routers.spec["groups"][0]["virtualMAC"] = None
        routers.start(r1)
        wait(lambda: (r1.macvlans(), r1.exec(*ARP_SETTINGS).split()) == ({}, ["0", "0"]), "the sweep")


@pytest.mark.e2e_long
def test_member_without_the_macvlan_ranks_lower_and_serves_with_its_real_address(tmp_path: Path) -> None:
    with network(tmp_path, {"autoFailback": True, "services": SERVICES[:2]}) as routers:
        r1, r2 = routers.routers
        r1.ip("link", "add", "vrrp.51", "link", "eth0", "address", MAC4, "up", "type", "macvlan")
        for router in routers.routers:
            routers.start(router)
        routers.settle(r2)
        wait(lambda: not r1.reported(state="PortUnverified"), "the new owner's reply on the uplink")
        (refusal,) = r1.reported()
        assert (refusal.kind, refusal.state, "vrrp.51" in refusal.message) == ("Routing", "Refused", True)
        r2.end()
        routers.settle(r1)
        wait(lambda: neighbor(routers.client, INSIDE) not in (MAC4, ""), "the real MAC address")
        r1.ip("link", "del", "vrrp.51")
        wait(lambda: neighbor(routers.client, INSIDE) == MAC4, "the virtual MAC address")
        wait(lambda: "Routing" not in {kind for kind, _, _ in r1.problems()}, "the end of the refusal")
        r1.exec("sysctl", "-qw", "net.ipv4.conf.all.arp_filter=1")  # the kernel sends no event for that
        wait(lambda: any("arp_filter" in problem.message for problem in r1.reported()), "the report")
        routers.client.ip("neighbor", "flush", "all")
        routers.client.exec("ping", "-c1", "-w10", SERVER)


@pytest.mark.parametrize(
    ("hook", "field"), [("egress", "daddr"), pytest.param("ingress", "saddr", marks=pytest.mark.e2e_long)]
)
def test_lan_that_drops_the_second_mac_address_is_reported(tmp_path: Path, hook: str, field: str) -> None:
    with network(tmp_path) as routers:
        chain = f"chain c {{ type filter hook {hook} device p-r1 priority 0; ether {field} {MAC4} drop; }}"
        netns.run(*routers.lan.inside("nft", f"table netdev hypervisor {{ {chain}; }}"))
        for router in routers.routers:
            routers.start(router)
        wait(lambda: routers.routers[1].problems() == [("Answer", INSIDE, "VirtualMACDropped")], "the report")


@pytest.mark.e2e_long
def test_vrrp_router_with_the_same_mac_address_keeps_its_address(tmp_path: Path) -> None:
    """The check before first use must not take the answer for one of its own macvlan."""
    with network(tmp_path, {"services": SERVICES[:1]}) as routers:
        (r1, r2), client = routers.routers, routers.client
        client.exec("sysctl", "-qw", "net.ipv4.conf.all.arp_ignore=1")
        client.ip("link", "add", "vrrp.51", "link", "eth0", "address", MAC4, "up", "type", "macvlan")
        client.ip("address", "add", f"{INSIDE}/32", "dev", "vrrp.51")
        for router in (r1, r2):
            routers.start(router)
        wait(lambda: "InUse" in {state for _, _, state in r1.problems()}, "the conflict")
        assert r1.macvlans() == {"eth0v51v4": False}
        client.ip("link", "set", "vrrp.51", "down")
        routers.lan.held_by("r1", address=INSIDE)
        client.ip("link", "set", "vrrp.51", "up")
        wait(lambda: ("Answer", INSIDE, "TwoMACs") in r1.problems(), "the owner to notice the second one", 60)


@pytest.mark.e2e_long
@pytest.mark.host_programs
def test_migration_from_keepalived_never_changes_the_clients_entry(tmp_path: Path) -> None:
    """The steps of docs/from-keepalived.md."""
    packages.require(["keepalived"])
    group = {"services": SERVICES[:1], "maintenance": ["r1", "r2"], "autoFailback": True}
    with network(tmp_path, group) as routers:
        (r1, r2), client = routers.routers, routers.client
        routers.server.ip("route", "replace", "default", "via", "192.168.1.11")
        for router, priority in ((r1, 150), (r2, 100)):
            # With arp_filter, the macvlan of keepalived replies to no ARP request.
            router.exec("sysctl", "-qw", "net.ipv4.conf.all.rp_filter=0", "net.ipv4.conf.default.arp_filter=0")
            (router.directory / "use-file").write_text(KEEPALIVED.format(priority=priority, address=INSIDE))
            files = [f"--use-file={router.directory}/use-file", *pid_options(router.directory)]
            routers.run(router, "keepalived", "--dont-fork", "--vrrp", "--no-syslog", *files)
        wait(routers.traffic.passes, "keepalived")
        monitor = ["ip", "-n", client.place, "monitor", "neigh"]
        with subprocess.Popen(monitor, stdout=subprocess.PIPE, text=True) as changes:
            try:
                since_s = time.monotonic()
                for router in (r1, r2):
                    routers.start(router)
                routers.lan.all_hear_all()
                os.kill(int((r2.directory / "pid").read_text()), signal.SIGTERM)
                wait(lambda: r2.macvlans() == {"eth0v51v4": False}, "keepalived to end on the backup")
                routers.edit(maintenance=[])
                wait(lambda: "Routing" in {kind for kind, _, _ in r1.problems()}, "the master's report")
                assert routers.traffic.outage_s(since_s) == 0
                os.kill(int((r1.directory / "pid").read_text()), signal.SIGTERM)
                routers.settle(r1)
                client.ip("neighbor", "change", INSIDE, "dev", "eth0", "nud", "probe")
                time.sleep(2)
            finally:
                changes.terminate()
            lines = [line for line in changes.communicate()[0].splitlines() if line.startswith(f"{INSIDE} ")]
        print(f"gap: {routers.traffic.outage_s(since_s):.2f} s")
        assert {line.partition("lladdr ")[2][:17] for line in lines} == {MAC4}
        assert r1.exec(*ARP_SETTINGS).split() == ["1", "2"]


@pytest.mark.e2e_long
def test_owner_does_not_take_its_own_frames_for_those_of_another_host(tmp_path: Path) -> None:
    with network(tmp_path, announcements={"refresh": "1s"}) as routers:
        chain = f'chain c {{ type filter hook ingress device p-r1 priority 0; ether saddr {MAC4} dup to "p-r1"; }}'
        netns.run(*routers.lan.inside("nft", f"table netdev echo {{ {chain}; }}"))
        routers.start_all()
        time.sleep(5)
        assert routers.routers[0].problems() == []


@pytest.mark.e2e_long
def test_many_macvlans_move_together(tmp_path: Path) -> None:
    """A handover gives the kernel four keepalive intervals, and the tests beside this one compete for its RTNL lock."""
    with network(tmp_path, keepaliveInterval=1_000, deadInterval=3_000) as routers:
        r1, r2 = routers.routers
        first = routers.spec["groups"][0]
        routers.spec["groups"] += [
            first
            | {"name": f"g{n}", "virtualMAC": {"vrid": n}, "services": [f"10.{n}.0.1/24/eth0", f"fd10:{n}::1/64/eth0"]}
            for n in range(1, 32)
        ]
        pin(routers)
        routers.start_all()

        def only_up_on(owner: Router, *standbys: Router) -> None:
            wait(lambda: sum(owner.macvlans().values()) == 66, "the owner's macvlans")
            wait(lambda: all(list(r.macvlans().values()) == [False] * 66 for r in standbys), "the standby's")
            routers.settle(owner)

        def all_ready(router: Router) -> bool:
            groups = (router.ask("status") or {})["clusters"][0]["groups"]
            return all(c["ready"] or c["state"] == "Owner" for group in groups for c in group["candidates"])

        only_up_on(r1, r2)
        wait(lambda: all_ready(r1), "both members to be ready")
        routers.move_to(r2)
        only_up_on(r2, r1)
        wait(lambda: all_ready(r2), "both members to be ready")
        r2.kill_daemon()
        only_up_on(r1)
        assert not any(r2.macvlans().values())

        del routers.spec["groups"][1:]
        del first["virtualMAC"]
        routers.start(r2)
        wait(lambda: r2.macvlans() == {}, "the sweep")
        wait(lambda: r2.exec(*ARP_SETTINGS).split() == ["0", "0"], "the previous settings of the real interface")


@pytest.mark.e2e_long
def test_probe_does_not_send_clients_to_a_killed_owner(tmp_path: Path) -> None:
    """Without a fence, its kernel replies from the virtual MAC address, and the switch learns its port."""
    with network(tmp_path) as routers:
        r1, r2 = routers.routers
        pin(routers)
        routers.start_all()
        r1.end(signal.SIGKILL)
        r2.logged("TwoMACs")
        r1.exec("nft", "table ip t { chain c { type filter hook forward priority 0; drop; }; }")
        since_s = time.monotonic()
        time.sleep(15)
        assert routers.traffic.outage_s(since_s) < 0.5, "each of the eight probes could cost a second"
