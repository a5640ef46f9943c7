"""The heartbeat keys in the members' ConfigMaps: who gets them, and when they are encrypted again."""

from __future__ import annotations

import copy
import dataclasses

import pytest

from vyos_api import names as shared
from vyos_api.keys import sealed_keys

from ..worlds import (
    PRIVATE_KEYS,
    Golden,
    carried_out,
    cluster,
    conditions,
    edited,
    group,
    message,
    names,
    opened,
    plan_for,
    published,
    secret,
    stored,
    working,
    world,
)

ZERO = "A" * 43 + "="
"""A public key with which everyone knows the shared secret."""


def test_member_gets_encrypted_keys_once_its_public_key_is_known() -> None:
    before = stored(carried_out(world()))
    assert opened(before, "node1") is None
    one = published(before, node1=sealed_keys.public_key(PRIVATE_KEYS["node1"]))
    done = plan_for(one)
    assert names(done.apply) == ["ConfigMap/edge.node1"]
    after = carried_out(one, done)
    key_set = opened(after, "node1")
    assert key_set is not None
    assert [key.id for key in key_set.keys] == [1]
    assert plan_for(after).apply == (), "the same keys must not be encrypted again"
    assert plan_for(after).status is None


@pytest.mark.threat("EDITOR-4")
def test_keys_are_encrypted_again_after_a_restart_new_member_or_new_key() -> None:
    now = published(stored(working()))
    now = carried_out(now)
    restarted = published(now, node2=sealed_keys.public_key(PRIVATE_KEYS["node3"]))
    assert names(plan_for(restarted).apply) == ["ConfigMap/edge.node2"]

    joined = carried_out(edited(now, cluster(group("cluster", "node1", "node2", "node3"))))
    assert opened(joined, "node3") == opened(now, "node1")

    changed = carried_out(dataclasses.replace(now, secret=secret(secret="another")))
    assert opened(changed, "node1") == opened(now, "node1"), "the Secret is written first"
    both = carried_out(stored(changed, "2"))
    for node in ("node1", "node2"):
        key_set = opened(both, node)
        assert key_set is not None
        assert [(key.id, key.use) for key in key_set.keys] == [(1, "send"), (2, "accept")]


@pytest.mark.parametrize(
    "more",
    [
        pytest.param({"spec": cluster(paused=True)}, id="paused"),
        pytest.param({"spec": cluster(colour="red")}, id="invalid"),
        pytest.param({"secret": None}, id="without the pre-shared secret"),
    ],
)
def test_restarted_agent_gets_keys_although_the_spec_is_invalid(more: dict[str, object]) -> None:
    now = carried_out(published(stored(working())))
    now = edited(now, more["spec"]) if "spec" in more else dataclasses.replace(now, **more)  # type: ignore[arg-type]
    assert plan_for(now).apply == ()
    done = plan_for(published(now, node2=sealed_keys.public_key(PRIVATE_KEYS["node3"])))
    (written,) = done.apply
    (before,) = (b for b in now.config_maps if b["metadata"]["name"] == "edge.node2")
    assert {**written["data"], shared.SEALED_KEYS_KEY: ""} == {**before["data"], shared.SEALED_KEYS_KEY: ""}
    assert written["data"] != before["data"]
    assert {k: before["metadata"][k] for k in ("labels", "annotations", "ownerReferences")}.items() <= (
        written["metadata"].items()
    )


def test_agent_without_a_public_key_keeps_its_encrypted_keys() -> None:
    now = carried_out(published(stored(working())))
    body = copy.deepcopy(dict(now.cluster))
    for entry in body["status"]["nodes"]:
        entry.pop("publicKey")
    assert plan_for(dataclasses.replace(now, cluster=body)).apply == ()


def test_unusable_public_key_is_reported_without_affecting_other_members(golden: Golden) -> None:
    with_zero_key = published(
        stored(carried_out(world())), node1=ZERO, node2=sealed_keys.public_key(PRIVATE_KEYS["node2"])
    )
    done = plan_for(with_zero_key)
    assert names(done.apply) == ["ConfigMap/edge.node2"]
    assert conditions(done)["Programmed"] == ("False", "Pending")
    golden(message(done, "Programmed"))


def test_public_key_without_a_state_does_not_count_as_report() -> None:
    done = plan_for(published(stored(carried_out(carried_out(world())))))
    assert done.status is None, "the members must still count as silent"
