"""Quiet addresses, and frames that cannot be sent (docs/protocol.md sections 5, 13 and 14).

Addresses are *quiet* if `fence` is not Lifetime and there is no quorum rule. They get a lifetime of 30 s, and are
renewed only every 12 s ([LEASE-11]). The kernel would remove them too late for a takeover, so the node must do that:

- Its lease ends LIMIT_MS after the last frame that it could send. If it cannot send while a peer is alive, it then
  removes the addresses ([LEASE-12], [LEASE-13]). Until then, it tries to send again at short intervals ([SEND-8]).
- It also removes them when no heartbeat link has had a carrier for D, and theirs has none either ([LINK-6]).
- After a restart, it adopts or removes them within 1 s ([ADOPT-3], [ADOPT-7]).

A changed `fence` applies at once ([SKEW-13]), and a new MAC address is announced ([ARP-6]).

For example, sending starts to fail on the owner a. It removes its address 1,540 ms after its last frame, before b can
take over. When sending works again and b has not claimed the group, a adds the address again.

`Lab` runs one real node in virtual time, and `lab.run` advances that time by milliseconds. Unless a test says
otherwise, the node is member "a", the primary of the group "g". Its peers are scripted, and send what the test sets.

    K               the keepalive interval, 500 ms
    D               the dead interval, 3,000 ms: a member that is silent for this time is dead
    INIT            `initDeadInterval`, 6,000 ms: how long a member waits for members that it has not heard
    SHARED          the group's shared address, on eth0
    INCARNATION     the random number that identifies one run of the node's process
    as_owner()      returns the node as the owner with epoch 1, and a list of its peers, which are standbys
    peer.deaf       the peer receives no frames, so it acknowledges no new ones
    lab.accepts     whether the node can send frames
    lab.stall()     pauses the node's process for the given time
    lab.entry()     returns what the node's newest frame says about the group
    lab.lives_ms()  returns (time, lifetime) for each address that the node has added or renewed
    lab.when()      returns the times of an action of the node, such as "add" or "remove"
    left_ms         the addresses that the node finds in the kernel at its start, with their remaining lifetimes
"""

from __future__ import annotations

import dataclasses
import itertools
from typing import Any

import pytest

from core.lab import INCARNATION, INIT, SHARED, D, K, Lab, as_owner, config
from vyos_agent.core.effects import Acquired
from vyos_agent.core.events import Configured, Forced, Held, LinkChanged
from vyos_agent.core.model import UNICAST
from vyos_agent.core.wire_entries import Handover
from vyos_api.states import Fence, Force, Quorum, Reason, State

LIMIT_MS = D // 2 + 40
"""The limit of [GUARD-5]."""


def quiet(**fields: Any) -> Lab:
    """Return an owner whose address is quiet, and that has just sent a frame."""
    lab, _ = as_owner(config_=config(**{"fence": Fence.NONE, **fields}))
    while lab.sent_frames[-1][0] != lab.now:
        lab.run(1)
    return lab


@pytest.mark.rule("LEASE-11")
@pytest.mark.parametrize("fence", [Fence.NONE, Fence.NFTABLES])
@pytest.mark.parametrize(("keepalive_ms", "dead_ms"), [(100, 300), (1_000, 5_000), (7_000, 29_000)])
def test_quiet_addresses_are_renewed_at_fixed_moments(fence: Fence, keepalive_ms: int, dead_ms: int) -> None:
    lab, _ = as_owner(config_=config(fence=fence, keepalive_ms=keepalive_ms, dead_ms=dead_ms, init_dead_ms=dead_ms))
    at = lab.now
    lab.run(60_000)
    assert [life for life in lab.lives_ms() if life[0] > at] == [(ms, 30_000) for ms in range(108_000, lab.now, 12_000)]
    assert len(lab.when("add")) == 1


def test_addresses_are_not_quiet_with_a_quorum() -> None:
    assert not any(config(fence=fence, quorum=Quorum.WITNESS).quiet for fence in Fence)


@pytest.mark.rule("LEASE-11")
def test_handover_shortens_the_lifetime_of_quiet_addresses() -> None:
    lab, (peer,) = as_owner(config_=config(fence=Fence.NONE))
    lab.feed(Forced(Force.STANDBY))
    peer.set_state(State.STANDBY, handover=Handover.READY, target=lab.me).send_frame()
    lab.run(100)
    assert lab.entry().handover is Handover.GO
    assert lab.kernel[SHARED] <= lab.now + 1_000


@pytest.mark.rule("SKEW-13")
def test_another_fence_applies_at_once() -> None:
    lab = quiet()
    for fence, life_ms in ((Fence.LIFETIME, 1_000), (Fence.NONE, 30_000)):
        lab.run(7).feed(Configured(dataclasses.replace(lab.node.config, fence=fence)))
        assert lab.lives_ms()[-1] == (lab.now, life_ms)


@pytest.mark.rule("LEASE-12")
def test_lease_of_quiet_addresses_ends_with_the_limit_of_the_guardian() -> None:
    lab = quiet()
    assert lab.node.may_hold(lab.now + LIMIT_MS - 1)
    assert not lab.node.may_hold(lab.now + LIMIT_MS)
    lab.stall(LIMIT_MS)
    assert (lab.state(), lab.decided()[-1].reason, lab.holds()) == (State.SUSPENDED, Reason.SLEPT, {SHARED})


@pytest.mark.rule("LEASE-13")
def test_owner_whose_frames_are_refused_removes_quiet_addresses_at_the_limit() -> None:
    lab = quiet()
    at, lab.accepts = lab.now, False
    lab.run(2 * D)
    assert lab.when("remove") == [at + LIMIT_MS + lab.netlink_ms]
    assert lab.holds() == frozenset()
    assert Reason.HEARTBEATS_REFUSED in [d.reason for d in lab.decided()]
    assert Reason.SLEPT not in [d.reason for d in lab.decided()]
    lab.accepts = True
    assert lab.run(2 * K).holds() == {SHARED}


@pytest.mark.rule("LEASE-12")
def test_owner_without_a_living_peer_keeps_quiet_addresses_without_frames() -> None:
    lab = Lab(config(fence=Fence.NONE)).run(INIT + K)
    lab.accepts = False
    assert (lab.run(60_000).state(), lab.holds(), len(lab.when("add"))) == (State.OWNER, {SHARED}, 1)


@pytest.mark.rule("SEND-8")
@pytest.mark.parametrize(("fence", "refused_ms"), [(Fence.NONE, 1_500), (Fence.LIFETIME, 400)])
def test_refused_frame_is_tried_again_soon(fence: Fence, refused_ms: int) -> None:
    lab = quiet(fence=fence, keepalive_ms=1_000, dead_ms=5_000)
    at, decisions = lab.run(999).now, len(lab.decided())
    lab.accepts = False
    lab.run(refused_ms)
    lab.accepts = True
    gaps = [b - a for a, b in itertools.pairwise(lab.when("frame", at))]
    assert gaps[0] <= 10
    assert max(gaps) <= 200
    lab.run(5_000)
    assert (len(lab.decided()), len(lab.when("add")), lab.when("remove")) == (decisions, 1, [])


@pytest.mark.rule("ADOPT-7")
@pytest.mark.parametrize(("deaf_peer", "state"), [(False, State.OWNER), (True, State.LISTENING)])
def test_quiet_address_is_adopted_or_removed_at_once(deaf_peer: bool, state: State) -> None:
    lab = Lab(config(fence=Fence.NONE), incarnation=INCARNATION + 1, left_ms={SHARED: 25_000})
    if deaf_peer:
        lab.scripted_peer("b", deaf=True).set_state(State.STANDBY).keep_sending()
    lab.run(1_000)
    assert (lab.state(), bool(lab.holds())) == (state, state is State.OWNER)


@pytest.mark.rule("LINK-6")
def test_owner_without_any_carrier_removes_quiet_addresses() -> None:
    """Its addresses on other interfaces would otherwise compete with those of the new owner for 30 s."""
    lab, (peer,) = as_owner(config_=config(fence=Fence.NONE))
    peer.stop_sending()
    lab.feed(LinkChanged("eth0", up=False))
    assert lab.run(D - 10).holds() == {SHARED}
    assert lab.run(20).holds() == frozenset()
    lab.feed(LinkChanged("eth0", up=True))
    assert lab.run(2 * INIT).holds() == {SHARED}


@pytest.mark.rule("LINK-6")
def test_unicast_does_not_delay_the_removal() -> None:
    """The unicast link counts as up for a dead interval after its last frame, because that may use any interface."""
    lab, (peer,) = as_owner(config_=config(fence=Fence.NONE, interfaces=("eth0", UNICAST)))
    peer.stop_sending()
    lab.feed(LinkChanged("eth0", up=False))
    assert lab.run(D + K).holds() == {SHARED}
    lab.feed(LinkChanged(UNICAST, up=False))
    assert lab.run(10).holds() == frozenset()


@pytest.mark.rule("ARP-6")
def test_new_mac_address_is_announced() -> None:
    lab = quiet().run(D)
    at = lab.now
    for interface, mac in (("eth0", b"first"), ("eth1", b"first"), ("eth1", b"other")):
        lab.feed(LinkChanged(interface, up=True, mac=mac))
    assert lab.run(D).when("announce", at) == []
    lab.feed(LinkChanged("eth0", up=True, mac=b"other"))
    assert len(lab.run(D).when("announce", at)) == lab.node.config.announce_count


def test_group_is_acquired_when_the_kernel_has_the_address_and_whenever_it_is_added_again() -> None:
    lab = quiet().run(20_000)
    lab.feed(Held(frozenset({SHARED}), added=frozenset({SHARED})))
    assert [at for at, effect in lab.did if effect == Acquired("g")] == [*lab.when("add"), lab.now]


@pytest.mark.rule("ADOPT-3")
def test_owner_that_is_heard_before_the_kernel_answers_prevents_an_adoption() -> None:
    """The restarted member has learned the owner's epoch by then, and its better rank must not decide."""
    lab = Lab(config(fence=Fence.NONE), epochs={"g": 1}, left_ms={SHARED: 25_000}, netlink_ms=50)
    lab.meet(lab.scripted_peer("b").set_state(State.OWNER, epoch=2)).run(200)
    assert (lab.state(), lab.holds()) == (State.STANDBY, frozenset())
