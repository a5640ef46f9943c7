"""Kills and freezes that are the same for every system. Each system's daemon is a parent process with children."""

from __future__ import annotations

import contextlib
import os
import signal
from collections.abc import Sequence


def victims(fault: str, parent: int, children: Sequence[int]) -> list[int]:
    """Return the processes that a fault hits: `kill-parent` the parent, `kill-child` the children, and `kill` all."""
    if fault.endswith("-parent"):
        return [parent]
    if fault.endswith("-child"):
        return [*children]
    return [parent, *children]


def send(pids: Sequence[int], number: signal.Signals) -> None:
    """Signal those of the processes that still exist."""
    for pid in pids:
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, number)


def kill(pids: Sequence[int]) -> None:
    """Kill processes so that none of them can react to the end of another."""
    if len(pids) > 1:
        send(pids, signal.SIGSTOP)
    send(pids, signal.SIGKILL)
