"""Example frames that members of a cluster could send. All values are fixed."""

from __future__ import annotations

import hashlib
import hmac
from typing import Any

from msgspec import structs

from vyos_agent.core import wire
from vyos_agent.core.election import ranking
from vyos_agent.core.member_health import Health
from vyos_agent.core.model import Cause, GroupId, Keyring, MemberId, wire_id
from vyos_agent.core.wire_entries import GroupEntry, Handover
from vyos_api.states import State

CLUSTER_ID = bytes.fromhex("8d2f6c1e4b7a4f0e9c3d5a6b7c8d9e0f")
OLD, NEW = bytes(range(32)), bytes(range(0xFF, 0xDF, -1))
RING = Keyring(1, {1: OLD})
TAG = wire.TAG_BYTES
HEADER, PEER, GROUP = 68, 20, 36
UNKNOWN_OPTION = b"of a later release"
U32, U64 = 2**32 - 1, 2**64 - 1


def a_peer(name: str, **changed: Any) -> wire.PeerEntry:
    base = wire.PeerEntry(MemberId(wire_id(name)), 0x1122334455667788, 4711, 250, wire.PeerState.ALIVE)
    return structs.replace(base, **changed)


def a_group(name: str, **changed: Any) -> GroupEntry:
    base = GroupEntry(GroupId(wire_id(name)), 7, State.STANDBY, 1, candidate=True, ready=True, services_stopped=True)
    return structs.replace(base, **changed)


def a_frame(**changed: Any) -> wire.Frame:
    base = wire.Frame(
        sender=MemberId(wire_id("node1")),
        incarnation=0x0123456789ABCDEF,
        sequence=42,
        dead_ms=20_000,
        keepalive_ms=5_000,
        generation=3,
        leaving=False,
        reply_requested=False,
        link=0,
        peers=(a_peer("node2"),),
        groups=(a_group("cluster", state=State.OWNER, rank=0, ready=False, services_stopped=False),),
    )
    return structs.replace(base, **changed)


def largest(members: int, groups: int) -> wire.Frame:
    """Return the largest frame of a member in a cluster of this size."""
    names = sorted((f"node{i}" for i in range(2, members + 1)), key=wire_id)
    return a_frame(
        peers=tuple(a_peer(n, sequence=i, age_ms=i) for i, n in enumerate(names)),
        groups=tuple(a_group(f"group{i}", epoch=i, rank=i % members) for i in range(groups)),
    )


EXAMPLE = a_frame(
    reply_requested=True,
    link=1,
    groups=(
        a_group(
            "cluster",
            state=State.GIVING,
            rank=0,
            candidate=False,
            health=Health(checks=1, monitors=2),
            list_hash=ranking.list_hash(("192.0.2.1", "192.0.2.2"), ("web",)),
            handover=Handover.GO,
            cause=Cause.CORDON,
            target=MemberId(wire_id("node2")),
            claim_owner=MemberId(wire_id("node3")),
            claim_epoch=6,
            claim_rank=2,
            withheld=0b10,
        ),
    ),
)
"""The example frame of docs/protocol.md section 25."""


def sealed(body: bytes, key: bytes = OLD) -> bytes:
    """Seal any bytes with a valid authentication tag."""
    return body + hmac.digest(key, body, hashlib.sha256)


def patched(offset: int, new: bytes, frame: wire.Frame | None = None) -> bytes:
    """Return a frame with these bytes replaced, under a valid tag."""
    body = wire.seal(frame or a_frame(), CLUSTER_ID, RING)[:-TAG]
    return sealed(body[:offset] + new + body[offset + len(new) :])


def extended(data: bytes, key: bytes = OLD) -> bytes:
    """Return a datagram as a later release could send it, with everything that a receiver must ignore.

    It has a longer header, longer entries, every unknown flag, an unknown option before the others, and trailing bytes.
    """
    header = bytearray(data[:HEADER])
    groups_at = HEADER + header[10] * PEER
    options_at = groups_at + header[11] * GROUP
    peers = [bytearray(data[at : at + PEER]) for at in range(HEADER, groups_at, PEER)]
    groups = [bytearray(data[at : at + GROUP]) for at in range(groups_at, options_at, GROUP)]
    header[64:] = HEADER + 5, PEER + 2, GROUP + 3, header[67] + 1
    header += b"\xff" * 5
    for peer in peers:
        peer[18] |= 0xFE
        peer += b"\xff" * 2
    for group in groups:
        group += b"\xff" * 3
    # Its value looks like that of the option `withheld`, so that a receiver that ignores the type would misread it.
    unknown = bytes((200, 4 + len(UNKNOWN_OPTION))) + data[groups_at : groups_at + 4].ljust(4) + UNKNOWN_OPTION
    return sealed(b"".join([header, *peers, *groups, unknown, data[options_at:-TAG], b"\x01\xfftrailing"]), key)


def exact() -> wire.Frame:
    """Return a part that fills a datagram completely, from a realistic cluster of 19 peers and 27 groups."""
    whole = largest(20, 27)
    assert len(wire.seal(whole, CLUSTER_ID, RING)) == wire.FRAME_MAX
    return whole
