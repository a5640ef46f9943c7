"""The nftables fence on a real kernel: what an owner's kernel no longer answers after its lease, and from when."""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import errno
import fcntl
import functools
import io
import os
import re
import select
import shutil
import socket
import struct
import subprocess
import time
from collections.abc import AsyncIterator, Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any
from unittest import mock

import msgspec
import pytest

from daemon.support import values, wire
from daemon.support.failing_calls import FailingCalls
from daemon.support.in_process_daemon import at_work, first
from testbed import netns
from testbed.lan.waiting import until
from testbed.netns import ip
from vyos_agent.core.model import Config
from vyos_agent.daemon.components import fence as module
from vyos_agent.daemon.components.fence import NftablesFence, life_ms
from vyos_agent.daemon.health.icmp import ECHO_REPLY, ECHO_REPLY_V6, ECHO_REQUEST, ECHO_REQUEST_V6
from vyos_agent.daemon.host.child_process import ChildProcesses
from vyos_agent.daemon.kernel.nftables import fence_rules
from vyos_agent.daemon.kernel.nftables.ruleset import Ruleset
from vyos_agent.daemon.kernel.rtnetlink import Kernel, KernelAddress, Link, Put
from vyos_agent.daemon.process import cluster_lock
from vyos_api.agent.node_config import Address

pytestmark = [
    pytest.mark.netns,
    pytest.mark.usefixtures("own_netns"),
    pytest.mark.skipif(not os.path.exists(module.NFT), reason="there is no nft"),
]
SHARED, SHARED6 = Address("192.0.2.99", 24, "eth0"), Address("2001:db8::99", 64, "eth0")
K, D = 100, 300
LIFE_MS = 200
EXACT_MS = 15
"""Longer than one tick of the kernel's clock (10 ms at 100 Hz)."""
ICMP_OFFSETS = {b"\x08\x00": 34, b"\x86\xdd": 54}
"""Where the ICMP header begins in an Ethernet frame, by the EtherType of IPv4 and IPv6."""


LONG_MS = 20_000
"""A dead interval for tests whose renewals may be late on a busy machine."""


def core(*addresses: Address, keepalive_ms: int = K, dead_ms: int = D, fence: str = "Nftables") -> Config:
    built = values.desired("r1", keepalive_ms=keepalive_ms, dead_ms=dead_ms, fence=fence).core
    return dataclasses.replace(
        built, groups=(msgspec.structs.replace(built.groups[0], addresses=addresses or (SHARED, SHARED6)),)
    )


@pytest.fixture
def far(own_netns: None) -> Iterator[str]:
    """Create a neighbour. This side holds the addresses, as an owner's kernel does."""
    with netns.neighbour(("192.0.2.2", "2001:db8::2"), ("192.0.2.1", "2001:db8::1")) as name:
        for address in (SHARED, SHARED6):
            ip(
                "addr",
                "add",
                f"{address.ip}/{address.prefix}",
                "dev",
                "eth0",
                *(["nodad"] if address is SHARED6 else []),
            )
        yield name


def applied() -> bool:
    """Return whether the fence has finished changing its table."""
    return all(task.get_name() != "fence of edge" for task in asyncio.all_tasks())


class Desk:
    def __init__(self, far: str) -> None:
        self.far = far
        self.changes = 0
        kernel = Kernel()
        self.link: Link | None = kernel.link("eth0")
        kernel.close()
        self.other_links: dict[str, Link | None] = {}
        self.executor = ChildProcesses()
        # One thread, as in the daemon: two would read each other's answers from the netlink socket.
        self.ruleset = Ruleset(functools.partial(asyncio.get_running_loop().run_in_executor, ThreadPoolExecutor(1)))
        self.ruleset.start()
        self.fence = NftablesFence("edge", self.executor, self.ruleset, self.look, self._changed)

    def look(self, name: str) -> Link | None:
        return self.link if name == "eth0" else self.other_links.get(name)

    def _changed(self) -> None:
        self.changes += 1

    async def up(self, *addresses: Address, **intervals: int) -> None:
        self.fence.configure(core(*addresses, **intervals))
        await until(applied)
        assert self.fence.problem == ""

    async def silent(self, address: str, *, forget: bool = False) -> bool:
        """Return whether the address does not answer the neighbour. `forget` clears the neighbour's ARP entry first."""
        return not await asyncio.to_thread(self.ping, address, "-W0.3", forget)

    async def answers(self, address: str, *renewed: Address) -> bool:
        """Return whether the address answers the neighbour, which does not know its MAC, while some are renewed."""
        return bool(await self.while_renewed(lambda: self.ping(address, "-w30", True), *renewed))

    def ping(self, address: str, limit: str, forget: bool) -> bool:
        """Return whether there is an answer. With a limit of -W there is one ping, with -w they are repeated."""
        if forget:
            ip("neigh", "flush", "all", netns=self.far)
        command = ["ip", "netns", "exec", self.far, "ping", "-c1", "-i0.2", limit, "-n", address]
        return subprocess.run(command, capture_output=True, check=False).returncode == 0

    async def while_renewed(self, work: Callable[[], object], *addresses: Address) -> object:
        done = asyncio.create_task(asyncio.to_thread(work))
        while not done.done():
            self.fence.renew(addresses)
            await asyncio.sleep(K / 1000)
        return await done


@pytest.fixture
async def desk(far: str) -> AsyncIterator[Desk]:
    desk = Desk(far)
    yield desk
    await desk.fence.close()
    await desk.ruleset.close()
    assert "vyos-cluster" not in netns.run(module.NFT, "list", "tables"), "no table may be left"


async def test_kernel_does_not_answer_after_the_lease_ends(desk: Desk) -> None:
    assert await desk.answers(SHARED.ip)
    assert await desk.answers(SHARED6.ip)
    await desk.up()
    for address in (SHARED, SHARED6):
        assert await desk.silent(address.ip), "an address that was never renewed must not answer"
        assert await desk.answers(address.ip, address)
    await asyncio.sleep(1.2 * LIFE_MS / 1000)
    for address in (SHARED.ip, SHARED6.ip):
        assert await desk.silent(address)
        assert await desk.silent(address, forget=True)
        neighbour = ip("neigh", "show", address, netns=desk.far)
        assert "lladdr" not in neighbour, "the kernel must not answer ARP requests for the address"
    assert await desk.answers("192.0.2.2"), "the node's own addresses must not be fenced"


async def test_link_local_address_is_fenced_on_one_interface_only(desk: Desk) -> None:
    kernel = Kernel()
    ip("link", "add", "eth1", "type", "veth", "peer", "name", "peer1")
    links = {name: kernel.link(name) for name in ("eth0", "eth1")}
    kernel.close()
    desk.other_links = links
    for name in links:
        ip("link", "set", name, "up")
        ip("addr", "add", "fe80::1/64", "dev", name, "nodad")
    near, far = (Address("fe80::1", 64, name) for name in links)
    assert await desk.answers("fe80::1%eth0")
    await desk.up(near, far)
    assert await desk.silent("fe80::1%eth0")
    assert not await desk.while_renewed(lambda: desk.ping("fe80::1%eth0", "-W0.3", False), far)
    assert await desk.answers("fe80::1%eth0", near)
    await desk.up(SHARED, far)
    assert await desk.answers("fe80::1%eth0"), "another cluster may have it on eth0"


@pytest.mark.parametrize(
    ("address", "request_type", "reply_type"),
    [(SHARED, ECHO_REQUEST, ECHO_REPLY), (SHARED6, ECHO_REQUEST_V6, ECHO_REPLY_V6)],
    ids=["IPv4", "IPv6"],
)
async def test_fence_closes_on_time(desk: Desk, address: Address, request_type: int, reply_type: int) -> None:
    """A fence closes on time. A neighbour pings every 2 ms, and the kernel's time stamps show the last answer."""
    await desk.up()
    command = ["ip", "netns", "exec", desk.far, "ping", "-q", "-n", "-i0.002", address.ip]
    for _ in range(3):
        assert await desk.answers(address.ip, address)  # from now on, the neighbour knows its MAC
        sent: dict[int, float] = {}
        answered: set[int] = set()

        def hear(tap: wire.Wire, sent: dict[int, float], answered: set[int]) -> float:
            """Read the frames, and return when the last ping was sent."""
            for at, frame in tap.frames():
                if frame[12:14] not in ICMP_OFFSETS:
                    continue
                icmp = frame[ICMP_OFFSETS[frame[12:14]] :]
                sequence = int.from_bytes(icmp[6:8])
                if icmp[0] == request_type:
                    sent[sequence] = at
                elif icmp[0] == reply_type:
                    answered.add(sequence)
            return max(sent.values(), default=0)

        with wire.listening(desk.far) as tap:
            process = await asyncio.create_subprocess_exec(*command, stdout=asyncio.subprocess.DEVNULL)
            await until(lambda t=tap, s=sent, a=answered: hear(t, s, a))  # type: ignore[misc]
            before = time.time()
            desk.fence.renew([address])
            after = time.time()
            end = after + 2 * LIFE_MS / 1000
            await until(lambda t=tap, s=sent, a=answered, end=end: hear(t, s, a) > end)  # type: ignore[misc]
            process.kill()
            await process.wait()
        last = max(answered)
        unanswered = [at for sequence, at in sent.items() if sequence > last]
        assert sent[last] - after < (LIFE_MS + EXACT_MS) / 1000
        assert min(unanswered) - before > (LIFE_MS - EXACT_MS) / 1000


async def test_configuration_change_does_not_interrupt_renewed_addresses(desk: Desk) -> None:
    await desk.up(SHARED, dead_ms=LONG_MS)
    command = ["ip", "netns", "exec", desk.far, "ping", "-q", "-n", "-i0.01", "-c80", "-W5", SHARED.ip]

    async def edit() -> None:
        for addresses in ((SHARED, SHARED6), (SHARED,)):
            await asyncio.sleep(0.2)
            await desk.up(*addresses, dead_ms=LONG_MS)

    editing = asyncio.create_task(edit())
    done = await desk.while_renewed(
        lambda: subprocess.run(command, capture_output=True, text=True, check=False).stdout, SHARED, SHARED6
    )
    await editing
    assert ", 0% packet loss" in str(done), done


async def test_fence_is_removed_when_disabled(desk: Desk) -> None:
    await desk.up()
    desk.fence.configure(core(fence="None"))
    await until(applied)
    assert await desk.answers(SHARED.ip)
    assert "vyos-cluster" not in netns.run(module.NFT, "list", "tables")


async def test_fence_that_is_left_to_the_next_incarnation_still_closes(desk: Desk) -> None:
    await desk.up()
    await desk.fence.close(keep=True)
    assert await desk.silent(SHARED.ip)


async def test_fence_stays_closed_for_the_address_of_an_earlier_run(desk: Desk, tmp_path: Path) -> None:
    """A restarted daemon leaves the address in the kernel while it listens, but a peer may own it by now."""
    await desk.fence.close()  # it has the same name as the daemon's, whose table it would remove as a foreign one
    ip("addr", "del", f"{SHARED.ip}/{SHARED.prefix}", "dev", "eth0")
    with contextlib.closing(Kernel()) as kernel:
        leftover = KernelAddress(socket.if_nametoindex("eth0"), SHARED.ip, 32)
        assert kernel.put([Put(leftover, life_s=60, new=True)]) == [None]
    assert await desk.answers(SHARED.ip)
    group = values.group("cluster", SHARED.text)
    config = values.config("r1", group, fence="Nftables", dead_ms=LONG_MS, init_dead_ms=values.UNTIL_ALL_ARE_HEARD_MS)
    async with at_work(tmp_path / "state", hooks=tmp_path) as daemon:
        assert await daemon.configure(values.entry(config)) == []
        await until(applied)
        assert await desk.silent(SHARED.ip, forget=True)
        assert SHARED.ip in ip("addr")


async def test_renewal_packets_do_not_leave_the_node(desk: Desk) -> None:
    before = received(desk.far)
    desk.fence.configure(core(dead_ms=LONG_MS))
    for _ in range(50):
        desk.fence.renew([SHARED, SHARED6])
    await until(applied)
    assert await desk.answers(SHARED.ip), "the renewal preceded the creation of the table, and must still count"
    for _ in range(50):
        desk.fence.renew([SHARED, SHARED6])
    await asyncio.sleep(0.05)
    assert received(desk.far) - before < 10


async def test_renewal_during_the_creation_of_the_table_counts(desk: Desk, monkeypatch: pytest.MonkeyPatch) -> None:
    """The next renewal may follow only after a keepalive interval, which can be long."""

    async def run(*arguments: Any) -> str:
        desk.fence.renew([SHARED])
        return await load(*arguments)

    load = desk.executor.run
    monkeypatch.setattr(desk.executor, "run", run)
    await desk.up(keepalive_ms=LONG_MS // 4, dead_ms=LONG_MS)
    assert await desk.answers(SHARED.ip)


async def test_renewal_is_not_repeated_after_the_address_is_released(monkeypatch: pytest.MonkeyPatch) -> None:
    """If nft takes long, the member may have lost the group in the meantime."""
    now_ms = [0]
    sent: list[Address] = []

    class Slow:
        async def run(self, argv: list[str], environment: dict[str, str], limit_s: float) -> str:
            fence.renew([SHARED])
            now_ms[0] += K + 1
            fence.renew([SHARED6])
            sent.clear()
            return ""

    ruleset = mock.Mock(listeners=set(), tables=mock.AsyncMock(return_value=mock.Mock()))
    fence = NftablesFence("edge", Slow(), ruleset, lambda name: None, lambda: None, lambda: now_ms[0])  # type: ignore[arg-type]
    monkeypatch.setattr(fence, "_send", sent.append)
    fence.configure(core())
    await until(applied)
    assert sent == [SHARED6]
    await fence.close()


def received(far: str) -> int:
    return int(netns.run("ip", "netns", "exec", far, "cat", "/sys/class/net/eth0/statistics/rx_packets"))


async def test_renewal_does_not_change_the_ruleset_generation(desk: Desk) -> None:
    """A renewal does not change the ruleset's generation: programs that list rules restart when it changes."""
    await desk.up()
    desk.fence.renew([SHARED, SHARED6])
    command = (module.NFT, "monitor", "ruleset")
    monitor = await asyncio.create_subprocess_exec(*command, stdout=asyncio.subprocess.PIPE)
    await asyncio.sleep(0.2)
    for _ in range(20):
        desk.fence.renew([SHARED, SHARED6])
        await asyncio.sleep(0.01)
    monitor.terminate()
    out, _ = await monitor.communicate()
    assert not re.findall(b"new generation", out)


async def test_missing_nft_is_reported(desk: Desk, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(module, "NFT", "/missing/nft")
    desk.fence.configure(core())
    await until(lambda: desk.fence.problem)
    assert os.strerror(errno.ENOENT) in desk.fence.problem
    assert desk.changes >= 1
    reported = desk.changes
    assert await desk.answers(SHARED.ip), "without nft, the address must still answer"
    monkeypatch.setattr(module, "NFT", shutil.which("nft") or "/usr/sbin/nft")
    await until(lambda: desk.fence.problem == "")
    assert desk.changes > reported, "the end must be reported, too"


@pytest.mark.parametrize("reload", ["flush ruleset", "flush ruleset\n{copy}", "flush table netdev {name}"])
async def test_fence_is_loaded_again_after_a_reload_of_the_firewall(desk: Desk, reload: str) -> None:
    """A reload of Debian's nftables.service flushes the ruleset. A standby renews nothing, and must notice it, too."""
    await desk.up(SHARED6)
    copy = netns.run(module.NFT, "list", "ruleset")
    await desk.up()
    netns.run(module.NFT, reload.format(copy=copy, name=copy.split()[2]))
    await until(lambda: all(text in netns.run(module.NFT, "list", "ruleset") for text in (SHARED.ip, "drop")))
    assert await desk.silent(SHARED.ip)
    assert await desk.answers(SHARED.ip, SHARED)


async def test_nft_can_load_its_listing_of_a_renewed_fence(desk: Desk) -> None:
    """Administrators save their firewall with `nft list ruleset`. One refused line would lose all of it."""
    times = {"keepalive_ms": 1_000, "dead_ms": 10_000}
    await desk.up(SHARED, **times)
    desk.fence.renew([SHARED])
    await asyncio.sleep(0.5)
    await desk.up(SHARED, SHARED6, **times)
    desk.fence.renew([SHARED, SHARED6])
    netns.run(module.NFT, f"flush ruleset\n{netns.run(module.NFT, 'list', 'ruleset')}")


async def test_fence_without_a_free_file_descriptor_is_tried_again(desk: Desk, monkeypatch: pytest.MonkeyPatch) -> None:
    def full(*_: object) -> None:
        raise OSError(errno.EMFILE, os.strerror(errno.EMFILE))

    with monkeypatch.context() as patch:
        patch.setattr(socket, "socket", full)
        desk.fence.configure(core())
        await until(lambda: desk.fence.problem)
        desk.fence.renew([SHARED])
    assert os.strerror(errno.EMFILE) in desk.fence.problem
    assert await desk.answers(SHARED.ip), "addresses that cannot be renewed must not be fenced"
    await until(lambda: desk.fence.problem == "")


@pytest.mark.parametrize("name", ['a"b', "et*", "a\\b"])
async def test_interface_name_that_nft_cannot_quote_is_reported(desk: Desk, name: str) -> None:
    """An interface name that nft cannot quote is reported.

    It can be configured by an alternative name (altname), but the ruleset has the kernel's name.
    """
    assert desk.link is not None
    desk.link = dataclasses.replace(desk.link, name=name)
    desk.fence.configure(core())
    await until(lambda: desk.fence.problem)
    assert repr(name) in desk.fence.problem


@pytest.mark.parametrize(
    ("keepalive_ms", "dead_ms", "life"), [(100, 300, 200), (10, 30, 20), (1000, 3000, 1100), (5000, 20_000, 10_000)]
)
def test_fence_lifetime(keepalive_ms: int, dead_ms: int, life: int) -> None:
    assert life_ms(dead_ms=dead_ms, keepalive_ms=keepalive_ms) == life


async def test_renewal_needs_little_cpu_time(desk: Desk) -> None:
    await desk.up()
    before = time.process_time()
    for _ in range(500):
        desk.fence.renew([SHARED, SHARED6])
    each_us = (time.process_time() - before) * 1e6 / 1000
    print(f"a renewal costs {each_us:.1f} us")
    assert each_us < 60


@pytest.mark.root("a netlink batch above net.core.wmem_max")
async def test_table_may_be_longer_than_one_argument_of_a_program(desk: Desk) -> None:
    names = [f"lan{number}" for number in range(130)]
    netns.run("ip", "-batch", "-", stdin="".join(f"link add {name} link eth0 type macvlan\n" for name in names))
    with contextlib.closing(Kernel()) as kernel:
        desk.other_links = {name: kernel.link(name) for name in names}
    await desk.up(SHARED, *(Address("fe80::1", 64, name) for name in names))
    assert await desk.silent(SHARED.ip)
    assert await desk.answers(SHARED.ip, SHARED)


@pytest.mark.parametrize("is_removable", [True, False])
async def test_saved_table_that_cannot_be_replaced_is_removed_or_reported(
    desk: Desk, monkeypatch: pytest.MonkeyPatch, is_removable: bool
) -> None:
    await desk.up()
    if is_removable:
        monkeypatch.setattr(fence_rules, "IS_IPV6", "what nft rejects")
    else:
        monkeypatch.setattr(module, "NFT", "/missing/nft")
    monkeypatch.setattr("vyos_agent.daemon.kernel.retry.Retry.failed", lambda *_: None)
    saved = netns.run("nft", "list", "ruleset")
    for _ in range(2):  # the second reload comes while the fence waits for its retry
        desk.changes = 0
        netns.run("nft", f"flush ruleset\n{saved}")
        await until(lambda: desk.changes)
    monkeypatch.undo()
    assert await desk.silent(SHARED.ip) == desk.fence.is_stuck == (not is_removable)


async def test_failed_removal_is_reported_and_repeated(desk: Desk, monkeypatch: pytest.MonkeyPatch) -> None:
    await desk.up()
    with monkeypatch.context() as patch:
        patch.setattr(module, "NFT", "/bin/false")
        desk.fence.configure(core(fence="None"))
        await until(lambda: desk.fence.problem)
        assert desk.fence.is_stuck
    await until(lambda: not desk.fence.problem)
    assert await desk.answers(SHARED.ip)


async def test_problem_ends_when_the_fence_is_turned_off(desk: Desk, monkeypatch: pytest.MonkeyPatch) -> None:
    with monkeypatch.context() as patch:
        patch.setattr(module, "NFT", "/bin/false")
        desk.fence.configure(core())
        await until(lambda: desk.fence.problem)
        desk.fence.configure(core(fence="None"))
        await until(lambda: not desk.fence.problem)


async def test_new_address_is_renewed_although_its_table_cannot_be_read_back(
    desk: Desk, monkeypatch: pytest.MonkeyPatch
) -> None:
    await desk.up(SHARED6)
    reads = FailingCalls(monkeypatch, Ruleset, "tables", 1_000)
    desk.fence.configure(core(SHARED, SHARED6))
    await until(lambda: desk.fence.problem)
    assert await desk.while_renewed(lambda: desk.ping(SHARED.ip, "-w5", True), SHARED)
    reads.left = 0
    await until(lambda: not desk.fence.problem)


@pytest.mark.parametrize(("link_type", "is_fenced"), [(0xFFFE, True), (512, False)], ids=["tun", "PPP"])
async def test_address_on_a_link_without_ethernet_headers_is_reachable_while_renewed(
    desk: Desk, link_type: int, is_fenced: bool
) -> None:
    set_interface = 0x400454CA  # TUNSETIFF, TUNSETLINK and IFF_TUN | IFF_NO_PI from linux/if_tun.h
    set_link_type = 0x400454CD
    bare_packets = 0x1001
    address = Address("10.8.0.1", 24, "tun0")
    datagram = bytes.fromhex("4500001c 00000000 40116690 0a080031 0a080001 1388 1388 0008 0000")  # from 10.8.0.49
    with io.FileIO("/dev/net/tun", "r+") as tun, socket.socket(type=socket.SOCK_DGRAM) as server:
        fcntl.ioctl(tun, set_interface, struct.pack("16sH22x", b"tun0", bare_packets))
        fcntl.ioctl(tun, set_link_type, link_type)
        ip("link", "set", "tun0", "up")
        ip("address", "add", "10.8.0.1/24", "dev", "tun0")
        server.bind((address.ip, 5000))
        with contextlib.closing(Kernel()) as kernel:
            desk.other_links = {"tun0": kernel.link("tun0")}

        def arrives() -> bool:
            tun.write(datagram)
            return bool(select.select([server], [], [], 0.3)[0]) and server.recv(1) == b""

        assert arrives()
        await desk.up(SHARED, address, dead_ms=LONG_MS)
        assert arrives() != is_fenced
        desk.fence.renew([address])
        assert arrives()


async def test_link_local_address_of_a_vlan_is_not_fenced_on_its_parent(desk: Desk) -> None:
    """A counter behind the fence shows what the kernel would pass on to the VLAN's interface."""
    await desk.up(Address("fe80::1", 64, "eth0"))
    netns.run("nft", f"flush ruleset\n{netns.run('nft', 'list', 'ruleset')}")  # a saved copy must load, too
    hook = "type filter hook ingress device eth0 priority 0"
    netns.run("nft", f"table netdev t {{ chain c {{ {hook}; ether saddr 02:00:00:00:00:50 counter; }}; }}")
    target = socket.inet_pton(socket.AF_INET6, "fe80::1")
    solicitation = bytes.fromhex("86dd 60000000 0018 3a ff") + bytes(16) + target + b"\x87" + bytes(7) + target
    with netns.within(desk.far, lambda: socket.socket(socket.AF_PACKET, socket.SOCK_RAW)) as sender:
        for tag in ("", "8100 0064"):
            sender.sendto(bytes.fromhex(f"3333ff000001 020000000050 {tag}") + solicitation, ("eth0", 0))
    await until(lambda: "packets 0 " not in netns.run("nft", "list", "table", "netdev", "t"))
    assert "packets 1 " in netns.run("nft", "list", "table", "netdev", "t"), "the untagged one must be dropped"


@pytest.mark.parametrize("is_served", [False, True])
async def test_fence_of_another_cluster_is_swept_unless_a_daemon_serves_it(
    desk: Desk, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, is_served: bool
) -> None:
    """The cluster was renamed while its daemon was down. The first attempt at the sweep fails."""
    await desk.up()
    await desk.fence.close(keep=True)
    listings = FailingCalls(monkeypatch, Kernel, "objects", 0 if is_served else 1)
    with cluster_lock.lock("edge" if is_served else "unrelated"):
        async with at_work(tmp_path / "state", hooks=tmp_path) as daemon:
            assert await daemon.configure() == []
            assert not listings.left
            await until(lambda: ("vyos-cluster" in netns.run("nft", "list", "tables")) == is_served)


async def test_fence_of_a_deleted_cluster_is_removed_although_nft_has_failed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with at_work(tmp_path / "state", hooks=tmp_path) as daemon:
        assert await daemon.configure(first(fence="Nftables")) == []
        await until(lambda: "vyos-cluster" in netns.run("nft", "list", "tables") and applied())
        with monkeypatch.context() as patch:
            patch.setattr(module, "NFT", "/bin/false")
            await daemon.configure()
            await until(lambda: not daemon.served())
        await until(lambda: "vyos-cluster" not in netns.run("nft", "list", "tables"))


async def test_fence_of_a_killed_daemon_stays_as_long_as_its_address(desk: Desk, tmp_path: Path) -> None:
    await desk.up()
    await desk.fence.close(keep=True)
    with contextlib.closing(Kernel()) as kernel:
        leftover = KernelAddress(socket.if_nametoindex("eth0"), "10.7.0.1", 24)
        assert kernel.put([Put(leftover, life_s=60, new=True)]) == [None]
    async with at_work(tmp_path / "state", hooks=tmp_path) as daemon:
        assert await daemon.configure() == []
        assert "vyos-cluster" in netns.run("nft", "list", "tables")
        ip("address", "del", "10.7.0.1/24", "dev", "eth0")
        await until(lambda: "vyos-cluster" not in netns.run("nft", "list", "tables"))
