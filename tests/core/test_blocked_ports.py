"""Links that have a carrier, but pass no frames (docs/protocol.md sections 10, 11 and 16).

Spanning tree may block a switch port for 30 s after its carrier returns. Silence then does not prove that a peer is
dead.

- A member whose heartbeat links return claims nothing, and does not resume as the owner, until it hears a member or
  WAIT is over ([LINK-4], [LINK-7]). One that has a carrier but cannot send must hear a member first ([LINK-5]).
- A failback waits until its target is heard on the LAN of the addresses. Other moves prefer such a target ([MOVE-13]).
- An owner that has added none of its addresses loses against one that has, whatever their epochs are ([SETTLE-8]).

For example, the cable of a standby is pulled for 10 ms, and it hears no owner afterwards. It takes over after WAIT, not
after D.

`Lab` runs one real node in virtual time, and `lab.run` advances that time by milliseconds. Unless a test says
otherwise, the node is member "a", the primary of the group "g". Its peers are scripted, and send what the test sets.

    K              the keepalive interval, 500 ms
    D              the dead interval, 3,000 ms: a member that is silent for this time is dead
    INIT           `initDeadInterval`, 6,000 ms: how long a member waits for members that it has not heard
    WAIT           INIT + 2 s + K, or 8,500 ms: how long a member waits for a switch port that may be blocked
    SHARED         the group's shared address, on eth0
    as_owner()     returns the node as the owner with epoch 1, and a list of its peers, which are standbys
    as_standby()   returns the node as a standby, and the peer b, which is the owner with epoch 5
    carrier()      sets the carrier of a link, and then runs for `then_ms`
    lab.entry()    returns what the node's newest frame says about the group
    lab.when()     returns the times of an action of the node, such as "add" or "remove"
    lab.strangers  the addresses that another host has; with `asks_first`, the node probes for them
    carries=False  the interface cannot send frames, for example because it has no address
"""

from __future__ import annotations

import pytest

from core.lab import INIT, SHARED, WAIT, D, K, Lab, ScriptedPeer, as_owner, as_standby, config, group
from vyos_agent.core.events import Forced, LinkChanged
from vyos_agent.core.model import UNICAST, LinkName
from vyos_api.states import Force, Reason, State

TWO_LINKS = ("eth0", "eth1")


def carrier(lab: Lab, *, up: bool, then_ms: int, link: str = "eth0") -> Lab:
    lab.feed(LinkChanged(link, up))
    return lab.run(then_ms)


def unplugged(for_ms: int, lab: Lab | None = None) -> tuple[Lab, ScriptedPeer]:
    """Return a standby whose cable was pulled for this time, and its owner, which is no longer heard."""
    lab, peer = as_standby(lab=lab)
    peer.stop_sending()
    carrier(lab.run(1), up=False, then_ms=for_ms)
    return carrier(lab, up=True, then_ms=0), peer


@pytest.mark.rule("LINK-4")
@pytest.mark.parametrize("down_ms", [10, 2 * D])
def test_replugged_standby_claims_only_after_the_initial_dead_interval(down_ms: int) -> None:
    lab, _ = unplugged(down_ms)
    assert lab.run(WAIT - 1).state() is State.STANDBY
    assert lab.run(1).state() is State.OWNER


@pytest.mark.rule("LINK-4")
def test_replugged_standby_waits_although_the_kernel_has_accepted_its_unicast_frames() -> None:
    lab, _ = unplugged(2 * D, Lab(config(interfaces=("eth0", UNICAST))))
    assert lab.run(INIT - 1).state() is State.STANDBY


@pytest.mark.rule("LINK-4")
def test_wait_begins_with_the_first_carrier_that_returns_even_without_an_address() -> None:
    lab, peer = as_standby(lab=Lab(config(interfaces=TWO_LINKS)))
    peer.stop_sending()
    carrier(carrier(lab.run(1), up=False, then_ms=0), up=False, then_ms=2 * D, link="eth1")
    lab.feed(LinkChanged("eth0", up=True, carries=False))
    assert lab.run(INIT - 1).state() is State.STANDBY


@pytest.mark.rule("LINK-4")
def test_member_that_is_heard_ends_the_wait() -> None:
    lab, peer = unplugged(10)
    lab.run(100)
    peer.send_frame()
    assert lab.run(D).state() is State.OWNER


@pytest.mark.rule("LINK-4")
def test_flapping_link_does_not_extend_the_wait() -> None:
    lab, _ = unplugged(10)
    for _ in range(WAIT // 1_000 + 1):
        carrier(carrier(lab, up=False, then_ms=500), up=True, then_ms=500)
    assert lab.state() is State.OWNER


@pytest.mark.rule("LINK-4")
def test_long_failure_starts_another_wait() -> None:
    lab, _ = unplugged(10)
    carrier(lab, up=False, then_ms=2 * INIT)
    assert carrier(lab, up=True, then_ms=INIT - 1).state() is State.STANDBY


@pytest.mark.rule("LINK-4")
def test_takeover_does_not_wait_if_another_link_has_worked() -> None:
    lab, _ = unplugged(10, Lab(config(interfaces=TWO_LINKS)))
    assert lab.run(D).state() is State.OWNER


@pytest.mark.rule("LINK-7")
@pytest.mark.parametrize(("alone", "wait_ms"), [(False, WAIT), (True, D)])
def test_replugged_owner_resumes_late_if_a_member_may_have_taken_over(alone: bool, wait_ms: int) -> None:
    """It would otherwise take the addresses on its other interfaces from the new owner, while its port is blocked."""
    lab, (peer,) = as_owner()
    peer.stop_sending()
    carrier(lab.run(2 * D * alone), up=False, then_ms=2 * D)
    assert carrier(lab, up=True, then_ms=wait_ms - 1).state() is State.SUSPENDED
    assert lab.run(K).state() is State.OWNER


@pytest.mark.rule("LINK-5")
@pytest.mark.parametrize(("up", "heard", "takes"), [(True, False, False), (True, True, True), (False, False, True)])
def test_standby_that_cannot_send_takes_over_only_if_it_can_hear(up: bool, heard: bool, takes: bool) -> None:
    """A lost carrier is no fault of its own: the link may be a direct cable to the owner."""
    lab, peer = as_standby(lab=Lab(config(interfaces=("eth1",))))
    peer.stop_sending()
    lab.run(1).feed(LinkChanged("eth1", up, carries=False))
    lab.run(10)
    if heard:
        lab.hear(peer.sealed(), "eth1")
    assert (lab.run(3 * INIT).state() is State.OWNER) is takes


def failback_to_a(links: tuple[LinkName, ...]) -> tuple[Lab, ScriptedPeer]:
    """Return the owner b, and the primary, which is ready and is heard only on the second link."""
    lab = Lab(config("b", [group(auto_failback=True, failback_delay_ms=0)], interfaces=links)).run(INIT + K)
    peer = lab.scripted_peer("a").set_state(State.STANDBY, epoch=1)
    peer.link = 1
    return lab.meet(peer), peer


@pytest.mark.rule("MOVE-13")
def test_failback_waits_until_its_target_is_heard_on_the_lan() -> None:
    lab, peer = failback_to_a(TWO_LINKS)
    assert lab.run(3 * INIT).state() is State.OWNER
    lab.hear(peer.sealed(link=0), "eth0")
    assert (lab.state(), lab.decided()[-1].reason) == (State.ASKING, Reason.FAILBACK)


@pytest.mark.rule("MOVE-13")
def test_frame_from_before_a_short_loss_of_the_carrier_allows_no_failback() -> None:
    lab, peer = failback_to_a(TWO_LINKS)
    peer.set_state(State.STANDBY, epoch=1, candidate=False, ready=False)
    lab.hear(peer.sealed(link=0), "eth0")
    peer.set_state(State.STANDBY, epoch=1).send_frame()
    assert lab.run(K).state() is State.OWNER
    lab.hear(peer.sealed(link=0), "eth0")
    assert lab.state() is State.ASKING


@pytest.mark.rule("MOVE-13")
def test_failback_on_a_lan_without_multicast_waits_for_the_initial_dead_interval() -> None:
    lab, _ = failback_to_a(("eth0", UNICAST))
    assert lab.run(INIT - K).state() is State.OWNER
    assert lab.run(K).state() is State.ASKING


@pytest.mark.rule("MOVE-13")
@pytest.mark.parametrize(("blocked", "target"), [("b", "c"), ("bc", "b")])
def test_other_moves_prefer_a_target_that_is_heard_on_the_lan(blocked: str, target: str) -> None:
    lab, peers = as_owner(config_=config(groups=[group(members="abc")], interfaces=TWO_LINKS), names="bc")
    for peer in peers:
        peer.link = int(peer.name in blocked)
    lab.run(D + K).feed(Forced(Force.STANDBY))
    assert (lab.state(), lab.decided()[-1].peer) == (State.ASKING, target)


@pytest.mark.rule("SETTLE-8")
def test_owner_without_addresses_loses_against_a_lower_epoch() -> None:
    lab = Lab(config(asks_first=True), epochs={"g": 7})
    lab.strangers.add(SHARED)
    assert lab.run(INIT + K).entry().withholds_all
    lab.meet(lab.scripted_peer("b").set_state(State.OWNER, epoch=7)).run(20)
    assert (lab.state(), lab.when("add")) == (State.STANDBY, [])


@pytest.mark.rule("SETTLE-8")
def test_owner_keeps_its_addresses_against_a_higher_epoch_without_any() -> None:
    lab, (peer,) = as_owner()
    peer.set_state(State.OWNER, epoch=9, withholds_all=True, withheld=1).send_frame()
    assert (lab.run(20).state(), lab.entry().epoch, lab.when("remove")) == (State.OWNER, 10, [])
    assert lab.entry().claim_withholds_all
