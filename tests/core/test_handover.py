"""The handover of a group from a live owner to a target (docs/protocol.md section 12).

Every planned move is make-before-break, so that some member holds the addresses at every moment ([HAND-1]):

1. The owner sends ASK, and the target replies READY or REFUSE ([HAND-4], [HAND-15]). Without READY, the owner cancels
   the move, and has changed nothing ([HAND-3]).
2. The owner stops its host services, shortens the lifetimes of its addresses, and sends GO ([HAND-5]).
3. The target claims the next epoch, adds and announces the addresses, and starts the services ([HAND-6], [HAND-7]).
4. The old owner removes its addresses 20 ms after the target holds them, and the target announces again ([HAND-8],
   [HAND-9]). If the target does not take the group, the old owner takes it back ([HAND-10]).

For example, a has epoch 1 and sends GO to b. If b claims epoch 2 and holds the addresses, a becomes a standby. If b
dies instead, a continues with epoch 3, so that a delayed claim of b loses.

V limits both the wait for a reply and the age of a GO on which the target may act. During a handover, addresses get a
lifetime of 1_000 ms. The normal one is the same, but 7_000 ms if D is 10_000 ms ([LEASE-2]).

`Lab` runs one real node in virtual time, and `lab.run` advances that time by milliseconds. Unless a test says
otherwise, the node is member "a", the primary of the group "g". Its peers are scripted, and send what the test sets.

    K                         the keepalive interval, 500 ms
    D                         the dead interval, 3,000 ms: a member that is silent for this time is dead
    V                         the timeout of a handover: 4 K, or 2,000 ms
    SHARED                    the group's shared address, on eth0
    INCARNATION               the random number that identifies one run of the node's process
    UNITS                     two host services, which are systemd units that run only on the owner
    as_owner()                returns the node as the owner with epoch 1, and a list of its peers, which are standbys
    owner_after_ask()         returns an owner that has sent ASK to b after `force standby`, and its peers
    owner_after_go()          returns an owner that has sent GO to hand the group over, and the target b
    as_handover_target()      returns a standby, and an owner whose next frame has the given signal, or ASK
    owner_with_better_peer()  returns an owner, and a peer that reaches more monitors ("monitors"), or is the primary
                              and has just returned ("failback")
    WAIT                      how long that peer must be better: 2 K for "monitors", and a `failbackDelay` of 1,500 ms
                              for "failback"
    trigger_move()            gives the owner the named reason to move, such as "leaving" or "cordon"
    answer()                  puts a handover signal for the node into the peer's next frames
    takes()                   makes the peer's next frames claim the group, and report that it holds the addresses
    peer.deaf                 the peer receives no frames, so it acknowledges no new ones
    peer.heard                the incarnation, sequence and arrival time of the frame that the peer acknowledges
    lab.refuses               the addresses that the kernel rejects
    lab.serves                returns the result of starting or stopping services; None means that the job goes on
    lab.stall()               pauses the node's process for the given time
    lab.entry()               returns what the node's newest frame says about the group
    lab.lives_ms()            returns (time, lifetime) for each address that the node has added or renewed
    lab.when()                returns the times of an action of the node, such as "stop" or "announce"
    standby=True              in a configuration: the node is cordoned
"""

from __future__ import annotations

import dataclasses
import itertools
from typing import Any

import pytest

from core.lab import INCARNATION, SHARED, D, K, Lab, as_owner, config, group
from core.scenes import (
    UNITS,
    WAIT,
    V,
    answer,
    as_handover_target,
    owner_after_ask,
    owner_after_go,
    owner_with_better_peer,
    takes,
    trigger_move,
)
from vyos_agent.core.events import Configured, Forced, Served, Stopping
from vyos_agent.core.model import Cause
from vyos_agent.core.wire_entries import Handover
from vyos_api.states import Fence, Force, Reason, Serving, State


@pytest.mark.rule("HAND-1")
@pytest.mark.parametrize("how", ["force", "cordon", "leaving", "maintenance", "service", "monitors", "failback"])
def test_every_planned_move_is_a_handover(how: str) -> None:
    if how in ("monitors", "failback"):
        lab, peer = owner_with_better_peer(how)
        lab.run(WAIT[how] + K)
    else:
        lab, (peer,) = as_owner(config_=config(groups=[group(units=UNITS)]))
        lab.run(500)
        if how == "force":
            lab.feed(Forced(Force.STANDBY))
        else:
            trigger_move(lab, how)
    assert lab.entry().handover is Handover.ASK
    entry = next(iter(peer.groups.values()))
    kept: dict[str, Any] = {
        "monitors": entry.health.monitors,
        "list_hash": entry.list_hash,
        "rank": entry.rank,
        "epoch": entry.epoch,
    }
    peer.stop_sending()
    answer(peer, Handover.READY, **kept).keep_sending()
    lab.run(150)
    assert (lab.state(), lab.entry().handover) == (State.GIVING, Handover.GO)
    epoch = lab.entry().epoch
    takes(peer, **{**kept, "epoch": epoch + 1}).send_frame()
    lab.run(150)
    assert lab.holds() == frozenset()
    moves = [(d.before, d.after) for d in lab.decided() if d.before != d.after][-4:]
    assert moves[-4:] == [
        (State.OWNER, State.ASKING),
        (State.ASKING, State.GIVING),
        (State.GIVING, State.YIELDING),
        (State.YIELDING, State.STANDBY),
    ]


@pytest.mark.rule("HAND-1")
@pytest.mark.parametrize("then", ["maintenance", "leaving"])
def test_target_is_asked_again_after_the_reason_has_changed(then: str) -> None:
    """Its answer to the first request was no longer awaited, so it has not refused."""
    lab, _ = as_owner()
    before = lab.node.config
    trigger_move(lab, "maintenance")
    lab.run(K)
    assert lab.state() is State.ASKING
    if then == "maintenance":
        lab.feed(Configured(before))
        lab.run(2 * K)
        assert lab.state() is State.OWNER
    trigger_move(lab, then)
    lab.run(K)
    assert lab.state() is State.ASKING


@pytest.mark.rule("HAND-2")
def test_frames_are_sent_frequently_during_a_handover() -> None:
    lab, _ = owner_after_ask()
    at = lab.now
    lab.run(1_000)
    times = [when for when, b in lab.sent_frames if when >= at and lab.entry(sender=b).handover is Handover.ASK]
    assert max(b - a for a, b in itertools.pairwise(times)) <= 50
    standby, giver = as_handover_target()
    giver.stop_sending()
    giver.send_frame()
    at = standby.now
    standby.run(1_000)
    ready = [when for when, b in standby.sent_frames if standby.entry(sender=b).handover is Handover.READY]
    assert max(b - a for a, b in itertools.pairwise(ready)) <= 50
    assert ready[-1] > at + 900


@pytest.mark.rule("HAND-3")
@pytest.mark.parametrize("how", ["silence", "refusal"])
def test_unanswered_or_refused_handover_is_cancelled(how: str) -> None:
    config_ = config(groups=[group(units=UNITS)], dead_ms=10_000)
    lab, (peer,) = owner_after_ask(config_=config_)
    at = lab.now
    if how == "refusal":
        lab.run(100)
        answer(peer, Handover.REFUSE, cause=Cause.NOT_ABLE).send_frame()
        assert lab.state() is State.OWNER
    else:
        lab.run(V - 10)
        assert lab.state() is State.ASKING
        lab.run(11)
        assert lab.state() is State.OWNER
    assert lab.decided()[-1].reason is Reason.CANCELLED
    assert lab.entry().epoch == 1
    touched = [seen for when, seen in lab.events if when >= at and not seen.startswith(("frame", "repeat"))]
    assert touched == []
    assert {ms for when, ms in lab.lives_ms() if when >= at} == {7_000}, "the lifetime was not shortened"


@pytest.mark.rule("HAND-4")
def test_answer_must_acknowledge_the_request() -> None:
    lab, (peer,) = owner_after_ask()
    peer.stop_sending()
    heard = peer.heard
    assert heard is not None
    floor = heard[1] - 1
    peer.deaf = True
    peer.heard = (INCARNATION, floor, lab.now)
    answer(peer, Handover.READY).send_frame()
    lab.run(5)
    assert lab.state() is State.ASKING, "a frame that was sent before the target received ASK is no answer"
    peer.heard = (INCARNATION, floor + 1, lab.now)
    peer.send_frame()
    assert lab.state() is State.GIVING


@pytest.mark.rule("HAND-5")
def test_services_stop_and_lifetimes_shrink_before_go() -> None:
    config_ = config(groups=[group(units=UNITS)], keepalive_ms=500, dead_ms=10_000)
    lab, (peer,) = owner_after_ask(config_=config_)
    lab.serves = lambda name, units: None
    at = lab.now
    assert {ms for _, ms in lab.lives_ms()} == {7_000}
    answer(peer, Handover.READY).send_frame()
    lab.run(300)
    assert lab.entry().handover is Handover.ASK, "the services still run"
    assert lab.when("stop", at) == [at]
    assert [ms for when, ms in lab.lives_ms() if when > at][-1] == 1_000
    lab.feed(Served("g", Serving.STOPPED))
    lab.run(50)
    assert lab.entry().handover is Handover.GO
    assert lab.entry().services_stopped
    lab.run(1_500)
    assert lab.when("announce", at) == []
    renewed = [when for when, ms in lab.lives_ms() if when > at + 310]
    assert max(b - a for a, b in itertools.pairwise(renewed)) <= 250


@pytest.mark.rule("HAND-5")
@pytest.mark.parametrize(("fence", "signal"), [(Fence.NONE, Handover.GO), (Fence.LIFETIME, Handover.ASK)])
def test_leaving_owner_waits_for_the_kernel_only_with_a_fence(fence: Fence, signal: Handover) -> None:
    lab, (peer,) = as_owner(config_=config(fence=fence))
    trigger_move(lab, "leaving")
    lab.run(15)
    answer(peer, Handover.READY).send_frame()
    lab.run(12)
    assert lab.entry().handover is signal


@pytest.mark.rule("HAND-6")
@pytest.mark.parametrize(
    "why_not", ["no go", "stale", "another owner is stronger", "not a candidate", "for another", "nothing"]
)
def test_conditions_for_the_target_to_act_on_go(why_not: str) -> None:
    lab, peer = as_handover_target(Handover.GO, groups=[group(members="abc")])
    third = lab.scripted_peer("c").set_state(State.STANDBY)
    lab.meet(third)
    peer.stop_sending()
    lab.run(600)
    match why_not:
        case "no go":
            peer.set_state(State.ASKING, epoch=5, handover=Handover.ASK, target=lab.me)
        case "stale":
            peer.deaf = True
            lab.run(V + 1)
        case "another owner is stronger":
            third.set_state(State.OWNER, epoch=6).send_frame()
        case "not a candidate":
            lab.feed(Configured(dataclasses.replace(lab.node.config, standby=True)))
        case "for another":
            peer.set_state(State.GIVING, epoch=5, handover=Handover.GO, target=third.id)
        case _:
            pass
    peer.send_frame()
    lab.run(20)
    assert (lab.state() is State.OWNER) is (why_not == "nothing")


def test_outdated_go_in_the_receive_queue_is_ignored() -> None:
    lab, peer = as_handover_target(Handover.GO)
    peer.stop_sending()
    go = peer.sealed()
    peer.set_state(State.OWNER, epoch=7)
    taken_back = peer.sealed()
    lab.stall(100, go, taken_back)
    assert lab.state() is State.STANDBY, "the newest frame counts, after all received frames were read"


@pytest.mark.rule("HAND-7")
def test_target_claims_adds_announces_and_starts_services() -> None:
    lab, peer = as_handover_target(Handover.GO, groups=[group(units=UNITS)], keepalive_ms=500, dead_ms=10_000)
    lab.netlink_ms = 75
    at = lab.now
    sent_count = len(lab.sent_frames)
    peer.send_frame()
    lab.run(60)
    frames = [lab.entry(sender=b) for _, b in lab.sent_frames[sent_count:]]
    assert {(e.state, e.epoch, e.handover) for e in frames} == {(State.OWNER, 6, Handover.NONE)}
    lab.run(40)
    assert (lab.entry().state, lab.entry().handover, lab.entry().target) == (State.OWNER, Handover.READY, peer.id), (
        "its kernel holds them, and it reports that immediately"
    )
    assert lab.sent_frames[-1][0] <= at + 75 + 1
    seen = [seen for when, seen in lab.events if when >= at]
    order = [seen.index(what) for what in ("frame", f"add {SHARED.ip}", f"announce {SHARED.ip}", "start g")]
    assert order == sorted(order)
    assert {ms for when, ms in lab.lives_ms() if when >= at} == {1_000}
    assert lab.decided()[-1].reason is Reason.HANDOVER_REQUESTED


def test_target_with_a_slow_kernel_gives_up() -> None:
    lab, peer = as_handover_target(Handover.GO)
    lab.netlink_ms = 10 * V
    peer.send_frame()
    lab.run(V - 5)
    assert lab.state() is State.OWNER
    lab.run(10)
    assert lab.state() is State.YIELDING
    assert lab.decided()[-1].reason is Reason.ADD_FAILED


def test_ready_flag_of_the_target_counts_without_the_message_ready() -> None:
    lab, peer = owner_after_go()
    peer.set_state(State.OWNER, epoch=2).send_frame()
    lab.run(50)
    assert lab.holds() == frozenset()


@pytest.mark.rule("HAND-8")
def test_old_owner_releases_only_after_the_target_is_ready() -> None:
    lab, peer = owner_after_go()
    lab.run(200)
    peer.stop_sending().set_state(State.OWNER, epoch=2, ready=False).keep_sending(K)
    lab.run(V)
    assert lab.state() is State.GIVING
    assert lab.holds() == {SHARED}, "no other member holds them yet"
    at = lab.now
    takes(peer.stop_sending(), epoch=2).send_frame()
    lab.run(200)
    assert lab.when("remove", at) == [at + 20 + 1]  # 20 ms of overlap, and 1 ms for the simulated kernel
    standby = [(when, lab.entry(sender=b)) for when, b in lab.sent_frames if lab.entry(sender=b).state is State.STANDBY]
    late = [(when, e.epoch) for when, e in standby if when >= at]
    assert late[0] == (at + 21, 2)
    silent, peer = owner_after_go()
    at = silent.now
    peer.stop_sending().set_state(State.OWNER, epoch=2, ready=False).keep_sending(K)
    silent.run(2 * V)
    assert silent.state() is State.GIVING
    silent.run(30)
    assert silent.when("remove", at) == [at + 2 * V + 20 + 1], "it no longer waits"


@pytest.mark.rule("HAND-9")
def test_target_announces_again_after_the_release() -> None:
    lab, peer = as_handover_target(Handover.GO, keepalive_ms=500, dead_ms=10_000)
    peer.send_frame()
    lab.run(700)
    assert lab.state() is State.OWNER
    at = lab.now
    peer.stop_sending().set_state(State.STANDBY, epoch=6, candidate=True).send_frame()
    lab.run(1_000)
    assert [when - at for when in lab.when("announce", at)] == [0, 100, 200]
    assert [ms for when, ms in lab.lives_ms() if when > at][-1] == 7_000


@pytest.mark.rule("HAND-10")
@pytest.mark.parametrize("how", ["dead", "refusal", "release", "proof", "not yet"])
def test_old_owner_takes_the_group_back(how: str) -> None:
    lab, peer = owner_after_go(config_=config(groups=[group(units=UNITS)]))
    peer.stop_sending()
    at = lab.now
    match how:
        case "dead":
            peer.deaf = True
            lab.run(D + 10)
        case "refusal":
            answer(peer, Handover.REFUSE, cause=Cause.NOT_ABLE).send_frame()
            lab.run(1)
        case "release":
            peer.set_state(State.OWNER, epoch=2, ready=False).send_frame()
            lab.run(50)
            assert lab.state() is State.GIVING
            peer.set_state(State.STANDBY, epoch=2, candidate=False, ready=False).send_frame()
            lab.run(1)
        case "proof":  # the target acknowledges a frame sent after GO + V without claiming, so GO has expired for it
            answer(peer, Handover.READY).keep_sending()
            lab.run(V + K + 60)
        case _:
            peer.deaf = True
            for _ in range(12):
                lab.run(K)
                peer.send_frame()
            assert lab.state() is State.GIVING, "it has not acknowledged a frame sent after GO + V, so it may still act"
            return
    assert (lab.state(), lab.entry().epoch) == (State.OWNER, 3)
    assert lab.decided()[-1].reason is Reason.TAKEN_BACK
    lab.run(300)
    assert lab.when("start", at), "the services run again"
    assert lab.when("announce", at), "the addresses are announced again"
    # The epoch was 1, so the target could have claimed 2. A late claim by it must lose.
    peer.set_state(State.OWNER, epoch=2, rank=1).send_frame()
    assert lab.state() is State.OWNER


@pytest.mark.rule("HAND-11")
def test_one_handover_at_a_time() -> None:
    lab, (b, c) = owner_after_ask(names="bc")
    lab.feed(Forced(Force.STANDBY))
    answer(c, Handover.WANT).send_frame()
    lab.run(100)
    assert {lab.entry(sender=x).target for _, x in lab.sent_frames if lab.entry(sender=x).handover} == {b.id}
    answer(b, Handover.READY).send_frame()
    lab.run(100)
    assert (lab.state(), lab.entry().target) == (State.GIVING, b.id)
    # A new owner begins no other handover before the old owner has released the group.
    target, giver = as_handover_target(
        Handover.GO, groups=[group(members="cab", auto_failback=True, failback_delay_ms=0)], keepalive_ms=500
    )
    best = target.scripted_peer("c").set_state(State.STANDBY, epoch=5, rank=0)
    target.meet(best)
    giver.send_frame()
    target.run(100)
    assert target.state() is State.OWNER
    assert target.entry().handover is Handover.READY
    giver.stop_sending().set_state(State.STANDBY, epoch=6).send_frame()
    target.run(2 * K)
    assert target.state() is State.ASKING


@pytest.mark.rule("HAND-12")
def test_handover_requires_direct_contact() -> None:
    lab, (b, c) = as_owner(names="bc")
    b.stop_sending()
    for _ in range(10):  # only c's reports show that b is alive
        lab.run(K)
        b.sequence += 1
        c.lists[b.id] = b.entry(5)
        c.send_frame()
    assert lab.peer("b") == "Alive"
    c.set_state(State.STANDBY, candidate=False, ready=False).send_frame()
    lab.feed(Forced(Force.STANDBY))
    lab.run(K)
    assert lab.state() is State.OWNER
    assert lab.decided()[-1].reason is Reason.CANCELLED


@pytest.mark.rule("HAND-14")
def test_leaving_owner_asks_the_next_member_after_a_refusal() -> None:
    lab, (b, c) = as_owner(names="bc")
    lab.feed(Stopping())
    assert lab.entry().target == b.id
    answer(b, Handover.REFUSE, cause=Cause.NOT_ABLE)
    b.send_frame()
    lab.run(100)
    assert (lab.state(), lab.entry().target) == (State.ASKING, c.id)
    lab.run(12_000)
    assert lab.holds() == frozenset()
    assert lab.over is not None
    farewells = [(at, x) for at, x in lab.sent_frames if x.leaving][-3:]
    assert [b - a for (a, _), (b, _) in itertools.pairwise(farewells)] == [20, 20]
    assert all(lab.entry(sender=x).state is State.STANDBY for _, x in farewells)


@pytest.mark.rule("HAND-15")
@pytest.mark.parametrize("cause", [Cause.REQUESTED, Cause.LEAVING])
def test_answer_of_the_target(cause: Cause) -> None:
    lab, peer = as_handover_target(cause=cause)
    peer.send_frame()
    entry = lab.entry()
    assert (entry.handover, entry.target, entry.state) == (Handover.READY, peer.id, State.STANDBY)
    hard = cause is Cause.LEAVING
    lab.feed(Configured(dataclasses.replace(lab.node.config, standby=True)))
    assert lab.entry().handover is (Handover.READY if hard else Handover.REFUSE), "a cordoned member is not a candidate"
    lab.feed(Configured(dataclasses.replace(lab.node.config, groups=(group(maintenance=("a",)),))))
    assert (lab.entry().handover, lab.entry().cause) == (Handover.REFUSE, Cause.NOT_ABLE)
    young = Lab(netlink_ms=5_000)
    young.meet(
        young.scripted_peer("b").set_state(State.ASKING, epoch=5, handover=Handover.ASK, cause=cause, target=young.me)
    )
    young.run(100)
    assert young.state() is State.LISTENING
    assert (young.entry().handover, young.entry().cause) == (Handover.REFUSE, Cause.NOT_STANDBY)
    slept, peer = as_handover_target(cause=cause, groups=(group(members="abc"),))  # it must listen for c
    slept.stall(D + 600)
    peer.send_frame()
    slept.run(20)
    assert (slept.entry().handover, slept.entry().cause) == (Handover.REFUSE, Cause.NOT_STANDBY)


@pytest.mark.rule("HAND-16")
def test_target_that_failed_refuses_the_same_handover() -> None:
    lab, giver = as_handover_target(Handover.GO, Cause.LEAVING)
    lab.refuses.add(SHARED)
    giver.keep_sending(50)
    lab.run(1_000)
    claims = [d.epoch for d in lab.decided() if d.after is State.OWNER]
    assert claims == [6], "it takes the group only once"
    assert (lab.state(), lab.entry().handover, lab.entry().target) == (State.STANDBY, Handover.REFUSE, giver.id)
    lab.refuses.clear()
    giver.stop_sending().set_state(State.OWNER, epoch=7).send_frame()
    lab.run(100)
    giver.set_state(
        State.ASKING, epoch=7, handover=Handover.ASK, cause=Cause.LEAVING, hard=True, target=lab.me
    ).send_frame()
    lab.run(20)
    assert lab.entry().handover is Handover.READY, "a new handover is accepted"


def test_second_stop_does_not_delay_the_end() -> None:
    ends_ms = []
    for again in (False, True):
        lab, _ = as_owner()
        lab.feed(Stopping())
        lab.run(100)
        if again:
            lab.feed(Stopping())
        lab.run(20_000)
        assert lab.over is not None
        ends_ms.append(lab.sent_frames[-1][0])
    assert ends_ms[0] == ends_ms[1]
