"""A worker thread that the process does not wait for when it exits.

Python joins the threads of every ThreadPoolExecutor at exit, even after `shutdown(wait=False)`. A `stat` of a path on
a hung NFS mount never returns, so the daemon could then neither stop nor restart.
"""

from __future__ import annotations

import concurrent.futures
import functools
import queue
import threading
from collections.abc import Callable
from typing import Any, TypeVar

from vyos_agent.daemon.process import realtime

_Result = TypeVar("_Result")
_Job = tuple[Callable[[], Any], concurrent.futures.Future[Any]]


class DetachedWorker(concurrent.futures.Executor):
    """Runs functions one after the other. Use it only for work that may be abandoned, such as reading."""

    def __init__(self, name: str) -> None:
        self._jobs: queue.SimpleQueue[_Job | None] = queue.SimpleQueue()
        self._thread = threading.Thread(target=self._work, name=name, daemon=True)

    def submit(
        self, function: Callable[..., _Result], /, *args: Any, **kwargs: Any
    ) -> concurrent.futures.Future[_Result]:
        """Queue a function, and return the future of its result. The first call starts the thread."""
        if self._thread.ident is None:
            self._thread.start()
        result: concurrent.futures.Future[_Result] = concurrent.futures.Future()
        self._jobs.put((functools.partial(function, *args, **kwargs), result))
        return result

    def close(self) -> None:
        """Let the thread end after the queued functions. Never waits."""
        self._jobs.put(None)

    def _work(self) -> None:
        realtime.use_worker_priority()
        while job := self._jobs.get():
            function, result = job
            if result.set_running_or_notify_cancel():
                try:
                    result.set_result(function())
                except Exception as error:
                    result.set_exception(error)
