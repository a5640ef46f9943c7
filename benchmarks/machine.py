"""Prepares the machine for a run, and describes it for the results."""

from __future__ import annotations

import contextlib
import os
import platform
import time
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

from benchmarks.failover.systems import SYSTEMS
from testbed import commits
from testbed.programs import packages
from testbed.shell import TestbedError
from vyos_api import __version__

TOOLS = ("git", "iproute2", "procps", "util-linux")
POLICY = Path("/usr/sbin/policy-rc.d")
"""A script that exits with 101 prevents packages from starting services (Debian policy 9.3.3.1)."""
DENY = "#!/bin/sh\nexit 101\n"


def prepare(systems: Sequence[str], more_packages: Sequence[str] = ()) -> dict[str, Any]:
    """Install missing packages, and remove what a killed run left behind. Return the fields of all rows of the run."""
    if os.geteuid() != 0:
        raise TestbedError("the routers are network namespaces of this machine: run it as root")
    wanted = packages.missing([*TOOLS, *more_packages, *(p for name in systems for p in SYSTEMS[name].packages)])
    if wanted:
        with _nothing_started():
            packages.install(wanted)
    versions = {name: SYSTEMS[name].build() or _version(SYSTEMS[name].packages) for name in systems}
    versions |= {name: _version([name]) for name in more_packages}
    started = time.strftime("%Y-%m-%dT%H:%M:%S")
    return {"machine": _machine(), "versions": versions, "commit": commits.current(), "started": started}


def stolen_s() -> float:
    """Return for how long a hypervisor has kept the CPUs waiting since the boot, as an average over the CPUs."""
    return int(_first("/proc/stat", "cpu ").split()[8]) / os.sysconf("SC_CLK_TCK") / (os.cpu_count() or 1)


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
    """Return the version of a system's first package, or ours, which has none."""
    return packages.version(names[0]) if names else __version__


def _first(path: str, word: str) -> str:
    return next((line for line in Path(path).read_text().splitlines() if line.startswith(word)), "")
