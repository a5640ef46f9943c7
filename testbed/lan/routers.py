"""Simulate routers on a LAN, with methods that cause faults.

The LAN is a bridge in one namespace. Each router has its own namespace and daemon process. A watcher reads the
addresses from each router's kernel, so that a test can detect two holders of an address, or none.
"""

from __future__ import annotations

import collections
import contextlib
import dataclasses
import json
import os
import secrets
import shutil
import signal
import subprocess
import sys
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

import msgspec

from testbed import netns
from testbed.lan.delay_line import Delay, DelayLine
from testbed.lan.waiting import wait
from testbed.lan.watcher import Watcher
from testbed.shell import children, not_installed
from vyos_agent import control_client
from vyos_api.status.problems import Problem
from vyos_cluster.lab import wiring

START_S = 60.0
"""Seconds for a Python process to start on a busy machine, and for the first exchange of frames."""
LATE_MS = 2000
"""By how much a busy machine may delay a daemon."""


@dataclasses.dataclass(slots=True)
class Router:
    """A router: a namespace, a directory, and optionally a daemon."""

    name: str
    place: str
    directory: Path
    process: subprocess.Popen[bytes] | None = None
    under: tuple[str, ...] = ()
    """A command prefix that runs the daemon, such as setpriv."""
    environment: dict[str, str] = dataclasses.field(default_factory=dict)

    @property
    def socket(self) -> Path:
        return self.directory / "control.sock"

    @property
    def log(self) -> str:
        """Return the daemon's log so far, or an empty string if it never ran."""
        path = self.directory / "log"
        return path.read_text() if path.exists() else ""

    def logged(self, value: str) -> None:
        """Wait until the daemon has logged a reason, an address or a path. Do not pass sentences: they may change."""
        wait(lambda: value in self.log, f"{self.name} to log {value!r}")

    def start(self, *args: str) -> None:
        """Start the daemon, and return when it answers on its control socket."""
        command = [sys.executable, "-m", "vyos_agent.heartbeat", "--node", self.name]
        command += ["--control", str(self.socket), "--state", str(self.directory / "state"), *args]
        command = ["ip", "netns", "exec", self.place, *self.under, *command]
        with (self.directory / "log").open("ab") as log:
            environment = {**os.environ, **self.environment}
            self.process = subprocess.Popen(command, stdout=log, stderr=log, env=environment)
        wait(lambda: self.socket.exists() and self.ask("report"), f"{self.name} to answer", START_S)

    def ip(self, *args: str) -> str:
        return netns.ip(*args, netns=self.place)

    def exec(self, *command: str) -> str:
        if shutil.which(command[0]) is None:
            raise not_installed(command[0])
        return netns.run("ip", "netns", "exec", self.place, *command)

    def macvlans(self) -> dict[str, bool]:
        """Return whether each macvlan is up, by name."""
        links = json.loads(self.ip("-json", "link", "show", "type", "macvlan"))
        return {link["ifname"]: "UP" in link["flags"] for link in links if link}

    def ask(self, op: str, **fields: Any) -> dict[str, Any] | None:
        try:
            return control_client.request(self.socket, op, fields)
        except control_client.ControlError:
            return None

    def configure(self, *clusters: Mapping[str, Any]) -> None:
        reply = self.ask("configure", clusters=clusters)
        assert reply is not None
        assert reply["ok"], reply
        assert reply["refused"] == [], reply["refused"][0]

    def cluster(self, name: str = "edge") -> dict[str, Any]:
        """Return the cluster's item in the daemon's report."""
        reply = self.ask("report")
        clusters = [c for c in reply["report"]["clusters"] if c["cluster"] == name] if reply else []
        return clusters[0] if clusters else {"groups": [], "deviations": [], "drops": {}, "peers": {"ready": 0}}

    def state(self, group: str = "cluster") -> str:
        return next((g["state"] for g in self.cluster()["groups"] if g["name"] == group), "")

    def owner(self, group: str = "cluster") -> str | None:
        return next((g["owner"] for g in self.cluster()["groups"] if g["name"] == group), None)

    def arming(self) -> str:
        """Return "Armed", or why the fast takeover is not; "" without `fastTakeover`."""
        return str((self.cluster().get("fastTakeover") or {}).get("state", ""))

    def false_takeovers(self) -> int:
        return int(self.cluster()["fastTakeover"]["falseTakeovers"])

    def problems(self) -> list[tuple[str, str, str]]:
        """Return the kind, the name and the state of each problem."""
        return [(problem.kind, problem.name, problem.state) for problem in self.reported()]

    def reported(self, kind: str | None = None, state: str | None = None) -> list[Problem]:
        """Return the problems, optionally only those of one kind and state."""
        problems = msgspec.convert(self.cluster()["deviations"], list[Problem])
        return [problem for problem in problems if kind in (None, problem.kind) and state in (None, problem.state)]

    def has_fence(self) -> bool:
        return "vyos-cluster" in self.exec("nft", "list", "tables", "netdev")

    def await_old_endpoints_closed(self) -> None:
        """Wait until the state directory lists only one set of heartbeat endpoints, which ends a live edit."""
        (path,) = (self.directory / "state").glob("*.endpoints")
        wait(lambda: len(json.loads(path.read_text().partition("\n")[2])["endpoints"]) == 1, "one set of endpoints")

    def moves(self) -> list[dict[str, Any]]:
        """Return the moves of the first cluster as the daemon recorded them, newest first."""
        reply = self.ask("history")
        assert reply is not None
        recorded: list[dict[str, Any]] = reply["clusters"][0]["moves"]
        return recorded

    def frames(self) -> int:
        """Return how many heartbeats the daemon has received from its peers."""
        reply = self.ask("metrics")
        assert reply is not None
        return sum(sum(peer["counts"]) for c in reply["metrics"]["clusters"] for peer in c["gaps"]["peers"].values())

    def takeover_ms(self) -> int:
        """Return the time from the previous owner's last frame until this router's kernel had the addresses."""
        steps = wait(
            lambda: steps_ms if "addresses" in (steps_ms := self.moves()[0]["stepsMs"]) else None, "the addresses"
        )
        assert steps is not None
        return int(steps["addresses"] - steps["lastBeat"])

    @property
    def daemon(self) -> int:
        """The daemon's process. `process` is its guardian."""
        assert self.process is not None
        return children(self.process.pid)[0]

    @property
    def sync_process(self) -> int:
        """The daemon's child that copies the connections."""
        (child,) = children(self.daemon)
        return child

    def pids(self) -> list[int]:
        """Return all processes in the router's namespace."""
        return [int(pid) for pid in netns.ip("netns", "pids", self.place).split()]

    def send_all(self, number: signal.Signals) -> None:
        """Signal all processes of the router, as a container runtime does."""
        wiring.send_signal(self.pids(), number)

    def kill_all(self) -> None:
        """Kill all processes of the router, and wait for the guardian's end."""
        self.send_all(signal.SIGKILL)
        if self.process is not None:
            self.process.wait()
            self.process = None

    def send(self, number: signal.Signals) -> None:
        """Send a signal to the guardian, which passes it on. SIGKILL, SIGSTOP and SIGCONT also go to the daemon."""
        assert self.process is not None
        daemon = self.daemon
        if number == signal.SIGKILL:
            self.send(signal.SIGSTOP)  # so that neither process sees the other end
        self.process.send_signal(number)
        if number in (signal.SIGKILL, signal.SIGSTOP, signal.SIGCONT):
            os.kill(daemon, number)

    def end(self, number: signal.Signals = signal.SIGTERM) -> int:
        """Send the daemon a signal, wait until it ends, and return its exit code."""
        assert self.process is not None
        self.send(number)
        code = self.process.wait(START_S)
        self.process = None
        return code

    def kill_daemon(self) -> None:
        """Kill the daemon but not its guardian, and wait until both have ended."""
        assert self.process is not None
        os.kill(self.daemon, signal.SIGKILL)
        self.process.wait(START_S)
        self.process = None

    def memory_kib(self) -> dict[str, int]:
        """Return the memory of the daemon and its guardian together."""
        assert self.process is not None
        total: collections.Counter[str] = collections.Counter()
        for pid in (self.process.pid, self.daemon):
            lines = Path(f"/proc/{pid}/smaps_rollup").read_text().splitlines()[1:]
            total.update({line.split(":")[0]: int(line.split()[1]) for line in lines})
        return dict(total)


class Lan:
    """A bridge, the routers on it, and the watcher."""

    def __init__(self, routers: Mapping[str, Router], place: str, watcher: Watcher) -> None:
        self.routers = routers
        self.watcher = watcher
        self.place = place
        self._far_bridges: dict[str, str] = {}
        """The bridge of each port that is behind a delay line, by the port's name."""
        self._delay_lines: list[DelayLine] = []

    def __getitem__(self, name: str) -> Router:
        return self.routers[name]

    def cable(self, name: str, *, plugged: bool, link: int = 0) -> None:
        netns.ip("link", "set", port_name(name, link), "up" if plugged else "down", netns=self.place)

    def delay(self, name: str, delay: Delay, link: int = 0) -> None:
        """Delay all frames from and to a host on one link. Call it at most once for each host and link.

        The host's port moves to a bridge of its own, and a delay line connects that to the bridge of the other hosts.
        So the port can still be blocked, or lose its carrier.
        """
        far_bridge = f"far{len(self._delay_lines)}"
        wiring.add_bridge(self.place, far_bridge)
        self._delay_lines.append(DelayLine(self.place, f"br{link}", far_bridge, delay))
        self._far_bridges[port_name(name, link)] = far_bridge
        self.bridge("link", "set", port_name(name, link), "master", far_bridge)

    def bridge_of(self, name: str, link: int) -> str:
        """Return the bridge to which a host's port belongs while it forwards."""
        return self._far_bridges.get(port_name(name, link), f"br{link}")

    def close(self) -> None:
        """Remove the delay lines."""
        for line in self._delay_lines:
            line.close()

    def bridge(self, *args: str) -> str:
        """Run `ip` in the bridge's namespace."""
        return netns.ip(*args, netns=self.place)

    def inside(self, *command: str) -> list[str]:
        """Return a command line that runs the command in the bridge's namespace."""
        return ["ip", "netns", "exec", self.place, *command]

    def bridge_port(self, name: str, *args: str) -> None:
        """Configure the bridge port of a router."""
        netns.run("ip", "netns", "exec", self.place, "bridge", "link", "set", "dev", f"p-{name}", *args)

    def isolate(self, name: str, *, cut: bool) -> None:
        """Block or restore a router's traffic by the state of its bridge port (0 or 3). Its carrier stays up."""
        self.bridge_port(name, "state", "03"[not cut])

    def held_by(self, *names: str, address: str = "192.168.0.123", timeout_s: float = START_S) -> None:
        """Wait until exactly these routers hold the address."""
        try:
            wait(lambda: self.watcher.holders(address) == set(names), f"{names} to hold {address}", timeout_s)
        except AssertionError as error:
            logs = "\n".join(f"--- {r.name}\n{r.log}" for r in self.routers.values())
            raise AssertionError(f"{error}\n{self.watcher.spans}\n{logs}") from None

    def all_hear_all(self) -> None:
        """Wait until every running member reports that it hears all others."""
        running = [r for r in self.routers.values() if r.process is not None]
        wait(
            lambda: all(r.cluster()["peers"]["ready"] == len(running) - 1 for r in running), "all to hear all", START_S
        )


@contextlib.contextmanager
def lan(directory: Path, *names: str, links: int = 1) -> Iterator[Lan]:
    """Create a LAN with these routers. Their processes and namespaces are removed afterwards.

    `links`: the number of bridges that each router is connected to: eth0 to br0, eth1 to br1, and so on.
    """
    tag = secrets.token_hex(3)
    places = {name: f"daemon-{tag}-{name}" for name in names}
    with netns.named(f"daemon-{tag}-lan", *places.values()) as (bridge, *_):
        for link in range(links):
            wiring.add_bridge(bridge, f"br{link}")
        routers = {}
        for number, (name, place) in enumerate(places.items(), 1):
            for link in range(links):
                addresses = f"192.168.{link}.1{number}/24", f"fd0{link}::1{number}/64"
                wiring.connect(
                    place, f"eth{link}", *addresses, switch=bridge, bridge=f"br{link}", port=port_name(name, link)
                )
            (directory / name).mkdir()
            routers[name] = Router(name, place, directory / name)
        watcher = Watcher(places)
        watcher.start()
        try:
            with contextlib.closing(Lan(routers, bridge, watcher)) as network:
                yield network
        finally:
            watcher.stop()
            for router in routers.values():
                if router.process is not None:
                    with contextlib.suppress(OSError, IndexError):
                        router.send(signal.SIGKILL)
                    router.process.wait()


def port_name(name: str, link: int) -> str:
    """Return the name of the bridge's end of a veth pair."""
    return f"p{link or ''}-{name}"
