"""The Debian package's prerm names the host services that stay stopped. It runs here with a real systemd."""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from daemon.support import hosts
from release.project import ROOT
from vyos_agent.daemon.host.unit_ledger import SavedUnits, UnitRecord
from vyos_agent.daemon.state_store import StateStore

pytestmark = pytest.mark.netns

PRERM = ROOT / "hack/release/debian/prerm"
RUNS = "ExecStart=/bin/sleep 1000"
DAEMON = "vyos-cluster.service"
SSH = "ssh.service"
DHCP = "dhcp.service"
INSTALLED = """
mount -t overlay overlay -o "lowerdir=$1/lib:/usr/lib" /usr/lib
mount --bind "$1/var" /var/lib
export PATH="$1/bin:$PATH" DBUS_SYSTEM_BUS_ADDRESS=unix:path=/run/user/bus
"""
"""Puts the files of `installation` where the package has them."""


@pytest.fixture
def installation(host: hosts.Host, tmp_path: Path) -> Iterator[Path]:
    """Return the package's files on an owner. Its two enabled host services run, and stop with the daemon's unit."""
    programs = {
        "lib/vyos-cluster/bin/python3": f'exec {sys.executable} "$@"',
        "bin/deb-systemd-invoke": 'exec systemctl --user "$@"',  # the test's systemd is a user manager
    }
    for name, command in programs.items():
        (tmp_path / name).parent.mkdir(parents=True)
        (tmp_path / name).write_text(f"#!/bin/sh\n{command}\n")
        (tmp_path / name).chmod(0o755)
    (tmp_path / "var").mkdir()

    for unit in (DAEMON, "vyos-cluster-exporter.service"):
        host.unit(unit, f"[Service]\n{RUNS}\n")
    for unit in (SSH, DHCP):
        host.unit(unit, f"[Unit]\nPartOf={DAEMON}\nAfter={DAEMON}\n[Service]\n{RUNS}\n[Install]\nWantedBy=boot.target")
    host.ctl("enable", SSH, DHCP)
    host.ctl("start", DAEMON, SSH, DHCP)
    yield tmp_path
    host.reset_start_limits()


def manage(installation: Path, *units: str) -> None:
    """Write the state of a daemon that has taken over these units."""
    store = StateStore(installation / "var/vyos-cluster")
    store.start()
    store.save_units(SavedUnits({"edge": frozenset(units)}, dict.fromkeys(units, UnitRecord(restore=True))))
    store.stop()


def prerm(host: hosts.Host, installation: Path, action: str = "remove", before: str = "") -> str:
    """Run the script after the shell command `before`, and return its output."""
    script = f'{INSTALLED}{before}\nsh "$2" "$3" 2>&1'
    command = host.command("unshare", "--mount", "sh", "-ec", script, "sh", str(installation), str(PRERM), action)
    return subprocess.run(command, stdout=subprocess.PIPE, text=True, check=True).stdout


def advised(output: str) -> list[str]:
    """Return the units in the command that the output advises."""
    _, _, units = output.partition("systemctl start ")
    return units.split()


def test_removal_names_the_stopped_units_and_starts_none(host: hosts.Host, installation: Path) -> None:
    manage(installation, SSH, DHCP)
    assert advised(prerm(host, installation)) == [DHCP, SSH]
    assert [host.active(unit) for unit in (DAEMON, SSH, DHCP)] == ["inactive"] * 3


def test_unit_that_is_disabled_or_runs_is_not_named(host: hosts.Host, installation: Path) -> None:
    manage(installation, SSH, DHCP)
    host.ctl("disable", DHCP)
    assert advised(prerm(host, installation)) == [SSH]

    host.unit(SSH, f"[Service]\n{RUNS}\n[Install]\nWantedBy=boot.target")
    host.ctl("start", SSH)
    assert prerm(host, installation) == ""


def test_units_are_named_without_the_bus(host: hosts.Host, installation: Path) -> None:
    manage(installation, SSH)
    assert advised(prerm(host, installation, before="DBUS_SYSTEM_BUS_ADDRESS=unix:path=/run/missing")) == [SSH]


def test_removal_without_host_services_is_silent(host: hosts.Host, installation: Path) -> None:
    assert prerm(host, installation) == ""
    assert host.active(DAEMON) == "inactive"


def test_upgrade_is_silent(host: hosts.Host, installation: Path) -> None:
    manage(installation, SSH)
    host.ctl("stop", SSH)
    assert prerm(host, installation, "upgrade") == ""
    assert host.active(DAEMON) == "active"


def test_removal_is_silent_while_a_pod_manages_the_units(host: hosts.Host, installation: Path) -> None:
    manage(installation, SSH)
    bind = "import socket; socket.socket(socket.AF_UNIX).bind('/run/vyos-cluster/control.sock')"
    pod = f'mkdir -p /run/vyos-cluster; mount -t tmpfs none /run/vyos-cluster; {sys.executable} -c "{bind}"'
    assert prerm(host, installation, before=pod) == ""


def test_broken_python_does_not_prevent_the_removal(host: hosts.Host, installation: Path) -> None:
    (installation / "lib/vyos-cluster/bin/python3").unlink()
    manage(installation, SSH)
    prerm(host, installation)
    assert host.active(DAEMON) == "inactive"
