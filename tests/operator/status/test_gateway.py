"""Conditions and Events of groups with routes and connection sync."""

from __future__ import annotations

from typing import Any

from vyos_operator import plan

from ..worlds import Json, carried_out, cluster, group, node_entry, owned, reported, world

GATEWAY = {"connectionSync": {}, "autoFailback": True, "routes": [{"to": "0.0.0.0/0", "via": "10.0.0.1"}]}


def planned(
    *deviations: tuple[str, ...], in_sync: bool = True, fields: Json = GATEWAY, **record: Any
) -> tuple[Json, Json]:
    """Return the conditions by type and the Events by reason, if node2 owns the group and node1 reports this."""
    standby = node_entry("node1", deviations=deviations, cluster=("Standby", "node2"))
    standby["groups"][0]["inSync"] = in_sync
    entries = standby, node_entry("node2", cluster=("Owner", "node2"))
    done = plan.plan_for(
        reported(carried_out(world(cluster(group() | fields))), *entries, groups=(owned("node2") | record,))
    )
    assert done.status is not None
    return {c["type"]: c for c in done.status["conditions"]}, {event["reason"]: event for event in done.events}


def test_condition_exists_only_with_connection_sync() -> None:
    assert planned()[0]["FailoverReady"]["status"] == "True"
    assert "FailoverReady" not in planned(fields={})[0]


def test_condition_gives_the_cause_before_its_effect_and_names_the_waiting_failback() -> None:
    lacks = (
        ("Connections", "", "NotInSync", "cluster", "too many"),
        ("Connections", "", "TableTooSmall", "cluster", "small"),
    )
    conditions, _ = planned(*lacks, in_sync=False)
    found = conditions["FailoverReady"]
    assert (found["status"], found["reason"], conditions["Degraded"]["status"]) == ("False", "TableTooSmall", "False")
    assert found["message"].index("small") < found["message"].index("too many")
    assert "failback of group cluster waits until node1" in found["message"]


def test_standby_without_a_copy_is_not_ready_even_if_it_gives_no_reason() -> None:
    assert planned(in_sync=False)[0]["FailoverReady"]["reason"] == "NotInSync"


def test_move_without_a_copy_and_a_dead_sync_process_have_events() -> None:
    assert "ConnectionsLost" not in planned()[1]
    events = planned(("Connections", "", "NotRunning", "", "it has ended"), connectionsLost=True)[1]
    assert (events["ConnectionsLost"]["type"], events["SyncNotRunning"]["type"]) == ("Warning", "Warning")


def test_refused_route_names_its_field_and_the_kernels_reason() -> None:
    conditions, events = planned(
        ("Routing", "route 0.0.0.0/0 via 10.0.0.1", "Refused", "cluster", "Nexthop is invalid")
    )
    assert conditions["Degraded"]["reason"] == "RoutingFailed"
    for text in (conditions["Degraded"]["message"], events["RoutingFailed"]["note"]):
        assert "spec.groups[0].routes[0]" in text
        assert "Nexthop is invalid" in text
