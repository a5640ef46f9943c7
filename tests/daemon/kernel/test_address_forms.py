"""Edit the prefix, broadcast address or interface of a held address: the kernel gets the new form without a gap."""

from __future__ import annotations

import dataclasses
import socket
import time
from collections.abc import AsyncIterator, Iterator
from contextlib import contextmanager
from unittest import mock

import pytest

from daemon.support.address_worker import Desk, at_work
from daemon.support.fakes import FakeKernel
from testbed.instruments.sockets import be_prompt
from testbed.lan.watcher import AddressEvent, AddressListener
from testbed.netns import ip, run
from vyos_agent.core.events import Held
from vyos_agent.daemon.kernel.rtnetlink import Egress, Kernel, KernelAddress
from vyos_agent.daemon.process.clock import now
from vyos_api.agent.node_config import Address

V4 = Address("10.77.0.1", 24, "eth0")
V6 = Address("fd00::123", 64, "eth0")
LIFE_MS = 30_000
GAP_MS = 100
"""Maximum gap for IPv6 on a busy machine.

The kernel accepts no second prefix, so one message removes the address and the next adds it.
"""


class Watch(AddressListener):
    """Records when an address is missing in this namespace. The kernel's events show gaps that polling would miss."""

    def __init__(self, address: str) -> None:
        super().__init__({"router": None})
        self.gaps_ms: list[float] = []
        self.removed_s: float | None = None
        """When the last form of the address was removed; None while it has one, and before it was first added."""
        self._address = address
        self._forms: set[tuple[int, int]] = set()

    def record(self, events: Iterator[AddressEvent]) -> None:
        for event in events:
            if event.address != self._address:
                continue
            form = (event.interface_index, event.prefix)
            if event.added:
                self._forms.add(form)
            else:
                self._forms.discard(form)
            if self.removed_s is not None:
                self.gaps_ms.append((time.monotonic() - self.removed_s) * 1000)
            self.removed_s = None if self._forms else time.monotonic()


@contextmanager
def watching(address: str) -> Iterator[Watch]:
    """Watch an address during a `with` block, which must add it and finally remove it."""
    watch = Watch(address)
    watch.start()
    try:
        yield watch
    finally:
        watch.stop()
    assert watch.removed_s is not None, f"the watch has not seen the removal of {address}"


def prompt_kernel() -> Kernel:
    """Let the worker's thread run with real-time priority, as in a daemon."""
    be_prompt()
    return Kernel()


@pytest.fixture
async def desk(own_netns: None) -> AsyncIterator[Desk]:
    async with at_work(prompt_kernel, now) as desk:
        yield desk


def shown(address: str) -> list[str]:
    return [line.split(" scope")[0].split(maxsplit=1)[1] for line in ip("-o", "addr").splitlines() if address in line]


def removals(caplog: pytest.LogCaptureFixture) -> list[str]:
    """Return the addresses whose removal was logged."""
    return [line.split()[2] for line in caplog.messages if " removed " in line]


@pytest.mark.netns
@pytest.mark.parametrize(
    ("old", "new", "expected"),
    [
        pytest.param(V4, {"prefix": 16}, "eth0    inet 10.77.0.1/16 brd 10.77.255.255", id="wider"),
        pytest.param(V4, {"prefix": 28}, "eth0    inet 10.77.0.1/28 brd 10.77.0.15", id="narrower"),
        pytest.param(V4, {"prefix": 32}, "eth0    inet 10.77.0.1/32", id="a host's"),
        pytest.param(V4, {"broadcast": "10.77.0.99"}, "eth0    inet 10.77.0.1/24 brd 10.77.0.99", id="a broadcast"),
        pytest.param(
            dataclasses.replace(V4, broadcast="10.77.0.99"),
            {"broadcast": None},
            "eth0    inet 10.77.0.1/24 brd 10.77.0.255",
            id="no broadcast",
        ),
        pytest.param(V4, {"interface": "eth1"}, "eth1    inet 10.77.0.1/24 brd 10.77.0.255", id="another interface"),
        pytest.param(V6, {"prefix": 48}, "eth0    inet6 fd00::123/48", id="IPv6"),
        pytest.param(V6, {"interface": "eth1"}, "eth1    inet6 fd00::123/64", id="IPv6, another interface"),
    ],
)  # fmt: skip
async def test_new_form_replaces_the_former_one(
    desk: Desk, old: Address, new: dict[str, object], expected: str, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level("INFO")
    ip("link", "add", "eth1", "type", "veth", "peer", "name", "peer1")
    for name in ("eth1", "peer1"):
        ip("link", "set", name, "up")
    edited = dataclasses.replace(old, **new)  # type: ignore[arg-type]
    with watching(old.ip) as watch:
        desk.worker.rescope(desk.slot, frozenset({old}))
        assert await desk.held({old: LIFE_MS}) == Held(frozenset({old}), {})
        desk.worker.rescope(desk.slot, frozenset({edited}))
        assert await desk.held({edited: 0}) == Held(frozenset({edited}), {}), (
            "the new form keeps the remaining lifetime"
        )
        assert await desk.held({edited: LIFE_MS}) == Held(frozenset({edited}), {})
        assert [line.strip() for line in shown(old.ip)] == [expected]
        assert removals(caplog) == []
        assert await desk.held({}) == Held(frozenset(), {})
    assert removals(caplog) == [old.ip]
    assert shown(old.ip) == []
    if old is V6 and "prefix" in new:
        (gap_ms,) = watch.gaps_ms
        assert gap_ms <= GAP_MS
    else:
        assert watch.gaps_ms == []


@pytest.mark.netns
async def test_subnet_added_to_the_node_later_changes_no_address(desk: Desk) -> None:
    await desk.held({V4: LIFE_MS})
    ip("addr", "add", "10.77.0.9/24", "dev", "eth0")
    desk.worker.check(None)
    await desk.held({V4: LIFE_MS})
    assert shown("10.77.0.1/") == ["eth0    inet 10.77.0.1/24 brd 10.77.0.255"]


@pytest.mark.netns
async def test_log_follows_the_prefix_while_the_own_address_is_away(
    desk: Desk, caplog: pytest.LogCaptureFixture
) -> None:
    """`netplan apply` removes the node's own address, and adds it again."""
    caplog.set_level("INFO")
    ip("addr", "add", "10.77.0.9/24", "dev", "eth0")
    await desk.held({V4: LIFE_MS})
    for command, prefix in (("del", "/24"), ("add", "/32")):
        ip("addr", command, "10.77.0.9/24", "dev", "eth0")
        desk.worker.check(None)
        await desk.held({V4: LIFE_MS})
        (form,) = shown(f"{V4.ip}/")
        assert prefix in form
        assert removals(caplog) == []
        assert prefix in caplog.messages[-1]


@pytest.mark.netns
async def test_removal_is_logged_if_the_new_form_is_rejected(desk: Desk, caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level("INFO")
    ip("link", "add", "eth1", "type", "veth", "peer", "name", "peer1")
    run("sysctl", "-w", "net.ipv6.conf.eth1.disable_ipv6=1")
    await desk.held({V6: LIFE_MS})
    await desk.held({dataclasses.replace(V6, interface="eth1"): LIFE_MS})
    assert shown(V6.ip) == []
    assert removals(caplog) == [V6.ip]


class TestInMemory:
    @pytest.fixture
    def kernel(self) -> FakeKernel:
        return FakeKernel()

    @pytest.fixture
    async def desk(self, kernel: FakeKernel) -> AsyncIterator[Desk]:
        async with at_work(lambda: kernel) as desk:
            yield desk

    async def test_former_form_stays_without_authority(self, desk: Desk, kernel: FakeKernel) -> None:
        await desk.held({V4: LIFE_MS})
        desk.has_authority = False
        wide = dataclasses.replace(V4, prefix=16)
        assert await desk.held({wide: LIFE_MS}) == Held(frozenset(), {})
        assert [e.prefix for e in kernel.held] == [24]
        desk.has_authority = True
        assert await desk.held({wide: LIFE_MS}) == Held(frozenset({wide}), {})
        assert [e.prefix for e in kernel.held] == [16]

    async def test_address_of_an_earlier_run_in_another_form_is_removed(self, desk: Desk, kernel: FakeKernel) -> None:
        """An address that an earlier run left in another form is removed, not adopted.

        The first request has no lifetime, with which the new form could be written.
        """
        kernel.held = {KernelAddress(2, "10.77.0.1", 16, broadcast="10.77.255.255"): 5}
        assert await desk.held({V4: 0}) == Held(frozenset(), {})
        assert kernel.held == {}

    async def test_refused_new_form_is_reported(self, desk: Desk, kernel: FakeKernel) -> None:
        await desk.held({V4: LIFE_MS})
        kernel.refuses["10.77.0.1"] = 22
        held = await desk.held({dataclasses.replace(V4, prefix=16): LIFE_MS})
        assert held is not None
        assert set(held.failed.values()) == {"refused here"}


async def test_ipv6_address_can_change_its_interface_before_it_has_a_local_route(desk: Desk) -> None:
    """The kernel adds that route in the background. Until then, the address has the route of its subnet."""
    ip("link", "add", "eth1", "type", "veth", "peer", "name", "peer1")
    edited = dataclasses.replace(V6, interface="eth1")
    assert await desk.held({V6: LIFE_MS}) == Held(frozenset({V6}), {})
    with mock.patch.object(Kernel, "route", return_value=Egress(local=False, index=socket.if_nametoindex("eth0"))):
        assert await desk.held({edited: LIFE_MS}) == Held(frozenset({edited}), {})
