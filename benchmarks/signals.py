"""Kills and freezes that are the same for every system. Each system's daemon is a parent process with children."""

from __future__ import annotations

import signal
from collections.abc import Sequence

from vyos_cluster.lab import wiring


def victims(fault: str, parent: int, children: Sequence[int]) -> list[int]:
    """Return the processes that a fault hits: `kill-parent` the parent, `kill-child` the children, and `kill` all."""
    if fault.endswith("-parent"):
        return [parent]
    if fault.endswith("-child"):
        return [*children]
    return [parent, *children]


def kill(pids: Sequence[int]) -> None:
    """Kill processes so that none of them can react to the end of another."""
    if len(pids) > 1:
        wiring.send_signal(pids, signal.SIGSTOP)
    wiring.send_signal(pids, signal.SIGKILL)
