"""Daemons of the testbed that run on the machine itself: the control plane, and the nodes' power supplies.

Each has its own cgroup, by which it is found and ended, and a log in STATE/log.
"""

import os
import signal
import subprocess
from collections.abc import Mapping, Sequence
from pathlib import Path

from testbed.machines import cgroups
from testbed.paths import STATE
from testbed.shell import TestbedError, wait


def log_file(name: str) -> Path:
    return STATE / "log" / f"{name}.log"


def start(name: str, command: Sequence[str], *, netns: str | None = None, env: Mapping[str, str] | None = None) -> None:
    """Start a daemon, optionally in a network namespace. Does nothing if it is running."""
    if alive(name):
        return
    cgroups.make(f"host/{name}")
    enter = cgroups.enter_script(f"host/{name}")
    inside = ["nsenter", f"--net=/run/netns/{netns}", "--"] if netns else []
    log_file(name).parent.mkdir(parents=True, exist_ok=True)
    with open(log_file(name), "ab") as log:
        # setsid --fork detaches the daemon, so that Ctrl-C does not reach it
        subprocess.run(
            ["setsid", "--fork", "sh", "-c", f'{enter}; exec "$@"', "sh", *inside, *command],
            stdin=subprocess.DEVNULL,
            stdout=log,
            stderr=log,
            env=env,
            check=True,
        )
    wait(lambda: alive(name), 5, f"{name} to start; see {log_file(name)}")


def pid(name: str) -> int:
    """Return the PID of a daemon. If it has several processes, return that of their common ancestor."""
    pids = cgroups.members(f"host/{name}")
    for candidate in pids:
        if _parent(candidate) not in pids:
            return candidate
    raise TestbedError(f"{name} is not running; see {log_file(name)}")


def started_ticks(name: str) -> int:
    """Return the start time of a daemon, in clock ticks since the machine's boot."""
    return int(Path(f"/proc/{pid(name)}/stat").read_text().rpartition(")")[2].split()[19])


def alive(name: str) -> bool:
    """Return True if a daemon has processes."""
    return bool(cgroups.members(f"host/{name}"))


def send(name: str, number: signal.Signals) -> None:
    """Send a signal to a daemon's first process."""
    os.kill(pid(name), number)


def end(name: str) -> None:
    """Send SIGKILL to all processes of a daemon. After SIGTERM, an API server would wait a minute for its watches."""
    cgroups.end(f"host/{name}")


def _parent(process: int) -> int | None:
    try:
        return int(Path(f"/proc/{process}/stat").read_text().rpartition(")")[2].split()[1])
    except OSError:
        return None
