"""What users have installed: the spec, the firewall, the hooks and the services of two machines."""

from __future__ import annotations

import socket
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import yaml

from testbed.lan.gateway import CLIENT, GROUP, INSIDE, SERVER, Gateway, pair
from testbed.lan.mistakes import FAR, RULES
from testbed.matrix.faults import UPLINK
from testbed.matrix.healthy.backend import Backend
from testbed.matrix.healthy.switches import Switches
from testbed.matrix.machine import Machine
from testbed.matrix.systems import Recommended
from testbed.paths import REPO

IDLE_PORT = 7000
BUSY_PORT = 7001
WEB_PORT = 8080
DATABASE_PORT = 8081
_HOOKS = "etc/vyos-cluster/hooks"
_HOOK_RUNS = "var/log/hook-runs"
_HOOK = f'#!/bin/sh\n[ "$VYOS_CLUSTER_GROUP" = {GROUP} ] || exit 0\necho "$VYOS_CLUSTER_EVENT" >> /{_HOOK_RUNS}\n'
_SHORT_INTERVALS = {"keepaliveInterval": 500, "deadInterval": 3_000}
_SERVER_FIREWALL = f"""flush ruleset
table inet filter {{
  chain input {{
    type filter hook input priority filter; policy drop
    iif lo accept
    ct state established,related accept
    udp dport 694 accept
    meta l4proto igmp accept
    tcp dport {{ 22, {IDLE_PORT}, {BUSY_PORT} }} accept
  }}
}}
"""


class Installation:
    """Two machines, of which r1 is the owner. Hooks record each `acquire` and `release`."""

    name: str
    """For the middle of a sentence."""
    title: str
    shared: str
    """The shared address on the LAN."""
    service: str | None = None
    """The unit that serves the clients."""
    interfaces: tuple[str, ...] = ("eth0",)
    firewall = _SERVER_FIREWALL

    def __init__(self, routers: Gateway, switches: Switches, layers: Sequence[Path]) -> None:
        self.routers = routers
        self.switches = switches
        self.machines = [routers.keep(Machine(router, layers)) for router in routers.routers]
        self.owner, self.standby = self.machines
        self.spec = routers.spec
        self.spec |= _SHORT_INTERVALS
        self.group: dict[str, Any] = self.spec["groups"][0]

    @property
    def dead_s(self) -> float:
        return float(self.spec["deadInterval"] / 1000)

    def start(self) -> None:
        """Install and boot both machines."""
        self._write_on_both(f"{_HOOKS}/acquire", _HOOK)
        self._write_on_both(f"{_HOOKS}/release", _HOOK)
        self._prepare()
        for machine in self.machines:
            machine.enable(self.firewall, server=self.service)
            machine.write_manifest(self.spec)
            machine.boot()

    def connect(self, port: int) -> tuple[socket.socket, socket.socket]:
        """Return both ends of a new TCP connection of the client that depends on the owner."""
        return pair(self.routers, self.routers.client, self.owner.router, (self.shared, port))

    def hook_runs(self) -> list[str]:
        """Return the names of the hooks that the owner has run, oldest first."""
        path = self.owner.path(_HOOK_RUNS)
        return path.read_text().split() if path.exists() else []

    def service_pid(self) -> int | None:
        """Return the main process of the owner's service: 0 if it is stopped, and None if there is no service."""
        return int(self.owner.shell(f"systemctl show --value -p MainPID {self.service}")) if self.service else None

    def reports(self) -> set[str]:
        """Return what is not green."""
        try:
            return Recommended(self.routers).reports(self.routers.routers)
        except (AssertionError, ValueError) as error:  # a daemon does not reply, or has no cluster yet
            return {str(error)}

    def _prepare(self) -> None:
        """Complete the spec, the network and the files. A server has one interface, and does not forward."""
        for router in self.routers.routers:
            router.ip("link", "set", "eth1", "down")
            router.exec("sysctl", "-qw", "net.ipv4.ip_forward=0", "net.ipv6.conf.all.forwarding=0")

    def _write_on_both(self, name: str, text: str) -> None:
        for machine in self.machines:
            machine.write(name, text)


class Manual(Installation):
    name = "the example of VyOS's manual"
    title = "`examples/vyos-manual.yaml` with its own intervals, 5s/20s. ssh is a host service."
    shared = "192.168.0.123"
    service = "ssh"

    def _prepare(self) -> None:
        super()._prepare()
        _, cluster = yaml.safe_load_all((REPO / "examples/vyos-manual.yaml").read_text())
        example = cluster["spec"]
        self.spec |= {field: value for field, value in example.items() if field not in ("groups", "preSharedSecret")}
        self.group |= example["groups"][0] | {"primary": "r1", "secondaries": ["r2"]}


class FastManual(Manual):
    name = "the example of VyOS's manual at 500ms/3s"
    title = "The same at 500ms/3s, like all that follow."

    def _prepare(self) -> None:
        super()._prepare()
        self.spec |= _SHORT_INTERVALS


class FloatingIp(Installation):
    """haproxy passes the connections to a server, which shares the client's namespace."""

    name = "a floating IP for haproxy"
    title = (
        "One floating IP for haproxy, which `acquire` restarts. "
        "A second check asks a common database by HTTP, with the default intervals."
    )
    shared = "192.168.0.80"
    service = "haproxy"
    database: Backend

    def connect(self, port: int) -> tuple[socket.socket, socket.socket]:
        return pair(self.routers, self.routers.client, self.routers.client, (self.shared, port), at=(CLIENT, port))

    def _prepare(self) -> None:
        super()._prepare()
        self.routers.keep(Backend(self.routers.client.place, WEB_PORT))
        self.database = self.routers.keep(Backend(self.routers.client.place, DATABASE_PORT))
        self.group["services"] = [f"{self.shared}/24/eth0"]
        self.group["checks"] = [
            {"name": "haproxy", "http": {"port": 8404, "path": "/healthz"}, "interval": "1s"},
            {"name": "database", "http": {"address": CLIENT, "port": DATABASE_PORT, "path": "/"}},
        ]
        self._write_on_both(f"{_HOOKS}/acquire", f"{_HOOK}systemctl restart haproxy\n")
        self._write_on_both(
            "etc/haproxy/haproxy.cfg",
            f"""global
                maxconn 100
            defaults
                timeout connect 5s
                timeout client 1h
                timeout server 1h
            listen servers
                bind {self.shared}:{IDLE_PORT},{self.shared}:{BUSY_PORT} transparent
                server one {CLIENT} check port {WEB_PORT} inter 1s
            frontend health
                mode http
                bind 127.0.0.1:8404
                monitor-uri /healthz
                monitor fail if {{ nbsrv(servers) eq 0 }}\n""",
        )


class NatGateway(Installation):
    name = "a NAT gateway"
    title = "A NAT gateway, with a direct cable, a `forwarding` check and `connectionSync`."
    shared = INSIDE
    interfaces = ("eth0", "eth2")
    firewall = RULES

    def connect(self, port: int) -> tuple[socket.socket, socket.socket]:
        return pair(self.routers, self.routers.client, self.routers.server, (FAR, port))

    def _prepare(self) -> None:
        Recommended(self.routers).prepare()
        self.group["checks"] = [check for check in self.group["checks"] if "forwarding" in check]


class OwnRoutes(NatGateway):
    name = "a gateway without shared routes"
    title = "A gateway whose routers have default routes of their own. Its only check is a script."
    failure = "run/check-fails"
    """The script fails while this file exists."""

    def _prepare(self) -> None:
        super()._prepare()
        del self.group["routes"]
        del self.group["connectionSync"]
        self.group["checks"] = [{"name": "script", "exec": {"command": "check"}}]
        self._write_on_both(f"{_HOOKS}/check", f"#!/bin/sh\n[ ! -e /{self.failure} ]\n")
        for router in self.routers.routers:
            router.ip("address", "add", self.routers.own_address(router, UPLINK), "dev", "eth1")
            router.ip("route", "del", "default")
            router.ip("route", "add", "default", "via", SERVER)


INSTALLATIONS: dict[str, type[Installation]] = {
    "manual": Manual,
    "fast-manual": FastManual,
    "floating": FloatingIp,
    "gateway": NatGateway,
    "own-routes": OwnRoutes,
}
