"""Prepares the machine for a run, and describes it for the results."""

from __future__ import annotations

import os
import time
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from benchmarks.failover.systems import SYSTEMS
from testbed import commits, measurements
from testbed.programs import packages
from testbed.shell import TestbedError
from vyos_api import __version__

TOOLS = ("git", "iproute2", "procps", "util-linux")


def prepare(systems: Sequence[str], more_packages: Sequence[str] = ()) -> dict[str, Any]:
    """Install missing packages, and remove what a killed run left behind. Return the fields of all rows of the run."""
    if os.geteuid() != 0:
        raise TestbedError("the routers are network namespaces of this machine: run it as root")
    packages.install([*TOOLS, *more_packages, *(p for name in systems for p in SYSTEMS[name].packages)])
    versions = {name: SYSTEMS[name].build() or _version(SYSTEMS[name].packages) for name in systems}
    versions |= {name: _version([name]) for name in more_packages}
    started = time.strftime("%Y-%m-%dT%H:%M:%S")
    return {"machine": measurements.machine(), "versions": versions, "commit": commits.current(), "started": started}


def stolen_s() -> float:
    """Return for how long a hypervisor has kept the CPUs waiting since the boot, as an average over the CPUs."""
    return int(Path("/proc/stat").read_text().split()[8]) / os.sysconf("SC_CLK_TCK") / (os.cpu_count() or 1)


def _version(names: Sequence[str]) -> str:
    """Return the version of a system's first package, or ours, which has none."""
    return packages.version(names[0]) if names else __version__
