"""A gateway on a trunk: all LANs move together, each is compared, and other programs' changes cause no work."""

from __future__ import annotations

import socket
import time
from pathlib import Path

import pytest

from benchmarks import cost
from testbed import netns
from testbed.lan import campus
from testbed.lan.gateway import SERVER, gateway
from testbed.lan.mistakes import REPORT_S
from testbed.lan.waiting import wait
from vyos_agent.daemon.lan.packets import ARP, ETH_P_ARP
from vyos_agent.netlink import socket_buffers

pytestmark = pytest.mark.netns
long = pytest.mark.e2e_long
ROUTE = {"to": "198.51.100.0/24", "via": SERVER}


@pytest.mark.parametrize(("lans", "group"), [(17, {}), pytest.param(100, {"virtualMAC": {"vrid": 51}}, marks=long)])
def test_all_lans_move_together(tmp_path: Path, lans: int, group: dict[str, object]) -> None:
    with gateway(tmp_path, group={**group, "routes": [ROUTE]}) as routers:
        r1, r2 = routers.routers
        campus.add_lans(routers, lans)
        routers.start_all()
        pinger = campus.pinger(routers, lans)
        wait(lambda: not pinger.unreachable(), "replies in all LANs")
        r1.ip("link", "set", f"lan{lans}", "down")
        routers.settle(r2)
        wait(lambda: not pinger.unreachable(), "replies in all LANs")
        assert r2.log.count(" added ") < 20, "the log must stay readable"
        r1.ip("link", "set", f"lan{lans}", "up")
        routers.power_off(r2)
        routers.settle(r1)
        wait(lambda: not pinger.unreachable(), "replies in all LANs")


@long
def test_settings_of_every_lan_are_compared(tmp_path: Path) -> None:
    with gateway(tmp_path, group={"routes": [ROUTE]}) as routers:
        r2, last = routers.routers[1], range(81, 101)
        campus.add_lans(routers, 100)
        routers.start_all()
        r2.exec("sysctl", "-qw", *(f"net.ipv4.conf.lan{n}.forwarding=0" for n in last))
        r2.ip("link", "set", "lan50", "mtu", "1400")
        expected = {("Gateway", "lan50", "MTUDiffers"), *(("Gateway", f"lan{n}", "NotForwarding") for n in last)}
        wait(lambda: set(r2.problems()) == expected, "the reports", 2 * REPORT_S)


@long
def test_pods_cost_less_than_a_change_of_our_own_interfaces(tmp_path: Path) -> None:
    with gateway(tmp_path, group={"routes": [ROUTE]}) as routers:
        r1 = routers.routers[0]
        campus.add_lans(routers, 100)
        routers.start_all()
        time.sleep(5)

        def cpu_ns(*commands: str) -> int:
            before = cost.cpu_ns([r1.daemon])
            for command in commands * 10:
                r1.ip(*command.split())
                time.sleep(0.2)
            return cost.used_ns(before, cost.cpu_ns([r1.daemon]))

        pods = cpu_ns("link add cali1 up type veth peer name pod1", "link set pod1 up", "link del cali1")
        ours = cpu_ns(*(f"link set lan1 mtu {mtu}" for mtu in (1400, 1410, 1420)))
        assert pods < ours / 2
        r1.ip("link", "add", "kube-ipvs0", "type", "bridge")
        r1.exec("sysctl", "-qw", "net.ipv4.conf.all.arp_ignore=1")  # kube-proxy's strictARP
        services = cpu_ns(*(f"address {verb} 10.250.0.9/32 dev kube-ipvs0" for verb in ("add", "replace", "del")))
        assert services < ours / 2


@long
def test_slow_port_announces_every_address(tmp_path: Path) -> None:
    """A veth never queues, so a shaper makes it slow (keepalived #111)."""
    with gateway(tmp_path) as routers:
        r2 = routers.routers[1]
        unannounced = {f"10.200.{n // 250}.{n % 250 + 1}" for n in range(500)}
        routers.spec["groups"][0]["services"] += [f"{ip}/32/eth0" for ip in sorted(unannounced)]
        routers.start_all()
        r2.exec("tc", "qdisc", "add", "dev", "eth0", "root", "tbf", "rate", "1mbit", "burst", "2k", "limit", "4m")
        mac = bytes.fromhex(r2.ip("-brief", "link", "show", "eth0").split()[2].replace(":", ""))
        with netns.within(routers.client.place, lambda: socket.socket(socket.AF_PACKET, socket.SOCK_RAW, 0)) as sock:
            socket_buffers.set_size(sock, socket_buffers.RECEIVE, 16 << 20)
            sock.bind(("eth0", ETH_P_ARP))
            sock.settimeout(5)
            routers.move_to(r2)
            for _ in range(20 * len(unannounced)):
                *_, sender_mac, sender, _, target = ARP.unpack_from(sock.recv(64), 14)
                if (sender_mac, sender) == (mac, target):
                    unannounced.discard(socket.inet_ntoa(sender))
                if not unannounced:
                    break
        assert not unannounced
        assert r2.log.count("cannot send") <= 1, "only the repeats may overflow the socket"


@long
def test_own_routes_are_watched_wherever_they_lead(tmp_path: Path) -> None:
    """The periodic check would need up to 10 s for each flap."""
    routes = [{"to": "198.51.100.0/24", "via": "169.254.10.1"}, {"to": "::/0", "type": "blackhole", "table": 100}]
    with gateway(tmp_path, group={"routes": routes}) as routers:
        for router in routers.routers:
            router.ip("link", "add", "vpn0", "up", "type", "veth", "peer", "name", "far0")
            router.ip("link", "set", "far0", "up")
            router.ip("address", "add", "169.254.10.2/30", "dev", "vpn0")
        routers.start_all()
        for _ in range(3):
            for router in routers.routers:
                (router.directory / "flap").write_text("link set vpn0 down\nlink set vpn0 up\n")
                router.ip("-batch", str(router.directory / "flap"))
            wait(lambda: any(r.ip("route", "show", "198.51.100.0/24") for r in routers.routers), "the route", 4)
        (owner,) = (router for router in routers.routers if router.ip("route", "show", "198.51.100.0/24"))
        owner.ip("-6", "route", "replace", "default", "dev", "eth1", "table", "100")
        wait(owner.problems, "the report", REPORT_S)


@long
def test_vlan_that_the_switch_does_not_deliver_moves_the_group(tmp_path: Path) -> None:
    """The requests that find the broken port must not wait for the announcements of the other LANs."""
    with gateway(tmp_path, group={"routes": [ROUTE]}, ignoredChains=["switch"]) as routers:
        r1, r2 = routers.routers
        campus.add_lans(routers, 100)
        routers.start_all()
        pinger = campus.pinger(routers, 100)
        time.sleep(15)  # until the standby has reached the owner in every LAN
        # Drop by the VXLAN ID, on the trunk. On lan90, the daemon's socket for IPv6 would come before the filter.
        hook = "type filter hook ingress device eth0 priority 0"
        r1.exec("nft", f"table netdev switch {{ chain c {{ {hook}; udp dport 4789 @th,96,24 90 drop; }}; }}")
        wait(lambda: r2.state() == "Owner" and not pinger.unreachable(), "the move", 60)
