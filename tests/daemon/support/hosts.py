"""Run a real systemd for one test: a user manager and its dbus-daemon, isolated in namespaces.

It has its own PID, mount and cgroup namespaces, below a separate cgroup. A systemd that saw the machine's cgroups would
move all of the machine's processes into its own. It uses the version of cgroups that the machine has.
"""

from __future__ import annotations

import contextlib
import os
import secrets
import signal
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path

from testbed import requirements
from testbed.lan.waiting import wait
from testbed.machines import cgroups

CGROUPS = cgroups.ROOT if cgroups.IS_V2 else cgroups.ROOT / "systemd"
"""The hierarchy in which systemd tracks processes. With cgroup v1 or "hybrid" cgroups, it has a named one."""
CGROUP_TYPE = "cgroup2" if cgroups.IS_V2 else "cgroup -o none,name=systemd"
INSIDE = f"""
mount -t tmpfs none {cgroups.ROOT}
mkdir -p {CGROUPS}
mount -t {CGROUP_TYPE} none {CGROUPS}
mount -t tmpfs none /run
mkdir -p /run/systemd/system /run/user
mount --bind "$1" /run/user
export XDG_RUNTIME_DIR=/run/user
export SYSTEMD_GENERATOR_PATH=/run/user/generators
unset DBUS_SESSION_BUS_ADDRESS
/lib/systemd/systemd --user &
wait
"""
DBUS_SOCKET = "[Socket]\nListenStream=%t/bus\n"
DBUS_SERVICE = """
[Unit]
Requires=dbus.socket
[Service]
Type=notify
ExecStart=/usr/bin/dbus-daemon --config-file=%t/bus.conf --address=systemd: --nofork --nopidfile
"""
BUS_CONF = """
<!DOCTYPE busconfig PUBLIC "-//freedesktop//DTD D-Bus Bus Configuration 1.0//EN"
 "http://www.freedesktop.org/standards/dbus/1.0/busconfig.dtd">
<busconfig><type>session</type><auth>EXTERNAL</auth><listen>unix:path=/run/user/bus</listen>
<policy context="default"><allow send_destination="*"/><allow receive_sender="*"/><allow own="*"/></policy></busconfig>
"""
SYSTEMCTL = ("/bin/systemctl", "--user")


class Host:
    """A systemd that runs for one test."""

    def __init__(self, directory: Path, process: subprocess.Popen[bytes]) -> None:
        self.directory = directory
        self.process = process

    @property
    def address(self) -> str:
        return f"unix:path={self.directory}/bus"

    def unit(self, name: str, text: str) -> str:
        """Write a unit file and load it."""
        (self.directory / "systemd/user" / name).write_text(text)
        self.ctl("daemon-reload")
        return name

    def service(self, name: str, *lines: str) -> str:
        """Write a service, and keep it loaded: systemd forgets the times of a stopped unit to which none refers."""
        unit = f"{name}.service"
        keeper = f"keep-{name}.target"
        (self.directory / "systemd/user" / keeper).write_text(f"[Unit]\nDefaultDependencies=no\nBefore={unit}\n")
        self.unit(unit, "\n".join(["[Service]", *lines, ""]))
        self.ctl("start", keeper)
        return unit

    def reset_start_limits(self) -> None:
        """Forget earlier starts. A loaded unit may start only five times in 10 s, also across tests."""
        self.ctl("reset-failed")

    def command(self, *words: str) -> list[str]:
        """Return the command line that runs a program in the host; an empty one if the host does not run."""
        inside = Path(f"/proc/{self.process.pid}/task/{self.process.pid}/children").read_text().split()
        return ["nsenter", "-t", inside[0], "-m", "-p", "env", "XDG_RUNTIME_DIR=/run/user", *words] if inside else []

    def ctl(self, *args: str) -> str:
        """Run systemctl in the host and return its output. The exit code is ignored."""
        command = self.command(*SYSTEMCTL, *args)
        if not command:
            return ""
        return subprocess.run(command, capture_output=True, text=True, check=False).stdout.strip()

    def slowly(self, command: str, seconds: float) -> None:
        """Run `daemon-reload` or `daemon-reexec` with a generator that takes this long."""
        generator = self.directory / "generators/slow"
        generator.parent.mkdir(exist_ok=True)
        generator.write_text(f"#!/bin/sh\nexec sleep {seconds}\n")
        generator.chmod(0o755)
        end_s = time.monotonic() + seconds
        self.ctl(command)
        wait(lambda: self.active("basic.target") == "active", "systemd to reply")
        assert time.monotonic() >= end_s, "systemd has not waited for the generator"
        generator.unlink()

    def active(self, unit: str) -> str:
        return self.ctl("is-active", unit)

    def stopped_s(self, unit: str) -> float:
        """When a unit stopped according to systemd, on the clock of `time.monotonic`, which all hosts share."""
        return self._changed_s(unit, "InactiveEnter")

    def started_s(self, unit: str) -> float:
        """When a unit began to start, on the same clock."""
        return self._changed_s(unit, "InactiveExit")

    def _changed_s(self, unit: str, change: str) -> float:
        changed_us = int(self.ctl("show", "--value", f"--property={change}TimestampMonotonic", unit))
        if not changed_us:
            raise LookupError(f"systemd has recorded no {change} of {unit}")
        return changed_us / 1_000_000

    def leases(self) -> list[str]:
        lines = self.ctl("list-units", "--plain", "--no-legend", "--state=active", "vyos-cluster-*").splitlines()
        return [line.split()[0] for line in lines]


@contextlib.contextmanager
def host(directory: Path, netns: str | None = None, bus_conf: str = BUS_CONF) -> Iterator[Host]:
    """Start a host, optionally in a named network namespace. All its processes end with the context."""
    units = directory / "systemd/user"
    units.mkdir(parents=True)
    directory.chmod(0o700)
    (units / "dbus.socket").write_text(DBUS_SOCKET)
    (units / "dbus.service").write_text(DBUS_SERVICE)
    (directory / "bus.conf").write_text(bus_conf)
    cgroup = CGROUPS / f"vyos-test-{secrets.token_hex(4)}"
    cgroup.mkdir()
    enter = f"nsenter --net=/run/netns/{netns} " if netns else ""
    unshare = f"exec {enter}unshare --mount --propagation private --cgroup --pid --fork --mount-proc --kill-child"
    script = f"echo $$ > {cgroup}/cgroup.procs; {unshare} bash -ec '{INSIDE}' inside \"$1\""
    process = subprocess.Popen(["bash", "-ec", script, "host", str(directory)], stdin=subprocess.DEVNULL)
    try:
        started_host = Host(directory, process)
        wait(lambda: started_host.active("basic.target") == "active", "systemd to start")
        wait(
            lambda: started_host.ctl("start", "dbus.service") == "" and started_host.active("dbus.service") == "active",
            "its bus",
        )
        yield started_host
    finally:
        process.send_signal(signal.SIGKILL)
        process.wait()
        wait(lambda: cgroups.remove(cgroup), "its cgroups to be empty")


def why_impossible() -> str:
    """Return why this machine cannot run such a systemd, or an empty string if it can."""
    if requirements.lacks_root():
        return "root is needed for the cgroups of systemd"
    if not os.access(CGROUPS / "cgroup.procs", os.W_OK):
        return f"there is no writable {CGROUPS}"
    if not os.access("/lib/systemd/systemd", os.X_OK) or not os.access("/usr/bin/dbus-daemon", os.X_OK):
        return "systemd and dbus-daemon are not installed"
    return ""
