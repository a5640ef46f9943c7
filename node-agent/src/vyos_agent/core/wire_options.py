"""The options of a frame, which follow its entries. `wire` has the rest of the format. All functions are pure.

    0  type     1  length of the rest     2  identity of a group, or 0 for the sender (4)     6  value

An option of an unknown type is ignored, so a later release can add some (docs/protocol.md, section 3).
"""

from __future__ import annotations

import struct

import msgspec

from vyos_agent.core.model import GroupId, Obstacle, PortReport, Replies, Verdict
from vyos_agent.core.wire_entries import GroupEntry, NodeOptions

MACS_MAX = 9
"""How many MAC addresses a frame states. Nine still fit into one datagram with 8 members and 32 groups."""
MAC_BYTES = 6

_OPTION = struct.Struct("!BB")
"""The type of an option, and the length of the value that follows."""

# The types of options. Each value begins with the identity of a group, or with _OF_NODE.
_WITHHELD = 1
_VERDICT = 2
_RECORD = 3
_PROFILE = 4
_FAVORED = 5
_KEEPING = 6
_MACS = 7
_PORT = 8
_DIGEST = 9
_RECHECK = 10
# 11 is reserved, and must not be used again.
_AWAITS_TRIAL = 12
_OBSTACLES = 13
_AWAITS_SERVICES = 14
_RECENTLY_FAILED = 15
_HAS_PROXY = 16

_HEALTH_FLAGS = {_FAVORED: "favored", _AWAITS_TRIAL: "awaits_trial", _HAS_PROXY: "has_proxy"}
"""The options without a value, each of which sets one field of `Health`."""

_OF_NODE = GroupId(0)
_GROUP_ID_BYTES = 4
_DIGEST_BYTES = 4
_RECHECK_BYTES = 4
_RECENTLY_FAILED_BYTES = 2
_VERDICT_VALUE = struct.Struct("!IQHH")
_RECORD_VALUE = struct.Struct("!?B???")
"""`GroupEntry.forwards`, and `failures`, `not_last`, `suspect` and `unfit` of `Health`. A byte for `damage` follows.
Then comes one for `minor_damage`, unless that is 0."""
_PORT_VALUE = struct.Struct("!IB??B")
"""The beginning of a `PortReport`, and the number of its `replies`. These follow, and then the proposed neighbors."""
_REPLIES = struct.Struct("!BHB")
"""One neighbor: `asked`, `replied`, and the length of the address that follows."""
_VALUE_MAX = 251
"""The bytes that fit into an option after the group's identity. A longer profile continues in the next option."""


def unpack(data: bytes, count: int, groups: dict[int, GroupEntry], node: NodeOptions) -> NodeOptions | None:
    """Apply `count` options to the entries in `groups`, and return `node` with its own. None if they are malformed."""
    options = _unpack_options(data, count)
    if options is None:
        return None
    for kind, value in options:
        group = int.from_bytes(value[:_GROUP_ID_BYTES], "big")
        if group == _OF_NODE:
            node = _with_node_option(node, kind, value[_GROUP_ID_BYTES:])
        elif group in groups:
            groups[group] = _with_option(groups[group], kind, value[_GROUP_ID_BYTES:])
    return node


def _with_node_option(node: NodeOptions, kind: int, value: bytes) -> NodeOptions:
    """Apply an option, unless it is unknown."""
    if kind == _MACS:
        starts = range(0, len(value) - MAC_BYTES + 1, MAC_BYTES)
        return msgspec.structs.replace(node, macs=tuple(value[at : at + MAC_BYTES] for at in starts))
    if kind == _PORT and len(value) >= _PORT_VALUE.size:
        return msgspec.structs.replace(node, ports=(*node.ports, _unpack_port(value)))
    if kind == _DIGEST and len(value) >= _DIGEST_BYTES:
        return msgspec.structs.replace(node, digest=int.from_bytes(value[:_DIGEST_BYTES], "big"))
    return node


def _unpack_port(value: bytes) -> PortReport:
    """Decode the value of an option. Neighbors with impossible values are left out."""
    port, doubt, leads, never_reached, named = _PORT_VALUE.unpack_from(value)
    replies = []
    rest = value[_PORT_VALUE.size :]
    while len(rest) >= _REPLIES.size:
        asked, replied, length = _REPLIES.unpack_from(rest)
        address = rest[_REPLIES.size : _REPLIES.size + length]
        rest = rest[_REPLIES.size + length :]
        if len(address) == length and length in (4, 16):  # IPv4 or IPv6
            replies.append(Replies(address, asked, replied))
    proposed = tuple(neighbor.address for neighbor in replies[named:])
    return PortReport(
        port, doubt, leads=leads, never_reached=never_reached, replies=tuple(replies[:named]), proposed=proposed
    )


def pack_node(node: NodeOptions) -> list[bytes]:
    """Return the options that describe the sender."""
    options = [_pack_option(_MACS, _OF_NODE, b"".join(node.macs))] if node.macs else []
    for port in node.ports:
        value = _PORT_VALUE.pack(port.port, port.doubt, port.leads, port.never_reached, len(port.replies))
        for address, asked, replied in (*port.replies, *map(Replies, port.proposed)):
            value += _REPLIES.pack(asked, replied, len(address)) + address
        options.append(_pack_option(_PORT, _OF_NODE, value))
    if node.digest:
        options.append(_pack_option(_DIGEST, _OF_NODE, node.digest.to_bytes(_DIGEST_BYTES, "big")))
    return options


def _with_option(entry: GroupEntry, kind: int, value: bytes) -> GroupEntry:
    """Apply an option, unless it is unknown or too short."""
    if kind == _VERDICT and len(value) >= _VERDICT_VALUE.size:
        return msgspec.structs.replace(entry, verdict=Verdict(*_VERDICT_VALUE.unpack_from(value)))
    if kind == _RECORD and len(value) >= _RECORD_VALUE.size:
        return _with_record(entry, value)
    if kind == _PROFILE:
        return msgspec.structs.replace(entry, profile=entry.profile + value)
    if kind in _HEALTH_FLAGS:
        health = msgspec.structs.replace(entry.health, **{_HEALTH_FLAGS[kind]: True})
        return msgspec.structs.replace(entry, health=health)
    if kind == _OBSTACLES and value:
        return msgspec.structs.replace(entry, obstacles=Obstacle(value[0]))
    if kind == _AWAITS_SERVICES:
        return msgspec.structs.replace(entry, awaits_services=True)
    if kind == _KEEPING:
        return msgspec.structs.replace(entry, keeping=True)
    if kind == _RECHECK and len(value) >= _RECHECK_BYTES:
        return msgspec.structs.replace(entry, recheck=int.from_bytes(value[:_RECHECK_BYTES], "big"))
    if kind == _RECENTLY_FAILED and len(value) >= _RECENTLY_FAILED_BYTES:
        return msgspec.structs.replace(entry, recently_failed=int.from_bytes(value[:_RECENTLY_FAILED_BYTES], "big"))
    if kind == _WITHHELD:
        return msgspec.structs.replace(entry, withheld=int.from_bytes(value, "big"))
    return entry


def _with_record(entry: GroupEntry, value: bytes) -> GroupEntry:
    forwards, failures, not_last, suspect, unfit = _RECORD_VALUE.unpack_from(value)
    damage, minor_damage, *_ = value[_RECORD_VALUE.size :].ljust(2, b"\0")  # a missing byte means 0
    health = msgspec.structs.replace(
        entry.health,
        damage=damage,
        minor_damage=minor_damage,
        failures=failures,
        not_last=not_last,
        suspect=suspect,
        unfit=unfit,
    )
    return msgspec.structs.replace(entry, forwards=forwards, health=health)


def _pack_record(entry: GroupEntry) -> bytes:
    health = entry.health
    value = _RECORD_VALUE.pack(entry.forwards, health.failures, health.not_last, health.suspect, health.unfit)
    value += bytes([health.damage])
    if health.minor_damage:
        value += bytes([health.minor_damage])
    return value


def pack_group(entry: GroupEntry) -> list[bytes]:
    """Return the options of one group entry."""
    options = [(_PROFILE, entry.profile[at : at + _VALUE_MAX]) for at in range(0, len(entry.profile), _VALUE_MAX)]
    if entry.withheld:
        options.append((_WITHHELD, entry.withheld.to_bytes((entry.withheld.bit_length() + 7) // 8, "big")))
    options += [(kind, b"") for kind, field in _HEALTH_FLAGS.items() if getattr(entry.health, field)]
    if entry.obstacles:
        options.append((_OBSTACLES, bytes([entry.obstacles])))
    if entry.awaits_services:
        options.append((_AWAITS_SERVICES, b""))
    if entry.keeping:
        options.append((_KEEPING, b""))
    if entry.recheck:
        options.append((_RECHECK, entry.recheck.to_bytes(_RECHECK_BYTES, "big")))
    if entry.recently_failed:
        options.append((_RECENTLY_FAILED, entry.recently_failed.to_bytes(_RECENTLY_FAILED_BYTES, "big")))
    if entry.verdict is not None:
        options.append((_VERDICT, _VERDICT_VALUE.pack(*entry.verdict)))
    if entry.forwards or entry.health.has_handicap:
        options.append((_RECORD, _pack_record(entry)))
    return [_pack_option(kind, entry.group, value) for kind, value in options]


def _pack_option(kind: int, group: GroupId, value: bytes) -> bytes:
    return _OPTION.pack(kind, _GROUP_ID_BYTES + len(value)) + group.to_bytes(_GROUP_ID_BYTES, "big") + value


def _unpack_options(data: bytes, count: int) -> list[tuple[int, bytes]] | None:
    """Return the type and the value of the first `count` options; None if one of them is incomplete."""
    options: list[tuple[int, bytes]] = []
    for _ in range(count):
        if len(data) < _OPTION.size:
            return None
        kind, length = _OPTION.unpack_from(data)
        end = _OPTION.size + length
        if len(data) < end:
            return None
        options.append((kind, data[_OPTION.size : end]))
        data = data[end:]
    return options
