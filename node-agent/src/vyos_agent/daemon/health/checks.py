"""Run the health checks of all clusters in a separate thread with its own event loop.

Heartbeats never wait for a check. The heartbeat thread only passes on configurations and ownership, and receives
changed verdicts. It also starts executables and asks for units, without blocking, because its event loop has the
connection to systemd. The core decides what a verdict means for a group.
"""

from __future__ import annotations

import asyncio
import contextlib
import functools
import threading
from collections.abc import Callable, Collection, Coroutine, Mapping
from typing import Any

from vyos_agent.core.events import Checked
from vyos_agent.daemon.health import probes
from vyos_agent.daemon.health.scheduled_check import Probe, ScheduledCheck
from vyos_agent.daemon.host.hooks import HookCall, Hooks
from vyos_agent.daemon.host.services import HostServices
from vyos_agent.daemon.kernel.rtnetlink import Link
from vyos_agent.daemon.process import background, realtime
from vyos_api import service_checks
from vyos_api.agent.node_config import Check, ExecProbe, HttpProbe, LinkProbe, NodeConfig, TcpProbe, UnitProbe

SPREAD_S = 1.0
"""The first runs are spread over this time, or over one interval if that is shorter."""
JOIN_S = 5.0

Key = tuple[str, str]
"""The names of a group and of its check."""
Problems = Mapping[str, Mapping[str, str]]
"""Why checks fail, by group and check."""


class Checks:
    """The checks of all clusters. There is one per daemon; use it in the heartbeat thread."""

    def __init__(self, hooks: Hooks, services: HostServices, links: Callable[[str], Link | None]) -> None:
        self.hooks = hooks
        self.services = services
        self.links = links
        self.heartbeats = asyncio.get_running_loop()
        """The event loop of the heartbeat thread."""
        self._loop: asyncio.AbstractEventLoop | None = None
        """The event loop of the thread of the checks."""
        self._thread: threading.Thread
        self._started: asyncio.Future[None] | None = None

    def open(self, cluster: str, on_result: Callable[[Checked, Problems], None]) -> ClusterChecks:
        """Add a cluster. `on_result` is called with all results when one changes."""
        return ClusterChecks(self, cluster, on_result)

    def post(self, action: Callable[..., None], *arguments: Any) -> None:
        """Call a function in the thread of the checks. The first call starts the thread."""
        if self._loop is None:
            self._loop = asyncio.new_event_loop()
            self._started = background.start("thread of the checks", self._start_thread)
        self._loop.call_soon_threadsafe(action, *arguments)

    async def close(self) -> None:
        """End the thread, after all clusters are closed."""
        if self._loop is not None and self._started is not None:
            with contextlib.suppress(TimeoutError):  # the thread cannot be started
                await asyncio.wait_for(self._started, JOIN_S)
                self._loop.call_soon_threadsafe(self._loop.stop)
                await asyncio.to_thread(self._thread.join, JOIN_S)

    async def _start_thread(self) -> None:
        self._thread = threading.Thread(target=self._work, name="checks", daemon=True)
        await asyncio.to_thread(self._thread.start)  # `start` blocks until the new thread gets a processor

    def _work(self) -> None:
        loop = self._loop
        assert loop is not None
        realtime.use_worker_priority()
        try:
            loop.run_forever()
            loop.run_until_complete(_cancel_all())
        finally:
            loop.close()


class ClusterChecks:
    """The checks of one cluster on this node."""

    def __init__(self, checks: Checks, cluster: str, on_result: Callable[[Checked, Problems], None]) -> None:
        self.proxy_may_restart: frozenset[str] = frozenset()
        """The groups whose checks of Services outlast a restart of kube-proxy. The heartbeat thread replaces it."""
        self._checks = checks
        self._cluster = cluster
        self._on_result: Callable[[Checked, Problems], None] | None = on_result
        self._scheduled: dict[Key, ScheduledCheck] = {}
        """The scheduled checks. Only the thread of the checks uses them."""
        self._ownerless: frozenset[str] = frozenset()
        self._rechecks: dict[str, asyncio.Task[None]] = {}

    # -- called in the heartbeat thread

    def set(self, config: NodeConfig, owned: frozenset[str] = frozenset()) -> None:
        """Set the periodic checks, keeping existing verdicts. In the `owned` groups, `when: Owner` checks run."""
        mine = [group for group in config.groups if config.node in group.members]
        checks = {(group.name, check.name): check for group in mine for check in group.all_checks}
        wanted = {key: check for key, check in checks.items() if check.runs_on(config.node) and check.periodic}
        self._checks.post(self._set, wanted, config.node, owned)

    def own(self, group: str, *, owns: bool) -> None:
        """Begin or end the checks of a group that have `when: Owner`."""
        self._checks.post(self._own, group, owns)

    def set_ownerless(self, groups: frozenset[str]) -> None:
        """Record which groups have no owner."""
        self._checks.post(self._set_ownerless, groups)

    def recheck(self, group: str, on_passed: Callable[[frozenset[str]], None]) -> None:
        """Run a standby's checks of a group now, except those that have failed.

        If all pass, call `on_passed` with the names of those that have recently had a failed run. A check that was not
        run is not named: it may have failed for days, which says nothing about the owner's fault.
        """
        self._checks.post(self._start_recheck, group, functools.partial(self._recheck, group, on_passed))

    def repeat_failed(self, group: str, names: Collection[str], on_done: Callable[[], None]) -> None:
        """Run those of the named checks now that have failed. Call `on_done` after their results are reported."""
        self._checks.post(self._start_recheck, group, functools.partial(self._repeat_failed, group, names, on_done))

    def close(self) -> None:
        """End all checks, and report nothing afterwards."""
        self._on_result = None
        self._checks.post(self._set, {}, "", frozenset())

    def _deliver(self, checked: Checked, problems: Problems) -> None:
        if self._on_result is not None:
            self._on_result(checked, problems)

    # -- called in the thread of the checks

    def _set(self, wanted: Mapping[Key, Check], node: str, owned: frozenset[str]) -> None:
        while self._rechecks:  # they may wait for a run that is cancelled below
            _, recheck = self._rechecks.popitem()
            recheck.cancel()
        for key in [key for key in self._scheduled if key not in wanted]:
            self._scheduled.pop(key).stop()

        for position, (key, spec) in enumerate(wanted.items()):
            group, _ = key
            check = self._scheduled.get(key)
            if check is not None and check.spec == spec:
                continue
            if check is None:
                check = ScheduledCheck(
                    f"{self._cluster}/{group}", spec, self._report, self._checks.services.is_systemd_busy
                )
                self._scheduled[key] = check
                check.own(owns=group in owned)
                check.set_ownerless(is_ownerless=group in self._ownerless)
            first_s = min(SPREAD_S, spec.interval_ms / 1000) * position / len(wanted)
            check.start(spec, self._probe(group, spec, node), first_s)
        self._report()

    def _own(self, group: str, owns: bool) -> None:
        for (name, _), check in self._scheduled.items():
            if name == group:
                check.own(owns=owns)

    def _set_ownerless(self, groups: frozenset[str]) -> None:
        self._ownerless = groups
        for (group, _), check in self._scheduled.items():
            check.set_ownerless(is_ownerless=group in groups)

    def _start_recheck(self, group: str, run: Callable[[], Coroutine[Any, Any, None]]) -> None:
        if group in self._rechecks:
            self._rechecks[group].cancel()
        self._rechecks[group] = asyncio.get_running_loop().create_task(run())

    async def _recheck(self, group: str, on_passed: Callable[[frozenset[str]], None]) -> None:
        of_group = (check for (name, _), check in self._scheduled.items() if name == group)
        of_standby = (check for check in of_group if check.spec.when != "Owner" and not check.spec.of_service)
        passing = [check for check in of_standby if check.passes is not False]
        if all(await asyncio.gather(*(check.recheck() for check in passing))):
            recently_failed = frozenset(check.spec.name for check in passing if check.has_failed_recently)
            self._call_back(on_passed, recently_failed)

    async def _repeat_failed(self, group: str, names: Collection[str], on_done: Callable[[], None]) -> None:
        named = [self._scheduled[group, name] for name in names if (group, name) in self._scheduled]
        await asyncio.gather(*(check.recheck() for check in named if check.passes is False))
        self._call_back(on_done)

    def _probe(self, group: str, spec: Check, node: str) -> Probe:
        """Return the function that runs a check once, within its timeout."""
        limit_s = spec.timeout_ms / 1000
        match spec.probe:
            case TcpProbe():
                return functools.partial(_limited, functools.partial(probes.tcp, spec.probe), limit_s)
            case HttpProbe() if spec.name.startswith(service_checks.PREFIX):
                probe = probes.ServiceProbe(spec.probe, lambda: group in self.proxy_may_restart)
                return functools.partial(_limited, probe, limit_s)
            case HttpProbe():
                return functools.partial(_limited, functools.partial(probes.http, spec.probe), limit_s)
            case ExecProbe(command):
                call = HookCall("check", self._cluster, group, {"NODE": node, "CHECK": spec.name})
                return functools.partial(self._in_heartbeat_thread, self._checks.hooks.check, command, limit_s, call)
            case UnitProbe():
                return functools.partial(self._in_heartbeat_thread, self._unit, spec.probe, limit_s)
            case LinkProbe():
                return functools.partial(self._in_heartbeat_thread, self._link, spec.probe)
            case _:
                raise AssertionError(f"check {spec.name} is not periodic")

    async def _in_heartbeat_thread(
        self, run: Callable[..., Coroutine[Any, Any, str | None]], *arguments: Any
    ) -> str | None:
        return await asyncio.wrap_future(asyncio.run_coroutine_threadsafe(run(*arguments), self._checks.heartbeats))

    async def _unit(self, probe: UnitProbe, limit_s: float) -> str | None:
        return await probes.unit(probe, self._checks.services.connection(), limit_s)

    async def _link(self, probe: LinkProbe) -> str:
        return probes.link(probe, self._checks.links)

    def _report(self) -> None:
        results: dict[str, dict[str, bool]] = {}
        problems: dict[str, dict[str, str]] = {}
        for (group, name), check in self._scheduled.items():
            if check.passes is not None:
                results.setdefault(group, {})[name] = check.passes
            if check.passes is False:
                problems.setdefault(group, {})[name] = check.problem
        recovering = frozenset(key for key, check in self._scheduled.items() if check.is_recovering)
        self._call_back(self._deliver, Checked(results, recovering), problems)

    def _call_back(self, action: Callable[..., None], *arguments: Any) -> None:
        """Call a function in the heartbeat thread."""
        with contextlib.suppress(RuntimeError):  # the daemon has ended
            self._checks.heartbeats.call_soon_threadsafe(action, *arguments)


async def _cancel_all() -> None:
    tasks = asyncio.all_tasks() - {asyncio.current_task()}
    for task in tasks:
        task.cancel()
    await asyncio.gather(*tasks, return_exceptions=True)


async def _limited(probe: Probe, limit_s: float) -> str | None:
    try:
        async with asyncio.timeout(limit_s):
            return await probe()
    except TimeoutError:
        return f"timed out after {limit_s:g} s"
