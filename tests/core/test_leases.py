"""Lifetimes of addresses, and their adoption after a restart (docs/protocol.md sections 13 and 14).

An owner adds its addresses with a short lifetime, its *lease*. If its process dies, the kernel removes them.

- The lifetime is D - 2 K - 1.1 s, rounded down to whole seconds, and at least 1 s ([LEASE-1], [LEASE-2], [LEASE-8]).
- The owner renews it after each frame that it could send, and between frames if it would otherwise end ([LEASE-3],
  [LEASE-4]). With very short intervals, it skips renewals ([LEASE-10]).
- An owner that cannot send renews nothing while a peer is alive, and loses its addresses ([LEASE-5], [LEASE-9]).
- A restarted node *adopts* a group whose address is still in the kernel, if its peers acknowledge it or none is heard.
  Otherwise it removes the address before it reports Standby ([ADOPT-1], [ADOPT-2], [ADOPT-3], [ADOPT-5]). It leaves the
  host services as they are until that is decided ([ADOPT-6]).

For example, a restarts and finds its address with 1,400 ms left. It hears b, but b acknowledges none of its frames, and
may be about to take over. So a does not renew the address, and removes it when 400 ms remain.

`Lab` runs one real node in virtual time, and `lab.run` advances that time by milliseconds. Unless a test says
otherwise, the node is member "a", the primary of the group "g". Its peers are scripted, and send what the test sets.

    K                 the keepalive interval, 500 ms
    D                 the dead interval, 3,000 ms: a member that is silent for this time is dead
    INIT              `initDeadInterval`, 6,000 ms: how long a member waits for members that it has not heard
    SHARED            the group's shared address, on eth0
    INCARNATION       the random number that identifies one run of the node's process
    TWO               a second shared address
    as_owner()        returns the node as the owner with epoch 1, and a list of its peers, which are standbys
    as_standby()      returns the node as a standby, and the peer b, which is the owner with epoch 5
    owner_after_go()  returns an owner that has sent GO to hand the group over, and the target b
    peer.deaf         the peer receives no frames, so it acknowledges no new ones
    lab.accepts       whether the node can send frames
    lab.stall()       pauses the node's process for the given time
    lab.entry()       returns what the node's newest frame says about the group
    lab.lives_ms()    returns (time, lifetime) for each address that the node has added or renewed
    lab.when()        returns the times of an action of the node, such as "add" or "remove"
    left_ms           the addresses that the node finds in the kernel at its start, with their remaining lifetimes
    Hold              the node's request that the kernel hold these addresses; `Held` is the kernel's reply
"""

from __future__ import annotations

import dataclasses
import itertools
from typing import Any

import pytest

from core.lab import INCARNATION, INIT, SHARED, D, K, Lab, as_owner, as_standby, config, group
from core.scenes import owner_after_go
from vyos_agent.core.effects import Announce, Hold, RenewFence, Send
from vyos_agent.core.events import Configured, Held, Stopping
from vyos_api import lease_timing
from vyos_api.agent.node_config import Address
from vyos_api.states import Fence, Reason, State

TWO = Address("192.0.2.124", 24, "eth0")
SLOW: dict[str, Any] = {"keepalive_ms": 5_000, "dead_ms": 20_000, "init_dead_ms": 30_000}


@pytest.mark.rule("LEASE-1")
def test_all_addresses_are_renewed_together() -> None:
    assert lease_timing.KERNEL_LATE_MS == 1_100
    lab = Lab(config(groups=[group(), group("h", addresses=(TWO,))]))
    lab.meet(lab.scripted_peer("b").set_state(State.STANDBY).set_state(State.STANDBY, "h"))
    lab.run(5 * K)
    assert lab.holds() == {SHARED, TWO}
    renewals = [e for _, e in lab.did if isinstance(e, Hold) and any(e.lifetimes_ms.values())]
    assert len(renewals) > 5
    assert all(set(e.lifetimes_ms) == {SHARED, TWO} for e in renewals[2:])
    assert all(len(set(e.lifetimes_ms.values())) == 1 for e in renewals[2:])


@pytest.mark.rule("LEASE-2")
@pytest.mark.parametrize(
    ("keepalive_ms", "dead_ms", "life_ms"),
    [
        (5_000, 20_000, 8_000),
        (500, 3_000, 1_000),
        (500, 4_100, 2_000),
        (500, 4_099, 1_000),
        (10, 30, 1_000),
        (1_000, 29_999, 26_000),
    ],
)
def test_address_lifetime_follows_the_intervals(keepalive_ms: int, dead_ms: int, life_ms: int) -> None:
    lab, _ = as_owner(config_=config(keepalive_ms=keepalive_ms, dead_ms=dead_ms, init_dead_ms=30_000))
    lab.run(3 * keepalive_ms)
    assert {ms for _, ms in lab.lives_ms()} == {life_ms}
    # A longer dead interval counts after three frames in a row with it, a shorter one immediately.
    longer = dataclasses.replace(lab.node.config, dead_ms=dead_ms + 20_000)
    at = lab.now
    lab.feed(Configured(longer))
    lab.run(10 * keepalive_ms)
    frames = [when for when, b in lab.sent_frames if when >= at and b.dead_ms == dead_ms + 20_000]
    grown = [when for when, ms in lab.lives_ms() if ms > life_ms]
    assert grown[0] == frames[2]
    at = lab.now
    lab.feed(Configured(dataclasses.replace(longer, dead_ms=dead_ms)))
    lab.run(2 * keepalive_ms)
    assert {ms for when, ms in lab.lives_ms() if when >= at} == {life_ms}


@pytest.mark.rule("LEASE-3")
def test_lifetimes_are_renewed_only_after_an_accepted_frame() -> None:
    lab, _ = as_owner(config_=config(**SLOW))
    lab.run(60_000)
    effects = [(at, type(e)) for at, e in lab.did if isinstance(e, Send | Hold)]
    renewed = [i for i, (_, e) in enumerate(lab.did) if isinstance(e, Hold) and any(e.lifetimes_ms.values())]
    assert len(renewed) > 10
    for i in renewed:
        at = lab.did[i][0]
        assert (at, Send) in effects
        assert any(isinstance(e, Send) for when, e in lab.did[:i] if when == at)
    lab.accepts = False
    at = lab.now
    lab.run(30_000)
    assert [when for when, _ in lab.lives_ms() if when > at] == []


@pytest.mark.rule("LEASE-4")
def test_lifetimes_are_renewed_between_frames_if_needed() -> None:
    lab, _ = as_owner(config_=config(keepalive_ms=1_500, dead_ms=5_000))
    lab.run(9_000)
    frames = {at for at, _ in lab.sent_frames}
    renewals = [at for at, _ in lab.lives_ms()]
    assert max(b - a for a, b in itertools.pairwise(renewals)) == 600, "1 s less 0.4 s"
    assert any(at not in frames for at in renewals)
    lab.accepts = False
    last = max(frames)
    lab.run(9_000)
    assert max(at for at, _ in lab.lives_ms()) <= last + 1_500, "at most one keepalive interval after an accepted frame"
    alone = Lab(config(keepalive_ms=1_500, dead_ms=5_000))
    alone.run(9_000)
    assert alone.state() is State.OWNER
    alone.accepts = False
    at = alone.now
    alone.run(20_000)
    assert max(when for when, _ in alone.lives_ms()) > at + 19_000, "no living member could take over"


def _resting(dead_ms: int = 30, *, fence: Fence = Fence.LIFETIME) -> Lab:
    """Return an owner with a keepalive interval of 10 ms that has just renewed its address."""
    lab, _ = as_owner(config_=config(keepalive_ms=10, dead_ms=dead_ms, fence=fence))
    lab.run(1_000)
    while lab.lives_ms()[-1][0] != lab.now:
        lab.run(1)
    return lab


@pytest.mark.rule("LEASE-10")
@pytest.mark.parametrize(("dead_ms", "gap_ms"), [(30, 250), (500, 100), (600, 10)])
def test_renewals_are_skipped_only_with_very_short_intervals(dead_ms: int, gap_ms: int) -> None:
    lab = _resting(dead_ms)
    at = lab.now
    lab.run(2_000)
    renewals = [when for when, _ in lab.lives_ms() if when >= at]
    assert {b - a for a, b in itertools.pairwise(renewals)} == {gap_ms}


@pytest.mark.rule("LEASE-10")
@pytest.mark.parametrize("fence", Fence)
def test_fence_is_renewed_after_every_accepted_frame(fence: Fence) -> None:
    lab = _resting(fence=fence)
    at = lab.now
    lab.run(1_000)
    frames = {when for when, _ in lab.sent_frames if when > at}
    skipped = frames - {when for when, _ in lab.lives_ms()}
    lab.accepts = False
    lab.run(20)
    assert len(skipped) > 90
    renewed = {when for when, e in lab.did if when > at and e == RenewFence((SHARED,))}
    assert renewed == (skipped if fence is Fence.NFTABLES else set())


@pytest.mark.rule("LEASE-10")
@pytest.mark.parametrize("cause", ["removed", "configured"])
def test_needed_renewal_is_not_skipped(cause: str) -> None:
    lab = _resting()
    lab.run(20)
    at = lab.now
    lab.feed(Held(frozenset(), {}) if cause == "removed" else Configured(lab.node.config))
    lab.run(10)
    assert lab.lives_ms()[-1][0] >= at


@pytest.mark.rule("LEASE-10")
def test_renewal_is_repeated_until_the_kernel_holds_the_address() -> None:
    lab = _resting()
    lab.netlink_ms = 100
    lab.run(20)
    at = lab.now
    lab.feed(Held(frozenset(), {}))
    lab.run(50)
    assert len([when for when, _ in lab.lives_ms() if when >= at]) >= 5


@pytest.mark.rule("LEASE-5")
def test_authority_to_hold_addresses_ends_with_the_lease() -> None:
    lab, _ = as_owner()
    assert lab.node.may_hold(lab.now)
    last = max(at for at, _ in lab.lives_ms())
    assert lab.node.may_hold(last + 999)
    assert not lab.node.may_hold(last + 1_000)
    standby, _ = as_standby()
    assert not standby.node.may_hold(standby.now)
    lab.stall(D)
    assert not lab.node.may_hold(lab.now), "the node is late"
    assert [e for at, e in lab.did if at == lab.now and isinstance(e, Announce)] == []


@pytest.mark.rule("LEASE-8")
def test_address_stays_no_longer_than_its_lifetime() -> None:
    for keepalive_ms, dead_ms in ((10, 30), (300, 1_000), (5_000, 20_000)):
        lab, _ = as_owner(config_=config(keepalive_ms=keepalive_ms, dead_ms=dead_ms, init_dead_ms=30_000))
        lab.run(3 * keepalive_ms)
        longest = max(end_ms for end_ms in lab.kernel.values())
        assert longest <= lab.now + lease_timing.lifetime_ms(dead_ms=dead_ms, keepalive_ms=keepalive_ms), "killed now"
    lab, _ = owner_after_go(config_=config(dead_ms=10_000))  # the normal lifetime is then 7 s
    lab.run(500)
    assert max(lab.kernel.values()) <= lab.now + 1_000, "killed now, during a handover"


@pytest.mark.rule("LEASE-9")
def test_owner_that_cannot_send_loses_its_addresses() -> None:
    lab, _ = as_owner()
    lab.run(100)
    lab.accepts = False
    at = lab.now
    lab.run(2 * D)
    assert [when for when, _ in lab.lives_ms() if when > at + K] == []
    assert lab.holds() == frozenset()
    alone = Lab()
    alone.run(INIT + K)
    alone.accepts = False
    alone.run(2 * D)
    assert alone.holds() == {SHARED}


# -- restart


def restarted(left_ms: int = 900, **fields: Any) -> Lab:
    """Return a restarted node that finds an address of its earlier incarnation."""
    return Lab(config(**fields), incarnation=INCARNATION + 1, epochs={"g": 7}, left_ms={SHARED: left_ms})


@pytest.mark.rule("ADOPT-1")
def test_group_is_adopted_only_if_the_kernel_has_its_address() -> None:
    lab = restarted()
    lab.meet(lab.scripted_peer("b").set_state(State.STANDBY, epoch=7)).run(100)
    assert (lab.state(), lab.entry().epoch) == (State.OWNER, 7)
    assert lab.decided()[-1].reason is Reason.ADOPTED
    assert lab.when("add") == []
    file_only = Lab(config(), incarnation=INCARNATION + 1, epochs={"g": 7})
    peer = file_only.scripted_peer("b").set_state(State.LISTENING, epoch=7)
    file_only.meet(peer).run(100)
    assert file_only.decided()[-1].reason is not Reason.ADOPTED
    other = Address("192.0.2.200", 24, "eth0")
    strange = Lab(config(), epochs={"g": 7}, left_ms={other: 900})
    strange.run(50)
    assert strange.state() is State.LISTENING
    assert strange.when("remove") != []


@pytest.mark.rule("ADOPT-2")
def test_adopted_address_is_not_renewed_before_an_acknowledgement() -> None:
    lab = restarted(2_000)
    deaf = lab.scripted_peer("b", deaf=True).set_state(State.STANDBY, epoch=7).keep_sending()
    lab.run(1_000)
    assert lab.lives_ms() == []
    deaf.deaf = False
    lab.run(2 * K)
    acknowledged = [at for at, _ in lab.lives_ms()]
    assert acknowledged
    assert lab.state() is State.OWNER


@pytest.mark.rule("ADOPT-3")
@pytest.mark.parametrize("who", ["nobody", "acknowledges", "does not", "higher owner"])
def test_adoption_is_decided_before_the_lifetime_ends(who: str) -> None:
    lab = restarted(1_400)
    begun = lab.now
    if who == "acknowledges":
        late = lab.scripted_peer("b", deaf=True).set_state(State.STANDBY, epoch=7).keep_sending(100)
        lab.at(begun + 400, lambda: setattr(late, "deaf", False))
    elif who == "does not":
        lab.scripted_peer("b", deaf=True).set_state(State.STANDBY, epoch=7).keep_sending()
    elif who == "higher owner":
        lab.meet(lab.scripted_peer("b").set_state(State.OWNER, epoch=8))
    lab.run(begun + 990 - lab.now)
    if who in ("nobody", "does not"):
        assert lab.lives_ms() == []
        assert lab.holds() == {SHARED}
    lab.run(100)
    stays = who in ("nobody", "acknowledges")
    assert (lab.state() is State.OWNER) is stays
    assert (lab.holds() == {SHARED}) is stays
    if not stays:
        assert lab.when("remove"), "released before its lifetime is over"


@pytest.mark.rule("ADOPT-5")
def test_addresses_that_are_not_adopted_are_removed_before_standby() -> None:
    lab = Lab(config(), left_ms={SHARED: 900, TWO: 900}, netlink_ms=20)
    lab.meet(lab.scripted_peer("b").set_state(State.OWNER, epoch=8)).run(200)
    assert lab.holds() == frozenset()
    standby = min(at for at, b in lab.sent_frames if lab.entry(sender=b).state is State.STANDBY)
    assert standby >= max(lab.when("remove"))


@pytest.mark.rule("ADOPT-6")
def test_services_keep_running_until_the_adoption_is_decided() -> None:
    units = [group(units=("ssh",))]
    lab = restarted(1_400, groups=units)
    lab.scripted_peer("b", deaf=True).set_state(State.STANDBY, epoch=7).keep_sending()
    lab.run(990)
    assert lab.state() is State.LISTENING
    assert lab.when("stop") + lab.when("start") == []
    lab.run(100)
    assert lab.when("stop"), "the group is released, and the services stop"
    kept = restarted(1_400, groups=units)
    kept.meet(kept.scripted_peer("b").set_state(State.STANDBY, epoch=7)).run(100)
    assert kept.state() is State.OWNER
    assert (kept.when("stop"), len(kept.when("start"))) == ([], 1)


@pytest.mark.parametrize(("epoch", "state"), [(8, State.STANDBY), (6, State.OWNER)])
def test_higher_claim_prevents_an_adoption(epoch: int, state: State) -> None:
    lab = Lab(epochs={"g": 7}, left_ms={SHARED: 2_000})
    lab.meet(lab.scripted_peer("b").set_state(State.OWNER, epoch=epoch)).run(20)
    assert (lab.state(), lab.holds()) == (state, {SHARED} if state is State.OWNER else frozenset())


def test_adopted_group_has_an_epoch_without_a_state_file() -> None:
    lab = Lab(left_ms={SHARED: 1_500})
    lab.run(1_200)
    assert (lab.state(), lab.entry().epoch) == (State.OWNER, 1)


def test_leaving_member_adopts_nothing() -> None:
    lab = Lab(epochs={"g": 7}, left_ms={SHARED: 2_000})
    lab.run(2)
    lab.feed(Stopping())
    lab.run(100)
    assert lab.holds() == frozenset()
    assert lab.over is not None
