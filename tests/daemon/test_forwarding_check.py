"""The verdict of a forwarding check while the owner dials, or forwards only at times."""

from __future__ import annotations

import asyncio
from unittest import mock

import pytest

from vyos_agent.daemon.gateway import forwarding_check
from vyos_agent.daemon.gateway.client import Client
from vyos_api.agent.node_config import Check, ForwardingProbe


async def test_owner_that_keeps_losing_its_address_fails(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(forwarding_check, "DIAL_S", 0.05)
    spec = Check("internet", ForwardingProbe(("198.51.100.1",)), interval_ms=10, timeout_ms=10, fall=3, rise=1)
    check, decided = forwarding_check.RunningCheck(spec, lan_works=False), asyncio.Event()

    async def redial(*_: object) -> bool:
        check.set_dialing(dialing=False)
        check.set_dialing(dialing=True)
        return False

    runs = asyncio.create_task(check.repeat(mock.Mock(Client, run=redial), {}, decided.set))
    await asyncio.wait_for(decided.wait(), 5)
    runs.cancel()
    assert check.passes is False


@pytest.mark.parametrize(
    ("runs", "is_reported"),
    [("..x" * 5, True), ("..x" * 5 + "." * 20, True), ("..x" * 5 + "." * 30, False), ("." + "x" * 9 + ".", False)],
)
async def test_repeated_short_outages_are_reported_and_fail_nothing(runs: str, is_reported: bool) -> None:
    spec = Check("internet", ForwardingProbe(("198.51.100.1",)), interval_ms=0, timeout_ms=10, fall=3, rise=1)
    check = forwarding_check.RunningCheck(spec, lan_works=False)
    client = mock.Mock(Client, run=mock.AsyncMock(side_effect=[run == "." for run in runs]))
    notified: list[bool] = []
    with pytest.raises(StopAsyncIteration):
        await check.repeat(client, {}, lambda: notified.append(check.is_intermittent))
    assert check.passes
    assert notified[-1] == is_reported
