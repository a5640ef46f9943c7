"""Processes, threads and an event loop in virtual time.

Code of the product takes no time. It can be suspended where it waits: a thread is a greenlet, which sleeps by returning
to the simulator.
"""

from __future__ import annotations

import asyncio
import collections
import contextlib
import contextvars
import functools
import inspect
import logging
import math
import typing
from collections.abc import Callable, Coroutine
from typing import Any

import greenlet

from vyos_agent.daemon.process import background

if typing.TYPE_CHECKING:
    from sim.machine.host import Host
    from sim.machine.sockets import Socket

_AbstractLoop: Any = asyncio.AbstractEventLoop
"""Without its type, because the simulated loop has only some of the methods."""
Action = Callable[[], object]
LOG = logging.getLogger("vyos_agent")


class Process:
    """One process. It runs only while it is alive, not frozen, and its machine is not paused."""

    def __init__(self, host: Host) -> None:
        self.host = host
        self.alive = True
        self.frozen = False
        self.loop = EventLoop(self)
        self.error: BaseException | None = None
        """An exception that the product caught and logged. It ends the simulation."""
        self.context = contextvars.Context()
        """The context variables of all threads of this process. The daemon keeps its clock there."""
        self._log_handlers: list[logging.Handler] = [_Errors(self)]
        background._resumes_ms.clear()  # noqa: SLF001 (it would not log an error of an earlier simulation again)
        self._waiting: list[Action] = []
        self._sleeping: set[greenlet.greenlet] = set()

    def run(self, action: Action) -> None:
        """Call a function as part of this process: now, or as soon as the process can run."""
        if not self.alive:
            return
        if self.frozen or self.host.clock.paused:
            self._waiting.append(action)
            return
        self._inside(action)
        if self.error is not None:
            raise self.error

    def at(self, local_ms: int, action: Action) -> None:
        """Call a function as part of this process when the machine's clock shows this time."""
        self.host.at_local(local_ms, functools.partial(self.run, action))

    def go_on(self) -> None:
        """Catch up after a freeze or a pause."""
        waiting, self._waiting = self._waiting, []
        for action in waiting:
            self.run(action)

    def start_thread(self, work: Action) -> None:
        """Call a function soon, in a thread that may sleep."""
        self.at(self.host.now, lambda: self.run_in_thread(work))

    def run_in_thread(self, work: Action) -> None:
        """Call a function now, in a thread. Returns when that ends or sleeps."""
        thread = greenlet.greenlet(work)
        thread.gr_context = self.context
        thread.switch()

    def sleep(self, wait_ms: int) -> None:
        """Suspend the calling thread for this time, and then until the process can run."""
        thread = greenlet.getcurrent()
        assert thread.parent is not None, "only a thread can sleep"
        self._sleeping.add(thread)
        self.at(self.host.now + wait_ms, thread.switch)
        thread.parent.switch()
        self._sleeping.discard(thread)

    def kill(self) -> None:
        """End the process. Its threads and tasks are unwound now, and not by the garbage collector at a random time."""
        if self.alive:
            self.alive = False
            for thread in self._sleeping:
                self._inside(thread.throw)
            self._inside(self.loop.close)

    def _inside(self, action: Action) -> None:
        outer = asyncio._get_running_loop()  # noqa: SLF001 (the documented interface for other event loops)
        asyncio._set_running_loop(self.loop)  # noqa: SLF001
        thread = greenlet.getcurrent()
        previous = thread.gr_context, LOG.handlers, LOG.propagate
        thread.gr_context, LOG.handlers, LOG.propagate = self.context, self._log_handlers, False
        try:
            action()
        finally:
            thread.gr_context, LOG.handlers, LOG.propagate = previous
            asyncio._set_running_loop(outer)  # noqa: SLF001


class _Errors(logging.Handler):
    """Ends the simulation at an exception that the daemon survives, such as a broken invariant."""

    def __init__(self, process: Process) -> None:
        super().__init__(logging.ERROR)
        self._process = process

    def emit(self, record: logging.LogRecord) -> None:
        if record.exc_info and self._process.alive and self._process.error is None:
            self._process.error = record.exc_info[1]


class EventLoop(_AbstractLoop):  # type: ignore[misc]
    """The part of asyncio's event loop that the daemon uses."""

    def __init__(self, process: Process) -> None:
        self._process = process
        self._clock = process.host.clock
        self._ready: collections.deque[asyncio.Handle] = collections.deque()
        self._readers: dict[Socket, Action] = {}
        self._tasks: dict[asyncio.Task[Any], None] = {}
        self._running = self._due = False

    def time(self) -> float:
        return self._clock.now / 1000

    def call_soon(self, callback: Callable[..., object], *args: object, context: Any = None) -> asyncio.Handle:
        handle = asyncio.Handle(callback, args, self, context or self._process.context.copy())
        self._ready.append(handle)
        if not (self._running or self._due):
            self._due = True
            self._process.host.at_local(self._clock.now, self.run)
        return handle

    call_soon_threadsafe = call_soon

    def call_at(self, when: float, callback: Callable[..., object], *args: object, context: Any = None) -> Any:
        handle = asyncio.TimerHandle(when, callback, args, self, context or self._process.context.copy())
        # A wait of less than a millisecond must not end at once, or a loop that waits for the rest would never end.
        at_ms = max(math.ceil(when * 1000 - 0.001), self._clock.now + (when > self.time()))
        self._process.host.at_local(at_ms, functools.partial(self._ring, handle))
        return handle

    def call_later(self, delay: float, callback: Callable[..., object], *args: object, context: Any = None) -> Any:
        return self.call_at(self.time() + delay, callback, *args, context=context)

    def create_future(self) -> asyncio.Future[Any]:
        return asyncio.Future(loop=self)

    def create_task(self, work: Coroutine[Any, Any, Any], **options: Any) -> asyncio.Task[Any]:
        task = asyncio.Task(work, loop=self, **options)
        self._tasks[task] = None
        task.add_done_callback(self._task_ended)
        return task

    def run_in_executor(self, executor: object, work: Callable[..., object], *args: object) -> asyncio.Future[Any]:
        done = self.create_future()
        done.set_result(work(*args))
        return done

    def add_reader(self, sock: Socket, callback: Action) -> None:
        self._readers[sock] = callback
        if sock.queue:
            self.call_soon(callback)

    def remove_reader(self, sock: Socket) -> None:
        self._readers.pop(sock, None)

    def get_debug(self) -> bool:
        return False

    def call_exception_handler(self, context: dict[str, Any]) -> None:
        if self._process.alive and "exception" in context:
            self._process.error = context["exception"]

    def close(self) -> None:
        self._ready.clear()
        self._readers.clear()
        for task in self._tasks:
            work: Any = task.get_coro()
            arguments = list(work.cr_frame.f_locals.values()) if work.cr_frame else []
            for coroutine in (work, *filter(inspect.iscoroutine, arguments)):  # Python warns of those that never began
                with contextlib.suppress(BaseExceptionGroup):  # a TaskGroup wraps the GeneratorExit in one
                    with contextlib.suppress(RuntimeError):  # or it first waits for its tasks, which never run again
                        coroutine.close()
                    coroutine.close()

    def run(self) -> None:
        """Run until the loop would wait for a timer or a datagram."""
        self._process.run(self._begin)

    def _begin(self) -> None:
        self._due = False
        if self._running:
            return  # it was frozen in the middle of a callback, and continues there
        if self._process.host.trap is None:
            self._iterate()
        else:
            self._process.run_in_thread(self._iterate)

    def _iterate(self) -> None:
        self._running, busy = True, True
        while busy and self._process.alive:
            busy = bool(self._ready)
            for sock, callback in tuple(self._readers.items()):
                if sock.queue:
                    busy = True
                    callback()
            for _ in range(len(self._ready)):
                if self._process.alive and not (handle := self._ready.popleft()).cancelled():
                    handle._run()  # noqa: SLF001 (as in asyncio's own loop)
            busy &= self._process.error is None
        self._running = False

    def _ring(self, handle: asyncio.TimerHandle) -> None:
        if not handle.cancelled():
            self._ready.append(handle)
            self.run()

    def _task_ended(self, task: asyncio.Task[Any]) -> None:
        del self._tasks[task]
        if not task.cancelled() and task.exception() is not None:
            self._process.error = task.exception()

    def _timer_handle_cancelled(self, handle: asyncio.TimerHandle) -> None:
        """`_ring` skips it."""
