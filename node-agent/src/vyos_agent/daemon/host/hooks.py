"""Run the administrator's executables when a group is acquired or released and when an address conflicts.

They are in one directory and have the following names. All are optional.

    before-acquire   runs before the group's addresses are added, which wait for it at most BEFORE_S
    acquire          runs when the kernel has the group's addresses, and again whenever one had to be added again
    reacquire        runs after a failed acquire until it succeeds, and when a peer returns (`acquire_repeats`)
    release          runs when the group has been released, or a planned move is cancelled after before-acquire
    standby          runs when this member starts as a standby of the group
    conflict         runs when another host on the LAN replies for one of the group's addresses
    verdict-changed  runs beside the others when the group's verdict has changed (`verdict_hook`)

Each is run as `PATH EVENT CLUSTER GROUP`, without a shell, with a minimal environment and the details in VYOS_CLUSTER_*
variables. The hooks of one group run one at a time, in the order of the events, and are killed at their timeout.
The background jobs of a hook that ends by itself keep running.

Any host on the LAN can cause the event conflict, and must not be able to harm the other hooks in this way. So these
events wait apart: they run only while no other event waits, and neither shorten nor displace another hook. Only the
newest conflict of each address waits.

A hook's output may have secrets, so it goes only to the node's journal. A daemon in a container has the host's systemd
run the hooks, because the container has none of the host's programs.

The directory is read in a separate thread: a disk may take seconds, and nothing else must wait for it.
"""

from __future__ import annotations

import asyncio
import collections
import dataclasses
import logging
from collections.abc import Awaitable, Callable, Collection, Mapping
from pathlib import Path
from typing import Protocol

from vyos_agent.daemon.host import hook_names, script_permissions
from vyos_agent.daemon.host.script_permissions import Permissions
from vyos_agent.daemon.process import background
from vyos_agent.daemon.process.detached_worker import DetachedWorker
from vyos_api.escaping import printable
from vyos_api.host_units import HOOKS_HINT, SCRIPT_HINT
from vyos_api.runtime.log_format import ClusterLogger
from vyos_api.states import HookEvent
from vyos_api.status.finding import Finding

logger = logging.getLogger(__name__)

BEFORE_S = 2.0
"""The longest time that addresses wait for a hook. In a takeover, they are unreachable until then."""
HOOK_S = 120.0
"""The timeout of the other hooks. It allows for the start of a unit, to which systemd gives 90 s by default."""
CONTENDED_S = 10.0
"""The timeout, also counted from the hook's start, once another hook of its group waits or the daemon stops."""
POLL_S = 0.1
"""How often to look whether anything waits for a hook that is older than CONTENDED_S."""
SCAN_S = 5.0
"""How often the directory is checked for new and removed hooks, and for their permissions."""
QUEUE_MAX = 16
"""How many conflicts, and how many other events, may wait in one group. If more arrive, the oldest is dropped."""
PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
AS_ROOT = {"PATH": PATH, "HOME": "/root", "USER": "root", "LOGNAME": "root"}
"""What scripts expect of root's shell. Programs such as mysql and hcloud find their credentials by HOME."""
READ_OUTPUT = "journalctl -u 'vyos-cluster*'"
"""The command that shows the output of scripts, whether the daemon's unit or a transient unit has run them."""
NO_DIRECTORY = Finding("this daemon runs no scripts", SCRIPT_HINT)

HookResult = str | None
"""What went wrong, "" for success, or None if the hook was not run, usually because it does not exist."""


@dataclasses.dataclass(frozen=True, slots=True)
class HookCall:
    """One run of an executable."""

    event: str
    """A `HookEvent`, or "check" for a health check."""
    cluster: str
    group: str
    facts: Mapping[str, str] = dataclasses.field(default_factory=dict)
    """Additional environment variables, without the prefix VYOS_CLUSTER_."""

    def argv(self, path: Path) -> list[str]:
        """Return the command line."""
        return [str(path), self.event, self.cluster, self.group]

    def environment(self) -> dict[str, str]:
        """Return the whole environment of the executable. Each value is one line, as the header of a mail must be."""
        facts = {"EVENT": str(self.event), "CLUSTER": self.cluster, "GROUP": self.group, **self.facts}
        return {**AS_ROOT, **{f"VYOS_CLUSTER_{name}": printable(value) for name, value in facts.items()}}


_Queue = collections.deque[tuple[HookCall, asyncio.Future[HookResult]]]
"""Events whose hooks have not started, each with the future for its result."""


@dataclasses.dataclass(frozen=True, slots=True)
class _Backlog:
    """The waiting events of one group."""

    events: _Queue = dataclasses.field(default_factory=collections.deque)
    """All except the conflicts."""
    conflicts: _Queue = dataclasses.field(default_factory=collections.deque)


class Executor(Protocol):
    """Runs an executable and kills it at its timeout."""

    async def run(self, argv: list[str], environment: dict[str, str], limit_s: float) -> str:
        """Run an executable. Returns what went wrong, or "" for success; its failure raises no exception."""

    async def run_hook(self, argv: list[str], environment: dict[str, str], limit_s: float) -> str:
        """Like `run`, but leave the background jobs of an executable that exits by itself, with any exit code."""

    async def run_quietly(
        self, argv: list[str], environment: dict[str, str], limit_s: float, failures: int
    ) -> str | None:
        """Run a check's executable, which has failed `failures` times in a row. Log its output once per series.

        Returns the error, "" for success, or None if it was not tried.
        """


class Hooks:
    """Runs the hooks of all clusters, in order for each group. There is one per daemon."""

    def __init__(
        self,
        directory: Path | None,
        executor: Executor,
        inspect: Callable[[Path, str], Permissions | None] = script_permissions.inspect,
    ) -> None:
        """Without a `directory`, no hook is run."""
        self._directory = directory
        self._executor = executor
        self._inspect = inspect
        self._reader = DetachedWorker("hooks")
        self._surveyor = DetachedWorker("survey")
        """A thread of its own, because a link to a hung NFS mount must not block the scripts that are due."""
        self._backlogs: dict[tuple[str, str], _Backlog] = {}
        self._tasks: dict[tuple[str, str], asyncio.Task[None]] = {}
        self._logged_refusals: dict[str, str] = {}
        """Why each script may not run, as it was logged."""
        self.permissions: dict[str, Permissions] = {}
        """The latest permissions of the existing hooks and executables of checks, by file name."""
        self.misnamed: dict[str, str] = {}
        """The files that were probably meant as hooks, by the name that they would need."""
        self.check_commands: dict[str, Collection[str]] = {}
        """The executables of the configured checks, by cluster. Each cluster sets its own."""
        self._check_failures: dict[tuple[str, ...], int] = {}
        """How many runs in a row have failed, for each check that fails. It only selects the run whose output is
        logged. The verdict is up to `Damping`, which also counts a missing executable as a failed run."""
        self._scans: list[asyncio.Task[None]] = []
        self._is_closing = False
        self.delays_addresses = False
        """Whether the latest scan found a before-acquire hook."""
        self.listeners: list[Callable[[], None]] = []
        """Called when `delays_addresses`, `permissions` or `misnamed` has changed."""
        self.has_verdict_hook = asyncio.Event()
        """Set if the latest scan found a verdict-changed hook."""

    @property
    def are_off(self) -> bool:
        """Whether there is no directory, so that this daemon cannot even tell whether the node has hooks."""
        return self._directory is None

    @property
    def follow_ownership(self) -> bool:
        """Whether a hook exists that runs when this member gets a group, or stands by."""
        events = (HookEvent.BEFORE_ACQUIRE, HookEvent.ACQUIRE, HookEvent.RELEASE, HookEvent.STANDBY)
        return any(event in self.permissions for event in events)

    @property
    def precede_claim(self) -> bool:
        """Whether the hook before-acquire exists."""
        return HookEvent.BEFORE_ACQUIRE in self.permissions

    def start(self) -> None:
        """Call `scan` and `survey` every SCAN_S, or log that hooks are off."""
        if self.are_off:
            logger.info("hooks are off: %s", HOOKS_HINT)
            return
        self._scans.append(background.start("hook scan", lambda: _repeat(self.scan)))
        self._scans.append(background.start("hook survey", lambda: _repeat(self.survey)))

    async def survey(self) -> None:
        """Update `permissions` for all scripts, and `misnamed`, so that faults are reported before a script is due."""
        if self._directory is None:
            return
        commands = [command for of_cluster in self.check_commands.values() for command in of_cluster]
        await self._read_permissions(self._surveyor, *HookEvent, *commands)
        loop = asyncio.get_running_loop()
        misnamed = await loop.run_in_executor(self._surveyor, hook_names.misnamed, self._directory, commands)
        if misnamed != self.misnamed:
            self.misnamed = misnamed
            self._notify()

    async def scan(self) -> None:
        """Update `delays_addresses` and `has_verdict_hook`."""
        await self._read_permissions(self._reader, HookEvent.BEFORE_ACQUIRE, HookEvent.VERDICT_CHANGED)
        if self._path_or_log_refusal(HookEvent.VERDICT_CHANGED):
            self.has_verdict_hook.set()
        else:
            self.has_verdict_hook.clear()
        exists = self._path_or_log_refusal(HookEvent.BEFORE_ACQUIRE) is not None
        if exists != self.delays_addresses:
            state = "found: new addresses wait for it" if exists else "removed: new addresses wait for no hook"
            logger.info("hook %s %s", HookEvent.BEFORE_ACQUIRE, state)
            self.delays_addresses = exists
            self._notify()

    def call(self, call: HookCall) -> asyncio.Future[HookResult]:
        """Queue a hook behind its group's earlier hooks. The future completes when the hook ends or is not found.

        Cancelling the future drops the hook, or kills it.
        """
        done: asyncio.Future[HookResult] = asyncio.get_running_loop().create_future()
        if self._directory is None:
            done.set_result(None)
            return done
        key = (call.cluster, call.group)
        if key not in self._backlogs:
            self._backlogs[key] = _Backlog()
            self._tasks[key] = background.start(f"hooks of {call.cluster}/{call.group}", lambda: self._work(key))
        backlog = self._backlogs[key]
        queue = backlog.conflicts if call.event == HookEvent.CONFLICT else backlog.events
        if queue is backlog.conflicts and _replace_conflict(queue, call, done):
            return done
        if len(queue) >= QUEUE_MAX:
            dropped, waiter = queue.popleft()
            log = ClusterLogger(logger, f"{dropped.cluster}/{dropped.group}")
            log.error("hook %s skipped: too many are waiting", dropped.event)
            _end(waiter)
        queue.append((call, done))
        return done

    def drop_conflicts(self, cluster: str, group: str) -> None:
        """Drop the conflicts that wait in a group. A hook that already runs is left alone."""
        backlog = self._backlogs.get((cluster, group))
        while backlog is not None and backlog.conflicts:
            _, waiter = backlog.conflicts.popleft()
            _end(waiter)

    async def run(self, call: HookCall) -> HookResult:
        """Run a hook now, outside its group's queue. A cancellation kills it."""
        try:
            return await self._run(call)
        except Exception:
            ClusterLogger(logger, f"{call.cluster}/{call.group}").exception("hook %s cannot be run", call.event)
            return "internal error"

    async def check(self, command: str, limit_s: float, call: HookCall) -> str | None:
        """Run an executable from the directory for a health check, without waiting for hooks.

        Returns what went wrong, "" for success, or None if it could not be tried.
        """
        if self._directory is None:
            return f"{command}: {NO_DIRECTORY.fact}"
        path = await self._find(command)
        if path is None:
            return f"{command}: {self._why_not_run(command) or f'not in {self._directory}'}"
        key = (call.cluster, call.group, *call.facts.values())
        failures = self._check_failures.pop(key, 0)
        problem = await self._executor.run_quietly(call.argv(path), call.environment(), limit_s, failures)
        if problem:
            self._check_failures[key] = failures + 1
        return f"{command}: {problem}" if problem else problem

    async def obstacle(self, command: str, *, may_link_to_volume: bool) -> Finding | None:
        """Return why the executable of a check would not be run now.

        With `may_link_to_volume`, a broken link is no obstacle: its target may be on a volume that an owner mounts.
        """
        if self._directory is None:
            return NO_DIRECTORY
        await self._read_permissions(self._reader, command)
        permissions = self.permissions.get(command)
        if permissions is None:
            return Finding(f"{command} is not in {self._directory}", "install it there, or correct the field")
        return None if permissions.is_broken_link and may_link_to_volume else self._refusal(command)

    async def close(self) -> None:
        """Run the waiting hooks, for at most CONTENDED_S."""
        self._is_closing = True
        for scan in self._scans:
            scan.cancel()
        tasks = list(self._tasks.values())
        if tasks:
            await asyncio.wait(tasks, timeout=CONTENDED_S)
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
        self._reader.close()
        self._surveyor.close()

    async def _find(self, name: str) -> Path | None:
        """Return the path of a script if it exists and root may run it now."""
        await self._read_permissions(self._reader, name)
        return self._path_or_log_refusal(name)

    async def _read_permissions(self, worker: DetachedWorker, *names: str) -> None:
        """Update `permissions` for these scripts from the disk."""
        directory = self._directory
        if directory is None:
            return
        inspected = await asyncio.get_running_loop().run_in_executor(
            worker, lambda: {name: self._inspect(directory, name) for name in names}
        )
        latest = self.permissions | inspected
        existing = {name: permissions for name, permissions in latest.items() if permissions is not None}
        if existing != self.permissions:
            self.permissions = existing
            self._notify()

    def _notify(self) -> None:
        for listener in tuple(self.listeners):
            listener()

    async def _work(self, key: tuple[str, str]) -> None:
        backlog = self._backlogs[key]
        while queue := backlog.events or backlog.conflicts:
            call, done = queue.popleft()
            if not done.cancelled():
                await self._run_unless_cancelled(call, done)
        del self._backlogs[key], self._tasks[key]

    async def _run_unless_cancelled(self, call: HookCall, done: asyncio.Future[HookResult]) -> None:
        running = asyncio.create_task(self._run_unless_contended(call))
        done.add_done_callback(lambda _: running.cancel())
        try:
            _end(done, await running)
        except asyncio.CancelledError:
            daemon_stops = self._tasks[call.cluster, call.group].cancelling()
            log = ClusterLogger(logger, f"{call.cluster}/{call.group}")
            log.warning(
                "hook %s: killed: %s", call.event, "the daemon stops" if daemon_stops else "the group is released"
            )
            if daemon_stops:
                raise
        finally:
            _end(done)

    async def _run_unless_contended(self, call: HookCall) -> HookResult:
        """Run a queued hook, and kill it if it is older than CONTENDED_S while something waits for it."""
        timeout = asyncio.timeout(None)
        contention = asyncio.create_task(self._expire_on_contention(timeout, self._backlogs[call.cluster, call.group]))
        try:
            async with timeout:
                return await self.run(call)
        except TimeoutError:
            problem = f"killed: it did not end in {CONTENDED_S:g} s, and {contention.result()}"
            ClusterLogger(logger, f"{call.cluster}/{call.group}").warning("hook %s: %s", call.event, problem)
            return problem
        finally:
            contention.cancel()

    async def _expire_on_contention(self, timeout: asyncio.Timeout, backlog: _Backlog) -> str:
        """Expire the timeout of the running hook when its time is up. Returns the reason."""
        await asyncio.sleep(CONTENDED_S)
        while not (reason := await self._contention(backlog)):  # noqa: ASYNC110 (only while a slow hook runs)
            await asyncio.sleep(POLL_S)
        timeout.reschedule(asyncio.get_running_loop().time())
        return reason

    async def _contention(self, backlog: _Backlog) -> str:
        """Return what waits for the running hook and so shortens it, or ""."""
        await self._first_with_hook(backlog.conflicts)  # without a hook, they must not pile up and be logged as skipped
        if waiting := await self._first_with_hook(backlog.events):
            return f"the hook {waiting.event} was waiting"
        return "the daemon stops" if self._is_closing else ""

    async def _first_with_hook(self, queue: _Queue) -> HookCall | None:
        """Return the first event of a queue that will run a hook, and drop those before it."""
        while queue:
            call, done = queue[0]
            if await self._find(call.event) is not None and not done.done():
                return call
            _end(done)
            if (call, done) in queue:  # a full queue may have dropped it meanwhile
                queue.popleft()
        return None

    async def _run(self, call: HookCall) -> HookResult:
        path = await self._find(call.event)
        if path is None:
            return None
        began = asyncio.get_running_loop().time()
        limit_s = BEFORE_S if call.event == HookEvent.BEFORE_ACQUIRE else HOOK_S
        problem = await self._executor.run_hook(call.argv(path), call.environment(), limit_s)
        took_ms = int((asyncio.get_running_loop().time() - began) * 1000)
        log = ClusterLogger(logger, f"{call.cluster}/{call.group}")
        level = logging.WARNING if problem else logging.INFO
        log.log(level, "hook %s: %s (%d ms)", call.event, problem or "done", took_ms)
        return problem

    def _path_or_log_refusal(self, name: str) -> Path | None:
        """Return the path of a script if `permissions` let root run it. Otherwise, log the reason once."""
        if self._directory is None or name not in self.permissions:
            return None
        refusal = self._why_not_run(name)
        if not refusal:
            if self._logged_refusals.pop(name, None):
                logger.info("hook %s may run again", name)
            return self._directory / name
        if refusal not in self._logged_refusals.values():
            logger.error("hook not run: %s", refusal)
        self._logged_refusals[name] = refusal
        return None

    def _why_not_run(self, name: str) -> str:
        """Return why root does not run a script, and the repair; "" if it does, or if the script does not exist."""
        refusal = self._refusal(name)
        return f"{refusal.fact}; {refusal.advice}" if refusal else ""

    def _refusal(self, name: str) -> Finding | None:
        permissions = self.permissions.get(name)
        if permissions is None or not permissions.refusal:
            return None
        return Finding(permissions.refusal, permissions.repair)


async def _repeat(scan: Callable[[], Awaitable[None]]) -> None:
    while True:
        await scan()
        await asyncio.sleep(SCAN_S)


def _replace_conflict(queue: _Queue, call: HookCall, done: asyncio.Future[HookResult]) -> bool:
    """Put a conflict in the place of the waiting one for the same address. Returns whether there was one."""
    for position, (waiting, waiter) in enumerate(queue):
        if waiting.facts.get("ADDRESS") == call.facts.get("ADDRESS"):
            queue[position] = (call, done)
            _end(waiter)
            return True
    return False


def _end(waiter: asyncio.Future[HookResult], result: HookResult = None) -> None:
    if not waiter.done():
        waiter.set_result(result)
