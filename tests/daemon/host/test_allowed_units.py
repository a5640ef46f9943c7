"""Host units that are not allowed, with a real systemd: the agent neither starts nor stops them."""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterator
from pathlib import Path

import pytest

from daemon.support import hosts
from daemon.support.host_services import TIMES, Desk, config
from daemon.support.hosts import Host
from testbed.lan.waiting import until
from vyos_agent.core.events import Served
from vyos_agent.daemon.host import systemd, unit_audit
from vyos_agent.daemon.host.services import HostServices
from vyos_api.host_units import HostUnits
from vyos_api.states import Serving

pytestmark = [pytest.mark.netns, pytest.mark.skipif(bool(hosts.why_impossible()), reason=hosts.why_impossible())]

FOREVER = "ExecStart=/bin/sleep 1000"


@pytest.fixture(scope="module", autouse=True)
def unit_files(host: Host) -> None:
    for name in ("a", "sleeper", "kubelet"):
        host.service(name, FOREVER)


@pytest.fixture(autouse=True)
def start_limits(host: Host) -> None:
    host.reset_start_limits()


@pytest.fixture
def kubelet(host: Host) -> Iterator[None]:
    """Run a unit that a node needs, with an alias that does not resemble its name."""
    (host.directory / "systemd/user/front.service").symlink_to("kubelet.service")
    host.ctl("daemon-reload")
    host.ctl("start", "kubelet")
    pid = host.ctl("show", "-P", "MainPID", "kubelet")
    yield
    assert host.ctl("show", "-P", "MainPID", "kubelet") == pid, "kubelet must be neither stopped nor restarted"
    host.ctl("stop", "kubelet")
    (host.directory / "systemd/user/front.service").unlink()


@pytest.fixture
async def all_three(host: Host, kubelet: None) -> AsyncIterator[Desk]:
    desk = Desk(host, "a.service", "kubelet.service", "front.service", dead_ms=5000)
    yield desk
    await desk.close()


@pytest.mark.threat("EDITOR-1")
async def test_needed_unit_is_neither_started_nor_stopped(all_three: Desk, host: Host) -> None:
    desk = all_three
    desk.serve()
    await desk.until(Serving.STOPPED)
    assert desk.slot.forbidden["cluster"].keys() == {"kubelet.service", "front.service"}
    await desk.run("a.service", "kubelet.service", "front.service")
    assert host.active("a") == "active", "the other services of the group must run"
    desk.alive = False
    await until(lambda: host.active("a") == "inactive")  # stopped by the service lease, which does not name kubelet
    assert host.active("kubelet") == "active"


@pytest.mark.usefixtures("kubelet")
async def test_group_with_only_forbidden_units_is_owned(host: Host) -> None:
    desk = Desk(host, "kubelet.service")
    try:
        await desk.run("kubelet.service")
        assert host.leases() == []
        desk.serve()
        await desk.until(Serving.STOPPED)
    finally:
        await desk.close()


async def test_previous_lease_does_not_stop_a_forbidden_unit(host: Host) -> None:
    """A lease of an earlier run does not stop a unit that is no longer allowed."""
    host.ctl("start", "sleeper")
    first = Desk(host, "sleeper.service")
    second = Desk(host, "sleeper.service", allow=["ssh"])
    try:
        await first.run("sleeper.service")
        assert len(host.leases()) == 1
        first.alive = False
        second.serve()
        await second.until(Serving.STOPPED)
        assert list(second.slot.forbidden["cluster"]) == ["sleeper.service"]
        assert host.leases() == []
    finally:
        await second.close()
        assert host.active("sleeper") == "active"
        await first.close()


async def test_without_allowed_units_systemd_is_not_contacted(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    services = HostServices(address=f"unix:path={tmp_path}/nothing", times=TIMES, allowed=HostUnits([]))
    reports: list[Served] = []
    changes: list[None] = []
    slot = services.open("edge", reports.append, lambda error: None, lambda: changes.append(None))
    slot.configure(config("a.service"))
    slot.serve({"cluster": ("a.service",)})
    await until(lambda: bool(reports))
    assert [(s.state, s.message) for s in reports] == [(Serving.RUNNING, "")]
    assert list(slot.forbidden["cluster"]) == ["a.service"]
    assert len(changes) == 1
    assert [record.levelname for record in caplog.records if record.levelname != "INFO"] == []
    await slot.close()
    await services.close()


async def test_alias_that_is_added_later_is_noticed(host: Host) -> None:
    desk = Desk(host, "sleeper.service")
    await desk.run("sleeper.service")
    alias = host.directory / "systemd/user/containerd.service"
    alias.symlink_to("sleeper.service")
    try:
        host.ctl("daemon-reload")
        host.ctl("start", "containerd.service")
        desk.slot.check_soon()
        await until(lambda: bool(desk.slot.forbidden))
        desk.serve()
        await desk.until(Serving.STOPPED)
        assert host.active("sleeper") == "active"
    finally:
        await desk.close()
        alias.unlink()
        host.ctl("daemon-reload")


@pytest.mark.parametrize("why", ["Requires", "BindsTo", "PartOf"])
async def test_unit_whose_stop_would_stop_a_needed_unit_is_not_stopped(host: Host, why: str) -> None:
    """A unit is left alone if stopping it would stop kubelet, which depends on it through another unit."""
    host.service("storage", FOREVER)
    host.unit("middle.service", f"[Unit]\n{why}=storage.service\n[Service]\n{FOREVER}\n")
    host.unit("kubelet.service", f"[Unit]\nRequires=middle.service\n[Service]\n{FOREVER}\n")
    host.ctl("start", "storage", "middle", "kubelet")
    desk = Desk(host, "storage.service")
    try:
        desk.serve()
        await desk.until(Serving.STOPPED)
        (text,) = desk.slot.forbidden["cluster"].values()
        assert "kubelet.service" in text
        assert [host.active(name) for name in ("storage", "middle", "kubelet")] == ["active"] * 3
    finally:
        await desk.close()
        host.ctl("stop", "storage", "middle", "kubelet")


async def test_unit_with_too_many_dependencies_is_not_stopped(host: Host, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(unit_audit, "AFFECTED_MAX", 2)
    monkeypatch.setattr(systemd, "AFFECTED_MAX", 2)
    host.service("storage", FOREVER)
    for name in ("x", "y", "z"):
        host.unit(f"{name}.service", f"[Unit]\nRequires=storage.service\n[Service]\n{FOREVER}\n")
        host.ctl("start", name)
    desk = Desk(host, "storage.service")
    try:
        desk.serve()
        await desk.until(Serving.STOPPED)
        (text,) = desk.slot.forbidden["cluster"].values()
        assert " 2 " in text
        assert host.active("storage") == "active"
    finally:
        await desk.close()
        host.ctl("stop", "storage", "x", "y", "z")


async def test_unit_that_conflicts_with_a_needed_unit_is_not_started(host: Host) -> None:
    host.service("kubelet", FOREVER)
    host.unit("rival.service", f"[Unit]\nConflicts=kubelet.service\n[Service]\n{FOREVER}\n")
    host.ctl("start", "kubelet")
    desk = Desk(host, "rival.service")
    try:
        await desk.run("rival.service")
        assert [host.active(name) for name in ("rival", "kubelet")] == ["inactive", "active"]
    finally:
        await desk.close()
        host.ctl("stop", "kubelet")
