"""Lanes: processes that run jobs in parallel, each with its own network.

Trials mostly wait, so one machine can run several lanes. README.md says how many do not disturb the results. Each lane
requests its next job through a pipe. When the run ends or is killed, the lanes remove their networks.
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

from benchmarks.failover import idle_cost, large
from benchmarks.failover.environment import cage
from benchmarks.failover.environment.cage import CageError
from benchmarks.failover.environment.lan import PREFIX, Lan, lan
from benchmarks.failover.environment.probe import Prober
from benchmarks.failover.plan import Job, Large, Rest, Work
from benchmarks.failover.session import Unsteady, session
from testbed.shell import TestbedError, progress

END_S = 15
Send = Callable[[str, Any], None]


def work(count: int, todo: Sequence[Work], deadline_s: float, take: Send) -> list[Work]:
    """Run the jobs, and return those that were not started in time. `take` receives the lanes' messages."""
    left = list(todo)
    with _lanes(count, deadline_s) as lanes:
        open_ = dict(lanes)
        while open_:
            for ready in connection.wait(list(open_)):
                if isinstance(ready, Connection):
                    _answer(ready, open_, left, deadline_s, take)
    return left


def _answer(
    pipe: Connection, open_: dict[Connection, ForkProcess], left: list[Work], deadline_s: float, take: Send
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
    cage.die_with_parent(signal.SIGTERM)

    def send(what: str, content: Any) -> None:
        pipe.send((what, content))

    try:
        with (
            tempfile.TemporaryDirectory(prefix=f"{PREFIX}-") as directory,
            lan(f"l{number}") as wires,
            contextlib.closing(Prober(wires.places["c"])) as prober,
        ):
            while True:
                send("next", None)
                job = pipe.recv()
                if job is None:
                    return
                if isinstance(job, Large):
                    send("large", large.measure(job, Path(directory)))
                    continue
                _carry_out(job, wires, prober, Path(directory), deadline_s, send)
    except (BrokenPipeError, EOFError):
        sys.exit(1)
    except Exception:
        progress(f"lane {number} failed:\n{traceback.format_exc()}")
        sys.exit(1)


def _carry_out(job: Job | Rest, wires: Lan, prober: Prober, directory: Path, deadline_s: float, send: Send) -> None:
    at_s = time.monotonic()
    links = job.links if isinstance(job, Job) else 1
    groups, separate = (job.groups, job.separate) if isinstance(job, Rest) else (1, False)
    try:
        with session(
            wires, prober, directory, job.system, job.setting, links=links, groups=groups, separate=separate
        ) as s:
            if isinstance(job, Rest):
                for figures in idle_cost.measure(s, wires):
                    send("rest", figures)
            else:
                for trial in s.trials(Counter(dict(job.wanted))):
                    send("trial", trial)
                    if time.monotonic() > deadline_s:
                        progress(f"{job}: stopped, because the time is over")
                        break
    except (Unsteady, CageError) as error:
        progress(f"{job}: failed: {error}")
        send("lost", str(job))
    send("done", f"{job}: {time.monotonic() - at_s:.0f} s")


def _leave(number: int, frame: FrameType | None) -> None:
    signal.signal(signal.SIGTERM, signal.SIG_IGN)  # ignore further signals during the cleanup
    sys.exit(1)
