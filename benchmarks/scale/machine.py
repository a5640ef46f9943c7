"""Memory and CPU time of processes.

On a shared machine, CPU time is more comparable than wall-clock time, because other processes do not affect it.
"""

from __future__ import annotations

import os
from collections.abc import Mapping
from pathlib import Path

from testbed.shell import children


def memory_mib(pid: int) -> dict[str, float]:
    """Return the current and the highest resident memory in MiB (VmRSS and VmHWM of proc(5))."""
    lines = Path(f"/proc/{pid}/status").read_text().splitlines()
    sizes_mib = {
        line.split(":")[0]: int(line.split()[1]) / 1024 for line in lines if line.startswith(("VmRSS", "VmHWM"))
    }
    return {"RSS, MiB": round(sizes_mib["VmRSS"], 1), "RSS at most, MiB": round(sizes_mib["VmHWM"], 1)}


def processor_s(processes: Mapping[str, int]) -> dict[str, float]:
    """Return the CPU seconds that each process (PID by name) has used (utime and stime of /proc/PID/stat)."""
    times_s = {}
    for name, pid in processes.items():
        fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
        times_s[name] = (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")
    return times_s


def since(before: Mapping[str, float], processes: Mapping[str, int]) -> dict[str, float]:
    """Return the CPU seconds that each process has used since `before`."""
    return {name: round(used_s - before[name], 1) for name, used_s in processor_s(processes).items()}


def processes() -> dict[str, int]:
    """Return the PIDs of this process's children, by program name."""
    return {Path(f"/proc/{pid}/comm").read_text().strip(): pid for pid in children(os.getpid())}
