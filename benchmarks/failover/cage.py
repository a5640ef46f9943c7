"""Runs a daemon and its children in their own PID, mount, UTS and IPC namespaces, on the network of one router.

A single signal to the cage's first process kills all of them. The cage ends with the lane that created it, even if the
lane is killed.
"""

from __future__ import annotations

import contextlib
import os
import shlex
import signal
import subprocess
from collections.abc import Sequence
from pathlib import Path

from testbed.shell import children

END_S = 30.0
UNSHARE = "unshare --mount --uts --ipc --pid --fork --kill-child=KILL --mount-proc".split()  # noqa: SIM905
WITH_LANE = ("setpriv", "--pdeathsig=KILL", "--")
"""The prefix of a command that is killed when the thread that has started it ends."""


class CageError(Exception):
    """The cage could not be created."""


class Cage:
    """A running cage."""

    def __init__(self, place: str, node: str, setup: str, command: str, log: Path) -> None:
        """`setup` is a shell script that runs before the daemon, with an empty /run, and must succeed. `command` is a
        shell command that starts the daemon.
        """
        script = (
            "exec 3>&1 1>&2\n"  # the pipe gets only the line "ready", and the log all other output
            f"set -e\nmount --make-rprivate /\nmount -t tmpfs tmpfs /run\nhostname {shlex.quote(node)}\n"
            f"{setup}\nset +e\necho ready >&3\nexec 3>&-\n( {command} ) &\nwait\nexec sleep infinity\n"
        )
        self._log = log
        with log.open("ab") as out:
            self._process = subprocess.Popen(
                [*WITH_LANE, "ip", "netns", "exec", place, *UNSHARE, "bash", "-c", script],
                stdin=subprocess.DEVNULL,
                stdout=subprocess.PIPE,
                stderr=out,
                start_new_session=True,
            )
        assert self._process.stdout is not None
        with self._process.stdout as reply:
            if reply.readline() != b"ready\n":
                self._process.wait()
                raise CageError(f"{node}: the cage did not start; see {log}")
        self._init = children(self._process.pid)[0]

    def pids(self) -> list[int]:
        """Return the daemon's processes, without the cage's first process, by their PIDs on the machine."""
        pids: list[int] = []
        todo = children(self._init)
        while todo:
            pid = todo.pop(0)
            todo += children(pid)
            if _state(pid) not in ("Z", ""):
                pids.append(pid)
        return pids  # parents come first; their PIDs are not always lower, because PIDs wrap around

    def named(self, word: bytes) -> int:
        """Return the process whose command line contains the word, else the first process, or 0 if there is none."""
        pids = self.pids()
        for pid in pids:
            with contextlib.suppress(OSError):
                if word in Path(f"/proc/{pid}/cmdline").read_bytes():
                    return pid
        return pids[0] if pids else 0

    def kill(self) -> None:
        """Send SIGKILL to all processes in the cage, without waiting."""
        with contextlib.suppress(ProcessLookupError):
            os.kill(self._init, signal.SIGKILL)

    def end(self) -> None:
        """Kill all processes in the cage, and wait until they have ended."""
        self.kill()
        try:
            self._process.wait(END_S)
        except subprocess.TimeoutExpired:
            self._process.kill()
            self._process.wait(END_S)

    def start(self, command: Sequence[str]) -> None:
        """Start a command in the cage, without waiting for its end."""
        inside = ["nsenter", "-t", str(self._init), "-m", "-u", "-i", "-n", "-p", "--", *command]
        with self._log.open("ab") as out:
            subprocess.Popen([*WITH_LANE, *inside], stdin=subprocess.DEVNULL, stdout=out, stderr=out)


def _state(pid: int) -> str:
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(") ")[2][:1]
    except OSError:
        return ""
