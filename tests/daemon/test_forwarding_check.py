"""The verdict of a forwarding check while the owner dials, or forwards only at times."""

from __future__ import annotations

import asyncio
from unittest import mock

import pytest

import virtual_time
from vyos_agent.daemon.gateway import forwarding_check
from vyos_agent.daemon.gateway.client import Client
from vyos_api.agent.node_config import Check, ForwardingProbe


@pytest.mark.parametrize("redials", [False, True])
def test_owner_without_an_address_fails_after_30_s_even_if_it_keeps_dialing(redials: bool) -> None:
    async def main() -> float:
        spec = Check("internet", ForwardingProbe(("198.51.100.1",)), interval_ms=2_000, timeout_ms=10, fall=3, rise=1)
        check = forwarding_check.RunningCheck(spec, lan_works=False)
        check.set_dialing(dialing=True)

        async def fail(*_: object) -> bool:
            check.set_dialing(dialing=not redials)
            check.set_dialing(dialing=True)
            return False

        decided = asyncio.Event()
        runs = asyncio.create_task(check.repeat(mock.Mock(Client, run=fail), {}, decided.set))
        await asyncio.wait_for(decided.wait(), 600)
        runs.cancel()
        assert check.passes is False
        return virtual_time.now_s()

    first_counted_s = 32 if redials else 30
    assert virtual_time.run(main()) == first_counted_s + 2 * 2, "the third run that counts fails the check"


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
