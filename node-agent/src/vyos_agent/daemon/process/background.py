"""Run a background task, so that an unexpected exception neither ends it for good nor goes unnoticed.

The exception is logged, `SelfCheck` reports it as TaskFailed, and the task starts again after a backoff.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import Awaitable, Callable

from vyos_agent.daemon.process.clock import now
from vyos_api.runtime.backoff import Backoff

logger = logging.getLogger(__name__)

RETRY_MS = 1_000
RETRY_MAX_MS = 30_000
"""The longest backoff. It is reset once a task has run for this long."""
REPORTED_MS = 15_000
"""How long a task must run without its error for the problem to end. The daemon's loops take a few seconds per pass."""
QUIET_MS = 300_000
"""How long an error must be absent before its traceback is logged again."""

_resumes_ms: dict[str, int] = {}
"""When each task continues after its latest error. A key is the task's name and the error's type."""


def start(
    name: str, work: Callable[[], Awaitable[None]], on_error: Callable[[], None] = lambda: None
) -> asyncio.Task[None]:
    """Run `work()` until it returns, or the task is cancelled. To stop it, cancel it: it may be in its backoff.

    `name` appears in the status. `on_error` is called after each exception, to withdraw the task's last result.
    """
    return asyncio.get_running_loop().create_task(_run(name, work, on_error), name=name)


async def wait(event: asyncio.Event, timeout_s: float) -> None:
    """Wait until an event is set, or for the timeout, as a task does between two passes."""
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(timeout_s):
            await event.wait()


def report(name: str, error: Exception, backoff_ms: int = 0) -> None:
    """Log and report an unexpected exception of work that continues by itself. Any thread may call this."""
    failure = f"{name} ({type(error).__name__})"
    if failure not in _resumes_ms or now() >= _resumes_ms[failure] + QUIET_MS:
        logger.error("internal error in the task: %s", name, exc_info=error)
    _resumes_ms[failure] = max(now() + backoff_ms, _resumes_ms.get(failure, 0))


def failures() -> list[str]:
    """Return the tasks that have failed recently, each as "inspection (KeyError)"."""
    return sorted(failure for failure, at_ms in _resumes_ms.copy().items() if now() < at_ms + REPORTED_MS)


async def _run(name: str, work: Callable[[], Awaitable[None]], on_error: Callable[[], None]) -> None:
    backoff = Backoff(RETRY_MS, RETRY_MAX_MS)
    while True:
        began_ms = now()
        try:
            return await work()
        except Exception as error:
            if now() - began_ms >= RETRY_MAX_MS:
                backoff.worked()
            backoff_ms = backoff.failed()
            report(name, error, backoff_ms)
        if (task := asyncio.current_task()) and task.cancelling():  # the error has replaced the cancellation
            return
        try:
            on_error()
        except Exception as error:  # it may call the listener that has just failed
            report(name, error, backoff_ms)
        await asyncio.sleep(backoff_ms / 1000)
