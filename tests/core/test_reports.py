"""Reports of a node about its peers, its groups and itself.

`node.report()` describes the node's present view. `node.revision` must rise when the report changes, so that the daemon
knows that there is a new one.

For example, the peer b has started, and is reported as Listening. When its frame says Standby, it is reported as Alive,
and the revision rises.

`Lab` runs one real node in virtual time, and `lab.run` advances that time by milliseconds. Unless a test says
otherwise, the node is member "a", the primary of the group "g". Its peers are scripted, and send what the test sets.

    K               the keepalive interval, 500 ms
    D               the dead interval, 3,000 ms: a member that is silent for this time is dead
    SHARED          the group's shared address, on eth0
    UNITS           two host services, which are systemd units that run only on the owner
    MONITORS, LIST  two monitored addresses, and the hash by which frames identify that list
    as_owner()      returns the node as the owner with epoch 1, and a list of its peers, which are standbys
    lab.serves      returns the result of starting or stopping services; None means that the job goes on
    lab.entry()     returns what the node's newest frame says about the group
    lab.peer()      returns the reported state of a peer
"""

from __future__ import annotations

import pytest

from core.lab import SHARED, D, K, Lab, as_owner, config, group
from core.scenes import LIST, MONITORS, UNITS
from vyos_agent.core.events import Monitored, Served
from vyos_api.agent.control_protocol import CandidateReport
from vyos_api.agent.node_config import Address
from vyos_api.states import Serving, State


def test_candidates_are_reported_in_order_of_preference() -> None:
    lab = Lab(config(groups=[group(members="abcd", monitors=MONITORS)]))
    lab.feed(Monitored({MONITORS[0]: True, MONITORS[1]: False}))
    b = lab.scripted_peer("b").set_state(State.STANDBY, monitors=2, list_hash=LIST)
    c = lab.scripted_peer("c").set_state(State.STANDBY, monitors=1, candidate=False, list_hash=3)
    lab.meet(b, c)
    assert lab.node.report().groups[0].candidates == (
        CandidateReport("b", State.STANDBY, rank=1, candidate=True, ready=True, monitors=2, checks=0),
        CandidateReport(
            "a", State.LISTENING, rank=0, candidate=True, ready=False, monitors=1, checks=0, worse_in="Monitors"
        ),
        CandidateReport("c", State.STANDBY, rank=2, candidate=False, ready=False, monitors=None, worse_in="Preference"),
        CandidateReport("d", state=None, rank=3, candidate=False, ready=False, monitors=None),
    )
    assert lab.node.report().monitors == {MONITORS[0]: True, MONITORS[1]: False}


@pytest.mark.parametrize("state", ["Unheard", "Alive", "Listening", "Left", "Dead"])
def test_peer_states(state: str) -> None:
    lab = Lab()
    peer = lab.scripted_peer("b")
    if state != "Unheard":
        peer.set_state(State.LISTENING if state == "Listening" else State.STANDBY)
        peer.send_frame()
        lab.run(20)
        peer.leaving = state == "Left"
        peer.send_frame()
    if state in ("Left", "Dead"):
        lab.run(D)
    assert lab.peer("b") == state


def test_service_state_and_message() -> None:
    plain, _ = as_owner()
    assert (plain.node.report().groups[0].services, plain.node.report().groups[0].message) == (None, "")
    lab = Lab(config(groups=[group(units=UNITS)]))
    lab.feed(Served("g", Serving.ABSENT, "no ssh"))
    report = lab.node.report().groups[0]
    assert (report.services, report.message) == (Serving.ABSENT, "no ssh")
    lab.serves = lambda name, units: None
    lab.meet(lab.scripted_peer("b").set_state(State.STANDBY)).run(20)
    assert (lab.state(), lab.entry().candidate) == (State.STANDBY, False)


def test_change_of_links_raises_the_revision() -> None:
    lab = Lab(config(interfaces=("eth0", "eth1")))
    peer = lab.scripted_peer("b")
    lab.meet(peer).run(2 * D)  # until the first claim, which raises the revision too, is over
    before = lab.node.revision
    lab.hear(peer.sealed(link=1), "eth1")
    assert lab.node.report().peers[0].links == ("eth0", "eth1")
    assert lab.node.revision > before


def test_peer_that_ends_listening_raises_the_revision() -> None:
    lab = Lab(config(groups=[group(members="abc")]))
    peer = lab.scripted_peer("b").set_state(State.LISTENING)
    lab.meet(peer)
    assert lab.peer("b") == "Listening"
    before = lab.node.revision
    peer.set_state(State.STANDBY).send_frame()
    assert lab.peer("b") == "Alive"
    assert lab.node.revision > before


def test_services_on_another_member_raise_the_revision() -> None:
    lab = Lab(config(groups=[group(members="abc", units=UNITS)]))
    b = lab.scripted_peer("b").set_state(State.STANDBY, services_stopped=False)
    c = lab.scripted_peer("c").set_state(State.STANDBY)
    lab.meet(b, c).run(2 * K)
    assert "b" in lab.node.report().groups[0].message.split()
    before = lab.node.revision
    c.set_state(State.STANDBY, services_stopped=False).send_frame()
    lab.run(2)
    assert lab.node.report().groups[0].message == "waiting for b, c to stop them"
    assert lab.node.revision > before


def test_frame_on_an_unconfigured_interface_counts_for_no_link() -> None:
    lab, (peer,) = as_owner()
    lab.hear(peer.sealed(), "eth9")
    assert lab.node.report().peers[0].links == ("eth0",)

    peer.stop_sending()
    for _ in range(8):
        lab.run(K).hear(peer.sealed(), "eth9")
    assert (lab.peer("b"), lab.node.report().peers[0].links) == ("Alive", ())


def test_time_of_the_last_frame() -> None:
    lab, (b, c) = as_owner(names="bc")
    b.stop_sending().send_frame()
    at = lab.now
    assert not lab.node.members.alone
    assert lab.node.members.last_heard_ms("b") == at
    assert lab.node.members.last_heard_ms("stranger") is None
    b.leaving = True
    b.send_frame()
    assert not lab.node.members.alone, "c is alive"
    c.stop_sending()
    lab.run(D + K)
    assert lab.node.members.alone


def test_address_has_the_format_of_vyos() -> None:
    assert SHARED.text == "192.0.2.123/24/eth0"
    assert Address("192.0.2.123", 24, "eth0", "192.0.2.255").text == "192.0.2.123/24/eth0/192.0.2.255"
