"""Monitors: verdicts with a simulated clock and fake replies, then real ICMP echoes between two namespaces."""

from __future__ import annotations

import contextlib
import ipaddress
import socket
import struct
import time
from collections.abc import AsyncIterator, Callable, Iterator, Mapping
from unittest import mock

import pytest

from daemon.support.fakes import Clock
from testbed import netns
from testbed.lan.waiting import until
from testbed.netns import ip
from vyos_agent.daemon.health import icmp
from vyos_agent.daemon.health.icmp import EchoReply, Pinger
from vyos_agent.daemon.health.monitors import LATE_MS, ClusterMonitors, Monitors
from vyos_agent.daemon.kernel.rtnetlink import IpAddress
from vyos_agent.daemon.lan.packets import checksum

K, D = 100, 300
A, B, A6 = "192.0.2.1", "192.0.2.2", "2001:db8::1"


class FakePinger(Pinger):
    """Record the echo requests, and return the replies that the test adds."""

    def __init__(self) -> None:
        super().__init__()
        self.requests: list[tuple[str, int, int, int]] = []
        self.replies: list[EchoReply] = []

    def open(self, version: int) -> int | None:
        return version  # any number serves as a descriptor

    def send(self, ip: IpAddress, text: str, number: int, sequence: int, scope: int) -> None:
        self.requests.append((text, number, sequence, scope))

    def drain(self) -> Iterator[EchoReply]:
        replies, self.replies = self.replies, []
        yield from replies

    def answer(self, text: str, *, sequence: int | None = None, source: str | None = None) -> None:
        """Add a reply to the newest request to an address."""
        _, number, newest, _ = [a for a in self.requests if a[0] == text][-1]
        family = socket.AF_INET6 if ":" in (source or text) else socket.AF_INET
        self.replies.append(EchoReply(number, sequence or newest, socket.inet_pton(family, source or text)))


class FakeLoop:
    """An event loop with one timer and one reader, which the test calls."""

    def __init__(self) -> None:
        self.due_ms: int | None = None
        self.on_timer: Callable[[], None]
        self.on_readable: Callable[[], None]

    def call_at(self, when_s: float, callback: Callable[[], None]) -> FakeLoop:
        self.due_ms, self.on_timer = round(when_s * 1000), callback
        return self

    def cancel(self) -> None:
        self.due_ms = None

    def add_reader(self, fd: int, callback: Callable[[], None]) -> None:
        self.on_readable = callback

    def remove_reader(self, fd: int) -> None:
        pass

    def run_timer(self, at_ms: int) -> None:
        """Call the timer if it is due."""
        if self.due_ms is not None and self.due_ms <= at_ms:
            self.due_ms = None
            self.on_timer()


class Desk:
    """Monitors whose timer the test triggers."""

    def __init__(self) -> None:
        self.clock = Clock()
        self.pinger = FakePinger()
        self.loop = FakeLoop()
        with mock.patch("asyncio.get_running_loop", return_value=self.loop):
            self.monitors = Monitors(self.pinger, self.clock)
        self.verdicts_seen: list[dict[str, bool]] = []
        self.watch = self.monitors.open("edge", self._note)

    def _note(self, verdicts: Mapping[str, bool]) -> None:
        self.verdicts_seen.append(dict(verdicts))

    def set(
        self, *addresses: str, interval_ms: int = K, dead_ms: int = D, watch: ClusterMonitors | None = None
    ) -> None:
        (watch or self.watch).set(addresses, interval_ms=interval_ms, dead_ms=dead_ms, scope=lambda: 7)

    def run(self, ms: int, step: int = 10) -> None:
        """Advance the clock, and trigger the timer when it is due."""
        end = self.clock.ms + ms
        while self.clock.ms < end:
            self.clock.ms += step
            self.loop.run_timer(self.clock.ms)


@pytest.fixture
async def desk() -> AsyncIterator[Desk]:
    desk = Desk()
    yield desk
    desk.monitors.close()


async def test_monitor_is_undecided_until_its_first_result(desk: Desk) -> None:
    desk.set(A, B)
    desk.run(150)
    assert {a[0] for a in desk.pinger.requests} == {A, B}
    assert desk.verdicts_seen == []
    assert desk.watch.verdicts == {}
    desk.pinger.answer(A)
    desk.loop.on_readable()
    assert desk.verdicts_seen == [{A: True}], "only the monitor that answered may have a verdict yet"
    desk.run(300)
    assert desk.watch.verdicts == {A: True, B: False}


async def test_request_that_raises_has_no_reply_and_the_requests_go_on(desk: Desk) -> None:
    desk.set(A)
    desk.run(K)
    desk.pinger.answer(A)
    with mock.patch.object(desk.pinger, "send", side_effect=KeyError):
        desk.run(2 * D)
    desk.run(K)
    desk.pinger.answer(A)
    desk.run(K)
    assert desk.verdicts_seen == [{A: True}, {A: False}, {A: True}]


async def test_one_request_per_interval(desk: Desk) -> None:
    desk.set(A)
    desk.run(1000)
    assert [a[2] for a in desk.pinger.requests] == list(range(1, len(desk.pinger.requests) + 1))
    assert len(desk.pinger.requests) in (10, 11)


async def test_monitor_is_unreachable_a_dead_interval_after_the_first_unanswered_request(desk: Desk) -> None:
    desk.set(A, interval_ms=100, dead_ms=350)
    desk.run(100)
    desk.pinger.answer(A)
    desk.run(100)
    assert desk.watch.verdicts == {A: True}
    silent_since = desk.clock.ms
    while desk.watch.verdicts[A]:
        desk.run(10)
    assert 350 - 100 <= desk.clock.ms - silent_since <= 350 + 30, (
        "the verdict must come on time, not only with the next request"
    )
    assert desk.verdicts_seen == [{A: True}, {A: False}]
    desk.run(1000)
    assert len(desk.verdicts_seen) == 2, "an unchanged verdict must be reported only once"
    desk.pinger.answer(A)
    desk.loop.on_readable()
    assert desk.verdicts_seen[-1] == {A: True}


async def test_one_reply_per_dead_interval_is_sufficient(desk: Desk) -> None:
    desk.set(A, interval_ms=100, dead_ms=1000)
    for _ in range(10):
        desk.run(900)
        desk.pinger.answer(A)
    assert desk.verdicts_seen == [{A: True}]


async def test_foreign_replies_are_ignored(desk: Desk) -> None:
    desk.set(A, A6)
    desk.run(100)
    desk.pinger.answer(A, source=B)
    desk.pinger.answer(A6, source="2001:db8::2")
    desk.pinger.answer(A, sequence=40)
    desk.pinger.replies.append(EchoReply(999, 1, socket.inet_aton(A)))
    desk.loop.on_readable()
    assert desk.verdicts_seen == []


async def test_old_reply_does_not_keep_a_monitor_reachable(desk: Desk) -> None:
    desk.set(A)
    desk.run(100)
    desk.pinger.answer(A)
    desk.run(50)
    old = desk.pinger.requests[0][2]
    for _ in range(50):
        desk.pinger.answer(A, sequence=old)
        desk.run(10)
    assert desk.watch.verdicts == {A: False}


async def test_late_reply_counts(desk: Desk) -> None:
    desk.set(A, interval_ms=100, dead_ms=500)
    desk.run(350)
    desk.pinger.answer(A, sequence=1)
    desk.loop.on_readable()
    assert desk.verdicts_seen == [{A: True}]


async def test_sequence_numbers_wrap_around(desk: Desk) -> None:
    desk.set(A)
    target = desk.watch.targets[A]
    target.sequence = target.answered = 0xFFFF
    for _ in range(3):
        desk.run(100)
        desk.pinger.answer(A, sequence=desk.pinger.requests[-1][2] & 0xFFFF)
    desk.loop.on_readable()
    assert desk.verdicts_seen == [{A: True}]
    assert target.answered == target.sequence > 0xFFFF


async def test_paused_process_does_not_report_monitors_as_unreachable(desk: Desk) -> None:
    desk.set(A)
    desk.run(100)
    desk.pinger.answer(A)
    desk.run(150)
    desk.clock.ms += LATE_MS + 500
    desk.loop.on_timer()
    assert desk.watch.verdicts == {A: True}
    desk.run(D + 30)
    assert desk.watch.verdicts == {A: False}, "after the pause, the dead interval must count again"


async def test_replies_are_read_before_a_monitor_is_considered_unreachable(desk: Desk) -> None:
    desk.set(A)
    desk.run(100)
    desk.pinger.answer(A)
    desk.run(110)
    desk.pinger.answer(A)
    desk.clock.ms += LATE_MS - 100
    desk.loop.on_timer()
    assert desk.verdicts_seen == [{A: True}]


async def test_edit_keeps_results_of_unchanged_monitors(desk: Desk) -> None:
    desk.set(A, B)
    desk.run(100)
    desk.pinger.answer(A)
    desk.run(20)
    desk.set(A6, A, interval_ms=50)
    assert desk.watch.verdicts == {A: True}
    requests = len(desk.pinger.requests)
    desk.run(500)
    assert {a[0] for a in desk.pinger.requests[requests:]} == {A, A6}
    assert 18 <= len(desk.pinger.requests) - requests <= 24


async def test_two_clusters_can_monitor_the_same_address(desk: Desk) -> None:
    other: list[Mapping[str, bool]] = []
    watch = desk.monitors.open("other", other.append)
    desk.set(A)
    desk.set(A, interval_ms=50, dead_ms=150, watch=watch)
    desk.run(200)
    assert (desk.verdicts_seen, other) == ([], [{A: False}])
    watch.close()
    desk.run(200)
    assert len(other) == 1
    assert desk.verdicts_seen == [{A: False}]


async def test_link_local_monitors_are_pinged_on_the_clusters_interface(desk: Desk) -> None:
    desk.set("fe80::1")
    desk.run(50)
    assert desk.pinger.requests[0][3] == 7


# -- with a real kernel


@pytest.fixture
def far(own_netns: None) -> Iterator[str]:
    """Create a neighbour in another namespace, and return the namespace's name."""
    with netns.neighbour(("192.0.2.9", "2001:db8::9"), ("192.0.2.1", "2001:db8::1")) as name:
        ip("link", "set", "eth0", "addrgenmode", "none", netns=name)
        ip("addr", "flush", "dev", "eth0", "scope", "link", netns=name)
        ip("addr", "add", "fe80::1/64", "dev", "eth0", "nodad", netns=name)
        ip("addr", "add", "fe80::9/64", "dev", "eth0", "nodad")
        yield name


async def test_echo_requests_over_both_address_families(far: str) -> None:
    verdicts_seen: list[Mapping[str, bool]] = []
    monitors = Monitors()
    watch = monitors.open("edge", verdicts_seen.append)
    wanted = [A, B, A6, "2001:db8::2", "fe80::1"]
    watch.set(wanted, interval_ms=50, dead_ms=400, scope=lambda: socket.if_nametoindex("eth0"))
    try:
        await until(lambda: len(watch.verdicts) == len(wanted))
        assert watch.verdicts == {A: True, B: False, A6: True, "2001:db8::2": False, "fe80::1": True}
        ip("addr", "del", f"{A}/24", "dev", "eth0", netns=far)
        await until(lambda: not watch.verdicts[A])
        assert verdicts_seen[-1] == {**watch.verdicts, A: False}
        ip("addr", "add", f"{A}/24", "dev", "eth0", netns=far)
        await until(lambda: watch.verdicts[A])
        ip("link", "set", "eth0", "down")
        await until(lambda: not any(watch.verdicts.values()))
    finally:
        monitors.close()


async def test_forged_replies_are_refused(far: str) -> None:
    """Forged replies are refused: the socket filter accepts only our identifier, and each reply needs our secret."""
    our_identifier, our_secret = 0x1234, b"8 random"
    with (
        mock.patch("secrets.randbelow", return_value=our_identifier - 1),
        mock.patch("secrets.token_bytes", return_value=our_secret),
    ):
        pinger = Pinger()
    try:
        pinger.open(4)
        pinger.send(ipaddress.ip_address(A), A, 5, 1, 0)
        replies: list[EchoReply] = []
        await until(lambda: replies.extend(pinger.drain()) or replies)
        assert replies == [EchoReply(5, 1, socket.inet_aton(A))]
        for identifier, secret in ((our_identifier ^ 1, our_secret), (our_identifier, bytes(8))):
            netns.within(far, lambda i=identifier, s=secret: _forge(i, s))
        netns.within(far, lambda: _forge(our_identifier, our_secret, 77))
        replies.clear()
        await until(lambda: replies.extend(pinger.drain()) or replies)
        assert [r.number for r in replies] == [77], (
            "only the last reply is valid, and it shows that the forged ones before it arrived"
        )
    finally:
        pinger.close()


def _forge(identifier: int, secret: bytes, number: int = 5) -> None:
    tail = icmp.TAIL.pack(secret, number)
    head = icmp.ECHO.pack(icmp.ECHO_REPLY, 0, 0, identifier, 1)
    total = struct.pack("!H", checksum(head + tail))
    with socket.socket(socket.AF_INET, socket.SOCK_RAW, socket.IPPROTO_ICMP) as sock:
        sock.sendto(head[:2] + total + head[4:] + tail, ("192.0.2.9", 0))


@pytest.mark.e2e_long
async def test_hundreds_of_monitors_need_little_cpu_time(own_netns: None) -> None:
    """300 echoes per second need little CPU time. The limit allows for a busy machine."""
    ip("addr", "add", "198.51.100.0/23", "dev", "lo")
    monitors = Monitors()
    watch = monitors.open("edge", lambda verdicts: None)
    wanted = [str(ipaddress.ip_address("198.51.100.1") + i) for i in range(300)]
    watch.set(wanted, interval_ms=1000, dead_ms=3000, scope=lambda: 0)
    try:
        await until(lambda: len(watch.verdicts) == 300)
        assert all(watch.verdicts.values())
        before, at = time.process_time(), time.monotonic()
        await until(lambda: sum(t.sequence for t in watch.targets.values()) >= 900)
        share = (time.process_time() - before) / (time.monotonic() - at)
        print(f"300 monitors at 1 s: {100 * share:.1f} % of a core, with both ends of each echo in it")
        assert share < 0.08
    finally:
        monitors.close()


@pytest.mark.netns
@pytest.mark.root("a send buffer above net.core.wmem_max")
@pytest.mark.parametrize(("living", "dead"), [(A, "192.0.2.10{}"), (A6, "2001:db8::10{}")])
async def test_requests_to_dead_monitors_do_not_block_the_others(far: str, living: str, dead: str) -> None:
    address = ipaddress.ip_address(living)
    with contextlib.closing(Pinger()) as pinger:
        pinger.open(address.version)
        for text in map(dead.format, range(8)):
            for sequence in range(500):  # fills the kernel's queue for an unresolved neighbor
                pinger.send(ipaddress.ip_address(text), text, 0, sequence, 0)
        pinger.send(address, living, 1, 1, 0)
        await until(lambda: EchoReply(1, 1, address.packed) in pinger.drain())
