"""Timeouts and delays that the guides promise, measured on whole daemons with the product's own settings.

The numbers are written out. A test that imported a constant would follow each change of it, and the guide would not.
"""

from __future__ import annotations

import dataclasses
import errno
import itertools
from collections.abc import Callable
from typing import Any
from unittest import mock

import pytest

from sim import ports
from sim.cluster import UNITS, cluster, reconfigure
from sim.machine import systemd
from sim.machine.agent import Agent
from sim.machine.surroundings import Lan, ProfileReader
from sim.readiness import dangers
from sim.world import World
from vyos_agent.daemon.cluster import Cluster
from vyos_agent.daemon.gateway import profile
from vyos_agent.daemon.host.restart_history import RestartHistory
from vyos_agent.daemon.kernel import deferred_edits
from vyos_agent.sync_protocol import MergeResult
from vyos_api.agent.control_protocol import ClusterStatus
from vyos_api.agent.node_config import Check, LinkProbe, Route
from vyos_api.condition_reasons import FailoverReason
from vyos_api.problem_kinds import FailoverEffect, ProblemKind
from vyos_api.states import Force, Serving, State
from vyos_api.status.finding import Finding
from vyos_api.status.problems import Problem

UNIT = UNITS[0]
HOUR_MS = 3_600_000


def quiet_cluster(members: str = "ab", **settings: Any) -> World:
    """Return a settled cluster with the default intervals. Its few frames make minutes quick to simulate."""
    return cluster(members, check=False, keepalive_ms=5_000, dead_ms=20_000, init_dead_ms=20_000, **settings)


def assert_after(world: World, due_s: float, condition: Callable[[], object], tolerance_s: float = 0.5) -> None:
    """Assert that a condition is false shortly before `due_s` seconds from now, and true shortly after."""
    world.run(round(1000 * (due_s - tolerance_s)))
    assert not condition(), "too early"
    world.run(round(2000 * tolerance_s))
    assert condition(), "too late"


def agent_of(world: World, name: str) -> Agent:
    agent = world.hosts[name].agent
    assert agent is not None
    return agent


def status(world: World, name: str) -> ClusterStatus:
    return agent_of(world, name).status().clusters[0]


def force(world: World, name: str, command: Force) -> None:
    agent = agent_of(world, name)
    agent.call(agent.daemon.force, command, None, None)


# -- docs/host-services.md


def names_unit(world: World, name: str) -> bool:
    """Return whether a member reports a problem of the host service."""
    return any(UNIT in problem.message for problem in status(world, name).problems)


def test_unit_must_start_within_60_s() -> None:
    world = quiet_cluster(units=[UNIT])
    world.hosts["b"].systemd.job_ms = (HOUR_MS, HOUR_MS)
    force(world, "b", Force.ACTIVE)
    assert_after(world, 60, lambda: names_unit(world, "b"))


def test_unit_is_killed_if_it_has_not_stopped_after_30_s(monkeypatch: pytest.MonkeyPatch) -> None:
    killed = []

    async def kill_unit(connection: systemd.Connection, unit: str, number: int) -> None:
        killed.append(unit)

    monkeypatch.setattr(systemd.Connection, "kill_unit", kill_unit)
    world = quiet_cluster(units=[UNIT])
    standby = world.hosts["b"]
    standby.kill()
    standby.systemd.restore(running=[UNIT])
    standby.systemd.stuck.add(UNIT)
    standby.start()
    assert_after(world, 30, lambda: UNIT in killed)


def test_unit_counts_as_started_when_it_has_run_for_2_s() -> None:
    world = quiet_cluster(units=[UNIT])
    force(world, "b", Force.ACTIVE)

    def has_started() -> bool:
        (group,) = status(world, "b").groups
        return group.service_state == Serving.RUNNING and UNIT not in group.undecided

    assert_after(world, 2, has_started)


def test_unit_is_reported_when_it_has_waited_10_s_for_its_restart(monkeypatch: pytest.MonkeyPatch) -> None:
    history = RestartHistory()
    monkeypatch.setattr(systemd.Connection, "history", lambda connection, state: history)
    world = quiet_cluster(units=[UNIT])
    world.hosts["b"].systemd.job_ms = (HOUR_MS, HOUR_MS)
    force(world, "b", Force.ACTIVE)
    world.run(1_000)
    history.record_end("exit-code", world.hosts["b"].now / 1000)
    assert_after(world, 10, lambda: names_unit(world, "b"), tolerance_s=1.5)


def test_failed_unit_is_started_again_at_once_and_then_after_30_s_without_a_standby() -> None:
    world = quiet_cluster(units=[UNIT])
    world.hosts["b"].power_off()
    world.run(25_000)
    world.hosts["a"].systemd.crash(UNIT)
    assert_after(world, 1, lambda: world.running(UNIT), tolerance_s=1)
    world.run(60_000)
    world.hosts["a"].systemd.crash(UNIT)
    assert_after(world, 31, lambda: world.running(UNIT), tolerance_s=1.5)


def test_attempt_to_start_a_unit_at_once_does_not_prolong_its_backoff() -> None:
    world = quiet_cluster(units=[UNIT])
    world.hosts["b"].power_off()
    world.run(25_000)
    units = world.hosts["a"].systemd
    units.fails.add(UNIT)
    units.crash(UNIT)
    world.at(world.now + 5_000, units.fails.clear)
    assert_after(world, 31, lambda: world.running(UNIT), tolerance_s=1.5)


# -- docs/control-socket.md and docs/gateway-options.md


def test_new_member_catches_up_for_60_s_at_most() -> None:
    world = quiet_cluster(syncs=True)
    world.stalled_copies = {"b"}
    world.hosts["b"].kill()
    world.hosts["b"].start()
    agent = agent_of(world, "b")
    assert_after(world, 60, lambda: not agent.report().clusters[0].catching_up)


def test_force_waits_5_s_for_the_copy_of_the_connections() -> None:
    world = quiet_cluster(syncs=True)
    world.stalled_copies = {"b"}
    world.run(10_000)
    agent = agent_of(world, "b")
    reasons: list[str] = []

    async def wait_for_target() -> None:
        reasons.extend(await agent.daemon.await_targets(Force.ACTIVE, None, None, override=False))

    agent.call(lambda: agent.process.loop.create_task(wait_for_target()))
    assert_after(world, 5, lambda: reasons)


def test_merge_gets_30_s_and_its_failure_is_reported_for_a_minute(monkeypatch: pytest.MonkeyPatch) -> None:
    world = cluster(syncs=True, check=False, keepalive_ms=1_000)
    monkeypatch.setattr("sim.machine.surroundings.MergeResult", lambda merge: MergeResult(0))  # no merge ends
    world.partition("a", "b")
    world.run(5_000)
    world.heal()
    while len(world.owners()) > 1:
        world.run(100)

    def is_reported() -> bool:
        return any(problem.state == "ConnectionsLost" for name in "ab" for problem in status(world, name).problems)

    assert_after(world, 30, is_reported, tolerance_s=2)
    assert_after(world, 58, lambda: not is_reported(), tolerance_s=3)


def test_cluster_that_cannot_start_is_tried_again_after_1_s_to_60_s(monkeypatch: pytest.MonkeyPatch) -> None:
    attempts_s: list[float] = []

    def fail(*_: object, **options: object) -> None:
        attempts_s.append(world.now / 1000)
        raise OSError(errno.EMFILE, "Too many open files")

    world = quiet_cluster()
    world.hosts["b"].kill()
    monkeypatch.setattr(Cluster, "__init__", fail)
    world.hosts["b"].start()
    world.run(200_000)
    delays_s = [later_s - attempt_s for attempt_s, later_s in itertools.pairwise(attempts_s)]
    assert delays_s == pytest.approx([1, 2, 4, 8, 16, 32, 60, 60], abs=0.1)


# -- docs/operations.md


def test_deferred_edit_is_tried_every_second(monkeypatch: pytest.MonkeyPatch) -> None:
    problem = Problem(ProblemKind.AGENT, "", "Deferred", effect=FailoverEffect.NONE, fact="eth9 is missing")
    defer = mock.Mock(side_effect=lambda kernel, desired, previous: dataclasses.replace(desired, deferred=(problem,)))
    world = quiet_cluster()
    monkeypatch.setattr(deferred_edits, "has_new_parts", lambda desired, previous: True)
    monkeypatch.setattr(deferred_edits, "defer", defer)
    reconfigure(world, "a")
    world.run(10_500)
    assert defer.call_count == 1 + 10


# -- docs/health-checks.md


def test_move_after_a_failed_link_check_waits_200_ms() -> None:
    world = quiet_cluster(checks=[Check("uplink", LinkProbe("eth1"), 2_000, 1_000, fall=1, rise=1)])
    world.hosts["a"].kernel.set_carrier("eth1", up=False)
    assert_after(world, 0.2, lambda: status(world, "a").groups[0].state != State.OWNER, tolerance_s=0.02)


@pytest.mark.parametrize(
    ("reason", "earliest_s", "latest_s"),
    [
        (FailoverReason.NOT_FORWARDING, 0, 15),
        (FailoverReason.VIRTUAL_MAC_UNMATCHED, 0, 15),
        (FailoverReason.NO_UPLINK_ADDRESS, 15, 21),
        (FailoverReason.NO_NAT, 15, 25),
        (FailoverReason.CONFIGURATION_DIFFERS, 15, 25),
        (FailoverReason.MTU_DIFFERS, 15, 25),
        (FailoverReason.RULESET_DIFFERS, 15, 25),
    ],
)
def test_problem_of_a_gateway_is_reported_in_time(
    monkeypatch: pytest.MonkeyPatch, reason: FailoverReason, earliest_s: int, latest_s: int
) -> None:
    """The fault begins just after an inspection, which is the worst case. tests/daemon shows how each one is found."""
    inspect = ProfileReader.inspect
    fault = profile.problem(reason, FailoverEffect.RISKS_OUTAGE, "eth0", Finding("a fault"))
    inspections_ms = []

    async def inspect_with_fault(reader: ProfileReader, *arguments: Any) -> profile.LocalProfile:
        inspections_ms.append(world.now)
        faults = (fault,) if len(inspections_ms) > 1 else ()
        return dataclasses.replace(await inspect(reader, *arguments), link_problems=faults)

    world = quiet_cluster(syncs=True)
    world.hosts["b"].power_off()
    world.run(60_000)
    monkeypatch.setattr(ProfileReader, "inspect", inspect_with_fault)
    while not inspections_ms:
        world.run(100)
    world.run(earliest_s * 1000)
    assert reason not in dangers(world, "a")
    world.run((latest_s - earliest_s) * 1000)
    assert reason in dangers(world, "a")


# -- docs/platforms.md and docs/limits.md


@pytest.mark.parametrize(
    ("routes", "interval_s"), [([], 20), ([Route("0.0.0.0/0", ports.GUEST)], 2)], ids=["LAN", "uplink"]
)
def test_standby_asks_for_the_owner_on_an_interface_without_heartbeats(routes: list[Route], interval_s: int) -> None:
    world = ports.with_guests(objects=routes)
    world.run(5_000)
    world.neighbors.requests.clear()
    world.run(40_000)
    assert world.neighbors.requests == {"eth2": 40 // interval_s}


def test_one_unheard_member_is_asked_for_every_5_s(monkeypatch: pytest.MonkeyPatch) -> None:
    macs_of_peer = mock.AsyncMock(return_value=frozenset())
    monkeypatch.setattr(Lan, "macs_of_peer", macs_of_peer)
    world = quiet_cluster("abc")
    for name in "bc":
        world.hosts[name].power_off()
    world.run(30_000)
    macs_of_peer.reset_mock()
    world.run(60_000)
    assert macs_of_peer.await_count == 12
