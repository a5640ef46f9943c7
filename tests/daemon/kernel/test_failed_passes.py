"""Calls of the address worker fail on a real kernel. The core asks only once, so the worker must repeat its pass."""

from __future__ import annotations

import asyncio
import errno
import time
from collections.abc import AsyncIterator

import pytest

from daemon.support.address_worker import OTHER, SHARED, Desk, at_work
from daemon.support.failing_calls import FailingCalls
from testbed.lan.waiting import until
from testbed.netns import ip
from vyos_agent.daemon.kernel.routing import routes
from vyos_agent.daemon.kernel.rtnetlink import Kernel, KernelAddress
from vyos_agent.daemon.process.clock import now
from vyos_agent.netlink.netlink_socket import NetlinkSocket
from vyos_api.agent.node_config import Address, Route

pytestmark = [pytest.mark.netns, pytest.mark.usefixtures("own_netns")]

LIFE_MS = 59_000
ROUTE = Route("10.9.0.0/16", type="blackhole")


@pytest.fixture
async def desk(own_netns: None) -> AsyncIterator[Desk]:
    async with at_work(Kernel, now) as desk:
        yield desk


@pytest.mark.parametrize("call", ["link", "addresses", "remove"])
async def test_failed_release_is_repeated_and_not_reported_as_done(
    desk: Desk, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture, call: str
) -> None:
    desk.hold({SHARED: LIFE_MS})
    await until(lambda: desk.answers)
    FailingCalls(monkeypatch, Kernel, call, 3)
    desk.hold({})
    await until(lambda: not desk.answers[-1].addresses)
    assert SHARED.ip not in ip("address")
    assert len([record for record in caplog.records if record.levelname in ("WARNING", "ERROR")]) == 1


async def test_one_failed_call_fails_no_address(desk: Desk, monkeypatch: pytest.MonkeyPatch) -> None:
    """The core would release each group with a failed address."""
    await desk.held({SHARED: LIFE_MS})
    FailingCalls(monkeypatch, Kernel, "put")
    desk.hold({SHARED: LIFE_MS, OTHER: LIFE_MS})
    await until(lambda: desk.answers[-1].addresses == {SHARED, OTHER})
    assert [held.failed for held in desk.answers if held.failed] == []


async def test_failed_release_is_not_repeated_once_the_address_is_wanted_again(
    desk: Desk, monkeypatch: pytest.MonkeyPatch
) -> None:
    desk.hold({SHARED: LIFE_MS})
    await until(lambda: desk.answers)
    removals = FailingCalls(monkeypatch, Kernel, "remove", 1_000)
    desk.hold({})
    await until(lambda: removals.failed >= 3)
    desk.hold({SHARED: LIFE_MS})
    removals.left = 0
    await desk.held({SHARED: LIFE_MS})
    await asyncio.sleep(0.5)  # the retry would be due
    assert SHARED.ip in ip("address")


async def test_lasting_error_is_retried_ever_more_slowly(desk: Desk, monkeypatch: pytest.MonkeyPatch) -> None:
    desk.hold({SHARED: LIFE_MS})
    await until(lambda: desk.answers)
    removals = FailingCalls(monkeypatch, Kernel, "remove", 1_000)
    began_s = time.monotonic()
    desk.hold({})
    await until(lambda: removals.failed >= 5)
    assert time.monotonic() - began_s > 0.6


@pytest.mark.rule("ADOPT-1")
async def test_failed_first_read_does_not_hide_the_addresses_of_the_previous_run(
    desk: Desk, monkeypatch: pytest.MonkeyPatch
) -> None:
    await desk.held({SHARED: LIFE_MS})
    FailingCalls(monkeypatch, Kernel, "addresses", 2)
    async with at_work(Kernel, now) as restarted:
        restarted.hold({SHARED: 0})
        await until(lambda: restarted.answers)
    assert restarted.answers[0].left_ms.keys() == {SHARED}


async def test_kernel_without_ipv6_gives_a_first_result(desk: Desk, monkeypatch: pytest.MonkeyPatch) -> None:
    """With ipv6.disable=1, each lookup of an IPv6 route fails. Without a result, the member would listen for ever."""
    ipv6 = Address("2001:db8::1", 64, "eth0")
    get = NetlinkSocket.get

    def get_without_ipv6(netlink: NetlinkSocket, request: bytes) -> bytes:
        if request == routes.path_request(ipv6.ip, None):
            raise OSError(errno.EOPNOTSUPP, "Operation not supported")
        return get(netlink, request)

    monkeypatch.setattr(NetlinkSocket, "get", get_without_ipv6)
    desk.hold({SHARED: LIFE_MS, ipv6: 0})
    await until(lambda: desk.answers)
    assert desk.answers[0].addresses == {SHARED}


async def test_failed_removal_of_a_route_is_repeated(desk: Desk, monkeypatch: pytest.MonkeyPatch) -> None:
    desk.worker.hold(desk.slot, {SHARED: LIFE_MS}, now(), {"g": (ROUTE,)})
    await desk.idle()
    assert ROUTE.to in ip("route")
    removals = FailingCalls(monkeypatch, Kernel, "remove_objects", 1_000)
    await desk.held({})
    assert SHARED.ip not in ip("address"), "the addresses must not wait for the route"
    removals.left = 0
    await until(lambda: ROUTE.to not in ip("route"))


async def test_route_is_ours_although_its_acknowledgement_was_lost(desk: Desk, monkeypatch: pytest.MonkeyPatch) -> None:
    FailingCalls(monkeypatch, Kernel, "add_object", after=True)
    desk.worker.hold(desk.slot, {SHARED: LIFE_MS}, now(), {"g": (ROUTE,)})
    await until(lambda: desk.answers and desk.answers[-1].refused == {"g": {}})
    await desk.held({})
    assert ROUTE.to not in ip("route")


async def test_route_of_another_program_is_not_ours_after_a_lost_reply(
    desk: Desk, monkeypatch: pytest.MonkeyPatch
) -> None:
    ip("route", "add", "blackhole", ROUTE.to)
    desk.worker.rescope(desk.slot, frozenset({SHARED}), objects=(ROUTE,))
    FailingCalls(monkeypatch, Kernel, "add_object", after=True)
    desk.worker.hold(desk.slot, {SHARED: LIFE_MS}, now(), {"g": (ROUTE,)})
    await until(lambda: desk.answers and ROUTE in desk.answers[-1].conflicts)
    await desk.held({})
    assert ROUTE.to in ip("route")


async def test_macvlan_is_set_down_after_a_failed_attempt(desk: Desk, monkeypatch: pytest.MonkeyPatch) -> None:
    virtual = Address(SHARED.ip, 24, "eth0", mac="00:00:5e:00:01:01")
    assert virtual.macvlan is not None
    name = virtual.macvlan.name
    desk.worker.rescope(desk.slot, frozenset({virtual}), frozenset({virtual.macvlan}))
    await desk.held({virtual: LIFE_MS})
    assert name in ip("link", "show", "up")
    remove = Kernel.remove

    def remove_and_fail_next(kernel: Kernel, entries: list[KernelAddress]) -> object:
        if entries:
            FailingCalls(monkeypatch, Kernel, "attempt")
        return remove(kernel, entries)

    monkeypatch.setattr(Kernel, "remove", remove_and_fail_next)
    desk.hold({})
    await until(lambda: name not in ip("link", "show", "up"))
