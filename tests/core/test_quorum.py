"""Votes for a claim (docs/protocol.md section 26). sim/schedules/test_quorum.py has the tests that need several nodes.

With a quorum rule, an owner holds addresses only while more than half of the votes are for its claim ([QUORUM-1],
[QUORUM-2], [QUORUM-5]). A member votes by naming the owner as `claim_owner` in its frames.

- A voter keeps its vote until the owner has released or given the group, or has been silent for D ([QUORUM-3]). The
  owner counts it for 99 % of D from the frame that it acknowledges ([QUORUM-4]).
- A restart, a suspension and a changed list of members each restrict which votes count ([QUORUM-6], [QUORUM-7],
  [QUORUM-12]). A claim without addresses does not depose an owner with a quorum ([QUORUM-13]).
- With the rule Witness and an even number of members, a Lease in the Kubernetes API has one more vote. The member that
  has this vote for a limited time has the *grant* ([QUORUM-11], [QUORUM-14]).

For example, a owns the group with its own vote and that of b, which are two of three. Then b acknowledges no new
frames. The lifetimes that a sets get shorter, so that each ends before b's vote does. Then a releases the group.

`Lab` runs one real node in virtual time, and `lab.run` advances that time by milliseconds. Unless a test says
otherwise, the node is member "a", the primary of the group "g". Its peers are scripted, and send what the test sets.

    K               the keepalive interval, 500 ms
    D               the dead interval, 5,000 ms in this file
    SHARED          the group's shared address, on eth0
    GRANT_MS        the duration of a grant
    E               how late the kernel may remove an expired address: 1,100 ms
    PROMISED        a bit in the byte `votes`: the sender votes, and keeps its votes
    FREE            a bit: no vote from before a restart binds the sender
    JOINT           a bit: a previous list of voters still counts for the sender
    GRANT_S         the bits for the seconds for which the sender still has the grant
    voting()        returns a configuration with these members, by default with the rule Majority
    questions()     returns the node's requests for the grant
    peer.deaf       the peer receives no frames, so it acknowledges no new ones
    lab.entry()     returns what the node's newest frame says about the group
    lab.lives_ms()  returns (time, lifetime) for each address that the node has added or renewed
    lab.when()      returns the times of an action of the node, such as "announce" or "remove"
    left_ms         the addresses that the node finds in the kernel at its start, with their remaining lifetimes
"""

from __future__ import annotations

import itertools
from typing import Any

import pytest

from core import document
from core.lab import SHARED, K, Lab, ScriptedPeer, config, group
from vyos_agent.core import events
from vyos_agent.core.effects import AskWitness
from vyos_agent.core.events import WitnessAnswered
from vyos_agent.core.membership.promises import FREE, GRANT_S, JOINT, PROMISED
from vyos_agent.core.model import Cause, Config, MemberId
from vyos_agent.core.votes.electorate import Electorate
from vyos_agent.core.wire_entries import Handover
from vyos_api.states import Quorum, Reason, State, WitnessAnswer

D = 5_000
GRANT_MS = 10_000
MARGIN_MS = 1_250
"""E + 150 ms."""


def voting(members: str = "abc", **fields: Any) -> Config:
    settings = {"dead_ms": D, "init_dead_ms": 2 * D, "quorum": Quorum.MAJORITY, **fields}
    return config(groups=[group(members=members)], **settings)


def voter(lab: Lab, name: str, *, elects: bool = True) -> ScriptedPeer:
    """Return a standby that votes for the node's claim, or for no member if `elects` is false."""
    peer = lab.scripted_peer(name).set_state(
        State.STANDBY, **({"claim_owner": lab.me, "claim_epoch": 1} if elects else {})
    )
    peer.votes = PROMISED | FREE
    return peer


def elected() -> tuple[Lab, ScriptedPeer, ScriptedPeer]:
    """Return a node that owns the group by the vote of b, and c, which does not vote."""
    lab = Lab(voting())
    b, c = voter(lab, "b"), voter(lab, "c", elects=False)
    lab.meet(b, c).run(2 * K)
    assert lab.state() is State.OWNER
    assert lab.holds() == {SHARED}
    return lab, b, c


@pytest.mark.rule("QUORUM-15")
@pytest.mark.parametrize("elects", [False, True])
def test_group_without_addresses_starts_its_services_only_with_votes(elects: bool) -> None:
    groups = [group(members="abc", addresses=(), units=("db.service",))]
    lab = Lab(config(groups=groups, dead_ms=D, quorum=Quorum.MAJORITY))
    lab.meet(voter(lab, "b", elects=elects), voter(lab, "c", elects=False)).run(2 * D)
    as_owner = [entry for _, frame in lab.sent_frames for entry in frame.groups if entry.state is State.OWNER]
    assert as_owner
    assert any(entry.ready for entry in as_owner) is elects
    assert bool(lab.when("start")) is elects


@pytest.mark.rule("QUORUM-1")
def test_partition_table_matches_the_quorum_rules() -> None:
    """Every partition of two to five members is in the table, with the side that the votes elect."""
    rows = document.tables("Who may own")[0]
    seen = set()
    for count, sides, majority, witness, alone in rows:
        sizes = [int(size) for size in sides.split(" + ")]
        seen.add(tuple(sizes))
        members = frozenset(MemberId(i) for i in range(int(count)))
        assert sum(sizes) == len(members)
        strict, even = Electorate(members, witness=False), Electorate(members, witness=len(members) % 2 == 0)
        assert majority == str(next((s for s in sizes if s >= strict.needed), "nobody"))
        assert alone == str(next((s for s in sizes if s >= even.needed), "nobody"))
        granted = next((s for s in sizes if s + even.witness >= even.needed), "nobody")
        assert witness == (alone if alone == str(granted) else f"the {granted} with the grant")
    parts = {
        tuple(sorted(sizes, reverse=True))
        for count in range(1, 6)
        for sizes in itertools.product(range(1, 6), repeat=count)
        if 2 <= sum(sizes) <= 5
    }
    assert seen == parts


@pytest.mark.rule("QUORUM-2")
def test_address_lifetimes_end_before_the_votes() -> None:
    lab, b, _ = elected()
    b.deaf = True  # it keeps sending, and acknowledges nothing new
    assert b.heard is not None
    end_ms = b.heard[2] + D * 99 // 100
    lab.run(2 * D)
    lives = lab.lives_ms()
    assert {life_ms for _, life_ms in lives} > {1_000}
    assert all(at + life_ms + MARGIN_MS <= end_ms for at, life_ms in lives)
    assert max(at + life_ms + MARGIN_MS for at, life_ms in lives) > end_ms - 1_000
    assert Reason.NO_QUORUM in {d.reason for d in lab.decided()}
    assert not [at for at in lab.when("announce") if at > end_ms - MARGIN_MS]


def test_authority_ends_early_enough_for_a_late_system_call() -> None:
    """An address that is written late gets 1 s at least: docs/protocol.md [LEASE-6]."""
    lab, b, _ = elected()
    b.deaf = True
    assert b.heard is not None
    end_ms = b.heard[2] + D * 99 // 100
    allowed = set()
    while lab.now < end_ms:
        allowed |= {at for at in range(lab.now, end_ms, 10) if lab.node.may_hold(at)}
        lab.run(50)
    assert end_ms - 3_000 < max(allowed) <= end_ms - MARGIN_MS - 1_000


@pytest.mark.rule("QUORUM-3")
@pytest.mark.parametrize("how", ["released", "given", "silent", "restarted"])
def test_vote_is_kept_until_its_owner_holds_no_address(how: str) -> None:
    """The node has voted for b. Then c claims with a higher epoch, and holds the addresses, which b cannot prevent."""
    lab = Lab(voting("bca"))
    b, c = lab.scripted_peer("b").set_state(State.OWNER, epoch=1), lab.scripted_peer("c").set_state(State.STANDBY)
    b.votes = c.votes = PROMISED | FREE
    lab.meet(b, c).run(2 * K)
    assert lab.entry().claim_owner == b.id
    c.set_state(State.OWNER, epoch=9).send_frame()
    lab.run(K)
    assert lab.entry().claim_owner == b.id
    if how == "released":
        b.set_state(State.STANDBY).send_frame()
    elif how == "given":
        b.set_state(State.GIVING, epoch=1, handover=Handover.GO, target=c.id, cause=Cause.REQUESTED).send_frame()
    elif how == "restarted":
        b.stop_sending()
        again = lab.scripted_peer("b", 0xBBBB).set_state(State.LISTENING)
        lab.meet(again).run(K)
        assert lab.entry().claim_owner != c.id
        again.set_state(State.STANDBY).send_frame()
    else:
        b.stop_sending()
        lab.run(D - 2 * K)
        assert lab.entry().claim_owner == b.id
        lab.run(2 * K)
    lab.run(20)
    assert lab.entry().claim_owner == c.id


@pytest.mark.rule("QUORUM-4")
@pytest.mark.parametrize("hears", [False, True])
def test_vote_counts_only_after_the_voter_heard_the_claim(hears: bool) -> None:
    lab = Lab(voting())
    b, c = voter(lab, "b"), voter(lab, "c", elects=False)
    b.send_frame()
    b.send_frame()
    b.deaf = not hears
    lab.meet(c).run(1_000)
    b.send_frame()
    lab.run(10)
    assert lab.state() is State.OWNER
    assert lab.holds() == ({SHARED} if hears else set())


@pytest.mark.rule("QUORUM-5")
def test_claim_without_votes_is_released() -> None:
    lab = Lab(voting())
    lab.meet(*(voter(lab, name, elects=False) for name in "bc")).run(2_000)
    assert [d.reason for d in lab.decided()][1:3] == [Reason.FIRST_CLAIM, Reason.NO_QUORUM]
    assert lab.lives_ms() == []


@pytest.mark.rule("QUORUM-7")
def test_suspension_of_the_machine_ends_all_votes() -> None:
    lab, b, _ = elected()
    b.deaf = True
    lab.run(1).feed(events.Woke(slept_ms=500))
    since = lab.now
    lab.run(800)
    assert not [at for at, _ in lab.lives_ms() if at >= since]


def questions(lab: Lab) -> list[AskWitness]:
    return [effect for _, effect in lab.did if isinstance(effect, AskWitness)]


@pytest.mark.rule("QUORUM-11")
@pytest.mark.parametrize("late", [False, True])
def test_only_the_answer_to_the_newest_witness_request_counts(late: bool) -> None:
    """The peer is dead. The first answer comes when the node has asked again."""
    lab = Lab(voting("ab", quorum=Quorum.WITNESS))
    b = voter(lab, "b")
    lab.meet(b).run(2 * K)
    assert questions(lab) == []
    b.stop_sending()
    while len(questions(lab)) < 1 + late:
        lab.run(10)
    lab.feed(WitnessAnswered(questions(lab)[0].request, WitnessAnswer.GRANTED))
    lab.run(3_000)
    assert (lab.holds() == {SHARED}) is not late


@pytest.mark.rule("QUORUM-12")
def test_member_with_an_older_configuration_gets_no_vote() -> None:
    lab = Lab(voting("bca"))
    b, c = lab.scripted_peer("b").set_state(State.OWNER, epoch=1), lab.scripted_peer("c").set_state(State.STANDBY)
    b.votes = c.votes = PROMISED | FREE
    lab.meet(b, c).run(2 * K)
    lab.feed(events.Configured(voting("bcade", generation=2)))
    lab.run(K)
    listed = lab.listed("b")
    assert listed is not None
    assert listed.votes == 0
    b.generation = c.generation = 2
    lab.run(2 * K)
    listed = lab.listed("b")
    assert listed is not None
    assert listed.votes == PROMISED | FREE | JOINT
    lab.run(D + K)
    listed = lab.listed("b")
    assert listed is not None
    assert listed.votes == PROMISED | FREE


@pytest.mark.rule("QUORUM-13")
@pytest.mark.parametrize("holds", [False, True])
def test_claim_without_addresses_does_not_depose_an_owner(holds: bool) -> None:
    lab, _, c = elected()
    c.set_state(State.OWNER, epoch=9, ready=holds).send_frame()
    assert (lab.state() is State.OWNER) is not holds


@pytest.mark.rule("QUORUM-14")
@pytest.mark.parametrize(("members", "returns"), [("ab", True), ("abcd", False)])
def test_leaving_owner_releases_the_vote_of_the_witness(members: str, returns: bool) -> None:
    """The owner releases the vote after its addresses. In a larger cluster, another member may still count the vote."""
    lab = Lab(voting(members, quorum=Quorum.WITNESS))
    peers = [voter(lab, name) for name in members[1 : len(members) // 2]]
    lab.meet(*peers)
    while not lab.holds():
        for question in [e for at, e in lab.did if isinstance(e, AskWitness) and at == lab.now]:
            lab.feed(WitnessAnswered(question.request, WitnessAnswer.GRANTED))
        lab.run(1)
    lab.netlink_ms = 100
    left = lab.now
    lab.feed(events.Stopping())
    lab.run(20_000)
    assert lab.over is not None
    given = [at for at, e in lab.did if isinstance(e, AskWitness) and at >= left and not e.grant_ms]
    assert len(given) == returns
    assert all(at >= lab.when("remove")[-1] for at in given)


@pytest.mark.rule("QUORUM-11")
def test_grant_counts_for_less_than_its_duration() -> None:
    lab = Lab(voting("ab", quorum=Quorum.WITNESS))
    while not questions(lab):
        lab.run(1)
    (question,) = questions(lab)
    end_ms = lab.now + question.grant_ms * 99 // 100 - MARGIN_MS
    lab.feed(WitnessAnswered(question.request, WitnessAnswer.GRANTED))
    assert lab.run(end_ms - 1 - lab.now).state() is State.OWNER
    assert lab.run(1).state() is not State.OWNER


@pytest.mark.rule("QUORUM-11")
def test_grant_of_another_member_ends_with_its_vote() -> None:
    """Four members need three votes: the node's, that of c, and either that of b or b's grant."""
    lab = Lab(voting("abcd", quorum=Quorum.WITNESS))
    b, c, d = voter(lab, "b"), voter(lab, "c"), voter(lab, "d", elects=False)
    b.votes |= GRANT_S
    assert lab.meet(b, c, d).run(2 * K).holds() == {SHARED}
    b.stop_sending()
    assert lab.run(D).holds() == set()


@pytest.mark.rule("QUORUM-6")
@pytest.mark.parametrize(("third", "votes"), [(State.STANDBY, PROMISED | FREE), (State.OWNER, PROMISED)])
def test_restarted_member_votes_early_only_with_a_single_claimant(third: State, votes: int) -> None:
    lab = Lab(voting("bca"))
    b, c = voter(lab, "b").set_state(State.OWNER, epoch=1), voter(lab, "c").set_state(third, epoch=1)
    listed = lab.meet(b, c).run(2 * K).listed("b")
    assert listed is not None
    assert listed.votes == votes


@pytest.mark.rule("QUORUM-6")
@pytest.mark.parametrize(("left_ms", "renews"), [(1_000, False), (2_000, True)])
def test_adopted_address_is_a_vote_only_with_more_than_a_second_left(left_ms: int, renews: bool) -> None:
    """The previous incarnation may have given the group and its vote to c, which the node does not hear."""
    lab = Lab(voting(), left_ms={SHARED: left_ms})
    lab.meet(voter(lab, "b")).run(D)
    assert Reason.ADOPTED in {d.reason for d in lab.decided()}
    assert bool(lab.lives_ms()) is renews


@pytest.mark.rule("QUORUM-3")
def test_own_vote_does_not_count_while_it_is_given_to_another_member() -> None:
    """The node votes for b, which then states a shorter dead interval, and dies.

    The earlier promise still binds when c, the next owner, hands the group over to the node.
    """
    lab = Lab(voting("bac"))
    b, c = voter(lab, "b").set_state(State.OWNER, epoch=1), voter(lab, "c")
    b.dead_ms = 4 * D
    lab.meet(b, c).run(2 * K)
    b.dead_ms = D
    b.stop_sending().send_frame()
    c.set_state(State.OWNER, epoch=2)
    lab.run(2 * D)
    move = {"epoch": 2, "target": lab.me, "cause": Cause.REQUESTED}
    c.set_state(State.ASKING, handover=Handover.ASK, **move).send_frame()
    c.set_state(State.GIVING, handover=Handover.GO, **move).send_frame()
    assert lab.state() is State.OWNER
    c.set_state(State.STANDBY, epoch=3, claim_owner=lab.me, claim_epoch=3)
    assert lab.run(D).lives_ms() == []
    assert lab.run(2 * D).holds() == {SHARED}


@pytest.mark.rule("QUORUM-12")
def test_former_voters_are_needed_until_an_earlier_grant_has_ended() -> None:
    """b, which the node does not hear, may have the grant under the former list."""
    lab = Lab(voting("ab", quorum=Quorum.WITNESS))
    lab.feed(events.Configured(voting("abc", quorum=Quorum.WITNESS, generation=2)))
    lab.meet(voter(lab, "c"))
    before, after = lab.run(GRANT_MS).listed("c"), lab.run(D + 2 * K).listed("c")
    assert before is not None
    assert after is not None
    assert (before.votes & JOINT, after.votes & JOINT) == (JOINT, 0)


def has_quorum(lab: Lab) -> bool:
    report = lab.node.report().quorum
    return report is not None and report.reached


@pytest.mark.rule("QUORUM-4")
def test_frames_without_a_promise_are_no_votes() -> None:
    lab, b, c = elected()
    assert has_quorum(lab)
    b.votes = c.votes = FREE
    assert lab.run(D).holds() == frozenset()


@pytest.mark.rule("QUORUM-4")
def test_vote_ends_when_the_voter_no_longer_names_the_group() -> None:
    lab, b, _ = elected()
    b.groups.clear()
    assert lab.run(D).holds() == frozenset()


@pytest.mark.rule("QUORUM-3")
def test_vote_binds_after_the_owner_has_restarted_without_the_group() -> None:
    """The addresses of its previous incarnation may still exist."""
    lab = Lab(voting("bac"))
    b, c = voter(lab, "b", elects=False).set_state(State.OWNER, epoch=1), voter(lab, "c")
    lab.meet(b, c).run(2 * K)
    b.stop_sending()
    lab.meet(lab.scripted_peer("b", b.incarnation + 1))
    assert lab.run(D - 2 * K).holds() == frozenset()
    assert lab.run(D).holds() == {SHARED}
