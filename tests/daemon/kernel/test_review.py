"""What the address worker checks before a takeover, after it, and periodically, in a real kernel without events."""

from __future__ import annotations

import dataclasses
from collections.abc import AsyncIterator
from unittest import mock

import pytest

from daemon.support.address_worker import SHARED, Desk, at_work
from testbed.netns import ip, run, veth
from vyos_agent.daemon.kernel.addresses.address_worker import LOOKUPS_MAX
from vyos_agent.daemon.kernel.rtnetlink import Kernel
from vyos_api.agent.node_config import Address, Route

pytestmark = pytest.mark.netns

ROUTE = Route("10.9.0.0/16", "192.168.0.9")
VIRTUAL = dataclasses.replace(SHARED, mac="00:00:5e:00:01:33")


@pytest.fixture
async def desk(own_netns: None) -> AsyncIterator[Desk]:
    async with at_work(Kernel) as desk:
        yield desk


async def own(desk: Desk, address: Address) -> None:
    macvlans = frozenset([address.macvlan] if address.macvlan else [])
    desk.worker.rescope(desk.slot, frozenset({address}), macvlans, (ROUTE,))
    desk.worker.hold(desk.slot, {address: 60_000}, desk.clock(), {"g": (ROUTE,)})
    await desk.idle()


def routes_and_settings() -> tuple[str, str]:
    return ip("route"), run("sysctl", "net.ipv4.conf.eth0.arp_ignore")


@pytest.mark.parametrize(
    ("address", "fault"),
    [
        (SHARED, "ip route del 10.9.0.0/16"),
        (SHARED, "ip route del 192.168.0.0/24"),
        (VIRTUAL, "ip link del eth0v51v4"),
        (VIRTUAL, "sysctl -w net.ipv4.conf.eth0.arp_ignore=0"),
    ],
)
async def test_review_repairs(desk: Desk, address: Address, fault: str) -> None:
    await own(desk, address)
    before = routes_and_settings()
    run(*fault.split())
    assert routes_and_settings() != before
    desk.worker.review()
    await desk.idle()
    assert routes_and_settings() == before


async def test_review_of_a_standby_notices_a_conflict(desk: Desk) -> None:
    desk.worker.rescope(desk.slot, frozenset({SHARED}), objects=(ROUTE,))
    await desk.held({})
    ip("route", "add", "blackhole", ROUTE.to)
    desk.worker.review()
    await desk.idle()
    assert list(desk.answers[-1].conflicts) == [ROUTE]


async def test_review_reads_no_interface_and_no_address(desk: Desk) -> None:
    await own(desk, SHARED)
    with mock.patch.multiple(Kernel, link=mock.DEFAULT, addresses=mock.DEFAULT) as reads:
        desk.worker.review()
        await desk.idle()
    assert not any(read.called for read in reads.values())


async def test_takeover_checks_the_subnet_route_after_its_result(desk: Desk) -> None:
    ip("address", "add", "192.168.0.11/24", "dev", "eth0")
    ip("route", "del", "192.168.0.0/24")
    at_results: list[str] = []
    desk.slot.on_result = lambda held: at_results.append(ip("route"))
    await desk.held({SHARED: 60_000})
    assert "192.168.0.0/24" not in at_results[0]
    assert "192.168.0.0/24" in ip("route")


@pytest.mark.parametrize("count", [1, LOOKUPS_MAX])
async def test_takeover_rejects_conflicts_with_another_interface(desk: Desk, count: int) -> None:
    veth("eth1", "peer1")
    ip("address", "add", "10.1.0.1/16", "dev", "eth1")
    conflicting = {Address("10.1.0.1", 32, "eth0"), Address("10.1.2.1", 24, "eth0")}
    harmless = {Address(f"10.2.{number}.1", 24, "eth0") for number in range(count)}
    held = await desk.held(dict.fromkeys(conflicting | harmless, 60_000))
    assert held is not None
    assert held.failed.keys() == conflicting
    assert held.addresses == harmless
