"""A node that is removed from the spec keeps its heartbeat keys for the handover, and never gets a later one."""

from __future__ import annotations

import contextlib
import dataclasses
import datetime
from typing import Any

import pytest

from vyos_api.keys import sealed_keys
from vyos_api.keys.heartbeat_key import heartbeat_key
from vyos_api.keys.key_set import KeySet
from vyos_operator.controllers.cluster.observed import Plan

from ..worlds import (
    PRIVATE_KEYS,
    SECRET,
    Json,
    carried_out,
    cluster,
    edited,
    group,
    names,
    node_entry,
    opened,
    owned,
    plan_for,
    reported,
    secret,
    stored,
    world,
)

WITH_NODE1 = group("cluster", "node1", "node2", "node3")
WITHOUT_NODE1 = group("cluster", "node2", "node3")
OLD, NEW, NEWER = (heartbeat_key(text.encode(), "edge") for text in (SECRET, "new", "newer"))
ROUNDS = 10
"""More plans than two key rotations need."""


class Routers:
    """A cluster of three whose agents report the keys that they can decrypt. node1 begins as the owner."""

    def __init__(self) -> None:
        self.world = stored(carried_out(world(cluster(WITH_NODE1))))
        self.node1_state = "Owner"
        self.node1_public_key = sealed_keys.public_key(PRIVATE_KEYS["node1"])
        self.known_to_node1: set[bytes] = set()
        """Every key that node1 could decrypt at any time."""
        self._secret_version = 1
        self.run()

    def edit(self, members: Json, **spec: Any) -> None:
        self.world = edited(self.world, cluster(members, **spec))

    def change_secret(self, text: str) -> None:
        self.world = dataclasses.replace(self.world, secret=secret(secret=text))

    def restart_node1(self, monkeypatch: pytest.MonkeyPatch) -> None:
        """Give node1 a new key pair, as a restart of its agent does."""
        monkeypatch.setitem(PRIVATE_KEYS, "node1", sealed_keys.new_private_key())
        self.node1_public_key = sealed_keys.public_key(PRIVATE_KEYS["node1"])

    def run(self, *, after_s: float = 0, rounds: int = ROUNDS) -> None:
        """Let time pass, and then let the agents and the operator take turns. No plan remembers an earlier one."""
        self.world = dataclasses.replace(self.world, now=self.world.now + datetime.timedelta(seconds=after_s))
        for _ in range(rounds):
            self.world = reported(self.world, *map(self._entry, PRIVATE_KEYS), groups=(owned("node2"),))
            self.carry_out(plan_for(self.world))

    def carry_out(self, plan: Plan) -> None:
        if "Secret/edge" in names(plan.apply):
            self._secret_version += 1
        self.world = stored(carried_out(self.world, plan), str(self._secret_version))
        self.known_to_node1.update(self.keys("node1"))

    def keys(self, node: str) -> list[bytes]:
        """Return the keys that a node can decrypt now."""
        key_set = self._key_set(node)
        return [key.secret for key in key_set.keys] if key_set else []

    def condition(self, kind: str) -> Json:
        return next(entry for entry in self.world.cluster["status"]["conditions"] if entry["type"] == kind)

    def _key_set(self, node: str) -> KeySet | None:
        if f"ConfigMap/edge.{node}" not in names(self.world.config_maps):
            return None
        with contextlib.suppress(sealed_keys.SealedKeysError):
            return opened(self.world, node)
        return None

    def _entry(self, node: str) -> Json:
        state = {"node1": self.node1_state, "node2": "Owner", "node3": "Standby"}[node]
        entry = node_entry(node, self.world.cluster["metadata"]["generation"], cluster=(state, "node2"))
        entry["publicKey"] = self.node1_public_key if node == "node1" else sealed_keys.public_key(PRIVATE_KEYS[node])
        if key_set := self._key_set(node):
            entry |= {"sendKey": key_set.send.id, "acceptKeys": [key.id for key in key_set.keys]}
        return entry


def removed_with_new_secret() -> Routers:
    """Return a cluster after one edit has removed the owner, node1, and changed the secret."""
    routers = Routers()
    routers.edit(WITHOUT_NODE1)
    routers.change_secret("new")
    routers.run()
    return routers


def overdue() -> Routers:
    """Return a cluster that has changed its key, while the removed node1 still says that it is the owner."""
    routers = removed_with_new_secret()
    routers.run(after_s=60)
    assert routers.keys("node2") == [NEW]
    return routers


def test_rotation_waits_for_the_handover_of_a_removed_owner() -> None:
    routers = removed_with_new_secret()
    assert routers.keys("node1") == routers.keys("node2") == [OLD]
    assert routers.condition("Programmed")["reason"] == "RotatingKey"
    assert "node1" in routers.condition("Programmed")["message"]
    assert routers.condition("Degraded")["status"] == "False"

    routers.node1_state = "Standby"
    routers.run()
    assert routers.keys("node2") == [NEW]
    assert routers.known_to_node1 == {OLD}
    assert routers.condition("Programmed")["status"] == "True"


def test_owner_that_stays_a_member_gets_the_new_key_at_once() -> None:
    routers = Routers()
    routers.change_secret("new")
    routers.run()
    assert routers.keys("node1") == routers.keys("node2") == [NEW]


def test_rotation_does_not_wait_for_a_removed_standby_that_later_claims_the_group() -> None:
    routers = Routers()
    routers.edit(WITHOUT_NODE1)
    routers.change_secret("new")
    for state in ("Standby", "Owner") * ROUNDS:
        routers.node1_state = state
        routers.run(rounds=1)
    assert routers.keys("node2") == [NEW]
    assert routers.known_to_node1 == {OLD}


def test_rotation_does_not_wait_for_a_removed_owner_that_is_down() -> None:
    routers = Routers()
    routers.world = dataclasses.replace(routers.world, lost=frozenset({"node1"}))
    routers.edit(WITHOUT_NODE1)
    routers.change_secret("new")
    routers.run()
    assert routers.keys("node2") == [NEW]
    assert routers.condition("Degraded")["status"] == "False"


@pytest.mark.threat("AGENT-12")
def test_wait_for_a_removed_owner_ends_and_degraded_names_it() -> None:
    routers = removed_with_new_secret()
    routers.run(after_s=59)
    assert routers.keys("node2") == [OLD]
    assert routers.condition("Degraded")["status"] == "False"
    assert plan_for(routers.world).requeue_s == 1

    routers.run(after_s=1)
    assert routers.keys("node2") == [NEW]
    assert routers.known_to_node1 == {OLD}
    assert routers.condition("Degraded")["reason"] == "HandoverOverdue"
    assert "node1" in routers.condition("Degraded")["message"]
    assert routers.condition("Programmed")["status"] == routers.condition("FailoverReady")["status"] == "True"

    routers.node1_state = "Standby"
    routers.run()
    assert routers.condition("Degraded")["status"] == "False"


def test_wait_does_not_begin_again_after_a_new_public_key_or_a_rejected_edit(monkeypatch: pytest.MonkeyPatch) -> None:
    routers = removed_with_new_secret()
    routers.restart_node1(monkeypatch)
    routers.run(after_s=30)
    routers.edit(WITHOUT_NODE1 | {"maintenance": ["node3"]}, colour="red")
    routers.run()
    routers.edit(WITHOUT_NODE1)
    routers.run(after_s=30)
    assert routers.keys("node2") == [NEW]


def test_wait_ends_if_the_previous_leader_had_a_clock_that_was_ahead() -> None:
    routers = removed_with_new_secret()
    routers.run(after_s=-3600)
    assert routers.keys("node2") == [NEW]


@pytest.mark.parametrize(("text", "after_s"), [("new", 0), (SECRET, 3600)], ids=["new secret", "same secret"])
def test_restarted_agent_of_a_removed_owner_gets_its_old_key(
    text: str, after_s: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Without keys, its daemon would not apply the configuration that makes it hand over."""
    routers = Routers()
    routers.edit(WITHOUT_NODE1)
    routers.change_secret(text)
    routers.run()
    routers.restart_node1(monkeypatch)
    routers.run(after_s=after_s)
    assert routers.keys("node1") == [OLD]


def test_new_label_does_not_keep_the_old_key_from_a_restarted_agent(monkeypatch: pytest.MonkeyPatch) -> None:
    routers = Routers()
    routers.edit(WITHOUT_NODE1)
    routers.world.cluster["metadata"]["labels"] = {"version": "2"}
    routers.run()
    routers.restart_node1(monkeypatch)
    routers.run()
    assert routers.keys("node1") == [OLD]


@pytest.mark.threat("AGENT-11")
@pytest.mark.parametrize("spec", [{}, {"paused": True}, {"colour": "red"}], ids=["applied", "paused", "rejected"])
def test_removed_node_gets_no_new_key_with_a_new_public_key(spec: Json, monkeypatch: pytest.MonkeyPatch) -> None:
    routers = overdue()
    routers.edit(WITHOUT_NODE1, **spec)
    routers.restart_node1(monkeypatch)
    routers.run()
    assert routers.known_to_node1 == {OLD}
    assert routers.condition("Degraded")["reason"] == "HandoverOverdue"


def test_removed_node_gets_no_new_key_if_the_operator_stops_between_two_writes() -> None:
    """The key Secret is written before the ConfigMaps, which say who is a member once the cluster is paused."""
    routers = Routers()
    routers.node1_state = "Standby"
    routers.run()
    routers.edit(WITHOUT_NODE1)
    routers.change_secret("new")
    done = plan_for(routers.world)
    routers.carry_out(Plan(apply=tuple(body for body in done.apply if body["kind"] == "Secret")))
    routers.edit(WITHOUT_NODE1, paused=True)
    routers.run()
    assert routers.known_to_node1 == {OLD}


@pytest.mark.threat("AGENT-11")
@pytest.mark.parametrize("rounds", range(1, 7))
def test_node_removed_during_a_rotation_gets_no_key_of_the_next_secret(rounds: int) -> None:
    routers = Routers()
    routers.change_secret("new")
    routers.run(rounds=rounds)
    routers.edit(WITHOUT_NODE1)
    routers.change_secret("newer")
    routers.run()
    for sender, receiver in (("node1", "node2"), ("node2", "node1")):
        sender_keys = opened(routers.world, sender)
        assert sender_keys is not None
        assert sender_keys.send.secret in routers.keys(receiver), "the handover needs heartbeats in both directions"
    routers.run(after_s=60, rounds=2 * ROUNDS)
    assert routers.keys("node2") == [NEWER]
    assert NEWER not in routers.known_to_node1


def test_removed_node_gets_no_key_from_a_recreated_key_secret() -> None:
    routers = removed_with_new_secret()
    routers.world = dataclasses.replace(routers.world, key_secret=None)
    routers.run()
    assert routers.keys("node2") == [NEW]
    assert routers.known_to_node1 == {OLD}


def test_invalid_public_key_of_a_removed_node_does_not_affect_programmed() -> None:
    routers = Routers()
    routers.edit(WITHOUT_NODE1)
    routers.node1_public_key = "A" * 43 + "="
    routers.run()
    assert routers.condition("Programmed")["status"] == "True"


def test_deleting_the_node_ends_degraded_even_if_it_registers_again() -> None:
    routers = overdue()
    all_nodes = routers.world.nodes
    for nodes in (all_nodes - {"node1"}, all_nodes):
        routers.world = dataclasses.replace(routers.world, nodes=nodes)
        routers.run()
        assert routers.condition("Degraded")["status"] == "False"


def test_node_that_is_added_again_gets_the_new_key_and_a_new_wait() -> None:
    routers = overdue()
    routers.edit(WITH_NODE1)
    routers.run()
    assert routers.keys("node1") == [NEW]
    assert routers.condition("Degraded")["status"] == "False"

    routers.edit(WITHOUT_NODE1)
    routers.change_secret("newer")
    routers.run()
    assert routers.keys("node2") == [NEW]
