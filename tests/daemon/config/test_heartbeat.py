"""The daemon's command line, and its configuration file on a router without Kubernetes."""

from __future__ import annotations

import argparse
import asyncio
import contextlib
import errno
import os
import signal
import stat
import subprocess
import sys
import threading
from pathlib import Path
from unittest.mock import Mock

import pytest

from testbed.lan.waiting import until
from vyos_agent import syscalls
from vyos_agent.core.model import UNICAST
from vyos_agent.daemon import program
from vyos_agent.daemon.config import command_line, manifest_reader, standalone_config
from vyos_agent.daemon.config.configure_request import DesiredCluster, DesiredClusters
from vyos_agent.daemon.config.manifest_reader import FileError
from vyos_agent.daemon.daemon import Daemon
from vyos_agent.guardian.plan import ReleasePlans
from vyos_api.keys import heartbeat_key

MANIFEST = """\
apiVersion: cluster.vyos.io/v1alpha1
kind: VyosCluster
metadata: {name: edge}
spec:
  interfaces: [eth0]
  preSharedSecret: {secretKeyRef: {name: edge-psk, key: secret}}
  groups:
    - name: cluster
      primary: r1
      secondaries: [r2]
      services: [192.168.0.123/24/eth0]
---
apiVersion: v1
kind: Secret
metadata: {name: edge-psk}
stringData: {secret: "S3cr#t"}
"""
STRONG_SECRET = "k3VYl0m1Zq8uT5wXc7RbN2aHs9DfG4jE"


@pytest.fixture
def file(tmp_path: Path) -> Path:
    path = tmp_path / "cluster.yaml"
    path.write_text(MANIFEST)
    return path


@pytest.mark.threat("LOCAL-9")
def test_reader_imports_nothing_from_the_working_directory(file: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(file.parent)
    Path("json.py").write_text("open('imported', 'w')\n")
    with contextlib.suppress(FileError):
        manifest_reader.load(file, "r1", {})
    assert not Path("imported").exists()


@pytest.mark.parametrize(
    ("lines", "fields"),
    [
        ("  paused: true", ["spec.paused"]),
        ("  onCordon: Standby", ["spec.onCordon"]),
        ("      labelOwner: true", ["spec.groups[0].labelOwner"]),
        ("      namespaceSelector: {}", ["spec.groups[0].namespaceSelector"]),
        ("      failbackDelay: 5m", ["spec.groups[0].failbackDelay"]),
        ("      failbackDelay: 5m\n      autoFailback: true", []),
        ("      labelOwner: false\n  paused: false\n  onCordon: Ignore", []),
    ],
)
def test_field_without_an_effect_gets_a_warning(file: Path, lines: str, fields: list[str]) -> None:
    file.write_text(MANIFEST.replace("---", f"{lines}\n---"))
    warnings: list[str] = []
    standalone_config.load(file, "r1", warn=warnings.append)
    assert [warning.partition(":")[0] for warning in warnings] == fields


def test_feature_without_a_value_gets_a_warning(file: Path, caplog: pytest.LogCaptureFixture) -> None:
    file.write_text(MANIFEST.replace("      services:", "      connectionSync:\n      services:"))
    desired = manifest_reader.load(file, "r1", {})
    assert desired.config.groups[0].connection_sync is None
    assert "spec.groups[0].connectionSync" in caplog.text


@pytest.mark.parametrize(
    ("secret", "mode", "is_risky"),
    [
        (STRONG_SECRET, 0o600, False),
        (STRONG_SECRET, 0o640, False),
        (STRONG_SECRET, 0o644, True),
        ("S3cr#t", 0o600, True),
        ("S3cr#t", 0o604, True),
    ],
)
def test_weak_or_readable_secret_gets_a_warning(file: Path, secret: str, mode: int, is_risky: bool) -> None:
    file.write_text(MANIFEST.replace("S3cr#t", secret))
    file.chmod(mode)
    warning = standalone_config.load(file, "r1").secret_warning
    assert bool(warning) is is_risky
    assert secret not in warning
    assert (f"{mode:04o}" in warning.replace(str(file), "")) is bool(mode & stat.S_IROTH)


def test_line_break_after_the_secret_stays_in_the_key_and_gets_a_warning(file: Path) -> None:
    file.write_text(MANIFEST.replace("S3cr#t", f"{STRONG_SECRET}\\n"))
    desired = manifest_reader.load(file, "r1", {})
    assert desired.keys.keys[0].secret == heartbeat_key.heartbeat_key(f"{STRONG_SECRET}\n".encode(), "edge")
    assert desired.invisible_in_secret == "ends with a line break"
    assert desired.invisible_in_secret in desired.secret_warning
    assert STRONG_SECRET not in desired.secret_warning


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16", "latin-1"])
def test_file_of_another_editor_gives_the_same_cluster(file: Path, encoding: str) -> None:
    expected = standalone_config.load(file, "r1")
    file.write_text(f"# Büro\n{MANIFEST}", encoding=encoding, newline="\r\n")
    assert standalone_config.load(file, "r1") == expected


def test_mounted_secret_gets_no_warning_for_its_mode(tmp_path: Path) -> None:
    """The directory has the layout of a volume that the kubelet has written."""
    version = tmp_path / "..2026_09_21_14_12_20.1234"
    version.mkdir()
    (version / "cluster.yaml").write_text(MANIFEST.replace("S3cr#t", STRONG_SECRET))
    (version / "cluster.yaml").chmod(0o644)
    (tmp_path / "..data").symlink_to(version.name)
    (tmp_path / "cluster.yaml").symlink_to("..data/cluster.yaml")
    assert standalone_config.load(tmp_path / "cluster.yaml", "r1").secret_warning == ""


def test_check_before_a_reload_repeats_no_warning(file: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """The unit runs --check at each reload, and its output goes to the daemon's log."""
    assert program.main(["--node", "r1", "--config", str(file), "--check"]) == 0
    assert capsys.readouterr().err == ""


def test_two_members_share_one_configuration_file(file: Path) -> None:
    first, second = standalone_config.load(file, "r1"), standalone_config.load(file, "r2")
    assert (first.core.me, second.core.me) == ("r1", "r2")
    assert first.core.cluster_id == second.core.cluster_id
    assert first.core.keyring == second.core.keyring
    assert first.core.keyring.keys == {1: heartbeat_key.heartbeat_key(b"S3cr#t", "edge")}, (
        "the key must equal the one that the operator derives"
    )
    assert first.config.dead_ms == 20_000


@pytest.mark.threat("LOCAL-11")
@pytest.mark.parametrize(
    ("old", "new", "words"),
    [
        ("interfaces: [eth0]", "interfaces: []", "spec.interfaces"),
        ("primary: r1", "primary: r2", "spec.groups[0]"),
        ("spec:", "spec:\n  quorum: Witness", "spec.quorum:"),
        ("spec:", "spec:\n  unicast: true", "spec.unicast:"),
        ("name: edge-psk}\nstringData", "name: other}\nstringData", "other"),
        ("kind: VyosCluster", "kind: Pod", "Pod"),
        (MANIFEST, "{", "YAML"),
        (MANIFEST, "\x00\x01", "YAML"),
    ],
)
def test_invalid_file_error_names_the_field_without_the_secret(file: Path, old: str, new: str, words: str) -> None:
    file.write_text(MANIFEST.replace(old, new))
    with pytest.raises(FileError) as caught:
        standalone_config.load(file, "r1")
    assert words in str(caught.value)
    assert str(file) in str(caught.value)
    assert "S3cr#t" not in str(caught.value)


def test_unicast_requires_the_peers_addresses(file: Path) -> None:
    file.write_text(MANIFEST.replace("spec:", "spec:\n  unicast: true"))
    desired = standalone_config.load(file, "r1", {"r2": ["192.0.2.2", "2001:db8::2"], "r9": ["192.0.2.9"]})
    assert desired.config.nodes == {"r2": ("192.0.2.2", "2001:db8::2")}
    assert desired.core.interfaces == ("eth0", UNICAST)


def test_missing_or_binary_file(tmp_path: Path) -> None:
    with pytest.raises(FileError, match="No such file"):
        standalone_config.load(tmp_path / "none", "r1")
    (tmp_path / "binary").write_bytes(b"\xff\xfea")
    with pytest.raises(FileError, match="UTF-8"):
        standalone_config.load(tmp_path / "binary", "r1")


def test_program_prints_the_error_of_an_invalid_file(file: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """The program reads the file in a separate process."""
    file.write_text(MANIFEST.replace("interfaces: [eth0]", "interfaces: []"))
    assert program.main(["--node", "r1", "--config", str(file)]) == 2
    assert f"{file}: spec.interfaces" in capsys.readouterr().err


def test_node_that_is_not_a_member(file: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert program.main(["--node", "r9", "--config", str(file)]) == 2
    assert "r1, r2" in capsys.readouterr().err


@pytest.mark.parametrize("host_name", ["debian", "R2.example.org"], ids=["before the rename", "after it"])
def test_advice_to_rename_the_host_includes_the_reload_of_systemd(
    file: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch, host_name: str
) -> None:
    """systemd replaces %l with the host name when it loads the unit, and not at each start."""
    monkeypatch.setattr("socket.gethostname", lambda: host_name)
    assert program.main(["--node", "debian", "--config", str(file)]) == 2
    error = capsys.readouterr().err
    assert "systemctl daemon-reload" in error
    assert ("hostnamectl" in error) is (host_name == "debian")


@pytest.mark.parametrize(
    ("args", "words"),
    [
        (["--node", "r1"], "--control SOCKET for"),
        (["--node", "r 1", "--control", "x"], "'r 1'"),
        (["--node", "r1", "--control", "x", "--log-level", "LOUD"], "'LOUD'"),
        (["--node", "r1", "--control", "x", "--log-format", "xml"], "'xml'"),
    ],
)
def test_invalid_command_line(args: list[str], words: str, capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit) as caught:
        program.main(args)
    assert caught.value.code == 2
    assert words in capsys.readouterr().err


def test_invalid_environment(monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> None:
    monkeypatch.setenv("LOG_FORMAT", "xml")
    with pytest.raises(SystemExit):
        program.main(["--node", "r1", "--control", "x"])
    assert "'xml'" in capsys.readouterr().err


def test_daemon_memory_is_limited() -> None:
    """The daemon runs on each router. Its own memory is 26 MiB, and all of pyroute2 would add 8 MiB.

    Mapped files do not count: they are Python and the distribution's libraries, which other processes share.
    """
    code = (
        "import sys, vyos_agent.daemon.program\n"
        "from vyos_agent.daemon.kernel.rtnetlink import Kernel; Kernel().addresses()\n"
        "print(next(line.split()[1] for line in open('/proc/self/status') if line.startswith('RssAnon')), *sys.modules)"
    )
    anonymous_kib, *loaded = subprocess.check_output([sys.executable, "-c", code], text=True).split()
    assert int(anonymous_kib) < 32 * 1024
    assert not {"pydantic", "yaml", "lightkube", "kubernetes"} & set(loaded)


@pytest.mark.parametrize("text", ["a b", "ssh,,x", "a/b"])
def test_invalid_list_of_host_units(text: str, capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit):
        program.main(["--node", "r1", "--control", "x", "--host-services", text])
    assert "--host-services: " in capsys.readouterr().err


def test_host_units_on_the_command_line() -> None:
    assert command_line.parse(["--node=r1", "--control=a"]).host_services == ("*",)
    assert command_line.parse(["--node=r1", "--control=a", "--host-services=ssh,openvpn@*"]).host_services == (
        "ssh",
        "openvpn@*",
    )
    assert command_line.parse(["--node=r1", "--control=a", "--host-services="]).host_services == ()


async def test_restart_reads_the_file_outside_the_event_loop(monkeypatch: pytest.MonkeyPatch) -> None:
    """Reading the file takes seconds on a busy router. It does not block the event loop, which sends heartbeats."""
    readers: list[threading.Thread] = []
    monkeypatch.setattr(program, "_load_as_member", lambda options: readers.append(threading.current_thread()))
    shutdown = Mock()
    await program._restart(argparse.Namespace(), shutdown)  # noqa: SLF001 - `main` would block this process's signals
    shutdown.request.assert_called_once_with(program.End.RESTART, "restart")
    assert readers
    assert threading.current_thread() not in readers, "the event loop must not wait for the file"


@pytest.mark.netns
@pytest.mark.usefixtures("own_netns")
async def test_stop_during_a_reload_starts_no_cluster(file: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The file is still being read when SIGTERM arrives. Its cluster must not be started again during the stop."""
    configured: list[DesiredClusters] = []
    reading, read = threading.Event(), threading.Event()
    options = command_line.parse(["--node=r1", f"--config={file}"])
    desired = standalone_config.load(file, "r1")

    async def configure(_: Daemon, desired: DesiredClusters) -> tuple[()]:
        configured.append(desired)
        return ()

    async def stop(daemon: Daemon) -> None:
        read.set()
        await asyncio.sleep(0.1)  # time for a reload that was not cancelled
        await leave(daemon)

    def load(_: argparse.Namespace) -> DesiredCluster:
        reading.set()
        read.wait()
        return desired

    leave = Daemon.stop
    monkeypatch.setattr(Daemon, "configure", configure)
    monkeypatch.setattr(Daemon, "stop", stop)
    monkeypatch.setattr(program, "_load", load)
    running = asyncio.create_task(program._run(options, desired, None))  # noqa: SLF001 - `main` has its own event loop
    await until(lambda: configured)
    signal.raise_signal(signal.SIGHUP)
    await until(reading.is_set)
    signal.raise_signal(signal.SIGTERM)
    assert await running is program.End.STOPPED
    assert len(configured) == 1


def test_kernel_that_is_too_old(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    def missing(pid: int) -> int:
        raise OSError(errno.ENOSYS, os.strerror(errno.ENOSYS))

    monkeypatch.setattr(sys, "setswitchinterval", lambda _: None)  # pytest's process must continue
    monkeypatch.setattr(syscalls, "pidfd_open", missing)
    (tmp_path / "file").touch()
    assert program.main(["--node", "r1", "--control", str(tmp_path / "file")], ReleasePlans()) == 1
    assert "Linux 5.3" in capsys.readouterr().err


@pytest.mark.usefixtures("own_netns")
def test_os_error_at_runtime_is_logged_with_its_traceback(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    """An OSError at the start is reported in one line. A later OSError is a bug, and is logged with its traceback."""

    async def broken(*_: object) -> None:
        raise OSError("of no socket in particular")

    monkeypatch.setattr(Daemon, "resume", broken)
    monkeypatch.setattr(sys, "setswitchinterval", lambda _: None)  # pytest's process must continue
    with pytest.raises(OSError, match="of no socket"):
        program.main(["--node", "r1", "--control", str(tmp_path / "socket")])
    (tmp_path / "file").touch()
    assert program.main(["--node", "r1", "--control", str(tmp_path / "file")]) == 1
    error = capsys.readouterr().err
    assert "vyos-cluster-heartbeat: " in error
    assert str(tmp_path / "file") in error
    assert "Traceback" not in error


@pytest.mark.usefixtures("own_netns")
def test_missing_capability_is_named(tmp_path: Path) -> None:
    daemon = [sys.executable, "-m", "vyos_agent.heartbeat", "--node=r1", f"--control={tmp_path}/socket"]
    result = subprocess.run(["setpriv", "--bounding-set=-net_raw", *daemon], capture_output=True, text=True, timeout=60)
    assert (result.returncode, "CAP_NET_RAW" in result.stderr, "Traceback" in result.stderr) == (1, True, False)
