"""Nodes that continue after a pause, and links that lose their carrier (docs/protocol.md sections 15 and 16).

A node is *late* if its process or its machine was paused for so long that a peer may have taken over. The limit is D,
or D/2 if D is below 2 s. An owner is also late when its *lease* has ended, which is the lifetime that it last gave its
addresses: 1 s by default here ([SLEEP-3]).

- A late node reads its queued frames before it acts ([SLEEP-1]). For the largest dead interval of any member, it asks
  for replies, claims nothing and declares no peer dead. A late owner is Suspended: it adds, renews and announces no
  address ([SLEEP-4]).
- It resumes when every member that it hears acknowledges a frame sent after the pause, or after that interval if it
  hears none ([SLEEP-5]). It releases the group at once when it hears a stronger claim ([SLEEP-6]).
- A flood of invalid datagrams does not make a node late ([SLEEP-7]).
- An owner whose address loses its link releases the group only if a candidate is heard afterwards ([LINK-1]).
- A node whose heartbeat links all had no carrier for D acts like a late node when one recovers ([LINK-2]).
- A frame proves that a link works only if it has that link's number, and arrives there ([LINK-3], [LIFE-5]).

For example, the owner a has epoch 1, and is paused for D. When it continues, it is Suspended. If b then acknowledges
one of a's new frames as a standby, a is the owner again. If b claims epoch 2 instead, a releases the group.

`Lab` runs one real node in virtual time, and `lab.run` advances that time by milliseconds. Unless a test says
otherwise, the node is member "a", the primary of the group "g". Its peers are scripted, and send what the test sets.

    K                 the keepalive interval, 500 ms
    D                 the dead interval, 3,000 ms: a member that is silent for this time is dead
    INIT              `initDeadInterval`, 6,000 ms
    WAIT              INIT + 2 s + K, or 8,500 ms: how long a member waits for a switch port that may be blocked
    SHARED            the group's shared address, on eth0
    INCARNATION       the random number that identifies one run of the node's process
    as_owner()        returns the node as the owner with epoch 1, and a list of its peers, which are standbys
    as_standby()      returns the node as a standby, and the peer b, which is the owner with epoch 5
    owner_after_go()  returns an owner that has sent GO to hand the group over, and the target b
    sleeper()         returns an owner that was just paused for D, and its peer, which has stopped sending
    _slip()           delays the event loop ("loop"), or reports that the machine was suspended ("machine")
    peer.deaf         the peer receives no frames, so it acknowledges no new ones
    peer.heard        the incarnation, sequence and arrival time of the frame that the peer acknowledges
    lab.stall()       pauses the node's process for the given time
    lab.lives_ms()    returns (time, lifetime) for each address that the node has added or renewed
    lab.when()        returns the times of an action of the node, such as "remove" or "add"
    link=1            the link number in a frame, which is an index into the sender's heartbeat interfaces
"""

from __future__ import annotations

import pytest

from core.lab import INCARNATION, SHARED, WAIT, D, K, Lab, ScriptedPeer, as_owner, as_standby, config
from core.scenes import owner_after_go
from vyos_agent.core.effects import Announce, Decided, Hold, Send
from vyos_agent.core.events import Datagram, Held, LinkChanged, Stopping, Woke
from vyos_agent.core.membership.send_schedule import REPLY_GAP_MS
from vyos_api.states import Reason, State


def sleeper() -> tuple[Lab, ScriptedPeer]:
    """Return an owner that was just stopped for longer than its lease."""
    lab, (peer,) = as_owner()
    lab.run(100)
    peer.stop_sending()
    lab.stall(D)
    return lab, peer


@pytest.mark.rule("SLEEP-1")
def test_late_node_reads_its_frames_before_it_acts() -> None:
    lab, (peer,) = as_owner()
    lab.run(100)
    peer.stop_sending().set_state(State.OWNER, epoch=9)
    before = len(lab.did)
    lab.now += 10 * D
    lab.stall(0, peer.sealed())
    done = [e for _, e in lab.did[before:] if not isinstance(e, Decided)]
    assert lab.state() is State.YIELDING, "queued frames with a newer claim ended its ownership"
    assert isinstance(done[0], Hold), "addresses that it may no longer hold are removed first"
    assert not any(done[0].lifetimes_ms.values())
    assert any(isinstance(e, Send) for e in done)
    assert [d.reason for d in lab.decided()[-2:]] == [Reason.SLEPT, Reason.SETTLED], "it noticed that it was late"
    assert lab.peer("b") == "Alive", "its own pause must not make peers appear dead"


@pytest.mark.rule("SLEEP-3")
@pytest.mark.parametrize(
    ("dead_ms", "keepalive_ms", "lease_ms", "limit_ms"),
    [(3_000, 500, 1_000, 3_000), (30_000, 500, 27_000, 30_000), (1_800, 400, 1_000, 900), (2_000, 100, 1_000, 2_000)],
)
@pytest.mark.parametrize("how", ["loop", "machine"])
@pytest.mark.parametrize("beyond_ms", [-5, 5])
def test_lateness_limits(
    dead_ms: int, keepalive_ms: int, lease_ms: int, limit_ms: int, how: str, beyond_ms: int
) -> None:
    plain = config(keepalive_ms=keepalive_ms, dead_ms=dead_ms, init_dead_ms=30_000)
    # an owner is late after the rest of its lease
    lab, _ = as_owner(config_=plain)
    lab.run(3 * keepalive_ms)
    end_ms = max(at for at, _ in lab.lives_ms()) + lease_ms
    slipped_ms = min(end_ms, lab.node.deadline + limit_ms) if how == "loop" else min(end_ms, lab.now + limit_ms)
    _slip(lab, slipped_ms + beyond_ms - lab.now, how)
    assert (lab.state() is State.SUSPENDED) is (beyond_ms > 0)
    # a member that owns nothing is late after the dead interval, or half of it
    standby, peer = as_standby(lab=Lab(plain))
    peer.stop_sending()
    overdue_ms = standby.node.deadline - standby.now if how == "loop" else 0
    _slip(standby, overdue_ms + limit_ms + beyond_ms, how)
    assert (Reason.SLEPT in [d.reason for d in standby.decided()]) is (beyond_ms > 0)


def _slip(lab: Lab, for_ms: int, how: str) -> None:
    if how == "loop":
        lab.stall(for_ms)
    else:
        lab.feed(Woke((), slept_ms=for_ms))


@pytest.mark.rule("SLEEP-4")
def test_late_owner_is_suspended() -> None:
    lab, (b, c) = as_owner(names="bc")
    c.stop_sending()
    c.dead_ms = 8_000
    c.keep_sending()
    lab.run(100)
    b.stop_sending()
    c.stop_sending()
    lab.stall(D)
    at = lab.now
    lab.run(7_999)
    during = [(when, e) for when, e in lab.did if when >= at]
    assert lab.state() is State.SUSPENDED
    assert not any(isinstance(e, Announce) for _, e in during)
    assert [ms for when, ms in lab.lives_ms() if when >= at] == []
    frames = [x for when, x in lab.sent_frames if when >= at]
    assert len(frames) >= 15
    assert all(x.reply_requested for x in frames)
    assert (lab.peer("b"), lab.peer("c")) == ("Alive", "Alive"), "the largest dead interval of any member is 8 s"
    lab.run(2)
    assert (lab.peer("b"), lab.peer("c")) == ("Dead", "Dead")
    standby, peer = as_standby()
    peer.stop_sending()
    standby.stall(D + 600)
    standby.run(D - 1)
    assert standby.state() is not State.OWNER, "it claims nothing"
    standby.run(3 * K)
    assert standby.state() is State.OWNER


@pytest.mark.rule("SLEEP-5")
def test_suspended_owner_resumes_after_an_acknowledgement() -> None:
    lab, peer = sleeper()
    assert lab.state() is State.SUSPENDED
    asleep = lab.sent_frames[-1][1].sequence
    peer.deaf = True
    peer.heard = (INCARNATION, asleep - 1, lab.now)
    peer.send_frame()
    lab.run(20)
    assert lab.state() is State.SUSPENDED, "it has not acknowledged any frame sent since"
    peer.heard = (INCARNATION, lab.sent_frames[-1][1].sequence, lab.now)
    peer.send_frame()
    lab.run(2)
    assert lab.state() is State.OWNER
    assert lab.decided()[-1].reason is Reason.RESUMED
    alone, peer = sleeper()
    peer.deaf = True
    alone.run(D - 1)
    assert alone.state() is State.SUSPENDED
    alone.run(2)
    assert alone.state() is State.OWNER, "no other member was heard"


@pytest.mark.rule("SLEEP-6")
def test_late_owner_is_deposed_by_a_stronger_claim() -> None:
    lab, peer = sleeper()
    peer.set_state(State.OWNER, epoch=2).send_frame()
    assert lab.state() is State.YIELDING
    assert lab.decided()[-1].reason is Reason.SETTLED


def test_weaker_claim_does_not_depose_a_late_owner() -> None:
    lab, peer = sleeper()
    peer.set_state(State.SUSPENDED, epoch=0).send_frame()
    assert lab.state() is State.OWNER


def test_address_refused_by_the_kernel_does_not_end_the_suspension() -> None:
    lab, _ = sleeper()
    lab.feed(Held(frozenset(), {SHARED: "no room"}))
    assert lab.state() is State.SUSPENDED


def test_late_owner_leaves_immediately() -> None:
    lab, _ = sleeper()
    lab.feed(Stopping())
    lab.run(2)
    assert (lab.state(), lab.decided()[-1].reason) == (State.STANDBY, Reason.LEAVING)


def test_owner_that_was_late_after_go_claims_a_higher_epoch() -> None:
    lab, peer = owner_after_go()
    peer.stop_sending()
    lab.stall(D)
    assert lab.state() is State.SUSPENDED
    peer.send_frame()
    resumed = next(d for d in lab.decided() if d.reason is Reason.RESUMED)
    assert (resumed.after, resumed.epoch) == (State.OWNER, 3), "the target may have claimed epoch 2"


def test_answer_does_not_request_an_answer() -> None:
    lab, peer = as_standby()
    peer.stop_sending()
    lab.stall(D + 600)
    lab.run(20)
    assert lab.sent_frames[-1][1].reply_requested
    peer.send_frame(reply_requested=True)
    lab.run(10)
    assert not lab.sent_frames[-1][1].reply_requested


@pytest.mark.threat("LAN-11")
@pytest.mark.rule("SLEEP-7")
def test_flood_of_invalid_frames_does_not_affect_the_owner() -> None:
    lab, _ = as_owner()
    lab.run(100)
    junk = tuple(Datagram(bytes(200), "eth0", lab.now) for _ in range(256))
    for _ in range(400):
        lab.now += 1
        lab.feed(Woke(junk))
        lab.run(0)
    assert lab.state() is State.OWNER
    assert lab.drops()["BadMagic"] == 400 * 256
    assert lab.peer("b") == "Alive"


# -- links


@pytest.mark.rule("LINK-1")
@pytest.mark.parametrize("heard", [False, True])
def test_owner_releases_when_its_address_interface_fails(heard: bool) -> None:
    lab = Lab(config(interfaces=("eth1",)))
    peer = lab.scripted_peer("b").set_state(State.STANDBY)
    lab.heard_on = "eth1"
    lab.meet(peer).run(K)
    assert lab.state() is State.OWNER
    peer.stop_sending()
    if not heard:
        peer.set_state(State.STANDBY, candidate=False).send_frame()
    at = lab.now
    lab.feed(LinkChanged("eth0", False))
    lab.run(5)
    assert lab.state() is State.OWNER, "earlier frames do not show whether the others' links work now"
    peer.send_frame()
    lab.run(50)
    assert (lab.state() is not State.OWNER) is heard
    if heard:
        assert lab.decided()[-1].reason is Reason.LINK_LOST
        assert lab.when("remove")[0] <= at + 50


@pytest.mark.rule("LINK-1")
def test_owner_that_loses_its_link_requests_a_reply_even_if_it_owes_one() -> None:
    lab = Lab(config(interfaces=("eth1",)))
    peer = lab.scripted_peer("b").set_state(State.STANDBY)
    lab.heard_on = "eth1"
    lab.meet(peer).run(K)
    for _ in range(2):  # the second reply must wait
        peer.send_frame(reply_requested=True)
    lab.now += REPLY_GAP_MS
    lab.feed(LinkChanged("eth0", False))
    assert lab.sent_frames[-1][1].reply_requested


@pytest.mark.rule("LINK-2")
def test_member_listens_after_all_its_links_were_down() -> None:
    lab, peer = as_standby()
    peer.stop_sending()
    lab.feed(LinkChanged("eth0", False))
    lab.run(5 * D)
    at = lab.now
    lab.feed(LinkChanged("eth0", True))
    lab.run(D - 1)
    assert lab.state() is State.LISTENING, "it first listens"
    assert lab.when("add", at) == []
    lab.run(WAIT - D + 1)
    assert lab.state() is State.OWNER
    held, (peer,) = as_owner()
    peer.stop_sending()
    held.feed(LinkChanged("eth0", False))
    held.run(2 * D)
    at = held.now
    held.feed(LinkChanged("eth0", True))
    held.run(100)
    assert held.when("add", at) + held.when("announce", at) == [], "its address was on a link without a carrier"


def test_owner_without_heartbeat_links_keeps_addresses_on_another_link() -> None:
    lab = Lab(config(interfaces=("eth1",)))
    lab.heard_on = "eth1"
    peer = lab.scripted_peer("b").set_state(State.STANDBY)
    lab.meet(peer).run(K)
    peer.stop_sending()
    for up in (False, True):
        lab.feed(LinkChanged("eth1", up))
        lab.run(3 * D)
        assert (lab.state(), lab.holds()) == (State.OWNER, frozenset({SHARED}))


def test_short_loss_of_all_links_has_no_effect() -> None:
    lab, _ = as_standby()
    lab.feed(LinkChanged("eth0", False))
    lab.run(D // 3)
    lab.feed(LinkChanged("eth0", True))
    assert lab.state() is State.STANDBY


@pytest.mark.rule("LINK-3")
def test_links_are_identified_by_the_number_in_the_frame() -> None:
    lab = Lab(config(interfaces=("eth0", "eth1")))
    peer = lab.scripted_peer("b")
    lab.meet(peer)
    peer.stop_sending()

    def links() -> tuple[str, ...]:
        return next(p.links for p in lab.node.report().peers if p.name == "b")

    for _ in range(8):
        lab.run(K)
        lab.hear(peer.sealed(link=1), "eth1")
    assert links() == ("eth1",)
    assert lab.peer("b") == "Alive"
    for _ in range(8):
        lab.run(K)
        peer.send_frame()
    assert links() == ("eth0",)

    for _ in range(8):
        lab.run(K)
        lab.hear(peer.sealed(link=1), "eth0")
    assert links() == (), "a frame with the number of eth1 proves neither eth0, where it arrives, nor eth1"
    assert lab.peer("b") == "Alive"
