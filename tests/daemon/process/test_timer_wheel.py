"""The shared timers of all clusters, and their phases."""

import asyncio
import collections
import functools
import time

import pytest

from vyos_agent.daemon.process.clock import now
from vyos_agent.daemon.process.timer_wheel import BATCH_MAX, SLICE_S, TimerWheel


async def test_calls_are_in_order_and_never_early() -> None:
    wheel, start_ms = TimerWheel(lambda lag_ms: None), now()
    called: asyncio.Queue[tuple[int, bool]] = asyncio.Queue()

    def note(after_ms: int) -> None:
        called.put_nowait((after_ms, now() >= start_ms + after_ms))

    for after_ms in (20, 5, 20, 10):
        wheel.add(start_ms + after_ms, functools.partial(note, after_ms))
    assert [await called.get() for _ in range(4)] == [(5, True), (10, True), (20, True), (20, True)]


async def test_call_can_cancel_another_one_of_its_batch() -> None:
    wheel, at_ms = TimerWheel(lambda lag_ms: None), now()
    cancelled, done = asyncio.Event(), asyncio.Event()
    wheel.add(at_ms, lambda: wheel.remove(at_ms, cancelled.set))
    wheel.add(at_ms, cancelled.set)
    wheel.add(at_ms, done.set)
    await done.wait()
    assert not cancelled.is_set()


async def test_slow_batch_lets_other_timers_run_and_reports_its_lag() -> None:
    lags_ms: list[float] = []
    wheel, at_ms = TimerWheel(lags_ms.append), now()
    called: asyncio.Queue[str] = asyncio.Queue()
    wheel.add(at_ms, lambda: time.sleep(5 * SLICE_S))
    wheel.add(at_ms, lambda: called.put_nowait("batch"))
    wheel.add(at_ms + 1, lambda: called.put_nowait("other"))
    assert [await called.get(), await called.get()] == ["other", "batch"]
    assert lags_ms[-1] >= 5 * SLICE_S * 1000


@pytest.mark.parametrize(
    ("keepalives_ms", "sizes"),
    [
        ([1000], []),
        ([1000, 500], []),
        ([10] * 3, []),
        ([100] * 15, [10, 5]),
        ([1000] * 4 * BATCH_MAX, [BATCH_MAX] * 4),
        ([5000] * 25, [10, 10, 5]),
    ],
)
async def test_batches_have_one_interval_and_a_limited_size(keepalives_ms: list[int], sizes: list[int]) -> None:
    phases_ms = TimerWheel(lambda lag_ms: None).phases(keepalives_ms)
    batches = collections.Counter(p % k for p, k in zip(phases_ms, keepalives_ms, strict=True) if p is not None)
    assert list(batches.values()) == sizes
