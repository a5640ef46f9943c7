"""What follows an exception in a background task, in virtual time (docs/architecture.md)."""

from __future__ import annotations

import asyncio
import itertools

import pytest

import virtual_time
from vyos_agent.daemon import self_check
from vyos_agent.daemon.process import background
from vyos_agent.daemon.process.realtime import ProcessTuning
from vyos_agent.daemon.state_store import StateStore


@pytest.fixture(autouse=True)
def virtual_clock(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(background, "now", virtual_time.now_ms)


def test_lasting_error_is_logged_once_and_reported_until_the_task_works(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(self_check, "_throttled_periods", lambda: 0)
    check = self_check.SelfCheck("r1", StateStore(None), ProcessTuning())
    starts_s: list[float] = []
    withdrawals_s: list[float] = []
    reported = {}

    async def work() -> None:
        starts_s.append(virtual_time.now_s())
        if virtual_time.now_s() < 600:
            raise KeyError
        await asyncio.Event().wait()

    def withdraw() -> None:
        withdrawals_s.append(virtual_time.now_s())
        raise KeyError

    def record() -> None:
        reported[virtual_time.now_s()] = [(problem.state, problem.endangers_failover) for problem in check.problems]

    async def main() -> None:
        task = background.start("work", work, withdraw)
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(check.watch(list, record), 1_000)
        task.cancel()

    virtual_time.run(main())
    assert [later - earlier for earlier, later in itertools.pairwise(starts_s)][:7] == [1, 2, 4, 8, 16, 30, 30]
    assert withdrawals_s == starts_s[:-1]
    assert reported == {5: [("TaskFailed", False)], 620: []}
    assert len([record for record in caplog.records if record.exc_info]) == 1


@pytest.mark.parametrize("fails_at", ["its start", "its cancellation"])
def test_failing_task_stops_at_once(fails_at: str) -> None:
    async def work() -> None:
        try:
            await asyncio.sleep(0 if fails_at == "its start" else 1_000)
        finally:
            raise KeyError

    async def main() -> float:
        task = background.start("work", work)
        await asyncio.sleep(100)
        task.cancel()
        await asyncio.wait([task], timeout=100)
        return virtual_time.now_s()

    assert virtual_time.run(main()) == 100


async def test_task_that_returns_or_is_cancelled_has_not_failed() -> None:
    returning = background.start("work", lambda: asyncio.sleep(0))
    cancelled = background.start("work", lambda: asyncio.sleep(1_000))
    await returning
    cancelled.cancel()
    await asyncio.wait([cancelled])
    assert background.failures() == []
