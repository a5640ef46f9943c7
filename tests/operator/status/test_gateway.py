"""Conditions and Events of groups with routes and connection sync."""

from __future__ import annotations

from typing import Any

import pytest

from vyos_api import service_checks
from vyos_api.problem_kinds import FailoverEffect

from ..worlds import (
    Json,
    carried_out,
    cluster,
    group,
    node_entry,
    owned,
    plan_for,
    reported,
    stated,
    working,
    world,
)
from ..worlds import conditions as conditions_of

GATEWAY = {"connectionSync": {}, "autoFailback": True, "routes": [{"to": "0.0.0.0/0", "via": "10.0.0.1"}]}
REFUSED_ROUTE = stated(
    "Routing",
    "route 0.0.0.0/0 via 10.0.0.1",
    "Refused",
    "cluster",
    "Nexthop is invalid",
    effect="ImpairsService",
    reason="RoutingFailed",
)


def planned(
    *problems: tuple[str, ...], in_sync: bool = True, fields: Json = GATEWAY, **record: Any
) -> tuple[Json, Json]:
    """Return the conditions by type and the Events by reason, if node2 owns the group and node1 reports this."""
    standby = node_entry("node1", problems=problems, cluster=("Standby", "node2"))
    standby["groups"][0]["inSync"] = in_sync
    entries = standby, node_entry("node2", cluster=("Owner", "node2"))
    before = carried_out(world(cluster(group() | fields)))
    done = plan_for(reported(before, *entries, groups=(owned("node2") | record,), previous_owners={"cluster": "node1"}))
    assert done.status is not None
    return {c["type"]: c for c in done.status["conditions"]}, {event["reason"]: event for event in done.events}


def test_only_connection_sync_needs_a_copy() -> None:
    assert planned(fields={}, in_sync=False)[0]["FailoverReady"]["status"] == "True"
    assert (
        planned(stated("Interface", "eth0", "Down", effect="RanksLower", reason="InterfaceDown"), fields={})[0][
            "FailoverReady"
        ]["reason"]
        == "StandbyUnhealthy"
    )


def test_standby_that_has_failed_a_forwarding_check_has_one_reason() -> None:
    fields = GATEWAY | {"checks": [{"name": "internet", "forwarding": {"addresses": ["198.51.100.1"]}}]}
    failed = (
        ("Check", "internet", "Failed", "cluster", "cause", "", "None", "CheckFailed"),
        stated("Gateway", "internet", "ForwardingFailed", "cluster", "cause", effect="ImpairsService"),
    )
    conditions, events = planned(*failed, fields=fields)
    assert conditions["FailoverReady"]["reason"] == "ForwardingFailed"
    assert "cause" in events["ForwardingFailed"]["note"]


def test_condition_gives_the_cause_before_its_effect_and_names_the_waiting_failback() -> None:
    lacks = (
        stated("Connections", "", "NotInSync", "cluster", "too many", effect="LosesSomeConnections"),
        stated("Connections", "", "TableTooSmall", "cluster", "small", effect="LosesSomeConnections"),
    )
    conditions, _ = planned(*lacks, in_sync=False)
    condition = conditions["FailoverReady"]
    assert (condition["status"], condition["reason"], conditions["Degraded"]["status"]) == (
        "False",
        "TableTooSmall",
        "False",
    )
    assert condition["message"].index("small") < condition["message"].index("too many")
    assert "failback of group cluster waits until node1" in condition["message"]


def test_standby_without_a_copy_is_not_ready_even_if_it_gives_no_reason() -> None:
    assert planned(in_sync=False)[0]["FailoverReady"]["reason"] == "NotInSync"


def test_check_without_a_result_is_not_green() -> None:
    owner = node_entry("node1", cluster=("Owner", "node1"))
    owner["groups"][0]["undecided"] = ["internet"]
    observed = reported(working(), owner, node_entry("node2", cluster=("Standby", "node1")), groups=(owned("node1"),))
    assert conditions_of(plan_for(observed))["FailoverReady"] == ("Unknown", "Checking")


@pytest.mark.parametrize("effect", [*FailoverEffect, "OfALaterRelease", ""])
def test_only_the_effect_of_a_problem_decides_whether_a_failover_is_ready(effect: str) -> None:
    for name, is_ready in (
        ("cluster", effect == FailoverEffect.NONE),
        ("", effect == FailoverEffect.NONE),
        ("other", True),
    ):
        condition = planned(("Future", "thing", "Broken", name, "the cause", "", effect))[0]["FailoverReady"]
        assert condition["status"] == str(is_ready)
        assert is_ready or (condition["reason"] == "StandbyUnhealthy" and "the cause" in condition["message"])


@pytest.mark.parametrize(
    ("problem", "reason"),
    [
        (stated("Interface", "eth0", "Down", effect="RanksLower", reason="InterfaceDown"), "StandbyUnhealthy"),
        (REFUSED_ROUTE, "StandbyUnhealthy"),
        (
            stated(
                "Check", f"{service_checks.PREFIX}default/web", "Failed", "cluster", effect="None", reason="CheckFailed"
            ),
            "Ready",
        ),
        (stated("Gateway", "", "NoNAT", "cluster", effect="ImpairsService"), "NoNAT"),
    ],
)
def test_effect_and_reason_of_a_problem_give_the_reason_of_failover_ready(
    problem: tuple[str, ...], reason: str
) -> None:
    assert planned(problem)[0]["FailoverReady"]["reason"] == reason


def test_member_in_maintenance_is_no_standby() -> None:
    assert planned(fields=GATEWAY | {"maintenance": ["node1"]})[0]["FailoverReady"]["reason"] == "NoStandby"


def test_event_of_a_move_names_the_route_that_caused_it() -> None:
    assert REFUSED_ROUTE[1] in planned(REFUSED_ROUTE, reason="CheckFailed")[1]["CheckFailed"]["note"]


def test_move_without_a_copy_and_a_dead_sync_process_have_events() -> None:
    assert "ConnectionsLost" not in planned()[1]
    events = planned(
        stated("Connections", "", "NotRunning", "", "it has ended", effect="LosesConnections"), connectionsLost=True
    )[1]
    assert (events["ConnectionsLost"]["type"], events["SyncNotRunning"]["type"]) == ("Warning", "Warning")


def test_failed_merge_has_an_event_and_says_nothing_about_the_next_failover() -> None:
    conditions, events = planned(stated("Connections", "", "ConnectionsLost", "cluster", "too late", effect="None"))
    assert (events["ConnectionsLost"]["type"], conditions["FailoverReady"]["status"]) == ("Warning", "True")


def test_refused_route_names_its_field_and_the_kernels_reason() -> None:
    conditions, events = planned(REFUSED_ROUTE)
    assert conditions["Degraded"]["reason"] == "RoutingFailed"
    for text in (conditions["Degraded"]["message"], events["RoutingFailed"]["note"]):
        assert "spec.groups[0].routes[0]" in text
        assert "Nexthop is invalid" in text
