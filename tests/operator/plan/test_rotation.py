"""The steps of a key change: each waits for every living member, and any member may be the first to take it."""

from __future__ import annotations

import pytest

from vyos_api.keys.heartbeat_key import heartbeat_key
from vyos_api.keys.key_set import HeartbeatKey, KeySet
from vyos_api.models.status import NodeStatus
from vyos_operator.controllers.cluster.key_rotation import Rotation, rotate

UID = "11111111-2222-3333-4444-555555555555"
OLD, NEW, THIRD = (heartbeat_key(secret, "edge") for secret in (b"old", b"new", b"third"))


def keys(send: tuple[int, bytes], *accept: tuple[int, bytes]) -> KeySet:
    others = tuple(HeartbeatKey(number, "accept", secret) for number, secret in accept)
    return KeySet(UID, (HeartbeatKey(send[0], "send", send[1]), *others))


def says(name: str, send: int | None, *accept: int) -> NodeStatus:
    return NodeStatus.model_validate({"name": name, "sendKey": send, "acceptKeys": list(accept) or None})


def both(send: int, *accept: int) -> list[NodeStatus]:
    return [says("node1", send, *accept), says("node2", send, *accept)]


def same(one: KeySet, other: KeySet) -> bool:
    return sorted(one.keys, key=lambda k: k.id) == sorted(other.keys, key=lambda k: k.id)


@pytest.mark.parametrize(
    ("running", "entries", "wanted", "stage", "awaited"),
    [
        pytest.param(None, both(1, 1), keys((1, NEW)), "", (), id="the first key"),
        pytest.param(keys((1, NEW)), both(1, 1), keys((1, NEW)), "", (), id="at rest"),
        pytest.param(keys((7, NEW)), [], keys((7, NEW)), "", (), id="no key change, no living member"),
        pytest.param(
            keys((1, OLD)), both(1, 1), keys((1, OLD), (2, NEW)), "step 1 of 3", ("node1", "node2"), id="accept"
        ),
        pytest.param(
            keys((1, OLD), (2, NEW)),
            [says("node1", 1, 1, 2), says("node2", 1, 1)],
            keys((1, OLD), (2, NEW)),
            "step 1 of 3",
            ("node2",),
            id="not all accept it yet",
        ),
        pytest.param(
            keys((1, OLD), (2, NEW)),
            [says("node1", 1, 1, 2), says("node2", None)],
            keys((1, OLD), (2, NEW)),
            "step 1 of 3",
            ("node2",),
            id="an agent that does not report is waited for",
        ),
        pytest.param(
            keys((1, OLD), (2, NEW)),
            both(1, 1, 2),
            keys((2, NEW), (1, OLD)),
            "step 2 of 3",
            ("node1", "node2"),
            id="switch",
        ),
        pytest.param(
            keys((2, NEW), (1, OLD)),
            [says("node1", 2, 1, 2), says("node2", 1, 1, 2)],
            keys((2, NEW), (1, OLD)),
            "step 2 of 3",
            ("node2",),
            id="one sends with the old key still",
        ),
        pytest.param(keys((2, NEW), (1, OLD)), both(2, 1, 2), keys((2, NEW)), "", (), id="forget"),
        pytest.param(
            keys((255, OLD)), both(255, 255), keys((255, OLD), (1, NEW)), "step 1 of 3", ("node1", "node2"), id="wrap"
        ),
        pytest.param(
            keys((1, NEW), (2, OLD)), both(1, 1, 2), keys((1, NEW)), "", (), id="put back before anybody switched"
        ),
        pytest.param(
            keys((1, OLD), (2, THIRD)),
            both(1, 1, 2),
            keys((1, OLD)),
            "after an earlier",
            ("node1", "node2"),
            id="another one",
        ),
        pytest.param(
            keys((1, OLD)),
            [says("node1", 1, 1), says("node2", 1, 1, 2)],
            keys((1, OLD)),
            "after an earlier",
            ("node2",),
            id="the number of an abandoned key is still in use",
        ),
        pytest.param(
            keys((1, OLD)),
            [says("node1", 1, 1), says("node2", None)],
            keys((1, OLD), (2, NEW)),
            "step 1 of 3",
            ("node1", "node2"),
            id="step 1 needs no report",
        ),
        pytest.param(
            keys((2, THIRD), (1, OLD)),
            both(2, 1, 2),
            keys((2, THIRD)),
            "after an earlier",
            ("node1", "node2"),
            id="and later",
        ),
    ],
)
def test_rotation_step(
    running: KeySet | None, entries: list[NodeStatus], wanted: KeySet, stage: str, awaited: tuple[str, ...]
) -> None:
    rotated = rotate(b"new", running, "edge", UID, {e.name: e for e in entries})
    assert same(rotated.keys, wanted)
    assert rotated.stage.startswith(stage)
    assert bool(rotated.stage) is bool(stage)
    assert rotated.awaited == awaited


@pytest.mark.parametrize("secrets", [[b"new"], [b"new", b"third"], [b"new", b"old"], [b"new", b"third", b"new"]])
@pytest.mark.parametrize("slow", [0, 1, 2])
def test_every_member_accepts_the_sending_key_at_every_step(secrets: list[bytes], slow: int) -> None:
    """Every member can read every other member's frames at any time during a key change.

    The members take each step one after the other, and the secret may change again in between.
    """
    has = [keys((1, OLD)), keys((1, OLD)), keys((1, OLD))]
    running = has[0]
    for moment in range(60):
        secret = secrets[min(moment // 7, len(secrets) - 1)]
        entries = [says(f"node{i}", k.send.id, *(key.id for key in k.keys)) for i, k in enumerate(has)]
        running = rotate(secret, running, "edge", UID, {e.name: e for e in entries}).keys
        if moment % 3 != slow:
            has[moment % 3] = running
        elif moment % 9 == slow:
            has[slow] = running
        for sender in has:
            for receiver in has:
                assert (sender.send.id, sender.send.secret) in {(k.id, k.secret) for k in receiver.keys}
    assert {k.send.secret for k in has} == {heartbeat_key(secrets[-1], "edge")}
    assert all(len(k.keys) == 1 for k in has)


def test_rotation_waits_for_a_member_that_has_not_reported() -> None:
    running = keys((1, OLD), (2, NEW))
    rotated = rotate(b"new", running, "edge", UID, {"node1": says("node1", 1, 1, 2), "node2": None})
    assert (rotated.keys, rotated.awaited) == (running, ("node2",))


@pytest.mark.parametrize(
    ("entries", "number"),
    [([], 1), (both(2, 2), 2), (both(1, 1, 2), 2), (both(2, 1, 2), 2), (both(255, 255, 1), 1), (both(255, 255), 255)],
)
def test_lost_keys_are_restored_with_the_number_that_members_know(entries: list[NodeStatus], number: int) -> None:
    rotated = rotate(b"new", None, "edge", UID, {e.name: e for e in entries})
    assert rotated == Rotation(keys((number, NEW)))


@pytest.mark.threat("LOCAL-11")
def test_keys_are_not_in_repr_or_messages() -> None:
    text = repr(Rotation(keys((1, OLD), (2, NEW))))
    assert "old" not in text
    assert str(OLD) not in text
