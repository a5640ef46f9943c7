"""Two Debian systems with systemd and a smallest manifest, their clients, and the faults that can be caused there."""

from __future__ import annotations

import contextlib
import sys
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Any

import msgspec

from testbed import netns
from testbed.lan.gateway import GROUP, INSIDE, SERVER, Gateway
from testbed.lan.mistakes import FAR
from testbed.matrix import status
from testbed.matrix.faults import PAIR, WITHOUT_POWER, Fault
from testbed.matrix.machine import Machine
from testbed.matrix.site import RealSite, network
from testbed.matrix.smallest import server
from testbed.matrix.smallest.clients import BusyConnection, Visitor
from testbed.matrix.smallest.rows import Row
from testbed.matrix.systems import Recommended
from vyos_api.agent.control_protocol import StatusAnswer
from vyos_cluster.lab import wiring

_COLD_ADDRESS = "192.168.0.60/24"
_MASQUERADE = 'table ip nat { chain out { type nat hook postrouting priority srcnat; oifname "eth1" masquerade; }; }'
_SERVER_UNIT = "[Service]\nExecStart=python3 -IS /opt/server.py %H\nRuntimeDirectory=server\n"
_STAY_DOWN = "[Service]\nRestart=no\n"
"""As in the kubelet's backoff."""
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
_WITHOUT_DAEMON = (*WITHOUT_POWER, "hung", "killed", "crashed", "frozen", "stopped")
ONLY_SIMULATED = ("edited", "idle", "proxy", "forgotten")
"""The kinds of faults that a real site cannot cause."""


class SmallestSite(RealSite):
    """`trial.Site` explains the methods."""

    def __init__(self, routers: Gateway, row: Row, layers: Sequence[Path], cold_place: str) -> None:
        super().__init__(routers, Recommended(routers))
        self._row = row
        self._machines = {router.name: routers.keep(Machine(router, layers)) for router in routers.routers}
        for machine in self._machines.values():
            self._install(machine)
            machine.boot()
        self._target = FAR if row.setup == "nat" else INSIDE
        names = {router.name: router.name for router in routers.routers}
        names |= {routers.own_address(router, 1).partition("/")[0]: router.name for router in routers.routers}
        self.warm = routers.keep(Visitor(routers.client.place, self._target, names, is_cold=False)).attempts
        self.cold = routers.keep(Visitor(cold_place, self._target, names, is_cold=True)).attempts
        self.clients = [self.warm, self.cold]

    def connect(self) -> list[Callable[[], bool]]:
        return [self.routers.keep(BusyConnection(self.routers.client.place, self._target)).works]

    def holders(self) -> set[str]:
        return set(self.routers.lan.watcher.holders(INSIDE))

    def serving(self) -> set[str]:
        if self._row.setup != "service":
            return set()
        return {name for name in self._without("hung") if self._machines[name].path("run/server").exists()}

    def statuses(self) -> dict[str, bool]:
        running = [self.routers.lan[name] for name in self._without(*_WITHOUT_DAEMON)]
        greens = {}
        for router in running:
            reply = router.ask("status")
            assert reply is not None, f"{router.name} does not reply"
            greens[router.name] = status.is_green(msgspec.convert(reply, StatusAnswer))
        return greens | status.readiness(self.system.reports(running)) if running else {}

    def reports(self) -> set[str]:
        return {name for name, is_green in self.statuses().items() if not is_green}

    def cause(self, fault: Fault) -> None:
        if fault.kind == "shut-down":
            self._machines[fault.part].shut_down()
        self._faults.append(fault)
        self._program_switches()
        if (machine := self._machines.get(fault.part)) is None:
            return
        if fault.kind in WITHOUT_POWER:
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
        if fault.kind in WITHOUT_POWER:
            machine.boot()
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
        machine.write_manifest(
            {"interfaces": ["eth0"], "preSharedSecret": {"value": "only for tests"}, "groups": [group]}
        )
        machine.write("opt/server.py", Path(server.__file__).read_text())
        machine.write("etc/systemd/system/server.service", _SERVER_UNIT)
        machine.write("etc/systemd/system/vyos-cluster.service.d/down.conf", _STAY_DOWN)
        units = [] if is_service else ["server.service"]
        machine.enable(_MASQUERADE if self._row.setup == "nat" else "", *units)
        machine.router.ip("route", "add", "default", "via", SERVER)


@contextlib.contextmanager
def site(directory: Path, row: Row, layers: Sequence[Path]) -> Iterator[SmallestSite]:
    """Create the network, boot the routers, and start the clients."""
    with network(directory) as routers, netns.named(f"{routers.lan.place}-cold") as (cold_place,):
        switch = routers.lan.place
        wiring.connect(cold_place, "eth0", _COLD_ADDRESS, switch=switch, bridge="br0", port="p-cold")
        netns.ip("route", "add", "default", "via", INSIDE, netns=cold_place)
        # Linux floods to the newest port first, and a client believes the first reply. So a previous owner is heard.
        routers.lan.bridge("link", "set", "p-r1", "nomaster")
        routers.lan.bridge("link", "set", "p-r1", "master", "br0")
        routers.server.ip("route", "del", "default")
        if row.setup == "nat":
            routers.server.ip("address", "add", FAR, "dev", "lo")
            routers.run(routers.server, sys.executable, "-IS", server.__file__)
        yield SmallestSite(routers, row, layers, cold_place)
