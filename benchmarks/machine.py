"""Prepares the machine for a run, and describes it for the results."""

from __future__ import annotations

import contextlib
import os
import time
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

from benchmarks.failover.systems import SYSTEMS
from testbed import commits, measurements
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
    return {"machine": measurements.machine(), "versions": versions, "commit": commits.current(), "started": started}


def stolen_s() -> float:
    """Return for how long a hypervisor has kept the CPUs waiting since the boot, as an average over the CPUs."""
    return int(Path("/proc/stat").read_text().split()[8]) / os.sysconf("SC_CLK_TCK") / (os.cpu_count() or 1)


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


def _version(names: Sequence[str]) -> str:
    """Return the version of a system's first package, or ours, which has none."""
    return packages.version(names[0]) if names else __version__
