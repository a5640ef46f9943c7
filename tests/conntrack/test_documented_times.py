"""Times and limits of connection sync that are too long or too exact for the tests with real tables and clocks."""

from __future__ import annotations

import asyncio
import collections
import errno
import socket
from types import SimpleNamespace
from unittest import mock

import pytest

import virtual_time
from vyos_agent.conntrack import asymmetry, host_settings, listener, receiver, schedule, sender, stream
from vyos_agent.conntrack.stream import Kind
from vyos_api.condition_reasons import FailoverReason
from vyos_api.states import SyncError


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


def test_changes_are_sent_every_10_ms(monkeypatch: pytest.MonkeyPatch) -> None:
    sent_ms: list[int] = []
    monkeypatch.setattr(sender.EntrySender, "_send_events", lambda *_: sent_ms.append(virtual_time.now_ms()))
    context = mock.Mock(groups={})
    context.table.read_events.return_value = [b"an event"]
    owner = sender.EntrySender(context, mock.Mock(), mock.Mock(), on_deleted=mock.Mock())
    with pytest.raises(TimeoutError):
        virtual_time.run(asyncio.wait_for(owner.run(), 0.035))
    assert sent_ms == [0, 10, 20, 30]


def test_client_that_does_not_authenticate_is_closed_after_3_s() -> None:
    context = mock.Mock(errors=collections.Counter())
    port = listener.Listener(context, mock.Mock())

    async def closed_after_s() -> float:
        accepted, client = socket.socketpair()
        with client:
            port._handshakes[accepted] = True  # noqa: SLF001 - the listener's own accept needs a real port
            await port._serve(accepted)  # noqa: SLF001 - the same
            assert client.recv(1, socket.MSG_DONTWAIT) == b""
        return virtual_time.now_s()

    assert virtual_time.run(closed_after_s()) == 3
    assert context.errors == {SyncError.UNAUTHENTICATED: 1}


@pytest.mark.parametrize(
    ("lag_s", "refused_entries", "is_in_sync"), [(0.99, 0, True), (1.01, 0, False), (0, 100, True), (0, 101, False)]
)
def test_copy_is_in_sync_up_to_a_lag_of_1_s_and_1_percent_of_refused_entries(
    monkeypatch: pytest.MonkeyPatch, lag_s: float, refused_entries: int, is_in_sync: bool
) -> None:
    """The owner sends a complete copy of 10,000 entries, and replies to each PING after `lag_s`."""
    records = asyncio.Queue[tuple[Kind, bytes]]()
    for kind in (Kind.BEGIN, Kind.ENTRIES, Kind.END):
        records.put_nowait((kind, b""))

    def reply(kind: Kind, body: object) -> None:
        if kind == Kind.PING:
            asyncio.get_running_loop().call_later(lag_s, records.put_nowait, (Kind.PONG, b""))

    to_owner = mock.Mock(send=reply, receive=lambda timeout_s: records.get(), is_closed=False)
    monkeypatch.setattr(receiver, "_connect", mock.AsyncMock(return_value=to_owner))
    monkeypatch.setattr(receiver, "time", SimpleNamespace(monotonic=virtual_time.now_s))
    monkeypatch.setattr(stream, "decode", lambda *_: stream.Pong(entries=10_000, host=mock.Mock()))
    monkeypatch.setattr(host_settings, "compare", lambda *_: ())

    key = ("cluster", "group")
    groups = {key: mock.Mock(owner="r1", paths=[mock.Mock()])}
    context = mock.MagicMock(groups=groups, spawn=asyncio.create_task, moved_s=0, released_s=0)
    writer = mock.Mock(decode=lambda *_: ([], []), copy=lambda *_: [errno.ENOMEM] * refused_entries)
    merges = mock.Mock(is_due=lambda key: False)

    async def reasons() -> list[str]:
        standby = receiver.Receiver(context, writer, mock.Mock(), merges, key)
        await asyncio.sleep(5)
        return [problem.reason for problem in standby.problems()]

    assert (FailoverReason.NOT_IN_SYNC not in virtual_time.run(reasons())) == is_in_sync
