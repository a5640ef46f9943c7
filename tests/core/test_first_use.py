"""Addresses that no member has held yet (docs/protocol.md section 9).

With the conflict policy Refuse, an owner probes the LAN before it adds such an address. It *withholds* the address
while another host replies, and probes again later ([ELECT-17]). Its frames list the withheld addresses, so that the
next owner withholds them too ([ELECT-19]). An address that a member has held is not probed, so that a forged reply
cannot prevent a takeover ([ELECT-18], [ARP-3]).

For example, another host has SHARED when a claims the group. After the probe, a adds only OTHER. It probes SHARED again
1, 3 and 7 s after its claim, and so on, and adds it when that host no longer replies.

`Lab` runs one real node in virtual time, and `lab.run` advances that time by milliseconds. Unless a test says
otherwise, the node is member "a", the primary of the group "g". Its peers are scripted, and send what the test sets.

    K              the keepalive interval, 500 ms
    D              the dead interval, 3,000 ms: a member that is silent for this time is dead
    INIT           `initDeadInterval`, 6,000 ms: how long a member waits for members that it has not heard
    SHARED         the group's shared address, on eth0
    OTHER          a second shared address
    ASK_MS         the duration of a probe, 300 ms; the action "ask" is its beginning
    refuse()       returns a configuration with both addresses and the policy Refuse (`asks_first`)
    lab.accepts    whether the node can send frames
    lab.entry()    returns what the node's newest frame says about the group
    lab.when()     returns the times of an action of the node, such as "ask" or "start"
    lab.strangers  the addresses that another host has
    left_ms        the addresses that the node finds in the kernel at its start, with their remaining lifetimes
"""

from __future__ import annotations

import dataclasses
from typing import Any

import pytest

from core.lab import ASK_MS, INIT, SHARED, D, K, Lab, ScriptedPeer, config, group
from vyos_agent.core.events import Configured, LanAnswered
from vyos_agent.core.model import Config
from vyos_agent.core.wire_entries import Handover
from vyos_api.agent.node_config import Address
from vyos_api.states import Fence, State

OTHER = Address("192.0.2.124", 24, "eth0")
FIRST, SECOND = 1, 2
"""The bits of SHARED and OTHER in an owner's frame."""


def refuse(**changes: Any) -> Config:
    return config(**{"groups": [group(addresses=(SHARED, OTHER), units=("a.service",))], "asks_first": True, **changes})


def alone(*strangers: Address, **changes: Any) -> Lab:
    """Return a member that has just claimed the group, whose only peer was never heard."""
    lab = Lab(refuse(**changes))
    lab.strangers |= set(strangers)
    while lab.state() is not State.OWNER:
        lab.run(1)
    return lab


def follower(withheld: int, **fields: Any) -> tuple[Lab, ScriptedPeer]:
    """Return a standby, and the owner, which states these addresses as withheld."""
    lab = Lab(refuse())
    peer = lab.scripted_peer("b").set_state(State.OWNER, epoch=5, withheld=withheld, **fields)
    lab.meet(peer).run(50)
    assert lab.state() is State.STANDBY
    return lab, peer


@pytest.mark.rule("ELECT-17")
def test_first_claim_probes_the_addresses() -> None:
    lab = alone()
    claimed = lab.now
    assert lab.when("ask") == [claimed, claimed]
    lab.run(ASK_MS - 1)
    assert lab.holds() == frozenset()
    assert not lab.entry().ready
    lab.run(10)
    assert lab.holds() == {SHARED, OTHER}
    assert lab.when("start")[0] >= lab.when("add")[-1], "host services need the addresses"
    assert lab.when("announce")[0] <= claimed + ASK_MS + 5
    lab.run(5 * D)
    assert len(lab.when("ask")) == 2


@pytest.mark.rule("ELECT-17")
def test_address_in_use_by_another_host_is_not_added() -> None:
    lab = alone(SHARED)
    claimed = lab.now
    lab.run(30_000)
    assert lab.holds() == {OTHER}
    assert lab.when("start")
    assert lab.node.report().groups[0].withheld == (SHARED,)
    assert [at - claimed for at in lab.when(f"ask {SHARED.ip}")] == [0, 1_000, 3_000, 7_000, 15_000, 25_000]
    lab.strangers.clear()
    lab.run(10_000)
    assert lab.holds() == {SHARED, OTHER}
    assert lab.node.report().groups[0].withheld == ()


@pytest.mark.rule("ELECT-17")
def test_link_local_address_in_use_on_another_interface() -> None:
    one, two = (Address("fe80::1", 64, name) for name in ("eth0", "eth1"))
    lab = alone(one, groups=[group(addresses=(one, two))])
    assert lab.run(1_000).holds() == {two}


@pytest.mark.rule("ELECT-17")
def test_conflict_policy_report_adds_addresses_immediately() -> None:
    lab = alone(SHARED, asks_first=False)
    lab.run(10)
    assert lab.holds() == {SHARED, OTHER}
    assert lab.when("ask") == []


@pytest.mark.rule("ELECT-17")
def test_probe_result_after_a_move_is_ignored() -> None:
    lab = alone(SHARED)
    peer = lab.scripted_peer("b").set_state(State.OWNER, epoch=50, withheld=FIRST)
    lab.meet(peer).run(100)
    assert lab.state() is State.STANDBY
    lab.feed(LanAnswered(frozenset({SHARED}), frozenset()))
    peer.stop_sending()
    lab.run(D + 10)
    assert lab.holds() == {OTHER}


@pytest.mark.threat("LAN-15")
@pytest.mark.rule("ARP-3")
@pytest.mark.rule("ELECT-18")
@pytest.mark.parametrize("generation", [1, 2])
def test_takeover_does_not_probe_addresses(generation: int) -> None:
    """An owner that states nothing, or has another configuration, is taken to hold all addresses."""
    lab, peer = follower(0)
    lab.strangers |= {SHARED, OTHER}
    peer.generation = generation
    peer.set_state(State.OWNER, epoch=5, withheld=FIRST if generation == 2 else 0).send_frame()
    peer.stop_sending()
    lab.run(D + 5)
    assert lab.holds() == {SHARED, OTHER}
    assert lab.when("ask") == []


@pytest.mark.rule("ELECT-18")
def test_next_owner_does_not_add_an_address_in_use() -> None:
    lab, peer = follower(FIRST)
    lab.strangers.add(SHARED)
    peer.stop_sending()
    lab.run(D + 5)
    assert lab.holds() == {OTHER}, "the other address must not wait"
    assert lab.when("start"), "the host services must not wait"
    lab.run(2 * D)
    assert lab.holds() == {OTHER}
    lab.strangers.clear()
    lab.run(10_000)
    assert lab.holds() == {SHARED, OTHER}


@pytest.mark.rule("ELECT-18")
def test_handover_target_does_not_add_an_address_in_use() -> None:
    lab, peer = follower(FIRST)
    lab.strangers.add(SHARED)
    peer.set_state(State.ASKING, epoch=5, withheld=FIRST, handover=Handover.ASK, target=lab.me).send_frame()
    lab.run(10)
    peer.set_state(State.GIVING, epoch=5, withheld=FIRST, handover=Handover.GO, target=lab.me).send_frame()
    lab.run(10)
    assert lab.holds() == {OTHER}
    assert lab.entry().ready, "the old owner must not wait"
    peer.set_state(State.STANDBY).send_frame()
    lab.run(10)
    assert lab.entry().withheld == FIRST


@pytest.mark.rule("ELECT-18")
def test_addresses_of_an_earlier_incarnation_are_not_probed() -> None:
    lab = Lab(refuse(), left_ms={SHARED: 5_000})
    peer = lab.scripted_peer("b").set_state(State.STANDBY)
    lab.meet(peer).run(10)
    assert lab.state() is State.OWNER
    assert {text for _, text in lab.events if text.startswith("ask")} == {f"ask {OTHER.ip}"}
    assert lab.holds() == {SHARED}
    lab.run(ASK_MS)
    assert lab.holds() == {SHARED, OTHER}


@pytest.mark.rule("ELECT-18")
def test_address_that_was_too_old_to_be_adopted_is_not_probed() -> None:
    lab = Lab(refuse(), left_ms={SHARED: 0})
    lab.kernel[SHARED] = lab.now + 500  # the kernel reports whole seconds
    lab.meet(lab.scripted_peer("b").set_state(State.STANDBY)).run(10)
    assert lab.state() is State.OWNER
    assert {text for _, text in lab.events if text.startswith("ask")} == {f"ask {OTHER.ip}"}


@pytest.mark.rule("ELECT-18")
def test_claim_of_another_owner_shows_that_the_address_was_held() -> None:
    """Two members claim the group, for example after all were restarted. The one that stays adds the address."""
    lab = alone(SHARED)
    lab.run(ASK_MS + 10)
    assert lab.holds() == {OTHER}
    lab.meet(lab.scripted_peer("b").set_state(State.OWNER, epoch=0))
    lab.run(10)
    assert lab.state() is State.OWNER
    assert lab.holds() == {SHARED, OTHER}


@pytest.mark.rule("ELECT-19")
def test_owner_states_its_missing_addresses_while_it_hears_another_claim() -> None:
    lab = alone(OTHER)
    lab.run(ASK_MS + 10)
    rival = lab.scripted_peer("b").set_state(State.OWNER, epoch=0, withheld=SECOND)
    lab.meet(rival).run(K)
    assert (lab.entry().claim_owner, lab.entry().withheld, lab.holds()) == (rival.id, SECOND, {SHARED})


@pytest.mark.rule("ELECT-19")
def test_owner_states_its_missing_addresses() -> None:
    lab = alone(OTHER)
    assert lab.entry().withheld == FIRST | SECOND
    lab.run(ASK_MS + 10)
    assert (lab.entry().withheld, lab.entry().ready) == (SECOND, True)
    lab.strangers.clear()
    lab.run(10_000)
    assert lab.entry().withheld == 0


@pytest.mark.rule("ELECT-17")
def test_new_address_is_probed_when_all_members_have_the_configuration() -> None:
    lab = Lab(refuse(groups=[group()]))
    peer = lab.scripted_peer("b").set_state(State.STANDBY)
    lab.meet(peer).run(3 * K)
    assert lab.holds() == {SHARED}
    asked = len(lab.when("ask"))
    lab.strangers.add(OTHER)
    lab.feed(Configured(refuse(generation=2)))
    lab.run(2 * K)
    assert len(lab.when("ask")) == asked
    peer.generation = 2
    lab.run(K + ASK_MS)
    assert len(lab.when("ask")) == asked + 1
    assert lab.holds() == {SHARED}
    lab.strangers.clear()
    lab.run(10_000)
    assert lab.holds() == {SHARED, OTHER}


@pytest.mark.rule("ELECT-18")
def test_address_moved_to_another_group_is_not_probed() -> None:
    lab = Lab(refuse(groups=[group(addresses=(SHARED, OTHER)), group("h", addresses=())]))
    lab.run(INIT + K)
    assert lab.holds() == {SHARED, OTHER}
    asked = len(lab.when("ask"))
    moved = dataclasses.replace(
        lab.node.config, generation=2, groups=(group(addresses=(SHARED,)), group("h", addresses=(OTHER,)))
    )
    lab.feed(Configured(moved))
    lab.run(2 * K)
    assert lab.holds() == {SHARED, OTHER}
    assert len(lab.when("ask")) == asked


@pytest.mark.rule("ELECT-17")
def test_address_in_use_is_not_added_after_moving_to_another_group() -> None:
    lab = Lab(refuse(groups=[group(addresses=(SHARED, OTHER)), group("h", addresses=())]))
    lab.strangers.add(SHARED)
    lab.run(INIT + K)
    moved = dataclasses.replace(
        lab.node.config, generation=2, groups=(group(addresses=(OTHER,)), group("h", addresses=(SHARED,)))
    )
    lab.feed(Configured(moved))
    lab.run(5 * D)
    assert lab.holds() == {OTHER}
    assert lab.when(f"add {SHARED.ip}") == []


@pytest.mark.rule("ELECT-19")
def test_new_member_learns_of_missing_addresses_during_a_handover() -> None:
    """The member has just started, and the group returns to it at once."""
    lab = Lab(refuse())
    lab.strangers.add(SHARED)
    peer = lab.scripted_peer("b").set_state(State.ASKING, epoch=5, withheld=FIRST, handover=Handover.ASK, target=lab.me)
    lab.meet(peer).run(10)
    peer.set_state(State.GIVING, epoch=5, withheld=FIRST, handover=Handover.GO, target=lab.me).send_frame()
    lab.run(10)
    assert lab.holds() == {OTHER}


@pytest.mark.rule("ELECT-18")
def test_owner_behind_a_closed_firewall_leaves_the_addresses_to_its_successor() -> None:
    lab = alone(fence=Fence.NONE).run(2 * ASK_MS)
    peer = lab.scripted_peer("b").set_state(State.STANDBY)
    lab.meet(peer).run(K)
    peer.stop_sending()
    lab.accepts, lab.strangers = False, {SHARED, OTHER}
    assert lab.run(4 * D).holds() == frozenset()
    lab.strangers = set()
    assert lab.run(11_000).holds() == {SHARED, OTHER}
