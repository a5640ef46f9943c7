"""A command that waits says so on stderr, and a prompt one prints nothing there."""

from __future__ import annotations

import contextlib
import os
import select
import socket
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path

import pytest
from typer.testing import CliRunner

from vyos_agent import control_client
from vyos_api.names import KILL_DAEMON
from vyos_cluster.__main__ import app
from vyos_cluster.commands import watch
from vyos_cluster.connect import options
from vyos_cluster.output import waiting

COMMANDS = [
    "status -o json",
    "explain",
    "history edge",
    "watch --once",
    "force standby edge",
    "drill",
    "support-bundle",
]
NOTICE = "(waiting for "


@pytest.fixture
def hung(tmp_path: Path) -> Iterator[str]:
    """Return the socket of a daemon that never replies."""
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind(str(tmp_path / "sock"))
        listener.listen()
        yield str(tmp_path / "sock")


def notices(command: str, *arguments: str) -> list[str]:
    result = CliRunner().invoke(app, [*command.split(), *arguments])
    assert NOTICE not in result.stdout
    return [line for line in result.stderr.splitlines() if line.startswith(NOTICE)]


def install_kubectl(directory: Path, monkeypatch: pytest.MonkeyPatch, script: str) -> None:
    (directory / "kubectl").write_text(f"#!/bin/sh\n{script}\n")
    (directory / "kubectl").chmod(0o755)
    monkeypatch.setenv("PATH", f"{directory}:{os.defpath}")
    monkeypatch.chdir(directory)


def test_program_names_the_hung_daemon_long_before_its_timeout(hung: str) -> None:
    command = [sys.executable, "-m", "vyos_cluster", "status", "--socket", hung]
    with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as process:
        assert process.stderr is not None
        try:
            assert select.select([process.stderr], [], [], 30)[0]
            assert hung in process.stderr.readline()
        finally:
            process.kill()


@pytest.mark.parametrize("command", [*COMMANDS, "restart"])
def test_each_command_names_a_hung_daemon_once(
    hung: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, command: str
) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(waiting, "REQUEST_S", 0.01)
    monkeypatch.setattr(watch, "REPLY_TIMEOUT_S", 0.3)
    monkeypatch.setattr(control_client.Session.__init__, "__defaults__", (0.3,))
    (notice,) = notices(command, "--socket", hung)
    assert hung in notice


def test_kill_is_advised_only_for_a_daemon_that_the_others_miss(hung: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """A slow owner may still serve. The command also kills its guardian, so a takeover waits for the dead interval."""
    monkeypatch.setattr(options, "DEFAULT_SOCKET", Path(hung))
    monkeypatch.setattr(options, "UNIT_FILES", (Path(hung),))
    monkeypatch.setattr(waiting, "REQUEST_S", 0.01)
    monkeypatch.setattr(control_client.Session.__init__, "__defaults__", (0.3,))
    (notice,) = notices("status", "--socket", hung)
    condition, command, _ = notice.partition(KILL_DAEMON)
    assert command
    assert "other members" in condition


@pytest.mark.parametrize("command", [*COMMANDS, "restart --node r1"])
def test_each_command_names_a_slow_api_server(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, command: str) -> None:
    install_kubectl(tmp_path, monkeypatch, "sleep 0.2; exit 1")
    monkeypatch.setattr(waiting, "REQUEST_S", 0.01)
    (notice,) = notices(command, "--api")
    assert "API server" in notice


def test_hung_agent_is_named_by_its_node(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    spec = '"spec": {"containers": [{"name": "heartbeat", "args": ["--control=/sock"]}]}'
    pods = f'{{"items": [{{"metadata": {{"name": "agent"}}, "status": {{"phase": "Running"}}, {spec}}}]}}'
    install_kubectl(tmp_path, monkeypatch, f"[ $1 = exec ] && exec sleep 0.3; echo '{pods}'")
    monkeypatch.setattr(waiting, "REQUEST_S", 0.1)
    assert "router7" in notices("history --node router7 --api")[-1]


@pytest.mark.parametrize(("command_s", "count"), [(0.01, 1), (30, 0)], ids=["slow", "prompt"])
def test_command_is_announced_if_only_the_sum_of_its_requests_is_slow(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, command_s: float, count: int
) -> None:
    install_kubectl(tmp_path, monkeypatch, "sleep 0.2; exit 1")
    monkeypatch.setattr(waiting, "REQUEST_S", 30)
    monkeypatch.setattr(waiting, "COMMAND_S", command_s)
    assert len(notices("drill --api")) == count


def test_notice_does_not_go_to_stdout_if_stderr_is_closed(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(waiting, "COMMAND_S", 0.01)
    with contextlib.redirect_stderr(None), waiting.for_command("replies"):  # as after `2>&-`
        time.sleep(0.2)  # the notice is due long before that
    assert capsys.readouterr().out == ""
