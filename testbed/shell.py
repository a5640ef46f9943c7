"""Runs commands, waits for conditions, and prints progress."""

import contextlib
import ctypes
import os
import re
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator, Mapping
from concurrent import futures
from contextlib import contextmanager
from pathlib import Path
from types import FrameType
from typing import TypeVar

from vyos_cluster.output.diagnostics import CommandError

T = TypeVar("T")
POLL_S = 0.05
PROGRESS_S = 15
"""How often a long step shows that it is still running."""
END_SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)
_PR_SET_PDEATHSIG = 1  # linux/prctl.h
# Prefix for a command that mounts file systems or has many children. When the command ends or is killed, its mounts and
# child processes are removed.
CAGE = "unshare --mount --propagation=private --pid --fork --kill-child=KILL --mount-proc --".split()  # noqa: SIM905


SLOWNESS = "TESTBED_SLOWNESS"
"""Environment variable that multiplies all timeouts, for example 20 in a virtual machine without hardware support."""


class TestbedError(Exception):
    """An error of the testbed. The message says what failed and how to fix it."""


class Unavailable(TestbedError):
    """This machine lacks something that a test needs. The test is skipped, or fails with CI=true."""


def not_installed(program: str) -> TestbedError:
    """Return the error for a missing program. One with a path is built or written by the tests, so no skip hides it."""
    if "/" in program:
        return TestbedError(f"{program} does not exist")
    return Unavailable(f"not installed: {program}; as root on Debian, run `testbed/testbed deps`")


def scaled(timeout_s: float) -> float:
    """Return a timeout for this machine, which may be slow."""
    text = os.environ.get(SLOWNESS) or "1"
    if not re.fullmatch(r"[1-9][0-9]{0,2}", text):
        raise TestbedError(f"{SLOWNESS}={text!r}: use a whole number from 1 to 999")
    return timeout_s * int(text)


def progress(text: str) -> None:
    """Print a progress line with the time of day."""
    with contextlib.suppress(OSError):  # the terminal has hung up, and the cleanup must still run
        print(f"{time.strftime('%H:%M:%S')} {text}", file=sys.stderr, flush=True)


@contextmanager
def step(what: str) -> Iterator[None]:
    """Print a line at the start of a step, every PROGRESS_S while it runs, and with its duration at the end."""
    start = time.monotonic()
    ended = threading.Event()

    def show_progress() -> None:
        while not ended.wait(scaled(PROGRESS_S)):
            progress(f"{what}: still running after {time.monotonic() - start:.0f} s")

    progress(f"{what} ...")
    threading.Thread(target=show_progress, daemon=True).start()
    try:
        yield
    finally:
        ended.set()
    progress(f"{what}: {time.monotonic() - start:.1f} s")


def run(
    *command: str, stdin: str | None = None, env: Mapping[str, str] | None = None, timeout_s: float | None = None
) -> str:
    """Run a command and return its output. If it fails, raise TestbedError with its error output."""
    timeout_s = None if timeout_s is None else scaled(timeout_s)
    try:
        done = subprocess.run(
            command,
            input=stdin,
            stdin=subprocess.DEVNULL if stdin is None else None,
            env=env,
            capture_output=True,
            text=True,
            errors="replace",
            timeout=timeout_s,
        )
    except FileNotFoundError:
        raise not_installed(command[0]) from None
    except subprocess.TimeoutExpired:
        raise TestbedError(f"{' '.join(command)}: no answer within {timeout_s} s") from None
    if done.returncode != 0:
        words = (done.stderr.strip() or done.stdout.strip())[-3000:]
        raise TestbedError(f"{' '.join(command)}: exit code {done.returncode}\n{words}")
    return done.stdout


def quiet(*command: str) -> bool:
    """Run a command and return True if it succeeds."""
    return subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True).returncode == 0


def children(pid: int) -> list[int]:
    """Return the child processes of a process; none if it has ended."""
    pids: list[int] = []
    with contextlib.suppress(OSError):
        for task in Path(f"/proc/{pid}/task").iterdir():
            pids += map(int, (task / "children").read_text().split())
    return pids


def in_parallel(*functions: Callable[[], object]) -> None:
    """Call functions in threads. After the first error or an interrupt, kill the commands that the others run.

    The others then fail and clean up as usual. A function that waits for something else, such as a lock, continues.
    """
    threads = Path("/proc/self/task")
    older = set(threads.iterdir())
    with futures.ThreadPoolExecutor() as pool:
        jobs = [pool.submit(function) for function in functions]
        try:
            for job in futures.as_completed(jobs):
                job.result()
        finally:
            while futures.wait(jobs, POLL_S).not_done:  # repeat, because a function may start another command
                for thread in set(threads.iterdir()) - older:  # a function may have threads of its own
                    with contextlib.suppress(FileNotFoundError, ProcessLookupError):
                        for child in (thread / "children").read_text().split():
                            _kill_tree(int(child))


def _kill_tree(pid: int) -> None:
    """Kill a process and its descendants, which would otherwise keep its output open."""
    with contextlib.suppress(ProcessLookupError):
        os.kill(pid, signal.SIGSTOP)  # it must not start more children
        for child in children(pid):
            _kill_tree(child)
        os.kill(pid, signal.SIGKILL)


def wait(condition: Callable[[], T | None], timeout_s: float, what: str, every_s: float = POLL_S) -> T:
    """Call `condition` until it returns a true value, and return that. On timeout, the error has `what` and the last
    value.
    """
    timeout_s = scaled(timeout_s)
    end = time.monotonic() + timeout_s
    while True:
        reply = condition()
        if reply:
            return reply
        if time.monotonic() >= end:
            raise TestbedError(f"timeout after {timeout_s:g} s: {what} (last result: {reply!r})")
        time.sleep(every_s)


def exit_code(name: str, work: Callable[[], int | None], interrupted: str) -> int:
    """Run a program and return its exit code. SIGTERM and SIGHUP are handled like Ctrl-C, so that cleanup runs."""
    signal.signal(signal.SIGTERM, _interrupt)
    if signal.getsignal(signal.SIGHUP) != signal.SIG_IGN:  # nohup
        signal.signal(signal.SIGHUP, _interrupt)
    try:
        code = work() or 0
        sys.stdout.flush()
        return code
    except BrokenPipeError:  # the reader has closed the pipe, as `head` does
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
        return 1
    except (TestbedError, CommandError) as error:
        print(f"{name}: {error}", file=sys.stderr)
        return 1
    except KeyboardInterrupt:
        print(f"{name}: {interrupted}", file=sys.stderr)
        return 130


@contextmanager
def uninterrupted() -> Iterator[None]:
    """Postpone SIGINT, SIGTERM and SIGHUP to the end of a `with` block. Children would inherit a signal mask."""
    received: list[int] = []
    handlers = {number: signal.signal(number, lambda number, _: received.append(number)) for number in END_SIGNALS}
    try:
        yield
    finally:
        for number, handler in handlers.items():
            signal.signal(number, handler)
        for postponed in received:
            signal.raise_signal(postponed)


def end_with_parent(number: signal.Signals = signal.SIGTERM) -> None:
    """Have Linux send a signal to this process when its parent ends, so that `kill -9` of make leaves nothing."""
    if sys.platform == "linux":
        ctypes.CDLL(None).prctl(_PR_SET_PDEATHSIG, number)


def _interrupt(number: int, frame: FrameType | None) -> None:
    raise KeyboardInterrupt
