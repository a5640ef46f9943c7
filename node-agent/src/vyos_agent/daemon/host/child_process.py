"""Run executables as children of this process, for a daemon that does not run in a container.

Starting a process blocks the caller until the executable is loaded, which can take seconds with a slow disk. A thread
does it, so that the event loop can send heartbeats.
"""

from __future__ import annotations

import asyncio
import concurrent.futures
import contextlib
import errno
import logging
import os
import select
import signal
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import IO

from vyos_agent import syscalls
from vyos_agent.daemon.host import script_faults
from vyos_agent.daemon.process import realtime

logger = logging.getLogger(__name__)

OUTPUT_MAX = 4096
LINES_MAX = 20
"""How many bytes and lines of a script's output are logged."""
READ_BYTES = 64 * 1024
"""The default capacity of a pipe (pipe(7)), so one read empties it."""
READ_PAUSE_S = 0.001
"""The pause after each read, so that a script with endless output cannot keep this real-time thread busy."""
DISCARD = "exec 3<&0; cat <&3 >/dev/null &"
"""A shell command that reads its input to the end, in an orphan that init reaps. A job's default input is /dev/null."""
REAP_S = 1.0
"""How long to wait for a process to exit, after killing it because its caller was cancelled."""


class ChildProcesses:
    """Runs executables as children of this process (`hooks.Executor`)."""

    def __init__(self) -> None:
        self._starter = concurrent.futures.ThreadPoolExecutor(1, "starter", realtime.use_worker_priority)

    async def run(self, argv: list[str], environment: dict[str, str], limit_s: float) -> str:
        """Run an executable, and log the end of its output. Returns what went wrong, or "" for success."""
        tail = bytearray()
        problem = await self._run(argv, environment, limit_s, tail)
        _log(argv[0], tail)
        return problem

    async def run_hook(self, argv: list[str], environment: dict[str, str], limit_s: float) -> str:
        """Like `run`, but leave the background jobs of an executable that ends by itself."""
        tail = bytearray()
        try:
            return await self._run(argv, environment, limit_s, tail, keeps_jobs=True)
        finally:
            _log(argv[0], tail)  # after a cancellation, it shows where the hook was stuck

    async def run_quietly(
        self, argv: list[str], environment: dict[str, str], limit_s: float, failures: int
    ) -> str | None:
        """Run an executable, and log the end of its output if this is its first failure in a row."""
        tail = bytearray()
        problem = await self._run(argv, environment, limit_s, tail)
        if problem and not failures:
            _log(argv[0], tail)
        return problem

    async def _run(
        self, argv: list[str], environment: dict[str, str], limit_s: float, tail: bytearray, *, keeps_jobs: bool = False
    ) -> str:
        """Run an executable, and kill it and its children at the timeout. `tail` gets the end of its output.

        Returns only when the process has ended, so that processes that cannot be killed do not accumulate.
        """
        starting = self._starter.submit(_start, argv, environment)
        try:
            process = await asyncio.wrap_future(starting)
        except OSError as error:
            is_about_file = error.errno in (errno.ENOENT, errno.EACCES, errno.ENOTDIR)  # unlike a lack of memory
            fault = await self._fault(argv[0], script_faults.NOT_STARTED) if is_about_file else ""
            return f"cannot be run: {fault or error.strerror}"
        except asyncio.CancelledError:
            starting.add_done_callback(self._abandon_started)
            raise
        assert process.stdout is not None, "it is a pipe"
        try:
            with _collected(process.stdout, tail):
                in_time = await _ends(process, limit_s)
                leaves_jobs = keeps_jobs and in_time
                if not leaves_jobs:
                    _kill(process)  # also after its end, because it may have left children
                while process.poll() is None:
                    await _ends(process, limit_s)
        except OSError as error:  # no file descriptor is free to wait for its end
            self._abandon(process)
            return f"killed: cannot wait for its end: {error.strerror}"
        except BaseException:  # after a cancellation or a bug, each further run would leave another process
            self._abandon(process)
            raise
        if leaves_jobs and _has_writers(process.stdout):
            await asyncio.shield(asyncio.wrap_future(self._starter.submit(_discard, argv[0], process.stdout)))
        else:
            process.stdout.close()
        if not in_time:
            return f"killed: it did not end in {limit_s:g} s"
        if not process.returncode:
            return ""
        return script_faults.exit_text(process.returncode, await self._fault(argv[0], process.returncode))

    async def _fault(self, path: str, code: int) -> str:
        return await asyncio.wrap_future(self._starter.submit(script_faults.explain, path, code, sees_host=True))

    def _abandon(self, process: subprocess.Popen[bytes]) -> None:
        """Kill the process, and let the thread reap it."""
        _kill(process)
        if process.stdout is not None:
            process.stdout.close()
        self._starter.submit(_reap, process)

    def _abandon_started(self, starting: concurrent.futures.Future[subprocess.Popen[bytes]]) -> None:
        if not starting.cancelled() and starting.exception() is None:
            self._abandon(starting.result())


def _start(argv: list[str], environment: dict[str, str]) -> subprocess.Popen[bytes]:
    reader, writer = os.pipe()
    try:
        os.fchmod(writer, 0o622)  # a script that has changed to another user may open /dev/stderr
        process = _execute(argv, environment, writer)
    except BaseException:
        os.close(reader)
        raise
    finally:
        os.close(writer)
    process.stdout = os.fdopen(reader, "rb", buffering=0)
    with contextlib.suppress(OSError):  # only the daemon deserves its protection from the OOM killer
        Path(f"/proc/{process.pid}/oom_score_adj").write_text("0")
    return process


def _execute(argv: list[str], environment: dict[str, str], output: int) -> subprocess.Popen[bytes]:
    try:
        return subprocess.Popen(
            argv,
            env=environment,
            cwd="/",
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=output,
            start_new_session=True,
        )
    except OSError as error:
        if error.errno != errno.ENOEXEC:
            raise
    return _execute(["/bin/sh", *argv], environment, output)  # as a shell does for a script without "#!"


@contextlib.contextmanager
def _collected(output: IO[bytes], tail: bytearray) -> Iterator[None]:
    """Keep the last OUTPUT_MAX bytes of a pipe in `tail`. Never wait for its end: a background job may keep it open."""
    loop = asyncio.get_running_loop()
    resumption: asyncio.Handle

    def read() -> bool:
        """Empty the pipe. Returns whether more may follow."""
        data = output.read(READ_BYTES)  # None if it is empty but open
        tail.extend(data or b"")
        del tail[:-OUTPUT_MAX]
        return data != b""

    def read_and_pause() -> None:
        nonlocal resumption
        loop.remove_reader(output)
        if read():
            resumption = loop.call_later(READ_PAUSE_S, loop.add_reader, output, read_and_pause)

    os.set_blocking(output.fileno(), False)
    resumption = loop.call_soon(loop.add_reader, output, read_and_pause)
    try:
        yield
    finally:
        resumption.cancel()
        loop.remove_reader(output)
        read()


def _has_writers(output: IO[bytes]) -> bool:
    poll = select.poll()
    poll.register(output, select.POLLHUP)
    return not poll.poll(0)


def _discard(path: str, output: IO[bytes]) -> None:
    """Pass the pipe of a hook's background jobs to a process that ends with the last of them.

    Without a reader, a job's next write would kill it with SIGPIPE. The daemon cannot be that reader: the jobs may
    outlive it, and their output would cost time of a real-time thread.
    """
    with output:
        os.set_blocking(output.fileno(), True)
        try:
            subprocess.run(
                ["/bin/sh", "-c", DISCARD],
                env={"PATH": os.defpath},
                cwd="/",
                stdin=output,
                stderr=subprocess.DEVNULL,
                start_new_session=True,
                check=True,
            )
        except (OSError, subprocess.CalledProcessError) as error:
            logger.warning("background jobs of %s cannot write to their output: %s", path, error)


def _log(path: str, tail: bytearray) -> None:
    template = f"output of {path.replace('%', '%%')}: %s"  # each template has its own rate limit
    for line in tail.decode(errors="replace").splitlines()[-LINES_MAX:]:
        logger.info(template, line)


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
    # su and timeout start process groups of their own.
    for leader in _family(process.pid):
        with contextlib.suppress(ProcessLookupError):
            os.killpg(leader, signal.SIGKILL)


def _family(pid: int) -> list[int]:
    """Return a process and its descendants."""
    family = [pid]
    for parent in family:  # the loop also visits what it appends
        with contextlib.suppress(OSError):  # it has ended
            family += map(int, Path(f"/proc/{parent}/task/{parent}/children").read_text().split())
    return family


def _reap(process: subprocess.Popen[bytes]) -> None:
    with contextlib.suppress(subprocess.TimeoutExpired):
        process.wait(REAP_S)
