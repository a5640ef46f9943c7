"""Units that a real systemd restarts, with the real timeouts. The units of one test run side by side, to save time."""

from __future__ import annotations

import asyncio
import time
from collections.abc import AsyncIterator, Iterator
from pathlib import Path

import pytest

from daemon.support import hosts
from daemon.support.host_services import Desk
from daemon.support.hosts import Host
from testbed.lan.waiting import until
from vyos_agent.daemon.host.restart_history import LOOP_S, STABLE_S
from vyos_agent.daemon.host.units import UnitTimeouts
from vyos_api.states import Serving

pytestmark = [
    pytest.mark.netns,
    pytest.mark.e2e_long,
    pytest.mark.skipif(bool(hosts.why_impossible()), reason=hosts.why_impossible()),
]

FOREVER = "ExecStart=/bin/sleep 1000"
START_S = 28
"""The only shortened timeout. A crash loop is still recognized before it."""


@pytest.fixture
def host(tmp_path: Path) -> Iterator[Host]:
    with hosts.host(tmp_path) as machine:
        yield machine


@pytest.fixture
async def desk(host: Host) -> AsyncIterator[Desk]:
    desk = Desk(host, times=UnitTimeouts(start_s=START_S))
    yield desk
    await desk.close()


def install(host: Host, services: dict[str, list[str]]) -> None:
    for name, lines in services.items():
        host.service(name, "Restart=always", "RestartSec=5", "LimitCORE=0", *lines, "[Unit]", "StartLimitIntervalSec=0")


def serve(desk: Desk, *names: str) -> None:
    """Run each service in a group of the same name."""
    desk.serve_apart({name: f"{name}.service" for name in names})


async def test_crash_loop_is_one_failure_until_the_unit_recovers(desk: Desk, host: Host, tmp_path: Path) -> None:
    repaired = tmp_path / "repaired"

    def program(fault: str) -> str:
        return f"ExecStart=/bin/sh -c 'test -e {repaired} && exec sleep 1000; {fault}'"

    repairable = {
        "usual": [program("sleep 0.3; exit 1")],
        "fast": [program("exit 1"), "RestartSec=100ms"],
        "no-wait": [program("sleep 1; exit 1"), "RestartSec=0"],
        "long-wait": [program("exit 1"), "RestartSec=12"],
        "long-runs": [program("sleep 6; exit 1"), "RestartSec=1"],
        "killed": [program("kill -KILL $$$$")],
        "precondition": [f"ExecStartPre=/bin/test -e {repaired}", FOREVER],
    }
    services = repairable | {
        "notify": ["Type=notify", "ExecStart=/bin/false"],
        "forking": ["Type=forking", "ExecStart=/bin/false"],
        "watchdog": [FOREVER, "WatchdogSec=2"],
    }
    install(host, services)
    serve(desk, *services)
    await asyncio.sleep(LOOP_S / 2)
    await asyncio.to_thread(host.ctl, "daemon-reload")
    assert not desk.groups_with(Serving.FAILED)
    await until(lambda: desk.groups_with(Serving.FAILED) == set(services), LOOP_S)

    desk.reports.clear()
    await asyncio.to_thread(host.ctl, "daemon-reexec")
    await asyncio.sleep(START_S + 2)
    assert desk.reports == [], "neither a short active phase nor the timeout of the start may change the report"
    assert desk.slot.failures.keys() == services.keys()

    repaired.touch()
    await until(lambda: desk.slot.failures.keys() == services.keys() - repairable.keys(), 3 * STABLE_S)
    assert desk.groups_with(Serving.RUNNING) == set(repairable)


async def test_crash_loop_with_another_restarter_or_a_slow_cleanup(desk: Desk, host: Host) -> None:
    crash = "ExecStart=/bin/sh -c 'sleep 3; exit 1'"
    looping = {
        "upheld": [crash, "Restart=no"],
        "handled": [crash, "Restart=no", "[Unit]", "OnFailure=handler.service"],
        "slow-cleanup": [crash, "ExecStopPost=/bin/sleep 8", "RestartSec=100ms"],
    }
    services = looping | {"one-crash": [FOREVER, "Restart=no"], "clean": ["ExecStart=/bin/sleep 3", "Restart=no"]}
    install(host, services)
    host.service("handler", "Type=oneshot", "ExecStart=/bin/true", "[Unit]", "Wants=handled.service")
    host.service("upholder", FOREVER, "[Unit]", "Upholds=upheld.service one-crash.service clean.service")
    host.ctl("start", "upholder")
    serve(desk, *services)
    await until(lambda: desk.groups_with(Serving.RUNNING) == set(services))
    host.ctl("kill", "--signal=KILL", "one-crash")
    await until(lambda: desk.groups_with(Serving.FAILED) == set(looping), 2 * LOOP_S)


async def test_other_restarts_are_no_failure(desk: Desk, host: Host, tmp_path: Path) -> None:
    backend = tmp_path / "backend"
    services = {
        "clean": ["ExecStart=/bin/true", "RestartSec=500ms"],
        "periodic": ["ExecStart=/bin/sleep 0.3", "RestartSec=120"],
        "own-status": ["ExecStart=/bin/false", "SuccessExitStatus=1"],
        "one-crash": [FOREVER],
        "brief-outage": [f"ExecStartPre=/bin/test -e {backend}", FOREVER, "RestartSec=1"],
        "restarted": [FOREVER],
        "unclean-stop": ["""ExecStart=/bin/sh -c 'trap "exit 1" TERM; while :; do sleep 0.2; done'"""],
    }
    install(host, services)
    serve(desk, *services)
    asyncio.get_running_loop().call_later(LOOP_S / 2, backend.touch)
    await until(lambda: "one-crash" in desk.groups_with(Serving.RUNNING))
    host.ctl("kill", "--signal=KILL", "one-crash")
    end_s = time.monotonic() + START_S + 2
    while time.monotonic() < end_s:
        await asyncio.sleep(3)
        await asyncio.to_thread(host.ctl, "restart", "restarted", "unclean-stop")
        await asyncio.to_thread(host.ctl, "daemon-reload")
        assert not any(desk.slot.delayed(name) for name in services)
    assert not desk.groups_with(Serving.FAILED)
    assert not any(desk.slot.starting(name) for name in services)


async def test_restarts_that_began_before_the_daemon(desk: Desk, host: Host) -> None:
    services = {
        "loop": ["ExecStart=/bin/false"],
        "waiting": ["ExecStart=/bin/false", "RestartSec=120"],
        "periodic": ["ExecStart=/bin/true", "RestartSec=120"],
    }
    install(host, services)
    host.ctl("start", *services)
    await until(lambda: all(host.active(name) == "activating" for name in services))
    serve(desk, *services)
    await until(lambda: desk.slot.delayed("waiting"), LOOP_S)
    assert not desk.groups_with(Serving.FAILED)
    await until(lambda: desk.groups_with(Serving.FAILED) == {"loop", "waiting"}, START_S)


async def test_unit_that_systemd_gives_up_on_fails_at_once(desk: Desk, host: Host) -> None:
    host.service("limited", "ExecStart=/bin/false", "Restart=on-failure")
    serve(desk, "limited")
    await until(lambda: desk.state is Serving.FAILED, LOOP_S / 2)
