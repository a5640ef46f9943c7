"""Makes the kernel's OOM killer end chosen processes, with a memory cgroup of version 1 or 2.

A limit alone would not end a daemon at rest, which allocates nothing. Another process therefore fills the cgroup, and
the OOM scores make the kernel choose the daemon first.
"""

from __future__ import annotations

import contextlib
import os
import signal
from collections.abc import Sequence
from pathlib import Path

from benchmarks.failover.environment.lan import PREFIX
from benchmarks.failover.systems.base import NotAvailable
from testbed.shell import quiet, wait

ROOT = Path("/sys/fs/cgroup")
LIMIT = "8M"
FILL = 'echo $$ >"$0" && exec dd if=/dev/zero of=/dev/null bs=32M count=1'
END_S = 10.0


def kill(pids: Sequence[int]) -> None:
    """Return when the kernel has killed these processes. Raises NotAvailable."""
    group = _parent() / f"{PREFIX}-{os.getpid()}"

    def fill() -> bool:
        quiet("sh", "-c", FILL, str(group / "cgroup.procs"))
        return _members(group).isdisjoint(pids)

    try:
        _create(group)
        for pid in pids:
            Path(f"/proc/{pid}/oom_score_adj").write_text("1000")
            (group / "cgroup.procs").write_text(str(pid))
        wait(fill, END_S, "the OOM killer to end the daemon")
    finally:
        _remove(group)


def groups() -> list[Path]:
    """Return the cgroups of all runs."""
    return list(_parent().glob(f"{PREFIX}-[0-9]*"))


def sweep_stale() -> None:
    """Remove the cgroups of killed runs."""
    for group in groups():
        if not Path("/proc", group.name.removeprefix(f"{PREFIX}-")).exists():
            _remove(group)


def _parent() -> Path:
    return ROOT if (ROOT / "cgroup.controllers").exists() else ROOT / "memory"


def _create(group: Path) -> None:
    limit, swap = ("max", "swap.max") if group.parent == ROOT else ("limit_in_bytes", "swappiness")
    try:
        group.mkdir()
        (group / f"memory.{limit}").write_text(LIMIT)
        if (group / f"memory.{swap}").exists():
            (group / f"memory.{swap}").write_text("0")
    except OSError as error:
        raise NotAvailable(f"{error}; {group.parent} must be writable, with the memory controller enabled") from None


def _members(group: Path) -> set[int]:
    return set(map(int, (group / "cgroup.procs").read_text().split()))


def _remove(group: Path) -> None:
    def gone() -> bool:
        with contextlib.suppress(OSError):
            for pid in _members(group) - {0}:  # 0 is a process of another PID namespace
                os.kill(pid, signal.SIGKILL)
            group.rmdir()
        return not group.exists()

    wait(gone, END_S, f"the removal of {group}")
