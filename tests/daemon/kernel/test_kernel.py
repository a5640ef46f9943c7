"""Netlink messages, sent to a real kernel."""

from __future__ import annotations

import contextlib
import errno
import gc
import json
import os
import socket
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import pytest
from pyroute2 import IPRoute

from daemon.support.observing import instances
from testbed.lan.waiting import wait
from testbed.netns import ip, run
from vyos_agent.daemon.kernel.rtnetlink import Kernel, KernelAddress, Put
from vyos_agent.daemon.process import realtime
from vyos_agent.netlink import netlink_socket

pytestmark = [pytest.mark.netns, pytest.mark.usefixtures("own_netns")]


@pytest.fixture
def kernel(own_netns: None) -> Iterator[Kernel]:
    with contextlib.closing(Kernel()) as kernel:
        yield kernel


def index(kernel: Kernel, name: str = "eth0") -> int:
    link = kernel.link(name)
    assert link is not None
    return link.index


def test_link_is_found_by_each_of_its_names(kernel: Kernel) -> None:
    long = "an-alternative-name-longer-than-any-other"
    for name in ("lan", long):
        ip("link", "property", "add", "dev", "eth0", "altname", name)
    link = kernel.link("eth0")
    assert link is not None
    assert (link.name, link.up, link.type, len(link.mac)) == ("eth0", True, 1, 6)
    assert kernel.link("lan") == kernel.link(long) == link
    assert kernel.link("none") is None
    assert kernel.link("x" * 127) is None
    ip("link", "set", "peer0", "down")
    down = kernel.link("eth0")
    assert down is not None
    assert not down.up


def lifetime_s(entry: KernelAddress) -> int:
    """Return the remaining lifetime of an address of eth0, as `ip` shows it."""
    (link,) = json.loads(ip("-json", "addr", "show", "dev", "eth0"))
    (shown,) = (address for address in link["addr_info"] if address["local"] == entry.address)
    return int(shown["valid_life_time"])


def test_addresses_are_marked_and_have_a_lifetime(kernel: Kernel) -> None:
    eth0 = index(kernel)
    four, six = KernelAddress(eth0, "10.0.0.1", 24), KernelAddress(eth0, "fd00::1", 128)
    ip("addr", "add", "192.168.0.11/24", "dev", "eth0")
    assert kernel.put([Put(four, 60, True, "10.0.0.255"), Put(six, 60, True, deprecated=True)]) == [None, None]
    addresses = kernel.addresses(eth0)
    assert four in addresses
    assert six in addresses
    assert KernelAddress(eth0, "192.168.0.11", 24, marked=False) in addresses
    shown = ip("-o", "addr", "show", "dev", "eth0")
    assert "10.0.0.1/24 brd 10.0.0.255 scope global dynamic" in shown
    assert "fd00::1/128 scope global nodad deprecated dynamic noprefixroute" in shown
    for address in (four, six):
        assert 50 < lifetime_s(address) <= 60


@pytest.mark.parametrize("address", ["20.0.6.0", "1400:600::1"])  # their bytes look like the header of the lifetimes
def test_known_address_is_read_with_its_current_lifetime(kernel: Kernel, address: str) -> None:
    entry = KernelAddress(index(kernel), address, 24)
    for life_s, deprecated in ((60, False), (900, False), (900, True)):
        assert kernel.put([Put(entry, life_s, False, deprecated=deprecated)]) == [None]
        for listed in (kernel.addresses(entry.index), kernel.addresses(), kernel.addresses_among([entry.ip])):
            current = listed[listed.index(entry)]
            assert life_s - 10 < current.left_s <= life_s
            assert current.deprecated == deprecated


def test_addresses_are_marked_with_ifa_proto(kernel: Kernel) -> None:
    """The mark of our addresses is the kernel's ifa_proto.

    Other programs read it; a kernel before 5.18 does not store it.
    """
    ip("addr", "add", "192.168.0.11/24", "dev", "eth0")
    assert kernel.put([Put(KernelAddress(index(kernel), "10.0.0.1", 24), 60, True)]) == [None]
    with IPRoute() as route:
        marks = {m.get_attr("IFA_ADDRESS"): m.get_attr("IFA_PROTO") for m in route.get_addr(family=socket.AF_INET)}
    assert marks["10.0.0.1"] == ord("v")
    assert marks["192.168.0.11"] in (0, None)


def test_existing_address_can_be_renewed_but_not_added(kernel: Kernel) -> None:
    entry = KernelAddress(index(kernel), "10.0.0.1", 32)
    (first,) = kernel.put([Put(entry, 9, True)])
    (second,) = kernel.put([Put(entry, 9, True)])
    (third,) = kernel.put([Put(entry, 900, False)])
    assert first is None
    assert second is not None
    assert second.errno == errno.EEXIST
    assert third is None
    assert 890 < lifetime_s(entry) <= 900


def test_refusals_have_the_order_of_the_requests(kernel: Kernel) -> None:
    eth0 = index(kernel)
    entries = [KernelAddress(eth0 if i % 3 else 9999, f"10.{i // 250}.0.{i % 250 + 1}", 32) for i in range(200)]
    errors = kernel.put([Put(e, 60, True) for e in entries])
    assert [r is None for r in errors] == [bool(i % 3) for i in range(200)]
    assert {r.errno for r in errors if r is not None} == {errno.ENODEV}
    assert len(kernel.addresses(eth0)) >= 133


def test_only_the_exact_address_is_removed(kernel: Kernel) -> None:
    eth0 = index(kernel)
    for prefix in (24, 32):
        ip("addr", "add", f"10.0.0.1/{prefix}", "dev", "eth0")
    assert kernel.remove([KernelAddress(eth0, "10.0.0.1", 32)]) == [None]
    (error,) = kernel.remove([KernelAddress(eth0, "10.0.0.1", 32)])
    assert error is not None
    assert error.errno == errno.EADDRNOTAVAIL
    assert "10.0.0.1/24" in ip("addr", "show", "dev", "eth0")


def test_missing_interface(kernel: Kernel) -> None:
    gone = KernelAddress(9999, "10.0.0.1", 24)
    assert kernel.addresses(gone.index) == []
    errors = (*kernel.put([Put(gone, 9, True)]), *kernel.remove([gone]))
    assert [r and (r.errno, r.strerror) for r in errors] == [
        (errno.ENODEV, "ipv4: Device not found"),
        (errno.ENODEV, "ipv4: Device not found"),
    ]


@pytest.mark.root("a second user")
def test_missing_capability(kernel: Kernel) -> None:
    entry = KernelAddress(index(kernel), "10.0.0.1", 24)
    os.seteuid(65534)
    try:
        errors = kernel.put([Put(entry, 9, True)])
    finally:
        os.seteuid(0)
    assert [r and (r.errno, r.strerror) for r in errors] == [(errno.EPERM, "Operation not permitted")]
    assert kernel.put([Put(entry, 9, True)]) == [None]


@pytest.fixture
def sockets(own_netns: None, monkeypatch: pytest.MonkeyPatch) -> list[socket.socket]:
    """Return the sockets that later fixtures and the test open."""
    return instances(monkeypatch, socket.socket)


def test_lost_and_late_netlink_answers(sockets: list[socket.socket], kernel: Kernel) -> None:
    gone = [Put(KernelAddress(9999, f"10.0.0.{i + 1}", 32), 60, True) for i in range(60)]
    (sock,) = sockets
    room = sock.getsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF) // 2  # the kernel doubles the configured value
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1)
    with pytest.raises(OSError, match="No buffer space available") as caught:
        kernel.put(gone)
    assert caught.value.errno == errno.ENOBUFS
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, room)
    assert kernel.put([Put(KernelAddress(index(kernel), "10.0.0.1", 32), 60, True)]) == [None]


def test_netlink_messages_leave_no_reference_cycles(kernel: Kernel) -> None:
    """No message is left to the garbage collector: a message of pyroute2 takes 15 KiB."""
    eth0 = index(kernel)
    gc.collect()
    gc.disable()
    try:
        kernel.put([Put(KernelAddress(eth0, f"10.9.0.{i + 1}", 32), 77, True) for i in range(9)])
        kernel.put([Put(KernelAddress(9999, "10.9.0.1", 32), 77, True)])
        assert kernel.link("eth0") is not None
        assert len(kernel.addresses()) > 9
        assert gc.collect() == 0
    finally:
        gc.enable()


def test_inconsistent_dump_is_requested_again(kernel: Kernel, monkeypatch: pytest.MonkeyPatch) -> None:
    """An inconsistent dump is requested again: an address that changes during a dump can hide another one."""
    addresses, tries = kernel.addresses(), []
    once = netlink_socket.NetlinkSocket._dump  # noqa: SLF001 - the kernel interrupts a dump only in a race

    def interrupted(sock: netlink_socket.NetlinkSocket, request: bytes) -> tuple[list[bytes], bool]:
        answers, consistent = once(sock, request)
        tries.append(consistent)
        return (answers, True) if len(tries) == 2 else (answers[:1], False)

    monkeypatch.setattr(netlink_socket.NetlinkSocket, "_dump", interrupted)
    assert kernel.addresses() == addresses
    assert tries == [True, True]


def test_kernel_error_message_is_reported(kernel: Kernel) -> None:
    run("sysctl", "-qw", "net.ipv6.conf.eth0.disable_ipv6=1")
    (error,) = kernel.put([Put(KernelAddress(index(kernel), "fd00::1", 64), 9, True)])
    assert error is not None
    assert error.strerror == "ipv6: IPv6 is disabled on this device"


def test_promote_secondaries_is_read_per_interface(kernel: Kernel) -> None:
    run("sysctl", "-qw", "net.ipv4.conf.all.promote_secondaries=0", "net.ipv4.conf.eth0.promote_secondaries=0")
    link = kernel.link("eth0")
    assert link is not None
    assert not link.promotes
    kernel.promote(link.index)
    link = kernel.link("eth0")
    assert link is not None
    assert link.promotes
    assert run("sysctl", "-n", "net.ipv4.conf.all.promote_secondaries").strip() == "0"


@pytest.mark.parametrize("address", ["10.0.0.1", "fd00::1"])
def test_local_addresses(kernel: Kernel, address: str) -> None:
    def is_local() -> bool:
        return (route := kernel.route(address)) is not None and route.local

    assert not is_local()
    ip("addr", "add", f"{address}/{128 if ':' in address else 32}", "dev", "lo", *(["nodad"] if ":" in address else []))
    wait(is_local, "its route")  # the kernel adds the route of an IPv6 address a little later


def test_events_caused_by_the_socket_are_recognized(kernel: Kernel) -> None:
    with contextlib.closing(Kernel()) as other:
        assert kernel.port not in (0, other.port)


def test_connections_of_the_node_use_its_own_address(kernel: Kernel) -> None:
    """The node's own connections use its own address.

    A connection from a shared address would break when that moves, and kubelet would report it as the node's address.
    """
    eth0 = index(kernel)
    ip("addr", "add", "192.168.0.11/24", "dev", "eth0")
    ip("addr", "add", "fd00::11/64", "dev", "eth0", "nodad")
    shared = [
        KernelAddress(eth0, text, 32 if "." in text else 128) for text in ("192.168.0.2", "192.168.0.123", "fd00::2")
    ]
    shared += [KernelAddress(eth0, "10.7.0.9", 24), KernelAddress(eth0, "fd07::9", 64)]
    assert kernel.put([Put(e, 60, True, deprecated=e.ip.version == 6) for e in shared]) == [None] * len(shared)
    for family, gateway in (("-4", "192.168.0.1"), ("-6", "fd00::1")):
        ip(family, "route", "add", "default", "via", gateway, "dev", "eth0")
    for target, own in (
        ("192.168.0.50", "192.168.0.11"),
        ("203.0.113.1", "192.168.0.11"),
        ("fd00::50", "fd00::11"),
        ("2001:db8::1", "fd00::11"),
    ):
        with socket.socket(socket.AF_INET6 if ":" in target else socket.AF_INET, socket.SOCK_DGRAM) as sock:
            sock.connect((target, 9))
            assert sock.getsockname()[0] == own, target


@pytest.mark.parametrize("subnet", ["fd00:9", "fe80"])
def test_new_ipv6_addresses_receive_packets_before_they_can_be_announced(kernel: Kernel, subnet: str) -> None:
    """Their local routes come from a kernel thread, which cannot preempt the daemon."""
    entries = [KernelAddress(index(kernel), f"{subnet}::{number}", 64) for number in range(1, 11)]

    def add() -> list[bool]:
        assert not any(kernel.put([Put(entry, 30, new=True) for entry in entries]))
        return [kernel.delivers(entry) for entry in entries]

    with ThreadPoolExecutor(1, initializer=realtime.use_worker_priority) as worker:
        assert all(worker.submit(add).result())
