"""Which stops of services count as a shutdown of the host."""

from __future__ import annotations

import pytest

from vyos_agent.daemon.process.host_shutdown import EVIDENCE_MS, JOB_MS, HostShutdown

SESSIONS = "systemd-user-sessions.service"
SEED = "systemd-random-seed.service"
NODE = frozenset({"kubelet.service", "systemd-logind.service"})
JOBS = frozenset({"logrotate.service", "man-db.service"})
ALL = NODE | {SESSIONS, SEED, "dbus.service"}


def after(*listings: frozenset[str], step_ms: int = 10) -> HostShutdown:
    """Return the state after these listings of the running services. The daemon starts at the first one."""
    shutdown = HostShutdown(listings[0], {})
    for step, running in enumerate(listings):
        shutdown.update(running, step * step_ms)
    return shutdown


@pytest.mark.parametrize("boot_service", [SESSIONS, SEED])
def test_shutdown_is_noticed_in_either_order(boot_service: str) -> None:
    both_stopped = ALL - {boot_service, "kubelet.service"}
    assert after(ALL, ALL - {boot_service}, both_stopped, step_ms=90_000).has_begun
    assert after(ALL, ALL - {"kubelet.service"}, both_stopped).has_begun


def test_shutdown_soon_after_a_restart_of_the_services_is_noticed() -> None:
    assert after(ALL, frozenset(), ALL, frozenset()).has_begun


def test_shutdown_is_noticed_by_a_daemon_that_has_started_early_in_the_boot() -> None:
    assert after(frozenset(), ALL, frozenset(), step_ms=JOB_MS).has_begun


@pytest.mark.parametrize(
    "listings",
    [
        pytest.param([ALL, ALL - {SESSIONS, SEED}], id="only boot services stop"),
        pytest.param([ALL, frozenset({SESSIONS, SEED})], id="an upgrade stops all other services"),
        pytest.param([ALL, ALL - NODE, ALL, ALL - {SESSIONS}], id="the others were only restarted"),
        pytest.param([ALL, ALL | JOBS, ALL, ALL - {SESSIONS}], id="jobs have ended"),
        pytest.param([NODE, frozenset()], id="the boot services have not started yet"),
    ],
)
def test_other_stops_are_no_shutdown(listings: list[frozenset[str]]) -> None:
    assert not after(*listings).has_begun


def test_earlier_stops_are_no_evidence() -> None:
    assert not after(ALL, ALL - NODE, ALL - NODE - {SESSIONS}, step_ms=5_000).has_begun


def test_wrong_conclusion_ends_when_the_services_return_or_after_a_time() -> None:
    stopped = ALL - NODE - {SESSIONS}
    assert not after(ALL, stopped, stopped | {SESSIONS}).has_begun
    assert not after(ALL, stopped, stopped | NODE).has_begun
    assert not after(ALL, stopped, stopped, step_ms=EVIDENCE_MS).has_begun
