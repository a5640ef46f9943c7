"""Run an executable on the host as a transient unit of its systemd, for a daemon in a container."""

from __future__ import annotations

import asyncio
import contextlib
import os
import secrets

from dbus_fast import Variant

from vyos_agent.daemon.host.systemd import Properties, Systemd, SystemdError, SystemdUnreachable

POLL_S = 0.02
POLL_MAX_S = 0.5
"""The longest interval between two checks of the unit's state. The interval starts at POLL_S and increases."""
USEC = 1_000_000
KILL_S = 1.0
"""Time for the unit to end after SIGTERM, before systemd sends SIGKILL."""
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


async def run(systemd: Systemd, argv: list[str], environment: dict[str, str], limit_s: float) -> str:
    """Run an executable with its output in the host's journal. Returns what went wrong, or "" for success."""
    try:
        return await _run(systemd, "hook", argv, _properties(argv, environment, limit_s), limit_s)
    except SystemdUnreachable as error:
        return f"systemd cannot be reached: {error}"


async def run_quietly(
    systemd: Systemd, argv: list[str], environment: dict[str, str], limit_s: float, failures: int
) -> str | None:
    """Run an executable that has failed `failures` times in a row. Returns None if systemd cannot be reached.

    Its output must not pass through this container, so where it goes is decided before the result is known. Only the
    run after the first failure writes to the journal.
    """
    output = {} if failures == 1 else QUIET
    try:
        return await _run(systemd, "check", argv, _properties(argv, environment, limit_s) | output, limit_s)
    except SystemdUnreachable:
        return None


async def _run(systemd: Systemd, purpose: str, argv: list[str], properties: Properties, limit_s: float) -> str:
    unit = f"vyos-cluster-{purpose}-{os.path.basename(argv[0])}-{secrets.token_hex(8)}.service"
    try:
        async with asyncio.timeout(limit_s + KILL_S + SLACK_S):
            await systemd.tried()  # at the first request, there may be no connection yet
            await systemd.start_transient(unit, properties)
            return await _end(systemd, unit, limit_s)
    except asyncio.CancelledError:
        with contextlib.suppress(SystemdError, SystemdUnreachable, TimeoutError):  # the unit may have ended
            async with asyncio.timeout(2 * KILL_S):
                await systemd.stop_unit(unit)
                await _end(systemd, unit, limit_s)
        raise
    except TimeoutError:
        if systemd.is_busy:
            raise SystemdUnreachable("it is busy") from None
        return f"{unit} did not stop after its timeout"
    except SystemdError as error:
        return f"systemd rejected the request: {error}"


async def _end(systemd: Systemd, unit: str, limit_s: float) -> str:
    """Wait until the unit has ended. Returns what went wrong, or "" for success."""
    wait_s = POLL_S
    while not (state := await systemd.state(unit, watch=False)).at_rest:
        await asyncio.sleep(wait_s)
        wait_s = min(POLL_MAX_S, 1.5 * wait_s)
    if state.active != "failed":
        return ""
    try:
        result, status = await systemd.result(unit)
    finally:
        await systemd.reset_failed(unit)  # otherwise systemd would keep the failed unit
    if result == "timeout":
        return f"killed: it did not end in {limit_s:g} s"
    return f"exit code {status}" if result == "exit-code" else f"{result}, status {status}"


def _properties(argv: list[str], environment: dict[str, str], limit_s: float) -> dict[str, Variant]:
    return {
        "Description": Variant("s", f"Hook of the heartbeat daemon: {' '.join(argv):.{DESCRIPTION_MAX}}"),
        "Type": Variant("s", "oneshot"),
        "ExecStartEx": Variant("a(sasas)", [[argv[0], argv, ["no-env-expand"]]]),
        "Environment": Variant("as", [f"{name}={value}" for name, value in environment.items()]),
        "TimeoutStartUSec": Variant("t", int(limit_s * USEC)),
        "TimeoutStopUSec": Variant("t", int(KILL_S * USEC)),
    }
