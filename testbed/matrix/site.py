"""Real sites: the network of `testbed.lan.gateway` with more hosts on its LAN, and the faults of its switches."""

from __future__ import annotations

import contextlib
import functools
import signal
import socket
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

from testbed import netns
from testbed.lan import disturbances
from testbed.lan.gateway import INSIDE, OUTSIDE, Gateway, gateway, pair, talk
from testbed.lan.routers import Router, port_name
from testbed.matrix.faults import PAIR, PORT_FAULTS, PORTS, SPLITS, Fault, stopped, without_carrier
from testbed.matrix.hosts import Client, Impostor
from testbed.matrix.systems import Recommended
from vyos_agent.daemon.kernel.rtnetlink import packed
from vyos_cluster.lab import wiring

CONNECTIONS = 5
MORE_HOSTS = {"visitor": 51, "idle": 52}
FORGETFUL = ("base_reachable_time_ms=2000", "delay_first_probe_time=0", "ucast_solicit=0", "mcast_resolicit=3")
"""With these sysctls, the visitor asks for the gateway by broadcast every 2 s, as a new client would."""
_MATCHES = {"no-mcast": "ether daddr & 01:00:00:00:00:00 == 01:00:00:00:00:00", "loss": "numgen random mod 2 0"}
_DIRECTIONS = {"no-rx": ("oifname",), "no-tx": ("iifname",)}


class RealSite:
    """A network, and its present faults. A subclass runs the routers, and `judge.Site` explains its methods."""

    now_s = staticmethod(time.monotonic)
    wait = staticmethod(time.sleep)

    def __init__(self, routers: Gateway, system: Recommended) -> None:
        self.routers = routers
        self.system = system
        self.members = system.members
        self._faults: list[Fault] = []
        self._down: set[str] = set()

    def _program_switches(self) -> None:
        drop(self.routers.lan.place, [match for fault in self._faults for match in self._dropped(fault)])
        down = {port for fault in self._faults for port in self._without_carrier(fault)}
        batch = self.routers.hooks.parent / "carriers"  # one process, so that the ports change together
        batch.write_text("".join(f"link set {port} {'down' if port in down else 'up'}\n" for port in down ^ self._down))
        self.routers.lan.bridge("-batch", str(batch))
        self._down = down

    def _dropped(self, fault: Fault) -> list[str]:
        """Return what the switches drop, as matches of nftables."""
        if fault.kind in PORT_FAULTS:
            return dropped_at(port_name(*PORTS[fault.part]), fault.kind)
        if fault.kind in SPLITS:
            side = "{ " + ", ".join(f"p-{host}" for host in ("r2", *SPLITS[fault.kind])) + " }"
            return [f"iifname {side} oifname != {side}", f"iifname != {side} oifname {side}"]
        if fault.kind == "noisy":  # this spares the clients' pings, so that they show only what the routers cause
            chance = f"numgen random mod 100 < {disturbances.LOSS_PERCENT}"
            return [f"ether type arp {chance}", f"udp dport 694 {chance}", f"ip protocol vrrp {chance}"]
        if fault.part == "target":
            return [f"{'ip6' if ':' in self.system.target else 'ip'} daddr {self.system.target}"]
        if fault.part == "provider":
            return dropped_at("p1-server", "silent")
        if fault.router is not None and fault.kind == "off":  # its ports must fail in the same instant
            return [f"iifname {port}" for port in self.routers.ports(self.routers.lan[fault.router])]
        return []

    def _without_carrier(self, fault: Fault) -> list[str]:
        ports = without_carrier(fault, self.members)
        return [port_name(router, link) for router, link in ports if link in self.routers.links]


class DaemonSite(RealSite):
    """Routers that run only the daemons of a system, and two clients that ping."""

    def __init__(self, routers: Gateway, system: Recommended, hosts: dict[str, str]) -> None:
        """`hosts` has the namespace of each host on the LAN."""
        super().__init__(routers, system)
        self.limit_s = system.limit_s
        self.has_status = system.is_ours
        self.clients = [
            routers.keep(Client(hosts["client"], system.destination, new_flows=False)),
            routers.keep(Client(hosts["visitor"], system.destination, new_flows=True)),
        ]
        self._hosts = hosts

    @property
    def running(self) -> list[Router]:
        return [router for router in self.routers.routers if router.name not in stopped(self._faults)]

    def connect(self) -> list[Callable[[], bool]]:
        routers, ports = self.routers, range(7000, 7000 + CONNECTIONS) if self.system.keeps_connections else ()
        pairs = [pair(routers, routers.client, routers.server, (self.system.destination, port)) for port in ports]
        return [functools.partial(works, ends) for ends in pairs]

    def holders(self) -> set[str]:
        return {router.name for router in self.running if router.ip("address", "show", "to", self.system.shared)}

    def reports(self) -> set[str]:
        return self.system.reports(self.running)

    def cause(self, fault: Fault) -> None:
        self._faults.append(fault)
        self._program_switches()
        if fault.part in PAIR:
            self._break(self.routers.lan[fault.part], fault.kind)
        elif fault.kind == "hostile":
            favorite = packed(self.routers.lan["r2"].exec("cat", "/sys/class/net/eth0/address").strip())
            self.routers.keep(Impostor(self._hosts["idle"], INSIDE, favorite))
        if Fault("lan", "forgotten") in self._faults:
            for router in self.routers.routers:
                router.ip("neighbor", "flush", "dev", "eth0")

    def repair(self) -> None:
        faults, self._faults = self._faults, []
        self._program_switches()
        for fault in faults:
            if fault.part not in PAIR:
                continue
            router = self.routers.lan[fault.part]
            if fault.kind == "no-forward":
                _set_forwarding(router, 1)
            elif fault.kind == "frozen":
                router.send_all(signal.SIGCONT)
            else:
                for link in self.routers.links:
                    self.routers.port(router, "forwarding", link)
                self.system.start(router)

    def close(self) -> None:
        for router in self.routers.routers:
            _kill(router)

    def _break(self, router: Router, kind: str) -> None:
        if kind == "no-forward":
            _set_forwarding(router, 0)
        elif kind == "frozen":
            router.send_all(signal.SIGSTOP)
        elif kind == "killed":
            _kill(router)
        else:
            self.routers.power_off(router)
            for address in (INSIDE, OUTSIDE):  # those of keepalived are permanent
                router.ip("address", "flush", "to", address)

    def _without_carrier(self, fault: Fault) -> list[str]:
        hosts = {"lan:off": [f"p-{host}" for host in self._hosts], "wan:off": ["p1-server"]}
        return super()._without_carrier(fault) + hosts.get(str(fault), [])


@contextlib.contextmanager
def network(directory: Path, members: tuple[str, ...] = PAIR, **spec: Any) -> Iterator[Gateway]:
    """Create the network of a site, without daemons."""
    with gateway(directory, members, **spec) as routers:
        netns.run(*routers.lan.inside("sysctl", "-qw", "net.ipv6.conf.all.disable_ipv6=1"))  # its ports are no hosts
        routers.traffic.probe_s = 1  # it is not judged
        yield routers


@contextlib.contextmanager
def site(directory: Path, kind: type[Recommended]) -> Iterator[DaemonSite]:
    """Create the network, and start the routers and the clients."""
    with (
        network(
            directory, kind.members, interfaces=["eth0", "eth2"], keepaliveInterval=500, deadInterval=3_000
        ) as routers,
        netns.named(*(f"{routers.lan.place}-{host}" for host in MORE_HOSTS)) as places,
    ):
        hosts = dict(zip(MORE_HOSTS, places, strict=True))
        for host, place in hosts.items():
            addresses = f"192.168.0.{MORE_HOSTS[host]}/24", f"fd00::{MORE_HOSTS[host]}/64"
            wiring.connect(place, "eth0", *addresses, switch=routers.lan.place, bridge="br0", port=f"p-{host}")
        hosts["client"] = routers.client.place
        for place in hosts.values():
            netns.ip("route", "replace", "default", "via", kind.shared, netns=place)
        settings = (f"net.ipv{version}.neigh.eth0.{setting}" for version in (4, 6) for setting in FORGETFUL)
        netns.ip("netns", "exec", hosts["visitor"], "sysctl", "-qw", *settings)
        system = kind(routers)
        system.prepare()
        with contextlib.closing(DaemonSite(routers, system, hosts)) as built:
            for router in routers.routers:
                system.start(router)
            yield built


def dropped_at(port: str, kind: str) -> list[str]:
    """Return what a switch port with one of PORT_FAULTS drops, as matches of nftables."""
    directions = _DIRECTIONS.get(kind, ("iifname", "oifname"))
    return [f"{direction} {port} {_MATCHES.get(kind, '')}" for direction in directions]


def drop(switch: str, matches: list[str]) -> None:
    """Let the bridges in the namespace `switch` drop the matching frames, instead of those of the previous call."""
    rules = "".join(f"{match} drop\n" for match in matches)
    chain = f"chain forward {{ type filter hook forward priority 0\n{rules} }}"
    table = "table bridge faults"
    netns.ip("netns", "exec", switch, "nft", f"{table}\ndelete {table}\n{table} {{\n{chain}\n}}")


def works(ends: tuple[socket.socket, socket.socket]) -> bool:
    """Return whether a TCP connection carries data in both directions."""
    try:
        talk(ends)
    except (AssertionError, OSError):
        return False
    return True


def _set_forwarding(router: Router, value: int) -> None:
    router.exec("sysctl", "-qw", f"net.ipv4.ip_forward={value}", f"net.ipv6.conf.all.forwarding={value}")


def _kill(router: Router) -> None:
    router.send_all(signal.SIGSTOP)  # so that no process sees another one end
    router.kill_all()
