"""What the daemons log about problems, and about groups that stay where they are."""

from __future__ import annotations

import dataclasses
import logging
import re
from collections.abc import Callable
from typing import Any

import msgspec
import pytest

from sim import ports
from sim.build import INTERNET, SHARED, check, group
from sim.cluster import UNITS, cluster, reconfigure
from sim.machine.host import Host
from sim.readiness import MONITOR
from sim.world import World
from vyos_agent.core.events import Forced
from vyos_agent.core.model import Keyring
from vyos_agent.core.ownership.waits import NoClaim, NoMove
from vyos_agent.daemon.components import journal
from vyos_agent.daemon.telemetry import problem_log
from vyos_api.agent.control_protocol import GroupStatus
from vyos_api.states import Force, Quorum
from vyos_api.status.problems import Problem

Log = pytest.LogCaptureFixture


@pytest.fixture(autouse=True)
def _capture(caplog: Log, monkeypatch: pytest.MonkeyPatch) -> None:
    """The simulator keeps the daemons' lines from the root logger."""
    caplog.set_level(logging.INFO, "vyos_agent.daemon")
    monkeypatch.setattr(logging.getLogger("vyos_agent.daemon"), "handlers", [caplog.handler])


def lines(world: World, log: Log, for_ms: int) -> list[tuple[str, str]]:
    """Run, and return the level and the reason of each line about a problem since the last call."""
    world.run(for_ms)
    records = [record for record in log.records if record.name == problem_log.__name__]
    log.clear()
    return [(record.levelname, getattr(record, "reason", "summary")) for record in records]


def status(world: World, name: str) -> GroupStatus:
    agent = world.hosts[name].agent
    assert agent is not None
    return agent.status().clusters[0].groups[0]


def with_second_lan() -> World:
    shared = msgspec.structs.replace(group(checks=[check()]), addresses=(SHARED, ports.GUESTS))
    return cluster(groups=[shared], check=False)


def test_healthy_pair_logs_no_problem_and_then_nothing(caplog: Log) -> None:
    world = cluster(checks=[INTERNET, check()], monitors=[MONITOR], units=UNITS, syncs=True, check=False)
    world.hosts["a"].feed(Forced(Force.STANDBY))
    assert lines(world, caplog, 10_000) == []
    world.run(70_000)
    assert caplog.messages == []


def test_dead_standby_is_logged_with_its_return(caplog: Log) -> None:
    world = cluster()
    world.hosts["b"].power_off()
    assert lines(world, caplog, 40_000) == [("WARNING", "PeerDead")]
    world.hosts["b"].start()
    assert lines(world, caplog, 5_000) == [("INFO", "PeerDead")]


def test_fault_is_an_error_only_on_the_owner_which_says_why_it_stays(caplog: Log) -> None:
    world = with_second_lan()
    world.hosts["b"].kernel.set_carrier("eth2", up=False)
    assert lines(world, caplog, 5_000) == [("WARNING", "InterfaceDown")]
    world.hosts["a"].kernel.set_carrier("eth2", up=False)
    assert lines(world, caplog, 5_000) == [("ERROR", "InterfaceDown"), ("WARNING", "NotMoved")]


def test_flapping_is_summarized_up_to_its_end_and_hides_no_other_problem(caplog: Log) -> None:
    world = with_second_lan()
    for count in range(101):
        world.hosts["b"].kernel.set_carrier("eth2", up=bool(count % 2))
        world.run(200)
    reasons = [reason for _, reason in lines(world, caplog, 0)]
    assert reasons.count("InterfaceDown") == 2 + 10  # the first failure and its end are extra
    assert reasons.count("PortFailed") <= 2 + 10
    world.hosts["b"].check("g", "web", passes=False)
    assert lines(world, caplog, 1_000) == [("WARNING", "CheckFailed")]
    world.run(2 * problem_log.LINE_MS)
    (summary,) = (message for message in caplog.messages if "PortFailed" not in message)
    assert "eth2" in summary


def test_secret_that_only_one_member_has_changed_is_logged_after_a_while(caplog: Log) -> None:
    world = cluster(check=False)
    keyring = Keyring(1, {1: bytes(32)})
    reconfigure(world, "b", keyring=keyring, generation=1)
    assert lines(world, caplog, 10_000) == []
    assert lines(world, caplog, 10_000) == [("WARNING", "EditPending")]
    reconfigure(world, "a", keyring=keyring, generation=1)
    assert lines(world, caplog, 20_000) == [("INFO", "EditPending")]


IN_MAINTENANCE = group(monitors=[MONITOR], maintenance="b")
CIRCUMSTANCES: dict[NoMove, Callable[[World], object]] = {
    NoMove.NO_STANDBY: lambda world: world.hosts["b"].power_off(),
    NoMove.NONE_HEALTHIER: lambda world: world.hosts["b"].reaches({MONITOR: False}),
    NoMove.NOT_READY: lambda world: reconfigure(world, "b", groups=(IN_MAINTENANCE,), generation=1),
    NoMove.OTHER_CHECKS: lambda world: reconfigure(world, "b", groups=(group(),), generation=1),
}


@pytest.mark.parametrize("reason", CIRCUMSTANCES, ids=lambda reason: reason.name)
def test_only_an_owner_with_a_fault_says_why_it_stays(reason: NoMove, caplog: Log) -> None:
    world = cluster(monitors=[MONITOR], check=False)
    CIRCUMSTANCES[reason](world)
    world.run(5_000)
    assert status(world, "a").kept_because == ""
    world.hosts["a"].reaches({MONITOR: False})
    world.run(5_000)
    assert status(world, "a").kept_because == reason
    assert caplog.text.count(reason) == 1


def test_group_that_moves_needs_no_reason_for_staying(caplog: Log) -> None:
    world = cluster(monitors=[MONITOR], keepalive_ms=5_000, dead_ms=20_000, init_dead_ms=20_000, check=False)
    world.hosts["a"].reaches({MONITOR: False})
    assert lines(world, caplog, 20_000) == [("WARNING", "MonitorUnreachable")]


def test_standby_says_why_it_does_not_claim(caplog: Log) -> None:
    world = cluster(checks=[check(releases=True)], check=False)
    world.hosts["b"].check("g", "web", passes=False)
    world.hosts["a"].power_off()
    assert ("WARNING", "NotClaimed") in lines(world, caplog, 6_000)
    assert status(world, "b").waits == (NoClaim.CANNOT_HOLD,)


def test_flapping_check_does_not_hide_another_check(caplog: Log) -> None:
    world = cluster(checks=[check("web"), check("dns")], check=False)
    for count in range(40):
        world.hosts["b"].check("g", "web", passes=bool(count % 2))
        lines(world, caplog, 200)
    world.hosts["b"].check("g", "dns", passes=False)
    assert lines(world, caplog, 1_000) == [("WARNING", "CheckFailed")]
    world.hosts["b"].check("g", "dns", passes=True)
    assert lines(world, caplog, 1_000) == [("INFO", "CheckFailed")]


def test_fault_of_two_groups_is_an_error_on_the_owner_of_either(caplog: Log) -> None:
    groups = [group("g", "ab"), group("h", "ba", address=dataclasses.replace(SHARED, ip="192.168.0.124"))]
    world = cluster(groups=groups, check=False)
    for host in world.hosts.values():
        host.kernel.set_carrier("eth0", up=False)
    assert lines(world, caplog, 100).count(("ERROR", "InterfaceDown")) == 2


def cable(world: World, name: str, interface: str, *, plugged: bool) -> None:
    if plugged:
        world.links_without_carrier.remove((name, interface))
    else:
        world.links_without_carrier.add((name, interface))
    world.hosts[name].kernel.set_carrier(interface, up=plugged)


def causes(log: Log) -> set[str]:
    """Return the causes that the decisions since the last call name. Only these terms must survive a rewording."""
    decisions = "\n".join(record.getMessage() for record in log.records if record.name == journal.__name__)
    log.clear()
    return set(re.findall(r"eth\d|pause|split brain|shut down|crash", decisions))


@pytest.mark.parametrize(
    ("members", "settings"),
    [("ab", {}), ("ab", {"interfaces": ("eth0", "eth1")}), ("abc", {"quorum": Quorum.MAJORITY})],
    ids=["one link", "two links", "quorum"],
)
def test_lost_carrier_is_neither_a_pause_nor_a_split_brain(members: str, settings: dict[str, Any], caplog: Log) -> None:
    world = cluster(members, check=False, **settings)
    for plugged in (False, True):
        cable(world, "a", "eth0", plugged=plugged)
        world.run(10_000)
    assert causes(caplog) == {"eth0"}
    agent = world.hosts["a"].agent
    assert agent is not None
    assert "eth0" in agent.daemon.reports.history(None)[0].moves[0].explanation


def test_pause_is_no_split_brain(caplog: Log) -> None:
    world = cluster(check=False)
    world.hosts["a"].freeze()
    world.run(10_000)
    world.hosts["a"].thaw()
    world.run(10_000)
    assert causes(caplog) == {"pause"}


@pytest.mark.parametrize(("quorum", "named"), [(Quorum.NONE, {"split brain"}), (Quorum.MAJORITY, set())])
def test_partition_is_a_split_brain_unless_the_members_vote(quorum: Quorum, named: set[str], caplog: Log) -> None:
    world = cluster("abc", quorum=quorum, check=False)
    world.partition("a", "bc")
    world.run(10_000)
    world.heal()
    world.run(10_000)
    assert causes(caplog) == named


@pytest.mark.parametrize(
    ("end", "level", "cause"),
    [(Host.terminate, "INFO", "shut down"), (Host.kill, "WARNING", "crash"), (Host.freeze, "WARNING", "crash")],
)
def test_stopped_peer_is_told_from_a_failed_one(
    end: Callable[[Host], None], level: str, cause: str, caplog: Log
) -> None:
    world = cluster(guarded=True, check=False)
    caplog.clear()
    end(world.hosts["a"])
    world.run(10_000)
    (record,) = (record for record in caplog.records if record.name == problem_log.__name__)
    assert record.levelname == level
    assert re.findall("shut down|crash", record.getMessage()) == [cause]
    assert causes(caplog) == {cause}


def test_problem_that_another_one_hides_ends_with_its_fault(caplog: Log) -> None:
    world = cluster(interfaces=("eth0", "eth1"), check=False)
    for name in ("eth0", "eth1"):
        cable(world, "b", name, plugged=False)
    assert "INFO" not in dict(lines(world, caplog, 10_000))
    cable(world, "b", "eth0", plugged=True)
    ends = lines(world, caplog, 10_000)
    assert ends.count(("INFO", "NoHeartbeatLink")) == 2
    assert ends.count(("INFO", "InterfaceDown")) == 1
    cable(world, "b", "eth1", plugged=True)
    ends = lines(world, caplog, 10_000)
    assert [line for line in ends if "HeartbeatsLost" not in line] == [("INFO", "InterfaceDown")]


def test_problem_gets_a_last_line_if_the_daemon_stops_first(caplog: Log) -> None:
    world = cluster(monitors=[MONITOR], check=False)
    world.hosts["b"].reaches({MONITOR: False})
    assert lines(world, caplog, 5_000) == [("WARNING", "MonitorUnreachable")]
    world.hosts["b"].terminate()
    assert ("INFO", "MonitorUnreachable") in lines(world, caplog, 5_000)


def test_problems_that_differ_only_in_their_messages_end_separately(caplog: Log) -> None:
    first = Problem("Gateway", "", "NoNAT", fact="first")
    second = Problem("Gateway", "", "NoNAT", fact="second")
    log = problem_log.ProblemLog("edge", "a")
    log.update([first, second])
    caplog.clear()
    log.update([second])
    (end,) = set(caplog.messages)  # outside the simulator, the root logger has each line, too
    assert "first" in end
