"""Which Node gets the label of `labelOwner`. tests/chart/test_owner_labels.py writes it to a real API server."""

from __future__ import annotations

import dataclasses

import pytest

from vyos_operator import owner_labels
from vyos_operator.observed import World
from vyos_operator.plan import plan_for

from ..worlds import Json, carried_out, cluster, conditions, edited, group, node_entry, owned, reported, working, world

KEY = "owner.cluster.vyos.io/edge.cluster"
ON = {"labelOwner": True}


def labeled() -> World:
    return working(body=cluster(group() | ON), may_label_nodes=True)


def test_agents_get_the_same_configuration() -> None:
    assert [body["data"] for body in labeled().config_maps] == [body["data"] for body in working().config_maps]


def test_released_group_has_no_label() -> None:
    entries = (node_entry(node, cluster=("Standby", None)) for node in ("node1", "node2"))
    assert plan_for(reported(labeled(), *entries, groups=(owned("node1"),))).owner_labels == {}


def test_split_brain_labels_the_recorded_owner() -> None:
    pairs = (("node1", "node2"), ("node2", "node1"))
    entries = (node_entry(node, dead={peer: 60}, cluster=("Owner", node)) for node, peer in pairs)
    assert plan_for(reported(labeled(), *entries, groups=(owned("node2"),))).owner_labels == {KEY: "node2"}


@pytest.mark.parametrize("lost", [{"node1"}, {"node1", "node2"}], ids=len)
def test_owner_that_cannot_report_keeps_the_label(lost: set[str]) -> None:
    assert plan_for(dataclasses.replace(labeled(), lost=frozenset(lost))).owner_labels == {KEY: "node1"}


@pytest.mark.parametrize(
    "edit",
    [
        cluster(paused=True),
        cluster(group("renamed") | ON, interfaces=[]),
        cluster(group() | {"maintenance": ["node2"]}, interfaces=[]),
    ],
)
def test_spec_that_is_not_applied_keeps_the_label(edit: Json) -> None:
    assert plan_for(carried_out(edited(labeled(), edit))).owner_labels == {KEY: "node1"}


@pytest.mark.parametrize(("length", "accepted"), [(63, "True"), (64, "False")])
def test_names_must_fit_into_a_key(length: int, accepted: str) -> None:
    body = cluster(group("g" * (length - len("edge."))) | ON)
    assert conditions(plan_for(world(body)))["Accepted"][0] == accepted


def test_missing_permission_is_reported() -> None:
    for affected in (working(body=cluster(group() | ON)), working(owner_labels={KEY})):
        assert conditions(plan_for(affected))["Degraded"] == ("True", "OwnerLabelsDisabled")
    for healthy in (labeled(), working(owner_labels={"owner.cluster.vyos.io/edge2.cluster"})):
        assert conditions(plan_for(healthy))["Degraded"] == ("False", "Healthy")


def test_new_leader_keeps_labels_until_it_has_planned_their_cluster() -> None:
    nodes = [{"metadata": {"name": "node1", "labels": {KEY: "true"}}}]
    assert owner_labels.changes({"edge": None}, nodes) == {}
    assert owner_labels.changes({"other": None}, nodes) == {"node1": {KEY: None}}
