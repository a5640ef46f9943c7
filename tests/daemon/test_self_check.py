"""When the daemon reports a problem of its own process, in virtual time (docs/conditions.md)."""

from __future__ import annotations

import asyncio

import pytest

import virtual_time
from daemon.support import values
from vyos_agent.daemon import self_check
from vyos_agent.daemon.process.realtime import ProcessTuning
from vyos_agent.daemon.state_store import StateStore
from vyos_api.agent.node_config import NodeConfig


def changes(monkeypatch: pytest.MonkeyPatch, *, dead_ms: int, throttled_s: float) -> dict[float, list[str]]:
    """Return the reported states after each change, by time. A CPU limit pauses the daemon once, at `throttled_s`."""
    monkeypatch.setattr(self_check, "now", virtual_time.now_ms)
    monkeypatch.setattr(self_check, "_throttled_periods", lambda: int(virtual_time.now_s() >= throttled_s))
    check = self_check.SelfCheck("r1", StateStore(None), ProcessTuning())
    configs = [values.config(dead_ms=dead_ms)]
    states = {}

    def record() -> None:
        states[virtual_time.now_s()] = [problem.state for problem in check.problems]

    with pytest.raises(TimeoutError):
        virtual_time.run(asyncio.wait_for(check.watch(lambda: configs, record), 1_500))
    return states


def test_throttling_is_reported_for_ten_minutes(monkeypatch: pytest.MonkeyPatch) -> None:
    assert changes(monkeypatch, dead_ms=3_000, throttled_s=100) == {100: ["Throttled"], 700: []}


@pytest.mark.parametrize(("dead_ms", "states"), [(999, [["NotRealTime"]]), (1_000, [])])
def test_dead_interval_below_1_s_needs_real_time(
    monkeypatch: pytest.MonkeyPatch, dead_ms: int, states: list[list[str]]
) -> None:
    assert list(changes(monkeypatch, dead_ms=dead_ms, throttled_s=0).values()) == states


def test_missing_real_time_ends_with_a_longer_interval(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(self_check, "_throttled_periods", lambda: 0)
    check = self_check.SelfCheck("r1", StateStore(None), ProcessTuning())
    states = []

    def configs() -> list[NodeConfig]:
        return [values.config(dead_ms=900 if virtual_time.now_s() < 30 else 1_000)]

    def record() -> None:
        states.append([problem.state for problem in check.problems])

    with pytest.raises(TimeoutError):
        virtual_time.run(asyncio.wait_for(check.watch(configs, record), 60))
    assert states == [["NotRealTime"], []]
