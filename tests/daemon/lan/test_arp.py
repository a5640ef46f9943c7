"""ARP and NDP announcements: their exact bytes, and what is sent on a real interface."""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import functools
import ipaddress
import socket
import time
from collections.abc import Iterator

import pytest

from daemon.support.fakes import ETH0
from testbed import netns
from testbed.lan.waiting import until
from testbed.netns import ip, run
from vyos_agent.daemon.kernel.links.link_monitor import Links
from vyos_agent.daemon.kernel.rtnetlink import Kernel, Link
from vyos_agent.daemon.lan.announcer import Announcer, frames
from vyos_agent.daemon.lan.packets import advertisement
from vyos_agent.daemon.lan.port_budget import PACKETS_MAX, PortBudget, Waiting
from vyos_api.agent.node_config import Address

MAC = bytes.fromhex("020000000001")
V4, V6 = Address("192.168.0.123", 24, "eth0"), Address("fd00::123", 64, "eth0")


def test_gratuitous_request_and_reply() -> None:
    request, reply = frames(V4.ip, ETH0)
    head = "ffffffffffff0200000000010806000108000604"
    pair = "020000000001c0a8007b"
    assert request.hex() == head + "0001" + pair + "000000000000c0a8007b"
    assert reply.hex() == head + "0002" + pair + pair


@pytest.mark.parametrize(("router", "flags", "checksum"), [(False, "20", "7cb7"), (True, "a0", "fcb6")])
def test_unsolicited_advertisement(router: bool, flags: str, checksum: str) -> None:
    frame = advertisement(ipaddress.IPv6Address("fd00::123"), MAC, router=router)
    address, all_nodes = "fd000000000000000000000000000123", "ff020000000000000000000000000001"
    head = "33330000000102000000000186dd6000000000203aff" + address + all_nodes
    body = frame.hex().removeprefix(head)
    assert body[:4] == "8800"
    assert body[8:] == flags + "000000" + address + "0201020000000001"
    words = bytes.fromhex(address + all_nodes + "000000200000003a" + body)
    total = sum(int.from_bytes(words[i : i + 2], "big") for i in range(0, len(words), 2))
    while total >> 16:
        total = (total & 0xFFFF) + (total >> 16)
    assert total == 0xFFFF, "RFC 1071: the sum over the packet, including its checksum, must be all ones"


def announcer(link: Link | None) -> Announcer:
    return Announcer(lambda name: link)


@pytest.mark.netns
@pytest.mark.usefixtures("own_netns")
class TestOnTheWire:
    @pytest.fixture
    def tap(self, own_netns: None) -> Iterator[socket.socket]:
        with socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(0x0003)) as tap:
            tap.bind(("peer0", 0x0003))
            tap.settimeout(30)
            yield tap

    @pytest.fixture
    def link(self, own_netns: None) -> Link:
        with contextlib.closing(Kernel()) as kernel:
            link = kernel.link("eth0")
        assert link is not None
        return link

    @staticmethod
    def heard(tap: socket.socket, count: int) -> list[bytes]:
        """Return the next announcements. Other frames, which the kernel sends on a new link, are skipped."""
        frames: list[bytes] = []
        while len(frames) < count:
            frame = tap.recv(2048)
            if frame[12:14] == b"\x08\x06" or (frame[12:14] == b"\x86\xdd" and frame[54] == 136):
                frames.append(frame)
        return frames

    def test_both_address_families_are_announced(self, tap: socket.socket, link: Link) -> None:
        run("sysctl", "-qw", "net.ipv6.conf.eth0.forwarding=1")
        with contextlib.closing(announcer(link)) as a:
            assert a.announce(V4)
            assert a.announce(V6)
        request, reply, neighbor = self.heard(tap, 3)
        assert [request, reply] == list(frames(V4.ip, link))
        assert neighbor == advertisement(ipaddress.IPv6Address(V6.ip), link.mac, router=True)

    @pytest.mark.parametrize("change", [{"up": False}, {"type": 512}, {"mac": b""}])
    def test_no_announcement_without_a_carrier_or_ethernet(self, link: Link, change: dict[str, object]) -> None:
        with contextlib.closing(announcer(dataclasses.replace(link, **change))) as a:  # type: ignore[arg-type]
            assert not a.announce(V4)
        with contextlib.closing(announcer(None)) as a:
            assert not a.announce(V4)

    def test_missing_interface_is_reported_once(self, link: Link, caplog: pytest.LogCaptureFixture) -> None:
        ip("link", "del", "eth0")
        with contextlib.closing(announcer(link)) as a:
            assert not any(map(a.announce, (V4, V6)))
        assert caplog.text.count("cannot send announcements") == 1


@pytest.mark.netns
@pytest.mark.rule("ARP-9")
@pytest.mark.usefixtures("own_netns")
async def test_interfaces_of_one_port_share_a_budget_for_which_a_move_does_not_wait() -> None:
    netns.veth("eth1", "peer1")
    netns.ip("link", "add", "upper0", "link", "eth0", "up", "type", "macvlan")
    netns.ip("link", "add", "upper1", "up", "type", "vxlan", "id", "1", "dstport", "4789", "dev", "eth0")
    on_trunk = [Address(f"192.0.2.{number}", 24, f"upper{number % 2}") for number in range(1, 7)]
    elsewhere = Address("198.51.100.1", 24, "eth1")
    repeated_s: dict[Address, float] = {}
    with contextlib.closing(Kernel()) as kernel, contextlib.closing(Announcer(kernel.link)) as sender:

        def repeat(address: Address) -> None:
            assert address not in repeated_s
            repeated_s[address] = time.monotonic()
            sender.announce(address)

        await until(lambda: all(kernel.link(name).up for name in ("upper0", "upper1", "eth1")))
        moved_s = time.monotonic()
        assert all(map(sender.announce, on_trunk))
        for address in (*on_trunk, *on_trunk, elsewhere):
            sender.within_budget(address, functools.partial(repeat, address))
        await until(lambda: len(repeated_s) == 7)
    assert list(repeated_s) == [elsewhere, *on_trunk]
    assert repeated_s[on_trunk[0]] >= moved_s + 1
    assert repeated_s[on_trunk[5]] >= repeated_s[on_trunk[0]] + 1, "five announcements are ten packets"


async def delay_after_burst_s(budget: PortBudget, *, burst_on: str, packet_on: str) -> float:
    """Use up the budget of one interface, and return how long a packet of another one must wait."""
    began_s = time.monotonic()
    for _ in range(PACKETS_MAX):
        budget.record(socket.if_nametoindex(burst_on))
    sent = asyncio.Event()
    budget.enqueue(sent, Waiting(socket.if_nametoindex(packet_on), packets=1, send=sent.set))
    await sent.wait()
    return time.monotonic() - began_s


@pytest.mark.netns
@pytest.mark.rule("ARP-9")
@pytest.mark.usefixtures("own_netns")
async def test_budget_follows_a_bridge_that_gets_its_port_later() -> None:
    netns.ip("link", "add", "br0", "up", "type", "bridge")
    budget = PortBudget()
    links = Links(on_links=lambda links: None, on_address=lambda index: None, on_topology=budget.forget_ports)
    links.start()
    async with contextlib.AsyncExitStack() as cleanup:
        cleanup.push_async_callback(links.close)
        cleanup.callback(budget.close)
        await links.want({"br0", "eth0"})
        assert await delay_after_burst_s(budget, burst_on="br0", packet_on="br0") >= 1

        netns.ip("link", "set", "eth0", "master", "br0")
        await until(lambda: links.get("br0").mac == links.get("eth0").mac)
        assert await delay_after_burst_s(budget, burst_on="eth0", packet_on="br0") >= 1
