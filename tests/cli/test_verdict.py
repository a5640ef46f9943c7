"""The beginning of `status`."""

from __future__ import annotations

import dataclasses
from typing import Any

import msgspec
import pytest

from cli import clusters
from cli.conftest import Golden
from cli.members import group, row, seen
from vyos_api.agent.control_protocol import StatusAnswer
from vyos_api.agent.node_config import OBJECTS_CHECK
from vyos_api.status import from_daemon, group_verdict
from vyos_api.status.problems import Problem
from vyos_api.status.serving import first_shortfall, serves
from vyos_cluster.views import from_resource, status_report, verdict


def problem(kind: str, state: str, effect: str, reason: str = "") -> dict[str, str]:
    return {
        "kind": kind,
        "name": "",
        "state": state,
        "effect": effect,
        "reason": reason,
        "fact": f"the {kind} problem",
    }


def without_fact(stated: dict[str, str]) -> dict[str, str]:
    """Return a problem as the resource has it."""
    older = dict(stated)
    older["message"] = older.pop("fact")
    return older


SILENT_PORT = [
    problem("Link", "Silent", "RisksOutage", "HeartbeatsLost"),
    problem("Connections", "NotInSync", "LosesConnections"),
    problem("Answer", "NoAnswer", "RisksOutage", "NotVerified"),
    problem("Monitor", "Unreachable", "RanksLower", "MonitorUnreachable"),
    problem("Gateway", "PortFailed", "RanksLower"),
]
NOT_FORWARDING = problem("Gateway", "ForwardingFailed", "RisksOutage")
NO_LINK = problem("Heartbeat", "Down", "BlocksTakeover", "NoHeartbeatLink")
FAILED_UNIT = problem("Service", "Failed", "RisksOutage", "ServiceFailed")


def on_r1(owner: str | None, mine: str, theirs: str | None, *problems: dict[str, str], **more: Any) -> str:
    shown = group(owner, row("r1", mine), row("r2", theirs), **more)
    return text_of(seen("r1", shown, problems=problems, r2="Alive" if theirs else "Dead"))


def beside_owner(**counts: int) -> StatusAnswer:
    """Return the status of the standby r1, which passes the group's only check. `counts` are those of the owner."""
    rows = row("r1", "Standby", checks=1), row("r2", "Owner", **counts)
    return seen("r1", group("r2", *rows, checks={"web": {"passes": True, "error": ""}}), r2="Alive")


def text_of(status: StatusAnswer) -> str:
    return verdict.of_daemon(from_daemon.groups(status), [], [])


def in_kubernetes(*conditions: tuple[str, str, str, str], problems: tuple[dict[str, str], ...] = ()) -> str:
    cluster = clusters.cluster(
        [clusters.spec("r1", "r2")],
        nodes=[
            clusters.entry("r1", "Owner", "r1"),
            clusters.entry("r2", "Standby", "r1", *map(without_fact, problems)),
        ],
        groups=[clusters.record("r1")],
        conditions=[clusters.condition(*fields) for fields in conditions],
    )
    return verdict.of_resources(from_resource.views([cluster], None))


def test_golden_verdicts(golden: Golden) -> None:
    texts = {
        "healthy owner": on_r1("r1", "Owner", "Standby"),
        "healthy standby": on_r1("r2", "Standby", "Owner"),
        "dead standby": on_r1("r1", "Owner", None),
        "maintenance": on_r1("r1", "Owner", "Standby", maintenance=["r2"]),
        "starting": on_r1(None, "Listening", None),
        "split brain": on_r1("r1", "Owner", "Owner"),
        "silent port": on_r1("r2", "Standby", "Owner", *SILENT_PORT),
        "unit fails on the owner": on_r1("r1", "Owner", None, FAILED_UNIT),
        "owner does not reply": on_r1("r2", "Standby", "Owner", SILENT_PORT[2] | {"name": "192.0.2.1"}),
        "stuck fence": on_r1("r1", "Owner", None, problem("Fence", "Failed", "RisksOutage", "FenceFailed")),
        "old forwarding result": on_r1("r1", "Owner", None, NOT_FORWARDING),
        "forwarding fails": on_r1("r1", "Owner", None, NOT_FORWARDING, problem("Check", "Failed", "None")),
        "stopped standby": text_of(seen("r1", group("r1", row("r1", "Owner"), row("r2", None)), r2="Left")),
        "cut-off owner": on_r1("r1", "Owner", None, NO_LINK),
        "cut-off suspended owner": on_r1("r1", "Suspended", None, NO_LINK),
        "suspended owner behind a blocked port": on_r1("r1", "Suspended", None),
        "conflict with an unheard member": on_r1("r1", "Owner", None, problem("Answer", "TwoMACs", "RisksOutage")),
        "minority": on_r1(None, "Standby", None, problem("Quorum", "Missing", "BlocksTakeover", "NoQuorum")),
        "all away": on_r1(None, "Standby", None, maintenance=["r1"]),
        "all have left": text_of(
            seen("r1", group(None, row("r1", "Standby"), row("r2", None), maintenance=["r1"]), r2="Left")
        ),
        "all are starting": on_r1(None, "Listening", "Listening"),
        "owner fails a check": text_of(beside_owner(checks=0)),
        "cut-off standby": on_r1(None, "Standby", None, NO_LINK),
        "healthy in Kubernetes": in_kubernetes(),
        "rejected edit": in_kubernetes(
            ("Accepted", "False", "AddressConflict", "The objection."),
            ("Programmed", "False", "NotAccepted", "See it."),
        ),
        "known only to the operator": in_kubernetes(("FailoverReady", "False", "NodeHasAddress", "The warning.")),
        "a condition with another reason": in_kubernetes(
            ("Degraded", "True", "RolloutWaiting", "It waits. Group cluster: the Service problem."),
            problems=(FAILED_UNIT,),
        ),
    }
    golden("".join(f"# {name}\n{text}" for name, text in texts.items()))


def test_healthy_owner_shows_no_internal_state() -> None:
    checks = {"checks": {"internet": {"passes": True}}, "ownerForwarding": {"internet": None}}
    (summary,) = from_daemon.groups(
        seen("r1", group("r1", row("r1", "Owner"), row("r2", "Standby")) | checks, r2="Alive")
    )
    text = status_report.text([dataclasses.replace(summary, fast_takeover={"r1": "NotStandby"})])
    assert "Unknown" not in text
    assert "NotStandby" not in text


def test_verdict_is_healthy_only_with_an_owner_a_standby_and_no_rejection() -> None:
    def is_healthy(mine: str, theirs: str | None, *problems: dict[str, str], has_rejection: bool = False) -> bool:
        shown = group("r1" if mine == "Owner" else None, row("r1", mine), row("r2", theirs))
        (summary,) = from_daemon.groups(seen("r1", shown, problems=problems, r2="Alive" if theirs else "Dead"))
        return group_verdict.of_daemon(summary, has_rejection=has_rejection).is_healthy

    assert is_healthy("Owner", "Standby")
    assert not is_healthy("Owner", "Standby", has_rejection=True)
    assert not is_healthy("Owner", "Standby", FAILED_UNIT)
    assert not is_healthy("Owner", None)
    assert not is_healthy("Owner", "Owner")
    assert not is_healthy("Standby", "Standby")


@pytest.mark.parametrize(
    ("checks", "owner", "is_served", "is_healthy"),
    [
        pytest.param([], {"checks": 1}, True, True, id="all pass"),
        pytest.param([], {"checks": 0}, False, False, id="the route is the only check"),
        pytest.param(["internet"], {"checks": 1}, False, False, id="forwarding passes"),
        pytest.param(["internet"], {"checks": 1, "handicap": [0, 1]}, True, True, id="forwarding once failed"),
        pytest.param(["web"], {"checks": 1}, True, False, id="the route or the check"),
    ],
)
def test_standby_infers_a_rejected_route_from_the_passed_checks(
    checks: list[str], owner: dict[str, Any], is_served: bool, is_healthy: bool
) -> None:
    shown = group(
        "r2",
        row("r1", "Standby"),
        row("r2", "Owner", **owner),
        objects=["route 10.8.0.0/24"],
        checks={name: {"passes": True} for name in (*checks, OBJECTS_CHECK)},
        ownerForwarding={name: None for name in checks if name == "internet"},
    )
    (summary,) = from_daemon.groups(seen("r1", shown, r2="Alive"))
    assert (not first_shortfall(summary)) is is_served
    assert group_verdict.of_daemon(summary, has_rejection=False).is_healthy is is_healthy


def test_suspended_owner_is_not_described_like_one_that_serves() -> None:
    """After a switch's reboot, the links are up but blocked for 30 s. Meanwhile, the owner adds no address."""
    assert on_r1("r1", "Suspended", None) != on_r1("r1", "Owner", None)


def test_peer_with_another_secret_is_not_reported_like_one_that_is_down() -> None:
    def sentence(theirs: str | None, *problems: dict[str, str]) -> str:
        return on_r1("r1", "Owner", theirs, *problems).splitlines()[0]

    wrong_secret = problem("Authentication", "Failed", "None", "PeerUnheard")
    assert sentence(None, wrong_secret) != sentence(None)
    assert sentence("Standby", wrong_secret) == sentence("Standby")


def verdict_with(*problems: dict[str, str]) -> group_verdict.GroupVerdict:
    shown = group("r1", row("r1", "Owner"), row("r2", "Standby"))
    (summary,) = from_daemon.groups(seen("r1", shown, problems=problems, r2="Alive"))
    return group_verdict.of_daemon(summary, has_rejection=False)


@pytest.mark.parametrize("member", ["r1", "r2"])
@pytest.mark.parametrize("cause", ["it fails (port 80: refused)", "monitor fd00:0:0:7:: is unreachable", "a (b: c"])
def test_verdict_quotes_the_cause_once_and_without_the_advice(cause: str, member: str) -> None:
    sentence = verdict_with(FAILED_UNIT | {"member": member, "fact": cause, "advice": "ADVICE: DETAIL"}).sentence
    assert sentence.count(cause) == 1
    assert "ADVICE" not in sentence


def test_message_without_a_fact_is_listed_whole_and_not_cut_for_the_verdict() -> None:
    message = "monitor fd00:0:0:7:: is unreachable from r2: ADVICE"
    monitor = problem("Monitor", "Unreachable", "RanksLower", "MonitorUnreachable") | {"fact": message}
    sentence, *others = on_r1("r2", "Standby", "Owner", without_fact(monitor)).splitlines()
    assert "MonitorUnreachable" in sentence
    assert "r1" in sentence
    assert "fd00" not in sentence
    assert any(message in line for line in others)


def test_verdict_stays_equal_while_only_the_text_of_its_cause_changes() -> None:
    first = verdict_with(FAILED_UNIT | {"fact": "it has crashed 3 times"})
    assert verdict_with(FAILED_UNIT | {"fact": "it has crashed 4 times"}) == first
    assert verdict_with(FAILED_UNIT | {"fact": "it has crashed 3 times", "name": "other"}) != first


def test_notice_is_listed_below_a_healthy_verdict() -> None:
    healthy = seen("r1", group("r1", row("r1", "Owner"), row("r2", "Standby")), r2="Alive")
    notice = Problem("Hook", "acquire", "HookSlow", message="the notice", effect="None")
    cluster = msgspec.structs.replace(healthy.clusters[0], notices=(notice,))
    first, *others = text_of(msgspec.structs.replace(healthy, clusters=(cluster,))).splitlines()
    assert first == text_of(healthy).splitlines()[0]
    assert any(notice.message in line for line in others)


def test_resource_that_no_operator_has_seen_points_to_the_operator() -> None:
    untouched = clusters.cluster([clusters.spec("r1", "r2")])
    text = verdict.of_resources(from_resource.views([untouched], None))
    assert "app.kubernetes.io/component=operator" in text
    assert "operator" not in in_kubernetes()


@pytest.mark.parametrize("owner", ["192.168.0.11", "r2"])
def test_unknown_sender_is_the_first_cause_and_does_not_hide_a_missing_reply(owner: str) -> None:
    unanswered = problem("Answer", "NoAnswer", "RisksOutage", "NotVerified")
    unknown = problem("Configuration", "UnknownSender", "RisksOutage")
    text = on_r1(owner, "Standby", "Owner" if owner == "r2" else "Standby", unanswered, unknown)
    sentence, _, first_problem, *_ = text.splitlines()
    assert f"{owner} serves" not in sentence
    assert "UnknownSender" in sentence
    assert unknown["fact"] in first_problem


def test_cause_that_only_programmed_has_is_listed_beside_the_missing_member() -> None:
    text = in_kubernetes(("Degraded", "True", "MemberDown", "THE SYMPTOM."), ("Programmed", "False", "Pending", "WHY."))
    assert "THE SYMPTOM" in text
    assert "WHY" in text


@pytest.mark.parametrize(("kind", "state"), [("Connections", "OwnerUnhealthy"), ("Answer", "TwoMACs")])
def test_fault_of_the_owner_is_not_placed_on_the_standby_that_reports_it(kind: str, state: str) -> None:
    sentence, *_ = in_kubernetes(problems=(problem(kind, state, "RisksOutage"),)).splitlines()
    assert state in sentence
    assert f"{state} on r2" not in sentence


@pytest.mark.parametrize("node", ["r1", "r2"])
@pytest.mark.parametrize(("on_owner", "on_standby", "is_named"), [(0, 1, True), (0, 0, False), (1, 1, False)])
def test_daemon_names_a_service_that_only_the_owner_can_serve(
    node: str, on_owner: int, on_standby: int, is_named: bool
) -> None:
    def of_daemon(owner_unserved: int, standby_unserved: int) -> group_verdict.GroupVerdict:
        rows = (row("r1", "Owner", unserved=owner_unserved), row("r2", "Standby", unserved=standby_unserved))
        shown = group("r1", *rows, checks={"Service shop/web": {"passes": None}})
        peers = {"r2" if node == "r1" else "r1": "Alive"}
        (summary,) = from_daemon.groups(seen(node, shown, **peers))
        return group_verdict.of_daemon(summary, has_rejection=False)

    sentence = of_daemon(on_owner, on_standby).sentence
    assert ("interrupt Service shop/web" in sentence, "shop/web may be down" in sentence) == (is_named, bool(on_owner))
    assert of_daemon(on_owner, on_standby) == of_daemon(0, 0), "a tenant's pods must not run the verdict hook"


@pytest.mark.parametrize(
    ("counts", "is_served"),
    [({"checks": 0}, False), ({"checks": 1}, True), ({"checks": 0, "unserved": 1}, True), ({}, True)],
    ids=["fails", "passes", "a Service has no pod", "other checks"],
)
def test_standby_knows_of_a_failed_check_of_the_owner(counts: dict[str, int], is_served: bool) -> None:
    (summary,) = from_daemon.groups(beside_owner(**counts))
    assert serves(summary) == is_served
