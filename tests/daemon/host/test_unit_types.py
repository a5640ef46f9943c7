"""Each type of unit that the guides name, on a real systemd and with the daemon's real timeouts.

The units of one test run side by side to save time, each in a group that has the name of its type.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Iterator
from pathlib import Path

import pytest

from daemon.support import hosts
from daemon.support.host_services import Desk
from daemon.support.hosts import Host
from testbed.lan.waiting import until
from vyos_agent.daemon.host.units import UnitTimeouts
from vyos_api.states import Serving

pytestmark = [
    pytest.mark.netns,
    pytest.mark.e2e_long,
    pytest.mark.skipif(bool(hosts.why_impossible()), reason=hosts.why_impossible()),
]

FOREVER = "ExecStart=/bin/sleep 1000"
NOTIFY = """
import os, socket, time
socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM).sendto(b"READY=1", os.environ["NOTIFY_SOCKET"])
time.sleep(1000)
"""
SERVICES = {
    "simple": [FOREVER],  # as wan-dhcp@
    "exec": ["Type=exec", FOREVER],  # as wan-pppoe
    "notify": ["Type=notify", "ExecStart=/usr/bin/python3 %t/notify.py"],  # as ssh, haproxy and openvpn@
    # As nginx, dnsmasq and radvd
    "forking": ["Type=forking", "PIDFile=%t/pid", "ExecStart=/bin/sh -c 'sleep 1000 & echo $$! > %t/pid'"],
    "remaining": ["Type=oneshot", "RemainAfterExit=yes", "ExecStart=/bin/true"],  # as wg-quick@
    "unclean": ["""ExecStart=/bin/sh -c 'trap "exit 143" TERM; while :; do sleep 0.1; done'"""],  # as Java
    "once": ["Type=oneshot", "ExecStart=/bin/true"],
}
TRIGGERS = {
    "socket": "[Socket]\nListenStream=%t/listener\n",  # as ssh.socket
    "timer": "[Timer]\nOnActiveSec=1h\n",
    "path": "[Path]\nPathExists=/missing\n",
}
UNITS = {name: f"{name}.service" for name in SERVICES} | {name: f"trigger.{name}" for name in TRIGGERS}
LASTING = UNITS.keys() - {"once"}
"""The types that stay active after their start."""
TIMES = UnitTimeouts()


@pytest.fixture
def host(tmp_path: Path) -> Iterator[Host]:
    with hosts.host(tmp_path) as machine:
        yield machine


@pytest.fixture
async def desk(host: Host) -> AsyncIterator[Desk]:
    desk = Desk(host, times=TIMES)
    yield desk
    await desk.close()


def serve_all(desk: Desk, *, in_unit: str = "", in_service: str = "") -> None:
    """Install and start all types, with these lines in the sections [Unit] and [Service]."""
    directory = desk.host.directory / "systemd/user"
    (desk.host.directory / "notify.py").write_text(NOTIFY)
    # A timer, path or socket precedes basic.target by default, and so cannot wait for an ordinary service.
    unit_section = f"[Unit]\nDefaultDependencies=no\n{in_unit}\n"
    for name, lines in SERVICES.items():
        # Real programs need a moment to stop, in which the daemon sees the state `deactivating`.
        service = "\n".join(["[Service]", *lines, "ExecStopPost=/bin/sleep 0.1", in_service, ""])
        (directory / UNITS[name]).write_text(unit_section + service)
    for name, section in TRIGGERS.items():
        (directory / UNITS[name]).write_text(unit_section + section)
    desk.host.service("trigger", FOREVER)
    desk.serve_apart(UNITS)


async def until_started(desk: Desk) -> None:
    await until(lambda: not any(desk.slot.starting(name) for name in UNITS))
    assert desk.groups_with(Serving.RUNNING) == UNITS.keys()


async def ctl(host: Host, command: str) -> None:
    await asyncio.to_thread(host.ctl, command, *(UNITS[name] for name in LASTING))


async def test_slow_start_is_no_failure_and_does_not_count_as_running(desk: Desk, host: Host) -> None:
    def waits_for(name: str) -> str:
        return f"/bin/sh -c 'until test -e %t/{name}; do sleep 0.1; done'"

    host.service("slow-dependency", "Type=oneshot", "RemainAfterExit=yes", f"ExecStart={waits_for('first')}")
    after_dependency = "Requires=slow-dependency.service\nAfter=slow-dependency.service"
    serve_all(desk, in_unit=after_dependency, in_service=f"ExecStartPre={waits_for('second')}")
    await asyncio.sleep(4)
    assert {report.state for report in desk.reports} == {Serving.STARTING}

    (host.directory / "first").touch()
    await asyncio.sleep(4)
    assert desk.groups_with(Serving.RUNNING) == TRIGGERS.keys()

    (host.directory / "second").touch()
    await until_started(desk)
    assert not desk.groups_with(Serving.FAILED)


@pytest.mark.parametrize("obstacle", ["Requires=broken.service\nAfter=broken.service", "AssertPathExists=/missing"])
async def test_unit_that_systemd_does_not_run_has_failed(desk: Desk, host: Host, obstacle: str) -> None:
    # Each unit starts the dependency again, which systemd would allow only five times.
    host.service("broken", "Type=oneshot", "ExecStart=/bin/false", "[Unit]", "StartLimitIntervalSec=0")
    serve_all(desk, in_unit=obstacle)
    await until(lambda: desk.groups_with(Serving.FAILED) | desk.groups_with(Serving.RUNNING) == UNITS.keys())
    assert desk.groups_with(Serving.RUNNING) == set()
    assert desk.slot.failures.keys() == UNITS.keys()


async def test_stop_by_hand_is_reported_and_not_remembered(desk: Desk, host: Host) -> None:
    serve_all(desk)
    await until_started(desk)
    await ctl(host, "stop")
    await until(lambda: desk.groups_with(Serving.FAILED) == LASTING)
    assert host.active("unclean") == "failed"
    assert desk.slot.failures == {}


async def test_restart_by_hand_is_no_failure(desk: Desk, host: Host) -> None:
    serve_all(desk)
    await until_started(desk)
    desk.reports.clear()
    await ctl(host, "restart")
    for name in LASTING:  # one at a time, because each may be down for only a second
        await asyncio.to_thread(host.ctl, "stop", UNITS[name])
        await asyncio.to_thread(host.ctl, "start", UNITS[name])
    await asyncio.sleep(2 * TIMES.ended_s)
    assert desk.reports == []
    assert desk.slot.failures == {}


@pytest.mark.parametrize("fault", ["crash", "start limit"])
async def test_real_failure_of_a_unit_that_is_slow_to_stop_is_remembered(desk: Desk, host: Host, fault: str) -> None:
    serve_all(desk, in_unit="StartLimitBurst=1\nStartLimitIntervalSec=1h")
    await until_started(desk)
    if fault == "crash":
        host.ctl("kill", "--signal=KILL", "simple")
    else:
        host.ctl("restart", "simple")
    await until(lambda: desk.groups_with(Serving.FAILED))
    assert desk.slot.failures.keys() == {"simple"}
