"""The format of a frame: one authenticated datagram per heartbeat interface. All functions are pure.

    0  magic "VYCB"     4  version      5  key id     6  flags      7  link
    8  part             9  parts       10  peers     11  groups    12  cluster id (16)
   28  sender (4)      32  incarnation (8)           40  sequence (8)
   48  dead ms (4)     52  keepalive ms (4)          56  generation (8)
   64  peer entries (20 each), then group entries (34 each), then HMAC-SHA256 over all before (32)

All numbers are big-endian. An invalid datagram results in a `Drop`, never in an exception.
"""

from __future__ import annotations

import enum
import functools
import hashlib
import hmac
import struct
from collections.abc import Sequence

import msgspec

from vyos_agent.core.model import NOBODY, Cause, Drop, GroupId, Keyring, MemberId
from vyos_api.limits import DEAD_MS_MAX, EPOCH_MAX
from vyos_api.states_and_reasons import OWNING, State

MAGIC = b"VYCB"
VERSION = 1
CLUSTER_ID = slice(12, 28)
"""The position of the cluster id, so that a receiver can sort frames by cluster before it decodes them."""
FRAME_MAX = 1452
"""Ethernet's 1500 less IPv6 (40) and UDP (8): the frame is never fragmented on either family."""
TAG_BYTES = 32
"""HMAC-SHA256, not truncated (RFC 2104)."""
AGE_MS_MAX = 0xFFFF
LOW_32 = 0xFFFFFFFF

_HEADER = struct.Struct("!4s8B16sIQQIIQ")
_FLAGS_AND_SEQUENCE = struct.Struct("!6sB33sQ16s")
"""The header as these two fields and the bytes around them."""
_PEER = struct.Struct("!IQIHBB")
_GROUP = struct.Struct("!I7sBBBBHBII7sB")
_HEADER_BYTES, _PEER_BYTES, _GROUP_BYTES = _HEADER.size, _PEER.size, _GROUP.size
FRAME_MIN = _HEADER_BYTES + TAG_BYTES
CACHED_ENTRIES = 4096
"""How many encoded and decoded group entries are cached, because members repeat them in every frame. The largest
cluster has 2,048. Only authentic frames reach the cache."""
CACHED_FRAMES = 512
"""How many complete lists of group entries, and how many keys, are cached: two for each of 256 clusters."""

LEAVE_AHEAD = 128
"""How far the sequence of a prepared leave frame is ahead of the frame that it is made of. If the sender is still
running, its next frames are older than the leave frame, and have no effect ([GUARD-3])."""

_LEAVING, _ANSWER = 1, 2
_CANDIDATE, _READY, _STOPPED, _SUSPENDED = 1, 2, 4, 8


class PeerState(enum.IntEnum):
    """Whether the sender believes a peer in its list."""

    UNPROVED = 0
    ALIVE = 1


class Handover(enum.IntEnum):
    """The step of a planned move, repeated in every frame (docs/protocol.md, section 12)."""

    NONE = 0
    ASK = 1
    READY = 2
    REFUSE = 3
    GO = 4
    WANT = 5


_STATES, _PEER_STATES, _HANDOVERS, _CAUSES = tuple(State), tuple(PeerState), tuple(Handover), tuple(Cause)
"""Enum members by number. The numbers have no gaps, and an enum's own lookup takes five times as long."""
_STATE_NUMBERS = {state: number for number, state in enumerate(_STATES)}
_STANDBY = _STATE_NUMBERS[State.STANDBY]
_SILENT = bytes((PeerState.UNPROVED, 0))
"""The end of a peer entry that reports and promises nothing."""
_NO_CLAIM = bytes(17)
"""The end of a group entry without a handover and without another member's claim."""


class PeerEntry(msgspec.Struct, frozen=True):
    """The newest frame received from one incarnation of a peer, believed or not. It serves as an acknowledgement."""

    member: MemberId
    incarnation: int
    sequence: int
    """The low 32 bits."""
    age_ms: int
    """Rounded up, at most AGE_MS_MAX."""
    state: PeerState
    votes: int = 0
    """What the sender promises to this peer about its votes (`membership.promises`); 0 without a quorum."""


class GroupEntry(msgspec.Struct, frozen=True, cache_hash=True):
    """The sender's state in one group, and the strongest claim that it heard from another member."""

    group: GroupId
    epoch: int
    state: State
    rank: int
    candidate: bool
    ready: bool
    """Of a standby: a planned move to it may begin. Of an owner: its kernel holds the addresses."""
    services_stopped: bool = False
    suspended: bool = False
    monitors: int = 0
    list_hash: int = 0
    handover: Handover = Handover.NONE
    cause: Cause = Cause.NONE
    """Why the handover is requested or refused: the upper four bits of the handover byte. Without a handover: see
    `occupied`."""
    target: MemberId = NOBODY
    """The other member of the handover: the target of an owner, or the owner that a target answers."""
    claim_owner: MemberId = NOBODY
    claim_epoch: int = 0
    """Without a `claim_owner`: see `withheld`."""
    claim_rank: int = 0

    @property
    def occupied(self) -> bool:
        """Whether one of the group's addresses is permanently configured on the sender ([ELECT-15])."""
        return self.handover is Handover.NONE and self.cause is Cause.NOT_ABLE

    @property
    def withheld(self) -> int | None:
        """Of an owner: one bit for each address of the group that no member has held ([ELECT-19]); None: not stated."""
        return self.claim_epoch if self.state in OWNING and not self.claim_owner else None


class Frame(msgspec.Struct, frozen=True):
    """One frame, or one part of a frame."""

    sender: MemberId
    incarnation: int
    sequence: int
    dead_ms: int
    keepalive_ms: int
    generation: int
    leaving: bool
    answer_please: bool
    link: int
    peers: tuple[PeerEntry, ...]
    groups: tuple[GroupEntry, ...]
    part: int = 0
    parts: int = 1


def split(beat: Frame) -> tuple[Frame, ...]:
    """Split a frame into parts: the peers in order, then the groups. Each part has a sequence of its own ([WIRE-9])."""
    room = FRAME_MAX - FRAME_MIN
    if len(beat.peers) * _PEER_BYTES + len(beat.groups) * _GROUP_BYTES <= room:
        return (beat,)
    slices: list[tuple[list[PeerEntry], list[GroupEntry]]] = [([], [])]
    left = room
    entries: list[PeerEntry | GroupEntry] = [*beat.peers, *beat.groups]
    for entry in entries:
        size = _PEER_BYTES if isinstance(entry, PeerEntry) else _GROUP_BYTES
        if size > left:
            slices.append(([], []))
            left = room
        left -= size
        if isinstance(entry, PeerEntry):
            slices[-1][0].append(entry)
        else:
            slices[-1][1].append(entry)
    return tuple(
        msgspec.structs.replace(
            beat, sequence=beat.sequence + i, part=i, parts=len(slices), peers=tuple(peers), groups=tuple(groups)
        )
        for i, (peers, groups) in enumerate(slices)
    )


def seal(beat: Frame, cluster_id: bytes, keyring: Keyring) -> bytes:
    """Encode one part, and seal it with the sending key."""
    body = _HEADER.pack(
        MAGIC,
        VERSION,
        keyring.send_id,
        beat.leaving * _LEAVING | beat.answer_please * _ANSWER,
        beat.link,
        beat.part,
        beat.parts,
        len(beat.peers),
        len(beat.groups),
        cluster_id,
        beat.sender,
        beat.incarnation,
        beat.sequence,
        beat.dead_ms,
        beat.keepalive_ms,
        beat.generation,
    )
    for p in beat.peers:
        body += _PEER.pack(p.member, p.incarnation, p.sequence & LOW_32, p.age_ms, p.state, p.votes)
    body += _pack_groups(beat.groups)
    return body + _tag(keyring.keys[keyring.send_id], body)


def _tag(key: bytes, body: bytes) -> bytes:
    state = _keyed(key).copy()
    state.update(body)
    return state.digest()


@functools.lru_cache(CACHED_FRAMES)
def _keyed(key: bytes) -> hmac.HMAC:
    """Return the state of HMAC after the key. Copying it is faster than setting up OpenSSL for each frame."""
    return hmac.new(key, digestmod=hashlib.sha256)


def opens(data: bytes, key_id: int, key: bytes) -> bool:
    """Whether a datagram of valid length was sealed with this key under this id."""
    body, tag = data[:-TAG_BYTES], data[-TAG_BYTES:]
    return data[5] == key_id and hmac.compare_digest(_tag(key, body), tag)


def reseal(data: bytes, link: int, key_id: int, key: bytes) -> bytes:
    """Return the same part for another link, sealed with another key."""
    body = b"".join((data[:5], bytes((key_id, data[6], link)), data[8:-TAG_BYTES]))
    return body + _tag(key, body)


def leave_frame(data: bytes, released: frozenset[GroupId], key: bytes) -> bytes:
    """Return what the guardian sends instead of one part of a frame to say that its sender has left ([GUARD-2]).

    The new frame acknowledges the same frames, claims none of the `released` groups, and reports nothing about other
    members.
    """
    groups_at = _HEADER_BYTES + data[10] * _PEER_BYTES
    before, _, between, sequence, after = _FLAGS_AND_SEQUENCE.unpack_from(data)
    body = _FLAGS_AND_SEQUENCE.pack(before, _LEAVING, between, sequence + LEAVE_AHEAD, after)
    for at in range(_HEADER_BYTES, groups_at, _PEER_BYTES):
        body += data[at : at + 18] + _SILENT
    body += _released(data[groups_at:-TAG_BYTES], released)
    return body + _tag(key, body)


@functools.lru_cache(CACHED_FRAMES)
def _released(entries: bytes, released: frozenset[GroupId]) -> bytes:
    body = bytearray(entries)
    for at in range(0, len(body), _GROUP_BYTES):
        if int.from_bytes(body[at : at + 4], "big") in released:
            body[at + 11] = _STANDBY
            body[at + 13] &= _STOPPED
            body[at + 17 : at + 34] = _NO_CLAIM
    return bytes(body)


def unseal(data: bytes, cluster_id: bytes, keyring: Keyring) -> Frame | Drop:
    """Decode a datagram, or return why it is dropped. Nothing is decoded before the tag is verified."""
    if len(data) < FRAME_MIN:
        return Drop.TOO_SHORT
    if len(data) > FRAME_MAX:
        return Drop.TOO_LONG
    if data[:4] != MAGIC:
        return Drop.BAD_MAGIC
    if data[4] != VERSION:
        return Drop.BAD_VERSION
    if data[CLUSTER_ID] != cluster_id:
        return Drop.OTHER_CLUSTER
    key = keyring.keys.get(data[5])
    if key is None:
        return Drop.UNKNOWN_KEY
    body = data[:-TAG_BYTES]
    if not hmac.compare_digest(_tag(key, body), data[-TAG_BYTES:]):
        return Drop.BAD_TAG
    return _decode(body)


def _decode(body: bytes) -> Frame | Drop:
    (_, _, _, flags, link, part, parts, peer_count, group_count, _, *numbers) = _HEADER.unpack_from(body)
    sender, incarnation, sequence, dead_ms, keepalive_ms, generation = numbers
    groups_at = _HEADER_BYTES + peer_count * _PEER_BYTES
    if len(body) != groups_at + group_count * _GROUP_BYTES:
        return Drop.MALFORMED
    sane = part < parts and sender and sequence and 0 < 2 * keepalive_ms < dead_ms <= DEAD_MS_MAX
    if not sane or flags & ~(_LEAVING | _ANSWER):
        return Drop.MALFORMED
    peers: list[PeerEntry] = []
    for member, life, low, age_ms, state, votes in _PEER.iter_unpack(body[_HEADER_BYTES:groups_at]):
        if not member or state >= len(_PEER_STATES):
            return Drop.MALFORMED
        peers.append(PeerEntry(member, life, low, age_ms, _PEER_STATES[state], votes))
    groups = _unpack_groups(body[groups_at:])
    if groups is None or (peer_count > 1 and _repeats([(p.member, p.incarnation) for p in peers])):
        return Drop.MALFORMED
    return Frame(
        sender=sender,
        incarnation=incarnation,
        sequence=sequence,
        dead_ms=dead_ms,
        keepalive_ms=keepalive_ms,
        generation=generation,
        leaving=bool(flags & _LEAVING),
        answer_please=bool(flags & _ANSWER),
        link=link,
        peers=tuple(peers),
        groups=groups,
        part=part,
        parts=parts,
    )


@functools.lru_cache(CACHED_FRAMES)
def _pack_groups(groups: tuple[GroupEntry, ...]) -> bytes:
    return b"".join(map(_pack_group, groups))


@functools.lru_cache(CACHED_FRAMES)
def _unpack_groups(data: bytes) -> tuple[GroupEntry, ...] | None:
    groups: list[GroupEntry] = []
    for at in range(0, len(data), _GROUP_BYTES):
        entry = _unpack_group(data[at : at + _GROUP_BYTES])
        if entry is None:
            return None
        groups.append(entry)
    return None if _repeats([g.group for g in groups]) else tuple(groups)


@functools.lru_cache(CACHED_ENTRIES)
def _pack_group(g: GroupEntry) -> bytes:
    flags = (
        g.candidate * _CANDIDATE | g.ready * _READY | g.services_stopped * _STOPPED | g.suspended * _SUSPENDED
    )  # fmt: skip
    return _GROUP.pack(
        g.group,
        g.epoch.to_bytes(7, "big"),
        _STATE_NUMBERS[g.state],
        g.rank,
        flags,
        g.monitors,
        g.list_hash,
        g.cause << 4 | g.handover,
        g.target,
        g.claim_owner,
        g.claim_epoch.to_bytes(7, "big"),
        g.claim_rank,
    )


@functools.lru_cache(CACHED_ENTRIES)
def _unpack_group(data: bytes) -> GroupEntry | None:
    fields = _GROUP.unpack(data)
    (group, epoch7, state, rank, flags, monitors, list_hash, handover, target, owner, claim7, claim_rank) = fields
    epoch, claim_epoch = int.from_bytes(epoch7, "big"), int.from_bytes(claim7, "big")
    cause, handover = handover >> 4, handover & 0xF
    if not group or state >= len(_STATES) or handover >= len(_HANDOVERS) or cause >= len(_CAUSES):
        return None
    if epoch > EPOCH_MAX or claim_epoch > EPOCH_MAX or flags & ~(_CANDIDATE | _READY | _STOPPED | _SUSPENDED):
        return None
    return GroupEntry(
        group=GroupId(group),
        epoch=epoch,
        state=_STATES[state],
        rank=rank,
        candidate=bool(flags & _CANDIDATE),
        ready=bool(flags & _READY),
        services_stopped=bool(flags & _STOPPED),
        suspended=bool(flags & _SUSPENDED),
        monitors=monitors,
        list_hash=list_hash,
        handover=_HANDOVERS[handover],
        cause=_CAUSES[cause],
        target=MemberId(target),
        claim_owner=MemberId(owner),
        claim_epoch=claim_epoch,
        claim_rank=claim_rank,
    )


def _repeats(ids: Sequence[object]) -> bool:
    return len(set(ids)) != len(ids)
