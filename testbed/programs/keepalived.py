"""Lets several instances of keepalived run on one machine."""

from pathlib import Path

PID_FILES = ("pid", "vrrp_pid", "checkers_pid", "bfd_pid")
"""keepalived 2.3 locks all of these at its start, even for processes that it does not run. If two instances share one
of them and start at the same moment, one ends with "daemon is already running"."""


def pid_options(directory: Path) -> list[str]:
    """Return the options that put keepalived's PID files in a directory, with the names of PID_FILES."""
    return [f"--{name}={directory}/{name}" for name in PID_FILES]
