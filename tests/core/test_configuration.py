"""Changes of the configuration while a node runs.

A member that the configuration removes from a group releases it, and reports that (docs/protocol.md [SKEW-4]). An edit
does not cancel a shutdown, and the number of stored epochs of removed groups is limited.

For example, a owns the groups "g" and "h", and an edit removes "g". The node removes the address of "g" and stops its
service. Its frames name "g" until the service has stopped.

`Lab` runs one real node in virtual time, and `lab.run` advances that time by milliseconds. Unless a test says
otherwise, the node is member "a", the primary of the group "g". Its peers are scripted, and send what the test sets.

    K             the keepalive interval, 500 ms
    SHARED        the group's shared address, on eth0
    OTHER         the address of "h"
    as_owner()    returns the node as the owner with epoch 1, and a list of its peers, which are standbys
    as_standby()  returns the node as a standby, and the peer b, which is the owner with epoch 5
    lab.serves    returns the result of starting or stopping services; None means that the job goes on
    lab.entry()   returns what the node's newest frame says about the group
    lab.when()    returns the times of an action of the node, such as "stop"
"""

from __future__ import annotations

import dataclasses

from core.lab import SHARED, K, Lab, as_owner, as_standby, config, group
from vyos_agent.core.effects import Persist
from vyos_agent.core.events import Configured, Served, Stopping
from vyos_agent.core.model import wire_id
from vyos_api.agent.node_config import Address
from vyos_api.states import Reason, Serving, State

OTHER = Address("192.0.2.124", 24, "eth0")


def test_removed_group_is_released_and_its_services_stop() -> None:
    lab = Lab(config(groups=[group(units=("ssh",)), group("h", addresses=(OTHER,))]))
    lab.meet(lab.scripted_peer("b").set_state(State.STANDBY).set_state(State.STANDBY, "h")).run(2 * K)
    assert (lab.state("g"), lab.holds()) == (State.OWNER, {SHARED, OTHER})
    lab.serves = lambda name, units: None
    lab.feed(Configured(dataclasses.replace(lab.node.config, groups=lab.node.config.groups[1:])))
    lab.run(K)
    assert lab.holds() == {OTHER}
    assert lab.when("stop g")
    last = lab.decided()[-1]
    assert (last.before, last.after, last.reason) == (State.YIELDING, State.NONE, Reason.REMOVED)
    assert lab.entry("g").state is State.NONE, "frames name the group until its services have stopped"
    lab.feed(Served("g", Serving.STOPPED))
    lab.run(2 * K)
    assert {e.group for e in lab.sent_frames[-1][1].groups} == {wire_id("h")}
    lab.feed(Served("g", Serving.STOPPED))


def test_removed_standby_reports_the_owner_and_can_be_added_again() -> None:
    lab, peer = as_standby()
    before = lab.node.config
    lab.feed(Configured(dataclasses.replace(before, groups=(group(members="bc"),))))
    assert (lab.entry().state, lab.entry().claim_owner) == (State.NONE, peer.id)
    lab.feed(Configured(before))
    lab.run(2)
    assert lab.state() is State.STANDBY


def test_removed_owner_hands_over_and_then_reports_no_group() -> None:
    lab, (b, _) = as_owner(names="bc")
    lab.feed(Configured(dataclasses.replace(lab.node.config, groups=(group(members="bc"),))))
    assert (lab.state(), lab.entry().target) == (State.ASKING, b.id)
    b.set_state(State.OWNER, epoch=2).send_frame()
    lab.run(2 * K)
    assert lab.entry().state is State.NONE
    assert lab.node.report().groups == ()


def test_new_configuration_does_not_cancel_the_shutdown() -> None:
    lab, _ = as_owner()
    lab.feed(Stopping())
    lab.feed(Configured(lab.node.config))
    assert lab.state() is State.ASKING


def test_number_of_stored_epochs_of_former_groups_is_limited() -> None:
    lab = Lab(epochs={f"old{i}": 7 for i in range(300)})
    lab.meet(lab.scripted_peer("b").set_state(State.STANDBY)).run(K)
    saved = [e.epochs for _, e in lab.did if isinstance(e, Persist)][-1]
    assert len(saved) == 257
    assert (saved["g"], saved["old299"]) == (1, 7)
