"""A credential plugin of kubectl can ask the user to log in. It shares kubectl's stderr and stdin."""

from __future__ import annotations

import os
import pty
import select
import subprocess
import sys
from pathlib import Path

import pytest

from vyos_cluster.connect.kubectl import Kubectl, KubectlError
from vyos_cluster.output import waiting


@pytest.fixture
def kubectl(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Return the file of a kubectl in PATH, whose script the test writes."""
    program = tmp_path / "kubectl"
    program.touch(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.defpath}")
    return program


@pytest.fixture
def _impatient(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(waiting, "PROMPT_S", 0.02)
    monkeypatch.setattr(waiting, "REQUEST_S", 0.3)
    monkeypatch.setattr(waiting, "REPEAT_S", 0)


def test_user_sees_a_prompt_and_can_reply(kubectl: Path) -> None:
    kubectl.write_text('#!/bin/sh\n[ -t 0 ] || exit 1\nprintf "Code: " >&2\nread code\necho "got $code" >&2\nexit 1\n')
    keyboard, terminal = pty.openpty()
    command = [sys.executable, "-m", "vyos_cluster", "status", "--api"]
    with subprocess.Popen(command, stdin=terminal, stderr=subprocess.PIPE, bufsize=0) as process:
        assert process.stderr is not None
        try:
            assert select.select([process.stderr], [], [], 30)[0]
            assert process.stderr.read(100) == b"Code: "
            os.write(keyboard, b"1234\n")
            assert b"got 1234" in process.communicate(timeout=30)[1]
        finally:
            process.kill()
            os.close(keyboard)
            os.close(terminal)


@pytest.mark.usefixtures("_impatient")
def test_api_server_is_not_blamed_for_a_login(kubectl: Path, capsys: pytest.CaptureFixture[str]) -> None:
    kubectl.write_text("#!/bin/sh\nprintf 'enter\\033[2J\\nABCD\\n' >&2\nsleep 0.5\necho '{}'\n")
    assert Kubectl().get("nodes") == {}
    assert capsys.readouterr() == ("", "enter\\x1b[2J\nABCD\n")


@pytest.mark.usefixtures("_impatient")
def test_timeout_of_a_login_names_the_login(kubectl: Path) -> None:
    kubectl.write_text("#!/bin/sh\necho 'enter ABCD' >&2\nexec sleep 20\n")
    with pytest.raises(KubectlError, match="log in"):
        Kubectl(limit_s=0.4).get("nodes")


@pytest.mark.usefixtures("_impatient")
@pytest.mark.parametrize("line", ["E1128 19:20:00.1 memcache.go:265] no route to host", "Warning: v1 is deprecated"])
def test_log_of_a_slow_kubectl_is_no_prompt(kubectl: Path, capsys: pytest.CaptureFixture[str], line: str) -> None:
    kubectl.write_text(f"#!/bin/sh\necho '{line}' >&2\nexec sleep 20\n")
    with pytest.raises(KubectlError, match="--socket"):
        Kubectl(limit_s=0.4).get("nodes")
    (notice,) = capsys.readouterr().err.splitlines()
    assert "API server" in notice


def test_error_of_kubectl_is_only_raised(kubectl: Path, capsys: pytest.CaptureFixture[str]) -> None:
    kubectl.write_text("#!/bin/sh\necho forbidden >&2\nexit 1\n")
    with pytest.raises(KubectlError, match="forbidden"):
        Kubectl().get("nodes")
    assert capsys.readouterr().err == ""
