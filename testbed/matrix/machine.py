"""A Debian with systemd in the network namespace of a router. It boots like a node of the testbed."""

from __future__ import annotations

import json
import secrets
import subprocess
from collections.abc import Mapping, Sequence
from pathlib import Path

from testbed.lan.routers import START_S, Router
from testbed.lan.waiting import wait
from testbed.machines import cgroups, power
from testbed.matrix import image
from testbed.paths import HERE
from testbed.shell import children, run

MANIFEST = "etc/vyos-cluster/cluster.yaml"
_PATH = "/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
_NODE_SETTINGS = ("etc/systemd/journald.conf.d/testbed.conf", "etc/systemd/system.conf.d/testbed.conf")
"""The second shortens the stop timeout. In a container with cgroup v1, systemd waits that long for a killed unit."""


class Machine:
    """The disk and the processes of a router. Its interfaces and their own addresses outlast a reboot."""

    def __init__(self, router: Router, layers: Sequence[Path]) -> None:
        self.router = router
        self._layers = layers
        self._disk = router.directory / "disk"
        self._cgroup = router.place
        self._process: subprocess.Popen[bytes] | None = None
        self._systemd_pid = 0
        for folder in ("upper", "work", "root", "seed", "empty"):
            (self._disk / folder).mkdir(parents=True)
        self.write("etc/hostname", f"{router.name}\n")
        self.write("etc/machine-id", f"{secrets.token_hex(16)}\n")
        for name in _NODE_SETTINGS:
            self.write(name, (HERE / "node" / name).read_text())

    def path(self, name: str) -> Path:
        """Return the path by which this process reaches a file of the machine, such as etc/hostname."""
        return Path(f"/proc/{self._systemd_pid}/root", name) if self._process else self._disk / "upper" / name

    def write(self, name: str, text: str) -> None:
        image.write(self.path(name), text)

    def write_manifest(self, spec: Mapping[str, object]) -> None:
        head = {"apiVersion": "cluster.vyos.io/v1alpha1", "kind": "VyosCluster", "metadata": {"name": "edge"}}
        text = json.dumps({**head, "spec": spec})
        self.write(MANIFEST, text)
        (self.router.directory / "cluster.yaml").write_text(text)

    def enable(self, firewall: str, *units: str, server: str | None = None) -> None:
        """Let each boot start the firewall, the daemon and these units. Mask the image's servers, except `server`."""
        self.write("etc/nftables.conf", firewall)
        wanted = " ".join(["nftables.service", "vyos-cluster.service", *units])
        self.write("etc/systemd/system/multi-user.target.d/enabled.conf", f"[Unit]\nWants={wanted}\n")
        for unit in {"haproxy", "ssh"} - {server}:
            self.write(f"etc/systemd/system/{unit}.service", "")  # an empty file masks a unit

    def boot(self) -> None:
        self.power_on()
        self.await_daemon()

    def shell(self, script: str) -> str:
        """Run a script as root, and return its output. Raises TestbedError."""
        enter = ("nsenter", f"--target={self._systemd_pid}", "--all")
        return run(*enter, "sh", "-ec", script, env={"PATH": _PATH}, timeout_s=START_S)

    def power_on(self) -> None:
        """Begin to boot. The machine ends with the thread that calls this."""
        environment = {
            "PATH": _PATH,
            "NODE": self.router.name,
            "TREE": ":".join(map(str, self._layers)),
            "DISK": str(self._disk),
            "BIN": str(self._disk / "empty"),
            "IMAGES": str(self._disk / "empty"),
            "HIERARCHIES": "" if cgroups.IS_V2 else " ".join(cgroups.V1_CONTROLLERS),
        }
        cgroups.make(self._cgroup)
        command = power.boot_command(self.router.place, self._cgroup)
        process = subprocess.Popen(command, env=environment, stdin=subprocess.DEVNULL)
        self._process = process
        (self._systemd_pid,) = wait(lambda: children(process.pid), f"{self.router.name} to boot")
        self.router.socket.unlink(missing_ok=True)
        self.router.socket.symlink_to(self.path("run/vyos-cluster/control.sock"))
        # Until then, `path` and `shell` would reach the files of the machine that runs the test.
        program = Path(f"/proc/{self._systemd_pid}/comm")
        wait(lambda: program.read_text() == "systemd\n", f"systemd on {self.router.name}", START_S)

    def await_daemon(self) -> None:
        wait(lambda: "generation" in self.router.cluster(), f"{self.router.name} to serve the cluster", START_S)

    def freeze(self, *, frozen: bool) -> None:
        cgroups.freeze(self._cgroup, frozen)

    def shut_down(self) -> None:
        """Let systemd stop all units, and wait until it has ended."""
        process = self._process
        assert process is not None
        self.shell("systemctl start --no-block poweroff.target")
        wait(lambda: process.poll() is not None, f"{self.router.name} to shut down", START_S)

    def power_off(self) -> None:
        """End all processes at once, and remove what a kernel forgets."""
        if self._process is None:
            return
        self.freeze(frozen=True)
        self._process.kill()
        self._process.wait()
        self._process = None
        cgroups.end(self._cgroup)
        self.router.exec(
            "sh", "-ec", "nft flush ruleset; conntrack -F; ip address flush dynamic; ip neighbor flush all"
        )

    def close(self) -> None:
        """Save the journal of all boots as the router's log, and switch the machine off."""
        try:
            if self._process is not None:
                (self.router.directory / "log").write_text(self.shell("journalctl --output=short-precise"))
        finally:
            self.power_off()
