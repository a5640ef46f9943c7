"""Liveness, relayed reports, and the limits of tables (docs/protocol.md sections 6, 7 and 21).

Each frame lists the peers that its sender hears, and the strongest claim among them. This is a *relayed report*.

- A peer is dead when no member has heard it for the peer's own dead interval ([LIFE-1], [LIFE-2]).
- A report counts only while the reporter has a newer frame than this node, and is not relayed again ([LIFE-3],
  [LIFE-4], [LIFE-7], [LIFE-8], [LIFE-10]). An owner that is still releasing is relayed with epoch 0 ([LIFE-9]).
- A copy of a frame proves only the link whose number it has ([LIFE-5]). The claim of a sender outside the configuration
  counts ([LIFE-6]).
- Peers cannot fill a table or cause a busy loop ([BOUND-2], [BOUND-3], [BOUND-4], [BOUND-5]).

For example, `reporter.lists[silent.id] = silent.entry(300)` makes the reporter say that it has heard `silent` 300 ms
ago. The node then declares `silent` dead D - 300 ms after that report, although its own last frame is older.

`Lab` runs one real node in virtual time, and `lab.run` advances that time by milliseconds. Unless a test says
otherwise, the node is member "a", the primary of the group "g". Its peers are scripted, and send what the test sets.

    K             the keepalive interval, 500 ms
    D             the dead interval, 3,000 ms: a member that is silent for this time is dead
    as_owner()    returns the node as the owner with epoch 1, and a list of its peers, which are standbys
    as_standby()  returns the node as a standby, and the peer b, which is the owner with epoch 5
    abc()         returns a new node in a group with the members a, b and c
    peer.deaf     the peer receives no frames, so it acknowledges no new ones
    peer.heard    the incarnation, sequence and arrival time of the frame that the peer acknowledges
    lab.entry()   returns what the node's newest frame says about the group
    incarnation   one run of a member's process
    Seed ...      the run of the random simulation that found the fault
"""

from __future__ import annotations

import pytest
from msgspec import structs

from core.lab import KEY, D, K, Lab, ScriptedPeer, as_owner, as_standby, config, group, member
from vyos_agent.core import wire
from vyos_agent.core.membership.peers import GROUPS_MAX, Peers
from vyos_agent.core.model import Drop, GroupId, Keyring, MemberId
from vyos_api.states import State

RING = Keyring(1, {1: KEY})


def abc() -> Lab:
    return Lab(config(groups=[group(members="abc")]))


def test_peer_that_does_not_hear_this_node_stays_alive() -> None:
    lab, peer = as_standby()
    peer.deaf = True  # the peer receives nothing, but lives: the age of what it acknowledges grows
    lab.run(20 * D)
    assert lab.peer("b") == "Alive"
    lab.run(70_000 - 20 * D)
    assert lab.peer("b") == "Alive", "an age at the maximum gives no time"
    assert lab.drops() == {Drop.UNPROVED: 1}


def test_frame_part_without_an_acknowledgement_is_no_sign_of_life() -> None:
    lab, peer = as_standby()
    peer.stop_sending()
    at = lab.now
    for _ in range(8):
        lab.run(K)
        peer.heard = None
        peer.set_state(State.OWNER, epoch=7).send_frame(part=1, parts=2)
    assert lab.now > at + D
    assert lab.peer("b") == "Dead"


def test_withheld_frame_is_answered_and_listed() -> None:
    lab, peer = as_standby()
    peer.stop_sending()
    old_sequence = lab.sent_frames[-1][1].sequence
    for _ in range(7):
        lab.run(K)
        peer.sequence += 1
        _tell_alive(lab, peer)
    assert lab.peer("b") == "Alive", "another member hears it"
    frame = len(lab.sent_frames)
    held = peer.frame()
    entry_ = structs.replace(held.peers[0], sequence=old_sequence, age_ms=1)
    lab.hear(wire.seal(structs.replace(held, peers=(entry_,)), lab.node.config.cluster_id, RING))
    assert len(lab.sent_frames) > frame, "the frame was answered"
    listed = lab.listed("b")
    assert listed is not None
    assert (listed.sequence, listed.state) == (peer.sequence, wire.PeerState.UNPROVED)
    peer.send_frame()
    lab.run(K)
    listed = lab.listed("b")
    assert listed is not None
    assert (listed.sequence, listed.state) == (peer.sequence, wire.PeerState.ALIVE), "it proves itself immediately"


def _tell_alive(lab: Lab, peer: ScriptedPeer) -> None:
    """Let a third member report that the peer is alive."""
    known = lab.peer_table().table[peer.id]
    known.life.relayed_alive_ms = lab.now


@pytest.mark.parametrize("state", wire.PeerState)
def test_only_reports_of_living_peers_count(state: wire.PeerState) -> None:
    lab = abc()
    silent, reporter = (
        lab.scripted_peer("b").set_state(State.OWNER, epoch=5),
        lab.scripted_peer("c").set_state(State.STANDBY),
    )
    lab.meet(silent, reporter)
    silent.stop_sending()
    for _ in range(12):
        lab.run(K)
        silent.sequence += 1
        reporter.lists[silent.id] = silent.entry(state=state)
        reporter.send_frame()
    assert (lab.peer("b") == "Alive") is (state is wire.PeerState.ALIVE)


# -- life and relay


@pytest.mark.rule("LIFE-1")
def test_each_peer_has_its_own_dead_interval() -> None:
    lab = abc()
    short, long = lab.scripted_peer("b"), lab.scripted_peer("c")
    lab.meet(short, long)
    for peer, dead_ms in ((short, 1_500), (long, 20_000)):
        peer.stop_sending()
        peer.dead_ms, peer.keepalive_ms = dead_ms, 500
        peer.send_frame()
    lab.run(1_499)
    assert (lab.peer("b"), lab.peer("c")) == ("Alive", "Alive")
    lab.run(1)
    assert (lab.peer("b"), lab.peer("c")) == ("Dead", "Alive")
    lab.run(18_499)
    assert lab.peer("c") == "Alive"
    lab.run(1)
    assert lab.peer("c") == "Dead"


@pytest.mark.rule("LIFE-2")
@pytest.mark.parametrize("relayed", [False, True])
def test_peer_is_dead_after_its_dead_interval(relayed: bool) -> None:
    lab = abc()
    silent, reporter = (
        lab.scripted_peer("b").set_state(State.OWNER, epoch=5),
        lab.scripted_peer("c").set_state(State.STANDBY),
    )
    lab.meet(silent, reporter)
    silent.stop_sending()
    last = lab.now
    silent.send_frame()
    if relayed:
        # The reporter received a later frame, 800 ms after the last one that arrived here.
        # It reports that 300 ms later.
        lab.run(1_100)
        silent.sequence += 1
        reporter.lists[silent.id] = silent.entry(300)
        reporter.send_frame()
        del reporter.lists[silent.id]
        last = lab.now - 300
    lab.run(last + D - 1 - lab.now)
    assert lab.peer("b") == "Alive"
    lab.run(1)
    assert lab.peer("b") == "Dead"


def test_report_about_another_incarnation_is_no_sign_of_life() -> None:
    lab = abc()
    silent, reporter = lab.scripted_peer("b"), lab.scripted_peer("c")
    lab.meet(silent, reporter)
    silent.stop_sending().send_frame()
    lab.run(1_000)
    reporter.lists[silent.id] = structs.replace(silent.entry(), incarnation=77)
    reporter.send_frame()
    lab.run(D - 1_000)
    assert lab.peer("b") == "Dead"


@pytest.mark.rule("LIFE-3")
@pytest.mark.parametrize(("ahead", "counts"), [(0, False), (1, True)])
def test_reports_count_only_while_they_are_newer(ahead: int, counts: bool) -> None:
    lab, (b, c) = as_owner(names="bc")
    c.lists[b.id] = structs.replace(b.entry(), sequence=b.sequence + ahead)
    c.set_state(State.STANDBY, claim_owner=b.id, claim_epoch=50, claim_rank=1).send_frame()
    assert (lab.state() is not State.OWNER) is counts
    other, (b, c) = as_owner(names="bc")
    c.lists[b.id] = structs.replace(b.entry(), sequence=b.sequence + 1)
    b.send_frame()  # now this node has an equally new frame, in which b itself says that it owns nothing
    c.set_state(State.STANDBY, claim_owner=b.id, claim_epoch=50, claim_rank=1).send_frame()
    assert other.state() is State.OWNER


@pytest.mark.rule("LIFE-3")
def test_claim_reported_for_another_incarnation_counts() -> None:
    lab, (b, c) = as_owner(names="bc")
    c.lists[b.id] = structs.replace(b.entry(), incarnation=0x77, sequence=1)
    c.set_state(State.STANDBY, claim_owner=b.id, claim_epoch=50, claim_rank=1).send_frame()
    assert lab.state() is not State.OWNER
    assert b.incarnation != 0x77


@pytest.mark.rule("LIFE-4")
def test_reported_claims_are_not_relayed_again() -> None:
    lab = Lab(config(groups=[group(members="abcd")]))
    b, c = lab.scripted_peer("b").set_state(State.STANDBY), lab.scripted_peer("c").set_state(State.STANDBY)
    lab.meet(b, c)
    # b reports that d owns the group. This node did not hear d: it counts the claim, but does not relay it.
    far = wire.PeerEntry(member("d"), 0xD1, 9, 5, wire.PeerState.ALIVE)
    b.lists[member("d")] = far
    b.set_state(State.STANDBY, claim_owner=member("d"), claim_epoch=50, claim_rank=3).send_frame()
    lab.run(K)
    report = lab.node.report().groups[0]
    assert report.owner == "d"
    frame = lab.sent_frames[-1][1]
    assert lab.entry().claim_owner == 0
    assert member("d") not in {p.member for p in frame.peers}


@pytest.mark.rule("LIFE-7")
def test_reports_of_members_without_the_group_do_not_count() -> None:
    lab = Lab(config("c", groups=[group(members="abc")]))
    a, b = lab.scripted_peer("a").set_state(State.OWNER, epoch=3), lab.scripted_peer("b").set_state(State.STANDBY)
    lab.meet(a, b).run(K)
    a.stop_sending()
    b.stop_sending()
    b.lists[a.id] = structs.replace(a.entry(), sequence=a.sequence + 3)
    b.generation = 2
    b.send_frame()
    assert lab.node.report().groups[0].owner == "a"
    b.generation = 1
    groups, b.groups = b.groups, {}
    b.send_frame()
    assert lab.node.report().groups[0].owner == "a"
    b.groups = groups
    b.send_frame()
    assert lab.node.report().groups[0].owner != "a", "a member that has the group and names it counts"


def reported(parts: int = 1) -> tuple[Lab, ScriptedPeer, ScriptedPeer]:
    """Return a standby with two peers: a, an owner that is now silent, and b, which reports about a."""
    lab = Lab(config("c", groups=[group(members="abc")]))
    a, b = lab.scripted_peer("a").set_state(State.OWNER, epoch=3), lab.scripted_peer("b").set_state(State.STANDBY)
    lab.meet(a, b).run(K)
    a.stop_sending()
    b.stop_sending()
    for part in range(parts):
        a.send_frame(part=part, parts=parts)
    return lab, a, b


def _owner(lab: Lab) -> str | None:
    return lab.node.report().groups[0].owner


def test_report_about_a_frame_in_two_parts_must_be_two_frames_ahead() -> None:
    """The newest frame that the reporter received may lack the part that names the group."""
    lab, a, b = reported(parts=2)
    for ahead in range(1, 5):
        assert _owner(lab) == "a", ahead
        b.lists[a.id] = structs.replace(a.entry(), sequence=a.sequence + ahead)
        b.send_frame()
    assert _owner(lab) is None


def test_report_in_two_parts_counts_when_both_have_arrived() -> None:
    lab, a, b = reported()
    b.lists[a.id] = structs.replace(a.entry(), sequence=a.sequence + 4)
    b.send_frame(part=0, parts=2)
    assert _owner(lab) == "a"
    b.send_frame(part=1, parts=2)
    assert _owner(lab) is None


@pytest.mark.rule("LIFE-10")
@pytest.mark.parametrize("reporters", ["bd", "db"])
def test_newer_of_two_reports_about_a_member_counts(reporters: str) -> None:
    """Seed 1/24/any: a member that had not received the new owner's frames yet took one report for its release."""
    lab = Lab(config("c", groups=[group(members="abcd")]))
    a, newer, older = lab.scripted_peer("a"), *(lab.scripted_peer(name).set_state(State.STANDBY) for name in reporters)
    lab.meet(a.set_state(State.STANDBY), newer, older).run(K)
    for peer in (a, newer, older):
        peer.stop_sending()
    newer.lists[a.id] = structs.replace(a.entry(), sequence=a.sequence + 3)
    newer.set_state(State.STANDBY, claim_owner=a.id, claim_epoch=50, claim_rank=0).send_frame()
    assert _owner(lab) == "a"
    older.lists[a.id] = structs.replace(a.entry(), sequence=a.sequence + 2)
    older.send_frame()
    assert _owner(lab) == "a"


def test_report_with_two_incarnations_uses_the_living_one() -> None:
    lab, a, b = reported()
    alive = structs.replace(a.entry(), sequence=a.sequence + 1)
    recorded = structs.replace(alive, incarnation=1, state=wire.PeerState.UNPROVED)
    for order in ((alive, recorded), (recorded, alive)):
        b.send_frame(peers=(*b.frame().peers, *order))
        assert _owner(lab) is None


def test_report_ends_when_its_member_is_no_longer_listed() -> None:
    lab, a, b = reported()
    b.lists[member("x")] = wire.PeerEntry(member("x"), 5, 9, 1, wire.PeerState.ALIVE)
    b.set_state(State.STANDBY, claim_owner=member("x"), claim_epoch=7).send_frame()
    assert lab.node.report().groups[0].epoch == 7
    b.lists.clear()
    b.set_state(State.STANDBY, claim_owner=a.id, claim_epoch=3).send_frame()
    assert lab.node.report().groups[0].epoch == 3


def test_report_of_a_member_about_itself_is_ignored() -> None:
    lab, _, b = reported()
    b.lists[b.id] = structs.replace(b.entry(), incarnation=99)
    b.set_state(State.STANDBY, claim_owner=b.id, claim_epoch=50).send_frame()
    assert (lab.peer("b"), _owner(lab)) == ("Alive", "a")


def test_report_about_a_member_that_was_never_heard_counts() -> None:
    lab = Lab(config("b", groups=[group(members="abc")]))
    far = wire.PeerEntry(member("a"), 5, 5, 1, wire.PeerState.ALIVE)
    c = lab.scripted_peer("c").set_state(State.STANDBY)
    c.lists[far.member] = far
    c.send_frame()
    assert _owner(lab) is None
    c.set_state(State.STANDBY, claim_owner=far.member, claim_epoch=2).send_frame()
    assert _owner(lab) == "a"


@pytest.mark.rule("LIFE-8")
def test_report_about_another_incarnation_does_not_override_direct_frames() -> None:
    """Seed 15001/1250/fast: an owner gave its group away, and then did not see the new claim. A third member, which had
    died, had reported about an earlier incarnation of the target.
    """
    lab, (b, c) = as_owner(names="bc")
    lab.run(1_000)
    c.stop_sending()
    old = wire.PeerEntry(b.id, b.incarnation + 1, 9, 5, wire.PeerState.ALIVE)
    c.lists[b.id] = old
    c.set_state(State.STANDBY, claim_owner=b.id, claim_epoch=1, claim_rank=1).send_frame()
    assert lab.state() is State.OWNER, "a weaker claim does not count, whoever makes it"
    b.set_state(State.OWNER, epoch=5).send_frame()
    assert lab.state() is State.YIELDING
    lab, (b, c) = as_owner(names="bc")
    lab.run(1_000)
    c.stop_sending()
    c.lists[b.id] = structs.replace(old, incarnation=b.incarnation + 1)
    c.set_state(State.STANDBY, claim_owner=b.id, claim_epoch=7, claim_rank=1).send_frame()
    assert lab.state() is State.YIELDING, "a higher claim counts"


@pytest.mark.rule("LIFE-9")
def test_releasing_owner_is_relayed() -> None:
    """Seed 17001/1606/fast: a report that nobody claims the group arrived before the releasing owner's frame."""
    lab = Lab(config(groups=[group(members="abc")]))
    b, c = lab.scripted_peer("b").set_state(State.STANDBY), lab.scripted_peer("c").set_state(State.OWNER, epoch=5)
    lab.meet(b, c)
    claims = []
    for state in (State.OWNER, State.YIELDING, State.STANDBY):
        c.set_state(state, epoch=5).send_frame()
        lab.run(K)
        claims.append((lab.entry().claim_owner, lab.entry().claim_epoch))
    assert claims == [(c.id, 5), (c.id, 0), (0, 0)]
    c.set_state(State.YIELDING, epoch=5).send_frame()
    b.set_state(State.OWNER, epoch=4).send_frame()
    lab.run(K)
    assert (lab.entry().claim_owner, lab.entry().claim_epoch) == (b.id, 4), "a full claim takes precedence"


@pytest.mark.rule("LIFE-9")
def test_takeover_waits_for_a_relayed_releasing_owner() -> None:
    lab = Lab(config("b", groups=[group(members="abc")]))
    a, c = lab.scripted_peer("a").set_state(State.OWNER, epoch=3), lab.scripted_peer("c").set_state(State.STANDBY)
    lab.meet(a, c).run(K)
    a.stop_sending()
    c.stop_sending()
    c.lists[a.id] = structs.replace(a.entry(), sequence=a.sequence + 1)
    c.set_state(State.STANDBY, claim_owner=a.id, claim_epoch=0, claim_rank=0).send_frame()
    lab.run(10)
    assert lab.state() is State.STANDBY
    c.lists[a.id] = structs.replace(a.entry(), sequence=a.sequence + 2)
    c.set_state(State.STANDBY).send_frame()
    lab.run(10)
    assert lab.state() is State.OWNER


@pytest.mark.rule("LIFE-5")
def test_copied_frame_on_another_link_does_not_prove_that_link() -> None:
    lab = Lab(config(interfaces=("eth0", "eth1")))
    peer = lab.scripted_peer("b")
    lab.meet(peer)
    peer.stop_sending()
    assert _links(lab) == ("eth0",)
    data = peer.send_frame()
    lab.hear(data, "eth1")
    assert _links(lab) == ("eth0",), "the frame says that it was sent on the first link"
    assert lab.drops()[Drop.OLD] == 1
    peer.sequence -= 1
    twin = wire.seal(peer.frame(link=1), lab.node.config.cluster_id, RING)
    lab.hear(twin, "eth1")
    assert _links(lab) == ("eth0", "eth1")
    lab.hear(twin, "eth1")
    assert lab.drops()[Drop.OLD] == 2
    for _ in range(8):  # frames of the first link arrive only on the second one
        lab.run(K)
        lab.hear(wire.seal(peer.frame(), lab.node.config.cluster_id, RING), "eth1")
    assert lab.peer("b") == "Alive"
    assert _links(lab) == ()


def test_withheld_copy_does_not_prove_a_link() -> None:
    lab = Lab(config(interfaces=("eth0", "eth1")))
    peer = lab.scripted_peer("b")
    lab.meet(peer)
    copy = peer.sealed(link=1)
    lab.run(D + K)
    old = lab.drops().get(Drop.OLD, 0)
    lab.hear(copy, "eth1")
    assert _links(lab) == ("eth0",)
    assert lab.drops()[Drop.OLD] == old + 1


def _links(lab: Lab) -> tuple[str, ...]:
    return next(p.links for p in lab.node.report().peers if p.name == "b")


@pytest.mark.threat("SECRET-1")
@pytest.mark.rule("LIFE-6")
def test_owner_outside_the_configuration_is_respected() -> None:
    lab, _ = as_owner()
    removed = lab.scripted_peer("x").set_state(State.OWNER, epoch=99)
    lab.meet(removed).run(20)
    assert lab.state() is State.STANDBY, "it settles with a sender that is not in the configuration"
    removed.set_state(State.STANDBY, epoch=99, rank=0, candidate=True, ready=True)
    removed.send_frame()
    lab.run(20)
    assert lab.state() is State.OWNER, "it claims at once, because that sender is not a candidate"
    other, _ = as_standby(me="c", lab=Lab(config("c", [group(members="bc")])))
    assert other.peer("b") == "Alive"


@pytest.mark.rule("BOUND-2")
def test_peer_table_size_is_limited() -> None:
    peers = Peers(member("a"), 1)
    peers.configure(frozenset({member("a"), member("b")}), 0)
    peers.sent.record(1, 0)
    frame = Lab().scripted_peer("b").frame(peers=(wire.PeerEntry(member("a"), 1, 1, 1, wire.PeerState.ALIVE),))
    for i in range(100):
        stranger = structs.replace(frame, sender=MemberId(1000 + i))
        drop = peers.take(structs.replace(stranger, peers=()), 1, 0, dead_ms=D)
        assert drop is Drop.UNPROVED, "an unproved member is replaced by another one"
        assert len(peers.table) <= 17
    drops = [peers.take(structs.replace(frame, sender=MemberId(2000 + i)), 1, 0, dead_ms=D) for i in range(20)]
    assert drops == [None] * 16 + [Drop.TABLE_FULL] * 4
    assert len(peers.table) == 17


@pytest.mark.rule("BOUND-3")
def test_number_of_incarnations_per_peer_is_limited() -> None:
    peers = Peers(member("a"), 1)
    peers.configure(frozenset({member("a"), member("b")}), 0)
    peers.sent.record(1, 0)
    frame = Lab().scripted_peer("b").frame()
    for i in range(50):
        peers.take(structs.replace(frame, incarnation=i), 10 + i, 0, dead_ms=D)
    lives = [p.incarnation for p in peers.entries(100, D) if p.member == member("b")]
    assert len(lives) == 8
    assert lives == list(range(42, 50)), "the members heard last, if no other acknowledges more"


@pytest.mark.rule("BOUND-4")
def test_deadline_is_in_the_future_after_every_step() -> None:
    lab, (peer,) = as_owner()
    lab.node.deadline = lab.now
    for _ in range(300):
        lab.run(1)
        assert lab.node.deadline > lab.now
    peer.stop_sending()
    lab.run(3 * D)
    assert lab.node.deadline > lab.now


@pytest.mark.rule("BOUND-5")
def test_number_of_unknown_groups_per_peer_is_limited() -> None:
    lab, (peer,) = as_owner()
    strange = [structs.replace(lab.entry(), group=GroupId(10_000 + i), state=State.OWNER) for i in range(200)]
    for i in range(0, 200, 20):
        peer.send_frame(groups=tuple(strange[i : i + 20]))
    known = lab.peer_table().table[peer.id].life.groups
    assert len(known) == 64
    peer.set_state(State.OWNER, epoch=9).send_frame()
    assert lab.state() is State.YIELDING, "a configured group is processed as before"


@pytest.mark.rule("BOUND-5")
def test_stored_unknown_group_is_updated_at_the_limit() -> None:
    lab, (peer,) = as_owner()
    unknown = [structs.replace(lab.entry(), group=GroupId(10_000 + i), state=State.STANDBY) for i in range(GROUPS_MAX)]
    peer.send_frame(groups=(structs.replace(unknown[0], state=State.LISTENING),))
    for entry in unknown[1:]:
        peer.send_frame(groups=(entry,))
    assert lab.peer("b") == "Listening"
    peer.send_frame(groups=(unknown[0],))
    assert lab.peer("b") == "Alive"
