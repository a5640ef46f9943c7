"""Conditions and Events of groups with routes and connection sync."""

from __future__ import annotations

from typing import Any

import pytest

from vyos_api import service_checks
from vyos_api.host_units import NOT_ALLOWED
from vyos_api.states_and_reasons import Serving
from vyos_operator import plan

from ..worlds import Json, carried_out, cluster, group, node_entry, owned, reported, world

GATEWAY = {"connectionSync": {}, "autoFailback": True, "routes": [{"to": "0.0.0.0/0", "via": "10.0.0.1"}]}
REFUSED_ROUTE = ("Routing", "route 0.0.0.0/0 via 10.0.0.1", "Refused", "cluster", "Nexthop is invalid")


def planned(
    *deviations: tuple[str, ...], in_sync: bool = True, fields: Json = GATEWAY, **record: Any
) -> tuple[Json, Json]:
    """Return the conditions by type and the Events by reason, if node2 owns the group and node1 reports this."""
    standby = node_entry("node1", deviations=deviations, cluster=("Standby", "node2"))
    standby["groups"][0]["inSync"] = in_sync
    entries = standby, node_entry("node2", cluster=("Owner", "node2"))
    before = carried_out(world(cluster(group() | fields)))
    done = plan.plan_for(
        reported(before, *entries, groups=(owned("node2") | record,), previous_owners={"cluster": "node1"})
    )
    assert done.status is not None
    return {c["type"]: c for c in done.status["conditions"]}, {event["reason"]: event for event in done.events}


def test_only_connection_sync_needs_a_copy() -> None:
    assert planned(fields={}, in_sync=False)[0]["FailoverReady"]["status"] == "True"
    assert planned(("Interface", "eth0", "Down"), fields={})[0]["FailoverReady"]["reason"] == "StandbyUnhealthy"


@pytest.mark.parametrize(("interface", "reason"), [("eth0", "HeartbeatsLost"), ("eth2", "Ready")])
def test_lost_heartbeats_endanger_a_failover_only_on_an_interface_of_the_group(interface: str, reason: str) -> None:
    conditions, _ = planned(("Link", interface, "Silent", "", "text", "node2"), fields={})
    assert (conditions["FailoverReady"]["reason"], conditions["Degraded"]["reason"]) == (reason, "HeartbeatsLost")


def test_owner_without_a_verdict_is_not_green_and_a_failed_standby_has_one_reason() -> None:
    fields = GATEWAY | {"checks": [{"name": "internet", "forwarding": {"addresses": ["198.51.100.1"]}}]}
    assert planned(fields=fields)[0]["FailoverReady"]["status"] == "Unknown"
    failed = ("Check", "internet", "Failed", "cluster"), ("Gateway", "internet", "ForwardingFailed", "cluster", "cause")
    conditions, events = planned(*failed, fields=fields)
    assert conditions["FailoverReady"]["reason"] == "ForwardingFailed"
    assert "cause" in events["ForwardingFailed"]["note"]


def test_condition_gives_the_cause_before_its_effect_and_names_the_waiting_failback() -> None:
    lacks = (
        ("Connections", "", "NotInSync", "cluster", "too many"),
        ("Connections", "", "TableTooSmall", "cluster", "small"),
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


@pytest.mark.parametrize(
    ("deviation", "reason"),
    [
        (("Interface", "eth0", "Down"), "StandbyUnhealthy"),
        (("Interface", "eth1", "Missing"), "StandbyUnhealthy"),
        (("Interface", "eth2", "Down"), "Ready"),
        (("Interface", "eth0", "NoAddress"), "Ready"),
        (("Address", "10.0.0.2/24", "NoInterface"), "StandbyUnhealthy"),
        (("Address", "10.9.9.9/24", "NoInterface"), "Ready"),
        (REFUSED_ROUTE, "StandbyUnhealthy"),
        (("Check", "uplink", "Failed", "cluster"), "StandbyUnhealthy"),
        (("Check", "uplink", "Failed", "other"), "Ready"),
        (("Check", f"{service_checks.PREFIX}default/web", "Failed", "cluster"), "Ready"),
        (("Monitor", "192.0.2.1", "Unreachable"), "StandbyUnhealthy"),
        (("Monitor", "192.0.2.2", "Unreachable"), "Ready"),
        (("Service", "", Serving.ABSENT, "cluster"), "StandbyUnhealthy"),
        (("Service", "kubelet.service", NOT_ALLOWED, "cluster"), "Ready"),
        (("Service", "ssh.service", "Triggered", "cluster"), "Ready"),
        (("Quorum", "", "Missing"), "StandbyUnhealthy"),
        (("Multicast", "node2", "Lost"), "Ready"),
    ],
)
def test_standby_with_a_copy_must_also_be_able_to_serve_the_group(deviation: tuple[str, ...], reason: str) -> None:
    """The spec names no interface for the second address. The owner has found eth1."""
    fields = GATEWAY | {"services": ["192.168.0.123/24/eth0", "10.0.0.2/24"], "monitors": ["192.0.2.1"]}
    conditions, _ = planned(deviation, fields=fields, addresses=["10.0.0.2/24/eth1"])
    assert conditions["FailoverReady"]["reason"] == reason
    assert reason == "Ready" or conditions["FailoverReady"]["message"] == conditions["Degraded"]["message"]


def test_member_in_maintenance_is_no_standby() -> None:
    assert planned(fields=GATEWAY | {"maintenance": ["node1"]})[0]["FailoverReady"]["reason"] == "NoStandby"


def test_event_of_a_move_names_the_route_that_caused_it() -> None:
    assert REFUSED_ROUTE[1] in planned(REFUSED_ROUTE, reason="CheckFailed")[1]["CheckFailed"]["note"]


def test_move_without_a_copy_and_a_dead_sync_process_have_events() -> None:
    assert "ConnectionsLost" not in planned()[1]
    events = planned(("Connections", "", "NotRunning", "", "it has ended"), connectionsLost=True)[1]
    assert (events["ConnectionsLost"]["type"], events["SyncNotRunning"]["type"]) == ("Warning", "Warning")


def test_failed_merge_has_an_event_and_says_nothing_about_the_next_failover() -> None:
    conditions, events = planned(("Connections", "", "ConnectionsLost", "cluster", "too late"))
    assert (events["ConnectionsLost"]["type"], conditions["FailoverReady"]["status"]) == ("Warning", "True")


def test_refused_route_names_its_field_and_the_kernels_reason() -> None:
    conditions, events = planned(REFUSED_ROUTE)
    assert conditions["Degraded"]["reason"] == "RoutingFailed"
    for text in (conditions["Degraded"]["message"], events["RoutingFailed"]["note"]):
        assert "spec.groups[0].routes[0]" in text
        assert "Nexthop is invalid" in text
