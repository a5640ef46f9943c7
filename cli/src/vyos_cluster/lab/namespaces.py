"""Creation, control and removal of a lab on this machine: network namespaces, bridges and daemons.

The name of every namespace begins with the lab's name. Only processes in these namespaces are killed, so nothing else
on the machine is affected. The names are also enough to find what a killed lab left behind.

`lab up` holds a lock file while the lab runs. Commands such as `lab kill` are other processes. They learn the routers
and LANs from the file lab.json, which `build` writes.
"""

from __future__ import annotations

import contextlib
import dataclasses
import fcntl
import json
import os
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from vyos_agent import control_client
from vyos_cluster.lab import wiring
from vyos_cluster.lab.layout import Lan, Layout, Side
from vyos_cluster.output.diagnostics import CommandError

RUN = Path("/run/vyos-cluster-lab")
DEFAULT_NAME = "lab"
START_S = 60.0
"""Timeout for the start of a daemon that is still running. It equals the daemon's timeout for reading a manifest."""
END_S = 3.0
"""Time for a daemon to leave its clusters before it is killed."""
POLL_S = 0.05
FIREWALL = """table inet lab {{
  chain forward {{
    type filter hook forward priority filter; policy drop
    ct state established,related accept
    ip saddr {inside.host.ip} tcp flags & (syn | ack) == syn accept
  }}
  chain postrouting {{
    type nat hook postrouting priority srcnat
    ip saddr {inside.host.ip} snat ip to {outside.shared} fully-random
  }}
}}"""
"""The firewall rules of the routers. SNAT uses random ports, so that no connection survives by chance."""


@dataclasses.dataclass(frozen=True, slots=True)
class Lab:
    """A lab with this name, which may or may not be running."""

    name: str

    @property
    def directory(self) -> Path:
        """The directory of the sockets, logs and the manifest."""
        return RUN / self.name

    @property
    def lan(self) -> str:
        """The name of the namespace with the bridges and the client."""
        return f"vyoslab-{self.name}.lan"

    @property
    def hosts(self) -> tuple[str, str]:
        """The names of the namespaces on the two sides of a gateway."""
        return f"vyoslab-{self.name}.inside", f"vyoslab-{self.name}.outside"

    def namespace(self, router: str) -> str:
        """Return the name of a router's namespace."""
        return f"vyoslab-{self.name}.r.{router}"

    def namespaces(self) -> list[str]:
        """Return the lab's existing namespaces."""
        prefix = f"vyoslab-{self.name}."
        return [name for name in wiring.namespaces() if name.startswith(prefix)]

    # -- building

    @contextlib.contextmanager
    def owned(self) -> Iterator[None]:
        """Hold the lab's lock while it runs. Raises CommandError if another process holds it."""
        self.directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        with (RUN / f"{self.name}.lock").open("a+") as file:
            try:
                fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                text = f"a lab named {self.name} is up; end it with `vyos-cluster lab down`, or give another --name"
                raise CommandError(text) from None
            file.truncate(0)
            file.write(str(os.getpid()))
            file.flush()
            yield

    def build(self, layout: Layout) -> None:
        """Create namespaces, links and addresses, and start the daemons. Raises CommandError."""
        (self.directory / "cluster.yaml").touch(0o600)
        (self.directory / "cluster.yaml").write_text(layout.manifest)
        wires = {
            "lans": [lan.interface for lan in layout.lans],
            "routers": layout.routers,
            "peers": {name: list(layout.peers(name)) if layout.unicast else [] for name in layout.routers},
        }
        (self.directory / "lab.json").write_text(json.dumps(wires))

        for namespace in (self.lan, *map(self.namespace, layout.routers)):
            wiring.add_namespace(namespace)
        for number, lan in enumerate(layout.lans):
            self._wire(number, lan)
        for address, interface in layout.routes:
            number = next(i for i, lan in enumerate(layout.lans) if lan.interface == interface)
            wiring.ip(self.lan, "route", "add", address, "dev", f"br{number}")
        if layout.gateway is not None:
            self._wire_gateway(layout, *layout.gateway)

        daemons = {router: self._launch(router) for router in layout.routers}
        for router, daemon in daemons.items():
            self._await(router, daemon)

    def _wire(self, number: int, lan: Lan) -> None:
        bridge = f"br{number}"
        wiring.add_bridge(self.lan, bridge, *map(str, lan.client))
        for index, (router, addresses) in enumerate(lan.routers.items()):
            namespace = self.namespace(router)
            port = self.port(number, index)
            wiring.connect(namespace, lan.interface, *map(str, addresses), switch=self.lan, bridge=bridge, port=port)

    def _wire_gateway(self, layout: Layout, inside: Side, outside: Side) -> None:
        if shutil.which("nft") is None:
            raise CommandError("a gateway needs nft, which is not installed (Debian: apt-get install nftables)")
        for namespace, side, port in zip(self.hosts, (inside, outside), ("inside", "outside"), strict=True):
            number = [lan.interface for lan in layout.lans].index(side.interface)
            wiring.add_namespace(namespace)
            wiring.connect(namespace, "eth0", str(side.host), switch=self.lan, bridge=f"br{number}", port=port)
        inside_host, _ = self.hosts
        wiring.ip(inside_host, "route", "add", "default", "via", inside.shared)
        for namespace in map(self.namespace, layout.routers):
            wiring.set_sysctl(namespace, "ipv4/ip_forward", 1)
            wiring.execute(namespace, "nft", FIREWALL.format(inside=inside, outside=outside))

    @staticmethod
    def port(lan: int, router: int) -> str:
        """Return the name of the bridge port to which a router is connected."""
        return f"p{lan}-{router}"

    # -- control

    def start(self, router: str) -> None:
        """Start the router's daemon. Raises CommandError if it is already running or does not come up."""
        self._await(router, self._launch(router))

    def _launch(self, router: str) -> subprocess.Popen[bytes]:
        number = self._router(router)
        if self.pids(router):
            raise CommandError(f"the daemon of {router} is already running")
        directory = self.directory / f"r{number}"
        directory.mkdir(exist_ok=True)
        command = [sys.executable, "-P", "-m", "vyos_agent.heartbeat", "--node", router]
        command += ["--config", str(self.directory / "cluster.yaml")]
        command += ["--control", str(directory / "control.sock"), "--state", str(directory / "state")]
        for peer in self._wires()["peers"][router]:
            command += ["--peer", peer]
        with (directory / "log").open("ab") as log:
            return subprocess.Popen(
                ["ip", "netns", "exec", self.namespace(router), *command],
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,  # Ctrl-C must not reach the daemons: the lab stops them
            )

    def _await(self, router: str, daemon: subprocess.Popen[bytes]) -> None:
        end = time.monotonic() + START_S
        while self.report(router) is None:
            ended = daemon.poll() is not None
            if ended or time.monotonic() > end:
                log = (self.directory / f"r{self._router(router)}" / "log").read_text(errors="replace")
                problem = "has exited" if ended else "does not respond"
                raise CommandError(f"the daemon of {router} {problem}; the end of its log:\n{log[-2000:]}")
            time.sleep(POLL_S)

    def kill(self, router: str, *, guardian: bool) -> None:
        """Kill the router's daemon (SIGKILL), and return when it has ended. `guardian` kills the guardian, too."""
        self._router(router)  # rejects an unknown name
        pids = self.pids(router)
        if not pids:
            raise CommandError(
                f"the daemon of {router} is not running; start it with `vyos-cluster lab start {router}`"
            )
        victims = pids if guardian else [pid for pid in pids if _proc_words(pid, "comm") != ["guardian"]]
        wiring.kill_together(victims)
        end = time.monotonic() + END_S
        while self.pids(router) and time.monotonic() < end:
            time.sleep(POLL_S)

    def cable(self, router: str, interface: str, *, plugged: bool) -> None:
        """Disconnect an interface of a router, or connect it again."""
        number = self._router(router)
        lans = self._wires()["lans"]
        if interface not in lans:
            raise CommandError(f"{router} has no interface {interface}; there are: {', '.join(lans)}")
        wiring.ip(self.lan, "link", "set", self.port(lans.index(interface), number), "up" if plugged else "down")

    def report(self, router: str) -> dict[str, Any] | None:
        """Return the report of the router's daemon, or None if it does not respond."""
        path = self.directory / f"r{self._router(router)}" / "control.sock"
        try:
            reply = control_client.request(path, "report")
        except control_client.ControlError:
            return None
        report = reply.get("report")
        return report if isinstance(report, dict) else None

    def pids(self, router: str) -> list[int]:
        """Return the IDs of a router's daemon, guardian and sync process. A user may run other programs there."""
        modules = {"vyos_agent.heartbeat", "vyos_agent.conntrack"}
        return [pid for pid in wiring.pids(self.namespace(router)) if modules & {*_proc_words(pid, "cmdline")}]

    def _wires(self) -> dict[str, Any]:
        """Return the content of lab.json. Raises CommandError if the lab is not up."""
        try:
            wires: dict[str, Any] = json.loads((self.directory / "lab.json").read_text())
        except (OSError, ValueError):
            raise CommandError(f"no lab named {self.name} is up; begin with `vyos-cluster lab up FILE`") from None
        return wires

    def _router(self, name: str) -> int:
        """Return a router's number, after which its directory and its ports are named. Raises CommandError."""
        routers = self._wires()["routers"]
        if name not in routers:
            raise CommandError(f"the lab has no router {name}; there are: {', '.join(routers)}")
        return int(routers.index(name))

    # -- removal

    def sweep(self) -> bool:
        """Remove the lab's processes, namespaces and files. Return whether any of them existed."""
        namespaces = self.namespaces()
        for number in (signal.SIGTERM, signal.SIGKILL):
            end = time.monotonic() + END_S
            for namespace in namespaces:
                wiring.send_signal(wiring.pids(namespace), number)
            while any(map(wiring.pids, namespaces)) and time.monotonic() < end:
                time.sleep(POLL_S)
        for namespace in namespaces:
            wiring.delete_namespace(namespace)
        had_directory = self.directory.exists()
        shutil.rmtree(self.directory, ignore_errors=True)
        return bool(namespaces) or had_directory

    def end_owner(self) -> bool:
        """Stop the `lab up` process that holds the lock, and wait for its end. Return whether there was one."""
        try:
            file = (RUN / f"{self.name}.lock").open("r+")
        except FileNotFoundError:
            return False
        with file:
            asked = False
            end = time.monotonic() + 4 * END_S  # its `sweep` alone may wait for 2 * END_S
            while True:
                try:
                    fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
                    return asked
                except BlockingIOError:
                    file.seek(0)
                    if not asked and (pid := file.read()):  # the PID is written just after the lock is taken
                        os.kill(int(pid), signal.SIGTERM)
                        asked = True
                if time.monotonic() > end:
                    raise CommandError(f"`lab up` of {self.name} does not exit; its process ID is in {file.name}")
                time.sleep(POLL_S)


def _proc_words(pid: int, file: str) -> list[str]:
    """Return the words of a file in /proc/PID, such as the arguments in cmdline; none if the process has ended."""
    try:
        return Path(f"/proc/{pid}/{file}").read_text(errors="replace").strip().split("\0")
    except OSError:
        return []
