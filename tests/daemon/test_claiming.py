"""Claims in a complete daemon on a real kernel: addresses that wait for a hook, address probes, and a slow kernel."""

from __future__ import annotations

import asyncio
import threading
import time
from collections.abc import AsyncIterator, Callable, Iterator, Sequence
from pathlib import Path
from typing import Any

import pytest

from daemon.support import values, wire
from daemon.support.in_process_daemon import Desk, at_work
from daemon.support.wire import is_heartbeat
from testbed import netns
from testbed.lan.waiting import TIMEOUT_S, until
from testbed.netns import ip
from vyos_agent.daemon.components import fence
from vyos_agent.daemon.host import hooks as hooks_module
from vyos_agent.daemon.kernel.rtnetlink import Kernel, Put
from vyos_agent.daemon.lan import prober
from vyos_api.states import HookEvent

pytestmark = [pytest.mark.netns, pytest.mark.usefixtures("own_netns")]

SLOW, OTHER = "192.168.0.123", "192.168.0.124"
K, D = 25_000, 60_000
"""Intervals in ms that are so long that no repair happens during a test."""
ADDED_S = 15
"""Less than the time until the next repair."""
HOOK = """#!/bin/sh
[ $3 != slow ] || until [ -e {end} ]; do sleep 0.01; done
"""
STALL_S = 1.0


@pytest.fixture
def far(own_netns: None) -> Iterator[str]:
    """Create a neighbour on the same link."""
    with netns.neighbour(("192.168.0.11", "fd00::11"), ("192.168.0.1", "fd00::1")) as name:
        yield name


@pytest.fixture
def end(tmp_path: Path) -> Callable[[], None]:
    """Return a function that ends the hook of the group `slow`."""
    return (tmp_path / "end").touch


@pytest.fixture
async def desk(tmp_path: Path, far: str, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Desk]:
    """Run a daemon whose group `slow` has a hook that delays each claim until the test ends it."""
    hooks = tmp_path / "hooks"
    hooks.mkdir(mode=0o755)
    (hooks / HookEvent.BEFORE_ACQUIRE).write_text(HOOK.format(end=tmp_path / "end"))
    (hooks / HookEvent.BEFORE_ACQUIRE).chmod(0o755)
    monkeypatch.setattr(hooks_module, "BEFORE_S", 60.0)
    async with at_work(tmp_path / "state", hooks) as desk:
        yield desk


def order(*names: str, **changes: Any) -> dict[str, Any]:
    """Return a configuration with these groups: `slow`, `other`."""
    addresses = {"slow": SLOW, "other": OTHER}
    groups = [values.group(name, f"{addresses[name]}/24/eth0") for name in names]
    times = {"keepalive_ms": K, "dead_ms": D, "init_dead_ms": 300}
    return values.entry(values.config("r1", *groups, **{**times, **changes}))


def shown() -> str:
    return ip("-o", "-4", "addr", "show", "dev", "eth0")


# -- addresses that wait for a hook


@pytest.mark.skipif(not Path(fence.NFT).exists(), reason="there is no nft")
async def test_fenced_address_answers_as_soon_as_the_kernel_has_it(
    desk: Desk, far: str, end: Callable[[], None], monkeypatch: pytest.MonkeyPatch
) -> None:
    """The kernel's reply to the daemon is late, which must not delay the answers."""
    end()
    put = Kernel.put

    def slow(kernel: Kernel, puts: Sequence[Put]) -> list[OSError | None]:
        done = put(kernel, puts)
        time.sleep(2 * STALL_S)
        return done

    monkeypatch.setattr(Kernel, "put", slow)
    await desk.configure(order("slow", fence="Nftables"))
    await until(lambda: SLOW in shown())
    assert SLOW in netns.run(fence.NFT, "list", "ruleset"), "the fence must be loaded"
    ping = await asyncio.create_subprocess_exec(
        *("ip", "netns", "exec", far, "ping", "-q", "-n", "-c3", "-i0.2", "-W0.5", SLOW), stdout=asyncio.subprocess.PIPE
    )
    out, _ = await ping.communicate()
    assert ping.returncode == 0, out.decode()


async def test_waiting_claim_does_not_affect_other_addresses(
    desk: Desk, end: Callable[[], None], caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level("INFO")
    await desk.configure(order("slow", "other"))
    await until(lambda: OTHER in shown())
    assert SLOW not in shown(), "the address must wait for its hook"
    end()
    await desk.owns("edge")
    assert SLOW in shown()
    done = [line.split()[1:3] for line in caplog.messages if " added " in line or " removed " in line]
    assert done == [["added", f"{OTHER}/24"], ["added", f"{SLOW}/24"]], (
        "each address must be added once, and never removed"
    )


async def test_group_is_released_while_its_address_waits(
    desk: Desk, end: Callable[[], None], caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level("INFO")
    await desk.configure(order("slow"))
    await until(lambda: "Standby -> Owner" in caplog.text)
    await desk.configure()
    end()
    await until(lambda: "no longer served" in caplog.text)
    assert "Yielding -> Standby" in caplog.text


async def test_removal_of_another_group_does_not_delay_a_waiting_address(desk: Desk, end: Callable[[], None]) -> None:
    await desk.configure(order("slow", "other"))
    await until(lambda: OTHER in shown())
    await desk.configure(order("slow", generation=2))
    await until(lambda: OTHER not in shown())
    assert SLOW not in shown(), "the address must wait for its hook"
    end()
    await until(lambda: SLOW in shown(), ADDED_S)


# -- address probes before a claim


async def test_addresses_of_every_group_are_probed(
    desk: Desk, far: str, end: Callable[[], None], monkeypatch: pytest.MonkeyPatch
) -> None:
    end()
    monkeypatch.setattr(prober, "FIRST_MS", 60_000)  # no probes are sent except those of the claim itself
    for address in (SLOW, OTHER):
        ip("addr", "add", f"{address}/24", "dev", "eth0", netns=far)
    await desk.configure(order("slow", "other"))

    def answers(report: dict[str, Any]) -> dict[str, str]:
        return {d["name"]: d["state"] for d in report["clusters"][0]["deviations"] if d["kind"] == "Answer"}

    await desk.reports(lambda report: answers(report) == {SLOW: "TwoMACs", OTHER: "TwoMACs"})


# -- a slow kernel


async def test_slow_kernel_call_does_not_delay_heartbeats(
    desk: Desk, far: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A slow kernel call does not delay heartbeats.

    The kernel's lock for links and addresses is global, so any call can take a second.
    """
    put = Kernel.put
    begun, sent = threading.Event(), threading.Event()

    def slow(kernel: Kernel, puts: Sequence[Put]) -> list[OSError | None]:
        begun.set()
        sent.wait(TIMEOUT_S)
        return put(kernel, puts)

    monkeypatch.setattr(Kernel, "put", slow)
    beats: list[bytes] = []
    with wire.listening(far) as ear:
        await desk.configure(order("other", keepalive_ms=50, dead_ms=5000))
        await until(begun.is_set)
        list(ear.frames())  # of before the call
        await until(lambda: beats.extend(data for _, data in ear.frames() if is_heartbeat(data)) or len(beats) >= 15)
        assert not sent.is_set()
        assert OTHER not in shown(), "the call must still wait"
        sent.set()
        await desk.owns("edge")
