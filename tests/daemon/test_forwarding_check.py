"""The verdict of a forwarding check while the owner dials, or forwards only at times or late."""

from __future__ import annotations

import asyncio
import ipaddress
from collections.abc import Callable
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


def results(
    monkeypatch: pytest.MonkeyPatch, runs: int, *targets: Callable[[int], float | None], interval_s: float = 2
) -> str:
    """Return "." for each run that passes, and "x" for each that fails. The timeout is half of the interval.

    Each target is a function of the run's number. It returns the seconds until its reply, or None for no reply. The
    owner replies at once.
    """
    source, owner = map(ipaddress.ip_address, ("192.0.2.12", "192.0.2.1"))
    addresses = tuple(f"198.51.100.{index}" for index in range(len(targets)))
    client = Client(mock.Mock(), mock.Mock())
    passed: list[bool] = []

    def echo(packet: bytes, link_address: object) -> None:
        readable = mock.Mock(recv=mock.Mock(side_effect=[packet[:40], BlockingIOError]))  # up to the request's token
        destination = packet[16:20]
        after_s = 0 if destination == owner.packed else targets[destination[-1]](len(passed))
        receive = client._receive  # noqa: SLF001 - no real socket becomes readable in virtual time
        if after_s is not None:
            asyncio.get_running_loop().call_later(after_s, receive, readable, 20)

    monkeypatch.setattr(client_module, "now", virtual_time.now_ms)
    monkeypatch.setattr(client, "_path", lambda *_: mock.Mock(source=source, gateway=owner))
    monkeypatch.setattr(client, "_open", lambda version: mock.Mock(sendto=echo))

    async def main() -> None:
        for _ in range(runs):
            next_s = virtual_time.now_s() + interval_s
            passed.append(await client.run(ForwardingProbe(addresses), {}, timeout_s=interval_s / 2))
            await asyncio.sleep(next_s - virtual_time.now_s())

    virtual_time.run(main())
    return "".join("." if result else "x" for result in passed)


@pytest.mark.parametrize(("delay_s", "counts"), [(9.9, True), (10.6, False)])
def test_reply_counts_if_it_is_at_most_10_s_late(monkeypatch: pytest.MonkeyPatch, delay_s: float, counts: bool) -> None:
    assert ("." in results(monkeypatch, 25, lambda _: delay_s, interval_s=0.5)) == counts


@pytest.mark.parametrize("delays_s", [(0.01,), (0.01, 0.025), (0.01, 1.5), (0.6,)], ids=str)
def test_each_run_of_an_outage_fails(monkeypatch: pytest.MonkeyPatch, delays_s: tuple[float, ...]) -> None:
    """A run gets several replies from several targets, or from a distant one to which the request is repeated."""
    outages = "..x..x..xxx."

    def target(delay_s: float) -> Callable[[int], float | None]:
        return lambda run: delay_s if outages[run] == "." else None

    assert results(monkeypatch, len(outages), *map(target, delays_s)) == outages


@pytest.mark.parametrize(
    ("delays_s", "expected"),
    [
        ((1.5,), "x..........."),
        ((3.2,), "xx.........."),
        ((1.5, 0.1), "x..........."),
        ((1.5, 0.1, 0.9), "x..........."),
    ],
    ids=str,
)
def test_slow_line_fails_only_until_its_first_reply(
    monkeypatch: pytest.MonkeyPatch, delays_s: tuple[float, ...], expected: str
) -> None:
    """The runs take the delays in turn."""

    def target(run: int) -> float:
        return delays_s[run % len(delays_s)]

    assert results(monkeypatch, len(expected), target, target) == expected


def test_late_reply_does_not_hide_an_outage_long_after_it(monkeypatch: pytest.MonkeyPatch) -> None:
    delays_s = [1.5, *[0.01] * 7, None]
    assert results(monkeypatch, len(delays_s), delays_s.__getitem__) == "x.......x"
