"""Times of connection sync that are too long for the tests with real tables, on a clock that the test sets."""

from __future__ import annotations

import socket
from types import SimpleNamespace
from unittest import mock

import pytest

from vyos_agent.conntrack import asymmetry, schedule


@pytest.fixture
def clock(monkeypatch: pytest.MonkeyPatch) -> SimpleNamespace:
    """Return a clock whose time is its attribute `now_s`."""
    fake = SimpleNamespace(now_s=1_000, monotonic=lambda: fake.now_s)
    monkeypatch.setattr(schedule, "time", fake)
    monkeypatch.setattr(asymmetry, "time", fake)
    return fake


def test_table_is_listed_every_hour(clock: SimpleNamespace) -> None:
    copies = schedule.Schedule(mock.Mock())
    for _ in range(2):
        clock.now_s += 3_599
        assert not copies.check(missing=())
        clock.now_s += 1
        assert copies.check(missing=())
        copies.begin_copy()


def test_asymmetric_path_is_reported_for_5_minutes(clock: SimpleNamespace) -> None:
    """test_reports.py shows with real packets which connections count."""
    context = mock.Mock(moved_s=0)
    context.classifier.shared = {}
    context.topology.is_pod.return_value = False
    context.topology.is_hosted.return_value = False
    context.table.get.return_value = mock.Mock(seen_reply=False, presumes_reply=False)
    hosts = (socket.inet_aton("192.0.2.1"), socket.inet_aton("198.51.100.1"))
    watcher = asymmetry.Asymmetry(context, "r1")
    watcher.observe_local(mock.Mock(protocol=socket.IPPROTO_TCP, has_nat=False, hosts=hosts) for _ in range(10))
    clock.now_s += 10
    watcher.check()

    clock.now_s += 299
    assert watcher.problem
    clock.now_s += 1
    assert not watcher.problem
