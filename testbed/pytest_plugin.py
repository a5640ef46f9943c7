"""How tests treat the machine: they skip if it lacks something, and they clean up after a signal.

pyproject.toml loads this plugin, because the hooks of tests/conftest.py would not apply to benchmarks/tests.
"""

import contextlib
import os
import signal
import time
from collections.abc import Generator
from types import FrameType
from typing import Any

import pytest

from testbed import netns, requirements
from testbed.shell import END_SIGNALS, Unavailable, children
from vyos_cluster.lab import wiring

CLEANUP_S = 60
"""How long the cleanup after a signal may take. Further signals are ignored meanwhile, because one Ctrl-C arrives
several times: from the terminal, from `make test`, and in a worker also from its controller.
"""
_workers: list[Any] = []
"""The workers of pytest-xdist, if this process is their controller."""
_interrupted_at_s: float | None = None


def is_interrupted() -> bool:
    """Return whether a signal has ended the run. A fixture then need not prepare anything for the next test."""
    return _interrupted_at_s is not None


def _interrupt(number: int, frame: FrameType | None) -> None:
    global _interrupted_at_s
    if _interrupted_at_s is None or time.monotonic() > _interrupted_at_s + CLEANUP_S:
        _interrupted_at_s = time.monotonic()
        netns.kill_before_deleting()
        raise KeyboardInterrupt


def _handle_signals() -> None:
    """Treat SIGTERM and SIGHUP like Ctrl-C, after which pytest runs the cleanup of the test and of its fixtures."""
    for number in END_SIGNALS:
        if signal.getsignal(number) != signal.SIG_IGN:  # nohup
            signal.signal(number, _interrupt)


def _restore_signals() -> None:
    """Let a signal end a forked child at once, as multiprocessing expects."""
    for number in END_SIGNALS:
        if signal.getsignal(number) is _interrupt:
            signal.signal(number, signal.SIG_DFL)


def pytest_configure() -> None:
    _handle_signals()
    os.register_at_fork(after_in_child=_restore_signals)


@pytest.hookimpl(optionalhook=True)
def pytest_configure_node(node: Any) -> None:
    _workers.append(node)


def pytest_keyboard_interrupt() -> None:
    """Pass a signal on to the workers, and wait for their cleanup. pytest-xdist would kill them after 10 s."""
    if _workers and is_interrupted():
        wiring.send_signal(children(os.getpid()), signal.SIGTERM)
        for worker in _workers:
            with contextlib.suppress(EOFError, worker.channel.RemoteError, worker.channel.TimeoutError):
                worker.channel.waitclose(CLEANUP_S)


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item: pytest.Item) -> None:
    """Skip the tests that need more privileges."""
    _handle_signals()  # again, because an earlier test may have run a program that sets its own handlers
    if item.get_closest_marker("netns") and requirements.lacks_capabilities():
        raise Unavailable("network namespaces need root, or the user namespace of `make test`")
    if (marker := item.get_closest_marker("root")) and requirements.lacks_root():
        pytest.skip(f"root is needed for {marker.args[0]}")


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(
    item: pytest.Item, call: pytest.CallInfo[None]
) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Turn Unavailable into a skip. With CI=true, it stays a failure."""
    report = yield
    if call.excinfo and call.excinfo.errisinstance(Unavailable) and not requirements.is_ci():
        report.outcome = "skipped"
        report.longrepr = (str(item.path), item.location[1] or 0, str(call.excinfo.value))
    return report
