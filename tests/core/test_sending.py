"""Keys, and when a member sends frames (docs/protocol.md sections 4 and 5).

- A member accepts every key of its keyring and no other, so keys can be rotated without an interruption ([KEY-1],
  [KEY-2]).
- It sends a frame every K, and at once when its state changes. It relays another member's claim within 10 ms ([SEND-1],
  [SEND-2], [SEND-3]).
- Each frame states its sender's intervals and rank, and receivers use these ([SEND-4]).
- A member that stops sets *leaving* in its frames at once, and ends with three of them, 20 ms apart ([SEND-5]).
- The two members of a pair send together, to save wake-ups ([SEND-6]).

For example, a node has a dead interval of 7 s, but its peer's frames state 1 s. The node declares that peer dead after
1 s of silence.

`Lab` runs one real node in virtual time, and `lab.run` advances that time by milliseconds. Unless a test says
otherwise, the node is member "a", the primary of the group "g". Its peers are scripted, and send what the test sets.

    K                 the keepalive interval, 500 ms
    D                 the dead interval, 3,000 ms: a member that is silent for this time is dead
    as_owner()        returns the node as the owner with epoch 1, and a list of its peers, which are standbys
    as_standby()      returns the node as a standby, and the peer b, which is the owner with epoch 5
    peer.ring         the keyring with which the peer signs its frames
    lab.entry()       returns what the node's newest frame says about the group
    lab.when()        returns the times of an action of the node, such as "frame"
    Keyring(2, keys)  accepts all these keys, and signs with the one that has the id 2
"""

from __future__ import annotations

import dataclasses
import itertools

import pytest
from msgspec import structs

from core.lab import CLUSTER_ID, KEY, D, K, Lab, as_owner, as_standby, config, group
from vyos_agent.core import wire
from vyos_agent.core.effects import Stopped
from vyos_agent.core.events import Configured, Stopping
from vyos_agent.core.model import Drop, Ending, Keyring
from vyos_api.states import Quorum, State

RING = Keyring(1, {1: KEY})


@pytest.mark.rule("KEY-1")
def test_key_rotation_without_interruption() -> None:
    new = bytes(32)
    lab, (peer,) = as_owner()
    rings = [Keyring(1, {1: KEY, 2: new}), Keyring(2, {1: KEY, 2: new}), Keyring(2, {2: new})]
    spoken = RING
    for mine in rings:
        # First the peer still seals with the old keys, then with those of this node.
        lab.feed(Configured(dataclasses.replace(lab.node.config, keyring=mine)))
        for theirs in (spoken, mine):
            if theirs.send_id in mine.keys:
                peer.ring = theirs
                lab.run(D)
        spoken = mine
        assert lab.sent[-1][1]["eth0"][0][5] == mine.send_id
        assert lab.peer("b") == "Alive"
    assert set(lab.drops()) <= {Drop.UNPROVED}
    assert lab.state() is State.OWNER
    assert [d.after for d in lab.decided()].count(State.OWNER) == 1


@pytest.mark.threat("SECRET-5")
@pytest.mark.rule("KEY-2")
def test_frames_with_a_removed_key_are_dropped() -> None:
    lab, (peer,) = as_owner()
    lab.feed(Configured(dataclasses.replace(lab.node.config, keyring=Keyring(2, {2: bytes(32)}))))
    peer.ring = RING
    before = lab.drops().get(Drop.UNKNOWN_KEY, 0)
    peer.send_frame()
    assert lab.drops()[Drop.UNKNOWN_KEY] == before + 1
    lab.run(2 * D)
    assert lab.peer("b") == "Dead"


@pytest.mark.rule("SEND-1")
def test_frame_is_sent_every_keepalive_interval() -> None:
    lab = Lab(config(interfaces=("eth0", "eth1")))
    lab.run(20 * K)
    times = [at for at, datagrams in lab.sent if set(datagrams) == {"eth0", "eth1"}]
    assert times == [at for at, _ in lab.sent]
    assert max(b - a for a, b in itertools.pairwise(times)) <= K


@pytest.mark.rule("SEND-2")
def test_state_changes_are_sent_immediately() -> None:
    lab, peer = as_standby(epoch=5)
    sent_count, at = len(lab.sent_frames), lab.now
    peer.stop_sending().set_state(State.STANDBY, epoch=5).send_frame()
    assert lab.sent_frames[sent_count:], "it claims, and sends a frame in the same turn"
    assert lab.sent_frames[-1][0] == at
    assert lab.entry().state is State.OWNER
    other, peer = as_standby(lab=Lab(config(groups=[group(members="abc")])))
    third = other.scripted_peer("c").set_state(State.STANDBY, epoch=5)
    other.meet(third).run(1)
    sent_count = len(other.sent_frames)
    third.stop_sending().set_state(State.STANDBY, epoch=9).send_frame()
    other.run(1)
    assert len(other.sent_frames) == sent_count, "a higher epoch alone is sent with the next keepalive"


@pytest.mark.rule("SEND-3")
def test_new_claim_is_relayed_immediately() -> None:
    lab, peer = as_standby(lab=Lab(config(groups=[group(members="abc")])))
    third = lab.scripted_peer("c").set_state(State.STANDBY, epoch=5)
    lab.meet(third).run(100)
    at = lab.now
    third.set_state(State.OWNER, epoch=10).send_frame()
    lab.run(10)
    entries = [(when, lab.entry(sender=b)) for when, b in lab.sent_frames if when >= at]
    assert [(e.claim_owner, e.claim_epoch) for _, e in entries] == [(third.id, 10)]
    third.set_state(State.STANDBY, epoch=10).send_frame()
    lab.run(10)
    entry = lab.entry()
    assert (entry.claim_owner, entry.claim_epoch) == (peer.id, 5)


@pytest.mark.rule("SEND-5")
def test_leaving_member_sends_three_final_frames() -> None:
    lab, _ = as_standby()
    lab.run(100)
    at = lab.now
    lab.feed(Stopping())
    lab.run(10 * D)
    final = [(when - at, b.leaving) for when, b in lab.sent_frames if when >= at]
    assert final[-3:] == [(0, True), (20, True), (40, True)]
    assert all(leaving for _, leaving in final)
    assert lab.over == Stopped(Ending.LEFT)
    busy, _ = as_owner()
    sent_count = len(busy.sent_frames)
    busy.feed(Stopping())
    busy.run(300)
    assert busy.holds(), "it has not released everything yet"
    assert {frame.leaving for _, frame in busy.sent_frames[sent_count:]} == {True}
    assert busy.over is None


@pytest.mark.rule("SEND-4")
def test_receivers_use_the_intervals_of_the_sender() -> None:
    lab = Lab(config("b", [group(members="abc")], dead_ms=7000, keepalive_ms=900, generation=12))
    entry = lab.entry()
    assert (entry.rank, lab.sent_frames[-1][1].generation) == (1, 12)
    assert (lab.sent_frames[-1][1].dead_ms, lab.sent_frames[-1][1].keepalive_ms) == (7000, 900)
    peer = lab.scripted_peer("a").set_state(State.OWNER, epoch=1)
    peer.dead_ms, peer.keepalive_ms = 1000, 300
    lab.meet(peer)
    peer.stop_sending()
    lab.run(998)
    assert lab.peer("a") == "Alive"
    lab.run(2)
    assert lab.peer("a") == "Dead"
    entry = lab.entry()
    assert (entry.state, entry.rank) == (State.OWNER, 1)


@pytest.mark.rule("SEND-6")
@pytest.mark.parametrize("offset_ms", [K // 2 + 1, K - 1])
def test_member_of_a_pair_sends_together_with_its_peer(offset_ms: int) -> None:
    lab, (peer,) = as_owner()
    peer.keepalive_ms = 3 * K - 1  # so that it is never late, which would cause frames of its own
    peer.stop_sending().send_frame()
    lab.run(K)
    lab.run(lab.sent_frames[-1][0] + K + offset_ms - lab.now)
    since_ms = lab.now
    peer.keep_sending(K)
    lab.run(3 * K)
    assert [at_ms - since_ms for at_ms, _ in lab.sent_frames if at_ms >= since_ms] == [0, K, 2 * K, 3 * K]


@pytest.mark.rule("SEND-6")
@pytest.mark.parametrize(("peers", "gap_ms"), [("b", K // 2 + 10), ("bc", K)])
def test_peer_that_sends_often_at_most_doubles_the_frames(peers: str, gap_ms: int) -> None:
    lab, (peer, *_) = as_owner(names=peers)
    peer.keep_sending(every_ms=10)
    since_ms = lab.run(K).now
    sent_ms = [at_ms for at_ms in lab.run(6 * K).when("frame") if at_ms > since_ms]
    assert {after - before for before, after in itertools.pairwise(sent_ms)} == {gap_ms}


@pytest.mark.rule("SEND-6")
@pytest.mark.parametrize("case", ["late reply", "late copy", "former link", "quorum"])
def test_frames_that_do_not_shorten_the_interval(case: str) -> None:
    lab, (peer,) = as_owner(config_=config(interfaces=("eth0", "eth1")))
    peer.keepalive_ms = 3 * K - 1  # so that it is never late, which would cause frames of its own
    peer.stop_sending().send_frame()
    if case == "former link":
        lab.feed(Configured(dataclasses.replace(lab.node.config, former=("eth1",))))
    if case == "quorum":
        lab.feed(Configured(dataclasses.replace(lab.node.config, quorum=Quorum.MAJORITY)))
    lab.run(K)
    lab.run(lab.sent_frames[-1][0] + K - lab.now)
    frame = peer.frame()  # a prompt reply
    lab.run(3 * K // 4)
    if case != "late reply":
        frame = peer.frame()
    if case == "late copy":
        lab.hear(wire.seal(frame, CLUSTER_ID, RING))
        lab.run(3 * K // 4)
        frame = structs.replace(frame, link=1)
    count, drops = len(lab.sent), dict(lab.node.drops)
    lab.hear(wire.seal(frame, CLUSTER_ID, RING), lab.node.config.interfaces[frame.link])
    assert (len(lab.sent), lab.node.drops) == (count, drops)
