"""Lanes: processes that run jobs in parallel, each with its own network.

Trials mostly wait, so one machine can run several lanes. Each lane requests its next job through a pipe. When the run
ends or is killed, the lanes remove their networks.
"""

from __future__ import annotations

import contextlib
import multiprocessing
import signal
import sys
import tempfile
import time
import traceback
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from multiprocessing import connection
from multiprocessing.connection import Connection
from multiprocessing.context import ForkProcess
from pathlib import Path
from types import FrameType
from typing import Any

from benchmarks.failover import rest
from benchmarks.failover.cage import CageError
from benchmarks.failover.lan import PREFIX, Lan, lan
from benchmarks.failover.plan import Job
from benchmarks.failover.probe import Prober
from benchmarks.failover.session import Unsteady, session
from testbed.shell import TestbedError, end_with_parent, progress
from vyos_agent.control_client import ControlError

END_S = 15
Send = Callable[[str, Any], None]


def work(count: int, todo: Sequence[Job], deadline_s: float, take: Send) -> None:
    """Run the jobs in `count` lanes, until the deadline (`time.monotonic`).

    `take` receives each "trial", each row at "rest", and a text for each job that has "failed".
    """
    left = list(todo)
    with _lanes(count, deadline_s) as lanes:
        open_ = dict(lanes)
        while open_:
            for ready in connection.wait(list(open_)):
                if isinstance(ready, Connection):
                    _answer(ready, open_, left, deadline_s, take)


def _answer(
    pipe: Connection, open_: dict[Connection, ForkProcess], left: list[Job], deadline_s: float, take: Send
) -> None:
    try:
        what, content = pipe.recv()
    except EOFError:
        process = open_.pop(pipe)
        process.join(END_S)
        if process.exitcode:
            raise TestbedError(f"a lane ended with exit code {process.exitcode}") from None
        return
    if what != "next":
        take(what, content)
    elif left and time.monotonic() < deadline_s:
        pipe.send(left.pop(0))
    else:
        pipe.send(None)


@contextlib.contextmanager
def _lanes(count: int, deadline_s: float) -> Iterator[list[tuple[Connection, ForkProcess]]]:
    context = multiprocessing.get_context("fork")
    lanes: list[tuple[Connection, ForkProcess]] = []
    try:
        for number in range(count):
            here, there = context.Pipe()
            inherited = [pipe for pipe, _ in lanes]
            process = context.Process(target=_lane, args=(number, there, [here, *inherited], deadline_s))
            process.start()
            there.close()
            lanes.append((here, process))
        yield lanes
    finally:
        for _, process in lanes:
            process.terminate()
        for _, process in lanes:
            process.join(END_S)
            process.kill()


# -- in the lane's process


def _lane(number: int, pipe: Connection, others: list[Connection], deadline_s: float) -> None:
    for other in others:
        other.close()
    signal.signal(signal.SIGINT, signal.SIG_IGN)  # on Ctrl-C, the main process ends the lanes
    signal.signal(signal.SIGTERM, _leave)
    end_with_parent()

    def send(what: str, content: Any) -> None:
        pipe.send((what, content))

    try:
        with (
            tempfile.TemporaryDirectory(prefix=f"{PREFIX}-") as directory,
            lan() as network,
            contextlib.closing(Prober(network.places["c"])) as prober,
        ):
            while True:
                send("next", None)
                job = pipe.recv()
                if job is None:
                    return
                _carry_out(job, network, prober, Path(directory), deadline_s, send)
    except (BrokenPipeError, EOFError):
        sys.exit(1)
    except Exception:
        progress(f"lane {number} failed:\n{traceback.format_exc()}")
        sys.exit(1)


def _carry_out(job: Job, network: Lan, prober: Prober, directory: Path, deadline_s: float, send: Send) -> None:
    at_s = time.monotonic()
    try:
        with session(network, prober, directory, job.system, job.setting, links=job.links, groups=job.groups) as pair:
            if job.rests:
                rest.await_rest(pair, network)
            for _ in range(job.rests):
                for row in rest.measure(pair, network):
                    send("rest", row)
            for trial in pair.trials(Counter(job.wanted)):
                send("trial", trial)
                if time.monotonic() > deadline_s:
                    break
    except (Unsteady, CageError, ControlError, TestbedError) as error:
        progress(f"{job}: failed: {error}")
        send("failed", str(job))
    else:
        progress(f"{job}: {time.monotonic() - at_s:.0f} s")


def _leave(number: int, frame: FrameType | None) -> None:
    signal.signal(signal.SIGTERM, signal.SIG_IGN)  # ignore further signals during the cleanup
    sys.exit(1)
