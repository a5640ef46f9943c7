"""Example frames that members of a cluster could send. All values are fixed."""

from __future__ import annotations

import hashlib
import hmac
from typing import Any

from msgspec import structs

from vyos_agent.core import wire
from vyos_agent.core.election import ranking
from vyos_agent.core.model import Cause, GroupId, Keyring, MemberId, wire_id
from vyos_api.states_and_reasons import State

CLUSTER_ID = bytes.fromhex("8d2f6c1e4b7a4f0e9c3d5a6b7c8d9e0f")
OLD, NEW = bytes(range(32)), bytes(range(0xFF, 0xDF, -1))
RING = Keyring(1, {1: OLD})
TAG = wire.TAG_BYTES
U32, U64 = 2**32 - 1, 2**64 - 1


def a_peer(name: str, **changed: Any) -> wire.PeerEntry:
    base = wire.PeerEntry(MemberId(wire_id(name)), 0x1122334455667788, 4711, 250, wire.PeerState.ALIVE)
    return structs.replace(base, **changed)


def a_group(name: str, **changed: Any) -> wire.GroupEntry:
    base = wire.GroupEntry(
        GroupId(wire_id(name)), 7, State.STANDBY, 1, candidate=True, ready=True, services_stopped=True
    )
    return structs.replace(base, **changed)


def a_beat(**changed: Any) -> wire.Frame:
    base = wire.Frame(
        sender=MemberId(wire_id("node1")),
        incarnation=0x0123456789ABCDEF,
        sequence=42,
        dead_ms=20_000,
        keepalive_ms=5_000,
        generation=3,
        leaving=False,
        answer_please=False,
        link=0,
        peers=(a_peer("node2"),),
        groups=(a_group("cluster", state=State.OWNER, rank=0, ready=False, services_stopped=False),),
    )
    return structs.replace(base, **changed)


def largest(members: int, groups: int) -> wire.Frame:
    """Return the largest frame of a member in a cluster of this size."""
    names = sorted((f"node{i}" for i in range(2, members + 1)), key=wire_id)
    return a_beat(
        peers=tuple(a_peer(n, sequence=i, age_ms=i) for i, n in enumerate(names)),
        groups=tuple(a_group(f"group{i}", epoch=i, rank=i % members) for i in range(groups)),
    )


EXAMPLE = a_beat(
    answer_please=True,
    link=1,
    groups=(
        a_group(
            "cluster",
            state=State.GIVING,
            rank=0,
            candidate=False,
            monitors=2,
            list_hash=ranking.list_hash(("192.0.2.1", "192.0.2.2")),
            handover=wire.Handover.GO,
            cause=Cause.CORDON,
            target=MemberId(wire_id("node2")),
            claim_owner=MemberId(wire_id("node3")),
            claim_epoch=6,
            claim_rank=2,
        ),
    ),
)
"""The example frame of docs/protocol.md section 25."""


def sealed(body: bytes, key: bytes = OLD) -> bytes:
    """Seal any bytes with a valid authentication tag."""
    return body + hmac.digest(key, body, hashlib.sha256)


def patched(offset: int, new: bytes, beat: wire.Frame | None = None) -> bytes:
    """Return a frame with these bytes replaced, under a valid tag."""
    body = wire.seal(beat or a_beat(), CLUSTER_ID, RING)[:-TAG]
    return sealed(body[:offset] + new + body[offset + len(new) :])


def exact() -> wire.Frame:
    """Return a part that fills a datagram completely, from a realistic cluster of 27 peers and 24 groups."""
    whole = largest(28, 24)
    assert len(wire.seal(whole, CLUSTER_ID, RING)) == wire.FRAME_MAX
    return whole
