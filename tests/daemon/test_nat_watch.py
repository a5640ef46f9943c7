"""How often the firewall's rules for source NAT are read."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable
from unittest import mock

import pytest

import virtual_time
from vyos_agent.daemon.gateway.nat_watch import NatWatch
from vyos_agent.daemon.process import clock


@pytest.mark.parametrize(
    ("reading_s", "cpu_ms", "readings"),
    [(0.01, 10, 30), (1.0, 1_000, 2), (1.0, 10, 28)],
    ids=["small", "large", "small in a busy daemon"],
)
def test_firewall_that_changes_all_the_time_is_read_less_often_if_it_is_large(
    monkeypatch: pytest.MonkeyPatch, reading_s: float, cpu_ms: int, readings: int
) -> None:
    async def in_thread(work: Callable[..., object], *arguments: object) -> object:
        await asyncio.sleep(reading_s)
        return work(*arguments)

    monkeypatch.setattr(asyncio, "to_thread", in_thread)
    read = mock.Mock(return_value=frozenset())

    def clock_gettime_ns(clock_id: int) -> int:
        assert clock_id == time.CLOCK_THREAD_CPUTIME_ID
        return read.call_count * cpu_ms * clock.NS_PER_MS

    async def main() -> None:
        clock.SOURCE.set(mock.Mock(wraps=time, clock_gettime_ns=clock_gettime_ns))
        watch = NatWatch(mock.Mock(), read)
        watch.listeners.append(lambda: watch.sources("eth1"))
        watch.start()
        watch.sources("eth1")
        for _ in range(3_000):
            watch.ruleset_changed({})
            await asyncio.sleep(0.1)
        watch.close()

    virtual_time.run(main())
    assert read.call_count == readings
