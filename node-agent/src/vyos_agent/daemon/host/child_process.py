"""Run executables as children of this process, for a daemon that does not run in a container.

Starting a process blocks the caller until the executable is loaded, which can take seconds with a slow disk. A thread
does it, so that the event loop can send heartbeats.
"""

from __future__ import annotations

import asyncio
import concurrent.futures
import contextlib
import logging
import os
import signal
import subprocess
from collections.abc import AsyncIterator
from typing import IO

from vyos_agent import syscalls
from vyos_agent.daemon.process import realtime

logger = logging.getLogger(__name__)

OUTPUT_MAX = 4096
OUTPUT_S = 0.1
"""How long to wait for the rest of the output. Another process may have inherited the pipe and keep it open."""
REAP_S = 1.0
"""How long to wait for a process to exit, after killing it because its caller was cancelled."""


class ChildProcesses:
    """Runs executables as children of this process (`hooks.Executor`)."""

    def __init__(self) -> None:
        self._starter = concurrent.futures.ThreadPoolExecutor(1, "starter", realtime.use_worker_priority)

    async def run(self, argv: list[str], environment: dict[str, str], limit_s: float) -> str:
        """Run an executable, and log the first OUTPUT_MAX bytes of its output."""
        return await self._run(argv, environment, limit_s, subprocess.PIPE)

    async def run_quietly(self, argv: list[str], environment: dict[str, str], limit_s: float) -> str | None:
        """Run an executable without output."""
        return await self._run(argv, environment, limit_s, subprocess.DEVNULL)

    async def _run(self, argv: list[str], environment: dict[str, str], limit_s: float, output: int) -> str:
        """Run an executable, and kill it and its children at the timeout.

        Returns only when the process has ended, so that processes that cannot be killed do not accumulate.
        """
        starting = self._starter.submit(_start, argv, environment, output)
        try:
            process = await asyncio.wrap_future(starting)
        except OSError as error:
            return f"cannot be run: {error.strerror}"
        except asyncio.CancelledError:
            starting.add_done_callback(self._abandon_started)
            raise
        try:
            async with _logged(process.stdout, argv[0]):
                in_time = await _ends(process, limit_s)
                _kill(process)
                while process.poll() is None:
                    await _ends(process, limit_s)
        except OSError as error:  # no file descriptor is free to wait for its end
            self._abandon(process)
            return f"killed: cannot wait for its end: {error.strerror}"
        except BaseException:  # after a cancellation or a bug, each further run would leave another process
            self._abandon(process)
            raise
        if not in_time:
            return f"killed: it did not end in {limit_s:g} s"
        return f"exit code {process.returncode}" if process.returncode else ""

    def _abandon(self, process: subprocess.Popen[bytes]) -> None:
        """Kill the process, and let the thread reap it."""
        _kill(process)
        if process.stdout is not None:
            process.stdout.close()
        self._starter.submit(_reap, process)

    def _abandon_started(self, starting: concurrent.futures.Future[subprocess.Popen[bytes]]) -> None:
        if not starting.cancelled() and starting.exception() is None:
            self._abandon(starting.result())


def _start(argv: list[str], environment: dict[str, str], output: int) -> subprocess.Popen[bytes]:
    return subprocess.Popen(
        argv,
        env=environment,
        cwd="/",
        stdin=subprocess.DEVNULL,
        stdout=output,
        stderr=subprocess.STDOUT,
        start_new_session=True,
    )


@contextlib.asynccontextmanager
async def _logged(output: IO[bytes] | None, name: str) -> AsyncIterator[None]:
    """Log the output of a process that ends within this context."""
    if output is None:
        yield
        return
    reading = asyncio.create_task(_log(output, name))
    try:
        yield
        await asyncio.wait([reading], timeout=OUTPUT_S)
    finally:
        reading.cancel()
        await asyncio.gather(reading, return_exceptions=True)
        output.close()


async def _log(output: IO[bytes], name: str) -> None:
    """Log the first OUTPUT_MAX bytes of the output, and discard the rest."""
    reader = asyncio.StreamReader()
    transport, _ = await asyncio.get_running_loop().connect_read_pipe(
        lambda: asyncio.StreamReaderProtocol(reader), output
    )
    left = OUTPUT_MAX
    with contextlib.closing(transport):
        while data := await reader.read(OUTPUT_MAX):
            if left > 0:
                logger.info("output of hook %s: %s", name, data[:left].decode(errors="replace").rstrip())
            left -= len(data)


async def _ends(process: subprocess.Popen[bytes], limit_s: float) -> bool:
    """Wait for a process to end. Returns whether it ended within the timeout."""
    loop = asyncio.get_running_loop()
    ended = asyncio.Event()
    pidfd = syscalls.pidfd_open(process.pid)
    loop.add_reader(pidfd, ended.set)
    try:
        async with asyncio.timeout(limit_s):
            await ended.wait()
        return True
    except TimeoutError:
        return False
    finally:
        loop.remove_reader(pidfd)
        os.close(pidfd)


def _kill(process: subprocess.Popen[bytes]) -> None:
    """Kill the process and its children. The process must not have been reaped yet."""
    with contextlib.suppress(ProcessLookupError):
        os.killpg(process.pid, signal.SIGKILL)


def _reap(process: subprocess.Popen[bytes]) -> None:
    with contextlib.suppress(subprocess.TimeoutExpired):
        process.wait(REAP_S)
