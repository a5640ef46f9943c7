"""After an exception, the daemon's loops withdraw their last result, and go on (docs/architecture.md)."""

from __future__ import annotations

import asyncio
import errno
import itertools
from unittest import mock

import pytest

import virtual_time
from daemon.support import values
from testbed.lan.waiting import until
from testbed.netns import ip
from vyos_agent.core.events import EchoesChanged
from vyos_agent.daemon.gateway import local_gateway
from vyos_agent.daemon.gateway.forwarding_check import ForwardingChecks
from vyos_agent.daemon.gateway.profile import LocalProfile, Profile
from vyos_agent.daemon.health.owner_pings import OwnerPings
from vyos_agent.daemon.kernel.default_routes import DefaultRoutes
from vyos_agent.daemon.kernel.links.link_monitor import Links
from vyos_agent.daemon.kernel.rtnetlink import Kernel
from vyos_agent.daemon.transport.memberships import Membership, Memberships
from vyos_api.agent.node_config import Check, ForwardingProbe
from vyos_api.condition_reasons import FailoverReason
from vyos_api.states import Arming, State


@pytest.mark.parametrize(("failing_s", "states"), [(0.5, set()), (60, {FailoverReason.OTHER})])
def test_lasting_error_of_the_inspection_is_reported_and_lowers_no_rank(
    monkeypatch: pytest.MonkeyPatch, failing_s: float, states: set[str]
) -> None:
    monkeypatch.setattr(local_gateway, "now", virtual_time.now_ms)
    reported: set[str] = set()

    async def inspect(*_: object) -> LocalProfile:
        if virtual_time.now_s() < failing_s:
            raise KeyError
        return LocalProfile(Profile())

    async def main() -> None:
        def publish() -> None:
            reported.update(problem.state for problem in gateway.problems())

        reader = mock.Mock(inspect=inspect)
        gateway = local_gateway.LocalGateway(reader, values.config(), values.group(), served=list, on_change=publish)
        gateway.update(mock.Mock(state=State.STANDBY, owner=None, profiles={}, failed_forwarding=()), {})
        await asyncio.sleep(30)
        health = gateway.health()
        assert health is not None
        assert not health.unfit
        await asyncio.sleep(90)
        assert not list(gateway.problems())
        gateway.close()

    virtual_time.run(main())
    assert reported == states


def test_forwarding_check_that_raises_has_no_verdict_and_never_blames_the_owner() -> None:
    spec = Check("internet", ForwardingProbe(("198.51.100.1",)), interval_ms=2_000, timeout_ms=10, fall=3, rise=1)
    client = mock.Mock(run=mock.AsyncMock(side_effect=itertools.chain([True], [KeyError] * 5, itertools.repeat(True))))
    verdicts: list[bool | None] = []

    async def main() -> None:
        checks = ForwardingChecks(lambda: client, lambda: verdicts.extend(check.passes for check in checks.running))
        report = mock.Mock(state=State.STANDBY, owner="r2")
        checks.update(values.group(checks=(spec,)), report, {"r2": Profile()}, {})
        await asyncio.sleep(120)
        assert [check.why_undecided for check in checks.running] == [None]

    virtual_time.run(main())
    assert [verdict for verdict, _ in itertools.groupby(verdicts)] == [True, None, True]


def test_pings_that_raise_disarm_the_fast_takeover_and_begin_again() -> None:
    links = mock.Mock(reopen=mock.Mock(side_effect=[KeyError, {}]))
    disarmed, pause_ms, _ = itertools.islice(OwnerPings(links, 30, print).steps(), 3)
    assert (disarmed, links.reopen.call_count) == (EchoesChanged(Arming.NO_ECHO_REPLY), 2)
    assert isinstance(pause_ms, float)


def test_membership_reports_go_on_after_an_exception() -> None:
    refresh = mock.Mock(side_effect=itertools.chain([ValueError], itertools.repeat(None)))

    async def main() -> None:
        memberships = Memberships(Links(on_links=print, on_address=print), refresh)
        memberships.start_reports(mock.Mock(), Membership("239.1.1.1", 1))
        await asyncio.sleep(10)
        await memberships.close()

    virtual_time.run(main())
    assert refresh.call_count > 1


@pytest.mark.usefixtures("own_netns")
async def test_failed_read_of_the_default_routes_is_repeated_and_not_saved() -> None:
    ip("route", "add", "default", "dev", "eth0")
    open_kernel = mock.Mock(side_effect=[OSError(errno.ENOMEM, "no memory"), Kernel()])
    links = Links(on_links=print, on_address=print)
    routes = DefaultRoutes(links, open_kernel)
    saved: list[object] = []
    watching = asyncio.create_task(routes.watch({4: "eth0"}, saved.append, lambda version: False))
    await until(lambda: routes.by_version)
    watching.cancel()
    await links.close()
    assert saved == []
