"""Planned moves of a group, and its host services (docs/protocol.md sections 11, 12 and 17).

In a planned move, a live owner hands the group over: it sends ASK, the target replies READY, the owner sends GO, and
the target claims the group. These tests check when an owner begins such a move:

- It moves the group to a ready standby that has been strictly better for some time without a break ([MOVE-1], [MOVE-3],
  [MOVE-8]). A tie moves nothing ([MOVE-2]), and a better rank counts only with `autoFailback` ([MOVE-7]).
- In a *hard* move, such as a shutdown or maintenance, it releases the group even without a target. In a *soft* move,
  such as a user's command or a cordon, it keeps the group if no member takes it ([MOVE-4]).
- If a host service fails, it gives the group to a candidate, and backs off for 30 s, which doubles with each failure
  ([MOVE-5]). Without a candidate, it keeps the group ([MOVE-9]).
- Only the owner decides about a standby's request for the group (WANT). Requests and commands expire ([MOVE-6]).
- It waits up to 2 s for a target that is still releasing the group ([HAND-17]), and does not give the group to a member
  that its newer configuration has removed ([HAND-18]).

Host services start after the addresses are added ([SERVICE-2]). If they do not stop, a soft move is cancelled, and a
hard one moves only the addresses ([SERVICE-3]).

For example, the owner a loses both monitors, while the standby b still reaches them. For 2 K, a remains in the state
Owner. It then sends ASK to b with the reason MonitorsLost. If b does not reply within V, a cancels the move.

`Lab` runs one real node in virtual time, and `lab.run` advances that time by milliseconds. Unless a test says
otherwise, the node is member "a", the primary of the group "g". Its peers are scripted, and send what the test sets.

    K                         the keepalive interval, 500 ms
    D                         the dead interval, 3,000 ms: a member that is silent for this time is dead
    V                         the timeout of a handover: 4 K, or 2,000 ms
    SHARED                    the group's shared address, on eth0
    UNITS                     two host services, which are systemd units that run only on the owner
    MONITORS, LIST            two monitored addresses, and the hash by which frames identify that list
    as_owner()                returns the node as the owner with epoch 1, and a list of its peers, which are standbys
    as_standby()              returns the node as a standby, and the peer b, which is the owner with epoch 5
    owner_after_ask()         returns an owner that has sent ASK to b after `force standby`, and its peers
    as_handover_target()      returns a standby, and an owner whose next frame has the given signal, or ASK
    owner_with_better_peer()  returns an owner, and a peer that reaches more monitors ("monitors"), or is the primary
                              and has just returned ("failback")
    WAIT                      how long that peer must be better: 2 K for "monitors", and a `failbackDelay` of 1,500 ms
                              for "failback"
    trigger_move()            gives the owner the named reason to move, such as "leaving" or "cordon"
    answer()                  puts a handover signal for the node into the peer's next frames
    takes()                   makes the peer's next frames claim the group, and report that it holds the addresses
    watched()                 returns a configuration whose group has MONITORS
    lab.serves                returns the result of starting or stopping services; None means that the job goes on
    lab.stall()               pauses the node's process for the given time
    lab.entry()               returns what the node's newest frame says about the group
    lab.when()                returns the times of an action of the node, such as "start" or "add"
    standby=True              in a configuration: the node is cordoned
    Forced(...)               a user's command: `force active` or `force standby`
    late                      of a node: its process was paused for so long that its view of the cluster may be outdated
"""

from __future__ import annotations

import dataclasses

import pytest
from msgspec import structs

from api import objects
from core.lab import SHARED, D, K, Lab, as_owner, as_standby, config, group
from core.scenes import (
    LIST,
    MONITORS,
    UNITS,
    WAIT,
    V,
    answer,
    as_handover_target,
    owner_after_ask,
    owner_with_better_peer,
    takes,
    trigger_move,
    watched,
)
from vyos_agent.core.events import Configured, Forced, Monitored, Served, Stopping
from vyos_agent.core.model import Cause
from vyos_agent.core.ownership import handover
from vyos_agent.core.wire_entries import Handover
from vyos_api.agent import node_config_render
from vyos_api.models import v1alpha1
from vyos_api.states import Force, Reason, Serving, State


def has_asked(lab: Lab) -> bool:
    """Whether the node has ever begun a handover. Its state does not show that, because an ASK times out after V."""
    return any(decided.after is State.ASKING for decided in lab.decided())


@pytest.mark.rule("MOVE-1")
@pytest.mark.parametrize("how", WAIT)
def test_conditions_for_a_move_to_a_better_member(how: str) -> None:
    lab, _ = owner_with_better_peer(how)
    lab.run(WAIT[how] - 60)
    assert lab.state() is State.OWNER
    lab.run(120)
    assert lab.state() is State.ASKING
    reason = Reason.MONITORS_LOST if how == "monitors" else Reason.FAILBACK
    assert lab.decided()[-1].reason is reason
    not_better = {"monitors": {"monitors": 0}, "failback": {"rank": 1}}[how]
    for fields in (not_better, {"ready": False}, {"candidate": False}):
        lab, _ = owner_with_better_peer(how, **fields)
        lab.run(4 * D)
        assert lab.state() is State.OWNER, fields
        assert not has_asked(lab), fields
    lab, peer = owner_with_better_peer(how)
    peer.generation = 2
    lab.run(4 * D)
    assert has_asked(lab) == (how == "monitors"), "only a fault moves a group to a member with another generation"


@pytest.mark.parametrize("how", WAIT)
def test_interruption_restarts_the_wait_before_a_move(how: str) -> None:
    lab, peer = owner_with_better_peer(how)
    for _ in range(10):
        lab.run(WAIT[how] - 200)
        entry = next(iter(peer.groups.values()))
        peer.groups[entry.group] = structs.replace(entry, ready=False)
        peer.send_frame()
        peer.groups[entry.group] = entry
        lab.run(10)
        peer.send_frame()
    assert lab.state() is State.OWNER
    lab.run(WAIT[how] + K)
    assert lab.state() is State.ASKING


def test_wait_before_a_move_uses_the_longer_keepalive_interval() -> None:
    lab, peer = owner_with_better_peer("monitors")
    peer.stop_sending()
    peer.keepalive_ms = 1_000
    peer.keep_sending(K)
    lab.run(1_900)
    assert lab.state() is State.OWNER
    lab.run(200)
    assert lab.state() is State.ASKING


@pytest.mark.rule("MOVE-2")
@pytest.mark.parametrize("reached", [0, 1, 2])
@pytest.mark.parametrize("auto_failback", [False, True])
def test_tie_moves_no_group(reached: int, auto_failback: bool) -> None:
    lab, (peer,) = as_owner(config_=watched(auto_failback=auto_failback))
    peer.set_state(State.STANDBY, monitors=reached, list_hash=LIST).send_frame()
    lab.feed(Monitored({address: i < reached for i, address in enumerate(MONITORS)}))
    lab.run(20 * D)
    assert lab.state() is State.OWNER
    assert [d.after for d in lab.decided()].count(State.ASKING) == 0
    other, (peer,) = as_owner(config_=watched())
    peer.set_state(State.STANDBY, monitors=2, list_hash=LIST + 1).send_frame()
    other.feed(Monitored(dict.fromkeys(MONITORS, False)))
    other.run(20 * D)
    assert other.state() is State.OWNER
    assert not has_asked(other), "another monitor list counts as a tie"


@pytest.mark.rule("MOVE-3")
def test_conditions_for_being_ready() -> None:

    def ready(lab: Lab) -> bool:
        lab.run(K + 1)
        return lab.entry().ready

    lab, _ = as_standby(lab=Lab(watched(units=UNITS)))
    assert not ready(lab), "the monitors have no result yet"
    lab.feed(Monitored({MONITORS[0]: False}))
    assert not ready(lab)
    lab.feed(Monitored(dict.fromkeys(MONITORS, False)))
    assert ready(lab)
    lab.feed(Served("g", Serving.FAILED))
    assert not ready(lab), "a service does not stop"
    lab.feed(Served("g", Serving.STOPPED))
    assert ready(lab)
    lab.feed(Configured(dataclasses.replace(lab.node.config, standby=True)))
    assert not ready(lab), "this node is cordoned, so it is not a candidate"
    slept, peer = as_standby()
    assert ready(slept)
    peer.stop_sending()
    slept.stall(D + 600)
    assert not ready(slept), "the node is late"
    peer.keep_sending()
    slept.run(D)
    assert ready(slept)


@pytest.mark.rule("MOVE-4")
@pytest.mark.parametrize("how", ["leaving", "maintenance", "removed"])
def test_only_hard_motives_release_a_group_without_a_target(how: str) -> None:
    lab = Lab(config(groups=[group(units=UNITS)]))
    lab.run(3 * D)
    assert lab.state() is State.OWNER
    trigger_move(lab, how)
    lab.run(50)
    assert lab.holds() == frozenset()
    for soft in (lambda x: x.feed(Forced(Force.STANDBY)), lambda x: trigger_move(x, "cordon")):
        alone = Lab(config(groups=[group(units=UNITS)]))
        alone.run(3 * D)
        soft(alone)
        alone.run(3 * D)
        assert alone.state() is State.OWNER
        assert alone.holds() == {SHARED}


@pytest.mark.rule("MOVE-5")
def test_backoff_doubles_after_each_service_failure() -> None:
    lab = Lab(config("a", [group(units=UNITS)]))
    peer = lab.scripted_peer("b").set_state(State.STANDBY)
    lab.meet(peer).run(K)
    lab.serves = lambda name, units: Serving.FAILED if units else Serving.STOPPED
    waits = []
    for failure in range(9):
        assert lab.state() is State.OWNER, failure
        lab.feed(Served("g", Serving.FAILED))
        failed_ms = lab.now
        answer(peer, Handover.READY).send_frame()
        lab.run(60)
        takes(peer, epoch=lab.entry().epoch + 1).send_frame()
        lab.run(60)
        assert lab.state() is State.STANDBY
        assert lab.holds() == frozenset()
        peer.stop_sending()
        peer.dead_ms, peer.keepalive_ms = 60_000, 20_000
        peer.keep_sending()
        while not lab.entry().candidate:
            lab.run(500)
        waits.append(round(lab.now - failed_ms, -3))
        peer.set_state(State.STANDBY, epoch=lab.entry().epoch).send_frame()
        lab.serves = lambda name, units: Serving.RUNNING if units else Serving.STOPPED
        lab.run(30)
    assert waits == [min(30_000 * 2**n, 3_600_000) for n in range(9)]


@pytest.mark.rule("MOVE-5")
def test_backoff_delays_a_failback() -> None:
    lab, (peer,) = as_owner(config_=config(groups=[group(units=UNITS)]))
    lab.feed(Served("g", Serving.FAILED))
    backoff_end_ms = lab.now + 30_000
    answer(peer, Handover.READY).send_frame()
    lab.run(60)
    takes(peer, epoch=2).send_frame()
    lab.run(backoff_end_ms - K - lab.now)
    assert (lab.state(), lab.entry().services_stopped, lab.entry().ready) == (State.STANDBY, True, False)

    peer.set_state(State.ASKING, epoch=2, handover=Handover.ASK, cause=Cause.FAILBACK, target=lab.me).send_frame()
    assert lab.entry().handover is Handover.REFUSE

    peer.set_state(State.OWNER, epoch=2).send_frame()
    assert lab.run(K).entry().ready
    peer.set_state(State.ASKING, epoch=2, handover=Handover.ASK, cause=Cause.FAILBACK, target=lab.me).send_frame()
    assert lab.entry().handover is Handover.READY


@pytest.mark.rule("MOVE-9")
def test_owner_with_a_failed_service_keeps_the_group_without_a_candidate() -> None:
    lab = Lab(config("a", [group(units=UNITS)]))
    peer = lab.scripted_peer("b").set_state(State.STANDBY, candidate=False, ready=False)
    lab.meet(peer).run(K)
    lab.feed(Served("g", Serving.FAILED))
    lab.run(3 * D)
    assert (lab.state(), lab.holds()) == (State.OWNER, {SHARED})
    assert [d.reason for d in lab.decided()].count(Reason.SERVICE_FAILED) == 1, "it is reported once"
    peer.set_state(State.STANDBY).send_frame()
    lab.run(10)
    assert (lab.state(), lab.entry().target) == (State.ASKING, peer.id), "it moves as soon as there is a target"
    answer(peer, Handover.REFUSE)
    peer.send_frame()
    lab.run(5_000)
    assert lab.state() is State.OWNER, "a member that refused is not asked again immediately"
    peer.stop_sending()
    lab.run(K)
    lab.feed(Served("g", Serving.RUNNING))
    lab.run(60_000)
    assert (lab.state(), lab.holds()) == (State.OWNER, {SHARED}), "it does not move at all if the services run"


def test_backoff_is_reset_after_an_hour() -> None:
    from vyos_agent.core.backoff import FailureBackoff

    backoff = FailureBackoff()
    for expected in (30_000, 60_000, 120_000):
        backoff.fail(1_000)
        assert backoff.until_ms == 1_000 + expected
    backoff.fail(backoff.until_ms + 3_599_999)
    assert backoff.until_ms == 121_000 + 3_599_999 + 240_000
    at = backoff.until_ms + 3_600_000
    backoff.fail(at)
    assert backoff.until_ms == at + 30_000


@pytest.mark.rule("MOVE-6")
def test_requested_takeover() -> None:
    lab, peer = as_standby()
    lab.run(600)
    lab.feed(Forced(Force.ACTIVE))
    entry = lab.entry()
    assert (entry.state, entry.handover, entry.target) == (State.STANDBY, Handover.WANT, peer.id)
    lab.run(V + 100)
    assert lab.state() is State.STANDBY, "the owner did not decide that"
    assert lab.entry().handover is Handover.NONE, "a request expires"
    assert lab.decided()[-1].reason is Reason.CANCELLED
    owns, (peer,) = as_owner()
    answer(peer, Handover.WANT).send_frame()
    assert (owns.state(), owns.entry().handover) == (State.ASKING, Handover.ASK)
    assert owns.decided()[-1].reason is Reason.HANDOVER_REQUESTED


@pytest.mark.rule("MOVE-6")
@pytest.mark.parametrize(
    ("command", "signal"),
    [
        pytest.param(Forced(Force.ACTIVE), Handover.NONE, id="refused"),
        pytest.param(Forced(Force.ACTIVE, drop_if_unable=False), Handover.WANT, id="nobody waits for the result"),
        pytest.param(Forced(Force.ACTIVE, override=True), Handover.WANT, id="override"),
    ],
)
def test_request_of_a_cordoned_member_does_not_outlast_its_refusal(command: Forced, signal: Handover) -> None:
    lab, _ = as_standby(lab=Lab(config(standby=True)))
    lab.feed(command)
    lab.feed(Configured(config()))
    lab.run(K)
    assert (lab.entry().candidate, lab.entry().handover) == (True, signal)


@pytest.mark.rule("MOVE-6")
def test_later_command_replaces_a_pending_request() -> None:
    lab, _ = as_standby()
    lab.feed(Forced(Force.ACTIVE))
    lab.feed(Forced(Force.STANDBY))
    assert lab.run(K).entry().handover is Handover.NONE


@pytest.mark.rule("MOVE-6")
@pytest.mark.parametrize("override", [False, True])
def test_command_that_a_failed_service_has_blocked_moves_nothing_after_the_repair(override: bool) -> None:
    lab = Lab(config("a", [group(units=UNITS)]))
    peer = lab.scripted_peer("b").set_state(State.STANDBY, candidate=False, ready=False)
    lab.meet(peer).run(K)
    lab.feed(Served("g", Serving.FAILED))
    lab.run(K).feed(Forced(Force.STANDBY, override=override))
    lab.run(K).feed(Served("g", Serving.RUNNING))
    peer.set_state(State.STANDBY).send_frame()
    lab.run(K)
    assert State.ASKING not in [decision.after for decision in lab.decided()]


@pytest.mark.rule("MOVE-6")
@pytest.mark.parametrize(("release_ms", "state"), [(2 * K, State.ASKING), (60_000, State.OWNER)])
def test_command_to_an_owner_waits_only_briefly_for_another_holder(release_ms: int, state: State) -> None:
    lab, (peer,) = as_owner()
    peer.set_state(State.YIELDING).send_frame()
    lab.feed(Forced(Force.STANDBY))
    assert lab.run(release_ms).state() is State.OWNER
    peer.set_state(State.STANDBY).send_frame()
    assert lab.run(10).state() is state


@pytest.mark.rule("MOVE-7")
def test_no_failback_without_auto_failback() -> None:
    lab = Lab(config("b"))
    lab.run(3 * D)
    lab.meet(lab.scripted_peer("a").set_state(State.STANDBY, epoch=1))
    lab.run(30 * D)
    assert lab.state() is State.OWNER
    assert not has_asked(lab)


@pytest.mark.rule("MOVE-8")
def test_default_failback_delay_is_the_dead_interval() -> None:
    plain = objects.cluster() | {"metadata": {"name": "edge", "uid": "5e0c", "generation": 3}}
    for group_ in plain["spec"]["groups"]:
        group_.pop("failbackDelay", None)
    rendered = node_config_render.render(v1alpha1.parse(plain), "node1")
    assert {g.failback_delay_ms for g in rendered.groups} == {rendered.dead_ms} == {20_000}


# -- host services


@pytest.mark.rule("SERVICE-2")
def test_services_run_only_while_the_addresses_are_held() -> None:
    lab = Lab(config(groups=[group(units=UNITS)]), netlink_ms=10)
    asked_: list[tuple[str, ...]] = []

    def serves(name: str, units: tuple[str, ...]) -> Serving:
        asked_.append(units)
        return Serving.RUNNING if units else Serving.STOPPED

    lab.serves = serves
    peer = lab.scripted_peer("b").set_state(State.STANDBY)
    lab.meet(peer).run(K)
    assert asked_ == [(), UNITS]
    assert lab.when("start")[0] >= lab.when("add")[0]
    assert lab.when("stop")[0] < lab.when("add")[0]
    peer.set_state(State.OWNER, epoch=9).send_frame()
    lab.run(100)
    assert asked_ == [(), UNITS, ()], "services stop where the group is not owned"


@pytest.mark.rule("SERVICE-2")
def test_services_that_are_removed_and_added_again_count_as_stopped() -> None:
    lab, (peer,) = as_owner(config_=config(groups=[group(units=UNITS)]))
    lab.feed(Configured(dataclasses.replace(lab.node.config, groups=(group(),))))
    lab.run(K)
    peer.set_state(State.OWNER, epoch=9).send_frame()
    lab.run(K)
    assert lab.state() is State.STANDBY
    lab.feed(Configured(dataclasses.replace(lab.node.config, groups=(group(units=UNITS),))))
    lab.run(K)
    assert lab.entry().services_stopped, "the owner waits for this"


@pytest.mark.rule("SERVICE-3")
@pytest.mark.parametrize("hard", [False, True])
def test_failed_stop_of_services_cancels_only_soft_moves(hard: bool) -> None:
    lab, (peer,) = as_owner(config_=config(groups=[group(units=UNITS)]))
    lab.run(500)
    lab.serves = lambda name, units: Serving.RUNNING if units else Serving.FAILED
    lab.feed(Stopping() if hard else Forced(Force.STANDBY))
    answer(peer, Handover.READY).send_frame()
    lab.run(200)
    if not hard:
        assert lab.state() is State.OWNER
        return
    entry = lab.entry()
    assert (entry.handover, entry.services_stopped) == (Handover.GO, False)
    # The target adds the addresses at once. It starts services only when the old
    # owner has stopped them or is dead.
    for dies in (False, True):
        target, giver = as_handover_target(Handover.GO, Cause.LEAVING, groups=[group(units=UNITS)])
        giver.set_state(
            State.GIVING,
            epoch=5,
            handover=Handover.GO,
            cause=Cause.LEAVING,
            hard=True,
            target=target.me,
            services_stopped=False,
        ).send_frame()
        target.run(300)
        assert target.holds() == {SHARED}
        assert target.when("start") == []
        if dies:
            giver.stop_sending()
            target.run(D + 100)
        else:
            giver.set_state(State.STANDBY, epoch=6, services_stopped=True).send_frame()
            target.run(10)
        assert len(target.when("start")) == 1


def test_handover_timeout_uses_the_longer_keepalive_interval() -> None:
    assert handover.timeout_ms(1_000, 10) == handover.timeout_ms(10, 1_000) == 4_000


@pytest.mark.rule("HAND-17")
def test_leaving_owner_waits_for_a_target_that_is_still_releasing() -> None:
    lab, (b,) = as_owner(names="b")
    b.set_state(State.YIELDING).keep_sending(100)
    lab.run(100)
    lab.feed(Stopping())
    lab.run(1_800)
    assert (lab.state(), lab.holds()) == (State.OWNER, {SHARED})
    b.set_state(State.STANDBY).send_frame()
    lab.run(10)
    assert (lab.state(), lab.entry().target) == (State.ASKING, b.id)
    lab, (b,) = as_owner(names="b")
    b.set_state(State.YIELDING).keep_sending(100)
    lab.run(100)
    lab.feed(Stopping())
    lab.run(2_300)
    assert lab.holds() == frozenset(), "it does not wait forever"


@pytest.mark.rule("HAND-18")
@pytest.mark.parametrize("newer_there", [False, True])
@pytest.mark.parametrize("ready", [False, True])
def test_removed_member_is_not_a_target(ready: bool, newer_there: bool) -> None:
    """A member with the same or a newer configuration reports its own rank in the group."""
    groups = [group(members="abc", units=UNITS)]
    lab, (b, _) = owner_after_ask(config_=config(groups=groups), names="bc")
    lab.serves = lambda name, units: None
    assert lab.entry().target == b.id
    if ready:
        answer(b, Handover.READY).send_frame()
        lab.run(10)
        assert lab.state() is State.GIVING
    if newer_there:
        b.generation = lab.node.config.generation + 1
        (answer(b, Handover.READY) if ready else b).send_frame()
    changed = group(members="ac", units=UNITS)
    lab.feed(Configured(dataclasses.replace(lab.node.config, generation=2, groups=(changed,))))
    lab.run(10)
    assert (lab.state() is State.OWNER) is not newer_there
    assert lab.holds() == {SHARED}
