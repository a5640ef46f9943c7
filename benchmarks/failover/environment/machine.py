"""Prepares the machine for a run, and describes it for the results."""

from __future__ import annotations

import contextlib
import os
import platform
import time
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

from benchmarks.failover.environment import lan, oom
from benchmarks.failover.systems import SYSTEMS
from testbed.paths import REPO
from testbed.programs import packages
from testbed.shell import TestbedError, progress, run
from vyos_api import __version__

TOOLS = ("iproute2", "procps", "util-linux")
POLICY = Path("/usr/sbin/policy-rc.d")
"""A script that exits with 101 prevents packages from starting services (Debian policy 9.3.3.1)."""
DENY = "#!/bin/sh\nexit 101\n"


def prepare(systems: Sequence[str]) -> dict[str, Any]:
    """Install missing packages, and remove what a killed run left behind. Return the fields of all rows of the run."""
    wanted = packages.missing([*TOOLS, *(package for name in systems for package in SYSTEMS[name].packages)])
    if wanted:
        with _nothing_started():
            packages.install(wanted)
    for name in lan.sweep_stale():
        progress(f"removed the namespace {name} of a killed run")
    oom.sweep_stale()
    versions = {name: SYSTEMS[name].build() or _version(SYSTEMS[name].packages) for name in systems}
    return {"machine": _machine(), "versions": versions, "started": time.strftime("%Y-%m-%dT%H:%M:%S")}


@contextlib.contextmanager
def _nothing_started() -> Iterator[None]:
    if POLICY.exists():  # the machine already has such a script
        yield
        return
    POLICY.write_text(DENY)
    POLICY.chmod(0o755)
    try:
        yield
    finally:
        POLICY.unlink(missing_ok=True)


def _machine() -> str:
    """Return the CPU, memory, kernel and distribution in one line."""
    model = _first("/proc/cpuinfo", "model name").partition(":")[2].strip() or platform.machine()
    memory_kib = int(_first("/proc/meminfo", "MemTotal").split()[1])
    system = platform.freedesktop_os_release().get("PRETTY_NAME", "")
    return (
        f"{os.cpu_count()} x {model}, {memory_kib / 1048576:.0f} GiB, Linux {platform.release()}, {system}, "
        f"Python {platform.python_version()}"
    )


def _version(names: Sequence[str]) -> str:
    """Return the version of a system's first package. Ours has none; its version includes the commit."""
    if names:
        return run("dpkg-query", "-W", "-f", "${Version}", names[0])
    try:
        commit = run("git", "-C", str(REPO), "describe", "--always", "--dirty").strip()
    except TestbedError:
        return __version__  # not a Git repository
    return f"{__version__} ({commit})"


def _first(path: str, word: str) -> str:
    return next((line for line in Path(path).read_text().splitlines() if line.startswith(word)), "")
