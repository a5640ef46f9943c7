"""Run an executable on the host as a transient unit of its systemd, for a daemon in a container."""

from __future__ import annotations

import asyncio
import contextlib
import os
import secrets
from collections.abc import Awaitable, Callable

from dbus_fast import Variant

from vyos_agent.daemon.host import script_faults
from vyos_agent.daemon.host.systemd import Properties, Systemd, SystemdError, SystemdUnreachable

POLL_S = 0.02
POLL_MAX_S = 0.5
"""The longest interval between two checks of the unit's state. The interval starts at POLL_S and increases."""
USEC = 1_000_000
KILL_S = 1.0
"""Time for the unit to end after SIGTERM, before systemd sends SIGKILL."""
STOP_S = 2 * KILL_S
"""How long to wait for the end of a unit whose run was cancelled."""
SLACK_S = 5.0
"""The extra time that systemd gets to end a unit on a busy host."""
DESCRIPTION_MAX = 200
"""How many characters of a command the journal shows. Without a limit, it would get all rules of a fence."""
QUIET: Properties = {
    "StandardOutput": Variant("s", "null"),
    "StandardError": Variant("s", "null"),
    "LogLevelMax": Variant("i", 2),
}
"""Properties of a unit that runs frequently: no output, and no log lines from systemd below "critical"."""
KEEP_JOBS: Properties = {
    "RemainAfterExit": Variant("b", True),
    "SuccessExitStatus": Variant("(aiai)", [list(range(1, 256)), []]),
}
"""Properties of a unit that stays active after any exit code. systemd kills the processes of one that ends or fails."""
PREFIX = "vyos-cluster"

_Outcome = int | str
"""The exit code of an executable, or why it has none."""


class HookUnits:
    """Runs hooks in units that stay active for their background jobs, and removes the units that have no process left.

    With KillMode=process instead, a timeout would spare the hook's children. With ExitType=cgroup, units would stay
    forever on cgroup v1, where systemd can miss the end of an orphan. So each hook's end removes the empty units,
    including those of a previous daemon.
    """

    def __init__(self) -> None:
        self._running: set[str] = set()
        """The units whose result has yet to be read."""
        self._needs_sweep = False
        self._sweeping: asyncio.Task[None] | None = None

    async def run(self, systemd: Systemd, argv: list[str], environment: dict[str, str], limit_s: float) -> str:
        """Run a hook with its output in the host's journal. Returns what went wrong, or "" for success."""
        unit = _name("hook", argv)
        self._running.add(unit)
        try:
            properties = _properties(argv, environment, limit_s) | KEEP_JOBS
            return await _script_failure(argv[0], await _run(systemd, unit, properties, limit_s, _hook_end))
        except SystemdUnreachable as error:
            return f"systemd cannot be reached: {error}"
        finally:
            self._running.remove(unit)
            self._needs_sweep = True
            if self._sweeping is None or self._sweeping.done():  # in a task, because addresses may wait for this hook
                self._sweeping = asyncio.create_task(self._sweep(systemd), name="remove hook units")

    async def close(self) -> None:
        """Wait until cancelled hooks are stopped and empty units removed, for at most STOP_S."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(STOP_S):
                while self._running:  # noqa: ASYNC110 (only at the daemon's exit)
                    await asyncio.sleep(POLL_S)
                if self._sweeping is not None:
                    await self._sweeping

    async def _sweep(self, systemd: Systemd) -> None:
        while self._needs_sweep:
            self._needs_sweep = False
            with contextlib.suppress(SystemdError, SystemdUnreachable):  # the next hook's end tries again
                for unit in await systemd.names(f"{PREFIX}-hook-*"):
                    if unit not in self._running:
                        await _remove_if_empty(systemd, unit)


async def _remove_if_empty(systemd: Systemd, unit: str) -> None:
    with contextlib.suppress(SystemdError):  # the unit is gone
        if await _has_exited(systemd, unit) and not await systemd.has_processes(unit):
            await systemd.stop_unit(unit)


async def _has_exited(systemd: Systemd, unit: str) -> bool:
    """Return whether the executable of a unit with KEEP_JOBS has exited by itself. Other units are never active."""
    return (await systemd.state(unit, watch=False)).active == "active"


async def run(systemd: Systemd, argv: list[str], environment: dict[str, str], limit_s: float) -> str:
    """Run an executable with its output in the host's journal. Returns what went wrong, or "" for success."""
    try:
        outcome = await _run(systemd, _name("hook", argv), _properties(argv, environment, limit_s), limit_s, _end)
    except SystemdUnreachable as error:
        return f"systemd cannot be reached: {error}"
    if isinstance(outcome, str):
        return outcome
    fault = f"{argv[0]} is probably missing on the node" if outcome == script_faults.NOT_STARTED else ""
    return script_faults.exit_text(outcome, fault) if outcome else ""


async def run_quietly(
    systemd: Systemd, argv: list[str], environment: dict[str, str], limit_s: float, failures: int
) -> str | None:
    """Run an executable that has failed `failures` times in a row. Returns None while systemd may only be busy.

    Its output must not pass through this container, so where it goes is decided before the result is known. Only the
    run after the first failure writes to the journal.
    """
    output = {} if failures == 1 else QUIET
    try:
        properties = _properties(argv, environment, limit_s) | output
        return await _script_failure(argv[0], await _run(systemd, _name("check", argv), properties, limit_s, _end))
    except SystemdUnreachable as error:
        return None if systemd.is_busy else f"systemd cannot be reached: {error}"


async def _script_failure(path: str, outcome: _Outcome) -> str:
    """Return what went wrong with a script in the directory of the hooks, which the container shares with the host."""
    if isinstance(outcome, str):
        return outcome
    if not outcome:
        return ""
    fault = await asyncio.to_thread(script_faults.explain, path, outcome, sees_host=False)
    return script_faults.exit_text(outcome, fault)


def _name(purpose: str, argv: list[str]) -> str:
    return f"{PREFIX}-{purpose}-{os.path.basename(argv[0])}-{secrets.token_hex(8)}.service"


async def _run(
    systemd: Systemd,
    unit: str,
    properties: Properties,
    limit_s: float,
    end: Callable[[Systemd, str, float], Awaitable[_Outcome]],
) -> _Outcome:
    """Start a unit, and return the result for which `end` waits."""
    try:
        async with asyncio.timeout(limit_s + KILL_S + SLACK_S):
            await systemd.tried()  # at the first request, there may be no connection yet
            await systemd.start_transient(unit, properties)
            return await end(systemd, unit, limit_s)
    except asyncio.CancelledError:
        stopping = asyncio.create_task(_stop(systemd, unit, limit_s))
        while not stopping.done():
            # A second cancellation, as by the daemon's exit right after a timeout, must not leave the unit running.
            with contextlib.suppress(asyncio.CancelledError):
                await asyncio.shield(stopping)
        raise
    except TimeoutError:
        if systemd.is_busy:
            raise SystemdUnreachable("it is busy") from None
        if systemd.problem:
            raise SystemdUnreachable(systemd.problem) from None
        return f"{unit} did not stop after its timeout"
    except SystemdError as error:
        return f"systemd rejected the request: {error}"


async def _stop(systemd: Systemd, unit: str, limit_s: float) -> None:
    """Kill the processes of a unit, unless only background jobs are left."""
    with contextlib.suppress(SystemdError, SystemdUnreachable, TimeoutError):  # the unit may have ended
        async with asyncio.timeout(STOP_S):
            if systemd.is_busy:
                await systemd.tried()  # the bus may be restarting
            with contextlib.suppress(TimeoutError):  # a busy systemd must still get the stop, and executes it later
                if await asyncio.wait_for(_has_exited(systemd, unit), POLL_MAX_S):
                    return
            await systemd.stop_unit(unit)
            await _end(systemd, unit, limit_s)


async def _hook_end(systemd: Systemd, unit: str, limit_s: float) -> _Outcome:
    """Like `_end`, but outlast a restart of the bus: the hook keeps running, and the next one must not overlap it."""
    while True:
        with contextlib.suppress(SystemdUnreachable):
            return await _end(systemd, unit, limit_s)
        await asyncio.sleep(POLL_MAX_S)


async def _end(systemd: Systemd, unit: str, limit_s: float) -> _Outcome:
    """Wait until the executable has ended."""
    wait_s = POLL_S
    while not (state := await systemd.state(unit, watch=False)).at_rest:
        if state.active == "active":  # see KEEP_JOBS
            _, status = await systemd.result(unit)
            return status
        await asyncio.sleep(wait_s)
        wait_s = min(POLL_MAX_S, 1.5 * wait_s)
    if state.active != "failed":
        return 0
    try:
        result, status = await systemd.result(unit)
    finally:
        await systemd.reset_failed(unit)  # otherwise systemd would keep the failed unit
    if result == "timeout":
        return f"killed: it did not end in {limit_s:g} s"
    return status if result == "exit-code" else f"{result}, status {status}"


def _properties(argv: list[str], environment: dict[str, str], limit_s: float) -> dict[str, Variant]:
    return {
        "Description": Variant("s", f"Hook of the heartbeat daemon: {' '.join(argv):.{DESCRIPTION_MAX}}"),
        "Type": Variant("s", "oneshot"),
        "ExecStartEx": Variant("a(sasas)", [[argv[0], argv, ["no-env-expand"]]]),
        "Environment": Variant("as", [f"{name}={value}" for name, value in environment.items()]),
        "TimeoutStartUSec": Variant("t", int(limit_s * USEC)),
        "TimeoutStopUSec": Variant("t", int(KILL_S * USEC)),
    }
