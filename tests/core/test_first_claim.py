"""The first claim of a group, by a member that has known no owner since its start (docs/protocol.md section 9).

- A member makes no first claim while none of its heartbeat links works, because it could not hear an owner. When a link
  returns, it waits again ([ELECT-14], [LINK-4]).
- A member whose machine has a shared address configured permanently reports it as *occupied*, and does not claim the
  group ([ELECT-15]). No other member makes a first claim meanwhile, but an owner keeps the group ([ELECT-16]).

For example, a starts while its only heartbeat link has no carrier, and remains a standby. The carrier returns, and a
hears no member. It claims the group after WAIT.

`Lab` runs one real node in virtual time, and `lab.run` advances that time by milliseconds. Unless a test says
otherwise, the node is member "a", the primary of the group "g". Its peers are scripted, and send what the test sets.

    K             the keepalive interval, 500 ms
    D             the dead interval, 3,000 ms: a member that is silent for this time is dead
    INIT          `initDeadInterval`, 6,000 ms: how long a member waits for members that it has not heard
    WAIT          INIT + 2 s + K, or 8,500 ms: how long a member waits for a switch port that may be blocked
    SHARED        the group's shared address, on eth0
    as_standby()  returns the node as a standby, and the peer b, which is the owner with epoch 5
    lose()        breaks the heartbeat link: it has no carrier ("down") or no address ("unnumbered"), or sending fails
                  ("refused"); `mend` repairs it
    lab.accepts   whether the node can send frames
    lab.entry()   returns what the node's newest frame says about the group
"""

from __future__ import annotations

import pytest

from core.lab import INIT, SHARED, WAIT, D, K, Lab, as_standby, config, group
from vyos_agent.core.events import LinkChanged, Occupied
from vyos_agent.core.model import Cause
from vyos_agent.core.wire_entries import Handover
from vyos_api.states import State


def lose(lab: Lab, how: str) -> None:
    """Disable all heartbeat links in this way."""
    if how == "refused":
        lab.accepts = False
        lab.run(K)
    elif how == "unnumbered":
        lab.feed(LinkChanged("eth1", up=True, carries=False))
    else:
        lab.feed(LinkChanged("eth1", up=False))


def mend(lab: Lab) -> None:
    lab.accepts = True
    lab.feed(LinkChanged("eth1", up=True))


@pytest.mark.rule("ELECT-14")
@pytest.mark.parametrize("how", ["down", "unnumbered", "refused"])
def test_no_first_claim_without_a_link(how: str) -> None:
    lab = Lab(config(interfaces=("eth1",)))
    lose(lab, how)
    lab.run(4 * INIT)
    assert lab.state() is State.STANDBY
    assert lab.node.report().mute
    mend(lab)
    lab.run(WAIT - K)
    assert lab.state() is State.STANDBY, "until now it could not have heard the others"
    assert not lab.node.report().mute
    lab.run(2 * K + 10)
    assert lab.state() is State.OWNER, "another initDeadInterval is over"
    lose(lab, how)
    lab.run(4 * INIT)
    assert lab.state() is State.OWNER, "an owner keeps its group"


@pytest.mark.rule("ELECT-14")
@pytest.mark.parametrize("how", ["down", "unnumbered"])
def test_received_frame_proves_that_the_link_works(how: str) -> None:
    lab = Lab(config(interfaces=("eth1",)))
    lab.heard_on = "eth1"
    lose(lab, how)
    lab.run(INIT + D)
    assert lab.state() is State.STANDBY
    lab.meet(lab.scripted_peer("b").set_state(State.STANDBY))
    lab.run(3 * K)
    assert lab.state() is State.OWNER, "b acknowledges frames on a link that counts as unusable"


@pytest.mark.rule("ELECT-14")
def test_one_member_on_a_link_that_came_up_does_not_end_the_listening() -> None:
    """The third one may be the owner."""
    lab = Lab(config("a", [group(members="abc")], interfaces=("eth1",)))
    lab.heard_on = "eth1"
    lose(lab, "down")
    mend(lab.run(4 * INIT))
    lab.meet(lab.run(1).scripted_peer("b").set_state(State.STANDBY))
    assert lab.run(INIT - 2 * K).state() is State.STANDBY
    assert lab.run(3 * K).state() is State.OWNER


@pytest.mark.rule("LINK-4")
def test_short_interruption_restarts_the_wait() -> None:
    lab = Lab(config(interfaces=("eth1",)))
    lab.run(K)
    lose(lab, "down")
    lab.run(D - K)
    mend(lab)
    assert lab.run(WAIT - 1).state() is State.STANDBY
    assert lab.run(1).state() is State.OWNER


@pytest.mark.rule("ELECT-15")
def test_permanently_configured_address_is_reported() -> None:
    lab, peer = as_standby()
    lab.run(K)
    assert not lab.entry().occupied
    sent_count = len(lab.sent_frames)
    lab.feed(Occupied(frozenset({SHARED.ip})))
    assert len(lab.sent_frames) == sent_count + 1, "it reports the address immediately"
    assert not lab.entry().candidate
    assert lab.entry().occupied
    peer.stop_sending()
    lab.run(2 * D)
    assert lab.state() is State.STANDBY, "the owner is dead, and this machine already has the address"
    assert SHARED not in lab.holds()
    lab.feed(Occupied(frozenset()))
    lab.run(K)
    assert lab.state() is State.OWNER


@pytest.mark.rule("ELECT-15")
def test_report_names_only_affected_groups() -> None:
    lab = Lab(config(groups=[group(), group("h", addresses=())]))
    lab.feed(Occupied(frozenset({SHARED.ip})))
    lab.run(INIT + K)
    assert (lab.state("g"), lab.state("h")) == (State.STANDBY, State.OWNER)
    assert [lab.entry(name).occupied for name in "gh"] == [True, False]


@pytest.mark.rule("ELECT-16")
@pytest.mark.parametrize("state", [State.STANDBY, State.LISTENING, State.NONE])
def test_no_first_claim_while_another_machine_has_the_address(state: State) -> None:
    lab = Lab()
    peer = lab.scripted_peer("b").set_state(state, candidate=False, occupied=True)
    lab.meet(peer)
    lab.run(4 * INIT)
    assert lab.state() is State.STANDBY
    peer.set_state(state, candidate=False, handover=Handover.REFUSE, cause=Cause.NOT_ABLE).send_frame()
    lab.run(K)
    assert lab.state() is State.OWNER, "a refusal does not mean that the address is occupied"


@pytest.mark.rule("ELECT-16")
@pytest.mark.parametrize("how", ["removed", "dead"])
def test_first_claim_follows_when_the_address_is_free(how: str) -> None:
    lab = Lab()
    peer = lab.scripted_peer("b").set_state(State.STANDBY, candidate=False, occupied=True)
    lab.meet(peer)
    lab.run(2 * INIT)
    assert lab.state() is State.STANDBY
    if how == "dead":
        peer.stop_sending()
        lab.run(D)
    else:
        peer.set_state(State.STANDBY).send_frame()
    lab.run(2 * K)
    assert lab.state() is State.OWNER


@pytest.mark.rule("ELECT-16")
def test_owner_keeps_the_group_while_another_machine_has_the_address() -> None:
    lab = Lab()
    peer = lab.scripted_peer("b").set_state(State.STANDBY)
    lab.meet(peer).run(3 * K)
    assert lab.state() is State.OWNER
    peer.set_state(State.STANDBY, candidate=False, occupied=True).send_frame()
    lab.feed(Occupied(frozenset({SHARED.ip})))
    lab.run(4 * INIT)
    assert lab.state() is State.OWNER
    assert SHARED in lab.holds()
    assert lab.entry().occupied
