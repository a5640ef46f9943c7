"""Planned moves that are cancelled, change their reason, or have no target (docs/protocol.md sections 11 and 12).

In a planned move, the owner sends ASK, the target replies READY, and the owner sends GO. The owner is Asking until
READY, and then Giving. A *soft* move, such as a command, a cordon or a failback, is cancelled if its reason ends or no
target takes the group. In a *hard* move, such as a shutdown or maintenance, the owner asks the next target, and in the
end releases the group anyway ([MOVE-4], [HAND-3], [HAND-14]). A stronger claim ends either kind ([SETTLE-1]).

For example, a is cordoned and asks b, which replies REFUSE. So a keeps the group, and asks again after 30 s.

`Lab` runs one real node in virtual time, and `lab.run` advances that time by milliseconds. Unless a test says
otherwise, the node is member "a", the primary of the group "g". Its peers are scripted, and send what the test sets.

    K                         the keepalive interval, 500 ms
    V                         the timeout of a handover: 4 K, or 2,000 ms
    SHARED                    the group's shared address, on eth0
    UNITS                     two host services, which are systemd units that run only on the owner
    MONITORS, LIST            two monitored addresses, and the hash by which frames identify that list
    as_owner()                returns the node as the owner with epoch 1, and a list of its peers, which are standbys
    as_standby()              returns the node as a standby, and the peer b, which is the owner with epoch 5
    owner_after_ask()         returns an owner that has sent ASK to b after `force standby`, and its peers
    owner_after_go()          returns an owner that has sent GO to hand the group over, and the target b
    as_handover_target()      returns a standby, and an owner whose next frame has the given signal, or ASK
    owner_with_better_peer()  returns an owner, and a peer that reaches more monitors ("monitors"), or is the primary
                              and has just returned ("failback")
    WAIT                      how long that peer must be better: 2 K for "monitors", and a `failbackDelay` of 1,500 ms
                              for "failback"
    trigger_move()            gives the owner the named reason to move, such as "leaving" or "cordon"
    answer()                  puts a handover signal for the node into the peer's next frames
    watched()                 returns a configuration whose group has MONITORS
    lab.serves                returns the result of starting or stopping services; None means that the job goes on
    lab.entry()               returns what the node's newest frame says about the group
"""

from __future__ import annotations

import dataclasses

import msgspec
import pytest

from core.lab import SHARED, K, Lab, as_owner, as_standby, config, group
from core.scenes import (
    LIST,
    MONITORS,
    UNITS,
    WAIT,
    V,
    answer,
    as_handover_target,
    configure,
    owner_after_ask,
    owner_after_go,
    owner_with_better_peer,
    trigger_move,
    watched,
)
from vyos_agent.core.events import Configured, Forced, LinkChanged, Monitored, Served, Stopping
from vyos_agent.core.model import Cause
from vyos_agent.core.wire_entries import Handover
from vyos_api.states import Force, Reason, Serving, State


@pytest.mark.parametrize("how", ["dead", "leaving"])
def test_loss_of_the_target_cancels_a_soft_move(how: str) -> None:
    """A target that is dead ends the move before the timeout V. One that leaves without a reply ends it at V."""
    lab, (peer,) = owner_after_ask()
    if how == "leaving":
        peer.leaving = True
        peer.set_state(State.STANDBY, candidate=False).send_frame()
        lab.run(V + 10)
    else:
        peer.dead_ms = V - K
        peer.stop_sending().send_frame()
        lab.run(peer.dead_ms + 10)
    assert (lab.state(), lab.entry().epoch, lab.holds()) == (State.OWNER, 1, {SHARED})
    assert lab.decided()[-1].reason is Reason.CANCELLED


@pytest.mark.parametrize("how", ["asking", "ready", "go"])
def test_stronger_claim_ends_a_move(how: str) -> None:
    lab, (b, c) = owner_after_ask(names="bc")
    if how != "asking":
        answer(b, Handover.READY).send_frame()
        lab.run(100 if how == "go" else 1)
        assert lab.entry().handover is (Handover.GO if how == "go" else Handover.ASK)
    c.set_state(State.OWNER, epoch=5).send_frame()
    assert (lab.state(), lab.decided()[-1].reason) == (State.YIELDING, Reason.SETTLED)


def test_go_is_sent_20_ms_after_the_lifetimes_were_shortened() -> None:
    lab, (peer,) = owner_after_ask()
    peer.stop_sending()
    answer(peer, Handover.READY).send_frame()
    lab.run(19)
    assert lab.entry().handover is Handover.ASK
    lab.run(1)
    assert lab.entry().handover is Handover.GO


def test_target_that_refuses_before_go_does_not_get_the_group() -> None:
    lab, (peer,) = owner_after_ask(config_=config(groups=[group(units=UNITS)]))
    lab.serves = lambda name, units: None
    answer(peer, Handover.READY).send_frame()
    assert lab.state() is State.GIVING
    answer(peer, Handover.REFUSE).send_frame()
    assert (lab.state(), lab.entry().epoch) == (State.OWNER, 1)


def test_lost_link_ends_a_move() -> None:
    lab = Lab(config(interfaces=("eth1",)))
    lab.heard_on = "eth1"
    peer = lab.scripted_peer("b").set_state(State.STANDBY)
    lab.meet(peer).run(K)
    peer.stop_sending()
    lab.feed(Forced(Force.STANDBY))
    lab.feed(LinkChanged("eth0", False))
    lab.run(20)
    assert lab.state() is State.ASKING, "the other member may have lost its link too"
    peer.send_frame()
    assert (lab.state(), lab.decided()[-1].reason) == (State.YIELDING, Reason.LINK_LOST)


def test_shutdown_turns_a_soft_move_into_a_hard_one() -> None:
    lab, _ = owner_after_ask()
    lab.feed(Stopping())
    assert (lab.state(), lab.entry().cause) == (State.ASKING, Cause.LEAVING)


def test_leaving_owner_asks_non_candidates_last() -> None:
    lab, (b, c) = as_owner(names="bc")
    b.set_state(State.STANDBY, candidate=False, ready=False).send_frame()
    lab.feed(Stopping())
    assert lab.entry().target == c.id
    answer(c, Handover.REFUSE).send_frame()
    assert lab.entry().target == b.id


def test_leaving_owner_releases_after_8_s_if_its_services_do_not_stop() -> None:
    lab, (peer,) = as_owner(config_=config(groups=[group(units=UNITS)]))
    lab.serves = lambda name, units: None
    lab.feed(Stopping())
    answer(peer, Handover.READY).send_frame()
    lab.run(7_900)
    assert (lab.state(), lab.holds()) == (State.GIVING, {SHARED})
    lab.run(200)
    assert lab.holds() == frozenset()
    lab.run(3_000)
    assert lab.over is not None, "it no longer waits for the services"


def test_command_without_a_target_is_cancelled() -> None:
    lab, (peer,) = as_owner()
    peer.set_state(State.STANDBY, ready=False).send_frame()
    lab.feed(Forced(Force.STANDBY))
    assert (lab.state(), lab.decided()[-1].reason) == (State.OWNER, Reason.CANCELLED)
    peer.set_state(State.STANDBY).send_frame()
    lab.run(K)
    assert lab.state() is State.OWNER


def test_maintenance_releases_when_the_only_peer_still_listens() -> None:
    lab, (peer,) = as_owner()
    peer.set_state(State.LISTENING, candidate=False).send_frame()
    trigger_move(lab, "maintenance")
    assert (lab.state(), lab.decided()[-1].reason) == (State.YIELDING, Reason.MAINTENANCE)


def test_refused_move_of_a_cordoned_owner_is_retried_after_30_s() -> None:
    lab, (peer,) = as_owner()
    trigger_move(lab, "cordon")
    answer(peer, Handover.REFUSE).send_frame()
    peer.set_state(State.STANDBY).send_frame()
    lab.run(29_000)
    assert lab.state() is State.OWNER
    lab.run(1_500)
    assert lab.state() is State.ASKING


@pytest.mark.parametrize("how", ["cordon", "monitors", "failback"])
def test_move_is_cancelled_when_its_reason_ends(how: str) -> None:
    if how == "cordon":
        lab, _ = as_owner()
        trigger_move(lab, "cordon")
    else:
        lab, _ = owner_with_better_peer(how)
        lab.run(WAIT[how] + 60)
    assert lab.state() is State.ASKING
    if how == "cordon":
        lab.feed(Configured(dataclasses.replace(lab.node.config, standby=False)))
    elif how == "monitors":
        lab.feed(Monitored(dict.fromkeys(MONITORS, True)))
    else:
        configure(lab, msgspec.structs.replace(lab.node.config.groups[0], auto_failback=False))
    assert lab.state() is State.OWNER


def test_target_is_the_member_that_reaches_more_monitors() -> None:
    lab, (_, c) = as_owner(config_=config(groups=[group(members="abc", monitors=MONITORS)]), names="bc")
    lab.feed(Monitored({MONITORS[0]: True, MONITORS[1]: False}))
    c.set_state(State.STANDBY, monitors=2, list_hash=LIST).send_frame()
    lab.run(2 * K + 60)
    assert (lab.state(), lab.entry().target, lab.entry().cause) == (State.ASKING, c.id, Cause.MONITORS)


def test_member_that_requests_the_group_must_be_ready() -> None:
    lab, (peer,) = as_owner()
    answer(peer, Handover.WANT, ready=False).send_frame()
    assert lab.state() is State.OWNER


def test_failed_service_is_reported_with_its_latest_message() -> None:
    lab, _ = as_owner(config_=config(groups=[group(units=UNITS)]))
    lab.feed(Served("g", Serving.FAILED, "ssh ended"))
    assert (lab.state(), lab.entry().cause, lab.entry().candidate) == (State.ASKING, Cause.SERVICE, False)
    lab.feed(Served("g", Serving.FAILED, "ssh ended again"))
    assert lab.node.report().groups[0].message == "ssh ended again"


def test_target_waits_until_the_old_owners_services_have_stopped() -> None:
    lab, peer = as_handover_target(Handover.GO, Cause.LEAVING, groups=[group(units=UNITS)])
    peer.set_state(
        State.GIVING,
        epoch=5,
        handover=Handover.GO,
        cause=Cause.LEAVING,
        hard=True,
        target=lab.me,
        services_stopped=False,
    ).send_frame()
    lab.run(300)
    assert "b" in lab.node.report().groups[0].message.split()
    peer.set_state(State.STANDBY, epoch=6).send_frame()
    assert lab.node.report().groups[0].message == ""


def test_commands_for_the_current_state_have_no_effect() -> None:
    lab, _ = as_standby()
    lab.feed(Forced(Force.ACTIVE, "other"))
    assert lab.entry().handover is Handover.NONE
    before = len(lab.decided())
    lab.feed(Forced(Force.STANDBY))
    assert len(lab.decided()) == before
    owns, _ = as_owner()
    owns.feed(Forced(Force.ACTIVE))
    assert (owns.state(), owns.entry().handover) == (State.OWNER, Handover.NONE)


def test_both_sides_report_the_move() -> None:
    lab, _ = owner_after_ask()
    seen = lab.node.report().groups[0].handover
    assert seen is not None
    assert (seen.target, seen.reason, seen.given) == ("b", Reason.HANDOVER_REQUESTED, False)
    lab, _ = owner_after_go()
    seen = lab.node.report().groups[0].handover
    assert seen is not None
    assert seen.given
    target, peer = as_handover_target(cause=Cause.MONITORS)
    peer.send_frame()
    seen = target.node.report().groups[0].handover
    assert seen is not None
    assert (seen.target, seen.reason, seen.given) == ("a", Reason.MONITORS_LOST, False)
    peer.set_state(State.GIVING, epoch=5, handover=Handover.GO, cause=Cause.MONITORS, target=target.me).send_frame()
    seen = target.node.report().groups[0].handover
    assert seen is not None
    assert seen.given
    peer.set_state(State.STANDBY, epoch=6).send_frame()
    assert target.node.report().groups[0].handover is None


def test_monitors_start_without_a_result() -> None:
    lab = Lab(watched())
    assert lab.node.report().monitors == dict.fromkeys(MONITORS, None)
