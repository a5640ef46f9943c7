"""Host services with a real systemd: starting, stopping, failures, and the service lease when the agent dies."""

from __future__ import annotations

import asyncio
import dataclasses
import functools
import time
from collections.abc import AsyncIterator
from pathlib import Path
from unittest import mock

import pytest

from daemon.support import hosts
from daemon.support.host_services import TIMES, Desk, config
from daemon.support.hosts import Host
from testbed.lan.waiting import until
from testbed.machines import cgroups
from testbed.programs import packages
from vyos_agent.core.events import Served
from vyos_agent.daemon.health import probes
from vyos_agent.daemon.host import service_lease, systemd
from vyos_agent.daemon.host import units as module
from vyos_agent.daemon.host.services import HostServices
from vyos_api.agent.node_config import UnitProbe
from vyos_api.host_units import HostUnits
from vyos_api.states import Serving

pytestmark = [pytest.mark.netns, pytest.mark.skipif(bool(hosts.why_impossible()), reason=hosts.why_impossible())]

FOREVER = "ExecStart=/bin/sleep 1000"
LOOKS_S = 1.0
"""Long enough for a signal from systemd, and for several checks without one."""


@pytest.fixture
async def desk(host: Host, request: pytest.FixtureRequest) -> AsyncIterator[Desk]:
    made: list[str] = getattr(request, "param", ["a.service"])
    desk = Desk(host, *made)
    yield desk
    await desk.close()
    for unit in made:
        host.ctl("stop", unit)


@pytest.fixture(autouse=True)
def start_limits(host: Host) -> None:
    host.reset_start_limits()


@pytest.fixture(autouse=True)
def units(host: Host) -> None:
    """Write the unit files of the tests once."""
    if (host.directory / "systemd/user/a.service").exists():
        return
    log = host.directory / "log"
    for name in "abc":
        host.service(
            name,
            "Type=oneshot",
            "RemainAfterExit=yes",
            f"ExecStart=/bin/sh -c 'echo start {name} >> {log}'",
            f"ExecStop=/bin/sh -c 'echo stop {name} >> {log}'",
        )
    host.service("sleeper", FOREVER)
    host.service("once", "Type=oneshot", f"ExecStart=/bin/sh -c 'echo once >> {log}'")
    host.service("bad", "Type=oneshot", "ExecStart=/bin/sh -c 'exit 7'")
    host.service("slow", "Type=oneshot", "RemainAfterExit=yes", "ExecStart=/bin/sleep 1000")
    # One process only: on cgroup v1, a user's systemd does not notice when a unit's last child ends, and would wait
    stubborn = f'trap "" TERM; touch {host.directory / "trapped"}; exec sleep 3600'
    host.service("stubborn", f"ExecStart=/bin/sh -c '{stubborn}'", "TimeoutStopSec=60")
    host.service("brief", "ExecStart=/bin/sleep 0.3")
    host.ctl("mask", "--runtime", "masked.service")


def log(host: Host) -> list[str]:
    path = host.directory / "log"
    return path.read_text().splitlines() if path.exists() else []


@pytest.fixture
def fresh_log(host: Host) -> Path:
    (host.directory / "log").write_text("")
    return host.directory / "log"


@pytest.mark.rule("SERVICE-2")
@pytest.mark.parametrize("desk", [["a.service", "b.service", "c.service"]], indirect=True)
async def test_services_start_in_order_and_stop_in_reverse(desk: Desk, host: Host, fresh_log: Path) -> None:
    await desk.run("a.service", "b.service", "c.service")
    assert log(host) == ["start a", "start b", "start c"]
    assert [s.state for s in desk.reports] == [Serving.STARTING, Serving.RUNNING]
    desk.serve()
    await desk.until(Serving.STOPPED)
    assert log(host)[3:] == ["stop c", "stop b", "stop a"]
    assert [s.state for s in desk.reports][2:] == [Serving.STOPPING, Serving.STOPPED]


@pytest.mark.rule("SERVICE-2")
@pytest.mark.parametrize("desk", [["sleeper.service"]], indirect=True)
async def test_service_is_stopped_at_start_if_the_group_is_not_owned(desk: Desk, host: Host) -> None:
    host.ctl("start", "sleeper")
    desk.serve()
    await desk.until(Serving.STOPPED)
    assert host.active("sleeper") == "inactive"
    host.ctl("start", "sleeper")
    await until(lambda: len(desk.reports) >= 4 and desk.state is Serving.STOPPED)
    assert host.active("sleeper") == "inactive", "a unit that is started manually must be stopped again"


@pytest.mark.parametrize("desk", [["sleeper.service"]], indirect=True)
async def test_repeated_request_has_no_effect(desk: Desk, host: Host) -> None:
    await desk.run("sleeper.service")
    pid = host.ctl("show", "-P", "MainPID", "sleeper")
    for _ in range(5):
        desk.serve("sleeper.service")
        await asyncio.sleep(0.02)
    assert len(desk.reports) == 2
    assert host.ctl("show", "-P", "MainPID", "sleeper") == pid


@pytest.mark.parametrize("desk", [["sleeper.service"]], indirect=True)
async def test_running_service_is_not_restarted(desk: Desk, host: Host) -> None:
    host.ctl("start", "sleeper")
    pid = host.ctl("show", "-P", "MainPID", "sleeper")
    await desk.run("sleeper.service")
    assert [s.state for s in desk.reports] == [Serving.RUNNING], (
        "a restarted agent must not start a unit that runs already"
    )
    assert host.ctl("show", "-P", "MainPID", "sleeper") == pid


@pytest.mark.parametrize("desk", [["a.service", "nosuch.service"]], indirect=True)
async def test_unit_that_does_not_exist(desk: Desk, host: Host, fresh_log: Path) -> None:
    desk.serve()
    assert "nosuch.service" in await desk.until(Serving.ABSENT)
    desk.serve("a.service", "nosuch.service")
    await asyncio.sleep(0)
    await desk.until(Serving.ABSENT)
    assert log(host) == [], "no service of the group may be started"


@pytest.mark.parametrize("desk", [["masked.service"]], indirect=True)
async def test_masked_unit(desk: Desk) -> None:
    desk.serve("masked.service")
    assert "masked.service" in await desk.until(Serving.ABSENT)


@pytest.mark.parametrize("desk", [["a.service", "bad.service"]], indirect=True)
async def test_unit_that_fails_to_start(desk: Desk, host: Host) -> None:
    desk.serve("a.service", "bad.service")
    assert "status 7" in await desk.until(Serving.FAILED)
    assert host.active("a") == "active", "the other services run until the core requests a stop"
    desk.serve()
    await desk.until(Serving.STOPPED)
    assert host.active("a") == "inactive"


@pytest.mark.parametrize("desk", [["slow.service"]], indirect=True)
@pytest.mark.e2e_long
async def test_unit_that_takes_too_long_to_start(desk: Desk, host: Host) -> None:
    desk.serve("slow.service")
    assert "3 s" in await desk.until(Serving.FAILED)
    desk.serve()
    await desk.until(Serving.STOPPED)
    assert host.active("slow") in ("inactive", "failed")


async def test_start_is_cancelled_when_the_group_is_lost(host: Host) -> None:
    desk = Desk(host, "slow.service", times=dataclasses.replace(TIMES, start_s=1000))
    try:
        desk.serve("slow.service")
        await desk.until(Serving.STARTING)
        desk.serve()
        await desk.until(Serving.STOPPED)
    finally:
        await desk.close()


@pytest.mark.parametrize("desk", [["stubborn.service"]], indirect=True)
async def test_unit_that_does_not_stop_is_killed(desk: Desk, host: Host) -> None:
    await desk.run("stubborn.service")
    await until((host.directory / "trapped").exists)
    at = time.monotonic()
    desk.serve()
    await desk.until(Serving.STOPPED)
    assert time.monotonic() - at >= TIMES.stop_s, "systemd itself would wait a minute (TimeoutStopSec)"
    assert host.active("stubborn") in ("failed", "inactive")


@pytest.mark.parametrize("desk", [["sleeper.service"]], indirect=True)
async def test_failure_of_a_running_unit_is_noticed(desk: Desk, host: Host, monkeypatch: pytest.MonkeyPatch) -> None:
    """A unit that fails is noticed by systemd's signal, without the regular check."""
    monkeypatch.setattr(module, "CHECK_S", 1000.0)
    await desk.run("sleeper.service")
    host.ctl("kill", "-s", "SEGV", "sleeper")
    text = await desk.until(Serving.FAILED)
    assert text.startswith("sleeper.service has failed: core-dump") or "signal" in text
    desk.serve()
    await desk.until(Serving.STOPPED)
    await desk.run("sleeper.service")


@pytest.mark.e2e_long
async def test_manually_restarted_unit_does_not_count_as_failed(host: Host) -> None:
    ended_s = 4.0  # longer than a restart takes on a busy machine
    desk = Desk(host, "sleeper.service", times=dataclasses.replace(TIMES, ended_s=ended_s))
    try:
        await desk.run("sleeper.service")
        for _ in range(3):
            host.ctl("restart", "sleeper")
            await asyncio.sleep(0.1)
        await asyncio.sleep(ended_s + 0.3)  # a unit that stays ended for that time has failed
        assert desk.state is Serving.RUNNING
        assert Serving.FAILED not in [s.state for s in desk.reports]
    finally:
        await desk.close()


@pytest.mark.parametrize("desk", [["once.service"]], indirect=True)
async def test_oneshot_unit(desk: Desk, host: Host, fresh_log: Path) -> None:
    await desk.run("once.service")
    await asyncio.sleep(TIMES.ended_s + 0.3)
    assert desk.state is Serving.RUNNING
    assert log(host) == ["once"]
    desk.serve()
    await desk.until(Serving.STOPPED)
    await desk.run("once.service")
    assert log(host) == ["once"] * 2


@pytest.mark.parametrize("remains", ["yes", "no"])
@pytest.mark.parametrize(
    ("setting", "state"),
    [
        ("[Unit]\nRequires=bad.service\nAfter=bad.service", Serving.FAILED),
        ("[Unit]\nAssertPathExists=/missing", Serving.FAILED),
        ("[Unit]\nConditionPathExists=/missing", Serving.RUNNING),
        ("ExecCondition=/bin/false", Serving.RUNNING),
    ],
    ids=["dependency", "assertion", "condition", "exec-condition"],
)
async def test_oneshot_that_has_not_run_is_a_failure_unless_a_condition_has_skipped_it(
    host: Host, remains: str, setting: str, state: Serving
) -> None:
    lines = ["[Service]", "Type=oneshot", f"RemainAfterExit={remains}", "ExecStart=/bin/true", setting, ""]
    unit = host.unit(
        "not-run.service", "\n".join(lines)
    )  # not `service`: systemd may unload this unit, as it does most
    desk = Desk(host, unit)
    try:
        desk.serve(unit)
        await until(lambda: desk.state in (Serving.RUNNING, Serving.FAILED))
        assert (desk.state, host.active(unit)) == (state, "inactive")
    finally:
        await desk.close()


async def test_stopped_oneshot_is_a_failure_that_is_not_remembered(host: Host) -> None:
    unit = host.service("tunnel", "Type=oneshot", "RemainAfterExit=yes", "ExecStart=/bin/true", "ExecStop=sleep 0.2")
    desk = Desk(host, unit, times=dataclasses.replace(TIMES, started_s=0))
    try:
        await desk.run(unit)
        await asyncio.sleep(2 * TIMES.pause_s)  # after this pause, the daemon sees the unit while it stops
        await asyncio.to_thread(host.ctl, "stop", unit)
        await desk.until(Serving.FAILED)
        assert desk.slot.failures == {}
    finally:
        await desk.close()


@pytest.mark.parametrize("desk", [["once.service"]], indirect=True)
async def test_oneshot_runs_again_after_a_release_right_at_its_end(desk: Desk, host: Host, fresh_log: Path) -> None:
    client = desk.services.connection()
    is_oneshot = client.is_oneshot

    async def release_meanwhile(unit: str) -> bool:
        desk.serve()
        return await is_oneshot(unit)

    with mock.patch.object(client, "is_oneshot", release_meanwhile):
        desk.serve("once.service")
        await desk.until(Serving.STOPPED)
    await desk.run("once.service")
    assert log(host) == ["once"] * 2


@pytest.mark.parametrize("desk", [["brief.service"]], indirect=True)
async def test_unit_that_ends_by_itself(desk: Desk) -> None:
    desk.serve("brief.service")
    assert "brief.service" in await desk.until(Serving.FAILED)
    count = len(desk.reports)
    await asyncio.sleep(1)
    assert len(desk.reports) == count, "after a failure, the next try must wait"


@pytest.mark.parametrize("left", [(), ("a.service",)])
@pytest.mark.parametrize("desk", [["sleeper.service"]], indirect=True)
@pytest.mark.e2e_long
async def test_unit_removed_from_the_configuration_of_a_standby_is_not_changed(
    desk: Desk, host: Host, left: tuple[str, ...], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(module, "CHECK_S", 0.2)
    desk.serve()
    await desk.until(Serving.STOPPED)
    desk.slot.configure(config(*left))
    host.ctl("start", "sleeper")
    await asyncio.sleep(LOOKS_S)
    assert host.active("sleeper") == "active"


@pytest.mark.parametrize("desk", [["a.service", "b.service"]], indirect=True)
async def test_unit_removed_from_the_configuration_is_stopped_only_once(
    desk: Desk, host: Host, fresh_log: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(module, "CHECK_S", 0.2)
    await desk.run("a.service", "b.service")
    desk.slot.configure(config("b.service"))
    desk.serve("b.service")
    await until(lambda: host.active("a") == "inactive")
    await desk.until(Serving.RUNNING)
    assert len(host.leases()) == 1, "there must be one new lease: the old one would also have stopped b"
    host.ctl("start", "a")
    desk.serve()
    await desk.until(Serving.STOPPED)
    await asyncio.sleep(LOOKS_S)
    assert host.active("a") == "active", "a unit that is no longer configured must be stopped only once"
    assert log(host) == ["start a", "start b", "stop a", "start a", "stop b"]


@pytest.mark.rule("SERVICE-2")
async def test_state_is_reported_again_for_a_group_that_is_removed_and_added_again(desk: Desk) -> None:
    desk.serve()
    await desk.until(Serving.STOPPED)
    desk.slot.configure(config())
    desk.reports.clear()
    desk.slot.configure(config("a.service"))
    desk.serve()
    await desk.until(Serving.STOPPED)


@pytest.mark.rule("SERVICE-2")
@pytest.mark.parametrize(("wanted", "state"), [((), Serving.STOPPED), (("a.service",), Serving.RUNNING)])
async def test_state_is_reported_again_for_a_group_that_a_request_has_omitted(
    desk: Desk, wanted: tuple[str, ...], state: Serving
) -> None:
    """In the simulator's scenario 306710094/6/pings/gateway/fast, the owner waited for this report forever."""
    desk.serve(*wanted)
    await desk.until(state)
    desk.slot.serve({})
    desk.reports.clear()
    desk.serve(*wanted)
    await desk.until(state)


@pytest.mark.rule("SERVICE-2")
async def test_services_of_a_group_without_this_member_are_reported_as_stopped(desk: Desk) -> None:
    desk.serve(group="of-other-members")
    await desk.until(Serving.STOPPED)
    assert desk.reports[-1].group == "of-other-members"
    assert not keeps_groups(desk)


@pytest.mark.rule("SERVICE-2")
async def test_services_are_checked_when_this_member_joins_the_group() -> None:
    """The core requests no change then, because it wants none of the services before and after."""
    reports: list[Served] = []
    services = HostServices(allowed=HostUnits(()))  # it needs no systemd
    slot = services.open("edge", reports.append, lambda error: None)
    core = config("a.service")
    slot.configure(dataclasses.replace(core, me="r3"))
    slot.serve({"cluster": ()})
    await until(lambda: len(reports) == 1)
    assert slot.forbidden == {}
    slot.configure(core)
    await until(lambda: len(reports) == 2)
    assert list(slot.forbidden["cluster"]) == ["a.service"]
    await slot.close()


@pytest.mark.parametrize("desk", [["sleeper.service"]], indirect=True)
async def test_removed_group_is_not_reported(desk: Desk, host: Host) -> None:
    await desk.run("sleeper.service")
    desk.slot.configure(config())
    desk.serve()
    await desk.until(Serving.STOPPED)
    assert host.active("sleeper") == "inactive"
    assert not keeps_groups(desk)


def keeps_groups(desk: Desk) -> bool:
    return bool(desk.slot._groups)  # noqa: SLF001 - no interface shows a memory leak


@pytest.mark.parametrize("desk", [["sleeper.service"]], indirect=True)
async def test_dbus_restart_is_not_a_failure(desk: Desk, host: Host) -> None:
    await desk.run("sleeper.service")
    host.ctl("restart", "dbus.service")
    await asyncio.sleep(0.5)
    host.ctl("kill", "-s", "KILL", "sleeper")
    await desk.until(Serving.FAILED)
    assert "sleeper.service has failed" in desk.reports[-1].message, (
        "the failure must be noticed over the new connection"
    )


@pytest.mark.e2e_long
async def test_long_dbus_outage_is_a_failure(host: Host, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(systemd, "BUSY_S", 2)
    desk = Desk(host, "sleeper.service", keepalive_ms=1_000, dead_ms=29_000)
    try:
        await desk.run("sleeper.service")
        host.ctl("stop", "dbus.socket", "dbus.service")
        assert "cannot communicate with systemd" in await desk.until(Serving.FAILED)
        host.ctl("start", "dbus.service")
        await desk.until(Serving.RUNNING)
    finally:
        host.ctl("start", "dbus.service")
        await desk.close()
        host.ctl("stop", "sleeper")
    assert [s.state for s in desk.reports] == [Serving.STARTING, Serving.RUNNING, Serving.FAILED, Serving.RUNNING]


@pytest.mark.e2e_long
@pytest.mark.parametrize("desk", [["sleeper.service"]], indirect=True)
async def test_standby_reports_a_silent_systemd_only_when_it_no_longer_counts_as_busy(
    desk: Desk, host: Host, monkeypatch: pytest.MonkeyPatch
) -> None:
    desk.serve()
    await desk.until(Serving.STOPPED)
    try:
        await asyncio.to_thread(host.ctl, "stop", "dbus.socket", "dbus.service")
        desk.slot.check_soon()
        await asyncio.sleep(3 * TIMES.link_s)
        assert desk.state is Serving.STOPPED
        monkeypatch.setattr(systemd, "BUSY_S", 1)
        await desk.until(Serving.FAILED)
    finally:
        host.ctl("start", "dbus.service")
    await desk.until(Serving.STOPPED)


async def test_check_in_a_pod_fails_when_a_silent_systemd_no_longer_counts_as_busy(
    host: Host, monkeypatch: pytest.MonkeyPatch
) -> None:
    services = HostServices(address=host.address)
    check = functools.partial(services.run_quietly, ["/bin/true"], {}, 5, 0)
    try:
        assert await check() == ""
        await asyncio.to_thread(host.ctl, "stop", "dbus.socket", "dbus.service")
        assert await check() is None
        monkeypatch.setattr(systemd, "BUSY_S", 0)
        assert await check()
    finally:
        host.ctl("start", "dbus.service")
        await services.close()


# -- when the agent is gone

SHORT = {"dead_ms": 5000, "keepalive_ms": 500}
SHORT_LIFE_S = service_lease.life_ms(**SHORT) / 1000


async def assert_stops_in_time(desk: Desk, unit: str) -> None:
    """End the renewals. The unit must run for most of its lease, and stop before a peer can take over."""
    desk.alive = False
    ended_s = time.monotonic()
    await until(lambda: desk.host.active(unit) == "inactive")
    ran_s = desk.host.stopped_s(unit) - ended_s
    assert SHORT_LIFE_S / 2 < ran_s < (SHORT["dead_ms"] - SHORT["keepalive_ms"]) / 1000


async def test_systemd_stops_services_whose_lease_is_not_renewed(host: Host) -> None:
    times = dataclasses.replace(TIMES, again_s=1000)  # the next try would begin with a new lease
    desk = Desk(host, "sleeper.service", "a.service", times=times, **SHORT)
    try:
        await desk.run("sleeper.service", "a.service")
        assert len(host.leases()) == 1
        await asyncio.sleep(1.5 * SHORT_LIFE_S)
        assert desk.state is Serving.RUNNING
        await assert_stops_in_time(desk, "sleeper.service")
        await until(lambda: host.active("a") == "inactive")
        await desk.until(Serving.FAILED)
        assert host.leases() == []
        desk.alive = True
        await asyncio.sleep(0.5)
        assert host.leases() == [], "an agent that wakes up too late must not renew the lease"
    finally:
        await desk.close()


@pytest.mark.e2e_long
async def test_restarted_agent_takes_over_the_lease(host: Host) -> None:
    first, second = Desk(host, "sleeper.service", **SHORT), Desk(host, "sleeper.service", **SHORT)
    try:
        await first.run("sleeper.service")
        (lease,) = host.leases()
        await second.run("sleeper.service")
        first.alive = False  # not earlier: on a busy machine, a new agent may start later than the lease ends
        await until(lambda: lease not in host.leases())
        assert len(host.leases()) == 1
        await asyncio.sleep(SHORT_LIFE_S + 0.5)
        assert host.active("sleeper") == "active"
    finally:
        await second.close()
    assert host.active("sleeper") == "inactive", "a clean stop must stop the services"
    assert host.leases() == []
    await first.close()


@pytest.mark.parametrize("command", ["daemon-reload", pytest.param("daemon-reexec", marks=pytest.mark.e2e_long)])
async def test_busy_systemd_stops_no_service_and_fails_no_check(
    host: Host, command: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    desk = Desk(host, "sleeper.service", **SHORT)
    try:
        await desk.run("sleeper.service")
        monkeypatch.setattr(systemd, "CALL_S", 1)  # the reload outlasts the requests, too
        pid = host.ctl("show", "-P", "MainPID", "sleeper")
        reload = asyncio.create_task(asyncio.to_thread(host.slowly, command, SHORT_LIFE_S + 1))
        check = functools.partial(probes.unit, UnitProbe("sleeper.service"), desk.services.connection(), 0.5)
        while (result := await check()) == "":  # noqa: ASYNC110 - this is how a check polls
            await asyncio.sleep(0.1)
        assert result is None
        desk.slot.check_soon()
        await reload
        await until(lambda: not desk.services.is_systemd_busy())
        assert host.ctl("show", "-P", "MainPID", "sleeper") == pid
        assert [report.state for report in desk.reports] == [Serving.STARTING, Serving.RUNNING]
    finally:
        await desk.close()


@pytest.mark.e2e_long
@pytest.mark.parametrize("command", ["daemon-reload", "daemon-reexec"])
async def test_lease_that_expires_while_systemd_is_busy_stops_the_services(host: Host, command: str) -> None:
    desk = Desk(host, "sleeper.service", times=dataclasses.replace(TIMES, again_s=1000), **SHORT)
    try:
        await desk.run("sleeper.service")
        desk.alive = False
        await asyncio.to_thread(host.slowly, command, SHORT_LIFE_S + 1)
        await until(lambda: host.active("sleeper") == "inactive")
    finally:
        await desk.close()


@pytest.mark.e2e_long
@pytest.mark.parametrize("fault", ["stop dbus.socket dbus.service", "kill --signal=STOP dbus.service"])
async def test_released_services_stop_without_a_bus(host: Host, fault: str) -> None:
    desk = Desk(host, "sleeper.service")
    try:
        await desk.run("sleeper.service")
        host.ctl(*fault.split())
        released_s = time.monotonic()
        desk.serve()
        await until(lambda: host.active("sleeper") == "inactive")
        assert time.monotonic() < released_s + systemd.CALL_S, "neither a request nor the lease has timed out"
    finally:
        host.ctl("kill", "--signal=CONT", "dbus.service")
        host.ctl("start", "dbus.service")
        await desk.close()


@pytest.mark.e2e_long
@pytest.mark.parametrize(
    "rule",
    [
        '<policy context="mandatory"><deny send_destination="org.freedesktop.systemd1" min_fds="1"/></policy>',
        '<limit name="max_message_unix_fds">0</limit>',
    ],
    ids=["error", "disconnect"],
)
async def test_lease_works_on_a_bus_that_passes_no_sockets(tmp_path: Path, rule: str) -> None:
    with hosts.host(tmp_path / "host", bus_conf=hosts.BUS_CONF.replace("</busconfig>", f"{rule}</busconfig>")) as host:
        unit = host.service("sleeper", FOREVER)
        desk = Desk(host, unit, **SHORT)
        try:
            await desk.run(unit)
            assert host.ctl("show", "-P", "RuntimeMaxUSec", *host.leases()) != "infinity"
            await asyncio.sleep(1.5 * SHORT_LIFE_S)
            assert [report.state for report in desk.reports] == [Serving.STARTING, Serving.RUNNING]
            await assert_stops_in_time(desk, unit)
        finally:
            await desk.close()


@pytest.mark.parametrize("bash", ["missing", pytest.param("BusyBox", marks=pytest.mark.e2e_long)])
async def test_host_without_gnu_bash_gets_a_lease_with_a_timer(
    host: Host, monkeypatch: pytest.MonkeyPatch, bash: str
) -> None:
    if bash == "BusyBox":
        packages.require(["busybox"])
        (host.directory / "ash").symlink_to("/bin/busybox")
    program = "/run/user/ash" if bash == "BusyBox" else "/no/such/program"
    monkeypatch.setattr(service_lease, "READ", [program, *service_lease.READ[1:]])
    host.ctl("start", "sleeper")  # as after a restart of the daemon
    pid = host.ctl("show", "-P", "MainPID", "sleeper")
    desk = Desk(host, "sleeper.service", times=dataclasses.replace(TIMES, again_s=1000), **SHORT)
    try:
        await desk.run("sleeper.service")
        await asyncio.sleep(SHORT_LIFE_S + 0.5)
        assert host.ctl("show", "-P", "MainPID", "sleeper") == pid
        await assert_stops_in_time(desk, "sleeper.service")
    finally:
        await desk.close()


@pytest.mark.parametrize("desk", [["sleeper.service"]], indirect=True)
@pytest.mark.parametrize(
    "commands",
    [("kill --signal=STOP {lease}", "kill --signal=CONT {lease}"), ("daemon-reload", "restart {lease}")],
    ids=["pause", "restart"],
)
async def test_pause_or_restart_of_the_lease_stops_no_service(
    desk: Desk, host: Host, commands: tuple[str, ...]
) -> None:
    """A frozen container's read is interrupted with EINTR. needrestart restarts the lease after an upgrade of bash."""
    await desk.run("sleeper.service")
    (lease,) = host.leases()
    assert host.ctl("show", "-P", "RuntimeMaxUSec", lease) == "infinity"
    for command in commands:
        host.ctl(*command.format(lease=lease).split())
    await asyncio.sleep(LOOKS_S)
    assert host.leases() == [lease]
    assert host.active("sleeper") == "active"


@pytest.mark.parametrize("desk", [["sleeper.service"]], indirect=True)
@pytest.mark.e2e_long
async def test_longer_intervals_extend_the_lease_immediately(desk: Desk, host: Host) -> None:
    desk.slot.configure(config("sleeper.service", **SHORT))
    await desk.run("sleeper.service")
    before = host.leases()
    desk.alive = False
    desk.slot.renew()
    desk.slot.configure(config("sleeper.service", keepalive_ms=5000, dead_ms=20_000))
    await asyncio.sleep(SHORT_LIFE_S + 0.5)
    assert host.active("sleeper") == "active", "the next heartbeat is 5 s away, so the lease must already be longer"
    assert len(host.leases()) == 1
    assert host.leases() != before
    assert desk.state is Serving.RUNNING


@pytest.mark.parametrize(
    ("keepalive_ms", "dead_ms"), [(5000, 20_000), (500, 3000), (1000, 3000), (5000, 10_001), (100, 300), (10, 30)]
)
def test_lease_is_longer_than_the_renewal_interval(keepalive_ms: int, dead_ms: int) -> None:
    life = service_lease.life_ms(dead_ms=dead_ms, keepalive_ms=keepalive_ms)
    assert life >= keepalive_ms + 600
    if dead_ms >= 3 * keepalive_ms + 1_100:
        assert life + 2 * keepalive_ms + 500 <= dead_ms


@pytest.mark.parametrize(("keepalive_ms", "dead_ms", "life_ms"), [(500, 3_000, 1_500), (100, 300, 700)])
def test_lease_is_as_long_as_the_tuning_guide_says(keepalive_ms: int, dead_ms: int, life_ms: int) -> None:
    assert service_lease.life_ms(dead_ms=dead_ms, keepalive_ms=keepalive_ms) == life_ms


async def test_restart_by_systemd_is_not_requested_again(host: Host) -> None:
    """A unit that fails before it is active has a job in each run. That job must not look like a pending stop."""
    lines = "ExecStartPre=/bin/sh -c 'sleep 0.1; exit 1'", "ExecStopPost=/bin/sleep 0.1", "Restart=always"
    unit = host.service("never-active", *lines, FOREVER, "[Unit]", "StartLimitIntervalSec=0")
    desk = Desk(host, unit, times=dataclasses.replace(TIMES, start_s=1000))
    client = desk.services.connection()
    try:
        with mock.patch.object(client, "start_unit", wraps=client.start_unit) as start_unit:
            desk.serve(unit)
            await until(lambda: start_unit.call_count)
            for edit in range(10):  # each edit begins a new pass, as a new connection to systemd does
                desk.slot.configure(config(unit, dead_ms=21_000 + edit))
                await asyncio.sleep(0.05)
        assert start_unit.call_count == 1
    finally:
        await desk.close()


@pytest.mark.skipif(not cgroups.IS_V2, reason="systemd freezes units only with cgroup v2")
async def test_frozen_unit_stops_without_a_kill_and_can_start_again(host: Host) -> None:
    desk = Desk(host, "sleeper.service", times=dataclasses.replace(TIMES, stop_s=1000))
    try:
        await desk.run("sleeper.service")
        host.ctl("freeze", "sleeper")
        desk.slot.check_soon()
        await asyncio.sleep(LOOKS_S)
        assert host.ctl("show", "-P", "FreezerState", "sleeper") == "frozen", "on the owner, it must be left alone"
        desk.serve()
        await desk.until(Serving.STOPPED)
        await desk.run("sleeper.service")
    finally:
        await desk.close()
