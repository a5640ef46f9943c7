"""The files of docs/gateway-options.md: dnsmasq and radvd on the routers, and udhcpc and SLAAC on a client."""

from __future__ import annotations

import configparser
import ipaddress
import os
import re
import secrets
import select
import signal
import socket
import struct
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

import pytest
import yaml

from documents import reading
from testbed import netns
from testbed.lan.gateway import INSIDE, OUTSIDE, SERVER, Gateway, gateway, tcp
from testbed.lan.routers import Router
from testbed.lan.waiting import wait
from testbed.programs import packages

pytestmark = [pytest.mark.netns, pytest.mark.e2e_long, pytest.mark.host_programs, pytest.mark.timeout(300)]

PAGE = "docs/gateway-options.md"
ROUTER6, NAME_SERVER6, SERVER6 = "fe80::1", "2001:db8:1::1", "fd01::14"
ROUTER_ADVERTISEMENT, RDNSS = 134, 25
UDHCPC = ("busybox", "udhcpc", "--foreground", "--interface=eth0")
PRINT_LEASE = '#!/bin/sh\necho "event,$1,$ip,$mask,$router,$dns,$serverid"\n'


def documented(path: str) -> str:
    """Return a file of the page, with the shared address of the test network."""
    (text,) = (fence.text for fence in reading.fences(PAGE) if fence.text.startswith(f"# {path}\n"))
    return text.replace("192.168.0.254", INSIDE)


def pid_file(host: Router, program: str) -> Path:
    return host.directory / f"{program}.pid"


def start_services(routers: Gateway, router: Router) -> None:
    dnsmasq, radvd = documented("/etc/dnsmasq.d/lan.conf"), documented("/etc/radvd.conf")
    if router is routers.routers[1]:
        dnsmasq = re.sub(r"dhcp-range=.*\n#(?=dhcp-range=)", "", dnsmasq)
    if "virtualMAC" in routers.spec["groups"][0]:
        radvd = radvd.replace("eth0", "eth0v51v6")
    directory = router.directory
    (directory / "dnsmasq.conf").write_text(dnsmasq)
    (directory / "radvd.conf").write_text(radvd)
    (directory / "resolv.conf").write_text(f"nameserver {SERVER}\n")
    # Debian's unit adds --local-service. Only root can read the test's directory.
    options = "--keep-in-foreground --local-service --user=root --log-facility=-"
    options += f" --conf-file={directory}/dnsmasq.conf --resolv-file={directory}/resolv.conf"
    options += f" --dhcp-leasefile={directory}/leases --pid-file={pid_file(router, 'dnsmasq')}"
    routers.run(router, "dnsmasq", *options.split())
    files = f"--config={directory}/radvd.conf", f"--pidfile={pid_file(router, 'radvd')}"
    routers.run(router, "radvd", "--nodaemon", "--logmethod=stderr", *files)


def stop_services(router: Router) -> None:
    """End both daemons with the signals that systemd would send."""
    unit = configparser.ConfigParser()
    unit.read_string(documented("/etc/systemd/system/radvd.service.d/keep-route.conf"))
    pids = set()
    for program, name in (("dnsmasq", "SIGTERM"), ("radvd", unit["Service"].get("KillSignal", "SIGTERM"))):
        pid = pid_file(router, program).read_text().strip()
        os.kill(int(pid), signal.Signals[name])
        pids.add(pid)
    wait(lambda: pids.isdisjoint(netns.ip("netns", "pids", router.place).split()), "dnsmasq and radvd to end")


def boot(routers: Gateway, router: Router) -> None:
    for link in routers.links:
        routers.port(router, "forwarding", link)
    start_services(routers, router)
    routers.start(router)
    routers.lan.all_hear_all()


class Lease(NamedTuple):
    event: str
    address: str
    prefix_length: str
    router: str
    name_server: str
    dhcp_server: str


def leases(output: str) -> list[Lease]:
    """Return what udhcpc has passed to its script, without the `deconfig` with which it starts."""
    return [Lease(*fields.split(",")) for fields in re.findall(r"^event,(.*)\n", output, re.MULTILINE)][1:]


def name_servers(advertisement: bytes) -> Iterator[str]:
    """Yield the RDNSS addresses that a router advertisement does not withdraw (RFC 8106 section 5.1)."""
    options = advertisement[16:]
    while options:
        kind, length, lifetime_s = struct.unpack_from("!BBxxI", options)
        if kind == RDNSS and lifetime_s > 0:
            yield str(ipaddress.IPv6Address(options[8:24]))
        options = options[8 * length :]


class Client:
    """A host that gets its configuration from the routers."""

    def __init__(self, routers: Gateway) -> None:
        self._host = host = routers.client
        self._icmp = tcp(routers, host, socket.AF_INET6, socket.SOCK_RAW, socket.IPPROTO_ICMPV6)
        self._script = host.directory / "print-lease"
        self._script.write_text(PRINT_LEASE)
        self._script.chmod(0o755)
        # Many hosts ignore pings, and dnsmasq then cannot see that their address is in use.
        host.exec("sysctl", "-qw", "net.ipv4.icmp_echo_ignore_all=1")
        routers.run(host, "ip", "-6", "monitor", "route", "address")
        command = f"echo $$ > {pid_file(host, 'udhcpc')}; exec {' '.join(UDHCPC)} --script={self._script}"
        routers.run(host, "sh", "-c", command)
        (self.lease,) = wait(self._leases, "the first lease")
        host.ip("address", "add", f"{self.lease.address}/{self.lease.prefix_length}", "dev", "eth0")
        wait(lambda: "2001:db8:1:" in host.ip("address", "show", "-tentative"), "an address by SLAAC")

    def _leases(self) -> list[Lease]:
        return leases((self._host.directory / "sh.log").read_text())

    def renew(self) -> Lease:
        count = len(self._leases())
        os.kill(int(pid_file(self._host, "udhcpc").read_text()), signal.SIGUSR1)
        return wait(lambda: self._leases()[count:], "the reply to a renewal")[0]

    def lease_of_new_client(self) -> Lease:
        """Ask for this client's address with another client identifier (option 61)."""
        options = "--quit", "--now", f"--request={self.lease.address}", "-x", f"61:00{secrets.token_hex(6)}"
        (lease,) = leases(self._host.exec(*UDHCPC, f"--script={self._script}", *options) + "\n")
        return lease

    def resolve(self, name: str, name_server: str, transport: str) -> str:
        return self._host.exec("dig", "+short", "+tries=1", transport, f"@{name_server}", name).strip()

    def advertisements(self) -> list[tuple[str, list[str]]]:
        """Return the source and the name servers of each router advertisement since the last call."""
        received = []
        while select.select([self._icmp], [], [], 0)[0]:
            packet, (source, *_) = self._icmp.recvfrom(1500)
            if packet[0] == ROUTER_ADVERTISEMENT:
                received.append((source, list(name_servers(packet))))
        return received

    def deletions(self) -> list[str]:
        """Return the IPv6 routes and addresses that the kernel has ever deleted."""
        return re.findall(r"Deleted .*", (self._host.directory / "ip.log").read_text())


def assert_served(routers: Gateway, client: Client, owner: Router) -> None:
    routers.settle(owner)
    advertisements = client.advertisements()  # these may be from the previous owner
    assert client.deletions() == []
    for name_server in (client.lease.name_server, NAME_SERVER6):
        for transport in ("+notcp", "+tcp"):
            uncached_name = f"{secrets.token_hex(4)}.example.org"
            assert client.resolve(uncached_name, name_server, transport) == SERVER
            assert client.resolve("printer.home.arpa", name_server, transport) == "192.168.0.80"
    routers.client.exec("ping", "-c1", "-W5", SERVER6)

    # The new client comes first, because the renewal tells the owner that the address is in use.
    assert client.lease_of_new_client().address != client.lease.address
    assert client.renew() == Lease("renew", client.lease.address, "24", INSIDE, INSIDE, INSIDE)

    advertisements += wait(client.advertisements, "an advertisement of the owner", 60)
    assert advertisements == [(ROUTER6, [NAME_SERVER6])] * len(advertisements)


@pytest.fixture(params=[{}, {"virtualMAC": {"vrid": 51}}], ids=["real", "virtual"])
def routers(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Gateway]:
    packages.require(["bind9-dnsutils", "busybox", "dnsmasq-base", "radvd"])
    blocks = [fence for fence in reading.fences(PAGE) if fence.anchor == "ipv6-router-advertisements"]
    (group,) = (yaml.safe_load(fence.text) for fence in blocks if fence.language == "yaml")
    group["services"] += [f"{INSIDE}/24/eth0", f"{OUTSIDE}/24/eth1", "fd01::1/64/eth1"]
    with gateway(tmp_path, keepaliveInterval="500ms", deadInterval="3s", group=group | request.param) as network:
        network.load_firewall()
        network.client.ip("-6", "address", "flush", "scope", "global")
        network.server.ip("route", "add", "default", "via", "fd01::1")
        options = f"--no-daemon --conf-file=/dev/null --no-resolv --address=/example.org/{SERVER}"
        network.run(network.server, "dnsmasq", *options.split())
        for router in network.routers:
            start_services(network, router)
        network.start_all()
        yield network


def test_client_is_served_after_a_power_off_a_move_and_a_reboot_of_the_standby(routers: Gateway) -> None:
    r1, r2 = routers.routers
    client = Client(routers)
    routers.power_off(r1)
    assert_served(routers, client, r2)

    boot(routers, r1)
    routers.move_to(r1)
    assert_served(routers, client, r1)

    stop_services(r2)
    r2.end()
    routers.power_off(r2)
    boot(routers, r2)
    assert_served(routers, client, r1)


def test_client_is_served_after_a_clean_shutdown_in_either_order(routers: Gateway) -> None:
    r1, r2 = routers.routers
    client = Client(routers)
    stop_services(r1)
    r1.end()
    routers.power_off(r1)
    assert_served(routers, client, r2)

    boot(routers, r1)
    routers.settle(r2)
    r2.end()
    stop_services(r2)
    routers.power_off(r2)
    assert_served(routers, client, r1)
