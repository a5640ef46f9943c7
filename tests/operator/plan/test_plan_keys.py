"""The keys that the operator gives to the members: normally one.

A change takes several steps, each of which waits for members.
"""

import base64
import copy
import dataclasses
from typing import Any

import pytest

from vyos_operator.controllers.cluster.observed import Absence, Plan, World

from ..worlds import (
    SECRET,
    Golden,
    at,
    carried_out,
    cluster,
    conditions,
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


def answered(before: World, send: int, accept: tuple[int, ...]) -> World:
    """Return the world after both members have reported which keys they use."""
    runs = {"sendKey": send, "acceptKeys": list(accept)}
    entries = (
        node_entry("node1", cluster=("Owner", "node1")) | runs,
        node_entry("node2", cluster=("Standby", "node1")) | runs,
    )
    return reported(before, *entries, groups=(owned("node1"),))


def rotation_begun() -> World:
    """Return the world after the Secret has changed, and both members must accept a second key."""
    changed = dataclasses.replace(working(), secret=secret(secret="another"))
    return carried_out(answered(changed, send=1, accept=(1,)))


def ran(before: World, dead: dict[str, dict[str, int]] | None = None, **keys: tuple[int, tuple[int, ...]]) -> World:
    """Return the world after these members have reported their keys, and the peers that are dead for so many seconds.

    The other entries stay unchanged.
    """
    body = copy.deepcopy(dict(before.cluster))
    for entry in body["status"]["nodes"]:
        if entry["name"] in keys:
            send, accept = keys[entry["name"]]
            missed = (dead or {}).get(entry["name"], {})
            away = [
                {"kind": "Peer", "name": n, "state": "Dead", "effect": "None", "since": at(s)}
                for n, s in missed.items()
            ]
            entry |= {"sendKey": send, "acceptKeys": list(accept), "deviations": away}
    return dataclasses.replace(before, cluster=body)


def next_message(before: World, done: Plan, kind: str) -> str:
    """Return the message of a condition after the plan was carried out."""
    conditions = carried_out(before, done).cluster["status"]["conditions"]
    return str(next(c["message"] for c in conditions if c["type"] == kind))


GONE: dict[str, dict[str, Any]] = {
    "its Node is silent": {"lost": frozenset({"node2"})},
    "its Node is gone": {"nodes": frozenset({"node1"})},
}
"""The state of node2's Node."""


class TestKeys:
    def test_recreated_cluster_gets_a_new_key(self) -> None:
        before = carried_out(world())
        reborn = dataclasses.replace(before, cluster=cluster(uid="99999999-2222-3333-4444-555555555555"))
        done = plan_for(reborn)
        assert conditions(done)["Accepted"] == ("True", "Accepted")
        assert names(done.apply) == ["Secret/edge", "ConfigMap/edge.node1", "ConfigMap/edge.node2"]
        for body in done.apply:
            assert [o["uid"] for o in body["metadata"]["ownerReferences"]] == ["99999999-2222-3333-4444-555555555555"]
        assert done.apply[0]["data"] != (before.key_secret or {})["data"]

    def test_recreated_cluster_ignores_former_reports(self, golden: Golden) -> None:
        before = carried_out(world())
        reborn = dataclasses.replace(before, cluster=cluster(uid="9"), secret=None)
        golden(message(plan_for(reborn), "Programmed"))

    def test_changed_secret_is_rotated_in_three_steps(self) -> None:
        """A changed secret takes three steps: accept the new key, send with it, remove the old one.

        The status shows each step, which waits for every living member.
        """
        now = dataclasses.replace(working(), secret=secret(secret="another"))
        numbers = []
        for run in ((1, (1,)), (1, (1, 2)), (2, (1, 2)), (2, (2,))):
            now = answered(now, *run)
            done = plan_for(now)
            assert names(done.apply) == ([] if run == (2, (2,)) else ["Secret/edge"])
            now = carried_out(now, done)
            reasons = {c["type"]: c["reason"] for c in now.cluster["status"]["conditions"]}
            assert (reasons["Accepted"], reasons["Available"]) == ("Accepted", "Available")
            numbers.append(reasons["Programmed"])
        assert numbers == ["RotatingKey", "RotatingKey", "Programmed", "Programmed"]

    @pytest.mark.parametrize("state", ["Dead", "Left", "Unheard"])
    def test_dead_member_does_not_block_a_key_rotation(self, state: str) -> None:
        begun = rotation_begun()
        body = copy.deepcopy(dict(begun.cluster))
        entry = next(n for n in body["status"]["nodes"] if n["name"] == "node1")
        entry |= {
            "acceptKeys": [1, 2],
            "deviations": [{"kind": "Peer", "name": "node2", "state": state, "effect": "None"}],
        }
        done = plan_for(dataclasses.replace(begun, cluster=body))
        assert names(done.apply) == ["Secret/edge"], (
            "the second step must begin although node2, which is away, has not confirmed the first"
        )

    @pytest.mark.parametrize("more", GONE.values(), ids=GONE)
    def test_key_rotation_waits_for_a_member_that_its_peers_hear(self, more: dict[str, Any]) -> None:
        """A key change waits for a member whose Node is missing but which its peers still hear.

        Otherwise that member could not read frames with the new key. It would consider the sender dead, and two members
        would own the group.
        """
        begun = rotation_begun()
        half = dataclasses.replace(ran(begun, node1=(1, (1, 2))), **more)
        done = plan_for(half)
        assert "Secret/edge" not in names(done.apply), "node2 does not accept the new key yet"
        expected = (
            "The heartbeat key is being changed, step 1 of 3: the members start to accept the new key. "
            "Waiting for node2."
        )
        assert next_message(half, done, "Programmed") == expected
        both = dataclasses.replace(ran(begun, node1=(1, (1, 2)), node2=(1, (1, 2))), **more)
        assert names(plan_for(both).apply) == ["Secret/edge"], (
            "the member has confirmed the step, so its Node's state does not matter"
        )

    @pytest.mark.parametrize("more", GONE.values(), ids=GONE)
    def test_key_rotation_does_not_wait_for_a_member_that_its_peers_miss(self, more: dict[str, Any]) -> None:
        begun = rotation_begun()
        node2_dead = ran(begun, dead={"node1": {"node2": 9}}, node1=(1, (1, 2)))
        assert names(plan_for(dataclasses.replace(node2_dead, **more)).apply) == ["Secret/edge"]

    def test_old_report_of_a_dead_peer_does_not_exclude_it(self) -> None:
        """An old report of a dead peer does not exclude that peer from a key change.

        node2 is back, but node1 cannot withdraw its report, because its kube-sync does not run.
        """
        begun = rotation_begun()
        node2_dead = ran(begun, dead={"node1": {"node2": 9}}, node1=(1, (1, 2)))
        mute = Absence("has no running kube-sync", "start it", dead=False)
        done = plan_for(dataclasses.replace(node2_dead, agents={"node1": mute, "node2": None}))
        assert "Secret/edge" not in names(done.apply)

    @pytest.mark.parametrize(
        "more",
        [
            pytest.param({"lost": frozenset({"node1", "node2"})}, id="all Nodes are silent"),
            pytest.param({"nodes": frozenset()}, id="all Nodes are gone"),
            pytest.param({"agents": {}}, id="no agent has a pod"),
        ],
    )
    def test_without_reporting_agents_no_key_is_removed(self, more: dict[str, Any], golden: Golden) -> None:
        """If no agent can report, the old key is kept: node2 may be alive, and still sends with it."""
        begun = rotation_begun()
        switched = carried_out(ran(begun, node1=(1, (1, 2)), node2=(1, (1, 2))))
        half = dataclasses.replace(ran(switched, node1=(2, (1, 2)), node2=(1, (1, 2))), **more)
        done = plan_for(half)
        assert "Secret/edge" not in names(done.apply)
        golden(next_message(half, done, "Programmed"))

    def test_secret_deleted_during_a_rotation_changes_nothing(self) -> None:
        now = rotation_begun()
        done = plan_for(answered(dataclasses.replace(now, secret=None), 1, (1, 2)))
        assert conditions(done)["Accepted"] == ("False", "SecretNotFound")
        assert done.apply == ()

    @pytest.mark.parametrize("data", [None, {}, {"keys.json": "!"}, {"keys.json": base64.b64encode(b"{").decode()}])
    def test_damaged_key_secret_is_replaced(self, data: dict[str, str] | None) -> None:
        before = carried_out(world())
        assert before.key_secret is not None
        done = plan_for(dataclasses.replace(before, key_secret={**before.key_secret, "data": data}))
        assert done.apply == (plan_for(world()).apply[0],)

    def test_pre_shared_secret_is_in_no_written_object(self) -> None:
        done = plan_for(world())
        assert SECRET not in repr(done)
        assert base64.b64encode(SECRET.encode()).decode() not in repr(done)
