"""Protection against recorded frames that are sent again (docs/protocol.md section 6).

A valid tag proves who made a frame, but not when. So each frame acknowledges the newest frame of every peer, by its
sequence number and its *incarnation*, a random number for one run of the process ([BELIEF-1], [BELIEF-6]).

- A peer is believed only after it has acknowledged a frame that this node sent within D ([BELIEF-2], [BELIEF-12]).
  Until then, its frames are dropped as Unproved, and only get a reply ([BELIEF-4], [BELIEF-5]).
- After that, only higher sequence numbers count ([BELIEF-3]). Recordings change no decision ([BELIEF-11]).
- A node ignores its own frames ([BELIEF-9]). It restarts if a frame shows that it was rolled back ([BELIEF-7]). Of two
  nodes with the same name, one stops ([BELIEF-8]).

For example, the first frame of b acknowledges nothing, so a drops it, and replies at once. The next frame of b
acknowledges that reply. It cannot be an old recording, so b now counts as alive.

`Lab` runs one real node in virtual time, and `lab.run` advances that time by milliseconds. Unless a test says
otherwise, the node is member "a", the primary of the group "g". Its peers are scripted, and send what the test sets.

    K               the keepalive interval, 500 ms
    D               the dead interval, 3,000 ms: a member that is silent for this time is dead
    INCARNATION     the random number that identifies one run of the node's process
    as_owner()      returns the node as the owner with epoch 1, and a list of its peers, which are standbys
    as_standby()    returns the node as a standby, and the peer b, which is the owner with epoch 5
    abc()           returns a new node in a group with the members a, b and c
    peer.deaf       the peer receives no frames, so it acknowledges no new ones
    peer.heard      the incarnation, sequence and arrival time of the frame that the peer acknowledges
    lab.entry()     returns what the node's newest frame says about the group
    lab.listed()    returns the entry for a peer in the node's newest frame
    lab.over        how the node has ended, or None while it runs
    0xB9 and so on  the incarnations of scripted peers
"""

from __future__ import annotations

import itertools
import random

import pytest

from core.lab import INCARNATION, KEY, D, K, Lab, as_owner, as_standby, config, group, member
from vyos_agent.core import wire
from vyos_agent.core.effects import Hold, Serve, Stopped
from vyos_agent.core.events import Configured
from vyos_agent.core.model import Drop, Ending, Keyring
from vyos_agent.core.sender import SEQUENCE_MAX
from vyos_api.states import State

RING = Keyring(1, {1: KEY})


def abc() -> Lab:
    return Lab(config(groups=[group(members="abc")]))


@pytest.mark.rule("BELIEF-1")
def test_peer_list_acknowledges_received_frames() -> None:
    lab = abc()
    unproved, proved = lab.scripted_peer("b", 0xB5, deaf=True), lab.scripted_peer("c", 0xC5)
    lab.meet(proved)
    proved.stop_sending()
    unproved.send_frame()
    unproved.send_frame()
    lab.run(K)
    heard = lab.listed("b"), lab.listed("c")
    assert heard[0] is not None
    assert heard[1] is not None
    assert (heard[0].incarnation, heard[0].sequence, heard[0].state) == (0xB5, 2, wire.PeerState.UNPROVED)
    assert (heard[1].incarnation, heard[1].sequence, heard[1].state) == (0xC5, proved.sequence, wire.PeerState.ALIVE)
    at_ms = lab.sent_frames[-1][0]
    assert heard[0].age_ms >= at_ms - (lab.now - K)


def test_age_is_rounded_up_and_has_a_maximum() -> None:
    lab, _ = as_standby()
    table = lab.peer_table()
    (heard,) = [p for p in table.entries(lab.now, D) if p.member == member("b")]
    at_ms = next(p.last_ms for p in table.table.values())
    assert heard.age_ms == lab.now - at_ms + 1
    (heard,) = table.entries(at_ms + 70_000, D)
    assert heard.age_ms == 65_535


@pytest.mark.rule("BELIEF-2")
@pytest.mark.parametrize("after_ms", [0, 1, D - 50, D - 1])
def test_peer_is_believed_if_it_acknowledges_a_recent_frame(after_ms: int) -> None:
    lab = Lab()
    first = lab.sent_frames[-1][1].sequence
    peer = lab.scripted_peer("b", 0xB5)
    peer.send_frame()
    assert lab.drops() == {Drop.UNPROVED: 1}
    assert lab.peer("b") == "Unheard"
    # Not believed: it acknowledges another incarnation of this node, or a frame older than the dead interval.
    peer.heard = (INCARNATION + 1, first, lab.now)
    peer.send_frame()
    assert lab.peer("b") == "Unheard"
    sent = {b.sequence: at for at, b in lab.sent_frames}
    peer.deaf = True
    newest = max(sent)
    lab.run(after_ms)
    peer.heard = (INCARNATION, newest, lab.now)
    peer.send_frame()
    assert lab.peer("b") == "Alive"
    stale = Lab()
    late = stale.scripted_peer("b", 0xB6)
    late.deaf = True
    late.heard = (INCARNATION, stale.sent_frames[-1][1].sequence, stale.now)
    stale.run(D + 1)
    late.send_frame()
    assert stale.peer("b") == "Unheard"


def test_new_incarnation_must_acknowledge_a_frame_sent_after_the_change() -> None:
    lab, peer = as_standby()
    acked = lab.sent_frames[-1][1].sequence
    second = lab.scripted_peer("b", 0xB9).set_state(State.LISTENING)
    peer.stop_sending()
    second.heard = (INCARNATION, acked, lab.now)
    second.send_frame()
    assert lab.listed("b") is not None
    lab.run(15)
    second.send_frame()
    lab.run(K)
    assert {p.incarnation for p in lab.sent_frames[-1][1].peers if p.state is wire.PeerState.ALIVE} == {0xB9}
    # Then the earlier incarnation returns, and acknowledges a frame that was sent before the change.
    peer.heard = (INCARNATION, acked, lab.now)
    unproved = lab.drops()[Drop.UNPROVED]
    peer.send_frame()
    assert lab.drops()[Drop.UNPROVED] == unproved + 1


@pytest.mark.rule("BELIEF-3")
def test_only_frames_with_higher_sequence_numbers_count() -> None:
    lab, peer = as_standby()
    first = peer.send_frame()
    second = peer.send_frame()
    old = lab.drops().get(Drop.OLD, 0)
    for data in (first, second, first):
        lab.hear(data)
    assert lab.drops()[Drop.OLD] == old + 3
    peer.sequence += 2**40
    peer.set_state(State.STANDBY, epoch=5).send_frame()
    assert lab.state() is State.OWNER, "any higher sequence number counts"


@pytest.mark.rule("BELIEF-4")
def test_unproved_frame_changes_no_state() -> None:
    lab, peers = as_owner()
    stranger = lab.scripted_peer("b", 0xB9).set_state(State.OWNER, epoch=999)
    stranger.deaf = True
    before = (lab.state(), lab.entry(), lab.peer("b"), len(lab.decided()), lab.node.revision)
    stranger.send_frame()
    assert lab.drops()[Drop.UNPROVED] >= 2
    assert (lab.state(), lab.entry(), lab.peer("b"), len(lab.decided()), lab.node.revision) == before
    assert any(p.incarnation == 0xB9 for p in _next_list(lab))
    assert peers[0].incarnation != 0xB9


def _next_list(lab: Lab) -> tuple[wire.PeerEntry, ...]:
    lab.run(K)
    return lab.sent_frames[-1][1].peers


@pytest.mark.rule("BELIEF-5")
def test_unproved_frames_are_answered_immediately_with_a_rate_limit() -> None:
    lab, _ = as_owner()
    lab.run(100)
    stranger = lab.scripted_peer("b", 0xB9)
    stranger.deaf = True
    at, sent_count = lab.now, len(lab.sent_frames)
    stranger.send_frame()
    assert [when for when, _ in lab.sent_frames[sent_count:]] == [at]
    for _ in range(200):
        stranger.send_frame()
        lab.run(1)
    times = [when for when, _ in lab.sent_frames[sent_count:]]
    assert min(b - a for a, b in itertools.pairwise(times)) >= 10
    assert len(times) >= 20


@pytest.mark.rule("BELIEF-6")
def test_all_recent_incarnations_are_listed() -> None:
    lab, peer = as_standby()
    recordings = [lab.scripted_peer("b", 0xB100 + i, deaf=True) for i in range(6)]
    for recording in recordings:
        recording.send_frame()
    living = lab.scripted_peer("b", 0xB9)
    peer.stop_sending()
    living.send_frame()
    for _ in range(30):
        for recording in recordings:
            recording.send_frame()
        lab.run(1)
    listed = {p.incarnation for p in lab.sent_frames[-1][1].peers if p.member == member("b")}
    assert listed == {peer.incarnation, 0xB9, *(r.incarnation for r in recordings)}
    living.send_frame()
    lab.run(K)
    alive = [p for p in lab.sent_frames[-1][1].peers if p.state is wire.PeerState.ALIVE]
    assert [p.incarnation for p in alive] == [0xB9], "the current incarnation proved itself in one exchange"
    lab.run(D + K)
    assert {p.incarnation for p in lab.sent_frames[-1][1].peers if p.member == member("b")} == {0xB9}


@pytest.mark.threat("LAN-6")
def test_number_of_listed_incarnations_is_limited() -> None:
    lab = Lab(config(groups=[group(members="abcdefg")]))
    for number in range(6 * 8):
        lab.scripted_peer("bcdefg"[number % 6], 0xC000 + number, deaf=True).send_frame()
        lab.run(1)
    lab.run(K)
    lives = [p.incarnation for p in lab.sent_frames[-1][1].peers if p.state is wire.PeerState.UNPROVED]
    assert sorted(lives) == [0xC000 + number for number in range(6 * 8 - 32, 6 * 8)], "only the 32 heard last"


@pytest.mark.rule("BELIEF-7")
@pytest.mark.parametrize("how", ["acknowledged", "used"])
def test_acknowledgement_of_an_unsent_frame_restarts_the_node(how: str) -> None:
    lab, peer = as_standby()
    newest = lab.sent_frames[-1][1].sequence
    peer.deaf = True
    if how == "acknowledged":
        peer.heard = (INCARNATION, newest + 1, lab.now)
        peer.send_frame()
    else:
        peer.send_frame(sender=lab.me, incarnation=INCARNATION, sequence=newest + 1)
    assert lab.drops()[Drop.NEVER_SENT] == 1
    assert lab.over == Stopped(Ending.ROLLED_BACK)


@pytest.mark.rule("BELIEF-8")
@pytest.mark.parametrize("late", [False, True])
def test_two_nodes_with_the_same_name(late: bool) -> None:
    lab = Lab()
    if not late:
        lab, _ = as_standby()
    twin = lab.scripted_peer("a", INCARNATION + 1)
    twin.set_state(State.STANDBY if late else State.LISTENING)
    twin.deaf = True
    twin.send_frame()
    lab.run(20)
    assert lab.drops()[Drop.OWN_NAME] == 1
    assert lab.over is None, "it may be a recording until it is proved"
    twin.heard = (INCARNATION, lab.sent_frames[-1][1].sequence, lab.now)
    twin.send_frame()
    assert (lab.over == Stopped(Ending.TWIN)) is late
    for mine, theirs, stops in ((5, 6, True), (6, 5, False)):
        fresh = Lab(incarnation=mine)
        other = fresh.scripted_peer("a", theirs).set_state(State.LISTENING)
        other.heard = (mine, fresh.sent_frames[-1][1].sequence, fresh.now)
        other.send_frame()
        assert (fresh.over == Stopped(Ending.TWIN)) is stops


@pytest.mark.rule("BELIEF-9")
def test_own_frame_is_ignored() -> None:
    lab = Lab()
    for _, datagrams in list(lab.sent):
        for data in datagrams["eth0"]:
            lab.hear(data)
    assert set(lab.drops()) == {Drop.OWN}
    assert lab.over is None


def test_new_incarnation_starts_without_peers() -> None:
    first, _ = as_standby()
    second = Lab(incarnation=INCARNATION + 1, epochs={"g": 5})
    for lab in (first, second):
        assert (lab.sent_frames[0][1].sequence, lab.sent_frames[0][1].peers) == (1, ())


@pytest.mark.threat("LAN-3")
@pytest.mark.rule("BELIEF-11")
@pytest.mark.parametrize("seed", range(8))
def test_replayed_frames_change_no_decision(seed: int) -> None:
    rng = random.Random(seed)
    plain, replayed = _story(None), _story(rng)
    assert [d for d, _ in replayed] == [d for d, _ in plain]
    for (_, at), (_, later) in zip(plain, replayed, strict=True):
        assert at <= later <= at + D


def _story(rng: random.Random | None) -> list[tuple[tuple[str, ...], int]]:
    """Return the decisions during two incarnations of a peer and a takeover, optionally with replayed frames."""
    lab = Lab(config(interfaces=("eth0", "eth1")))
    tape: list[bytes] = []
    hear = lab.hear

    def record(data: bytes, interface: str | None = None, *, age_ms: int = 0) -> None:
        tape.append(data)
        hear(data, interface, age_ms=age_ms)

    lab.hear = record  # type: ignore[method-assign]

    def play() -> None:
        assert rng is not None
        for data in rng.choices(tape, k=min(len(tape), rng.randrange(1, 30))) if tape else ():
            hear(data, rng.choice(("eth0", "eth1")))
        lab.at(lab.now + rng.randrange(1, 200), play)

    if rng is not None:
        lab.at(lab.now + 5, play)
    first = lab.scripted_peer("b", 0xB1).set_state(State.OWNER, epoch=5)
    lab.meet(first).run(2 * D)
    first.stop_sending()
    first.deaf = True
    second = lab.scripted_peer("b", 0xB2).set_state(State.OWNER, epoch=5)
    lab.meet(second).run(2 * D)
    second.stop_sending()
    second.deaf = True
    lab.run(4 * D)
    decided = [(at, e) for at, e in lab.did if type(e).__name__ == "Decided"]
    return [((e.before.name, e.after.name, e.reason.value), at) for at, e in decided]  # type: ignore[union-attr]


@pytest.mark.parametrize("units", [(), ("ssh",)])
def test_node_with_a_duplicate_name_releases_everything_and_stops(units: tuple[str, ...]) -> None:
    lab = Lab(config(groups=[group(units=units)])).run(2)
    twin = lab.scripted_peer("a", 1).set_state(State.OWNER)
    twin.heard = (INCARNATION, lab.sent_frames[-1][1].sequence, lab.now)
    before = len(lab.did)
    twin.send_frame()
    done = [e for _, e in lab.did[before:]]
    assert done == [Hold({}), *([Serve({"g": ()})] if units else []), Stopped(Ending.TWIN)]


def test_node_restarts_before_its_sequence_numbers_overflow() -> None:
    """Peer lists have only the low half of a sequence number. After an overflow, recordings could prove themselves."""
    lab = Lab()
    lab.peer_table().sent.newest = SEQUENCE_MAX - 1
    lab.run(K)
    assert lab.over is None
    lab.run(2 * K)
    assert lab.over == Stopped(Ending.ROLLED_BACK)


def test_report_of_an_ended_node_after_a_new_group() -> None:
    """The last sequence number is used, and the next event is a configuration with one more group."""
    lab = Lab()
    lab.peer_table().sent.newest = SEQUENCE_MAX
    while not lab.sent_frames or lab.sent_frames[-1][1].sequence <= SEQUENCE_MAX:
        lab.run(1)
    lab.feed(Configured(config(groups=[group(), group("new", addresses=[])], generation=2)))
    assert lab.over == Stopped(Ending.ROLLED_BACK)
    assert [g.name for g in lab.node.report().groups] == ["g"]


def test_deadline_stays_in_the_future_after_the_node_stops() -> None:
    lab, peer = as_standby()
    peer.heard = (INCARNATION, lab.sent_frames[-1][1].sequence + 9, lab.now)
    lab.now = lab.node.deadline
    peer.send_frame()
    assert lab.over == Stopped(Ending.ROLLED_BACK)
    assert lab.node.deadline > lab.now


def test_newest_frame_of_an_unproved_incarnation_is_acknowledged() -> None:
    lab = Lab()
    peer = lab.scripted_peer("b", deaf=True)
    first = peer.sealed()
    peer.send_frame()
    lab.hear(first)
    lab.run(20)
    listed = lab.listed("b")
    assert listed is not None
    assert listed.sequence == 2


@pytest.mark.rule("BELIEF-12")
def test_very_old_acknowledgement_proves_nothing() -> None:
    lab, peer = as_standby()
    old = lab.sent_frames[-1][1].sequence
    lab.run(300_000)
    peer.stop_sending()
    unproved = lab.drops()[Drop.UNPROVED]
    peer.heard = (INCARNATION, old, lab.now)
    peer.send_frame()
    assert lab.drops()[Drop.UNPROVED] == unproved + 1
