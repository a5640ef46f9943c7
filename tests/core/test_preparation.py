"""Members that need time before they can hold a group's addresses (docs/protocol.md section 12).

A member *prepares* by running the hook `before-acquire`. The target of a handover replies PREPARING to ASK until it is
done, and then READY ([HAND-19]). The owner serves meanwhile, for at most 5 s ([HAND-20]). In a takeover, a member
claims at once, and adds the addresses when it is prepared, or after 5 s ([HAND-21]).

For example, b replies PREPARING for 5 s. An owner that is only cordoned then cancels the move. An owner that is
shutting down goes on as if b had replied READY.

`Lab` runs one real node in virtual time, and `lab.run` advances that time by milliseconds. Unless a test says
otherwise, the node is member "a", the primary of the group "g". Its peers are scripted, and send what the test sets.

    D                     the dead interval, 3,000 ms: a member that is silent for this time is dead
    V                     the timeout of a handover: 4 K, or 2,000 ms
    SHARED                the group's shared address, on eth0
    UNITS                 two host services, which are systemd units that run only on the owner
    UNPREPARED, PREPARED  the events by which the daemon reports whether "g" still needs preparation
    as_owner()            returns the node as the owner with epoch 1, and a list of its peers, which are standbys
    as_standby()          returns the node as a standby, and the peer b, which is the owner with epoch 5
    owner_after_ask()     returns an owner that has sent ASK to b after `force standby`, and its peers
    as_handover_target()  returns a standby, and an owner whose next frame has the given signal, or ASK
    trigger_move()        gives the owner the named reason to move, such as "leaving" or "cordon"
    answer()              puts a handover signal for the node into the peer's next frames
    offers()              returns the node's requests to prepare, by group; an empty one withdraws them
    lab.entry()           returns what the node's newest frame says about the group
    lab.when()            returns the times of an action of the node, such as "stop"
"""

from __future__ import annotations

import pytest

from core.lab import SHARED, D, Lab, as_owner, as_standby, config, group
from core.scenes import UNITS, V, answer, as_handover_target, owner_after_ask, trigger_move
from vyos_agent.core.effects import Offer, Prepare
from vyos_agent.core.events import Unprepared
from vyos_agent.core.ownership.handover import MovePhase
from vyos_agent.core.wire_entries import Handover
from vyos_api.states import Reason, State

UNPREPARED, PREPARED = Unprepared(frozenset({"g"})), Unprepared(frozenset())
LIMIT_MS = 5_000


def offers(lab: Lab) -> list[dict[str, Offer]]:
    return [dict(effect.offers) for _, effect in lab.did if isinstance(effect, Prepare)]


@pytest.mark.rule("HAND-19")
def test_target_answers_ready_only_when_it_is_prepared() -> None:
    lab, peer = as_handover_target()
    lab.feed(UNPREPARED)
    peer.send_frame()
    assert lab.entry().handover is Handover.PREPARING
    assert offers(lab) == [{"g": Offer(6, Reason.HANDOVER_REQUESTED, "b")}]
    lab.feed(PREPARED)
    assert lab.entry().handover is Handover.READY
    assert len(offers(lab)) == 1, "the preparation must last until the claim"
    peer.set_state(State.OWNER, epoch=5).send_frame()
    assert offers(lab)[-1] == {}


@pytest.mark.rule("HAND-19")
def test_unprepared_target_does_not_wait_after_go() -> None:
    lab, peer = as_handover_target(Handover.GO)
    lab.feed(UNPREPARED)
    peer.send_frame()
    assert lab.run(20).holds() == {SHARED}


@pytest.mark.rule("HAND-20")
@pytest.mark.parametrize(("how", "then"), [("cordon", State.OWNER), ("leaving", State.GIVING)])
def test_owner_serves_while_the_target_prepares_until_the_limit(how: str, then: State) -> None:
    lab, (peer,) = as_owner(config_=config(groups=[group(units=UNITS)]))
    since = lab.run(1_000).now
    trigger_move(lab, how)
    answer(peer.stop_sending(), Handover.PREPARING).keep_sending(50)
    lab.run(LIMIT_MS - 1)
    assert (lab.state(), lab.holds(), lab.when("stop g", since)) == (State.ASKING, {SHARED}, [])
    assert lab.run(1).state() is then


@pytest.mark.rule("HAND-20")
def test_move_is_cancelled_if_the_target_stops_answering_while_it_prepares() -> None:
    lab, (peer,) = owner_after_ask()
    lab.run(300)
    answer(peer.stop_sending(), Handover.PREPARING).send_frame()
    assert lab.run(V - 10).state() is State.ASKING
    assert lab.run(10).state() is State.OWNER


def test_owner_tells_the_wait_for_its_target_from_the_rest_of_a_move() -> None:
    lab, (peer,) = owner_after_ask()
    phases = [lab.node.move_phase]
    for reply in (Handover.PREPARING, Handover.READY):
        answer(peer.stop_sending(), reply).send_frame()
        phases.append(lab.node.move_phase)
    assert phases == [MovePhase.BEFORE_GO, MovePhase.PREPARING, MovePhase.BEFORE_GO]
    assert lab.run(20).node.move_phase is MovePhase.MOVING


def test_target_tells_its_preparation_from_the_rest_of_a_move() -> None:
    lab, peer = as_handover_target()
    lab.feed(UNPREPARED)
    phases = [lab.node.move_phase]
    peer.send_frame()
    phases.append(lab.node.move_phase)
    lab.feed(PREPARED)
    assert [*phases, lab.node.move_phase] == [MovePhase.NONE, MovePhase.PREPARING, MovePhase.MOVING]


@pytest.mark.rule("HAND-21")
@pytest.mark.parametrize("finishes", [True, False])
def test_takeover_claims_at_once_and_adds_the_addresses_after_the_preparation(finishes: bool) -> None:
    lab, peer = as_standby()
    lab.feed(UNPREPARED)
    peer.stop_sending()
    lab.run(D + 1_000)
    assert (lab.state(), lab.entry().ready, lab.holds()) == (State.OWNER, False, frozenset())
    if finishes:
        lab.feed(PREPARED)
    assert lab.run(20 if finishes else LIMIT_MS - 900).holds() == {SHARED}
