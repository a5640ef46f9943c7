"""Which Node gets the label of `labelOwner`. tests/chart/test_owner_labels.py writes it to a real API server."""

from __future__ import annotations

import dataclasses

import pytest

from vyos_operator.controllers import owner_labels
from vyos_operator.controllers.cluster.observed import World
from vyos_operator.controllers.cluster.plan import assess

from ..worlds import (
    Json,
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

KEY = "owner.cluster.vyos.io/edge.cluster"
ON = {"labelOwner": True}


def labeled() -> World:
    return working(body=cluster(group() | ON))


def test_agents_get_the_same_configuration() -> None:
    assert [body["data"] for body in labeled().config_maps] == [body["data"] for body in working().config_maps]


def test_released_group_has_no_label() -> None:
    entries = (node_entry(node, cluster=("Standby", None)) for node in ("node1", "node2"))
    assert owner_labels.wanted(assess(reported(labeled(), *entries, groups=(owned("node1"),)))) == {}


def test_split_brain_labels_the_recorded_owner() -> None:
    pairs = (("node1", "node2"), ("node2", "node1"))
    entries = (node_entry(node, dead_for_s={peer: 60}, cluster=("Owner", node)) for node, peer in pairs)
    assert owner_labels.wanted(assess(reported(labeled(), *entries, groups=(owned("node2"),)))) == {KEY: "node2"}


@pytest.mark.parametrize("lost", [{"node1"}, {"node1", "node2"}], ids=len)
def test_owner_that_cannot_report_keeps_the_label(lost: set[str]) -> None:
    assert owner_labels.wanted(assess(dataclasses.replace(labeled(), lost=frozenset(lost)))) == {KEY: "node1"}


@pytest.mark.parametrize(
    "edit",
    [
        cluster(paused=True),
        cluster(group("renamed") | ON, interfaces=[]),
        cluster(group() | {"maintenance": ["node2"]}, interfaces=[]),
    ],
)
def test_spec_that_is_not_applied_keeps_the_label(edit: Json) -> None:
    assert owner_labels.wanted(assess(carried_out(edited(labeled(), edit)))) == {KEY: "node1"}


@pytest.mark.parametrize(("length", "accepted"), [(63, "True"), (64, "False")])
def test_names_must_fit_into_a_key(length: int, accepted: str) -> None:
    body = cluster(group("g" * (length - len("edge."))) | ON)
    assert conditions(plan_for(world(body)))["Accepted"][0] == accepted


def test_missing_permission_is_reported() -> None:
    def reasons(observed: World, *present: str) -> list[str]:
        return [problem.reason for problem in owner_labels.unwritable(assess(observed), present)]

    assert reasons(labeled()) == reasons(working(), KEY) == ["OwnerLabelsDisabled"]
    assert reasons(working(), "owner.cluster.vyos.io/edge2.cluster") == []


def test_new_leader_keeps_labels_until_it_has_planned_their_cluster() -> None:
    nodes = {"node1": {KEY: "true"}}
    assert owner_labels.changes({"edge": None}, nodes) == {}
    assert owner_labels.changes({"other": None}, nodes) == {"node1": {KEY: None}}
