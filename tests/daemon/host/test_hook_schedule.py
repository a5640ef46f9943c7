"""When hooks are started, repeated and killed, in virtual time. The numbers are those of docs/host-services.md."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import math
import os
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from daemon.support.hook_members import Cluster
from virtual_time import now_s, run
from vyos_agent.core.effects import Acquired
from vyos_agent.daemon.host.child_process import ChildProcesses
from vyos_agent.daemon.host.hooks import HookCall, Hooks
from vyos_api.states import HookEvent, State

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="hooks must belong to root")


class Scripts(ChildProcesses):
    """The hooks in a directory. They only take time and fail, because a process cannot run in virtual time."""

    def __init__(self, directory: Path) -> None:
        super().__init__()
        self.hooks = Hooks(directory, self)
        self.starts_s: dict[str, list[float]] = {}
        self.ended_s: dict[str, float] = {}
        """When the latest run of each hook has ended, or was killed."""
        self._directory = directory
        self._takes_s: dict[str, float] = {}

    def install(self, event: HookEvent, takes_s: float = math.inf) -> None:
        (self._directory / event).touch(0o755)
        self._takes_s[event] = takes_s

    async def run_hook(self, argv: list[str], environment: dict[str, str], limit_s: float) -> str:
        event = environment["VYOS_CLUSTER_EVENT"]
        self.starts_s.setdefault(event, []).append(now_s())
        try:
            await asyncio.sleep(min(self._takes_s[event], limit_s))
        finally:
            self.ended_s[event] = now_s()
        return "exit code 1"

    def call(self, event: HookEvent) -> asyncio.Future[str | None]:
        return self.hooks.call(HookCall(event, "edge", "cluster"))

    @contextlib.asynccontextmanager
    async def owning(self) -> AsyncIterator[Cluster]:
        """Yield a member that has just acquired the group."""
        cluster = Cluster(self.hooks)
        cluster.node.state = lambda group: State.OWNER
        cluster.node.members.followers = lambda group: frozenset()
        cluster.decided(State.STANDBY, State.OWNER)
        cluster.moves.perform(Acquired("cluster"), 0)
        yield cluster
        await cluster.moves.close(keep=False)


@pytest.fixture
def scripts(tmp_path: Path) -> Scripts:
    return Scripts(tmp_path)


@pytest.mark.parametrize("event", HookEvent)
def test_before_acquire_gets_two_seconds_and_the_others_two_minutes(scripts: Scripts, event: HookEvent) -> None:
    async def main() -> None:
        await scripts.call(event)

    scripts.install(event)
    run(main())
    assert scripts.ended_s == pytest.approx({event: 2 if event is HookEvent.BEFORE_ACQUIRE else 120})


def test_addresses_wait_two_seconds_even_if_before_acquire_is_still_queued(scripts: Scripts) -> None:
    async def main() -> None:
        await scripts.hooks.scan()
        cluster = Cluster(scripts.hooks)
        scripts.call(HookEvent.RELEASE)
        cluster.decided(State.STANDBY, State.OWNER)
        await asyncio.sleep(1.9)
        assert not cluster.may_add_addresses
        await asyncio.sleep(0.2)
        assert cluster.may_add_addresses

    scripts.install(HookEvent.RELEASE)
    scripts.install(HookEvent.BEFORE_ACQUIRE)
    run(main())


@pytest.mark.parametrize(("queued_s", "killed_s"), [(1, 10), (30, 30)])
def test_hook_gets_ten_seconds_from_its_start_once_another_waits(
    scripts: Scripts, queued_s: int, killed_s: int
) -> None:
    async def main() -> None:
        scripts.call(HookEvent.STANDBY)
        await asyncio.sleep(queued_s)
        await scripts.call(HookEvent.ACQUIRE)

    scripts.install(HookEvent.STANDBY)
    scripts.install(HookEvent.ACQUIRE, takes_s=1)
    run(main())
    assert scripts.ended_s[HookEvent.STANDBY] == pytest.approx(killed_s, abs=0.2)


def test_exit_waits_ten_seconds_for_all_hooks_together(scripts: Scripts) -> None:
    async def main() -> None:
        for _ in range(5):
            scripts.call(HookEvent.RELEASE)
        await scripts.hooks.close()

    scripts.install(HookEvent.RELEASE, takes_s=7)
    run(main())
    assert scripts.ended_s == {HookEvent.RELEASE: 10}


def test_release_leaves_acquire_two_seconds(scripts: Scripts) -> None:
    async def main() -> None:
        async with scripts.owning() as cluster:
            await asyncio.sleep(1)
            cluster.decided(State.OWNER, State.YIELDING)
            await asyncio.sleep(60)

    scripts.install(HookEvent.ACQUIRE)
    run(main())
    assert scripts.ended_s == {HookEvent.ACQUIRE: 2}


@pytest.mark.parametrize(("hook", "acquire_s"), [(HookEvent.ACQUIRE, math.inf), (HookEvent.REACQUIRE, 0)])
def test_status_lists_a_hook_that_has_run_for_30_s(scripts: Scripts, hook: HookEvent, acquire_s: float) -> None:
    async def main() -> None:
        async with scripts.owning() as cluster:
            await asyncio.sleep(10)
            (began_s,) = scripts.starts_s[hook]
            await asyncio.sleep(began_s + 29.9 - now_s())
            assert list(cluster.moves.notices()) == []
            await asyncio.sleep(0.2)
            assert [(notice.name, notice.state) for notice in cluster.moves.notices()] == [(hook, "HookSlow")]

    scripts.install(HookEvent.ACQUIRE, acquire_s)
    scripts.install(HookEvent.REACQUIRE)
    run(main())


def test_failure_is_repeated_after_two_seconds_and_at_last_once_a_minute(scripts: Scripts) -> None:
    async def main() -> None:
        async with scripts.owning():
            await asyncio.sleep(200)

    scripts.install(HookEvent.ACQUIRE, takes_s=0)
    scripts.install(HookEvent.REACQUIRE, takes_s=0)
    run(main())
    starts_s = [*scripts.starts_s[HookEvent.ACQUIRE], *scripts.starts_s[HookEvent.REACQUIRE]]
    assert [later_s - start_s for start_s, later_s in itertools.pairwise(starts_s)] == [2, 4, 8, 16, 32, 60, 60]


def test_reacquire_that_is_installed_after_a_failure_runs_within_two_seconds(scripts: Scripts) -> None:
    async def main() -> None:
        async with scripts.owning():
            await asyncio.sleep(100.5)
            scripts.install(HookEvent.REACQUIRE)
            await asyncio.sleep(2)
            assert HookEvent.REACQUIRE in scripts.starts_s

    scripts.install(HookEvent.ACQUIRE, takes_s=0)
    run(main())


def test_new_hooks_take_effect_within_five_seconds(scripts: Scripts) -> None:
    async def main() -> None:
        scripts.hooks.start()
        await asyncio.sleep(0.1)
        scripts.install(HookEvent.BEFORE_ACQUIRE)
        scripts.install(HookEvent.VERDICT_CHANGED)
        await scripts.hooks.has_verdict_hook.wait()
        assert (now_s(), scripts.hooks.delays_addresses) == (5, True)

    run(main())
