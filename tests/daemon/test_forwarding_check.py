"""The verdict of a forwarding check while the owner dials, or forwards only at times or late."""

from __future__ import annotations

import asyncio
import ipaddress
from unittest import mock

import pytest

import virtual_time
from vyos_agent.daemon.gateway import client as client_module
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


@pytest.mark.parametrize(("delay_s", "counts"), [(9.9, True), (10.6, False)])
def test_reply_counts_if_it_is_at_most_10_s_late(monkeypatch: pytest.MonkeyPatch, delay_s: float, counts: bool) -> None:
    """The owner replies at once, and the target after `delay_s`. Each run takes 0.5 s, and follows the previous one."""
    source, owner, target = map(ipaddress.ip_address, ("192.0.2.12", "192.0.2.1", "198.51.100.1"))
    client = Client(mock.Mock(), mock.Mock())

    def echo(packet: bytes, link_address: object) -> None:
        readable = mock.Mock(recv=mock.Mock(side_effect=[packet[:40], BlockingIOError]))  # up to the request's token
        after_s = delay_s if target.packed == packet[16:20] else 0
        receive = client._receive  # noqa: SLF001 - no real socket becomes readable in virtual time
        asyncio.get_running_loop().call_later(after_s, receive, readable, 20)

    monkeypatch.setattr(client_module, "now", virtual_time.now_ms)
    monkeypatch.setattr(client, "_path", lambda *_: mock.Mock(source=source, gateway=owner))
    monkeypatch.setattr(client, "_open", lambda version: mock.Mock(sendto=echo))

    async def results() -> list[bool]:
        return [await client.run(ForwardingProbe((str(target),)), {}, timeout_s=0.5) for _ in range(25)]

    assert any(virtual_time.run(results())) == counts
