"""Two Debian systems with systemd and a smallest manifest, their clients, and the faults that can be caused there."""

from __future__ import annotations

import contextlib
import json
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Any

import msgspec

from testbed import netns
from testbed.lan.gateway import GROUP, INSIDE, SERVER, Gateway, gateway
from testbed.lan.mistakes import FAR
from testbed.matrix import status
from testbed.matrix.faults import PAIR, PORT_FAULTS, Fault
from testbed.matrix.healthy.installations import MANIFEST
from testbed.matrix.healthy.machine import Machine
from testbed.matrix.site import PORTS, drop, dropped_at
from testbed.matrix.smallest import server
from testbed.matrix.smallest.clients import BusyConnection, Visitor
from testbed.matrix.smallest.rows import Row
from testbed.matrix.systems import Recommended
from vyos_api.agent.control_protocol import StatusAnswer
from vyos_cluster.lab import wiring

_COLD_ADDRESS = "192.168.0.60/24"
_MASQUERADE = 'table ip nat { chain out { type nat hook postrouting priority srcnat; oifname "eth1" masquerade; }; }'
_SERVER_UNIT = "[Service]\nExecStart=python3 -IS /opt/server.py %H\nRuntimeDirectory=server\n"
_SIGNAL = "systemctl kill vyos-cluster --signal"
_DAEMON = "$(pgrep --parent $(systemctl show --value --property MainPID vyos-cluster))"
"""The child of the guardian."""
_START = "systemctl restart vyos-cluster"
_COMMANDS = {
    "killed": (f"{_SIGNAL} STOP; {_SIGNAL} KILL", _START),
    "crashed": (f"kill -KILL {_DAEMON}", _START),
    "frozen": (f"kill -STOP {_DAEMON}", f"kill -CONT {_DAEMON}"),
    "stopped": ("systemctl stop vyos-cluster", _START),
    "no-forward": ("sysctl -qw net.ipv4.ip_forward=0", "sysctl -qw net.ipv4.ip_forward=1"),
}
"""The scripts that cause and end a fault of a router."""
_DROPPED = {
    "no-heartbeats": {"prerouting": "udp dport 694"},
    "no-ip": {"prerouting": "", "postrouting": ""},
    "no-ip-in": {"prerouting": ""},
    "check-fails": {"prerouting": f"tcp dport {server.PORT}"},
}
"""What the firewall of a router with a fault drops, by the hook of nftables."""
_WITHOUT_POWER = ("off", "shut-down")
_WITHOUT_DAEMON = (*_WITHOUT_POWER, "hung", "killed", "crashed", "frozen", "stopped")
ONLY_SIMULATED = ("edited", "idle", "proxy", "forgotten")
"""The kinds of faults that a real site cannot cause."""


class RealSite:
    """`judge.Site` explains the methods."""

    now_s = staticmethod(time.monotonic)
    wait = staticmethod(time.sleep)

    def __init__(self, routers: Gateway, row: Row, layers: Sequence[Path], cold_place: str) -> None:
        self._routers = routers
        self._row = row
        self._faults: list[Fault] = []
        self._down: set[str] = set()
        self._reporter = Recommended(routers)
        self._machines = {router.name: routers.keep(Machine(router, layers)) for router in routers.routers}
        for machine in self._machines.values():
            self._install(machine)
            self._boot(machine)
        self._target = FAR if row.setup == "nat" else INSIDE
        names = {router.name: router.name for router in routers.routers}
        names |= {routers.own_address(router, 1).partition("/")[0]: router.name for router in routers.routers}
        self.warm = routers.keep(Visitor(routers.client.place, self._target, names, is_cold=False)).attempts
        self.cold = routers.keep(Visitor(cold_place, self._target, names, is_cold=True)).attempts

    def connect(self) -> Callable[[], bool]:
        return self._routers.keep(BusyConnection(self._routers.client.place, self._target)).works

    def holders(self) -> set[str]:
        return set(self._routers.lan.watcher.holders(INSIDE))

    def serving(self) -> set[str]:
        if self._row.setup != "service":
            return set()
        return {name for name in self._without("hung") if self._machines[name].path("run/server").exists()}

    def statuses(self) -> dict[str, bool]:
        running = [self._routers.lan[name] for name in self._without(*_WITHOUT_DAEMON)]
        greens = {}
        for router in running:
            reply = router.ask("status")
            assert reply is not None, f"{router.name} does not reply"
            greens[router.name] = status.is_green(msgspec.convert(reply, StatusAnswer))
        return greens | status.readiness(self._reporter.reports(running)) if running else {}

    def cause(self, fault: Fault) -> None:
        if fault.kind == "shut-down":
            self._machines[fault.part].shut_down()
        self._faults.append(fault)
        self._program_switches()
        if (machine := self._machines.get(fault.part)) is None:
            return
        if fault.kind in _WITHOUT_POWER:
            machine.power_off()
        elif fault.kind == "hung":
            machine.freeze(frozen=True)
        elif fault.kind in _DROPPED:
            chains = (
                f"chain {hook} {{ type filter hook {hook} priority raw; {match} drop; }};"
                for hook, match in _DROPPED[fault.kind].items()
            )
            machine.router.exec("nft", f"table inet {fault.kind} {{ {' '.join(chains)} }}")
        else:
            script, _ = _COMMANDS[fault.kind]
            machine.shell(script)

    def end(self, fault: Fault) -> None:
        self._faults.remove(fault)
        self._program_switches()
        if (machine := self._machines.get(fault.part)) is None:
            return
        if fault.kind in _WITHOUT_POWER:
            self._boot(machine)
        elif fault.kind == "hung":
            machine.freeze(frozen=False)
        elif fault.kind in _DROPPED:
            machine.router.exec("nft", f"table inet {fault.kind}; delete table inet {fault.kind}")
        else:
            _, script = _COMMANDS[fault.kind]
            machine.shell(script)

    def _without(self, *kinds: str) -> list[str]:
        """Return the routers that have none of these faults."""
        return [name for name in PAIR if not any(Fault(name, kind) in self._faults for kind in kinds)]

    def _install(self, machine: Machine) -> None:
        is_service = self._row.setup == "service"
        services = [f"{INSIDE}/24/eth0", "server"] if is_service else [f"{INSIDE}/24/eth0"]
        group: dict[str, Any] = {"name": GROUP, "primary": "r1", "secondaries": ["r2"], "services": services}
        if self._row.has_check:
            group["checks"] = [{"name": "server", "tcp": {"port": server.PORT}}]
        spec = {"interfaces": ["eth0"], "preSharedSecret": {"value": "only for tests"}, "groups": [group]}
        head = {"apiVersion": "cluster.vyos.io/v1alpha1", "kind": "VyosCluster", "metadata": {"name": "edge"}}
        manifest = json.dumps({**head, "spec": spec})
        (machine.router.directory / "cluster.yaml").write_text(manifest)
        machine.write(MANIFEST, manifest)
        machine.write("opt/server.py", Path(server.__file__).read_text())
        machine.write("etc/nftables.conf", _MASQUERADE if self._row.setup == "nat" else "")
        enabled = "nftables.service vyos-cluster.service" + ("" if is_service else " server.service")
        units = {
            "server.service": _SERVER_UNIT,
            "multi-user.target.d/enabled.conf": f"[Unit]\nWants={enabled}\n",
            "vyos-cluster.service.d/down.conf": "[Service]\nRestart=no\n",  # as in the kubelet's backoff
            "haproxy.service": "",  # an empty file masks a unit
            "ssh.service": "",
        }
        for name, text in units.items():
            machine.write(f"etc/systemd/system/{name}", text)
        machine.router.ip("route", "add", "default", "via", SERVER)

    def _boot(self, machine: Machine) -> None:
        machine.power_on()
        machine.await_daemon()

    def _program_switches(self) -> None:
        matches = []
        down = set()
        for part, kind in self._faults:
            if kind == "carrier":
                down.add(PORTS[part])
            elif kind in PORT_FAULTS:
                matches += dropped_at(PORTS[part], kind)
            elif part == "provider":
                matches += dropped_at("p1-server", "silent")
            elif kind in _WITHOUT_POWER:  # of a router, or of the switch `lan` or `wan`
                down |= {port for name, port in PORTS.items() if part in name.split(".")}
        drop(self._routers.lan.place, matches)
        for port in sorted(down ^ self._down):
            self._routers.lan.bridge("link", "set", port, "down" if port in down else "up")
        self._down = down


@contextlib.contextmanager
def site(directory: Path, row: Row, layers: Sequence[Path]) -> Iterator[RealSite]:
    """Create the network, boot the routers, and start the clients."""
    with gateway(directory) as routers, netns.named(f"{routers.lan.place}-cold") as (cold_place,):
        switch = routers.lan.place
        netns.run(*routers.lan.inside("sysctl", "-qw", "net.ipv6.conf.all.disable_ipv6=1"))  # its ports are no hosts
        routers.traffic.probe_s = 1  # it is not judged
        wiring.connect(cold_place, "eth0", _COLD_ADDRESS, switch=switch, bridge="br0", port="p-cold")
        netns.ip("route", "add", "default", "via", INSIDE, netns=cold_place)
        # Linux floods to the newest port first, and a client believes the first reply. So a previous owner is heard.
        routers.lan.bridge("link", "set", PORTS["r1.lan"], "nomaster")
        routers.lan.bridge("link", "set", PORTS["r1.lan"], "master", "br0")
        routers.server.ip("route", "del", "default")
        if row.setup == "nat":
            routers.server.ip("address", "add", FAR, "dev", "lo")
            routers.run(routers.server, sys.executable, "-IS", server.__file__)
        yield RealSite(routers, row, layers, cold_place)
