"""The format of a frame: one authenticated datagram per heartbeat interface. All functions are pure.

    0  magic "VYCB"     4  version      5  key id     6  flags      7  link
    8  part             9  parts       10  peers     11  groups    12  cluster id (16)
   28  sender (4)      32  incarnation (8)           40  sequence (8)
   48  dead ms (4)     52  keepalive ms (4)          56  generation (8)
   64  header bytes    65  peer bytes  66  group bytes           67  options
   68  peer entries (20 each), group entries (36 each), options, then HMAC-SHA256 over all before (32)

All numbers are big-endian. An invalid datagram results in a `Drop`, never in an exception. `wire_options`
encodes the options.

A later release may add flags, options, numbers and bytes. The decoder accepts such a frame, because otherwise the
sender would be declared dead (docs/protocol.md, section 3).
"""

from __future__ import annotations

import enum
import functools
import hashlib
import hmac
import struct

import msgspec

from vyos_agent.core import wire_options
from vyos_agent.core.member_health import Health
from vyos_agent.core.model import (
    Cause,
    Drop,
    GroupId,
    Keyring,
    MemberId,
)
from vyos_agent.core.wire_entries import GroupEntry, Handover, NodeOptions
from vyos_api.limits import DEAD_MS_MAX, EPOCH_MAX
from vyos_api.states import State

MAGIC = b"VYCB"
VERSION = 1
CLUSTER_ID = slice(12, 28)
"""The position of the cluster id, so that a receiver can sort frames by cluster before it decodes them."""
FRAME_MAX = 1452
"""The Ethernet MTU of 1500 minus the IPv6 (40) and UDP (8) headers, so that a frame is never fragmented."""
TAG_BYTES = 32
"""HMAC-SHA256, not truncated (RFC 2104)."""
AGE_MS_MAX = 0xFFFF
LOW_32 = 0xFFFFFFFF

_HEADER = struct.Struct("!4s8B16sIQQIIQ4B")
_LEAVE_HEADER = struct.Struct("!6sB33sQ19sB")
"""The header, split into the fields that a leave frame changes (flags, sequence number, options) and the rest."""
_PEER = struct.Struct("!IQIHBB")
_GROUP = struct.Struct("!I7sBBBBBHBBII7sB")
_EPOCH_BYTES = 7
_HEADER_BYTES = _HEADER.size
_PEER_BYTES = _PEER.size
_GROUP_BYTES = _GROUP.size
FRAME_MIN = _HEADER_BYTES + TAG_BYTES
CACHED_FRAMES = 512
"""How many received lists of group entries, and how many keys, are cached, because members repeat them in every frame.
Each of 256 clusters has room for two of its peers."""
CACHED_OWN_FRAMES = 256
"""How many of this node's own lists are cached: one for each of 256 clusters."""

LEAVE_AHEAD = 128
"""How far the sequence number of a prepared leave frame is ahead of the frame from which it was built. If the sender is
still running, its next frames are older than the leave frame, and have no effect ([GUARD-3])."""

# Offsets of single bytes in the header.
_VERSION_AT = 4
_KEY_ID_AT = 5
_FLAGS_AT = 6
_LINK_AT = 7
_PEER_COUNT_AT = 10
_GROUP_COUNT_AT = 11

# The flags of the header. 16 and 128 are reserved, and must not be used again.
_LEAVING = 1
_REPLY_REQUESTED = 2
_CUT_OFF = 32
_CHANGES_PATH = 64
_CONSENT_SHIFT = 2
_CONSENT_MASK = 0b11

# The flag of a peer entry.
_ALIVE = 1

# The flags of a group entry.
_CANDIDATE = 1
_READY = 2
_STOPPED = 4
_OCCUPIED = 8
_HARD = 16
_WITHHOLDS_ALL = 32
_CLAIM_WITHHOLDS_ALL = 64
_IN_SYNC = 128


class PeerState(enum.IntEnum):
    """Whether the sender of a frame considers a listed peer alive."""

    UNPROVED = 0
    ALIVE = _ALIVE


class Consent(enum.IntEnum):
    """Whether the sender allows a fast takeover of its groups ([FAST-4]). It uses two bits of the header's flags."""

    NONE = 0
    GIVEN = 1
    LISTING = 2
    BACKING_OFF = 3


_PEER_STATES = tuple(PeerState)
"""The peer states by number. The enum's own lookup takes five times as long."""
_CONSENTS = tuple(Consent)
_STATES = dict(enumerate(State))
_STATE_NUMBERS = {state: number for number, state in _STATES.items()}
_HANDOVERS = {signal.value: signal for signal in Handover}
_CAUSES = {cause.value: cause for cause in Cause}
_SILENT = bytes((PeerState.UNPROVED, 0))
"""The end of a peer entry that reports and promises nothing."""


class PeerEntry(msgspec.Struct, frozen=True):
    """The acknowledgement of the newest frame that the sender has received from one incarnation of a peer."""

    member: MemberId
    incarnation: int
    sequence: int
    """The low 32 bits of the acknowledged sequence number."""
    age_ms: int
    """The time since the acknowledged frame arrived, rounded up; at most AGE_MS_MAX."""
    state: PeerState
    votes: int = 0
    """What the sender promises to this peer about its votes (`membership.promises`); 0 without a quorum."""


class Frame(msgspec.Struct, frozen=True):
    """One frame, or one part of a frame."""

    sender: MemberId
    incarnation: int
    sequence: int
    dead_ms: int
    keepalive_ms: int
    generation: int
    leaving: bool
    reply_requested: bool
    link: int
    peers: tuple[PeerEntry, ...]
    groups: tuple[GroupEntry, ...]
    part: int = 0
    parts: int = 1
    consent: Consent = Consent.NONE
    node: NodeOptions = NodeOptions()
    cut_off: bool = False
    """Whether the sender hears neither a peer nor a neighbor ([PORT-7])."""
    changes_path: bool = False
    """Whether the sender has a previous path, and so does not send each frame on all links."""


def split(frame: Frame) -> tuple[Frame, ...]:
    """Split a frame into parts: the peers in order, then the groups. Each has its own sequence number ([WIRE-9]).

    A group's options stay with its entry, so that a lost part cannot make them appear absent.
    """
    room = FRAME_MAX - FRAME_MIN
    packed_groups, _ = _pack_groups(frame.groups, frame.node)
    if len(frame.peers) * _PEER_BYTES + len(packed_groups) <= room:
        return (frame,)

    parts: list[list[PeerEntry | GroupEntry]] = [[]]
    left = room - sum(map(len, wire_options.pack_node(frame.node)))
    entries: list[PeerEntry | GroupEntry] = [*frame.peers, *frame.groups]
    for entry in entries:
        size = _PEER_BYTES if isinstance(entry, PeerEntry) else _group_bytes(entry)
        if size > left:
            parts.append([])
            left = room
        left -= size
        parts[-1].append(entry)

    return tuple(
        msgspec.structs.replace(
            frame,
            sequence=frame.sequence + number,
            part=number,
            parts=len(parts),
            peers=tuple(entry for entry in part if isinstance(entry, PeerEntry)),
            groups=tuple(entry for entry in part if isinstance(entry, GroupEntry)),
            node=frame.node if number == 0 else NodeOptions(),
        )
        for number, part in enumerate(parts)
    )


def _group_bytes(entry: GroupEntry) -> int:
    return _GROUP_BYTES + sum(map(len, wire_options.pack_group(entry)))


def seal(frame: Frame, cluster_id: bytes, keyring: Keyring) -> bytes:
    """Encode one part, and seal it with the sending key."""
    groups, option_count = _pack_groups(frame.groups, frame.node)
    flags = frame.consent << _CONSENT_SHIFT
    if frame.leaving:
        flags |= _LEAVING
    if frame.reply_requested:
        flags |= _REPLY_REQUESTED
    if frame.cut_off:
        flags |= _CUT_OFF
    if frame.changes_path:
        flags |= _CHANGES_PATH

    body = _HEADER.pack(
        MAGIC,
        VERSION,
        keyring.send_id,
        flags,
        frame.link,
        frame.part,
        frame.parts,
        len(frame.peers),
        len(frame.groups),
        cluster_id,
        frame.sender,
        frame.incarnation,
        frame.sequence,
        frame.dead_ms,
        frame.keepalive_ms,
        frame.generation,
        _HEADER_BYTES,
        _PEER_BYTES,
        _GROUP_BYTES,
        option_count,
    )
    for peer in frame.peers:
        body += _PEER.pack(peer.member, peer.incarnation, peer.sequence & LOW_32, peer.age_ms, peer.state, peer.votes)
    body += groups
    return body + _tag(keyring.keys[keyring.send_id], body)


def _tag(key: bytes, body: bytes) -> bytes:
    state = _keyed(key).copy()
    state.update(body)
    return state.digest()


@functools.lru_cache(CACHED_FRAMES)
def _keyed(key: bytes) -> hmac.HMAC:
    """Return an HMAC object initialized with the key. Copying it is faster than setting up OpenSSL for each frame."""
    return hmac.new(key, digestmod=hashlib.sha256)


def opens(data: bytes, key_id: int, key: bytes) -> bool:
    """Whether a datagram of valid length was sealed with this key under this id."""
    body = data[:-TAG_BYTES]
    tag = data[-TAG_BYTES:]
    return data[_KEY_ID_AT] == key_id and hmac.compare_digest(_tag(key, body), tag)


def reseal(data: bytes, link: int, key_id: int, key: bytes) -> bytes:
    """Return the same part for another link, sealed with another key."""
    body = b"".join((data[:_KEY_ID_AT], bytes((key_id, data[_FLAGS_AT], link)), data[_LINK_AT + 1 : -TAG_BYTES]))
    return body + _tag(key, body)


def leave_frame(data: bytes, released: frozenset[GroupId], key: bytes) -> bytes:
    """Convert one part of a frame to the leave frame that the guardian sends ([GUARD-2]).

    The new frame acknowledges the same frames, claims none of the `released` groups, and reports nothing about other
    members. `data` must be a result of `seal`.
    """
    groups_at = _HEADER_BYTES + data[_PEER_COUNT_AT] * _PEER_BYTES
    before, _, between, sequence, after, option_count = _LEAVE_HEADER.unpack_from(data)
    groups, option_count = _released(data[groups_at:-TAG_BYTES], data[_GROUP_COUNT_AT], option_count, released)
    body = _LEAVE_HEADER.pack(before, _LEAVING, between, sequence + LEAVE_AHEAD, after, option_count)
    for at in range(_HEADER_BYTES, groups_at, _PEER_BYTES):
        body += data[at : at + _PEER_BYTES - len(_SILENT)] + _SILENT
    body += groups
    return body + _tag(key, body)


@functools.lru_cache(CACHED_OWN_FRAMES)
def _released(data: bytes, group_count: int, option_count: int, released: frozenset[GroupId]) -> tuple[bytes, int]:
    unpacked = _unpack_groups(data, group_count, _GROUP_BYTES, option_count)
    assert unpacked is not None
    entries, node = unpacked
    return _pack_groups(tuple(_released_entry(entry) if entry.group in released else entry for entry in entries), node)


def _released_entry(entry: GroupEntry) -> GroupEntry:
    """Return the entry of a released group. Most fields get their defaults, so that the entry promises nothing."""
    return GroupEntry(
        entry.group,
        entry.epoch,
        State.STANDBY,
        entry.rank,
        candidate=False,
        ready=False,
        services_stopped=entry.services_stopped,
    )


def unseal(data: bytes, cluster_id: bytes, keyring: Keyring) -> Frame | Drop:
    """Decode a datagram, or return why it is dropped. Nothing is decoded before the tag is verified."""
    if len(data) < FRAME_MIN:
        return Drop.TOO_SHORT
    if len(data) > FRAME_MAX:
        return Drop.TOO_LONG
    if data[:_VERSION_AT] != MAGIC:
        return Drop.BAD_MAGIC
    if data[_VERSION_AT] != VERSION:
        return Drop.BAD_VERSION
    if data[CLUSTER_ID] != cluster_id:
        return Drop.OTHER_CLUSTER
    key = keyring.keys.get(data[_KEY_ID_AT])
    if key is None:
        return Drop.UNKNOWN_KEY
    body = data[:-TAG_BYTES]
    if not hmac.compare_digest(_tag(key, body), data[-TAG_BYTES:]):
        return Drop.BAD_TAG
    return _decode(body)


def _decode(body: bytes) -> Frame | Drop:
    (
        _magic,
        _version,
        _key_id,
        flags,
        link,
        part,
        parts,
        peer_count,
        group_count,
        _cluster_id,
        sender,
        incarnation,
        sequence,
        dead_ms,
        keepalive_ms,
        generation,
        header_bytes,
        peer_bytes,
        group_bytes,
        option_count,
    ) = _HEADER.unpack_from(body)

    # The sizes come from the frame, because a later release may append bytes to the header and to each entry.
    groups_at = header_bytes + peer_count * peer_bytes
    complete = header_bytes >= _HEADER_BYTES and peer_bytes >= _PEER_BYTES and group_bytes >= _GROUP_BYTES
    sane = part < parts and sender and sequence and 0 < 2 * keepalive_ms < dead_ms <= DEAD_MS_MAX
    if not (complete and sane) or len(body) < groups_at + group_count * group_bytes:
        return Drop.MALFORMED

    peers: list[PeerEntry] = []
    for at in range(header_bytes, groups_at, peer_bytes):
        member, peer_incarnation, acked, age_ms, peer_flags, votes = _PEER.unpack_from(body, at)
        if not member:
            return Drop.MALFORMED
        peers.append(PeerEntry(member, peer_incarnation, acked, age_ms, _PEER_STATES[peer_flags & _ALIVE], votes))
    unpacked = _unpack_groups(body[groups_at:], group_count, group_bytes, option_count)
    lists_peer_twice = peer_count > 1 and len({(peer.member, peer.incarnation) for peer in peers}) < peer_count
    if unpacked is None or lists_peer_twice:
        return Drop.MALFORMED

    groups, node = unpacked
    return Frame(
        sender=sender,
        incarnation=incarnation,
        sequence=sequence,
        dead_ms=dead_ms,
        keepalive_ms=keepalive_ms,
        generation=generation,
        leaving=bool(flags & _LEAVING),
        reply_requested=bool(flags & _REPLY_REQUESTED),
        link=link,
        peers=tuple(peers),
        groups=groups,
        part=part,
        parts=parts,
        consent=_CONSENTS[flags >> _CONSENT_SHIFT & _CONSENT_MASK],
        node=node,
        cut_off=bool(flags & _CUT_OFF),
        changes_path=bool(flags & _CHANGES_PATH),
    )


@functools.lru_cache(CACHED_OWN_FRAMES)
def _pack_groups(groups: tuple[GroupEntry, ...], node: NodeOptions) -> tuple[bytes, int]:
    """Return the entries followed by all options, and the number of options."""
    options = [option for entry in groups for option in wire_options.pack_group(entry)] + wire_options.pack_node(node)
    return b"".join([*map(_pack_group, groups), *options]), len(options)


@functools.lru_cache(CACHED_FRAMES)
def _unpack_groups(
    data: bytes, group_count: int, group_bytes: int, option_count: int
) -> tuple[tuple[GroupEntry, ...], NodeOptions] | None:
    """Decode everything between the peer entries and the tag; None if it is malformed."""
    groups: dict[int, GroupEntry] = {}
    options_at = group_count * group_bytes
    for at in range(0, options_at, group_bytes):
        entry = _unpack_group(data[at : at + _GROUP_BYTES])
        if entry is None or entry.group in groups:
            return None
        groups[entry.group] = entry
    node = wire_options.unpack(data[options_at:], option_count, groups, NodeOptions())
    return None if node is None else (tuple(groups.values()), node)


def _pack_group(entry: GroupEntry) -> bytes:
    flags = 0
    if entry.candidate:
        flags |= _CANDIDATE
    if entry.ready:
        flags |= _READY
    if entry.services_stopped:
        flags |= _STOPPED
    if entry.occupied:
        flags |= _OCCUPIED
    if entry.hard:
        flags |= _HARD
    if entry.in_sync:
        flags |= _IN_SYNC
    if entry.withholds_all:
        flags |= _WITHHOLDS_ALL
    if entry.claim_withholds_all:
        flags |= _CLAIM_WITHHOLDS_ALL

    return _GROUP.pack(
        entry.group,
        entry.epoch.to_bytes(_EPOCH_BYTES, "big"),
        _STATE_NUMBERS[entry.state],
        entry.rank,
        flags,
        entry.health.unserved << 4 | entry.health.checks,
        entry.health.monitors,
        entry.list_hash,
        entry.handover,
        entry.cause,
        entry.target,
        entry.claim_owner,
        entry.claim_epoch.to_bytes(_EPOCH_BYTES, "big"),
        entry.claim_rank,
    )


def _unpack_group(data: bytes) -> GroupEntry | None:
    (
        group,
        epoch_bytes,
        state,
        rank,
        flags,
        checks,
        monitors,
        list_hash,
        handover,
        cause,
        target,
        claim_owner,
        claim_epoch_bytes,
        claim_rank,
    ) = _GROUP.unpack(data)
    epoch = int.from_bytes(epoch_bytes, "big")
    claim_epoch = int.from_bytes(claim_epoch_bytes, "big")
    if not group or epoch > EPOCH_MAX or claim_epoch > EPOCH_MAX:
        return None
    return GroupEntry(
        group=GroupId(group),
        epoch=epoch,
        # In an unknown state, the sender may hold the addresses. Any other guess could result in two holders.
        state=_STATES.get(state, State.OWNER),
        rank=rank,
        candidate=bool(flags & _CANDIDATE),
        ready=bool(flags & _READY),
        services_stopped=bool(flags & _STOPPED),
        occupied=bool(flags & _OCCUPIED),
        in_sync=bool(flags & _IN_SYNC),
        health=Health(checks=checks & 0x0F, unserved=checks >> 4, monitors=monitors),
        list_hash=list_hash,
        handover=_HANDOVERS.get(handover, Handover.UNKNOWN),
        cause=_CAUSES.get(cause, Cause.NONE),
        hard=bool(flags & _HARD),
        target=MemberId(target),
        claim_owner=MemberId(claim_owner),
        claim_epoch=claim_epoch,
        claim_rank=claim_rank,
        claim_withholds_all=bool(flags & _CLAIM_WITHHOLDS_ALL),
        withholds_all=bool(flags & _WITHHOLDS_ALL),
    )
