"""A change of the UDP port, interfaces or addresses that frames use (docs/protocol.md section 19).

Members get such an edit at different times, and must hear each other meanwhile. A member with the new configuration
therefore sends on both the former and the new port, until every live peer has proved that the new one works ([SKEW-7]).
For that proof, it sends extra *proving frames* on the new port only ([SKEW-8]). It closes the former port when no peer
uses it, and waits for an hour for a dead peer ([SKEW-9]).

For example, a has generation 2, while b still has generation 1, and listens only on the former port. So a sends on
both. Then b gets generation 2, acknowledges a proving frame, and is heard on the new port. Now a sends only there.

`Lab` runs one real node in virtual time, and `lab.run` advances that time by milliseconds. Unless a test says
otherwise, the node is member "a", the primary of the group "g". Its peers are scripted, and send what the test sets.

    K                    the keepalive interval, 500 ms
    D                    the dead interval, 3,000 ms: a member that is silent for this time is dead
    FORMER               the link of the former port, with the number 1; "eth0", with the number 0, is the new port
    as_owner()           returns the node as the owner with epoch 1, and a list of its peers, which are standbys
    peer.heard           the incarnation, sequence and arrival time of the frame that the peer acknowledges
    peer.link            the number of the link on which the peer sends
    peer.hears           the only link on which the peer receives, or None for all links
    former_links_unused  whether the former port may be closed
"""

from __future__ import annotations

import dataclasses
import itertools

import pytest

from core.lab import D, K, Lab, ScriptedPeer, as_owner, config, group
from vyos_agent.core.effects import Hold
from vyos_agent.core.events import Configured
from vyos_agent.core.membership.path_change import PROOF_GAP_MS
from vyos_agent.core.model import Config
from vyos_api.states import State

FORMER = "eth0:1"


def staged(old: Config) -> Config:
    """Return the configuration with its former port, interfaces and addresses still in use."""
    return dataclasses.replace(old, generation=2, interfaces=("eth0", FORMER), former=(FORMER,))


def late() -> tuple[Lab, ScriptedPeer]:
    """Return an owner that has the new configuration, and a member that does not."""
    lab, (peer,) = as_owner()
    peer.hears, peer.link = FORMER, 1
    lab.feed(Configured(staged(lab.node.config)))
    return lab, peer


def learns(peer: ScriptedPeer) -> None:
    """Give the peer the new configuration, so that it listens and is heard on both ports."""
    peer.hears, peer.generation = None, 2
    comes_the_new_way(peer)


def comes_the_new_way(peer: ScriptedPeer) -> None:
    """Receive one frame of the peer over the new link."""
    former, peer.link = peer.link, 0
    peer.lab.run(1)
    peer.send_frame()
    peer.link = former


def both_ways(lab: Lab, since: int) -> list[int]:
    """Return the times of frames that were sent on both the old and the new port."""
    return [at for at, datagrams in lab.sent if at >= since and FORMER in datagrams]


def one_way(lab: Lab, since: int) -> list[int]:
    """Return the times of frames that were sent on the new port only."""
    return [at for at, datagrams in lab.sent if at >= since and FORMER not in datagrams]


@pytest.mark.threat("SECRET-6")
@pytest.mark.rule("SKEW-7")
def test_frames_use_both_ports_until_every_member_has_changed() -> None:
    lab, peer = late()
    since = lab.now
    lab.run(10 * D)
    sent = both_ways(lab, since)
    assert max(b - a for a, b in itertools.pairwise(sent)) <= K
    assert lab.peer("b") == "Alive"
    assert not lab.node.former_links_unused
    at = lab.now
    assert sent[-1] >= at - K
    learns(peer)
    peer.link = 0
    lab.run(3 * K)
    stopped = both_ways(lab, since)[-1]
    assert stopped <= at + 2 * K
    assert lab.run(D).node.former_links_unused
    assert both_ways(lab, stopped + 1) == []
    assert [d.after for d in lab.decided() if d.group == "g"][-1] is State.OWNER


def test_copied_frames_do_not_prove_the_new_port() -> None:
    """An attacker copies frames between the new port and the former one. A member with the former configuration
    acknowledges them, but its generation shows that it does not listen on the new port.
    """
    lab, peer = late()
    peer.hears = None
    comes_the_new_way(peer)
    since = lab.now
    lab.run(5 * D)
    assert both_ways(lab, lab.now - K)
    assert max(b - a for a, b in itertools.pairwise(both_ways(lab, since))) <= K


def test_former_port_is_kept_while_the_new_one_is_filtered() -> None:
    """The former port stays in use for a member that has the new configuration but receives frames only there."""
    lab, peer = late()
    peer.generation = 2
    comes_the_new_way(peer)
    since = lab.now
    lab.run(5 * D)
    assert both_ways(lab, lab.now - K)
    assert max(b - a for a, b in itertools.pairwise(both_ways(lab, since))) <= K


@pytest.mark.rule("SKEW-8")
def test_some_frames_are_sent_only_to_the_new_port() -> None:
    lab, peer = late()
    since = lab.now + 1
    lab.run(5 * D)
    sent, proofs = both_ways(lab, since), one_way(lab, since)
    assert len(proofs) > D // K
    assert {at for at, frame in lab.sent_frames if at >= since and frame.reply_requested} == set(proofs)
    assert max(b - a for a, b in itertools.pairwise(sent)) <= K
    renewed = {at for at, effect in lab.did if isinstance(effect, Hold)}
    assert renewed.isdisjoint(proofs)
    lab.run(both_ways(lab, since)[-1] + PROOF_GAP_MS - lab.now)
    peer.set_state(State.STANDBY, candidate=False)
    stranger = lab.scripted_peer("c")
    at = lab.now
    stranger.send_frame()
    lab.run(PROOF_GAP_MS)
    assert both_ways(lab, at), "an answer is sent to both ports"


def test_proving_frames_end_when_the_change_is_reverted() -> None:
    lab, peer = late()
    lab.run(2 * K)
    peer.hears, peer.link = None, 0
    lab.feed(Configured(dataclasses.replace(lab.node.config, generation=3, interfaces=("eth0",), former=())))
    since = lab.now
    lab.run(D)
    peer.send_frame(reply_requested=True)
    lab.run(D)
    assert [at for at, frame in lab.sent_frames if at > since and frame.reply_requested] == []


@pytest.mark.rule("SKEW-9")
def test_answers_do_not_hide_every_proving_frame() -> None:
    """The peer's frames cross the proving ones, and ask for an answer, as those of an owner that needs votes do."""
    lab, peer = late()
    lab.run(2 * K)
    learns(peer)
    peer.stop_sending()
    lab.run(one_way(lab, 0)[-1] + K - 1 - lab.now)
    for _ in range(2 * D // K):
        data = peer.sealed(reply_requested=True)
        lab.run(2).hear(data)
        lab.run(K - 2)
    assert len(lab.run(K).sent[-1][1]) == 1, "frames must no longer be sent to the former port"


@pytest.mark.rule("SKEW-9")
def test_former_port_is_closed_after_every_member_has_changed() -> None:
    lab, peer = late()
    learns(peer)
    lab.run(5 * D)
    assert both_ways(lab, lab.now - D) == [], "it has proved that it listens on the new port"
    assert not lab.node.former_links_unused, "it still sends to the former port"
    peer.link = 0
    assert lab.run(D).node.former_links_unused


@pytest.mark.rule("SKEW-9")
def test_former_port_is_kept_for_an_hour_for_a_dead_member() -> None:
    hour_ms = 3_600_000
    keepalive_ms = 20 * K  # few frames make hours quick to simulate
    dead_ms = 20 * D
    lab = Lab(staged(config(groups=[group(members="ab")], keepalive_ms=keepalive_ms, dead_ms=dead_ms)))
    lab.run(hour_ms - dead_ms)
    at = lab.now
    peer = lab.scripted_peer("b").set_state(State.STANDBY)
    peer.hears, peer.link = FORMER, 1
    lab.meet(peer)
    assert lab.peer("b") == "Alive", "a member that starts with the former configuration can communicate"
    peer.stop_sending()
    lab.run(hour_ms)
    assert not lab.node.former_links_unused
    assert both_ways(lab, lab.now - keepalive_ms)
    lab.run(at + hour_ms + dead_ms + 2 * keepalive_ms - lab.now)
    assert lab.node.former_links_unused
    assert both_ways(lab, lab.now - keepalive_ms) == []


def test_new_incarnation_must_prove_the_new_port_again() -> None:
    """A proof by one incarnation of a member does not count for the next one."""
    lab, peer = late()
    learns(peer)
    lab.run(3 * K)
    peer.stop_sending()
    again = lab.scripted_peer("b", 0xBEEF).set_state(State.LISTENING)
    again.hears, again.link = FORMER, 1
    at = lab.now
    again.heard = peer.heard
    again.keep_sending()
    lab.run(4 * K)
    assert both_ways(lab, at + K)
    assert not lab.node.former_links_unused
