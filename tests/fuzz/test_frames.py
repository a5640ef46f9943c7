"""Run the fuzzer of tests/fuzz/fuzzer.py for a few seconds."""

from __future__ import annotations

import hmac
import random

import pytest

from core.frames import GROUP, HEADER, PEER
from core.lab import CLUSTER_ID, INCARNATION, KEY, Lab, config, group, member
from fuzz import fuzzer as frames
from vyos_agent.core.model import Drop, wire_id
from vyos_api.agent.node_config import Address

INPUTS = 12_000
NAMED = {Drop.TOO_SHORT, Drop.TOO_LONG, Drop.BAD_MAGIC, Drop.BAD_VERSION}
NAMED |= {Drop.OTHER_CLUSTER, Drop.UNKNOWN_KEY, Drop.BAD_TAG, Drop.MALFORMED}
"""Every verdict of the decoder. The other values of Drop apply to frames that the decoder accepts."""


@pytest.mark.threat("LAN-1", "LAN-7")
@pytest.mark.rule("WIRE-5")
def test_no_input_raises_and_no_forgery_is_accepted() -> None:
    verdicts = frames.run(INPUTS, seed=1)
    assert verdicts.total() == INPUTS
    assert {name.split()[1] for name in verdicts} == {*NAMED, "accepted"}
    assert verdicts["sealed accepted"] > INPUTS / 10
    assert verdicts["sealed Malformed"] > INPUTS / 10
    assert verdicts["forged BadTag"] > INPUTS / 10
    assert verdicts["forged accepted"] == 0


@pytest.mark.threat("SECRET-4")
def test_node_survives_false_frames_of_a_valid_member() -> None:
    """A member with a valid key that sends false or corrupt values must not stop another member."""
    lab, heard = bench(), 0
    rng, fuzzer = random.Random(4), frames.Fuzzer(5)
    for sequence in range(1, 1_200):
        data = fuzzed_frame(fuzzer.body(), sequence, lab.sent_frames[-1][1].sequence)
        lab.hear(data)
        lab.run(rng.choice((0, 1, 1, 20, 600)))
        heard += lab.peer("b") != "Unheard"
        if lab.over is not None:
            lab = bench()
    assert heard > 600


def bench() -> Lab:
    """Return a node that is a member of two groups, and owns one of them after a while."""
    return Lab(
        config(
            groups=[group(f"g{i}", addresses=(Address(f"192.0.2.{i}", 24, "eth0"),), units=("ssh",)) for i in range(2)]
        )
    )


def fuzzed_frame(body: bytes, sequence: int, acked: int) -> bytes:
    """Return a fuzzed body as member b's next frame: it acknowledges the node and names a known group."""
    head = body[:12] + CLUSTER_ID + member("b").to_bytes(4, "big") + bytes(7) + b"\x0b" + sequence.to_bytes(8, "big")
    whole = bytearray(head + body[48:])
    peers_at = body[64]
    groups_at = peers_at + body[10] * body[65]
    if body[10] and peers_at >= HEADER and len(body) >= peers_at + PEER:
        entry = member("a").to_bytes(4, "big") + INCARNATION.to_bytes(8, "big") + acked.to_bytes(4, "big") + b"\0\1\1\0"
        whole[peers_at : peers_at + PEER] = entry
    if body[11] and groups_at >= HEADER and len(body) >= groups_at + GROUP:
        whole[groups_at : groups_at + 4] = wire_id("g0").to_bytes(4, "big")
    return bytes(whole) + hmac.digest(KEY, whole, "sha256")
