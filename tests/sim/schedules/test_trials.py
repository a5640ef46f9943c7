"""A member that has failed before is tried once when the owner has a fault ([GATEWAY-9], [MOVE-16])."""

from __future__ import annotations

from typing import Any

import msgspec
import pytest

from sim import ports
from sim.build import INTERNET, SHARED, check, group
from sim.cluster import UNITS, cluster, moves, reconfigure
from sim.readiness import MONITOR, dangers
from sim.world import World
from vyos_agent.core.events import Forced
from vyos_api.states import Force
from vyos_api.status import from_daemon
from vyos_api.status.problems import Problem

FAULTS = ["check", "monitor", "second LAN"]


def site(members: str = "ab", *, gateway: bool = False, **fields: Any) -> World:
    checks = [INTERNET, check()] if gateway else [check()]
    shared = group(members=members, checks=checks, monitors=[MONITOR], **fields)
    shared = msgspec.structs.replace(shared, addresses=(SHARED, ports.GUESTS))
    return cluster(members, groups=[shared], check=False, keepalive_ms=1_000, dead_ms=4_000)


def fail(world: World, name: str, fault: str) -> None:
    host = world.hosts[name]
    if fault == "check":
        host.check("g", "web", passes=False)
    elif fault == "monitor":
        host.reaches({MONITOR: False})
    else:
        host.kernel.set_carrier("eth2", up=False)


def claims(world: World, for_ms: int) -> str:
    """Return the members that claim the group in this time."""
    since_ms = world.now
    world.run(for_ms)
    return "".join(name for _, name, _ in moves(world, since_ms))


def blame_a(world: World) -> None:
    """Let the provider's outage end just as the group moves to b."""
    world.dropping = {"a"}
    for _ in range(100):
        if claims(world, 100):
            break
    world.dropping = set()


def fail_handovers(world: World, count: int = 3) -> None:
    world.hosts["b"].kernel.refuses.add(SHARED)
    for _ in range(count):
        world.hosts["b"].feed(Forced(Force.ACTIVE))
        assert claims(world, 2_000) == "b"
        assert list(world.holders()) == ["a"]


@pytest.mark.rule("GATEWAY-9")
@pytest.mark.parametrize("fault", FAULTS)
@pytest.mark.parametrize("after_ms", [5_000, 40_000])
def test_wrongly_blamed_member_replaces_only_an_owner_with_a_fault(fault: str, after_ms: int) -> None:
    world = site(gateway=True, auto_failback=True)
    blame_a(world)
    assert claims(world, after_ms) == "", "no failback"
    assert "ForwardingFailed" in dangers(world, "a")
    assert dangers(world, "b")
    fail(world, "b", fault)
    assert claims(world, 10_000) == "a"
    assert "ForwardingFailed" not in dangers(world, "a")


@pytest.mark.rule("GATEWAY-9")
def test_group_returns_to_a_wrongly_blamed_member_from_one_that_lacked_a_lan_before() -> None:
    world = site(gateway=True)
    fail(world, "b", "second LAN")
    since_ms = world.now
    blame_a(world)
    world.run(20_000)
    assert [name for _, name, _ in moves(world, since_ms)] == ["b", "a"]


@pytest.mark.rule("GATEWAY-9")
@pytest.mark.parametrize("fault", FAULTS)
def test_failed_trial_returns_the_group_and_is_not_repeated(fault: str) -> None:
    world = site(gateway=True)
    world.dropping = {"a"}
    assert claims(world, 15_000) == "b"
    fail(world, "b", fault)
    assert claims(world, 15_000) == "ab"
    assert claims(world, 70_000) == ""


@pytest.mark.rule("GATEWAY-9")
@pytest.mark.parametrize(
    ("fault", "is_broken", "expected"), [("loss", True, "ab"), ("loss", False, "a"), ("silent", False, "a")]
)
def test_trial_without_a_result_ends_if_the_previous_owner_can_still_serve(
    fault: str, is_broken: bool, expected: str
) -> None:
    world = ports.with_guests(checks=[INTERNET], monitors=ports.HOSTS[:1])
    blame_a(world)
    world.dropping = {"a"} if is_broken else set()
    world.run(5_000)
    assert ports.run(world, 25_000, b=fault) == expected
    assert claims(world, 20_000) == ""


@pytest.mark.rule("GATEWAY-5", "GATEWAY-9")
def test_repair_of_the_owners_port_does_not_excuse_a_failed_trial() -> None:
    world = ports.with_guests(checks=[INTERNET], monitors=ports.HOSTS[:1], auto_failback=True)
    world.dropping = {"a"}
    # Until b has passed for 30 s, a check that fails by the chance of its loss would look like the provider's outage.
    assert claims(world, 45_000) == "b"
    assert ports.run(world, 30_000, b="loss") == "ab"
    assert ports.run(world, 30_000) == ""
    assert "ForwardingFailed" in dangers(world, "a")


def test_member_that_has_replaced_a_dead_owner_needs_no_result() -> None:
    world = ports.site(neighbors=0, groups=[group(checks=[INTERNET])])
    blame_a(world)
    world.run(5_000)
    world.hosts["b"].power_off()
    assert claims(world, 5_000) == "a"
    world.hosts["b"].start()
    assert ports.run(world, 30_000, b="silent") == ""


def test_fault_that_ends_before_a_move_does_not_use_up_the_trial() -> None:
    world = site(gateway=True, auto_failback=True)
    blame_a(world)
    world.run(5_000)
    fail(world, "b", "monitor")
    world.run(500)
    world.hosts["b"].reaches({MONITOR: True})
    assert claims(world, 10_000) == ""
    fail(world, "b", "monitor")
    assert claims(world, 10_000) == "a"


def test_member_without_blame_is_preferred() -> None:
    world = site("abc", gateway=True)
    blame_a(world)
    world.run(5_000)
    fail(world, "b", "check")
    assert claims(world, 10_000) == "c"


@pytest.mark.rule("MOVE-16")
@pytest.mark.parametrize("fault", FAULTS)
def test_target_of_failed_handovers_is_tried_for_a_fault(fault: str) -> None:
    world = site()
    fail_handovers(world)
    world.hosts["b"].kernel.refuses.clear()
    assert claims(world, 5_000) == ""
    assert "HandoverFailed" in dangers(world, "a") & dangers(world, "b")
    fail(world, "a", fault)
    assert claims(world, 5_000) == "b"
    assert "HandoverFailed" not in dangers(world, "a") | dangers(world, "b")


@pytest.mark.rule("MOVE-16", "MOVE-17")
def test_failed_trial_of_a_handover_is_reported_and_waits_for_a_sign_of_repair() -> None:
    world = site()
    fail_handovers(world)
    fail(world, "a", "monitor")
    assert claims(world, 80_000) == "b"
    assert list(world.holders()) == ["a"]
    assert "BackingOff" in dangers(world, "a") & dangers(world, "b")
    world.hosts["b"].kernel.refuses.clear()
    world.hosts["b"].start()
    assert claims(world, 10_000) == "b"


def stated(world: World, name: str, reason: str, member: str) -> Problem:
    """Return the obstacle of `member` as the status of `name` shows it."""
    agent = world.hosts[name].agent
    assert agent is not None
    (status,) = agent.status().clusters
    problems = from_daemon.problems(name, status, status.groups[0])
    (problem,) = (problem for problem in problems if (problem.reason, problem.member) == (reason, member))
    return problem


def test_failed_handover_names_the_address_and_the_standby() -> None:
    world = site()
    fail_handovers(world)
    fail(world, "a", "monitor")
    assert claims(world, 80_000) == "b"
    own = stated(world, "b", "HandoverFailed", "b")
    assert (SHARED.text in own.fact, "refused" in own.fact) == (True, True)
    assert "vyos-cluster status" not in own.advice
    assert "vyos-cluster status" in stated(world, "a", "HandoverFailed", "b").advice
    assert stated(world, "a", "BackingOff", "a").cause == "b"


def test_member_that_backs_off_names_its_latest_failure() -> None:
    world = site(units=UNITS)
    world.hosts["a"].systemd.crash(UNITS[0])
    assert claims(world, 5_000) == "b"
    assert UNITS[0] in stated(world, "a", "BackingOff", "a").fact

    world.hosts["a"].kernel.refuses.add(SHARED)
    world.hosts["b"].power_off()
    assert claims(world, 6_000) == "a"
    world.hosts["b"].start()
    world.run(12_000)
    fact = stated(world, "a", "BackingOff", "a").fact
    assert (SHARED.text in fact, UNITS[0] in fact) == (True, False)


@pytest.mark.rule("MOVE-16")
def test_cordon_does_not_use_the_trial() -> None:
    world = site()
    fail_handovers(world, 1)
    reconfigure(world, "a", standby=True, generation=1)
    assert claims(world, 20_000) == ""


@pytest.mark.rule("MOVE-16")
def test_failed_handover_does_not_delay_a_move_to_another_member() -> None:
    world = site("abc")
    world.hosts["b"].kernel.refuses.add(SHARED)
    fail(world, "a", "monitor")
    assert claims(world, 10_000) == "bc"


@pytest.mark.rule("MOVE-5", "MOVE-17")
def test_member_whose_service_failed_gets_no_trial_and_says_so() -> None:
    world = site(units=UNITS)
    world.hosts["a"].systemd.crash(UNITS[0])
    assert claims(world, 5_000) == "b"
    assert "BackingOff" in dangers(world, "a") & dangers(world, "b")
    fail(world, "b", "monitor")
    assert claims(world, 15_000) == ""
    assert claims(world, 20_000) == "a"


@pytest.mark.rule("MOVE-16")
def test_cordoned_owner_waits_until_a_repaired_standby_is_no_longer_cut_off() -> None:
    world = cluster(check=False)
    ports.connect(world, ports.HOSTS[:3])
    ports.run(world, b="no-rx")
    reconfigure(world, "a", standby=True, generation=1)
    assert ports.run(world, 5_000) == "b"
