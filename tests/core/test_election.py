"""Which member claims a group that has no owner, and when (docs/protocol.md section 9).

- A member that starts listens until it has heard all members or INIT is over, and until its old addresses are removed
  ([ELECT-1], [ELECT-2]).
- No member claims before the owner is dead or has released the group. A restarted owner may still hold the addresses
  while it listens ([ELECT-3], [ELECT-11]).
- A *candidate* is a member that is fit to take the group ([ELECT-4]). Candidates are ordered by health, then by *rank*,
  their place in the group's list of members ([ELECT-5], [ELECT-7], [ELECT-8]).
- Candidate number i, counted from 0, waits i × (K + 50 ms), and claims an epoch above all that it knows ([ELECT-6],
  [ELECT-9]). A new candidate also counts members that may just have become candidates, or do not know of it yet
  ([ELECT-12], [ELECT-13]).
- A member that backs off after a failure still takes over from a dead owner ([ELECT-10]).

For example, the members are d, a and e, in this order, and the owner d falls silent. After D, a should claim. If it
does not, e claims K + 50 ms later.

`Lab` runs one real node in virtual time, and `lab.run` advances that time by milliseconds. Unless a test says
otherwise, the node is member "a", the primary of the group "g". Its peers are scripted, and send what the test sets.

    K             the keepalive interval, 500 ms
    D             the dead interval, 3,000 ms: a member that is silent for this time is dead
    INIT          `initDeadInterval`, 6,000 ms: how long a member waits for members that it has not heard
    SHARED        the group's shared address, on eth0
    STAGGER       the 50 ms of that wait
    as_owner()    returns the node as the owner with epoch 1, and a list of its peers, which are standbys
    as_standby()  returns the node as a standby, and the peer b, which is the owner with epoch 5
    abc()         returns a new node in a group with the members a, b and c
    peer.deaf     the peer receives no frames, so it acknowledges no new ones
    lab.refuses   the addresses that the kernel rejects
    lab.entry()   returns what the node's newest frame says about the group
    lab.when()    returns the times of an action of the node, such as "remove"
    standby=True  in a configuration: the node is cordoned
    left_ms       the addresses that the node finds in the kernel at its start, with their remaining lifetimes
"""

from __future__ import annotations

import dataclasses
from typing import Any

import pytest

from core.lab import INIT, SHARED, D, K, Lab, as_owner, as_standby, config, group
from vyos_agent.core.effects import Decided
from vyos_agent.core.election import ranking
from vyos_agent.core.events import Configured, Hint, Hinted, LinkChanged, Monitored, Served, Stopping
from vyos_agent.core.member_health import Health
from vyos_agent.core.model import MemberId
from vyos_api.agent.node_config import Address
from vyos_api.states import Reason, Serving, State

STAGGER = 50


def abc(me: str = "a", **fields: Any) -> Lab:
    return Lab(config(me, [group(members="abc", **fields)]))


@pytest.mark.rule("ELECT-1")
def test_starting_member_listens_before_it_claims() -> None:
    lab = abc()
    lab.meet(lab.scripted_peer("b").set_state(State.STANDBY))
    lab.run(INIT - 200)
    assert lab.state() is State.LISTENING, "one member was not heard yet"
    assert lab.entry().epoch == 0
    lab.run(400)
    assert lab.state() is State.OWNER, "the initial dead interval is over"
    whole = abc()
    whole.meet(*(whole.scripted_peer(name).set_state(State.STANDBY) for name in "bc"))
    whole.run(3 * K)
    assert whole.state() is State.OWNER, "all members were heard"


@pytest.mark.rule("ELECT-2")
def test_member_listens_until_its_former_addresses_are_removed() -> None:
    stale = Address("192.0.2.99", 24, "eth0")
    config_ = config(groups=[group(addresses=(SHARED,)), group("h", addresses=(stale,))])
    lab = Lab(config_, left_ms={stale: 5_000}, netlink_ms=800)
    peer = lab.scripted_peer("b").set_state(State.OWNER, epoch=3).set_state(State.OWNER, "h", epoch=3)
    lab.meet(peer)
    lab.run(500)
    assert lab.state() is State.LISTENING, "the kernel has not reported yet what it holds"
    lab.run(500)
    peer.set_state(State.OWNER, "h", epoch=4).send_frame()  # a change, so that the node decides again
    assert (lab.state("h"), lab.holds()) == (State.LISTENING, {stale}), "the kernel has not removed the address yet"
    lab.run(1_500)
    assert (lab.state("g"), lab.state("h"), lab.holds()) == (State.STANDBY, State.STANDBY, frozenset())
    standby_ms = min(at_ms for at_ms, frame in lab.sent_frames if lab.entry("h", frame).state is State.STANDBY)
    assert standby_ms >= lab.when("remove")[0]
    states = [lab.entry(sender=b).state for _, b in lab.sent_frames]
    assert states == sorted(states), "the state changes from Listening to Standby"


@pytest.mark.rule("ELECT-3")
@pytest.mark.parametrize("claims", [False, True])
def test_restarted_peer_may_still_hold_addresses_while_it_listens(claims: bool) -> None:
    lab, peer = as_standby()
    peer.stop_sending()
    peer.deaf = True
    last = lab.now
    peer.send_frame()
    again = lab.scripted_peer("b", 0xB9).set_state(State.LISTENING if not claims else State.STANDBY)
    lab.run(100)
    lab.meet(again)
    assert lab.peer("b") in ("Listening", "Alive")
    lab.run(last + D - 10 - lab.now)
    assert (lab.state() is State.OWNER) is claims, "Standby means that the earlier addresses are gone"
    lab.run(K)
    assert lab.state() is State.OWNER


@pytest.mark.rule("ELECT-4")
def test_conditions_for_being_a_candidate() -> None:

    def candidate(lab: Lab) -> bool:
        lab.run(K + 1)
        return lab.entry().candidate

    lab, _ = as_standby()
    assert candidate(lab)
    lab.feed(LinkChanged("eth0", False))
    assert not candidate(lab)
    lab.feed(LinkChanged("eth0", True))
    assert candidate(lab)
    plain = lab.node.config
    lab.feed(Configured(dataclasses.replace(plain, groups=(group(maintenance=("a",)),))))
    assert not candidate(lab)
    lab.feed(Configured(dataclasses.replace(plain, standby=True)))
    assert not candidate(lab)
    lab.feed(Configured(plain))
    assert candidate(lab)
    units, _ = as_standby(lab=Lab(config(groups=[group(units=("ssh",))])))
    assert candidate(units)
    units.feed(Served("g", Serving.ABSENT))
    assert not candidate(units)
    failed, _ = as_owner(config_=config(groups=[group(units=("ssh",))]))
    failed.feed(Served("g", Serving.FAILED))
    assert not candidate(failed)
    nowhere, _ = as_standby(lab=Lab(config(groups=[group(addresses=[Address("192.0.2.123", 24)])])))
    assert not candidate(nowhere), "no interface was found for the address"
    lab.feed(Stopping())
    assert not lab.entry().candidate


RANKED = [
    # (monitors, hash of the monitor list, rank) of two candidates, and whether the first one is preferred
    ((2, 7, 1), (1, 7, 0), True),
    ((1, 7, 1), (2, 7, 0), False),
    ((2, 7, 1), (1, 8, 0), False),
    ((2, 7, 0), (2, 7, 1), True),
    ((0, 7, 0), (0, 7, 1), True),
    ((5, 7, 2), (0, 9, 0), False),
    ((0, 0, 0), (0, 0, 0), True),  # the lower identity
]


@pytest.mark.rule("ELECT-5")
@pytest.mark.parametrize(("one", "other", "first"), RANKED)
def test_order_of_two_candidates(one: tuple[int, int, int], other: tuple[int, int, int], first: bool) -> None:
    x, y = (
        ranking.Candidate(MemberId(i), rank, Health(monitors=monitors), list_)
        for i, (monitors, list_, rank) in enumerate((one, other), 1)
    )
    assert (x.comes_before(y), y.comes_before(x)) == (first, not first)
    assert (ranking.position([x, y], x), ranking.position([x, y], y)) == ((0, 1) if first else (1, 0))
    # Takeover: the first member that claims gets the group.
    lab = Lab(config("c", [group(members="abc", monitors=("192.0.2.1", "192.0.2.2"))]))
    mine = ranking.list_hash(("192.0.2.1", "192.0.2.2"))
    lab.feed(Monitored({"192.0.2.1": True, "192.0.2.2": False}))
    dying = lab.scripted_peer("a").set_state(State.OWNER, epoch=4, list_hash=mine)
    better = lab.scripted_peer("b").set_state(State.STANDBY, monitors=2 if first else 0, list_hash=mine)
    lab.meet(dying, better)
    dying.stop_sending()
    lab.run(D + 20)
    assert (lab.state() is State.STANDBY) is first


@pytest.mark.rule("ELECT-6")
@pytest.mark.parametrize("place", [0, 1, 2])
def test_candidates_claim_one_after_the_other(place: int) -> None:
    names = "dabc"[: place + 1] + "e"
    me = names[-1]
    lab = Lab(config(me, [group(members=names)]))
    dying, *better = (lab.scripted_peer(name) for name in names[:-1])
    lab.meet(dying.set_state(State.OWNER, epoch=4), *(p.set_state(State.STANDBY) for p in better))
    lab.run(100)
    dying.stop_sending()
    last = lab.now
    dying.send_frame()
    due = last + D + place * (K + STAGGER)
    lab.run(due - 1 - lab.now)
    assert lab.state() is State.STANDBY
    lab.run(1)
    assert lab.state() is State.OWNER


@pytest.mark.rule("ELECT-7")
def test_candidates_are_ranked_by_their_reported_rank() -> None:
    # In this node's configuration b is ranked after it, but b reports a better rank.
    lab = Lab(config("b", [group(members="abc")]))
    dying, other = (
        lab.scripted_peer("a").set_state(State.OWNER, epoch=4),
        lab.scripted_peer("c").set_state(State.STANDBY, rank=0),
    )
    lab.meet(dying, other)
    dying.stop_sending()
    lab.run(D + 20)
    assert lab.state() is State.STANDBY, "it waits for c, which reports rank 0"
    lab.run(K + STAGGER)
    assert lab.state() is State.OWNER


@pytest.mark.rule("ELECT-7")
def test_candidate_with_another_generation_is_ranked_by_the_own_configuration() -> None:
    lab = Lab(config("b", [group(members="abc")]))
    dying, other = (
        lab.scripted_peer("a").set_state(State.OWNER, epoch=4),
        lab.scripted_peer("c").set_state(State.STANDBY, rank=0),
    )
    other.generation = 2
    lab.meet(dying, other)
    dying.stop_sending()
    lab.run(D + 20)
    assert lab.state() is State.OWNER, "this node's configuration ranks c as number 2, whatever c reports"


@pytest.mark.rule("ELECT-8")
def test_undecided_monitor_counts_as_reachable() -> None:
    lab = abc(monitors=("192.0.2.1", "192.0.2.2"))
    lab.run(1)
    assert lab.entry().health.monitors == 2
    lab.feed(Monitored({"192.0.2.1": False}))
    lab.run(K)
    assert lab.entry().health.monitors == 1
    lab.feed(Monitored({"192.0.2.1": False, "192.0.2.2": False}))
    lab.run(K)
    assert lab.entry().health.monitors == 0
    fresh = abc(monitors=("192.0.2.1", "192.0.2.2"))
    peers = [
        fresh.scripted_peer(n).set_state(State.STANDBY, monitors=2, list_hash=fresh.entry().list_hash) for n in "bc"
    ]
    fresh.meet(*peers).run(K)
    assert fresh.state() is State.OWNER, "the primary, although its monitors have no result yet"


@pytest.mark.rule("ELECT-9")
def test_claim_uses_an_epoch_above_all_known_ones() -> None:
    lab = Lab(config("b", [group(members="abc")]), epochs={"g": 3})
    lab.feed(Hinted({"g": Hint(8)}))
    dying, teller = (
        lab.scripted_peer("a").set_state(State.OWNER, epoch=6),
        lab.scripted_peer("c").set_state(State.STANDBY, epoch=11),
    )
    lab.meet(dying, teller)
    dying.stop_sending()
    lab.run(D + 20)
    assert lab.state() is State.OWNER
    assert lab.entry().epoch == 12


@pytest.mark.rule("ELECT-10")
def test_member_with_a_failed_service_takes_over_if_no_other_can() -> None:
    lab, (peer,) = as_owner(config_=config(groups=[group(units=("ssh",))]))
    peer.set_state(State.STANDBY).send_frame()
    lab.feed(Served("g", Serving.FAILED))
    lab.run(20)
    assert lab.state() is not State.OWNER or lab.entry().handover, "it gives the group away"
    peer.set_state(State.OWNER, epoch=lab.entry().epoch + 1).send_frame()
    lab.run(2 * K)
    assert lab.state() is State.STANDBY
    assert not lab.entry().candidate
    peer.stop_sending()
    lab.run(D + 2 * (K + STAGGER))
    assert lab.state() is State.OWNER, "the other member died"


@pytest.mark.rule("ELECT-11")
@pytest.mark.parametrize("how", ["silence", "leaving", "release"])
def test_no_takeover_before_the_owner_is_dead_or_has_released(how: str) -> None:
    lab, peer = as_standby()
    lab.run(1_000)
    peer.stop_sending()
    at = lab.now
    peer.send_frame()
    if how == "silence":
        lab.run(D - 1)
        assert lab.state() is State.STANDBY
        lab.run(1)
    elif how == "leaving":
        peer.leaving = True
        peer.send_frame()
        assert lab.state() is State.STANDBY, "it still owns the group, and only announces that it will leave"
        peer.set_state(State.STANDBY, epoch=5, candidate=False).send_frame()
    else:
        peer.set_state(State.YIELDING, epoch=5).send_frame()
        lab.run(D - 1)
        assert lab.state() is State.STANDBY, "it may still hold its addresses"
        peer.set_state(State.STANDBY, epoch=5).send_frame()
    lab.run(1)
    assert lab.state() is State.OWNER
    assert lab.now <= at + D + 5


@pytest.mark.rule("ELECT-12")
def test_new_candidate_waits_for_better_members() -> None:
    lab = Lab(config("b", [group(members="ab")], interfaces=("eth1",)))
    lab.heard_on = "eth1"
    peer = lab.scripted_peer("a").set_state(State.STANDBY, candidate=False, ready=False)
    lab.feed(LinkChanged("eth0", False))
    lab.meet(peer).run(INIT)
    peer.stop_sending()
    peer.deaf = True
    assert (lab.state(), lab.entry().candidate) == (State.STANDBY, False)
    at = lab.now
    lab.feed(LinkChanged("eth0", True))
    lab.run(K + STAGGER - 1)
    assert lab.state() is State.STANDBY, "number 1, because a, which is better, may have just become a candidate"
    lab.run(1)
    assert lab.state() is State.OWNER
    assert lab.now == at + K + STAGGER


@pytest.mark.rule("ELECT-13")
def test_former_owner_waits_for_members_that_do_not_see_it_as_candidate() -> None:
    for deaf, waits_ms in ((True, K + STAGGER), (False, 0)):
        lab = Lab(config("a", [group(members="ab")], interfaces=("eth1",)))
        lab.heard_on = "eth1"
        peer = lab.scripted_peer("b").set_state(State.STANDBY)
        lab.meet(peer).run(INIT)
        assert lab.state() is State.OWNER
        lab.feed(LinkChanged("eth0", False))
        lab.run(12)
        peer.send_frame()
        lab.run(1)
        assert lab.state() is State.STANDBY
        peer.stop_sending()
        peer.deaf = deaf
        at = lab.now
        lab.feed(LinkChanged("eth0", True))
        lab.run(5)
        peer.send_frame()
        lab.run(K + STAGGER - 6)
        assert lab.state() is (State.STANDBY if deaf else State.OWNER)
        lab.run(1)
        claimed = next(when for when, d in lab.did if when >= at and isinstance(d, Decided) and d.after is State.OWNER)
        assert waits_ms <= claimed - at <= waits_ms + 6


def test_member_whose_kernel_refuses_the_address_backs_off() -> None:
    lab = abc()
    lab.refuses.add(SHARED)
    lab.meet(*(lab.scripted_peer(n).set_state(State.STANDBY) for n in "bc")).run(20)
    assert [d.reason for d in lab.decided() if d.after is State.YIELDING] == [Reason.ADD_FAILED]
    assert not lab.entry().candidate
    lab.refuses.clear()
    lab.run(29_000)
    assert lab.state() is State.STANDBY
    lab.run(1_500)
    assert lab.state() is State.OWNER


def test_best_ranked_member_takes_over_without_any_candidate() -> None:
    lab = Lab(config("b", [group(members="abc")], standby=True))
    a = lab.scripted_peer("a").set_state(State.STANDBY, candidate=False, ready=False)
    c = lab.scripted_peer("c").set_state(State.OWNER, epoch=2)
    lab.meet(a, c).run(K)
    c.set_state(State.STANDBY, candidate=False).send_frame()
    lab.run(K + STAGGER - 1)
    assert lab.state() is State.STANDBY
    lab.run(1)
    assert lab.state() is State.OWNER


@pytest.mark.parametrize("heard", [State.LISTENING, None])
def test_member_waits_for_a_better_one_that_is_still_starting(heard: State | None) -> None:
    lab = Lab(config("b", [group(members="ab")]))
    better = lab.scripted_peer("a")
    if heard is not None:
        better.set_state(heard)
    better.send_frame()
    lab.run(2)
    better.keep_sending()
    lab.run(K)
    assert lab.state() is State.STANDBY
    lab.run(2 * K + STAGGER)
    assert lab.state() is State.OWNER
