"""Two owners that hear each other, and the epochs of their claims (docs/protocol.md sections 10 and 18).

The *epoch* is a group's claim counter. It is stored on disk, and never decreases ([EPOCH-1], [EPOCH-3]).

- Of two owners of a group, the one with the higher epoch stays, then the one with the lower rank, then the one with the
  lower identity. Health and `autoFailback` do not count ([SETTLE-1], [SETTLE-2], [SETTLE-6]).
- The loser removes its addresses before it reports Standby ([SETTLE-4]). The winner announces its addresses, and raises
  its epoch above all others that it knows ([SETTLE-3], [SETTLE-5], [SETTLE-7], [EPOCH-2]).
- A claim that is known only from the resource's status is not relayed. An owner raises its epoch above it only after a
  delay, because it may be that of a second owner ([EPOCH-4], [EPOCH-5]).

For example, a and b both claim epoch 1 after a partition. Member a has rank 0, so it stays, and continues with epoch 2.
If b had claimed epoch 2, a would release the group.

`Lab` runs one real node in virtual time, and `lab.run` advances that time by milliseconds. Unless a test says
otherwise, the node is member "a", the primary of the group "g". Its peers are scripted, and send what the test sets.

    K                the keepalive interval, 500 ms
    D                the dead interval, 3,000 ms: a member that is silent for this time is dead
    REPEATS_MS       36 s, after which the repeated announcements that follow a disturbance are over
    SHARED           the group's shared address, on eth0
    as_owner()       returns the node as the owner with epoch 1, and a list of its peers, which are standbys
    as_standby()     returns the node as a standby, and the peer b, which is the owner with epoch 5
    announcements()  returns the times of the node's gratuitous ARP announcements, counted from `since`
    lab.entry()      returns what the node's newest frame says about the group
    lab.when()       returns the times of an action of the node, such as "remove" or "announce"
    Hint(57, "b")    the resource's status says that b has claimed epoch 57
"""

from __future__ import annotations

import itertools

import pytest

from core.lab import REPEATS_MS, SHARED, D, K, Lab, as_owner, as_standby, config, group, member
from vyos_agent.core.effects import Announce, AnnounceAgain, Persist, Send
from vyos_agent.core.election import ranking
from vyos_agent.core.election.ranking import Claim
from vyos_agent.core.events import Hint, Hinted, LinkChanged, Monitored
from vyos_agent.core.model import MemberId
from vyos_api.agent.node_config import Address
from vyos_api.limits import EPOCH_MAX
from vyos_api.states import Reason, State

CLAIMS = [Claim(MemberId(i), epoch, rank) for i in (1, 2, 3) for epoch in (1, 2) for rank in (0, 1)]


@pytest.mark.rule("SETTLE-1")
def test_claims_have_a_total_order() -> None:
    for one, other in itertools.permutations(CLAIMS, 2):
        stays = max((one, other), key=lambda c: (c.epoch, -c.rank, -c.owner))
        assert ranking.strongest((one, other)) == stays
        if one.epoch != other.epoch:
            assert stays.epoch == max(one.epoch, other.epoch)
        elif one.rank != other.rank:
            assert stays.rank == min(one.rank, other.rank)
        else:
            assert stays.owner == min(one.owner, other.owner)
    # Test a node with rank 0 and epoch 1 against each kind of competing claim.
    lower, higher = sorted("ab", key=member)
    for me, rival, epoch, rank, stays_ in (
        ("a", "b", 0, 0, True),
        ("a", "b", 1, 1, True),
        ("a", "b", 2, 9, False),
        (lower, higher, 1, 0, True),
        (higher, lower, 1, 0, False),
    ):
        lab = Lab(config(me, [group(members=me + rival)]))
        peer = lab.scripted_peer(rival).set_state(State.STANDBY)
        lab.meet(peer).run(K)
        assert (lab.state(), lab.entry().epoch) == (State.OWNER, 1)
        peer.set_state(State.OWNER, epoch=epoch, rank=rank).send_frame()
        assert (lab.state() is State.OWNER) is stays_, (epoch, rank)


@pytest.mark.rule("SETTLE-2")
@pytest.mark.parametrize("auto_failback", [False, True])
@pytest.mark.parametrize("monitors", [0, 2])
def test_settlement_depends_only_on_epoch_rank_and_id(auto_failback: bool, monitors: int) -> None:
    lab, peers = as_owner(
        config_=config(groups=[group(auto_failback=auto_failback, monitors=("192.0.2.1", "192.0.2.2"))])
    )
    (peer,) = peers
    list_hash = lab.entry().list_hash
    peer.set_state(State.OWNER, epoch=7, monitors=monitors, list_hash=list_hash, rank=200, candidate=False).send_frame()
    assert lab.state() is State.YIELDING, "the higher epoch wins, whatever else the frames say"
    lab, (peer,) = as_owner(config_=lab.node.config)
    peer.set_state(State.OWNER, epoch=0, monitors=2, list_hash=list_hash, rank=0).send_frame()
    lab.feed(Monitored({"192.0.2.1": False, "192.0.2.2": False}))
    assert lab.state() is State.OWNER


@pytest.mark.rule("SETTLE-3")
def test_winner_raises_its_epoch() -> None:
    lab, (peer,) = as_owner()
    assert lab.entry().epoch == 1
    peer.set_state(State.OWNER, epoch=1, rank=1).send_frame()
    lab.run(15)
    assert (lab.state(), lab.entry().epoch) == (State.OWNER, 2)
    peer.set_state(State.STANDBY, epoch=6).send_frame()
    lab.run(15)
    assert (lab.state(), lab.entry().epoch) == (State.OWNER, 7)


@pytest.mark.rule("SETTLE-4")
def test_loser_removes_its_addresses_before_it_reports_standby() -> None:
    lab, (peer,) = as_owner()
    lab.run(20)
    lab.netlink_ms = 30
    lab.feed(LinkChanged("eth0", True))
    at, sent_count = lab.now, len(lab.sent_frames)
    peer.set_state(State.OWNER, epoch=9).send_frame()
    lab.run(200)
    removed = lab.when("remove", at)
    assert removed == [at + 30]
    standby = [when for when, b in lab.sent_frames[sent_count:] if lab.entry(sender=b).state is State.STANDBY]
    assert min(standby) >= removed[0]
    assert {lab.entry(sender=b).state for when, b in lab.sent_frames[sent_count:] if when < removed[0]} == {
        State.YIELDING
    }
    assert {lab.entry(sender=b).epoch for when, b in lab.sent_frames[sent_count:] if when >= removed[0]} == {9}
    assert lab.when("announce", at) == []


def announcements(lab: Lab, since: int) -> list[int]:
    return [at - since for at, e in lab.did if isinstance(e, Announce | AnnounceAgain) and at >= since]


@pytest.mark.rule("SETTLE-5")
@pytest.mark.parametrize("end", ["released", "dead", "2 K"])
def test_winner_announces_its_addresses(end: str) -> None:
    lab, (peer,) = as_owner()
    lab.run(REPEATS_MS)
    rest_ms = lab.now
    assert announcements(lab.run(2 * D), rest_ms) == [], "the repeats of the first claim are over"
    at = lab.now
    peer.stop_sending().set_state(State.OWNER, epoch=0, rank=5).send_frame()
    lab.run(150)
    assert announcements(lab, at) == [0], "one announcement for the claim"
    if end == "released":
        lab.run(50)
        peer.set_state(State.STANDBY, epoch=2).send_frame()
        lab.run(1_000)
        assert announcements(lab, at) == [0, 200, 300, 400], "all announcements after the other owner has released"
    elif end == "dead":
        lab.run(D + 1_000)
        assert announcements(lab, at + D) == [0, 100, 200]
    else:
        for _ in range(20):
            peer.send_frame()
            lab.run(100)
        full = [a for a in announcements(lab, at) if a > 0]
        assert full == [2 * K, 2 * K + 100, 2 * K + 200]


@pytest.mark.rule("SETTLE-6")
def test_groups_settle_independently() -> None:
    other = Address("192.0.2.124", 24, "eth0")
    lab = Lab(config(groups=[group(), group("h", addresses=(other,))]))
    peer = lab.scripted_peer("b").set_state(State.STANDBY).set_state(State.STANDBY, "h")
    lab.meet(peer).run(K)
    assert (lab.state("g"), lab.state("h")) == (State.OWNER, State.OWNER)
    peer.set_state(State.OWNER, "g", epoch=0, rank=1).set_state(State.OWNER, "h", epoch=9).send_frame()
    assert (lab.state("g"), lab.state("h")) == (State.OWNER, State.YIELDING)
    lab.run(K)
    assert lab.holds() == {SHARED}


@pytest.mark.rule("SETTLE-7")
def test_owner_announces_when_a_peer_returns() -> None:
    lab, (peer,) = as_owner()
    lab.run(1_000)
    peer.stop_sending()
    lab.run(REPEATS_MS)
    assert lab.peer("b") == "Dead"
    at = lab.now
    back = lab.scripted_peer("b", 0xB9).set_state(State.STANDBY, epoch=1)
    lab.meet(back).run(1_000)
    met = next(when for when, b in lab.sent_frames if when >= at and b.peers[-1].state)
    assert lab.when("repeat", at)[0] <= met + 25


# -- epochs


@pytest.mark.rule("EPOCH-1")
def test_epochs_are_stored_and_reported() -> None:
    lab, _ = as_owner()
    order = [type(e) for _, e in lab.did if isinstance(e, Persist | Send)]
    claim = next(i for i, (_, e) in enumerate(lab.did) if isinstance(e, Persist))
    assert Persist in order
    assert lab.did[claim][1] == Persist({"g": 1})
    claimed = next(at for at, b in lab.sent_frames if lab.entry(sender=b).state is State.OWNER)
    assert claimed == lab.did[claim][0], "the claim is sent in the turn that writes it to the disk, without waiting"
    standby, peer = as_standby(epoch=41)
    assert standby.entry().epoch == 41, "a standby reports it too"
    assert Persist({"g": 41}) in [e for _, e in standby.did]
    peer.set_state(State.OWNER, epoch=42).send_frame()
    standby.run(K)
    assert standby.entry().epoch == 42


@pytest.mark.rule("EPOCH-2")
@pytest.mark.parametrize("how", ["hint", "claim", "frame"])
def test_owner_raises_its_epoch_without_a_move(how: str) -> None:
    lab, (peer,) = as_owner(names="b")
    lab.run(1_000)
    before = len(lab.decided())
    expected = 58
    if how == "hint":
        lab.feed(Hinted({"g": Hint(57), "a group that is not configured": Hint(90)}))
    elif how == "claim":
        peer.set_state(State.OWNER, epoch=1, rank=9).send_frame()
        expected = 2
    else:
        peer.set_state(State.STANDBY, epoch=57).send_frame()
    lab.run(15)
    assert (lab.state(), lab.entry().epoch) == (State.OWNER, expected)
    assert {(d.before, d.after, d.reason) for d in lab.decided()[before:]} == {
        (State.OWNER, State.OWNER, Reason.EPOCH_RAISED)
    }
    assert lab.when("remove") == []


@pytest.mark.rule("EPOCH-4")
def test_claim_read_in_the_status_is_not_sent_to_peers() -> None:
    lab = Lab(config("b"))
    peer = lab.scripted_peer("a").set_state(State.OWNER, epoch=3)
    lab.meet(peer).run(K)
    lab.feed(Hinted({"g": Hint(57, "c")}))
    lab.feed(Hinted({"g": Hint(2, "c")}))  # an old claim
    lab.run(K)
    assert lab.entry().epoch == 3, "a owns the group, and must not learn of this"
    peer.stop_sending()
    lab.run(D - 2 * K)
    lab.feed(Hinted({"g": Hint(90, "c")}))
    lab.run(2 * K + 20)
    assert (lab.decided()[-1].reason, lab.decided()[-1].epoch) == (Reason.PEER_DEAD, 91)


def _read_in_the_status(*, silent: bool, aware: bool, epoch: int = 57) -> tuple[Lab, int]:
    """Return an owner of epoch 1 that has just read b's claim in the status, and the time.

    `silent`: b is not heard. `aware`: b knew the owner's claim.
    """
    lab, (peer,) = as_owner()
    peer.set_state(State.STANDBY, epoch=1 if aware else 0).send_frame()
    lab.run(K)
    if silent:
        peer.stop_sending()
        lab.run(D + K)
    lab.feed(Hinted({"g": Hint(epoch, "b")}))
    return lab, lab.now


@pytest.mark.rule("EPOCH-5")
@pytest.mark.parametrize(
    ("silent", "aware", "after_ms"),
    [(False, False, 2 * K), (False, True, 2 * K), (True, False, D), (True, True, 16 * D)],
)
@pytest.mark.parametrize("epoch", [1, 57])
def test_epoch_is_raised_above_a_claim_in_the_status_after_a_delay(
    silent: bool, aware: bool, after_ms: int, epoch: int
) -> None:
    lab, at_ms = _read_in_the_status(silent=silent, aware=aware, epoch=epoch)
    before = len(lab.decided())
    lab.feed(Hinted({"g": Hint(epoch, "b")}))  # reading it again changes nothing
    lab.run(after_ms - 2)
    assert lab.entry().epoch == 1
    lab.run(at_ms + after_ms + 15 - lab.now)
    assert (lab.state(), lab.entry().epoch) == (State.OWNER, epoch + 1)
    assert [d.reason for d in lab.decided()[before:]] == [Reason.EPOCH_RAISED]


@pytest.mark.rule("EPOCH-5")
def test_epoch_is_raised_later_above_a_living_second_owner() -> None:
    lab, at_ms = _read_in_the_status(silent=True, aware=False)
    lab.run(D + 15)
    assert lab.entry().epoch == 58
    lab.feed(Hinted({"g": Hint(59, "b")}))  # b is alive, and has read this owner's claim in the status
    lab.run(15 * D)
    assert lab.entry().epoch == 58
    lab.run(at_ms + 17 * D + 40 - lab.now)
    assert lab.entry().epoch == 60


@pytest.mark.rule("EPOCH-5")
def test_claim_in_the_status_is_settled_when_its_owner_is_heard() -> None:
    lab, (peer,) = as_owner()
    lab.feed(Hinted({"g": Hint(57, "b")}))
    lab.run(K // 2)
    peer.set_state(State.OWNER, epoch=57).send_frame()
    lab.run(K)
    assert lab.state() is not State.OWNER
    weaker, (peer,) = as_owner()
    weaker.feed(Hinted({"g": Hint(1, "b")}))
    peer.set_state(State.OWNER, epoch=0, rank=1).send_frame()
    weaker.run(3 * K)
    assert (weaker.state(), weaker.entry().epoch) == (State.OWNER, 1), "b is heard, and its claim is weaker"


@pytest.mark.rule("EPOCH-3")
def test_epochs_never_decrease() -> None:
    lab, (peer,) = as_owner()
    epochs = []
    for epoch in (5, 3, 0, 9, 2):
        peer.set_state(State.STANDBY, epoch=epoch).send_frame()
        lab.feed(Hinted({"g": Hint(epoch)}))
        lab.run(K)
        epochs.append(lab.entry().epoch)
    assert epochs == sorted(epochs)
    peer.set_state(State.OWNER, epoch=EPOCH_MAX).send_frame()
    lab.run(K)
    peer.stop_sending()
    lab.run(2 * D)
    assert (lab.state(), lab.entry().epoch) == (State.OWNER, EPOCH_MAX)
