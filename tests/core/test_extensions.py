"""What a member does with the frames of a later release (docs/protocol.md section 3).

Releases are mixed during an upgrade, so a member must not drop a frame that it understands only in part.

- It ignores unknown bytes, flags and options ([VERSION-2], [VERSION-3]).
- It counts an unknown state as Owner, rejects an unknown handover signal, and accepts a handover with an unknown cause
  ([VERSION-4], [VERSION-5], [VERSION-6]).
- It sets the flags and the minor damage that other releases read ([PORT-4], [PORT-10]).

For example, the owner b sends the state 200 for three dead intervals. The standby a does not know that state, but b may
hold the addresses, so a does not take over.

`Lab` runs one real node in virtual time, and `lab.run` advances that time by milliseconds. Unless a test says
otherwise, the node is member "a", the primary of the group "g". Its peers are scripted, and send what the test sets.

    K                     the keepalive interval, 500 ms
    D                     the dead interval, 3,000 ms: a member that is silent for this time is dead
    V                     the timeout of a handover: 4 K, or 2,000 ms
    SHARED                the group's shared address, on eth0
    HEADER, PEER, GROUP   the sizes in bytes of a frame's header, of a peer entry and of a group entry
    as_owner()            returns the node as the owner with epoch 1, and a list of its peers, which are standbys
    as_standby()          returns the node as a standby, and the peer b, which is the owner with epoch 5
    owner_after_ask()     returns an owner that has sent ASK to b after `force standby`, and its peers
    owner_after_go()      returns an owner that has sent GO to hand the group over, and the target b
    as_handover_target()  returns a standby, and an owner whose next frame has the given signal, or ASK
    answer()              puts a handover signal for the node into the peer's next frames
    a_frame()             returns a fixed example frame with these fields changed; `a_peer` and `a_group` return entries
    lab.entry()           returns what the node's newest frame says about the group
    lab.when()            returns the times of an action of the node, such as "add"
"""

from __future__ import annotations

import pytest

from core import frames
from core.frames import GROUP, HEADER, PEER, a_frame, a_group, a_peer
from core.lab import KEY, SHARED, D, K, Lab, ScriptedPeer, as_owner, as_standby, config, group
from core.scenes import V, answer, as_handover_target, owner_after_ask, owner_after_go
from vyos_agent.core import wire
from vyos_agent.core.events import LinkChanged
from vyos_agent.core.model import Cause
from vyos_agent.core.wire_entries import Handover
from vyos_api.agent.node_config import Address
from vyos_api.states import Reason, State

STATE, HANDOVER, CAUSE = 11, 18, 19
"""Offsets in a group entry."""
UNKNOWN = 200


def send_unknown(peer: ScriptedPeer, field: int) -> None:
    """Send the peer's next frame with an unknown number in a field of its only group entry."""
    body = bytearray(peer.stop_sending().sealed()[: -frames.TAG])
    body[field - GROUP] = UNKNOWN
    peer.lab.hear(frames.sealed(bytes(body), KEY))


@pytest.mark.rule("VERSION-2", "VERSION-3")
@pytest.mark.parametrize(
    "frame",
    [
        pytest.param(frames.EXAMPLE, id="with an option"),
        pytest.param(frames.largest(5, 4), id="several entries"),
        pytest.param(a_frame(peers=(a_peer("b", state=wire.PeerState.UNPROVED),)), id="an unproved peer"),
        pytest.param(a_frame(peers=(), groups=()), id="nothing but a header"),
    ],
)
def test_unknown_bytes_flags_and_options_are_ignored(frame: wire.Frame) -> None:
    data = frames.extended(wire.seal(frame, frames.CLUSTER_ID, frames.RING))
    assert wire.unseal(data, frames.CLUSTER_ID, frames.RING) == frame


@pytest.mark.rule("VERSION-3")
def test_option_for_a_group_without_an_entry_is_ignored() -> None:
    stated = a_frame(groups=(a_group("g", state=State.OWNER, withheld=1),))
    data = frames.patched(HEADER + PEER + GROUP + 2, b"none", stated)
    assert wire.unseal(data, frames.CLUSTER_ID, frames.RING) == a_frame(groups=(a_group("g", state=State.OWNER),))


@pytest.mark.rule("VERSION-4")
def test_unknown_state_counts_as_a_claim() -> None:
    lab, peer = as_standby()
    for _ in range(3 * D // K):
        send_unknown(peer, STATE)
        lab.run(K)
    assert (lab.state(), lab.node.report().groups[0].owner) == (State.STANDBY, "b")
    assert lab.when("add") == []


@pytest.mark.rule("VERSION-5")
def test_target_refuses_an_unknown_signal() -> None:
    lab, peer = as_handover_target(Handover.GO)
    send_unknown(peer, HANDOVER)
    lab.run(K)
    entry = lab.entry()
    assert (entry.handover, entry.target, entry.cause) == (Handover.REFUSE, peer.id, Cause.UNSUPPORTED)
    assert (lab.state(), lab.when("add")) == (State.STANDBY, [])
    peer.set_state(State.OWNER, epoch=5, target=frames.a_peer("c").member)
    send_unknown(peer, HANDOVER)
    assert lab.entry().handover is Handover.NONE, "the signal is for another member"


@pytest.mark.rule("VERSION-5")
def test_owner_refuses_an_unknown_request() -> None:
    lab, (peer,) = as_owner()
    send_unknown(answer(peer, Handover.WANT), HANDOVER)
    lab.run(K)
    assert (lab.state(), lab.entry().handover, lab.entry().target) == (State.OWNER, Handover.REFUSE, peer.id)


@pytest.mark.rule("VERSION-5")
def test_unknown_answer_cancels_a_move() -> None:
    lab, (peer,) = owner_after_ask()
    lab.run(100)
    send_unknown(answer(peer, Handover.READY), HANDOVER)
    assert (lab.state(), lab.decided()[-1].reason, lab.holds()) == (State.OWNER, Reason.CANCELLED, {SHARED})


@pytest.mark.rule("VERSION-5")
def test_unknown_answer_after_go_does_not_take_the_group_back_early() -> None:
    lab, peer = owner_after_go()
    send_unknown(peer, HANDOVER)
    assert lab.state() is State.GIVING, "the target may still claim the group"
    lab.run(V + 100)
    send_unknown(peer, HANDOVER)
    assert (lab.state(), lab.decided()[-1].reason) == (State.OWNER, Reason.TAKEN_BACK)


@pytest.mark.rule("VERSION-6")
def test_group_is_taken_for_an_unknown_cause() -> None:
    lab, peer = as_handover_target(Handover.GO)
    send_unknown(peer, CAUSE)
    assert (lab.state(), lab.decided()[-1].reason) == (State.OWNER, Reason.PEER_RELEASED)


@pytest.mark.rule("PORT-10")
def test_damage_of_a_second_lan_is_minor() -> None:
    lab, _ = as_standby(lab=Lab(config(groups=[group(addresses=(SHARED, Address("10.3.0.1", 24, "eth2")))])))
    lab.feed(LinkChanged("eth2", up=False))
    assert (lab.entry().health.damage, lab.entry().health.minor_damage) == (4, 4)
