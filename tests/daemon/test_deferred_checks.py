"""Edits that need what the installation lacks, such as access to systemd, take no address away."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import AbstractAsyncContextManager
from pathlib import Path
from typing import Any

import msgspec
import pytest

from daemon.support import values
from daemon.support.in_process_daemon import REST_MS, Desk, at_work, first
from testbed.netns import ip
from vyos_agent.daemon.host.services import HostServices
from vyos_api.agent.node_config import Check, ExecProbe, UnitProbe
from vyos_api.host_units import HostUnits
from vyos_api.states import Fence
from vyos_api.status.problems import Problem

pytestmark = [pytest.mark.netns, pytest.mark.usefixtures("lan_address")]

CHART_VALUE = "agents.hostServices.enabled"
SCRIPT = Check("ok", ExecProbe("check-ok"), interval_ms=20, timeout_ms=5000, fall=1, rise=1, on_failure="Release")
long = pytest.mark.e2e_long


@pytest.fixture
def lan_address(own_netns: None) -> None:
    ip("addr", "add", "192.168.0.11/24", "dev", "eth0")


def with_chart_defaults(directory: Path) -> AbstractAsyncContextManager[Desk]:
    return at_work(directory, services=HostServices(address=f"unix:path={directory}/no-bus", allowed=HostUnits(())))


@pytest.fixture
def hooks(tmp_path: Path) -> Path:
    (tmp_path / "hooks").mkdir(mode=0o755)
    return tmp_path / "hooks"


@pytest.fixture
async def router(tmp_path: Path, hooks: Path, lan_address: None) -> AsyncIterator[Desk]:
    """Return a daemon that runs scripts by itself."""
    async with at_work(tmp_path, hooks) as desk:
        yield desk


def changed(**changes: Any) -> Check:
    return msgspec.structs.replace(SCRIPT, **changes)


def checking(*checks: Check) -> dict[str, Any]:
    return first(groups=(values.group(checks=checks),))


def install(script: Path, exit_code: int, mode: int = 0o755) -> None:
    draft = script.with_name("draft")
    draft.write_text(f"#!/bin/sh\nexit {exit_code}\n")
    draft.chmod(mode)
    draft.rename(script)


async def own(desk: Desk, *checks: Check) -> None:
    assert await desk.configure(checking(*checks)) == []
    await desk.owns("edge")


async def problems(desk: Desk, state: str) -> list[Problem]:
    reported = msgspec.convert((await desk.clusters())["edge"]["deviations"], list[Problem])
    return [problem for problem in reported if problem.state == state]


async def await_failure(desk: Desk) -> None:
    await desk.reports(lambda report: "Failed" in [entry["state"] for entry in report["clusters"][0]["deviations"]])


async def assert_still_serves(desk: Desk) -> None:
    await asyncio.sleep(REST_MS / 1000)
    (group,) = (await desk.clusters())["edge"]["groups"]
    assert group["state"] == "Owner"
    assert "192.168.0.123" in ip("address")


@pytest.mark.parametrize(
    "check",
    [
        pytest.param(SCRIPT, id="exec"),
        pytest.param(changed(probe=UnitProbe("web.service")), id="unit", marks=long),
        pytest.param(changed(on_failure="Demote", when="Owner"), id="on the owner", marks=long),
    ],
)
async def test_check_that_needs_systemd_is_deferred_also_after_a_restart(tmp_path: Path, check: Check) -> None:
    async with with_chart_defaults(tmp_path) as desk:
        await own(desk)
        await desk.configure(checking(check))
        await assert_still_serves(desk)
        (problem,) = await problems(desk, "Deferred")
        assert problem.name == "check ok"
        assert CHART_VALUE in problem.message
    async with with_chart_defaults(tmp_path) as desk:
        await desk.daemon.resume()
        await desk.owns("edge")
        assert [problem.name for problem in await problems(desk, "Deferred")] == ["check ok"]


@long
async def test_check_that_only_ranks_fails_and_cannot_be_made_stricter(tmp_path: Path) -> None:
    async with with_chart_defaults(tmp_path) as desk:
        await own(desk)
        await desk.configure(checking(changed(on_failure="Demote")))
        await await_failure(desk)
        assert await problems(desk, "Deferred") == []
        await desk.configure(checking(SCRIPT))
        await assert_still_serves(desk)
        assert await problems(desk, "Deferred")


@long
@pytest.mark.parametrize("edit", [{"groups": (values.group(units=("web.service",)),)}, {"fence": Fence.NFTABLES}])
async def test_host_service_and_fence_without_systemd_leave_the_address(tmp_path: Path, edit: dict[str, Any]) -> None:
    async with with_chart_defaults(tmp_path) as desk:
        await own(desk)
        await desk.configure(first(**edit))
        await desk.reports(lambda report: CHART_VALUE in str(report))
        await assert_still_serves(desk)


@long
@pytest.mark.parametrize("mode", [None, 0o644, 0o777], ids=["missing", "not executable", "writable"])
async def test_check_waits_for_its_script(router: Desk, hooks: Path, mode: int | None) -> None:
    if mode is not None:
        install(hooks / "check-ok", 1, mode)
    await own(router)
    await router.configure(checking(SCRIPT))
    await assert_still_serves(router)
    assert await problems(router, "Deferred")

    install(hooks / "check-ok", 1)
    await router.reports(lambda report: report["clusters"][0]["groups"][0]["state"] == "Standby")
    assert await problems(router, "Deferred") == []


@long
async def test_previous_check_keeps_running_after_a_typo(router: Desk, hooks: Path) -> None:
    install(hooks / "check-ok", 0)
    await own(router, SCRIPT)
    await router.configure(checking(changed(probe=ExecProbe("chek-ok"))))
    await assert_still_serves(router)
    install(hooks / "check-ok", 1)
    await router.reports(lambda report: report["clusters"][0]["groups"][0]["state"] == "Standby")


@long
async def test_check_that_can_be_run_is_applied_although_it_fails(router: Desk, hooks: Path) -> None:
    install(hooks / "check-ok", 1)
    await own(router)
    await router.configure(checking(SCRIPT))
    assert await problems(router, "Deferred") == []
    await await_failure(router)


@long
async def test_check_in_use_fails_without_its_script_even_after_an_edit(router: Desk, hooks: Path) -> None:
    install(hooks / "check-ok", 0)
    await own(router, SCRIPT)
    (hooks / "check-ok").unlink()
    await await_failure(router)
    await router.configure(checking(changed(interval_ms=30)))
    assert await problems(router, "Deferred") == []
    assert await problems(router, "Failed")


@long
async def test_new_member_does_not_skip_a_check(router: Desk) -> None:
    await router.configure(checking(SCRIPT))
    await await_failure(router)
    assert await problems(router, "Deferred") == []


@long
async def test_check_of_the_owner_may_link_to_a_volume_that_is_not_mounted(router: Desk, hooks: Path) -> None:
    (hooks / "check-ok").symlink_to(hooks / "volume/check")
    await own(router)
    await router.configure(checking(changed(when="Owner")))
    assert await problems(router, "Deferred") == []
