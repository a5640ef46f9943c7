"""The timeouts of hooks that docs/host-services.md states, with real processes. test_hook_schedule.py is exact."""

from __future__ import annotations

import asyncio
import os
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from daemon.support.hook_members import Cluster
from testbed.lan.waiting import until
from vyos_agent.core.effects import Acquired
from vyos_agent.daemon.host.child_process import ChildProcesses
from vyos_agent.daemon.host.hooks import HookCall, Hooks
from vyos_api.states import HookEvent, State

pytestmark = [pytest.mark.e2e_long, pytest.mark.skipif(os.geteuid() != 0, reason="hooks must belong to root")]

TOLERANCE_S = 1.5
"""For the start of a shell and its kill on a busy machine."""
TICKING = """#!/bin/sh
for tick in $(seq 1300); do
    date +%s.%N >> "$0.ticks"
    sleep 0.1
done
"""
"""A hook that records the time until it is killed, for a little more than the longest timeout."""


@pytest.fixture
async def hooks(tmp_path: Path) -> AsyncIterator[Hooks]:
    made = Hooks(tmp_path, ChildProcesses())
    yield made
    await made.close()


def install(directory: Path, event: HookEvent, script: str = TICKING) -> Path:
    """Write a hook, and return the file in which TICKING records the time."""
    (directory / event).write_text(script)
    (directory / event).chmod(0o755)
    return directory / f"{event}.ticks"


def ran_s(ticks: Path) -> float:
    """Return for how long a hook has run. Raises an error if it has recorded no time, or only one."""
    first, *_, last = ticks.read_text().split()
    return float(last) - float(first)


async def test_before_acquire_gets_two_seconds(tmp_path: Path, hooks: Hooks) -> None:
    ticks = install(tmp_path, HookEvent.BEFORE_ACQUIRE)
    await asyncio.wait_for(hooks.call(HookCall(HookEvent.BEFORE_ACQUIRE, "edge", "cluster")), 10)
    assert ran_s(ticks) == pytest.approx(2, abs=TOLERANCE_S)


@pytest.mark.timeout(200)
async def test_hook_gets_two_minutes(tmp_path: Path, hooks: Hooks) -> None:
    ticks = install(tmp_path, HookEvent.ACQUIRE)
    await hooks.call(HookCall(HookEvent.ACQUIRE, "edge", "cluster"))
    assert ran_s(ticks) == pytest.approx(120, abs=TOLERANCE_S)


async def test_waiting_hook_leaves_the_running_one_ten_seconds(tmp_path: Path, hooks: Hooks) -> None:
    ticks = install(tmp_path, HookEvent.STANDBY)
    install(tmp_path, HookEvent.ACQUIRE, "#!/bin/sh\n")
    hooks.call(HookCall(HookEvent.STANDBY, "edge", "cluster"))
    await hooks.call(HookCall(HookEvent.ACQUIRE, "edge", "cluster"))
    assert ran_s(ticks) == pytest.approx(10, abs=TOLERANCE_S)


async def test_release_leaves_acquire_two_seconds(tmp_path: Path, hooks: Hooks) -> None:
    ticks = install(tmp_path, HookEvent.ACQUIRE)
    released = install(tmp_path, HookEvent.RELEASE, '#!/bin/sh\ntouch "$0.ticks"\n')
    cluster = Cluster(hooks)
    cluster.decided(State.STANDBY, State.OWNER)
    cluster.moves.perform(Acquired("cluster"), 0)
    await until(ticks.exists)
    cluster.decided(State.OWNER, State.YIELDING)
    await until(released.exists)
    assert ran_s(ticks) == pytest.approx(2, abs=TOLERANCE_S)
