"""The JSON of the report: state, counters, problems, and times that do not change without a reason."""

from __future__ import annotations

import dataclasses
from typing import Any

import msgspec
import pytest

from daemon.support import values
from daemon.support.fakes import Clock
from vyos_agent.core.model import Keyring
from vyos_agent.core.quorum_rule import QuorumReport
from vyos_agent.core.report import CoreGroupReport, NodeReport, PeerReport
from vyos_agent.daemon.kernel.rtnetlink import Link
from vyos_agent.daemon.process import clock as clocks
from vyos_agent.daemon.telemetry import status
from vyos_agent.daemon.telemetry.report import ClusterReporter
from vyos_agent.daemon.transport import link_check
from vyos_api.agent.control_protocol import CandidateReport, Count
from vyos_api.agent.node_config import Address
from vyos_api.names import FILE_UID, KILL_DAEMON
from vyos_api.states import Liveness, Reason, Serving, State, WitnessState
from vyos_api.status.problems import Problem

SHARED = Address("192.168.0.123", 24, "eth0")
CORE = dataclasses.replace(values.desired().core, keyring=Keyring(2, {1: b"old", 2: b"new"}))
REPORT = NodeReport(
    generation=2,
    groups=(CoreGroupReport("cluster", State.OWNER, "r1", 7, Reason.PEER_DEAD, 999_000, (SHARED,)),),
    peers=(PeerReport("r2", Liveness.ALIVE, 998_000),),
    links={"eth0": True},
)


@pytest.fixture
def reporter(monkeypatch: pytest.MonkeyPatch) -> ClusterReporter:
    clock = Clock()
    monkeypatch.setattr(clocks, "now", clock)
    return ClusterReporter(lambda name: name != "gone", clock)


def build(reporter: ClusterReporter, *failed: str, **changes: Any) -> dict[str, Any]:
    built = reporter.build(
        values.config(),
        CORE,
        dataclasses.replace(REPORT, **changes),
        [Problem("Address", text, "Failed") for text in failed],
    )
    reported: dict[str, Any] = msgspec.json.decode(msgspec.json.encode(built))
    return reported


def test_no_problems_in_normal_operation(reporter: ClusterReporter) -> None:
    built = build(reporter)
    since = built["groups"][0].pop("sinceMs")
    assert 1.6e12 < since < 4e12
    assert built == {
        "cluster": "edge",
        "uid": values.UID,
        "generation": 2,
        "keys": {"send": 2, "accept": [1, 2]},
        "groups": [
            {
                "name": "cluster",
                "state": "Owner",
                "owner": "r1",
                "epoch": 7,
                "reason": "PeerDead",
                "addresses": ["192.168.0.123/24/eth0"],
                "services": [],
                "inSync": None,
                "connectionsLost": False,
                "favored": False,
                "uplinks": None,
                "undecided": [],
            }
        ],
        "catchingUp": False,
        "takenOverMs": {},
        "peers": {"ready": 1, "all": 1},
        "monitors": {"ready": 0, "all": 0},
        "interfaces": {"ready": 1, "all": 1},
        "checks": None,
        "votes": None,
        "fastTakeover": None,
        "deviations": [],
        "drops": {},
    }


def test_time_of_a_continuing_problem_does_not_change(
    reporter: ClusterReporter, monkeypatch: pytest.MonkeyPatch
) -> None:
    first = build(reporter, "192.168.0.123/24/eth0", links={"eth0": False})
    monkeypatch.setattr(clocks.time, "time_ns", lambda: 5)
    assert build(reporter, "192.168.0.123/24/eth0", links={"eth0": False}) == first


def test_returning_problem_has_a_new_time(reporter: ClusterReporter, monkeypatch: pytest.MonkeyPatch) -> None:
    first = build(reporter, links={"eth0": False})["deviations"]
    build(reporter)
    monkeypatch.setattr(clocks.time, "time_ns", lambda: 5_000_000)
    again = build(reporter, links={"eth0": False})["deviations"]
    assert again == [{**first[0], "sinceMs": 5}]


def test_health_checks(reporter: ClusterReporter) -> None:
    checks = {"cluster": {"web": False, "dns": True, "bgp": None}}
    failed = [Problem("Check", "web", "Failed", "cluster", "port 80: Connection refused")]
    reported = reporter.build(values.config(), CORE, dataclasses.replace(REPORT, checks=checks), failed)
    assert reported.checks == Count(1, 3)
    (problem,) = reported.problems
    assert [msgspec.structs.replace(problem, since_ms=0)] == failed


def test_missing_votes(reporter: ClusterReporter) -> None:
    enough, few = QuorumReport(2, 2, WitnessState.UNUSED, spare=1), QuorumReport(1, 2, WitnessState.REFUSED, spare=1)
    assert build(reporter)["votes"] is None
    assert build(reporter, quorum=enough)["votes"] == {"present": 2, "needed": 2, "witness": "Unused"}
    assert build(reporter, quorum=enough)["deviations"] == []
    (problem,) = build(reporter, quorum=few)["deviations"]
    assert (problem["kind"], problem["effect"], problem["state"]) == ("Quorum", "BlocksTakeover", "Missing")
    assert "1 of 2 votes (the Kubernetes API has denied its vote" in problem["message"]
    listening = dataclasses.replace(REPORT.groups[0], state=State.LISTENING)
    assert build(reporter, quorum=few, groups=(listening,))["deviations"] == [], "it has just started"


def test_last_answer_of_the_witness_is_kept_while_it_is_asked_again(reporter: ClusterReporter) -> None:
    states = ("Asked", "Refused", "Asked", "Unreachable", "Asked", "Granted", "Asked")
    shown = [
        build(reporter, quorum=QuorumReport(1, 2, WitnessState(state), spare=1))["votes"]["witness"] for state in states
    ]
    assert shown == ["Asked", "Refused", "Refused", "Unreachable", "Unreachable", "Granted", "Asked"]


def test_reason_why_a_member_without_votes_claims_no_group(reporter: ClusterReporter) -> None:
    unowned = dataclasses.replace(REPORT.groups[0], state=State.STANDBY, owner=None)
    report = dataclasses.replace(REPORT, groups=(unowned,), quorum=QuorumReport(1, 2, WitnessState.REFUSED, spare=0))
    reported = reporter.build(values.config(), CORE, report, ())
    (group,) = status.cluster(values.config(), reported, report, {}).groups
    assert group.waits == ("it has 1 of 2 votes; the vote of the Kubernetes API is Refused",)
    assert status.cluster(values.config(), reported, report, {}).votes == reported.votes


def test_host_service_that_is_not_allowed(reporter: ClusterReporter) -> None:
    group = values.group("cluster", "192.168.0.123/24/eth0", members=("r1", "r2"))
    config = msgspec.structs.replace(
        values.config(), groups=(msgspec.structs.replace(group, units=("a.service", "b.service")),)
    )
    groups = (dataclasses.replace(REPORT.groups[0], services=Serving.RUNNING),)
    refused = [Problem("Service", "b.service", "NotAllowed", "cluster")]
    built = reporter.build(config, CORE, dataclasses.replace(REPORT, groups=groups), refused)
    assert built.groups[0].services == ("a.service",)
    assert [(d.group, d.name, d.state) for d in built.problems] == [("cluster", "b.service", "NotAllowed")]


@pytest.mark.parametrize("withheld", [(), (SHARED,)])
def test_address_in_use_is_reported_only_while_it_is_withheld(
    reporter: ClusterReporter, withheld: tuple[Address, ...]
) -> None:
    report = dataclasses.replace(REPORT, groups=(dataclasses.replace(REPORT.groups[0], withheld=withheld),))
    in_use = [Problem("Address", SHARED.text, "InUse")]
    built = reporter.build(values.config(), CORE, report, in_use)
    assert [d.name for d in built.problems] == [address.text for address in withheld]


@pytest.mark.parametrize("state", [Liveness.DEAD, Liveness.LEFT, Liveness.UNHEARD])
def test_missing_peer(reporter: ClusterReporter, state: Liveness) -> None:
    built = build(reporter, peers=(PeerReport("r2", state, 998_000),))
    assert built["peers"] == {"ready": 0, "all": 1}
    assert [(d["kind"], d["name"], d["state"]) for d in built["deviations"]] == [("Peer", "r2", state)]


def test_listening_member_reports_no_missing_peer(reporter: ClusterReporter) -> None:
    listening = (dataclasses.replace(REPORT.groups[0], state=State.LISTENING, owner=None, epoch=0, reason=None),)
    built = build(reporter, groups=listening, peers=(PeerReport("r2", Liveness.UNHEARD, 998_000),))
    assert built["deviations"] == []
    assert built["peers"] == {"ready": 0, "all": 1}
    assert (built["groups"][0]["owner"], built["groups"][0]["epoch"], built["groups"][0]["reason"]) == (None,) * 3


def test_listening_peer_is_not_a_problem(reporter: ClusterReporter) -> None:
    built = build(reporter, peers=(PeerReport("r2", Liveness.LISTENING, 998_000),))
    assert (built["peers"]["ready"], built["deviations"]) == (0, [])


def test_interface_that_is_down_has_an_effect_only_on_the_groups_that_need_it(reporter: ClusterReporter) -> None:
    reported = build(reporter, links={"eth0": False, "eth1": False})["deviations"]
    assert [(d["name"], d["group"], d["effect"]) for d in reported] == [
        ("eth1", "", "None"),
        ("eth0", "cluster", "RanksLower"),
    ]


def test_interfaces_and_addresses(reporter: ClusterReporter) -> None:
    built = build(reporter, SHARED.text, links={"eth0": False, "gone": False, "eth1": True})
    assert built["interfaces"] == {"ready": 1, "all": 3}
    assert [(d["kind"], d["name"], d["state"]) for d in built["deviations"]] == [
        ("Interface", "gone", "Missing"),
        ("Interface", "eth0", "Down"),
        ("Address", "192.168.0.123/24/eth0", "Failed"),
    ]


MISSING = Problem("Interface", "gone", "Missing", message="there is no such interface: …")
LACKING = Problem("Interface", "eth0", "NoAddress", message="it has no IPv4 address of its own: …")


@pytest.mark.parametrize(
    ("mute", "troubles", "expected"),
    [
        (False, [], []),
        (False, [MISSING], []),
        (False, [LACKING], [("Interface", "eth0", "NoAddress")]),
        (
            True,
            [MISSING, LACKING],
            [("Heartbeat", "eth0", "NoAddress"), ("Heartbeat", "gone", "Missing")],
        ),
        (
            True,
            [],
            [("Heartbeat", "", "Refused")],
        ),
    ],
)
def test_links_that_carry_no_heartbeats(
    reporter: ClusterReporter, mute: bool, troubles: list[Problem], expected: list[tuple[str, str, str]]
) -> None:
    report = dataclasses.replace(REPORT, mute=mute)
    built = reporter.build(values.config(), CORE, report, troubles)
    assert [(d.kind, d.name, d.state) for d in built.problems] == expected


@pytest.mark.parametrize(
    ("changes", "is_silenced", "expected"),
    [
        pytest.param({}, True, ("Heartbeat", "RisksOutage"), id="it hears a peer"),
        pytest.param({"mute": True}, True, ("Heartbeat", "BlocksTakeover"), id="it hears no peer"),
        pytest.param({}, False, ("Interface", "None"), id="another link works, or the fault is new"),
        pytest.param({"peers": ()}, True, ("Interface", "None"), id="it is the only member"),
    ],
)
def test_effect_of_rejected_heartbeats(
    reporter: ClusterReporter, changes: dict[str, Any], is_silenced: bool, expected: tuple[str, str]
) -> None:
    rejected = Problem("Interface", "eth0", "Refused", effect="None")
    report = dataclasses.replace(REPORT, **changes)
    built = reporter.build(values.config(), CORE, report, [rejected], is_silenced=is_silenced)
    assert [(problem.kind, problem.effect) for problem in built.problems] == [expected]


@pytest.mark.parametrize(
    ("group", "families", "error", "state", "text"),
    [
        ("239.1.1.1", {4, 6}, None, None, ""),
        ("239.1.1.1", None, None, None, ""),
        ("239.1.1.1", {6}, None, "NoAddress", "IPv4"),
        ("ff05::1", {4}, None, "NoAddress", "IPv6"),
        ("ff05::1", set(), None, "NoAddress", "IPv6"),
        ("ff05::1", {6}, "EPERM", "Refused", "EPERM"),
    ],
)
def test_reasons_why_a_link_carries_no_heartbeats(
    group: str, families: set[int] | None, error: str | None, state: str | None, text: str
) -> None:
    link = Link(3, "eth0", b"", 1, up=True, promotes=True)
    problem, down, gone = (
        link_check.link_problem("r1", "eth0", shown, group=group, families=families, error=error)
        for shown in (link, dataclasses.replace(link, up=False), None)
    )
    assert (problem.state if problem else None) == state
    assert problem is None or text in problem.message
    assert [t and t.state for t in (down, gone)] == ["Down", "Missing"]


@pytest.mark.parametrize(("interface", "names_owner"), [("eth0", False), ("wan", True)])
def test_standby_that_may_only_infer_its_damage_names_the_owner_too(
    reporter: ClusterReporter, interface: str, names_owner: bool
) -> None:
    standby = dataclasses.replace(REPORT.groups[0], state=State.STANDBY, owner="r2", addresses=())
    report = dataclasses.replace(REPORT, groups=(standby,), damaged_ports={"cluster": (interface,)})
    (problem,) = reporter.build(values.config(), CORE, report, []).problems
    assert ("r2" in problem.message) is names_owner


def test_heartbeats_that_fail_authentication_are_not_called_blocked(reporter: ClusterReporter) -> None:
    problems = [Problem("Link", "eth0", "Blocked"), Problem("Authentication", "", "Failed")]
    (problem,) = reporter.build(values.config(), CORE, REPORT, problems).problems
    assert problem.kind == "Authentication"


@pytest.mark.parametrize(
    ("problem", "is_stated"),
    [
        (Problem("Service", "", "Failed", "cluster", effect="ImpairsService"), True),
        (Problem("Fence", "", "Failed", effect="RisksOutage"), True),
        (Problem("Service", "", "Failed", "other", effect="ImpairsService"), False),
        (Problem("Service", "", "Triggered", "cluster", effect="None"), False),
        (Problem("Gateway", "", "RulesetDiffers", "cluster", effect="ImpairsService", member="r2"), False),
        (Problem("Answer", "192.168.0.123", "TwoMACs", "cluster", effect="RisksOutage"), False),
    ],
)
def test_member_is_not_ready_only_for_its_own_dangers(
    reporter: ClusterReporter, problem: Problem, is_stated: bool
) -> None:
    built = reporter.build(values.config(), CORE, REPORT, [problem])
    assert status.not_ready("r1", built) == ({"cluster"} if is_stated else set())


@pytest.mark.parametrize("counts_as_living", [True, False], ids=["within the dead interval", "after it"])
@pytest.mark.parametrize("has_failed", [True, False], ids=["hangs", "was stopped"])
def test_only_a_failed_daemon_needs_to_be_killed(
    reporter: ClusterReporter, has_failed: bool, counts_as_living: bool
) -> None:
    """The unit of a hung daemon is still active, so `systemctl start` would do nothing."""
    config = msgspec.structs.replace(values.config(), uid=FILE_UID)
    living = CandidateReport("r2", State.STANDBY, rank=1, candidate=False, ready=False, monitors=0)
    candidates = (living,) if counts_as_living else ()
    report = dataclasses.replace(
        REPORT,
        groups=(dataclasses.replace(REPORT.groups[0], candidates=candidates),),
        peers=(PeerReport("r2", Liveness.LEFT, 998_000, has_failed=has_failed),),
    )
    (group,) = status.cluster(config, reporter.build(config, CORE, report, []), report, {}).groups
    (problem,) = group.standby_problems
    assert (KILL_DAEMON in problem.advice) is has_failed
    assert ("systemctl start" in problem.advice) is not (has_failed or counts_as_living)
    # No frame says that a failed daemon was stopped afterwards, and `systemctl kill` does not start a stopped unit.
    assert ("start the unit" in problem.advice) is has_failed
