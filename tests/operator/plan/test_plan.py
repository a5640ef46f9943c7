"""The objects and status that the operator writes for a given state (World -> Plan), without an API server."""

import dataclasses
import json
from typing import Any

import pytest

from vyos_operator.controllers.cluster.observed import Plan, World
from vyos_operator.controllers.cluster.spec.address_conflicts import AddressRequest

from ..worlds import (
    NOW,
    Golden,
    at,
    carried_out,
    claim,
    cluster,
    conditions,
    edited,
    group,
    message,
    names,
    node_entry,
    owned,
    plan_for,
    reported,
    secret,
    working,
    world,
)


@pytest.mark.threat("EDITOR-5")
@pytest.mark.parametrize(
    ("observed", "status", "reason"),
    [
        pytest.param(world(), "True", "Accepted", id="good"),
        pytest.param(world(cluster(preSharedSecret={"value": "x" * 16})), "True", "Accepted", id="secret by value"),
        pytest.param(world(cluster(deadInterval="6s")), "False", "InvalidSpec", id="what an older CRD let through"),
        pytest.param(world(cluster(colour="red")), "False", "InvalidSpec", id="newer CRD"),
        pytest.param(
            world(cluster(group(), group("two", "node2", "node1"))),
            "False",
            "InvalidSpec",
            id="one address in two groups",
        ),
        pytest.param(world(secret=None), "False", "SecretNotFound", id="no Secret"),
        pytest.param(world(secret=secret(other="x")), "False", "SecretNotFound", id="no key"),
        pytest.param(world(secret={"metadata": {}}), "False", "SecretNotFound", id="no data"),
        pytest.param(world(secret=secret(secret="")), "False", "InvalidSecret", id="empty"),
        pytest.param(world(secret=secret(secret="x" * 1025)), "False", "InvalidSecret", id="too big"),
        pytest.param(world(nodes=frozenset({"node1"})), "True", "NodeNotFound", id="no such node"),
        pytest.param(world(agents={"node2": None}), "True", "NoAgent", id="no agent on a node"),
        pytest.param(
            world(agents={}, lost=frozenset({"node1", "node2"})), "True", "Accepted", id="all Nodes are silent"
        ),
        pytest.param(world(agents={}, nodes=frozenset({"node1"})), "True", "NodeNotFound", id="both wrong"),
        pytest.param(
            world(other_claims=(claim("old", wanted="node2:192.168.0.123", created="2026-11-24T10:00:00Z"),)),
            "False",
            "AddressConflict",
            id="an older one asks for it",
        ),
        pytest.param(
            world(other_claims=(claim("young", wanted="node2:192.168.0.123", created="2026-11-24T11:30:00Z"),)),
            "True",
            "Accepted",
            id="a younger one asks for it",
        ),
        pytest.param(
            world(other_claims=(claim("young", held_="node1:192.168.0.123 node2:192.168.0.123", created="2027"),)),
            "False",
            "AddressConflict",
            id="a younger one holds it",
        ),
    ],
)
def test_accepted_condition(observed: World, status: str, reason: str, golden: Golden) -> None:
    done = plan_for(observed)
    assert conditions(done)["Accepted"] == (status, reason)
    golden(message(done, "Accepted").partition(":")[0] if reason == "InvalidSpec" else message(done, "Accepted"))
    if status == "False":
        assert (done.apply, done.delete, done.prune, done.holds) == ((), (), (), None)
        assert conditions(done)["Programmed"] == ("False", "NotAccepted")
        assert conditions(done)["Available"] == ("False", "Pending")
        assert conditions(done)["Degraded"] == ("Unknown", "NotRunning"), (
            "a cluster that does not run yet must not be reported as healthy"
        )
    else:
        assert names(done.apply) == ["Secret/edge", "ConfigMap/edge.node1", "ConfigMap/edge.node2"]
        assert conditions(done)["Programmed"] == ("False", "Pending")
    (event,) = done.events
    assert (event["reason"], event["type"]) == (reason, "Normal" if reason == "Accepted" else "Warning")
    assert message(done, "Accepted") in event["note"]


@pytest.mark.parametrize(
    ("members", "has_run", "reason"),
    [
        pytest.param(("node2", "node3"), False, "AddressConflict", id="a node in common"),
        pytest.param(("node3", "node4"), False, "Accepted", id="other nodes"),
        pytest.param(("node2", "node3"), True, "Accepted", id="both had it before the upgrade"),
    ],
)
def test_host_service_of_another_cluster(members: tuple[str, ...], has_run: bool, reason: str) -> None:
    other = world(cluster(group("web", *members, services=("192.168.0.9/24/eth0", "haproxy")), name="web"))
    held = carried_out(other).held
    observed = world(cluster(group(services=("192.168.0.123/24/eth0", "haproxy.service"))))
    if has_run:
        observed = carried_out(observed)
    done = plan_for(dataclasses.replace(observed, other_claims=(AddressRequest("web", "2020", held, held),)))
    assert conditions(done)["Accepted"][1] == reason
    assert message(done, "Accepted").startswith("spec.groups[0].services[1]") == (reason != "Accepted")


def test_event_about_a_cluster_scoped_object_is_created_once() -> None:
    (event,) = plan_for(world()).events
    assert event["metadata"]["namespace"] == "default"
    assert event["regarding"] == {
        "apiVersion": "cluster.vyos.io/v1alpha1",
        "kind": "VyosCluster",
        "name": "edge",
        "uid": world().cluster["metadata"]["uid"],
    }
    assert (event["eventTime"], event["action"]) == ("2026-11-24T12:00:00.000000Z", "Accepted")
    (again,) = plan_for(world(now=NOW.replace(minute=9))).events
    assert again["metadata"]["name"] == event["metadata"]["name"]
    assert plan_for(carried_out(world())).events == ()


def test_plan_is_empty_after_it_was_carried_out() -> None:
    after = carried_out(carried_out(world()))  # the second plan ends the grace period of the new members
    assert plan_for(after) == Plan(holds=plan_for(after).holds)
    refused = carried_out(world(secret=None))
    assert plan_for(refused) == Plan()
    healthy = carried_out(working())
    assert plan_for(healthy) == Plan(holds=plan_for(healthy).holds, events=plan_for(healthy).events), (
        "the Events of ownership are planned each time, and their names prevent duplicates"
    )


def test_witness_lease_is_written_before_a_newer_configuration() -> None:
    before = world(cluster(quorum="Witness"))
    assert names(plan_for(before).apply) == [
        *("Lease/edge", "Secret/edge", "ConfigMap/edge.node1", "ConfigMap/edge.node2"),
    ]
    after = carried_out(before)
    assert after.witness is not None
    assert after.witness["metadata"]["annotations"] == {
        "cluster.vyos.io/members": "node1,node2",
        "cluster.vyos.io/generation": "3",
    }
    assert plan_for(after).apply == ()
    assert names(plan_for(dataclasses.replace(after, witness=None)).apply) == ["Lease/edge"]
    newer = edited(after, cluster(group("cluster", "node1", "node2", "node3"), quorum="Witness"))
    assert names(plan_for(newer).apply)[0] == "Lease/edge"
    refused = edited(after, cluster(quorum="Witness", deadInterval="1s"))
    assert plan_for(refused).apply == (), "the members keep their configuration, so it must stay the newest"


def test_cluster_that_is_being_deleted_is_not_changed() -> None:
    body = cluster()
    body["metadata"]["deletionTimestamp"] = at(1)
    assert plan_for(world(body)) == Plan()


def test_cordon_is_sent_only_to_the_cordoned_member_if_configured() -> None:
    def configs(observed: World) -> dict[str, bool]:
        applied = plan_for(observed).apply
        read = [json.loads(b["data"]["config.json"]) for b in applied if b["kind"] == "ConfigMap"]
        return {config["node"]: config.get("standby", False) for config in read}

    for wanted, expected in (("Ignore", {}), ("Standby", {"node1": True})):
        before = carried_out(world(cluster(onCordon=wanted)))
        cordoned = dataclasses.replace(before, cordoned=frozenset({"node1", "node9"}))
        assert configs(cordoned) == expected
        after = carried_out(cordoned)
        assert configs(after) == {}, "an unchanged cordon must not be written again"
        assert configs(dataclasses.replace(after, cordoned=frozenset())) == dict.fromkeys(expected, False)


@pytest.mark.threat("EDITOR-6")
def test_invalid_edit_keeps_the_previous_configuration_and_its_conditions(golden: Golden) -> None:
    before = carried_out(working())
    done = plan_for(edited(before, cluster(group("new", "node1", "node3"), colour="red")))
    assert conditions(done) == {
        "Ready": ("False", "InvalidSpec"),
        "Accepted": ("False", "InvalidSpec"),
        "Programmed": ("False", "NotAccepted"),
        "Available": ("True", "Available"),
        "Verified": ("True", "Verified"),
        "FailoverReady": ("True", "Ready"),
        "Degraded": ("False", "Healthy"),
        "Stalled": ("True", "InvalidSpec"),
    }
    golden(message(done, "Programmed"))
    assert (done.apply, done.delete, done.prune) == ((), (), ())
    assert done.status is not None
    assert (done.status["owners"], done.status["members"]) == ("cluster=node1", "2/2")


def test_edit_updates_all_members_and_deletes_objects_of_removed_ones() -> None:
    before = carried_out(
        reported(
            carried_out(
                world(cluster(group("cluster", "node1", "node2", "node3"), group("b", services=("10.0.0.1/8/eth0",))))
            ),
            node_entry("node1"),
            node_entry("node2"),
            node_entry("node3"),
            groups=(owned("node1"), owned("node2", "b")),
        )
    )
    done = plan_for(edited(before, cluster()))
    assert names(done.apply) == ["ConfigMap/edge.node1", "ConfigMap/edge.node2"]
    assert [(r.kind.name, r.namespace, r.name, r.uid) for r in done.delete] == [
        ("ConfigMap", "agents", "edge.node3", "edge.node3")
    ]
    assert done.prune == ("vyos-cluster-node-node3", "vyos-cluster-group-b")
    assert {json.loads(b["data"]["config.json"])["generation"] for b in done.apply} == {4}


def test_labels_and_annotations_without_a_prefix_are_copied() -> None:
    before = carried_out(world())
    marks = {"team": "net", "app.kubernetes.io/instance": "argo", "kustomize.toolkit.fluxcd.io/name": "flux"}
    body = dict(before.cluster)
    body["metadata"] = {**body["metadata"], "labels": marks, "annotations": {"cost-centre": "7", "example.org/x": "y"}}
    marked = dataclasses.replace(before, cluster=body)
    done = plan_for(marked)
    assert names(done.apply) == ["Secret/edge", "ConfigMap/edge.node1", "ConfigMap/edge.node2"]
    for child in done.apply:
        meta = child["metadata"]
        assert {key: text for key, text in meta["labels"].items() if not key.startswith("cluster.vyos.io/")} == {
            "team": "net"
        }
        assert meta["annotations"]["cost-centre"] == "7"
        assert "example.org/x" not in meta["annotations"]
    assert plan_for(carried_out(marked, done)).apply == ()


def test_only_the_known_version_of_an_object_is_replaced() -> None:
    """Another operator may have written a newer version, which this one does not know yet."""
    before = carried_out(world())
    seen = tuple({**b, "metadata": {**b["metadata"], "resourceVersion": "7"}} for b in before.config_maps)
    done = plan_for(edited(dataclasses.replace(before, config_maps=seen), cluster(keepaliveInterval="2s")))
    assert [body["metadata"].get("resourceVersion") for body in done.apply] == ["7", "7"]
    assert all("resourceVersion" not in body["metadata"] for body in plan_for(world()).apply)


def test_foreign_config_map_with_the_operators_label_is_not_deleted() -> None:
    foreign = {"metadata": {"name": "notes", "uid": "n", "labels": {"cluster.vyos.io/cluster": "edge"}}, "data": {}}
    assert plan_for(world(config_maps=(foreign,))).delete == ()


@pytest.mark.parametrize(
    "damage",
    [
        pytest.param({"data": {"config.json": "{}"}}, id="content"),
        pytest.param({"data": None}, id="no content"),
        pytest.param({"metadata": {"name": "edge.node1", "labels": {}}}, id="labels"),
    ],
)
def test_damaged_config_map_is_replaced(damage: dict[str, Any]) -> None:
    before = carried_out(world())
    broken = tuple({**b, **damage} if b["metadata"]["name"] == "edge.node1" else b for b in before.config_maps)
    assert names(plan_for(dataclasses.replace(before, config_maps=broken)).apply) == ["ConfigMap/edge.node1"]


def test_foreign_labels_and_annotations_are_kept() -> None:
    before = carried_out(world())
    added = tuple(
        {
            **b,
            "data": {**b["data"], "notes": "x"},
            "metadata": {**b["metadata"], "labels": {**b["metadata"]["labels"], "a": "b"}},
        }
        for b in before.config_maps
    )
    assert plan_for(dataclasses.replace(before, config_maps=added)).apply == ()


def test_transition_time_changes_only_with_the_condition_status() -> None:
    first = carried_out(world())
    later = dataclasses.replace(
        working(), cluster={**working().cluster, "metadata": first.cluster["metadata"]}, now=NOW.replace(hour=13)
    )
    times = {c["type"]: c["lastTransitionTime"] for c in (plan_for(later).status or {})["conditions"]}
    assert times == {
        "Ready": "2026-11-24T13:00:00Z",
        "Accepted": "2026-11-24T12:00:00Z",
        "Programmed": "2026-11-24T13:00:00Z",
        "Available": "2026-11-24T13:00:00Z",
        "Verified": "2026-11-24T13:00:00Z",
        "FailoverReady": "2026-11-24T13:00:00Z",
        "Degraded": "2026-11-24T13:00:00Z",
    }, "nothing is reconciling any more"
