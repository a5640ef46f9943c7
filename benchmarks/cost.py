"""Memory and CPU time of a daemon's processes, as counted by the kernel."""

from __future__ import annotations

import contextlib
from collections.abc import Iterable, Iterator
from pathlib import Path

OUR_START_S = 35
"""The time from our start until the rest. Announcements are repeated for 32 s (docs/protocol.md [ARP-5])."""
OTHERS_START_S = 6
"""The same for the other systems. keepalived repeats its announcements after 5 s."""


def memory_kib(pids: Iterable[int]) -> int:
    """Return the memory of these processes as if they ran alone: each page of a file counts once, and in full.

    It is more than their PSS, in which a page that n processes map counts as 1/n. The harness and other daemons map the
    same interpreter and libraries.
    """
    private = 0
    files: dict[tuple[str, str], int] = {}
    for pid in pids:
        for name, offset, figures in _mappings(pid):
            if name.startswith("/"):
                own = figures["Private_Dirty"]  # a modified copy of the file's page belongs to the process
                private += own
                key = name, offset
                files[key] = max(files.get(key, 0), figures["Rss"] - own)
            else:
                private += figures["Pss"]
    return private + sum(files.values())


def cpu_ns(pids: Iterable[int]) -> dict[str, int]:
    """Return the CPU time so far, by thread."""
    times_ns = {}
    for pid in pids:
        with contextlib.suppress(OSError):
            for task in Path(f"/proc/{pid}/task").iterdir():
                times_ns[task.name] = int((task / "schedstat").read_text().split()[0])
    return times_ns


def used_ns(before: dict[str, int], after: dict[str, int]) -> int:
    """Return the CPU time between two results of `cpu_ns`. A new thread counts in full."""
    return sum(ns - before.get(task, 0) for task, ns in after.items())


def _mappings(pid: int) -> Iterator[tuple[str, str, dict[str, int]]]:
    """Return the file, the offset and the values (KiB) of each mapping."""
    name = offset = ""
    figures: dict[str, int] = {}
    with contextlib.suppress(OSError):
        for line in Path(f"/proc/{pid}/smaps").read_text().splitlines():
            words = line.split()
            if not words[0].endswith(":"):
                if figures:
                    yield name, offset, figures
                name, offset, figures = (words[5] if len(words) > 5 else ""), words[2], {}
            elif words[-1] == "kB":
                figures[words[0][:-1]] = int(words[1])
    if figures:
        yield name, offset, figures
