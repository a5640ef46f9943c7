"""The detection of a suspended machine, with the kernel's clocks."""

from __future__ import annotations

import subprocess
import sys

import pytest

SUSPENDED = """
import ctypes, os
from vyos_agent.daemon.process.clock import SuspendWatch

CLONE_NEWTIME = 0x80
watch, libc = SuspendWatch(), ctypes.CDLL(None)
print(watch.slept_ms())
assert libc.unshare(CLONE_NEWTIME) == 0
with open("/proc/self/timens_offsets", "w") as offsets:
    offsets.write("boottime 7 0")
assert libc.setns(os.open("/proc/self/ns/time_for_children", os.O_RDONLY), CLONE_NEWTIME) == 0
print(watch.slept_ms(), watch.slept_ms())
"""
"""Enters a time namespace in which only CLOCK_BOOTTIME is ahead, as it is after a suspension."""


@pytest.mark.netns
@pytest.mark.rule("SLEEP-3")
def test_suspension_is_reported_once_with_its_length() -> None:
    output = subprocess.run([sys.executable, "-c", SUSPENDED], capture_output=True, text=True, check=True).stdout
    before, slept_ms, after = map(int, output.split())
    assert (before, round(slept_ms / 1000), after) == (0, 7, 0)
