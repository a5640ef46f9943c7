"""Track interfaces that appear, disappear and change, on real interfaces."""

from __future__ import annotations

import contextlib
import errno
import socket
from collections.abc import AsyncIterator

import pytest

from testbed.lan.waiting import until
from testbed.netns import ip, veth
from vyos_agent.daemon.kernel.addresses.node_addresses import NodeAddresses
from vyos_agent.daemon.kernel.links.link_monitor import Links
from vyos_agent.daemon.kernel.rtnetlink import Kernel, KernelAddress, Link, Put
from vyos_agent.daemon.process import background
from vyos_api.agent.node_config import Address

pytestmark = [pytest.mark.netns, pytest.mark.usefixtures("own_netns")]

LOOPBACK = 1


class Log:
    def __init__(self) -> None:
        self.links: list[tuple[str, Link | None]] = []
        self.changed: list[int | None] = []
        self.table = Links(on_links=lambda links: self.links.extend(links.items()), on_address=self._address)

    def _address(self, index: int | None) -> None:
        self.changed.append(index)


@pytest.fixture
async def log(own_netns: None) -> AsyncIterator[Log]:
    log = Log()
    log.table.start()
    yield log
    await log.table.close()


def ups(log: Log, name: str) -> list[bool | None]:
    return [link.up if link else None for reported, link in log.links if reported == name]


async def test_carrier_changes_are_reported(log: Log) -> None:
    await log.table.want({"eth0"})
    assert ups(log, "eth0") == [True]
    ip("link", "set", "peer0", "down")
    await until(lambda: ups(log, "eth0")[-1] is False)
    ip("link", "set", "peer0", "up")
    await until(lambda: ups(log, "eth0")[-1] is True)
    assert ups(log, "eth0") == [True, False, True]


async def test_interface_that_is_administratively_down(log: Log) -> None:
    await log.table.want({"eth0"})
    ip("link", "set", "eth0", "down")
    await until(lambda: ups(log, "eth0")[-1] is False)


async def test_interface_that_is_added_removed_and_added_again(log: Log) -> None:
    await log.table.want({"lan0"})
    assert log.table.get("lan0") is None
    for _ in range(2):
        veth("lan0", "lan1")
        await until(lambda: ups(log, "lan0")[-1] is True)
        ip("link", "del", "lan0")
        await until(lambda: ups(log, "lan0")[-1] is None)


async def test_failed_request_for_a_new_interface_is_repeated(log: Log, monkeypatch: pytest.MonkeyPatch) -> None:
    def full(self: Kernel, name: str) -> Link | None:
        raise OSError(errno.ENOBUFS, "no buffer space")

    monkeypatch.setattr(background, "RETRY_MS", 50)
    with monkeypatch.context() as patch:
        patch.setattr(Kernel, "link", full)
        await log.table.want({"eth0"})
        await until(background.failures)
        assert log.table.get("eth0") is None
    await until(lambda: ups(log, "eth0") == [True])


async def test_name_that_moves_to_another_interface(log: Log) -> None:
    ip("link", "property", "add", "dev", "eth0", "altname", "uplink")
    await log.table.want({"uplink", "eth0"})
    first = log.table.get("uplink")
    assert first is not None
    assert first == log.table.get("eth0")
    ip("link", "property", "del", "dev", "eth0", "altname", "uplink")
    ip("link", "property", "add", "dev", "peer0", "altname", "uplink")
    await until(lambda: (link := log.table.get("uplink")) is not None and link.name == "peer0")


async def test_only_a_port_has_the_name_of_its_bridge(log: Log) -> None:
    ip("link", "add", "lan7", "type", "bridge")
    await log.table.want({"eth0", "peer0", "lan7"})

    def masters() -> list[str | None]:
        return [link and link.port_of for link in map(log.table.get, ("eth0", "peer0", "lan7"))]

    ip("link", "set", "eth0", "master", "lan7")
    await until(lambda: masters() == ["lan7", "", ""])
    ip("link", "set", "eth0", "nomaster")
    await until(lambda: masters() == ["", "", ""])


async def test_changed_hardware_address_is_reported(log: Log) -> None:
    await log.table.want({"eth0"})
    ip("link", "set", "eth0", "address", "02:00:00:00:00:77")
    await until(lambda: (link := log.table.get("eth0")) is not None and link.mac[-1] == 0x77)


async def test_address_changes_are_reported(log: Log) -> None:
    await log.table.want({"eth0"})
    link = log.table.get("eth0")
    assert link is not None
    for address in ("10.0.0.1/32", "fd00::1/128"):
        for verb in ("add", "del"):
            log.changed.clear()
            ip("addr", verb, address, "dev", "eth0")
            await until(lambda: link.index in log.changed)


async def test_renewal_of_a_shared_ipv6_address_is_no_change(log: Log) -> None:
    """Each change makes the address worker read everything again, and a handover renews every 50 ms."""
    with contextlib.closing(Kernel()) as kernel:
        for new in (True, False, False):
            assert kernel.put([Put(KernelAddress(LOOPBACK, "fd00::1", 128), 60, new)]) == [None]
    ip("addr", "add", "10.0.0.1/32", "dev", "eth0")
    await until(lambda: bool(log.changed))
    assert LOOPBACK not in log.changed

    ip("addr", "change", "fd00::1/128", "dev", "lo", "valid_lft", "forever")
    await until(lambda: LOOPBACK in log.changed)


async def test_changes_of_other_interfaces_are_ignored(log: Log) -> None:
    await log.table.want({"eth0"})
    for i in range(20):
        veth(f"pod{i}", f"pod{i}p")
    ip("link", "set", "peer0", "down")
    await until(lambda: ups(log, "eth0")[-1] is False)
    assert {name for name, _ in log.links} == {"eth0"}


async def test_interface_that_is_no_longer_used(log: Log) -> None:
    await log.table.want({"eth0"})
    await log.table.want(set())
    assert log.table.get("eth0") is None


async def test_subnets_of_the_node(log: Log) -> None:
    ip("addr", "add", "10.0.0.1/24", "dev", "eth0")
    ip("addr", "add", "10.0.0.2/32", "dev", "eth0")
    ip("addr", "add", "10.1.0.1/16", "dev", "peer0")
    kernel = Kernel()
    kernel.put([Put(KernelAddress(socket.if_nametoindex("eth0"), "10.2.0.1", 24), 60, new=True)])
    kernel.close()
    addresses = NodeAddresses(log.table)
    await addresses.read()
    subnets = {(s.interface, s.entry.address, s.entry.prefix) for s in addresses.subnets() if s.entry.ip.version == 4}
    assert subnets == {("lo", "127.0.0.1", 8), ("eth0", "10.0.0.1", 24), ("peer0", "10.1.0.1", 16)}


async def test_permanent_link_local_address_counts_on_its_interface_only(log: Log) -> None:
    await log.table.want({"eth0", "peer0"})
    ip("addr", "add", "fe80::1/64", "dev", "peer0", "nodad")
    ip("addr", "add", "fd00::1/64", "dev", "peer0", "nodad")
    addresses = NodeAddresses(log.table)
    await addresses.read()
    assert addresses.permanent_on(Address("fe80::1", 64, "eth0")) is None
    assert addresses.permanent_on(Address("fe80::1", 64, "peer0")) == "peer0"
    assert addresses.permanent_on(Address("fd00::1", 64, "eth0")) == "peer0"


async def test_failed_netlink_socket_is_reopened(log: Log, monkeypatch: pytest.MonkeyPatch) -> None:
    def recv(sock: socket.socket, *arguments: int) -> bytes:
        """Fail on the first socket that receives the kernel's events."""
        if sock.family == socket.AF_NETLINK and sock.getsockname()[1] and (not failed or sock in failed):
            failed.append(sock)
            raise OSError(errno.ENOMEM, "Cannot allocate memory")
        return receive(sock, *arguments)

    failed: list[socket.socket] = []
    receive = socket.socket.recv
    await log.table.want({"eth0"})
    monkeypatch.setattr(socket.socket, "recv", recv)
    ip("addr", "add", "192.0.2.9/24", "dev", "eth0")
    await until(lambda: None in log.changed)
    assert len(failed) == 1, "a failed socket must not be read again in each iteration of the loop"
    log.changed.clear()
    ip("addr", "add", "192.0.2.10/24", "dev", "eth0")
    await until(lambda: log.changed)
