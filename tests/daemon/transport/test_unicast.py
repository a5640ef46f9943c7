"""Unicast heartbeats: who receives them, what is refused, and multicast on the same port."""

from __future__ import annotations

import socket
from collections.abc import AsyncIterator, Iterator

import pytest

from daemon.support.datagrams import V4, A, B, frame, own_sources
from daemon.support.observing import udp_sockets
from testbed import netns
from testbed.lan.waiting import until
from testbed.netns import ip
from vyos_agent.core import wire
from vyos_agent.core.events import Datagram
from vyos_agent.core.model import UNICAST
from vyos_agent.daemon.process.clock import now
from vyos_agent.daemon.transport import datagrams, unicast
from vyos_agent.daemon.transport.endpoints import Endpoints
from vyos_agent.daemon.transport.multicast import Multicast, open_socket
from vyos_agent.daemon.transport.unicast import Unicast, UnicastPort
from vyos_agent.netlink import socket_filter

pytestmark = [pytest.mark.netns, pytest.mark.usefixtures("own_netns")]

NEAR4, FAR4, NEAR6, FAR6 = "192.0.2.1", "192.0.2.2", "2001:db8::1", "2001:db8::2"
C = bytes(range(32, 48))


@pytest.fixture
def far(own_netns: None) -> Iterator[str]:
    with netns.neighbour((NEAR4, NEAR6), (FAR4, FAR6)) as name:
        yield name


def source(link: object, address: str) -> tuple[str, int] | None:
    source = own_sources().for_member(address)
    return None if source is None else (source, 0)


class Side:
    """One node with the sockets of two clusters."""

    def __init__(self) -> None:
        self.woken: list[bytes] = []
        self.hub = Unicast()
        self.ports = {c: self.hub.open(c, "edge", lambda c=c: self.woken.append(c)) for c in (A, B)}

    def configure(self, *addresses: str, port: int = 694) -> None:
        for unicast_port in self.ports.values():
            unicast_port.configure(port, {UNICAST: addresses} if addresses else {})
            unicast_port.address(source)

    def __getitem__(self, cluster: bytes) -> UnicastPort:
        return self.ports[cluster]


@pytest.fixture
async def sides(far: str) -> AsyncIterator[tuple[Side, Side]]:
    near, there = Side(), Side()
    near.configure(FAR4, FAR6)
    netns.within(far, lambda: there.configure(NEAR4, NEAR6))
    yield near, there
    near.hub.close()
    there.hub.close()


async def take(unicast_port: UnicastPort, count: int = 1) -> list[Datagram]:
    received: list[Datagram] = []
    await until(lambda: received.extend(unicast_port.drain(now())) or len(received) >= count)
    return received


async def test_frame_reaches_only_its_own_cluster_over_each_address(sides: tuple[Side, Side]) -> None:
    near, far = sides
    data, before_ms = frame(), now()
    assert near[A].send(UNICAST, [data])
    received = await take(far[A], 2)
    assert [(f.data, f.interface) for f in received] == [(data, UNICAST)] * 2, (
        "the frame must arrive once over IPv4 and once over IPv6"
    )
    assert far[A].heard_ms is not None
    assert before_ms - 2 <= received[-1].at_ms <= now()
    assert far[B].drain(now()) == ()
    assert far[B].heard_ms is None
    far[B].send(UNICAST, [frame(B)])
    await until(lambda: B in near.woken)
    await take(near[B])
    assert A not in near.woken


async def test_reading_for_one_cluster_loses_no_frame_of_another(sides: tuple[Side, Side]) -> None:
    near, far = sides
    near[B].send(UNICAST, [frame(B)])
    near[A].send(UNICAST, [frame(A)])
    await take(far[A], 2)
    await until(lambda: B in far.woken)
    assert len(await take(far[B], 2)) == 2


async def test_foreign_frames_do_not_wake_the_daemon(sides: tuple[Side, Side], far: str) -> None:
    _, there = sides
    bad = [frame(C), b"", b"VYCB", bytes(200), frame(A, wire.FRAME_MAX + 1), frame(A, wire.FRAME_MIN - 1)]
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as stranger:
        for data in bad:
            stranger.sendto(data, (FAR4, 694))
        stranger.sendto(frame(), (FAR4, 694))
    await until(lambda: there.woken)
    assert len(await take(there[A])) == 1


async def test_multicast_on_the_same_port_is_another_link(sides: tuple[Side, Side], far: str) -> None:
    near, there = sides

    def open_multicast() -> Multicast:
        opened = Multicast(V4)
        opened.attach("eth0", socket.if_nametoindex("eth0"), open_socket(V4, A, socket.if_nametoindex("eth0")))
        opened.address(own_sources().for_group, 1)
        return opened

    here, remote = open_multicast(), netns.within(far, open_multicast)
    try:
        by_unicast, by_multicast = frame(), frame()
        near[A].send(UNICAST, [by_unicast])
        here.send({"eth0": [by_multicast]})
        received: list[Datagram] = []
        await until(lambda: received.extend(remote.drain(now())) or received)
        assert [f.data for f in received] == [by_multicast]
        assert {f.data for f in await take(there[A], 2)} == {by_unicast}
        assert there[A].drain(now()) == ()
    finally:
        for side in (here, remote):
            sock = side.detach("eth0")
            assert sock is not None
            sock.close()


@pytest.mark.threat("LAN-11")
async def test_flood_of_frames_is_limited(sides: tuple[Side, Side]) -> None:
    near, far = sides
    for _ in range(3 * unicast.QUEUE_MAX):
        near[B].send(UNICAST, [frame(B)])
    await until(lambda: far[A].drain(now()) or len(far[B].queue) == unicast.QUEUE_MAX)
    far[A].drain(now())
    assert len(far[B].queue) == unicast.QUEUE_MAX


async def test_missing_member(sides: tuple[Side, Side], caplog: pytest.LogCaptureFixture) -> None:
    near, _ = sides
    near[A].configure(694, {UNICAST: ("198.51.100.1", FAR4)})
    near[A].address(source)
    assert near[A].send(UNICAST, [frame()]), "sending succeeds if at least one member was reached"
    near[A].configure(694, {UNICAST: ("198.51.100.1",)})
    near[A].address(source)
    assert not near[A].send(UNICAST, [frame()])
    assert not near[A].send(UNICAST, [frame()])
    assert near[A].errors == {"ENETUNREACH": 3}
    assert caplog.text.count("cannot send heartbeats to 198.51.100.1") == 1
    ip("route", "add", "198.51.100.0/24", "dev", "eth0")
    assert near[A].send(UNICAST, [frame()])
    assert near[A].errors == {"ENETUNREACH": 3}


async def test_sockets_are_opened_and_closed_as_needed(sides: tuple[Side, Side]) -> None:
    near, _ = sides
    assert set(udp_sockets()) == {(4, 694), (6, 694)}
    near[A].configure(700, {UNICAST: (FAR4,)})
    assert set(udp_sockets()) == {(4, 694), (6, 694), (4, 700)}
    near[B].close()
    assert set(udp_sockets()) == {(4, 700)}
    near[A].configure(700, {})
    assert udp_sockets() == []
    assert near[A].drain(now()) == ()


@pytest.mark.threat("LOCAL-16")
async def test_port_in_use_is_retried(own_netns: None, caplog: pytest.LogCaptureFixture) -> None:
    near = Side()
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as taken:
        taken.bind(("0.0.0.0", 694))
        near.configure("127.0.0.2")
        assert udp_sockets() == [(4, 694)], "only the socket of this test may exist"
        assert not near[A].send(UNICAST, [frame()])
    await until(udp_sockets)
    assert caplog.text.count("no unicast heartbeats on IPv4 port 694: Address already in use") == 1
    near.hub.close()


def test_heartbeats_are_sent_only_to_other_members() -> None:
    nodes = {"r1": ("10.0.0.1",), "r2": ("10.0.0.2", "fd00::2"), "r3": ()}
    endpoints = Endpoints("239.0.0.1", 694, 1, ("eth0",), nodes, True, 1, b"")
    assert endpoints.targets("r1") == {UNICAST: ("10.0.0.2", "fd00::2")}


@pytest.mark.parametrize("count", [1, 3, 64])
def test_socket_filter_for_many_clusters(own_netns: None, count: int) -> None:
    netns.limit_options()
    ids = [i.to_bytes(16, "big") for i in range(count)]
    with (
        socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sock,
        socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sender,
    ):
        sock.bind(("127.0.0.1", 0))
        sock.settimeout(30)
        for _ in range(2):  # the kernel has both filters while it replaces one
            socket_filter.attach(sock, datagrams.of_clusters(ids))
        sent = [frame(cluster) for cluster in (b"\xff" * 16, ids[0], ids[-1])]
        for data in sent:
            sender.sendto(data, sock.getsockname())
        assert [sock.recv(2000), sock.recv(2000)] == sent[1:]


@pytest.mark.root("a send buffer above net.core.wmem_max")
@pytest.mark.parametrize(("living", "dead"), [(FAR4, "192.0.2.1{}"), (FAR6, "2001:db8::1{}")])
async def test_frames_for_dead_members_do_not_block_the_others(
    sides: tuple[Side, Side], living: str, dead: str
) -> None:
    near, far = sides
    near.configure(*map(dead.format, range(8)))
    for _ in range(500):  # fills the kernel's queue for each unresolved neighbor
        near[A].send(UNICAST, [frame()])
    near.configure(living)
    assert near[B].send(UNICAST, [frame(B)])
    assert await take(far[B])
