"""Members with different configurations, and announcements of addresses (docs/protocol.md sections 19 and 20).

Members get an edit at different times. Each frame states its sender's *generation*, the number of its configuration.

- A new group or address is used only when every live member reports the new generation, or after INIT ([SKEW-1],
  [SKEW-2]). An address that comes from another group also waits, even beyond INIT, while a member with an older
  generation owns that group. An address with a new prefix, broadcast address or interface is not new ([SKEW-11]).
- If an edit moves an address to another group, its old owner keeps it, without announcing it, until 20 ms after the new
  owner has reported that it holds it. Both members hold the address for that time, so that clients see no gap. The old
  owner keeps it for at most INIT + D ([SKEW-10], [SKEW-12]).
- If a peer's frames do not name a group yet, the group is not claimed for 2 K, and the peer is then ranked as a
  candidate ([SKEW-3], [SKEW-6]).
- A member that is removed from a group releases it ([SKEW-4]). An edit of the intervals or of another group moves
  nothing ([SKEW-5]). A digest in the frames shows whether configurations differ ([SKEW-14]).
- An owner announces its addresses by gratuitous ARP after a claim, a pause or a restart, and then periodically
  ([ARP-1]). It does so only while its kernel holds them and its lease is valid ([ARP-2]). It announces a moved address
  again when the previous holder has heard of it ([ARP-7]). Only known events bring unauthenticated ARP replies into the
  core ([ARP-3]).

For example, the owner a gets generation 2, which adds the address TWO to its group. If b reports generation 2, a adds
TWO at once. If b goes on reporting generation 1, a adds it only after INIT.

`Lab` runs one real node in virtual time, and `lab.run` advances that time by milliseconds. Unless a test says
otherwise, the node is member "a", the primary of the group "g". Its peers are scripted, and send what the test sets.

    K               the keepalive interval, 500 ms
    D               the dead interval, 3,000 ms: a member that is silent for this time is dead
    INIT            `initDeadInterval`, 6,000 ms: how long a member waits for members that it has not heard
    REPEATS_MS      36 s, after which the repeated announcements that follow a disturbance are over
    SHARED          the group's shared address, on eth0
    TWO, THREE      two more addresses on eth0
    as_owner()      returns the node as the owner with epoch 1, and a list of its peers, which are standbys
    as_standby()    returns the node as a standby, and the peer b, which is the owner with epoch 5
    newer()         returns the event for a configuration with the next generation, and these groups or settings
    lab.accepts     whether the node can send frames
    lab.refuses     the addresses that the kernel rejects
    lab.stall()     pauses the node's process for the given time
    lab.entry()     returns what the node's newest frame says about the group
    lab.lives_ms()  returns (time, lifetime) for each address that the node has added or renewed
    lab.when()      returns the times of an action of the node, such as "announce" or "repeat"
    left_ms         the addresses that the node finds in the kernel at its start, with their remaining lifetimes
    "h"             a second group; `members="ba"` makes b its primary
    "announce"      one of the three announcements after a claim or a move, by default 100 ms apart
    "repeat"        a later announcement: the refresh every 60 s, or a repeat after a disturbance
    Seed ...        the run of the random simulation that found the fault
"""

from __future__ import annotations

import dataclasses
from typing import Any

import pytest

from core.lab import INIT, REPEATS_MS, SHARED, D, K, Lab, as_owner, as_standby, config, group
from vyos_agent.core.effects import Decided
from vyos_agent.core.events import Configured, LinkChanged
from vyos_agent.core.model import Config
from vyos_api.agent.node_config import Address
from vyos_api.states import Reason, State

TWO = Address("192.0.2.124", 24, "eth0")
THREE = Address("192.0.2.125", 24, "eth0")


def newer(old: Config, *groups: Any, **fields: Any) -> Configured:
    changed = {"generation": old.generation + 1, "groups": groups or old.groups, **fields}
    return Configured(dataclasses.replace(old, **changed))


@pytest.mark.rule("SKEW-1")
@pytest.mark.parametrize("informed", [False, True])
def test_new_group_is_claimed_when_all_members_know_it(informed: bool) -> None:
    lab, (peer,) = as_owner()
    lab.feed(newer(lab.node.config, group(), group("h", addresses=(TWO,))))
    if informed:
        peer.generation = 2
        peer.set_state(State.STANDBY, "h")
    at = lab.now
    lab.run(2 * K if informed else INIT - 10)
    assert (lab.state("h") is State.OWNER) is informed
    lab.run(INIT + K + at - lab.now)
    assert lab.state("h") is State.OWNER


@pytest.mark.rule("SKEW-2")
@pytest.mark.parametrize("informed", [False, True])
def test_new_address_is_added_when_all_members_know_it(informed: bool) -> None:
    lab, (peer,) = as_owner()
    lab.feed(newer(lab.node.config, group(addresses=(SHARED, TWO))))
    if informed:
        peer.generation = 2
    at = lab.now
    lab.run(2 * K if informed else INIT - 10)
    assert (lab.holds() == {SHARED, TWO}) is informed
    lab.run(INIT + K + at - lab.now)
    assert lab.holds() == {SHARED, TWO}


@pytest.mark.rule("SKEW-2")
def test_second_edit_while_an_address_waits_for_a_member() -> None:
    lab, (peer,) = as_owner()
    for addresses in ((SHARED, TWO), (SHARED, TWO, THREE)):
        lab.feed(newer(lab.node.config, group(addresses=addresses)))
        lab.run(K)
        assert lab.holds() == {SHARED}
    peer.generation = 3
    lab.run(2 * K)
    assert lab.holds() == {SHARED, TWO, THREE}


@pytest.mark.rule("SKEW-2")
@pytest.mark.parametrize("informed", [False, True])
def test_new_address_waits_for_all_members_after_a_takeover(informed: bool) -> None:
    """Seed 1/67/fast: the third member still held the address, which the change moved from another group."""
    lab = Lab(config("b", groups=[group(members="abc")]))
    a, c = lab.scripted_peer("a").set_state(State.OWNER, epoch=3), lab.scripted_peer("c").set_state(State.STANDBY)
    lab.meet(a, c).run(K)
    a.stop_sending()
    lab.run(D // 2).feed(newer(lab.node.config, group(members="abc", addresses=(SHARED, TWO))))
    at = lab.now
    if informed:
        c.generation = 2
    lab.run(D // 2 + 2 * K)
    assert lab.state() is State.OWNER
    assert lab.holds() == ({SHARED, TWO} if informed else {SHARED})
    lab.run(INIT + K + at - lab.now)
    assert lab.holds() == {SHARED, TWO}


@pytest.mark.rule("SKEW-2")
@pytest.mark.parametrize("removed", [False, True])
def test_moved_address_waits_for_the_owner_of_its_former_group(removed: bool) -> None:
    """Seed 1/75/any: the owner of the former group did not get the new configuration for 40 s."""
    groups = [group(members="ab"), group("h", members="ba", addresses=(TWO,))]
    lab = Lab(config(groups=groups))
    b = lab.scripted_peer("b").set_state(State.STANDBY).set_state(State.OWNER, "h", epoch=1)
    lab.meet(b).run(2 * K)
    assert (lab.state(), lab.holds()) == (State.OWNER, {SHARED})
    left = () if removed else (group("h", members="ba", addresses=()),)
    lab.feed(newer(lab.node.config, group(members="ab", addresses=(SHARED, TWO)), *left))
    lab.run(3 * INIT)
    assert lab.holds() == {SHARED}
    b.generation = 2
    lab.run(2 * K)
    assert lab.holds() == {SHARED, TWO}


@pytest.mark.rule("SKEW-2")
def test_address_of_a_renamed_group_waits_for_the_owner_of_the_former_name() -> None:
    """Seed 2/41/fast: the owner did not get the new configuration within initDeadInterval."""
    lab, peer = as_standby()
    lab.feed(newer(lab.node.config, group("renamed")))
    assert lab.run(3 * INIT).holds() == frozenset()
    peer.generation = 2
    assert lab.run(2 * K).holds() == {SHARED}


@pytest.mark.rule("SKEW-2")
@pytest.mark.parametrize("removed", ["address", "group"])
@pytest.mark.parametrize("new_group", [False, True])
@pytest.mark.parametrize("knows_removal", [False, True])
def test_address_that_moves_in_two_edits_waits_for_an_owner_that_missed_both(
    removed: str, new_group: bool, knows_removal: bool
) -> None:
    """Seed 625783735/0/any: a group was removed, and came back with another name."""
    lab = Lab(config(groups=[group(), group("h", members="ba", addresses=(TWO,))]))
    b = lab.scripted_peer("b").set_state(State.STANDBY).set_state(State.OWNER, "h", epoch=1)
    lab.meet(b).run(2 * K)
    emptied = [group("h", members="ba", addresses=())] if removed == "address" else []
    lab.feed(newer(lab.node.config, group(), *emptied))
    b.generation += knows_removal
    lab.run(D)
    groups = [group(), group("new", addresses=(TWO,))] if new_group else [group(addresses=(SHARED, TWO))]
    lab.feed(newer(lab.node.config, *groups, *emptied))
    assert (TWO in lab.run(2 * INIT).holds()) is knows_removal
    b.generation = 3
    assert lab.run(2 * K).holds() == {SHARED, TWO}


@pytest.mark.rule("ARP-7")
def test_moved_address_is_announced_again_when_its_former_holder_has_heard_of_it() -> None:
    """Seed 1/21/any: frames were late, so the former holder still answered ARP after the last announcement."""
    lab = Lab(config(groups=[group(members="ab"), group("h", members="ba", addresses=(TWO,))]))
    b = lab.scripted_peer("b").set_state(State.STANDBY).set_state(State.OWNER, "h", epoch=1)
    b.generation = 2
    lab.meet(b).run(D)
    b.stop_sending()
    lab.feed(newer(lab.node.config, group(addresses=(SHARED, TWO)), group("h", members="ba", addresses=())))
    assert lab.run(2 * K).holds() == {SHARED, TWO}
    at = lab.now
    b.send_frame()
    assert len(set(lab.run(K).when("announce", at))) == lab.node.config.announce_count


@pytest.mark.rule("SKEW-1")
def test_group_that_gets_its_name_back_is_new_again() -> None:
    """Seed 2/127/fast: the owner died, and the third member claimed the group by its other name."""
    lab = Lab(config("b", groups=[group(members="abc")]))
    a, c = lab.scripted_peer("a").set_state(State.OWNER, epoch=3), lab.scripted_peer("c").set_state(State.STANDBY)
    lab.meet(a, c).run(K)
    a.stop_sending()
    for name in ("renamed", "g"):
        lab.run(K).feed(newer(lab.node.config, group(name, members="abc")))
    assert lab.run(D).holds() == frozenset()
    c.generation = 3
    assert lab.run(2 * K).holds() == {SHARED}


@pytest.mark.rule("SKEW-3")
def test_no_claim_before_the_peer_reports_the_group() -> None:
    lab = Lab()
    peer = lab.scripted_peer("b")
    lab.meet(peer)
    believed = lab.now
    lab.run(2 * K - 60)
    assert lab.state() is State.STANDBY
    assert lab.entry().state is State.STANDBY, "it claims nothing until it knows the group"
    lab.run(believed + 2 * K + 5 - lab.now)
    assert lab.state() is State.OWNER


@pytest.mark.rule("SKEW-3")
@pytest.mark.parametrize("generation", [1, 3])
def test_group_that_is_removed_and_added_again_stays_with_its_owner(generation: int) -> None:
    """The owner gets both changes later than this member (1), or as one change (3)."""
    lab, peer = as_standby()
    lab.run(2 * K)
    peer.generation = generation
    peer.send_frame()
    for groups in ((group("h", addresses=(TWO,)),), (group(), group("h", addresses=(TWO,)))):
        lab.feed(newer(lab.node.config, *groups))
        lab.run(5)
    lab.run(5 * K)
    assert lab.state() is State.STANDBY
    assert SHARED not in lab.holds()


@pytest.mark.rule("SKEW-6")
def test_claim_does_not_wait_forever_for_a_better_member() -> None:
    lab = Lab(config("b"))
    lab.meet(lab.scripted_peer("a"))
    believed = lab.now - 1
    # The role of a is unknown for 2 K. Then this member, as the second candidate, waits for K + 50 ms ([ELECT-6]).
    lab.run(believed + 2 * K + K + 40 - lab.now)
    assert lab.state() is State.STANDBY, "a has rank 0"
    lab.run(15)
    assert lab.state() is State.OWNER


@pytest.mark.rule("SKEW-4")
def test_member_without_the_group_releases_it() -> None:
    lab = Lab(config(groups=[group(), group("h", addresses=(TWO,))]))
    peer = lab.scripted_peer("b").set_state(State.STANDBY).set_state(State.STANDBY, "h")
    lab.meet(peer).run(K)
    lab.feed(newer(lab.node.config, group(members="bc"), group("h", addresses=(TWO,))))
    peer.stop_sending()
    lab.run(10 * K)
    assert lab.holds() == {TWO}
    assert lab.entry().state is State.NONE
    assert lab.state("h") is State.OWNER


@pytest.mark.rule("SKEW-5")
@pytest.mark.parametrize(
    "change", [{"dead_ms": 10_000}, {"dead_ms": 1_500}, {"keepalive_ms": 1_400}, {"keepalive_ms": 50}]
)
def test_changed_intervals_and_new_groups_move_nothing(change: dict[str, int]) -> None:
    lab, _ = as_owner()
    lab.run(1_000)
    before = len(lab.decided())
    lab.feed(newer(lab.node.config, **change))
    lab.run(10_000)
    lab.feed(newer(lab.node.config, group(), group("h", members="bc", addresses=(TWO,))))
    lab.run(10_000)
    assert [d for d in lab.decided()[before:] if d.group == "g" and d.before != d.after] == []
    assert lab.peer("b") == "Alive"
    assert lab.holds() == {SHARED}


def test_moved_address_is_kept_while_its_new_group_has_no_owner() -> None:
    lab = Lab(config(groups=[group(addresses=(SHARED, TWO)), group("h", members="b", addresses=())]))
    lab.meet(lab.scripted_peer("b").set_state(State.STANDBY).set_state(State.STANDBY, "h")).run(2 * K)
    lab.feed(newer(lab.node.config, group(), group("h", members="b", addresses=(TWO,))))
    lab.run(D)
    assert lab.holds() == {SHARED, TWO}


@pytest.mark.rule("SKEW-10")
@pytest.mark.parametrize("how", ["ready", "ready later", "relayed", "never"])
def test_moved_address_is_kept_until_the_new_owner_is_ready(how: str) -> None:
    lab = Lab(config(groups=[group(addresses=(SHARED, TWO)), group("h", members="ba", addresses=())]))
    peer = lab.scripted_peer("b").set_state(State.STANDBY).set_state(State.OWNER, "h", epoch=3)
    lab.meet(peer).run(2 * K)
    lab.feed(newer(lab.node.config, group(), group("h", members="ba", addresses=(TWO,))))
    since = lab.now
    lab.run(K)
    assert lab.holds() == {SHARED, TWO}, "b does not have the configuration, whatever it reports"
    peer.generation = 2
    peer.set_state(State.OWNER, "h", epoch=3, ready=False).send_frame()
    lab.run(2 * K)
    assert lab.holds() == {SHARED, TWO}
    assert {life for _, life in lab.lives_ms()[-2:]} == {1_000}
    match how:
        case "ready" | "ready later":
            lab.run(0 if how == "ready" else D)
            peer.set_state(State.OWNER, "h", epoch=3).send_frame()
            lab.run(19)  # the address is kept for 20 ms more
            assert lab.holds() == {SHARED, TWO}
            lab.run(5)
            assert lab.holds() == {SHARED}
        case "relayed":  # the new owner is no longer heard directly
            lab.feed(LinkChanged("eth0", False))
            lab.run(5)
            assert lab.holds() == {SHARED}
        case "never":
            lab.run(since + INIT + D - lab.now - 5)
            assert lab.holds() == {SHARED, TWO}
            lab.run(10)
            assert lab.holds() == {SHARED}


@pytest.mark.rule("SKEW-10")
@pytest.mark.parametrize("removed", [False, True])
def test_moved_address_that_the_kernel_refuses_is_given_up(removed: bool) -> None:
    lab = Lab(config(groups=[group(addresses=(SHARED, TWO)), group("h", members="ba", addresses=())]))
    peer = lab.scripted_peer("b").set_state(State.STANDBY).set_state(State.OWNER, "h", epoch=3)
    lab.meet(peer).run(2 * K)
    left = () if removed else (group(),)
    lab.feed(newer(lab.node.config, *left, group("h", members="ba", addresses=(TWO,))))
    lab.run(K)
    assert TWO in lab.holds()
    lab.refuses.add(TWO)
    lab.run(2 * K)
    assert lab.holds() == {address for g in left for address in g.addresses}, "the rest of the group is not released"


@pytest.mark.rule("SKEW-12")
@pytest.mark.parametrize("named", [False, True])
def test_removed_group_ends_when_no_member_names_it(named: bool) -> None:
    """This member holds the group's address for another group, so the kernel never removes it.

    The removed group "g" therefore stays Yielding for a dead interval, and after that while the peer's frames name it.
    """
    lab = Lab(config(groups=[group(), group("h", addresses=(TWO,))]))
    peer = lab.scripted_peer("b").set_state(State.STANDBY).set_state(State.STANDBY, "h")
    lab.meet(peer).run(2 * K)
    peer.generation = 2
    peer.set_state(State.STANDBY if named else State.NONE).send_frame()
    lab.feed(newer(lab.node.config, group("h", addresses=(TWO, SHARED))))
    lab.run(D - 1)
    assert [g.state for g in lab.node.report().groups] == [State.YIELDING, State.OWNER]
    lab.run(K + 1)
    assert [g.state for g in lab.node.report().groups] == [*[State.YIELDING] * named, State.OWNER]
    assert lab.holds() == {SHARED, TWO}


@pytest.mark.rule("SKEW-10")
def test_kept_address_is_not_announced() -> None:
    lab = Lab(
        config(groups=[group(addresses=(SHARED, TWO)), group("h", members="ba", addresses=())], announce_refresh_ms=K)
    )
    peer = lab.scripted_peer("b").set_state(State.STANDBY).set_state(State.OWNER, "h", epoch=3)
    lab.meet(peer).run(2 * K)
    lab.feed(newer(lab.node.config, group(), group("h", members="ba", addresses=(TWO,))))
    since = lab.now
    lab.run(D)
    assert lab.holds() == {SHARED, TWO}
    assert lab.when(f"repeat {SHARED.ip}", since), "the owner goes on announcing the address that stays in its group"
    assert lab.when(f"announce {TWO.ip}", since) == lab.when(f"repeat {TWO.ip}", since) == []


@pytest.mark.rule("SKEW-10")
def test_kept_address_has_a_lifetime_of_one_second() -> None:
    """With this dead interval, the normal lifetime is 7 s ([LEASE-2])."""
    groups = [group(addresses=(SHARED, TWO)), group("h", members="ba", addresses=())]
    lab = Lab(config(groups=groups, dead_ms=10_000))
    lab.meet(lab.scripted_peer("b").set_state(State.STANDBY).set_state(State.OWNER, "h", epoch=3)).run(2 * K)
    lab.feed(newer(lab.node.config, group(), group("h", members="ba", addresses=(TWO,))))
    lab.run(2 * K)
    assert lab.now < lab.kernel[TWO] <= lab.now + 1_000 < lab.kernel[SHARED]


@pytest.mark.rule("SKEW-10")
@pytest.mark.parametrize("heard", [True, False])
def test_standby_can_keep_an_address_that_moved_to_the_group(heard: bool) -> None:
    lab = Lab(config(groups=[group(addresses=(SHARED, TWO)), group("h", members="ba", addresses=())]))
    peer = lab.scripted_peer("b").set_state(State.STANDBY).set_state(State.OWNER, "h", epoch=3)
    lab.meet(peer).run(2 * K)
    if not heard:
        lab.feed(LinkChanged("eth0", False))
    lab.feed(newer(lab.node.config, group(), group("h", members="ba", addresses=(TWO,))))
    assert lab.entry("h").state is State.STANDBY
    lab.run(K)
    assert lab.entry("h").state is State.STANDBY
    assert (TWO in lab.holds()) is heard


@pytest.mark.rule("SKEW-11")
@pytest.mark.parametrize("change", [{"prefix": 16}, {"broadcast": "192.0.2.254"}, {"interface": "eth1"}])
def test_changed_form_of_an_address_applies_immediately(change: dict[str, Any]) -> None:
    lab, _ = as_owner()
    new = dataclasses.replace(SHARED, **change)
    lab.feed(newer(lab.node.config, group(addresses=(new,))))
    lab.run(K + 5)
    assert lab.holds() == {new}, "although b does not have the configuration yet"


@pytest.mark.rule("SKEW-11")
def test_link_local_address_on_another_interface_is_another_address() -> None:
    one, two = (Address("fe80::1", 64, name) for name in ("eth0", "eth1"))
    lab = Lab(config(groups=[group(addresses=(SHARED, one))]))
    lab.meet(lab.scripted_peer("b").set_state(State.STANDBY)).run(2 * K)
    assert lab.holds() == {SHARED, one}
    lab.feed(newer(lab.node.config, group(), group("h", "ba", (two,))))
    lab.run(K)
    assert lab.holds() == {SHARED}, "no group has the address on eth0 any more"


# -- announcements


@pytest.mark.rule("ARP-1")
def test_announcements_after_a_claim_and_periodic_refresh() -> None:
    lab, _ = as_owner()
    lab.run(180_000)
    came = lab.when("add")[0]
    assert [at - came for at in lab.when("announce")] == [0, 100, 200]
    assert [at - came for at in lab.when("repeat", came + REPEATS_MS)] == [60_200, 120_200, 180_200]


@pytest.mark.rule("ARP-2")
def test_missed_announcement_is_made_later() -> None:
    lab, _ = as_owner(config_=config(announce_interval_ms=800))
    came = lab.when("add")[0]
    lab.run(came + 900 - lab.now)
    assert [at - came for at in lab.when("announce")] == [0, 800]
    lab.accepts = False  # no frame is sent, so no lease is renewed and the node may no longer hold the address
    lab.kernel[SHARED] += 5_000  # the kernel removes it late
    lab.run(came + 2_600 - lab.now)
    assert not lab.node.may_hold(lab.now)
    lab.accepts = True
    lab.run(2 * K)
    assert lab.holds() == {SHARED}
    assert len(lab.when("announce")) >= 3


@pytest.mark.rule("ARP-1")
def test_resumed_owner_announces() -> None:
    lab, (peer,) = as_owner()
    lab.run(2_000)
    peer.stop_sending()
    lab.kernel[SHARED] += 1_100  # the kernel is late, so the address is not removed in between
    lab.stall(1_400)
    at = lab.now
    peer.keep_sending()
    lab.run(61_000)
    assert lab.state() is State.OWNER
    resumed = next(when for when, e in lab.did if isinstance(e, Decided) and e.reason is Reason.RESUMED)
    assert [when - resumed for when in lab.when("announce", at)] == [0, 100, 200]
    assert lab.when("repeat")[-1] == resumed + 60_200


@pytest.mark.rule("ARP-1")
def test_adopting_owner_announces() -> None:
    alone = Lab(config(), incarnation=77, epochs={"g": 7}, left_ms={SHARED: 900})
    alone.run(61_000)
    adopted = next(at for at, e in alone.did if isinstance(e, Decided) and e.reason is Reason.ADOPTED)
    announced_ms = alone.when("announce") + alone.when("repeat")
    assert announced_ms[0] <= adopted + 1
    assert [when - announced_ms[0] for when in announced_ms] == [0, 100, 200, 60_200]


@pytest.mark.rule("ARP-2")
def test_only_a_holder_with_authority_announces() -> None:
    lab = Lab()
    lab.refuses.add(SHARED)
    peer = lab.scripted_peer("b").set_state(State.STANDBY)
    lab.meet(peer).run(2 * K)
    assert lab.when("announce") == [], "the kernel refused the address"
    standby, _ = as_standby()
    standby.run(10_000)
    assert standby.when("announce") == standby.when("repeat") == []
    slow, (peer,) = as_owner()
    slow.run(59_990)
    peer.stop_sending()
    slow.stall(2_000)
    at = slow.now
    slow.run(5)
    assert slow.when("announce", at) == slow.when("repeat", at) == [], "the node may not hold the address"


@pytest.mark.rule("ARP-3")
def test_unauthenticated_replies_enter_the_core_only_by_known_events() -> None:
    """A new event fails this test, so that its author checks whether a false ARP or NDP reply can cause it.

    `LanAnswered` concerns addresses that no member has held (`test_first_use.py`).
    """
    import typing

    from vyos_agent.core import events

    event_names = {kind.__name__ for kind in typing.get_args(events.Event)}
    assert event_names == {
        "EchoesChanged", "EchoesMissed", "EchoesStopped", "Listing", "ObjectsRejected", "ConflictEnded",
        "NeighborsReplied", "AddressUsed", "Restarted", "Rechecked", "DefaultRoutesDown", "PortProbed",
        "Woke", "Sent", "Held", "LinkChanged", "Occupied", "Monitored", "Checked", "Served", "Forced", "Configured",
        "Hinted", "Stopping", "WitnessAnswered", "LanAnswered", "Unprepared", "InSync", "GatewaysChecked",
        "NotReady", "OwnUplinksFailed",
    }  # fmt: skip


@pytest.mark.rule("SKEW-14")
def test_digest_shows_another_address_but_not_another_interface_or_order() -> None:
    def digest(members: str = "ab", address: Address = SHARED) -> int:
        return config(groups=[group(members=members, addresses=[address])]).digest

    assert digest() == digest("ba") == digest(address=Address(SHARED.ip, SHARED.prefix, "enp1s0"))
    assert len({digest(), digest("abc"), digest(address=Address("10.0.0.1", 24, "eth0"))}) == 3
