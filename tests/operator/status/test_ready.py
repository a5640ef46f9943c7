"""The condition Ready, whose status and reason `kubectl get` shows."""

import dataclasses

import pytest

from vyos_operator.controllers.cluster import manifests
from vyos_operator.controllers.cluster.observed import World
from vyos_operator.controllers.cluster.spec.node_addresses import UsedAddresses

from ..worlds import (
    Json,
    at,
    carried_out,
    cluster,
    conditions,
    edited,
    group,
    node_entry,
    owned,
    plan_for,
    reported,
    working,
    world,
)

ADDRESS = "192.168.0.123/24/eth0"
WITH_SSH = carried_out(world(cluster(group(services=("ssh", ADDRESS)))))
SERVED = owned("node1") | {"addresses": [ADDRESS], "services": ["ssh.service"]}
Fault = tuple[str, ...]


def fault(kind: str, state: str, effect: str, reason: str = "") -> Fault:
    return kind, "", state, "cluster", "a message", "", effect, reason


def with_ssh(*, owner: Fault = (), standby: Fault = (), record: Json = SERVED, before: World = WITH_SSH) -> World:
    return reported(
        before,
        node_entry("node1", problems=(owner,) if owner else (), cluster=("Owner", "node1")),
        node_entry("node2", problems=(standby,) if standby else (), cluster=("Standby", "node1")),
        groups=(record,),
    )


def ready(observed: World) -> str:
    (condition,) = (c for c in carried_out(observed).cluster["status"]["conditions"] if c["type"] == "Ready")
    return f"{condition['status']} {condition['reason']}"


def test_rejected_edit_of_a_running_cluster() -> None:
    running = working(used_addresses=UsedAddresses({"192.168.0.11": "the InternalIP of node1"}, {}, {}))
    assert ready(running) == "True Healthy"
    assert ready(edited(running, cluster(group(services=(ADDRESS, "192.168.0.11/24/eth0"))))) == "False AddressConflict"


def test_new_cluster_names_what_it_lacks() -> None:
    assert ready(world(secret=None)) == "False SecretNotFound"
    assert ready(world(cluster(group("cluster", "node1", "typo")))) == "False NodeNotFound"
    assert ready(world(agents={})) == "False NoAgent"


@pytest.mark.parametrize(
    "problem",
    [
        fault("Service", "Failed", "ImpairsService", "ServiceFailed"),
        fault("Service", "NotAllowed", "ImpairsService", "ServiceNotAllowed"),
        fault("Address", "NoInterface", "RanksLower", "AddressFailed"),
        fault("Check", "Failed", "RanksLower", "CheckFailed"),
        fault("Gateway", "NoNAT", "RanksLower", "NoNAT"),
        fault("Configuration", "Deferred", "ImpairsService", "Deferred"),
    ],
    ids=lambda problem: problem[-1],
)
def test_fault_counts_on_the_owner_and_is_a_warning_on_a_standby(problem: Fault) -> None:
    assert ready(with_ssh(owner=problem)) == f"False {problem[-1]}"
    assert ready(with_ssh(standby=problem)) == f"True {problem[-1]}"


def test_service_that_is_down_on_the_owner() -> None:
    assert ready(with_ssh(owner=fault("Service", "Failed", "RisksOutage", "ServiceFailed"))) == "False ServiceFailed"


def test_pods_of_a_tenant_do_not_count() -> None:
    assert ready(with_ssh(owner=fault("Check", "Failed", "None", "CheckFailed"))) == "True CheckFailed"


def test_unit_that_no_member_has_is_the_reason_for_no_owner() -> None:
    absent = fault("Service", "Absent", "BlocksTakeover", "ServiceFailed")
    entries = (node_entry(node, problems=(absent,), cluster=("Standby", None)) for node in ("node1", "node2"))
    assert ready(reported(WITH_SSH, *entries)) == "False ServiceFailed"


@pytest.mark.parametrize("lacking", ["addresses", "services"])
def test_owner_must_have_everything_except_just_after_a_move(lacking: str) -> None:
    record = SERVED | {lacking: [], "since": at(1)}
    assert ready(with_ssh(record=record)) == "False Starting"
    was_ready = carried_out(with_ssh())
    assert ready(with_ssh(record=record, before=was_ready)).startswith("True")
    assert ready(with_ssh(record=record | {"since": at(60)}, before=was_ready)) == "False Starting"


def test_unit_that_has_only_just_started_does_not_count() -> None:
    observed = with_ssh()
    observed.cluster["status"]["nodes"][0]["groups"][0]["undecided"] = ["ssh.service"]
    assert ready(observed) == "False Starting"


def test_edit_waits_for_the_owner_and_not_for_a_standby_that_is_off() -> None:
    observed = edited(working(), cluster())
    assert ready(observed) == "False Pending"
    observed.cluster["status"]["nodes"][0] = node_entry("node1", 4, {"node2": 60}, cluster=("Owner", "node1"))
    assert ready(observed) == "True NoStandby"


def test_members_of_a_new_cluster_are_not_down_at_first() -> None:
    assert conditions(plan_for(world()))["Degraded"] == ("Unknown", "NotRunning")
    observed = reported(carried_out(world()), node_entry("node1", cluster=("Listening", None)))
    for age_s, reason in ((1, "NotRunning"), (60, "MemberDown")):
        for config_map in observed.config_maps:
            config_map["metadata"]["creationTimestamp"] = at(age_s)
        assert conditions(plan_for(observed))["Degraded"][1] == reason


def test_return_of_a_member_is_one_event() -> None:
    def step(were_down: frozenset[str], state: str, **dead: int) -> tuple[frozenset[str], bool]:
        observed = dataclasses.replace(working(), were_down=were_down)
        observed.cluster["status"]["nodes"][0] = node_entry("node1", dead_for_s=dead, cluster=(state, "node1"))
        planned = plan_for(observed)
        return planned.down, any(event["reason"] == "MemberReturned" for event in planned.events)

    down = frozenset({"node2"})
    assert step(frozenset(), "Owner", node2=5) == (down, False)
    assert step(down, "Listening") == (down, False)
    assert step(down, "Owner") == (frozenset(), True)
    assert step(frozenset(), "Owner") == (frozenset(), False)


def test_unicast_follows_a_node_while_an_edit_is_rejected() -> None:
    addresses = {"node1": ("10.0.0.1",), "node2": ("10.0.0.2",)}
    rejected = edited(carried_out(world(cluster(unicast=True), addresses=addresses)), cluster(colour="red"))
    assert plan_for(rejected).apply == ()
    addresses["node2"] = ("10.0.0.9",)
    assert [config and config.nodes for config in map(manifests.config_of, plan_for(rejected).apply)] == [addresses] * 2
