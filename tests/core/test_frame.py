"""The format of a heartbeat frame (docs/protocol.md sections 2, 3 and 25).

A frame consists of a header, an entry for each peer and each group, options, and an HMAC-SHA256 *tag*.

- A datagram has 100 to 1,452 bytes. A larger frame is split into *parts* ([WIRE-1], [WIRE-9], [WIRE-10]).
- The fields have the documented offsets, and names are sent as 32-bit hashes ([WIRE-2], [WIRE-6]). The datagrams on
  different links differ only in link number and tag ([WIRE-11]).
- A receiver checks size, magic, version, cluster id, key id and tag in this order, and then the content. It counts a
  dropped datagram once, under the first failed check ([WIRE-3], [WIRE-4], [WIRE-7], [WIRE-12], [VERSION-1]).
- The byte `votes` is 0 and has no effect without a quorum rule ([WIRE-8]).
- The *leave frame*, which the guardian sends for a dead daemon, only releases groups ([GUARD-2], [GUARD-3]).

For example, a frame whose byte 4, the version, is changed to 2 is dropped as BadVersion, even with a valid tag.

    K, D                 the keepalive interval, 500 ms, and the dead interval, 3,000 ms, of the real node that `Lab`
                         runs
    HEADER, PEER, GROUP  the sizes in bytes of the header, of a peer entry and of a group entry
    a_frame()            returns a fixed example frame with these fields changed; `a_peer` and `a_group` return entries
    good()               returns such a frame as a valid datagram
    patched()            returns a datagram with the bytes at an offset replaced, and a valid tag
    sealed()             appends a valid tag to any bytes
    verdict()            returns why a datagram is dropped, or None if it is decoded
    frames.largest()     returns a frame for so many members and groups
"""

from __future__ import annotations

import hmac
import itertools
from typing import Any

import pytest
from msgspec import structs

from core import document, frames
from core.frames import GROUP, HEADER, PEER, a_frame, a_group, a_peer, patched, sealed
from core.lab import CLUSTER_ID, KEY, D, K, Lab, config, group, member
from daemon.support import values
from vyos_agent.core import wire, wire_options
from vyos_agent.core.member_health import Health
from vyos_agent.core.model import Cause, Drop, GroupId, Keyring, MemberId, wire_id
from vyos_agent.core.wire_entries import Handover, NodeOptions
from vyos_agent.daemon.config import resolve as configs
from vyos_api.agent.node_config import ConfigError
from vyos_api.limits import DEAD_MS_MAX, EPOCH_MAX, SERVICES
from vyos_api.states import State

RING = Keyring(1, {1: KEY})
GROUP_AT = HEADER + PEER
"""Offset of the only group entry of `a_frame`."""
OVER = (EPOCH_MAX + 1).to_bytes(7, "big")
GOOD = wire.seal(a_frame(), frames.CLUSTER_ID, frames.RING)
REFUSED = {
    "nothing": (b"", Drop.TOO_SHORT),
    "one byte short of a header and a tag": (GOOD[: wire.FRAME_MIN - 1], Drop.TOO_SHORT),
    "one byte too many": (sealed(GOOD[:-32] + bytes(wire.FRAME_MAX + 1 - len(GOOD))), Drop.TOO_LONG),
    "another magic": (patched(0, b"VYCA"), Drop.BAD_MAGIC),
    "another version": (patched(4, b"\x02"), Drop.BAD_VERSION),
    "another cluster": (patched(12, b"\x00"), Drop.OTHER_CLUSTER),
    "an unknown key": (patched(5, b"\x02"), Drop.UNKNOWN_KEY),
    "sealed with another key under this id": (sealed(GOOD[:-32], frames.NEW), Drop.BAD_TAG),
    "a tag of half the length": (GOOD[:-16] + bytes(16), Drop.BAD_TAG),
}
MALFORMED = {
    "one peer more than there is": patched(10, b"\x02"),
    "one group more than there is": patched(11, b"\x02"),
    "one option more than there is": patched(67, b"\x01"),
    "an option without a length": sealed(patched(67, b"\x01")[:-32] + b"\xc8"),
    "an option that reaches into the tag": sealed(patched(67, b"\x01")[:-32] + b"\xc8\x02\x00"),
    "a header that is too short": patched(64, bytes([HEADER - 1]), a_frame(peers=(), groups=())),
    "a header that is longer than the frame": patched(64, b"\xff", a_frame(peers=(), groups=())),
    "peer entries that are too short": patched(65, bytes([PEER - 1]), a_frame(groups=())),
    "group entries that are too short": patched(66, bytes([GROUP - 1])),
    "entries without a length": patched(65, bytes(2), a_frame(peers=(), groups=())),
    "part 1 of 1": patched(8, b"\x01\x01"),
    "part 0 of 0": patched(8, b"\x00\x00"),
    "sender 0": patched(28, bytes(4)),
    "sequence 0": patched(40, bytes(8)),
    "a keepalive of 0": patched(52, bytes(4)),
    "a dead interval of twice the keepalive": patched(48, (10_000).to_bytes(4, "big")),
    "a dead interval above a minute": patched(48, (60_001).to_bytes(4, "big")),
    "a keepalive whose double has 33 bits": patched(52, b"\xff" * 4),
    "peer 0": patched(HEADER, bytes(4)),
    "a life of a peer twice": wire.seal(a_frame(peers=(a_peer("b"), a_peer("b"))), frames.CLUSTER_ID, frames.RING),
    "group 0": patched(GROUP_AT, bytes(4)),
    "a group twice": wire.seal(a_frame(groups=(a_group("g"), a_group("g", epoch=1))), frames.CLUSTER_ID, frames.RING),
    "an epoch above 2^53 - 1": patched(GROUP_AT + 4, OVER),
    "a claim's epoch above 2^53 - 1": patched(GROUP_AT + 28, OVER),
}


def verdict(data: bytes, ring: Keyring = RING) -> Drop | None:
    decoded = wire.unseal(data, CLUSTER_ID, ring)
    return decoded if isinstance(decoded, Drop) else None


def good(**changed: Any) -> bytes:
    return wire.seal(a_frame(**changed), CLUSTER_ID, RING)


@pytest.mark.rule("WIRE-2")
def test_documented_example_frame() -> None:
    (example,) = document.tables("25 An example frame")
    data = b"".join(bytes.fromhex(row[1].strip("`")) for row in example)
    assert data == wire.seal(frames.EXAMPLE, frames.CLUSTER_ID, frames.RING)
    assert wire.unseal(data, frames.CLUSTER_ID, frames.RING) == frames.EXAMPLE
    fields = []
    for first, heading in ((0, "Header, 68 bytes"), (68, "Peer entry, 20 bytes"), (88, "Group entry, 36 bytes")):
        fields += [(first + int(at), int(size), name) for at, size, name, _ in document.tables(heading)[0]]
    fields += [(124, 1, "type"), (125, 1, "length"), (126, 5, "value"), (131, 32, "tag")]
    assert [(int(at), len(shown.strip("`")) // 2, name) for at, shown, name, _ in example] == fields


@pytest.mark.parametrize(
    "frame",
    [
        pytest.param(a_frame(peers=(), groups=(), leaving=True), id="nothing but a header"),
        pytest.param(a_frame(peers=(a_peer("b"), a_peer("b", incarnation=1))), id="two incarnations of a peer"),
        pytest.param(a_frame(peers=(a_peer("b", state=wire.PeerState.UNPROVED),)), id="an unproved peer"),
        pytest.param(a_frame(groups=tuple(a_group(s.name, state=s) for s in State)), id="every state"),
        pytest.param(a_frame(groups=tuple(a_group(h.name, handover=h) for h in Handover)), id="every step"),
        pytest.param(a_frame(groups=tuple(a_group(c.name, cause=c) for c in Cause)), id="every cause"),
        pytest.param(
            a_frame(
                sender=MemberId(2**32 - 1),
                incarnation=2**64 - 1,
                sequence=2**64 - 1,
                dead_ms=DEAD_MS_MAX,
                keepalive_ms=DEAD_MS_MAX // 2 - 1,
                generation=2**64 - 1,
                link=255,
                part=254,
                parts=255,
                peers=(a_peer("b", member=MemberId(2**32 - 1), sequence=2**32 - 1, age_ms=wire.AGE_MS_MAX),),
                groups=(
                    a_group(
                        "g",
                        group=GroupId(2**32 - 1),
                        epoch=EPOCH_MAX,
                        rank=255,
                        occupied=True,
                        hard=True,
                        withheld=2**SERVICES - 1,
                        health=Health(checks=15, unserved=15, monitors=255),
                        list_hash=2**16 - 1,
                        target=MemberId(2**32 - 1),
                        claim_owner=MemberId(2**32 - 1),
                        claim_epoch=EPOCH_MAX,
                        claim_rank=255,
                    ),
                ),
            ),
            id="the largest values",
        ),
    ],
)
def test_frame_is_decoded_as_encoded(frame: wire.Frame) -> None:
    assert wire.unseal(wire.seal(frame, CLUSTER_ID, RING), CLUSTER_ID, RING) == frame


def test_frame_can_be_sealed_again_for_another_link_and_key() -> None:
    again = wire.reseal(good(), 3, 9, frames.NEW)
    assert wire.opens(again, 9, frames.NEW)
    assert not wire.opens(again, 8, frames.NEW)
    assert not wire.opens(again, 9, KEY)
    assert wire.unseal(again, CLUSTER_ID, Keyring(9, {9: frames.NEW})) == a_frame(link=3)


@pytest.mark.rule("WIRE-1")
def test_frame_size_limits() -> None:
    small = good(peers=(), groups=())
    assert len(small) == 100
    assert verdict(small) is None
    assert verdict(small[:99]) is Drop.TOO_SHORT
    large = wire.seal(frames.exact(), CLUSTER_ID, RING)
    assert len(large) == 1452
    assert verdict(large) is None
    assert verdict(sealed(large[: -wire.TAG_BYTES] + b"\0", KEY)) is Drop.TOO_LONG
    for members, groups in ((2, 1), (8, 32), (64, 32)):
        parts = wire.split(frames.largest(members, groups))
        assert all(100 <= len(wire.seal(p, CLUSTER_ID, RING)) <= 1452 for p in parts)


@pytest.mark.threat("LAN-7")
@pytest.mark.rule("WIRE-3")
def test_frame_checks_have_a_fixed_order() -> None:
    data = bytearray(good())
    damage = {
        Drop.BAD_MAGIC: lambda d: d.__setitem__(0, 0),
        Drop.BAD_VERSION: lambda d: d.__setitem__(4, 9),
        Drop.OTHER_CLUSTER: lambda d: d.__setitem__(12, d[12] ^ 1),
        Drop.UNKNOWN_KEY: lambda d: d.__setitem__(5, 9),
        Drop.BAD_TAG: lambda d: d.__setitem__(-1, d[-1] ^ 1),
        Drop.MALFORMED: lambda d: d.__setitem__(8, 0xFF),
    }
    names = list(damage)
    for first in range(len(names)):
        for count in range(1, len(names) - first + 1):
            for others in itertools.combinations(names[first + 1 :], count - 1):
                broken = bytearray(data)
                for name in (names[first], *others):
                    damage[name](broken)
                # The wrong part number makes the tag invalid, and a frame with an invalid tag is not parsed.
                expected = Drop.BAD_TAG if names[first] is Drop.MALFORMED else names[first]
                assert verdict(bytes(broken)) is expected, (names[first], others)


@pytest.mark.threat("LAN-1")
@pytest.mark.rule("WIRE-4")
def test_tag_covers_every_bit(monkeypatch: pytest.MonkeyPatch) -> None:
    data = good()
    assert data[-32:] == hmac.new(KEY, data[:-32], "sha256").digest()
    compared: list[tuple[int, int]] = []
    real = hmac.compare_digest

    def compare(mine: bytes, theirs: bytes) -> bool:
        compared.append((len(mine), len(theirs)))
        return real(mine, theirs)

    monkeypatch.setattr(hmac, "compare_digest", compare)
    for bit in range(8 * len(data)):
        broken = bytearray(data)
        broken[bit // 8] ^= 1 << bit % 8
        assert verdict(bytes(broken)) is not None, bit
    assert set(compared) == {(32, 32)}
    assert all(verdict(data[:length]) is not None for length in range(len(data)))


@pytest.mark.threat("LAN-16")
@pytest.mark.rule("WIRE-6")
def test_member_ids_are_hashes_and_must_differ() -> None:
    assert wire_id("node1") == 0xCA12F31B
    assert wire_id("") == 0xE3B0C442  # the SHA-256 of the empty string
    other, name = "n18622", "n41826"
    assert wire_id(other) == wire_id(name)
    with pytest.raises(ConfigError, match=name):
        configs.resolve(values.config("x", values.group(members=(other, "x", name))), values.desired("r1").keys)


@pytest.mark.rule("WIRE-7")
@pytest.mark.parametrize("data", MALFORMED.values(), ids=MALFORMED)
def test_malformed_frames_are_dropped(data: bytes) -> None:
    assert wire.unseal(data, frames.CLUSTER_ID, frames.RING) is Drop.MALFORMED


@pytest.mark.rule("WIRE-8")
def test_votes_byte_has_no_effect_without_a_quorum_rule() -> None:
    """Every value is valid, and without a quorum rule it has no effect."""
    data = good()
    assert data[HEADER + 19] == 0
    for value in (1, 128, 255):
        moved = data[: HEADER + 19] + bytes([value]) + data[HEADER + PEER : -32]
        decoded = wire.unseal(sealed(moved, KEY), CLUSTER_ID, RING)
        assert isinstance(decoded, wire.Frame)
        assert decoded.peers[0].votes == value
        without = structs.replace(decoded, peers=(structs.replace(decoded.peers[0], votes=0), *decoded.peers[1:]))
        assert without == wire.unseal(data, CLUSTER_ID, RING)

    def takeover(votes: int) -> Lab:
        lab = Lab()
        owner = lab.scripted_peer("b").set_state(State.OWNER, epoch=5)
        owner.votes = votes
        lab.meet(owner).run(D)
        owner.stop_sending()
        return lab.run(D + K)

    plain = takeover(0)
    assert plain.state() is State.OWNER
    assert {peer.votes for _, frame in plain.sent_frames for peer in frame.peers} == {0}
    for value in (1, 128, 255):
        assert takeover(value).did == plain.did, value


@pytest.mark.rule("WIRE-9")
def test_large_frame_is_split_into_parts() -> None:
    whole = structs.replace(frames.largest(64, 32), sequence=100)
    parts = wire.split(whole)
    assert [(p.part, p.parts, p.sequence) for p in parts] == [(0, 2, 100), (1, 2, 101)]
    assert tuple(e for p in parts for e in p.peers) == whole.peers
    assert tuple(e for p in parts for e in p.groups) == whole.groups
    assert [p.member for p in whole.peers] == sorted(p.member for p in whole.peers)
    assert wire.FRAME_MAX - len(wire.seal(parts[0], CLUSTER_ID, RING)) < GROUP, "the first part is full"
    heads = {wire.seal(p, CLUSTER_ID, RING)[:8] + wire.seal(p, CLUSTER_ID, RING)[12:40] for p in parts}
    assert len(heads) == 1, "every part has the complete header"


@pytest.mark.rule("WIRE-9")
@pytest.mark.parametrize("members", [8, 9, 10, 11, 64])
def test_options_are_in_the_part_of_their_group(members: int) -> None:
    healthy = frames.largest(members, 32)
    groups = tuple(structs.replace(g, state=State.OWNER, withheld=1 << i) for i, g in enumerate(healthy.groups))
    parts = wire.split(structs.replace(healthy, groups=groups))
    assert len(parts) > 1
    assert tuple(wire.unseal(wire.seal(p, CLUSTER_ID, RING), CLUSTER_ID, RING) for p in parts) == parts
    assert tuple(e for p in parts for e in p.groups) == groups


def test_frame_of_a_large_cluster_is_sorted_and_split() -> None:
    names = [f"m{i:02}" for i in range(64)]
    groups = [group(f"g{i}", ["m00", *names[1 + i * 10 : 30 + i * 10]], addresses=()) for i in range(5)]
    lab = Lab(config("m00", groups))
    lab.meet(*map(lab.scripted_peer, names[1:])).run(K)
    first, second = (b for _, b in lab.sent_frames[-2:])
    assert (first.part, first.parts, second.part) == (0, 2, 1)
    members = [p.member for p in (*first.peers, *second.peers)]
    assert members == sorted(members)
    assert set(members) == {member(n) for n in names[1:]}


@pytest.mark.rule("WIRE-10")
def test_frame_of_eight_members_fits_one_part() -> None:
    assert len(wire.split(frames.largest(8, 32))) == 1
    assert len(wire.split(frames.largest(64, 32))) == 2


@pytest.mark.rule("WIRE-11")
def test_same_frame_is_sent_on_all_links() -> None:
    lab = Lab(config(interfaces=("eth0", "eth1", "eth2")))
    lab.run(3 * K)
    for _, datagrams in lab.sent:
        assert list(datagrams) == ["eth0", "eth1", "eth2"]
        bodies = [data[:-32] for (data,) in datagrams.values()]
        assert [b[7] for b in bodies] == [0, 1, 2]
        assert len({b[:7] + b[8:] for b in bodies}) == 1


@pytest.mark.rule("WIRE-12")
def test_dropped_frames_are_counted_once() -> None:
    for name, (data, drop) in {**REFUSED, **{n: (d, Drop.MALFORMED) for n, d in MALFORMED.items()}}.items():
        lab = Lab(config(cluster_id=frames.CLUSTER_ID, keyring=frames.RING))
        before = len(lab.sent_frames)
        lab.hear(data)
        assert lab.drops() == {drop: 1}, name
        assert len(lab.sent_frames) == before


@pytest.mark.rule("VERSION-1")
def test_frame_of_another_version_is_dropped() -> None:
    data = good()
    for version in {*range(256)} - {wire.VERSION}:
        other = data[:4] + bytes([version]) + data[5:-32]
        assert verdict(sealed(other, KEY)) is Drop.BAD_VERSION
        assert verdict(other + bytes(32)) is Drop.BAD_VERSION


@pytest.mark.rule("GUARD-2")
@pytest.mark.rule("GUARD-3")
def test_leave_frame_only_releases_the_groups() -> None:
    owned = a_group("mine", state=State.GIVING, services_stopped=False, handover=Handover.GO, withheld=1)
    other = a_group("kept", state=State.OWNER, withheld=2)
    frame = a_frame(peers=(a_peer("node2", votes=0x80), a_peer("node3")), groups=(owned, other), reply_requested=True)
    sent = [wire.seal(structs.replace(frame, link=link), CLUSTER_ID, RING) for link in (0, 1)]
    data, second = (wire.leave_frame(part, frozenset({owned.group}), KEY) for part in sent)
    released = a_group("mine", candidate=False, ready=False, services_stopped=False)
    silent = tuple(structs.replace(p, state=wire.PeerState.UNPROVED, votes=0) for p in frame.peers)
    assert wire.unseal(data, CLUSTER_ID, RING) == structs.replace(
        frame,
        sequence=frame.sequence + wire.LEAVE_AHEAD,
        leaving=True,
        reply_requested=False,
        peers=silent,
        groups=(released, other),
    )
    assert wire.reseal(data, 1, 1, KEY) == second


@pytest.mark.rule("ELECT-21", "WIRE-10")
@pytest.mark.parametrize(("members", "count"), [(8, 1), (9, 2), (64, 2)])
def test_first_part_has_room_for_the_mac_addresses(members: int, count: int) -> None:
    node = NodeOptions(macs=tuple(number.to_bytes(6) for number in range(wire_options.MACS_MAX)))
    parts = wire.split(structs.replace(frames.largest(members, 32), node=node))
    assert [wire.unseal(wire.seal(part, CLUSTER_ID, RING), CLUSTER_ID, RING) for part in parts] == list(parts)
    assert (len(parts), parts[0].node) == (count, node)
