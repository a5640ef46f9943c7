"""A daemon with a real systemd restores the units that ran before it managed them, once no cluster lists them."""

from __future__ import annotations

import asyncio
import os
import secrets
import signal
import threading
from collections.abc import AsyncIterator, Callable
from contextlib import AbstractAsyncContextManager
from pathlib import Path
from typing import Any
from unittest import mock

import msgspec
import pytest

from daemon.support import hosts, values
from daemon.support.hosts import Host
from daemon.support.in_process_daemon import Desk, at_work, first, second
from testbed.lan.waiting import until
from testbed.netns import ip
from vyos_agent.daemon import state_store
from vyos_agent.daemon.host import unit_restorer
from vyos_agent.daemon.host.service_lease import ServiceLease
from vyos_agent.daemon.host.services import HostServices
from vyos_api.agent import collisions

pytestmark = [pytest.mark.netns, pytest.mark.skipif(bool(hosts.why_impossible()), reason=hosts.why_impossible())]

OWNER = {"dead_ms": 60_000}
STANDBY = {"init_dead_ms": values.UNTIL_ALL_ARE_HEARD_MS}
Run = Callable[..., AbstractAsyncContextManager[Desk]]


@pytest.fixture
def unit(host: Host) -> str:
    """Return a new unit that is enabled and running. It has the alias `alias-UNIT`."""
    name = f"u{secrets.token_hex(4)}"
    install = ("[Install]", "WantedBy=default.target", f"Alias=alias-{name}.service")
    service = host.service(name, "ExecStart=/bin/sleep 1000", *install)
    host.ctl("enable", "--runtime", "--now", service)
    return service


@pytest.fixture
def run(host: Host, tmp_path: Path, own_netns: None, monkeypatch: pytest.MonkeyPatch) -> Run:
    """Return a function that runs the daemon. A daemon finishes its restorations before it stops."""
    monkeypatch.setattr(unit_restorer, "RETRY_S", 0.02)
    ip("addr", "add", "192.168.0.11/24", "dev", "eth0")
    return lambda hooks=None: at_work(tmp_path, hooks, HostServices(address=host.address))


@pytest.fixture
async def desk(run: Run) -> AsyncIterator[Desk]:
    async with run() as desk:
        yield desk


def listing(*units: str, role: dict[str, int] = STANDBY, **group: Any) -> dict[str, Any]:
    return first(groups=(msgspec.structs.replace(values.group(), units=units, **group),), **role)


async def stand_by(desk: Desk, host: Host, unit: str) -> None:
    assert await desk.configure(listing(unit)) == []
    await until(lambda: host.active(unit) == "inactive")


async def own(desk: Desk, *entries: dict[str, Any]) -> None:
    assert await desk.configure(*entries) == []
    await desk.reports(lambda report: all(cluster["groups"][0]["services"] for cluster in report["clusters"]))


async def delete(desk: Desk, unit: str, *remaining: dict[str, Any], cluster: str = "edge") -> None:
    await desk.ask("configure", clusters=remaining, unlistedUnits={cluster: [unit]})
    await until(lambda: cluster not in desk.served())


async def remove(desk: Desk, unit: str, what: str, role: dict[str, int]) -> None:
    if what == "cluster":
        await delete(desk, unit)
    else:
        group = values.group("other", "192.168.0.124/24/eth0") if what == "group" else values.group()
        assert await desk.configure(first(groups=(group,), generation=2, **role)) == []


@pytest.mark.parametrize("what", ["cluster", "group", "unit"])
async def test_standby_starts_the_unit_again(desk: Desk, host: Host, unit: str, what: str) -> None:
    await stand_by(desk, host, unit)
    assert list((await desk.clusters())["edge"]["takenOverMs"]) == [unit]
    await remove(desk, unit, what, STANDBY)
    await until(lambda: host.active(unit) == "active")


@pytest.mark.parametrize("is_wanted", [True, False])
async def test_generated_unit_is_restored_if_it_starts_at_boot(desk: Desk, host: Host, is_wanted: bool) -> None:
    unit = f"g{secrets.token_hex(4)}.service"
    generator = host.directory / "generators" / unit
    generator.parent.mkdir(exist_ok=True)
    enable = f"mkdir -p $1/default.target.wants; ln -s ../{unit} $1/default.target.wants" if is_wanted else ""
    generator.write_text(f"#!/bin/sh\nprintf '[Service]\\nExecStart=sleep 1000\\n' > $1/{unit}\n{enable}\n")
    generator.chmod(0o755)
    host.ctl("daemon-reload")
    host.ctl("start", unit)
    assert host.active(unit) == "active"
    await stand_by(desk, host, unit)
    assert list((await desk.clusters())["edge"].get("takenOverMs", ())) == [unit] * is_wanted
    await delete(desk, unit)
    await until(lambda: (host.active(unit) == "active") == is_wanted)


@pytest.mark.parametrize("what", ["cluster", "group", "unit"])
async def test_owner_does_not_interrupt_the_unit(run: Run, host: Host, unit: str, what: str, tmp_path: Path) -> None:
    async with run() as desk:
        await own(desk, listing(unit, role=OWNER))
        started_s = host.started_s(unit)
        await remove(desk, unit, what, OWNER)
        await until(lambda: not state_store.StateStore(tmp_path).units().records)
        assert not host.leases()
    assert (host.active(unit), host.started_s(unit)) == ("active", started_s)


@pytest.mark.parametrize("role", [OWNER, STANDBY], ids=["owner", "standby"])
@pytest.mark.parametrize("busy_s", [0, pytest.param(4, marks=pytest.mark.e2e_long)])
async def test_daemon_that_stops_right_after_the_deletion_restores_the_unit(
    run: Run, host: Host, unit: str, role: dict[str, int], busy_s: int
) -> None:
    children = Path(f"/proc/{host.process.pid}/task/{host.process.pid}/children")
    systemd_pid = int(await asyncio.to_thread(children.read_text))
    resume = threading.Timer(busy_s, os.kill, (systemd_pid, signal.SIGCONT))
    async with run() as desk:
        if role is OWNER:
            await own(desk, listing(unit, role=OWNER))
        else:
            await stand_by(desk, host, unit)
        os.kill(systemd_pid, signal.SIGSTOP)
        resume.start()
        await desk.ask("configure", clusters=[], unlistedUnits={"edge": [unit]})
    resume.join()
    await until(lambda: host.active(unit) == "active" and not host.leases(), 5)


@pytest.mark.parametrize(("before", "meanwhile"), [("stop", "enable"), ("disable", "enable"), ("enable", "disable")])
async def test_other_units_are_stopped(run: Run, host: Host, unit: str, before: str, meanwhile: str) -> None:
    host.ctl(before, "--runtime", unit)
    async with run() as desk:
        await own(desk, listing(unit, role=OWNER))
        host.ctl(meanwhile, "--runtime", "--no-reload", unit)
        await delete(desk, unit)
    assert host.active(unit) == "inactive"


@pytest.mark.parametrize("cause", ["restart", "unreadable", "left the group", "left the cluster", "upgrade"])
async def test_unit_stays_stopped_until_the_deletion(
    run: Run, host: Host, unit: str, cause: str, tmp_path: Path
) -> None:
    started_s = host.started_s(unit)
    async with run() as desk:
        await stand_by(desk, host, unit)
        if cause == "unreadable":
            assert await desk.configure({"config": {"cluster": "edge"}, "keys": {}})
        elif cause == "left the group":
            assert await desk.configure(listing(unit, members=("r2", "r3"))) == []
        elif cause == "left the cluster":
            await desk.configure()
    if cause == "upgrade":
        (tmp_path / state_store.UNITS).unlink()
    async with run() as desk:
        await desk.daemon.resume("a new pod")
        await desk.configure()
    assert (host.active(unit), host.started_s(unit)) == ("inactive", started_s)
    async with run() as desk:
        assert (await desk.report())["listedUnits"] == {"edge": [unit]}
        await delete(desk, unit)
        await until(lambda: host.active(unit) == "active")


@pytest.mark.parametrize("prefix", ["", "alias-"])
async def test_unit_waits_for_the_last_cluster(run: Run, host: Host, unit: str, prefix: str) -> None:
    other = second(groups=(values.group("g2", "192.168.0.200/24/eth0", units=(prefix + unit,)),), **STANDBY)
    started_s = host.started_s(unit)
    async with run() as desk:
        await stand_by(desk, host, unit)
        await delete(desk, unit, other)
    assert host.started_s(unit) == started_s
    async with run() as desk:
        await delete(desk, prefix + unit, cluster="second")
        await until(lambda: host.active(unit) == "active")


def second_listing(*units: str, generation: int = 1, **group: Any) -> dict[str, Any]:
    groups = (values.group("g2", "192.168.0.200/24/eth0", units=units, **group),)
    return second(groups=groups, generation=generation, **STANDBY)


async def test_cluster_cannot_take_the_unit_of_another_one(desk: Desk, unit: str) -> None:
    async def rejected(*entries: dict[str, Any]) -> list[str]:
        return [": ".join(text.split(": ")[:2]) for text in await desk.configure(*entries)]

    assert await rejected(listing(unit), second_listing(unit)) == ["second@1: groups[0].units[0]"]
    assert desk.served() == ["edge"]
    assert await rejected(listing(unit), second_listing(unit, members=("r2", "r3"))) == []
    assert await rejected(second_listing(unit, generation=2), listing(unit)) == ["second@2: groups[0].units[0]"]
    assert sorted(desk.served()) == ["edge", "second"]
    assert await rejected(second_listing(unit, generation=2), listing()) == [], "one request may move the unit"


async def test_clusters_that_already_have_the_same_unit_survive_an_upgrade(run: Run, unit: str) -> None:
    with mock.patch.object(collisions, "shared_units", return_value=()):  # as in 0.7.0
        async with run() as desk:
            assert await desk.configure(listing(unit), second_listing(unit)) == []
    async with run() as desk:
        await desk.daemon.resume()
        assert sorted(desk.served()) == ["edge", "second"]
        assert await desk.configure(listing(unit), second_listing(unit, generation=2)) == []


async def test_service_keeps_running_if_its_first_address_must_be_deferred(desk: Desk, host: Host, unit: str) -> None:
    await own(desk, listing(unit, role=OWNER, addresses=()))
    ip("link", "set", "eth0", "mtu", "1200")  # too small for IPv6
    six = (values.address("2001:db8::1/64/eth0"),)
    await desk.configure(listing(unit, role=OWNER | {"generation": 2}, addresses=six))
    cluster = (await desk.clusters())["edge"]
    assert "Deferred" in [problem["state"] for problem in cluster["deviations"]]
    assert (cluster["groups"][0]["state"], host.active(unit)) == ("Owner", "active")


async def test_manifest_is_replaced_while_the_daemon_is_down(run: Run, host: Host, unit: str, tmp_path: Path) -> None:
    async with run(hooks=tmp_path) as desk:
        await stand_by(desk, host, unit)
    async with run(hooks=tmp_path) as desk:
        await desk.configure(second())
        await until(lambda: host.active(unit) == "active")


async def test_lease_of_a_killed_daemon_does_not_leave_the_unit_stopped(run: Run, host: Host, unit: str) -> None:
    async with run() as desk:
        await stand_by(desk, host, unit)
    killed = HostServices(address=host.address)
    await killed.connection().tried()
    async with run() as desk:
        lease = ServiceLease(killed.connection(), "edge", "cluster")
        await lease.arm((unit,), 700)
        lease.abandon()
        await killed.close()
        await delete(desk, unit)
        await until(lambda: not host.ctl("list-units", "--all", "--no-legend", "vyos-cluster-*"))
        await until(lambda: host.active(unit) == "active")


@pytest.mark.parametrize(
    ("kind", "setting"), [("socket", "ListenStream=%t/%N"), ("path", "PathExists=%t/%N"), ("timer", "OnActiveSec=1h")]
)
async def test_activation_is_reported_until_both_units_are_listed(
    desk: Desk, host: Host, unit: str, kind: str, setting: str
) -> None:
    def triggered(report: dict[str, Any]) -> dict[str, str]:
        return {d["name"]: d["message"] for d in report["clusters"][0]["deviations"] if d["state"] == "Triggered"}

    text = f"[{kind.title()}]\n{setting}\n[Install]\nWantedBy=default.target\n"
    trigger = host.unit(unit.replace("service", kind), text)
    host.ctl("stop", unit)
    host.ctl("enable", "--runtime", "--now", trigger)
    host.ctl("start", unit)
    await desk.configure(listing(unit))
    assert trigger in triggered(await desk.reports(triggered))[unit]
    await desk.configure(listing(trigger))
    await desk.reports(lambda report: unit in triggered(report).get(trigger, ""))
    await desk.configure(listing(trigger, unit))
    await desk.reports(lambda report: not triggered(report))
    await until(lambda: host.active(unit) == "inactive")
    await desk.configure(listing())
    await until(lambda: (host.active(trigger), host.active(unit)) == ("active", "active"))


@pytest.mark.parametrize("cure", ["start", "removal"])
async def test_failure_outlasts_a_restart_until_it_is_cured(run: Run, host: Host, cure: str, tmp_path: Path) -> None:
    """With Type=simple, the unit is active for a moment although it cannot start."""
    repaired = tmp_path / "repaired"
    unit = host.service(f"typo-{cure}", f"ExecStart=/bin/sh -c 'sleep 0.3; test -e {repaired} && exec sleep 1000'")

    def effects(report: dict[str, Any]) -> list[str]:
        problems = (problem for cluster in report["clusters"] for problem in cluster["deviations"])
        return [problem["effect"] for problem in problems if problem["kind"] == "Service"]

    def has_failed(report: dict[str, Any]) -> bool:
        for cluster in report["clusters"]:
            assert set(cluster["groups"][0]["services"]) <= set(cluster["groups"][0]["undecided"])
        return bool(effects(report))

    async with run() as desk:
        assert await desk.configure(listing(unit, role=OWNER)) == []
        await desk.reports(has_failed)
    async with run() as desk:
        assert await desk.configure(listing(unit, role=OWNER | {"generation": 2}, maintenance=("r1",))) == []
        await desk.reports(lambda report: effects(report) == ["ImpairsService"])
        repaired.touch()
        units = [unit] if cure == "start" else []
        assert await desk.configure(listing(*units, role=OWNER | {"generation": 3})) == []
        await desk.reports(lambda report: not effects(report))
    assert not any(record.failure for record in state_store.StateStore(tmp_path).units().records.values())


@pytest.mark.e2e_long
async def test_unit_in_a_crash_loop_never_counts_as_started(run: Run, host: Host) -> None:
    unit = host.service("crash-loop", "ExecStart=/bin/sh -c 'sleep 0.3; exit 1'\nRestart=always\nRestartSec=3")
    async with run() as desk:
        await own(desk, listing(unit, role=OWNER))
        for _ in range(80):  # 8 s, in which systemd restarts the unit twice
            (group,) = (await desk.clusters())["edge"]["groups"]
            assert set(group["services"]) <= set(group["undecided"])
            await asyncio.sleep(0.1)
