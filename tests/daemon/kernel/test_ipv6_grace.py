"""The address worker and an interface on which IPv6 is disabled. The kernel is real, but the clock is not."""

from __future__ import annotations

from collections.abc import AsyncIterator

import pytest

from daemon.support.address_worker import OTHER, SHARED, V6, Desk, at_work
from testbed.lan.waiting import until
from testbed.shell import run
from vyos_agent.core.events import Held
from vyos_agent.daemon.kernel.rtnetlink import Kernel

pytestmark = pytest.mark.netns

LIFETIME_MS = 30_000


@pytest.fixture
async def desk(own_netns: None) -> AsyncIterator[Desk]:
    async with at_work(Kernel) as desk:
        yield desk


def set_ipv6(*, enabled: bool) -> None:
    run("sysctl", "-qw", f"net.ipv6.conf.eth0.disable_ipv6={0 if enabled else 1}")


async def lose_ipv6(desk: Desk) -> Held | None:
    set_ipv6(enabled=False)
    desk.worker.check(None)
    return await desk.idle()


async def test_held_address_waits_for_ipv6_and_delays_no_other(desk: Desk) -> None:
    await desk.held({V6: LIFETIME_MS})
    for _ in range(2):  # each outage has its own grace
        assert await lose_ipv6(desk) == Held(frozenset())
        desk.advance(250)
        assert await desk.held({V6: LIFETIME_MS, SHARED: LIFETIME_MS}) == Held(frozenset({SHARED}))
        assert await desk.held({V6: LIFETIME_MS}) == Held(frozenset())
        set_ipv6(enabled=True)
        await until(lambda: V6 in desk.answers[-1].added)


async def test_address_with_the_shortest_lifetime_waits_from_its_next_renewal(desk: Desk) -> None:
    await desk.held({V6: 1_000})
    desk.advance(100)
    assert await lose_ipv6(desk) == Held(frozenset())
    assert await desk.held({V6: 1_000}) == Held(frozenset())
    desk.advance(50)
    set_ipv6(enabled=True)
    await until(lambda: V6 in desk.answers[-1].added)


async def test_error_is_reported_if_ipv6_stays_disabled_for_300_ms(desk: Desk) -> None:
    await desk.held({V6: LIFETIME_MS, OTHER: LIFETIME_MS})
    assert await lose_ipv6(desk) == Held(frozenset({OTHER}))
    desk.advance(300)
    await until(lambda: V6 in desk.answers[-1].failed)


@pytest.mark.parametrize("was_held_earlier", [False, True])
async def test_claim_does_not_wait(desk: Desk, was_held_earlier: bool) -> None:
    if was_held_earlier:
        await desk.held({V6: LIFETIME_MS})
        await desk.held({})
    set_ipv6(enabled=False)
    held = await desk.held({V6: LIFETIME_MS})
    assert held is not None
    assert list(held.failed) == [V6]
