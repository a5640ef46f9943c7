"""Lines of the daemon's unit under a real systemd: its start, its reload, and what it denies."""

import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from typer.testing import CliRunner

from daemon.support import hosts
from daemon.support.hosts import Host
from daemon.support.lan_pair import MANIFEST
from testbed.lan.waiting import wait
from vyos_agent import control_client
from vyos_cluster.__main__ import app

pytestmark = [pytest.mark.netns, pytest.mark.skipif(bool(hosts.why_impossible()), reason=hosts.why_impossible())]

INTRUDER = """
import os, pathlib, signal, socket, sys, time

directory = pathlib.Path(__file__).parent
if "--check" in sys.argv:  # the reload has taken this program for the daemon
    (directory / "ran-as-root").touch()
    sys.exit()
signal.signal(signal.SIGHUP, signal.SIG_IGN)
# In a real system, all users can reach this socket.
notifications = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
notifications.connect("/run/user/systemd/notify")
progress = open(directory / "progress", "w")
os.setuid(65534)
notifications.send(b"MAINPID=%d" % os.getpid())
print("sent", file=progress, flush=True)
time.sleep(600)
"""
"""A process in the unit, such as a check that runs as nobody, claims to be the unit's main process."""


@pytest.fixture
def host(tmp_path: Path) -> Iterator[Host]:
    with hosts.host(tmp_path / "host") as machine:
        yield machine


@pytest.fixture
def file(tmp_path: Path) -> Path:
    path = tmp_path / "another cluster.yaml"
    path.write_text(MANIFEST)
    return path


def unit_lines(*prefixes: str) -> list[str]:
    unit = CliRunner().invoke(app, ["manifest", "systemd-unit"]).stdout
    return [line for line in unit.splitlines() if line.startswith(prefixes)]


def start_daemon(host: Host, file: Path, *more_lines: str) -> str:
    """Start the daemon's unit in a network namespace of its own, and return the unit's name."""
    lines = unit_lines("Type=", "NotifyAccess=", "ExecReload=")
    program = Path(sys.executable).with_name("vyos-cluster-heartbeat")
    command = f'unshare --net {program} --node=r1 "--config={file}" --control={file.parent}/control.sock'
    name = host.service("daemon", *lines, f"ExecStart={command}", "TimeoutStartSec=60", *more_lines)
    host.ctl("start", name)
    assert host.active(name) == "active"
    return name


def test_start_waits_for_the_daemon_and_reload_checks_its_file(host: Host, file: Path) -> None:
    name = start_daemon(host, file)
    assert control_client.request(file.parent / "control.sock", "report", {})["report"]["clusters"]
    for text, result in ((MANIFEST, "success"), (f"{MANIFEST}  unicast: true\n", "exit-code")):
        file.write_text(text)
        host.ctl("reload", name)
        assert host.ctl("show", "--value", "--property=ReloadResult", name) == result
        assert host.active(name) == "active"


@pytest.mark.threat("LOCAL-8")
def test_unprivileged_process_cannot_choose_what_a_reload_runs(host: Host, file: Path, tmp_path: Path) -> None:
    (tmp_path / "intruder.py").write_text(INTRUDER)
    progress = tmp_path / "progress"
    name = start_daemon(host, file, f"ExecStartPost=setsid --fork {sys.executable} {tmp_path}/intruder.py")
    wait(lambda: progress.exists() and progress.read_text(), "the intruder's message")
    host.ctl("reload", name)
    assert host.ctl("show", "--value", "--property=ReloadResult", name) == "success"
    assert not (tmp_path / "ran-as-root").exists()


def test_scripts_can_neither_reboot_nor_change_apparmor(host: Host, tmp_path: Path) -> None:
    def capabilities(name: str, *lines: str) -> set[str]:
        output = tmp_path / name
        script = ("Type=oneshot", "ExecStart=setpriv --dump", f"StandardOutput=file:{output}")
        host.ctl("start", host.service(name, *script, *lines))
        fields = dict(line.split(": ", 1) for line in output.read_text().splitlines())
        return set(fields["Capability bounding set"].split(","))

    denied = {"sys_boot", "mac_admin"}
    if not denied <= capabilities("unlimited"):
        pytest.skip("root lacks these capabilities on this machine")
    assert denied.isdisjoint(capabilities("limited", *unit_lines("CapabilityBoundingSet=")))
