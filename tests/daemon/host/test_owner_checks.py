"""A check with `when: Owner` begins when its group's host services have started or failed. The systemd is real.

A check of the closed port 1 fails within 0.1 s whenever it runs.
"""

from __future__ import annotations

import asyncio
import secrets
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest

from daemon.support import hosts, values
from daemon.support.hosts import Host
from daemon.support.in_process_daemon import Desk, at_work, first
from documents import reading
from testbed.lan.waiting import until
from testbed.netns import ip
from vyos_agent.daemon.host.services import HostServices
from vyos_api.agent.node_config import Check, TcpProbe, UnitProbe

pytestmark = [pytest.mark.netns, pytest.mark.skipif(bool(hosts.why_impossible()), reason=hosts.why_impossible())]

MANY_RUNS_S = 0.5
"""How long to watch for a failure that must not come. A check that runs needs two runs, 20 ms apart, to fail."""


@pytest.fixture
async def desk(host: Host, tmp_path: Path, own_netns: None) -> AsyncIterator[Desk]:
    ip("addr", "add", "192.168.0.11/24", "dev", "eth0")
    async with at_work(tmp_path, None, HostServices(address=host.address)) as desk:
        yield desk


def gated_unit(host: Host, exit_code: Path) -> str:
    """Return a unit whose start waits until this file exists, and then succeeds if it contains 0."""
    start = f"/bin/sh -c 'until test -s {exit_code}; do sleep 0.02; done; exit $$(cat {exit_code})'"
    return host.service(f"u{secrets.token_hex(4)}", f"ExecStartPre={start}", "ExecStart=/bin/sleep 1000")


async def configure(desk: Desk, *units: str, probe: TcpProbe | UnitProbe | None, generation: int = 1) -> None:
    checks = (Check("web", probe, 20, 1000, 2, 2, when="Owner"),) if probe else ()
    group = values.group(units=units, checks=checks)
    assert await desk.configure(first(groups=(group,), dead_ms=60_000, generation=generation)) == []


def check_fails(report: dict[str, Any]) -> bool:
    return any(problem["kind"] == "Check" for cluster in report["clusters"] for problem in cluster["deviations"])


async def assert_check_waits(desk: Desk, host: Host, unit: str) -> None:
    await until(lambda: host.active(unit) == "activating")
    await asyncio.sleep(MANY_RUNS_S)
    assert not check_fails(await desk.report())


@pytest.mark.parametrize("exit_code", ["0", "1"], ids=["started", "failed"])
async def test_check_begins_after_the_start(desk: Desk, host: Host, tmp_path: Path, exit_code: str) -> None:
    unit = gated_unit(host, tmp_path / "gate")
    await configure(desk, unit, probe=TcpProbe("127.0.0.1", 1))
    await assert_check_waits(desk, host, unit)
    (tmp_path / "gate").write_text(exit_code)
    await desk.reports(check_fails)


async def test_check_begins_while_systemd_waits_to_repeat_a_failed_start(desk: Desk, host: Host) -> None:
    unit = host.service("broken", "Type=notify", "ExecStart=/bin/false", "Restart=on-failure", "RestartSec=1h")
    await configure(desk, unit, probe=TcpProbe("127.0.0.1", 1))
    await desk.reports(check_fails)


async def test_check_without_services_begins_at_once(desk: Desk) -> None:
    await configure(desk, probe=TcpProbe("127.0.0.1", 1))
    await desk.reports(check_fails)


async def test_check_waits_for_a_service_that_the_same_edit_adds(desk: Desk, host: Host, tmp_path: Path) -> None:
    running = host.service("running", "ExecStart=/bin/sleep 1000")
    await configure(desk, running, probe=None)
    await desk.reports(lambda report: report["clusters"][0]["groups"][0]["services"])
    added = gated_unit(host, tmp_path / "gate")
    await configure(desk, running, added, probe=TcpProbe("127.0.0.1", 1), generation=2)
    await assert_check_waits(desk, host, added)
    (tmp_path / "gate").write_text("0")
    await desk.reports(check_fails)


async def test_check_runs_through_a_later_restart(desk: Desk, host: Host, tmp_path: Path) -> None:
    gate = tmp_path / "gate"
    gate.write_text("0")
    unit = gated_unit(host, gate)
    await configure(desk, unit, probe=UnitProbe(unit))
    await desk.reports(lambda report: report["clusters"][0]["groups"][0]["services"])
    assert not check_fails(await desk.report())
    gate.unlink()
    host.ctl("restart", "--no-block", unit)
    await desk.reports(check_fails)


def wait_for_port() -> str:
    """Return the drop-in with which the guide lets a start wait for port 8080."""
    (drop_in,) = (fence.text for fence in reading.fences("docs/host-services.md") if "ExecStartPost" in fence.text)
    return drop_in


async def test_wait_for_the_port_ends_if_the_program_exits(desk: Desk, host: Host) -> None:
    unit = host.service("misconfigured", "ExecStart=/bin/sh -c 'sleep 0.1; exit 1'", wait_for_port())
    await configure(desk, unit, probe=None)
    await until(lambda: host.active(unit) == "failed")


@pytest.mark.e2e_long
@pytest.mark.parametrize("waits", [True, False], ids=["as documented", "without the advice"])
async def test_service_that_listens_late(tmp_path: Path, own_netns: None, waits: bool) -> None:
    server = "ExecStart=/bin/sh -c 'sleep 2; exec /usr/bin/python3 -m http.server 8080 --bind 127.0.0.1 -d /missing'"
    ip("addr", "add", "192.168.0.11/24", "dev", "eth0")
    with hosts.host(tmp_path / "host") as host:  # in the daemon's network namespace
        unit = host.service("web", server, wait_for_port() if waits else "")
        async with at_work(tmp_path / "state", None, HostServices(address=host.address)) as desk:
            await configure(desk, unit, probe=TcpProbe("127.0.0.1", 8080))
            await desk.reports(lambda report: report["clusters"][0]["groups"][0]["services"])
            await asyncio.sleep(MANY_RUNS_S)
            assert check_fails(await desk.report()) != waits
