"""`vyos-cluster watch` as a separate process: on a terminal, in a pipe, and how it ends."""

from __future__ import annotations

import contextlib
import fcntl
import os
import re
import select
import signal
import struct
import subprocess
import sys
import termios
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from cli.members import Daemon, daemon, group, row, status

ROWS, COLUMNS = 8, 70
"""A terminal that is too small for the whole view."""
START_S = 20.0
INTERRUPT = b"\x03"
"""Ctrl-C, for which a terminal sends SIGINT to the program in its foreground."""
LOST = {
    "kind": "Monitor",
    "name": "192.0.2.254",
    "state": "Unreachable",
    "effect": "ImpairsService",
    "reason": "MonitorUnreachable",
}
ESCAPES = re.compile(rb"\x1b\[[0-9;?]*[A-Za-z]")


class Terminal:
    """A terminal, and the program in its foreground."""

    def __init__(self, end: int, process: subprocess.Popen[bytes]) -> None:
        self._end = end
        self.process = process
        self.text = ""
        """The whole output so far, without escape sequences."""

    def shows(self, text: str) -> None:
        """Wait until the terminal has shown the text."""
        end = time.monotonic() + START_S
        while text not in self.text:
            assert time.monotonic() < end, f"{text!r} is not in {self.text!r}"
            if select.select([self._end], [], [], 0.1)[0]:
                self.text += ESCAPES.sub(b"", os.read(self._end, 65_536)).decode(errors="replace").replace("\r", "")

    def type(self, data: bytes) -> None:
        os.write(self._end, data)


@contextlib.contextmanager
def terminal(*args: str, term: str = "xterm") -> Iterator[Terminal]:
    """Run a command on a small terminal."""
    end, other = os.openpty()
    fcntl.ioctl(other, termios.TIOCSWINSZ, struct.pack("HHHH", ROWS, COLUMNS, 0, 0))
    environment = {name: value for name, value in os.environ.items() if name not in ("NO_COLOR", "COLUMNS", "LINES")}
    process = subprocess.Popen(
        ["setsid", "--ctty", *command(*args)],
        stdin=other,
        stdout=other,
        stderr=other,
        env=environment | {"TERM": term},
    )
    os.close(other)
    try:
        yield Terminal(end, process)
    finally:
        process.kill()
        process.wait()
        os.close(end)


def command(*args: str) -> list[str]:
    """Return a command line whose process reacts to SIGINT, even if the shell that runs the tests ignores it."""
    return ["env", "--default-signal=INT", sys.executable, "-P", "-m", "vyos_cluster", *args]


def seen(*problems: dict[str, Any], revision: int = 1) -> dict[str, Any]:
    """Return the state of one group, and these problems."""
    reply = status("r1", group("r1", row("r1", "Owner"), row("r2", "Standby")), r2="Alive", problems=problems)
    return reply | {"revision": revision}


@pytest.fixture
def fake_daemon(tmp_path: Path) -> Iterator[Daemon]:
    """Run a fake daemon with one group and an unreachable monitor."""
    with daemon(tmp_path / "control.sock", status=seen(LOST)) as fake:
        yield fake


def test_short_terminal_shows_problems_and_ctrl_c_ends_the_command(fake_daemon: Daemon) -> None:
    with terminal("watch", "--socket", fake_daemon.path) as shown:
        shown.shows("Groups, seen by r1")
        shown.shows("...")
        assert "edge: MonitorUnreachable: " in shown.text
        assert "Links" not in shown.text, "the terminal is too short for the whole view"
        fake_daemon.answers["status"] = seen({"kind": "Peer", "name": "r2", "state": "Dead", "effect": "None"})
        shown.shows("Dead for Peer r2")
        fake_daemon.answers["status"] = {"ok": False, "error": "it is leaving"}
        shown.shows("waiting for the daemon")
        shown.type(INTERRUPT)
        assert shown.process.wait(START_S) == 0
        assert "Traceback" not in shown.text


def test_terminal_without_escape_sequences(fake_daemon: Daemon) -> None:
    with terminal("watch", "--socket", fake_daemon.path, term="dumb") as shown:
        shown.shows("Groups, seen by r1")


def test_one_connection_with_one_request_per_change(fake_daemon: Daemon) -> None:
    fake_daemon.answers["status"] = seen(revision=7)
    with terminal("watch", "--socket", fake_daemon.path) as shown:
        shown.shows("Groups, seen by r1")
        fake_daemon.answers["status"] = seen(revision=8)
        end = time.monotonic() + START_S
        while {"op": "status", "after": 8, "timeoutMs": 1000} not in fake_daemon.requests:
            assert time.monotonic() < end, fake_daemon.requests
            time.sleep(0.05)
    first, *later = fake_daemon.requests
    assert first == {"op": "status", "timeoutMs": 1000}
    assert all((r["op"], r["timeoutMs"]) == ("status", 1000) for r in later), (
        "the daemon must answer when its report changes, or after a second"
    )
    assert fake_daemon.connections == 1


def test_incompatible_daemon_is_reported_and_still_watched(fake_daemon: Daemon) -> None:
    whole = fake_daemon.answers["status"]
    fake_daemon.answers["status"] = {"ok": True}
    with subprocess.Popen(command("watch", "--socket", fake_daemon.path), stdout=subprocess.PIPE, text=True) as process:
        try:
            assert process.stdout is not None
            lines = iter(process.stdout.readline, "")
            message = ""
            while "`node`" not in message:
                message = " ".join(f"{message} {next(lines)}".split())
            fake_daemon.answers["status"] = whole
            assert any("Groups, seen by r1" in line for line in lines), "the view must continue with the new daemon"
            process.send_signal(signal.SIGINT)
            assert process.wait(START_S) == 0
        finally:
            process.kill()
