"""A gateway does no harm to the provider's router and the switch, also while they boot."""

from __future__ import annotations

import contextlib
import os
import signal
import socket
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from daemon.support import wire
from testbed.lan.gateway import INSIDE, OUTSIDE, SERVER, gateway, pair, talk
from testbed.lan.mistakes import FAR, REPORT_S, await_green, await_report, example
from testbed.lan.routers import Router
from testbed.lan.waiting import wait
from testbed.programs import packages
from vyos_agent.core.backoff import BACKOFF_MS
from vyos_agent.daemon.lan.packets import ARP, ARP_REQUEST, ETH_P_ARP, ETHERNET

pytestmark = pytest.mark.netns
long = pytest.mark.e2e_long

SERVER6 = "fd01::14"
NETWORKD = f"""mkdir -p /run/systemd/network
cat > /run/systemd/network/uplink.network <<END
[Match]
Name=eth1
[Network]
IPv6AcceptRA=no
Address={SERVER6}/64
[Address]
Address={SERVER}/24
DuplicateAddressDetection=ipv4
END
exec /lib/systemd/systemd-networkd"""
DHCPCD = f"exec dhcpcd --nobackground -4 --config /dev/null --script /bin/true --static ip_address={SERVER}/24 eth1"


@contextlib.contextmanager
def network_manager(host: Router, script: str) -> Iterator[None]:
    """Run a network manager with its own /run and /var. A read-only /sys tells it not to wait for udev."""
    private = "mount -t tmpfs none /run; mount -t tmpfs none /var/lib; mount -o remount,bind,ro /sys"
    command = ["ip", "netns", "exec", host.place, "unshare", "--mount", "sh", "-ec", f"{private}\n{script}"]
    with subprocess.Popen(command, start_new_session=True) as process:
        try:
            yield
        finally:
            os.killpg(process.pid, signal.SIGKILL)


def askers(tap: wire.Wire) -> Iterator[tuple[str, bytes]]:
    """Yield the sender's address and MAC address of each ARP request for the next hop since the last call."""
    for _, frame in tap.frames():
        if frame[12:ETHERNET] == ETH_P_ARP.to_bytes(2):
            *_, operation, mac, sender, _, target = ARP.unpack_from(frame, ETHERNET)
            if operation == ARP_REQUEST and socket.inet_ntoa(target) == SERVER:
                yield socket.inet_ntoa(sender), mac


@pytest.mark.rule("GATEWAY-7")
@pytest.mark.parametrize("group", [{}, pytest.param({"virtualMAC": {}}, marks=long)], ids=["real", "virtual"])
def test_nobody_claims_the_address_of_a_silent_next_hop(tmp_path: Path, group: dict[str, Any]) -> None:
    with example(tmp_path, checks=[], **group) as routers, wire.listening(routers.server.place, "eth1") as tap:
        wait(lambda: "0.0.0.0" in dict(askers(tap)), "the standby's probe")
        known = routers.server.ip("neighbor", "show", OUTSIDE)
        routers.server.ip("-4", "address", "flush", "dev", "eth1")
        time.sleep(6)  # longer than the interval of the probes
        ((sender, mac),) = set(askers(tap))
        assert sender == OUTSIDE
        assert mac.hex(":") in known


@long
@pytest.mark.timeout(200)
@pytest.mark.parametrize(
    ("package", "script", "addresses"),
    [("systemd", NETWORKD, (SERVER, SERVER6)), ("dhcpcd-base", DHCPCD, (SERVER,))],
    ids=["networkd", "dhcpcd"],
)
@pytest.mark.host_programs
def test_next_hop_gets_its_address_in_every_start(
    tmp_path: Path, package: str, script: str, addresses: tuple[str, ...]
) -> None:
    packages.require([package])
    services = [f"{INSIDE}/24/eth0", f"{OUTSIDE}/24/eth1", "fd01::1/64/eth1"]
    routes = [{"to": "0.0.0.0/0", "via": SERVER}, {"to": "::/0", "via": SERVER6}]
    with example(tmp_path, services=services, routes=routes) as routers:
        provider = routers.server

        def is_up() -> bool:
            usable = provider.ip("address", "show", "dev", "eth1", "-tentative")
            return all(f" {address}/" in usable for address in addresses)

        for start in range(3):
            for address in addresses:
                provider.ip("address", "flush", "dev", "eth1", "to", address)
            with network_manager(provider, script):
                wait(is_up, f"the addresses in start {start}")
                time.sleep(1.4 * start)  # so that the starts meet different phases of the probes
                assert is_up()


@long
@pytest.mark.host_programs
def test_host_with_dhcpcd_keeps_an_address_that_the_spec_names_by_mistake(tmp_path: Path) -> None:
    packages.require(["dhcpcd-base"])
    with gateway(tmp_path, group={"services": [f"{INSIDE}/24/eth0", f"{SERVER}/24/eth1"]}) as routers:
        routers.server.ip("-4", "address", "flush", "dev", "eth1")
        with network_manager(routers.server, DHCPCD):
            wait(lambda: SERVER in routers.server.ip("address"), "the address")
            for router in routers.routers:
                routers.start(router)
            wait(lambda: routers.routers[0].reported("Address", "InUse"), "the report")
            time.sleep(10)  # four rounds of probes
            assert SERVER not in routers.lan.watcher.spans


@long
@pytest.mark.rule("GATEWAY-8")
def test_dead_next_hop_moves_nothing_while_the_routers_reach_each_other(tmp_path: Path) -> None:
    with example(tmp_path, checks=[]) as routers:
        routers.port(routers.server, "blocked", 1)
        await_report(routers, "NextHopUnreachable", "r1")
        time.sleep(REPORT_S)  # a trial would begin within this time
        routers.port(routers.server, "forwarding", 1)
        await_green(routers)
        assert not routers.claims(routers.routers[1])


@long
@pytest.mark.timeout(200)
@pytest.mark.rule("GATEWAY-8")
def test_group_returns_after_a_failed_trial_and_the_standby_is_tried_again(tmp_path: Path) -> None:
    with example(tmp_path, checks=[]) as routers:
        r1, r2 = routers.routers
        for router in routers.routers:
            routers.port(router, "blocked", 1)
        wait(lambda: routers.claims(r2), "the trial", REPORT_S)
        wait(lambda: len(routers.claims(r1)) == 2, "the return", REPORT_S)
        routers.port(r2, "forwarding", 1)
        routers.settle(r2, BACKOFF_MS / 1000 + REPORT_S)


@long
@pytest.mark.rule("PORT-1")
def test_provider_that_replies_for_the_shared_address_does_not_hide_a_dead_uplink(tmp_path: Path) -> None:
    with example(tmp_path, checks=[]) as routers:
        r1, r2 = routers.routers
        routers.server.ip("address", "add", f"{OUTSIDE}/32", "dev", "lo")  # its kernel now replies, as a proxy does
        routers.port(r1, "blocked", 1)
        wait(lambda: routers.claims(r2), "the move", REPORT_S)


@long
def test_standby_whose_mac_address_the_next_hop_ignores_is_reported(tmp_path: Path) -> None:
    with example(tmp_path) as routers:
        mac = routers.routers[1].exec("cat", "/sys/class/net/eth1/address").strip()
        chain = f"type filter hook input priority 0; arp saddr ether {mac} drop;"
        routers.server.exec("nft", f"table arp t {{ chain c {{ {chain} }}; }}")
        await_report(routers, "NextHopUnreachable", "r2")


@long
@pytest.mark.rule("ARP-5")
def test_neighbors_learn_the_owner_after_the_switch_has_rebooted(tmp_path: Path) -> None:
    """The standby's ports return first, so it takes over behind blocked ports. The uplink opens last."""
    with example(tmp_path, checks=[]) as routers:
        r1, r2 = routers.routers
        idle = pair(routers, routers.client, routers.server, (FAR, 7000))
        for host, interface in ((routers.client, "eth0"), (routers.server, "eth1")):
            host.exec("sysctl", "-qw", f"net.ipv4.neigh.{interface}.base_reachable_time_ms=3600000")
        for router, state in ((r2, "down"), (r1, "down"), (r2, "blocked")):
            for link in (0, 1):
                routers.port(router, state, link)
        wait(lambda: routers.claims(r2), "the takeover")
        for link in (0, 1):
            time.sleep(5)  # so that the first announcements are lost on the blocked port
            routers.port(r2, "forwarding", link)
        routers.settle(r2, 10)
        talk(idle)
