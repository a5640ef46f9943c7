"""Heartbeat sockets on real interfaces: who receives a frame, reception times, floods, and interfaces that fail."""

from __future__ import annotations

import contextlib
import dataclasses
import secrets
import socket
import struct
import time
from collections.abc import Callable, Iterator

import pytest

from daemon.support.datagrams import V4, A, B, frame, own_sources
from daemon.support.fakes import ETH0
from testbed import netns
from testbed.lan.waiting import wait
from testbed.netns import ip
from vyos_agent.core import wire
from vyos_agent.core.events import Datagram
from vyos_agent.daemon.kernel.rtnetlink import Link
from vyos_agent.daemon.process.clock import now
from vyos_agent.daemon.transport import datagrams as framing
from vyos_agent.daemon.transport.endpoints import Endpoints
from vyos_agent.daemon.transport.multicast import Multicast, open_socket
from vyos_agent.guardian import process as guardian

pytestmark = [pytest.mark.netns, pytest.mark.usefixtures("own_netns")]

V6 = dataclasses.replace(V4, group="ff05::694")


class Pair:
    """Sockets of the clusters A and B on both ends of a veth pair: eth0 here, and peer0 in another namespace."""

    def __init__(self, endpoints: Endpoints, far: str) -> None:
        self.endpoints = endpoints
        self.near = {cluster: self.open("eth0", cluster) for cluster in (A, B)}
        self.far = netns.within(far, lambda: {cluster: self.open("peer0", cluster) for cluster in (A, B)})

    def open(self, interface: str, cluster: bytes) -> Multicast:
        opened = Multicast(self.endpoints)
        index = socket.if_nametoindex(interface)
        opened.attach(interface, index, open_socket(self.endpoints, cluster, index))
        opened.address(own_sources().for_group, self.endpoints.ttl)
        return opened

    def close(self) -> None:
        for m in (*self.near.values(), *self.far.values()):
            for interface in m.interfaces:
                sock = m.detach(interface)
                assert sock is not None
                sock.close()


@pytest.fixture
def far(own_netns: None) -> Iterator[str]:
    """Create the namespace at the other end, and return its name."""
    with netns.named(f"far-{secrets.token_hex(4)}") as (name,):
        ip("link", "set", "peer0", "netns", name)
        ip("link", "set", "peer0", "up", netns=name)
        for interface, end, place in (("eth0", "1", None), ("peer0", "2", name)):
            ip("addr", "add", f"192.168.0.1{end}/24", "dev", interface, netns=place)
            ip(
                "addr", "add", f"fe80::{end}/64", "dev", interface, "nodad", netns=place
            )  # duplicate address detection takes a second
        yield name


@pytest.fixture(params=[V4, V6], ids=["IPv4", "IPv6"])
def pair(request: pytest.FixtureRequest, far: str) -> Iterator[Pair]:
    pair = Pair(request.param, far)
    yield pair
    pair.close()


def take(m: Multicast, count: int = 1) -> list[Datagram]:
    """Wait for the next frames, and return them."""
    frames: list[Datagram] = []
    wait(lambda: frames.extend(m.drain(now())) or len(frames) >= count, f"{count} frames")
    return frames


class Links:
    """The interface eth0 of this namespace."""

    def get(self, name: str) -> Link:
        return dataclasses.replace(ETH0, index=socket.if_nametoindex(name))

    async def run(self, work: Callable[[], socket.socket]) -> socket.socket:
        return work()

    def soon(self, work: Callable[[], None]) -> None:
        work()


def arrived(pair: Pair) -> None:
    """Wait until all frames that were sent before have arrived, by a frame of the other cluster after them."""
    assert pair.near[B].send({"eth0": [frame(B)]})
    take(pair.far[B])


@pytest.mark.threat("LAN-8")
def test_frame_reaches_only_its_own_cluster(pair: Pair) -> None:
    data = frame()
    assert pair.near[A].send({"eth0": [data]})
    (received,) = take(pair.far[A])
    assert (received.data, received.interface) == (data, "peer0")
    assert pair.far[B].drain(now()) == ()
    assert pair.near[A].drain(now()) == (), "a member must not receive its own frames"
    assert pair.near[B].send({"eth0": [frame(B)]})
    take(pair.far[B])
    assert pair.far[A].drain(now()) == ()


def test_guardian_sends_frames_with_sockets_of_its_own(pair: Pair) -> None:
    data = frame()
    guardian.send(tuple(pair.near[A].prepared({"eth0": [data], "eth9": [data]})))
    (received,) = take(pair.far[A])
    assert (received.data, received.interface) == (data, "peer0")
    assert pair.near[A].drain(now()) == ()


def test_socket_filter_drops_other_data(pair: Pair) -> None:
    for data in (b"", b"hello", b"X" + frame()[1:], frame(size=wire.FRAME_MIN - 1), frame(size=wire.FRAME_MAX + 1)):
        pair.near[A].send({"eth0": [data]})
    last = frame(size=wire.FRAME_MIN)
    longest = frame(size=wire.FRAME_MAX)
    pair.near[A].send({"eth0": [last, longest]})
    assert [f.data for f in take(pair.far[A], 2)] == [last, longest]


@pytest.mark.rule("BOUND-1")
def test_number_of_frames_read_at_once_is_limited(pair: Pair) -> None:
    data = [frame() for _ in range(framing.FRAMES_MAX + 10)]
    assert pair.near[A].send({"eth0": data})
    arrived(pair)
    first = pair.far[A].drain(now())
    assert [f.data for f in first] == data[: framing.FRAMES_MAX]
    assert [f.data for f in pair.far[A].drain(now())] == data[framing.FRAMES_MAX :]


def test_full_receive_buffer_drops_only_the_newest_frames(pair: Pair) -> None:
    data = [frame(size=1400) for _ in range(3000)]
    assert pair.near[A].send({"eth0": data})
    arrived(pair)
    payloads: list[bytes] = []
    while batch := pair.far[A].drain(now()):
        payloads += [f.data for f in batch]
    assert 200 < len(payloads) < 3000, "the number of buffered frames must be bounded"
    assert payloads == data[: len(payloads)]


class TestDates:
    @pytest.fixture
    def pair(self, far: str) -> Iterator[Pair]:
        pair = Pair(V4, far)
        pair.far[A].drain(now())
        yield pair
        pair.close()

    @pytest.mark.rule("SLEEP-2")
    def test_queued_frame_has_its_reception_time(self, pair: Pair) -> None:
        before = now()
        pair.near[A].send({"eth0": [frame()]})
        after = now()
        arrived(pair)
        time.sleep(0.1)
        (received,) = pair.far[A].drain(now())
        assert before - 2 <= received.at_ms <= after + 2

    @pytest.mark.rule("SLEEP-2")
    def test_frame_is_not_dated_before_the_previous_read(self, pair: Pair) -> None:
        floor = now() + 60_000  # later than the kernel's timestamp of the frame
        pair.far[A].drain(floor)
        pair.near[A].send({"eth0": [frame()]})
        arrived(pair)
        (received,) = pair.far[A].drain(floor + 5)
        assert received.at_ms >= floor

    @pytest.mark.rule("SLEEP-2")
    @pytest.mark.parametrize("step_s", [-3600, 3600])
    def test_wall_clock_step_does_not_change_the_age_of_frames(
        self, pair: Pair, monkeypatch: pytest.MonkeyPatch, step_s: int
    ) -> None:
        pair.near[A].send({"eth0": [frame()]})
        arrived(pair)
        real = time.time_ns
        monkeypatch.setattr(time, "time_ns", lambda: real() + step_s * 1_000_000_000)
        at = now()
        (received,) = pair.far[A].drain(at)
        assert received.at_ms == at
        pair.near[A].send({"eth0": [frame()]})
        (received,) = take(pair.far[A])
        assert at <= received.at_ms <= now(), "a step of the wall clock must not change the reception time"


class TestFailures:
    @pytest.fixture
    def pair(self, far: str) -> Iterator[Pair]:
        pair = Pair(V4, far)
        yield pair
        pair.close()

    def test_frame_is_not_accepted_on_an_interface_that_is_down(
        self, pair: Pair, caplog: pytest.LogCaptureFixture
    ) -> None:
        caplog.set_level("INFO")
        ip("link", "set", "eth0", "down")
        for _ in range(3):
            assert not pair.near[A].send({"eth0": [frame()]})
        assert sum(pair.near[A].errors.values()) == 3
        assert caplog.text.count("cannot send heartbeats") == 1
        ip("link", "set", "eth0", "up")
        assert pair.near[A].send({"eth0": [frame()]})
        assert "heartbeats are sent again" in caplog.text
        take(pair.far[A])

    def test_frame_is_accepted_if_one_interface_sends_it(self, pair: Pair) -> None:
        assert pair.near[A].send({"missing": [frame()], "eth0": [frame()]})
        assert not pair.near[A].send({"missing": [frame()]})
        assert not pair.near[A].send({})
        assert pair.near[A].errors["ENODEV"] == 2

    def test_missing_interface(self, pair: Pair) -> None:
        ip("link", "del", "eth0")
        assert not pair.near[A].send({"eth0": [frame()]})
        assert pair.near[A].drain(now()) == ()

    def test_socket_without_an_interface(self) -> None:
        with pytest.raises(OSError, match="No such device"):
            open_socket(V4, A, 9999)

    @pytest.mark.threat("LAN-8")
    def test_kernel_filters_foreign_frames(self, pair: Pair) -> None:
        with contextlib.closing(socket.socket(socket.AF_INET, socket.SOCK_DGRAM)) as stranger:
            index = socket.if_nametoindex("eth0")
            stranger.setsockopt(socket.IPPROTO_IP, socket.IP_MULTICAST_IF, struct.pack("=4s4si", b"", b"", index))
            for _ in range(5000):
                stranger.sendto(b"VYCB but not ours", (str(V4.group), V4.port))
        data = frame()
        pair.near[A].send({"eth0": [data]})
        assert [f.data for f in take(pair.far[A])] == [data], (
            "the buffer must have room, because the kernel filters out the flood"
        )
