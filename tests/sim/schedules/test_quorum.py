"""Clusters whose members vote: in a partition a group has one owner at most (docs/protocol.md, section 26).

The invariants of `World` fail if two members ever hold an address, except during a planned handover.
"""

from __future__ import annotations

from typing import Any

import msgspec
import pytest

from sim.build import CLUSTER_ID, KEYRING, SHARED, group
from sim.cluster import cluster, hand_over, moves, reasons, reconfigure, transcript
from sim.golden import SECOND
from sim.schedules import sampled
from sim.world import World
from vyos_agent.core import wire
from vyos_api.agent.node_config import Address
from vyos_api.states import Quorum, Reason, State

D, K = 5_000, 500
W = 10_000
"""For how long the witness grants its vote."""
SETTLED = D + W + 3_000
"""When a side with a quorum has an owner, after any fault."""


def voting(members: str = "ab", quorum: Quorum = Quorum.WITNESS, **settings: Any) -> World:
    """Start a cluster whose members vote."""
    return cluster(members, **{"quorum": quorum, "keepalive_ms": K, "dead_ms": D, "init_dead_ms": 2 * D, **settings})


def cut(world: World, *sides: str) -> int:
    """Cut the members of these sides off from each other. Returns when that was."""
    world.partition(*sides)
    return world.now


# -- who may own


@pytest.mark.parametrize("quorum", [Quorum.MAJORITY, Quorum.WITNESS])
@pytest.mark.parametrize(("members", "side"), [("ab", 1), ("abc", 1), ("abcd", 1), ("abcd", 2), ("abcde", 2)])
def test_only_one_side_of_a_partition_has_an_owner(members: str, side: int, quorum: Quorum) -> None:
    """The table of docs/protocol.md, section 26: the owner is on the smaller side, or on one of two equal ones."""
    world = voting(members, quorum)
    since = cut(world, members[:side], members[side:])
    world.run(SETTLED)
    equal = 2 * side == len(members)
    if not equal:
        assert world.holders() == {members[side]}, transcript(world)
        assert Reason.NO_QUORUM in reasons(world, "a", since)
    elif quorum is Quorum.WITNESS:
        assert world.holders() == {"a"}, transcript(world)
        assert world.without_holder_ms(since) == 0
    else:
        assert world.holders() == set(), transcript(world)
    world.heal()
    world.run(2 * D)
    assert len(world.holders()) == 1
    assert world.overlap_ms(since) == 0


def test_simulated_kube_sync_restarts_after_a_power_failure() -> None:
    """Without a restart, random schedules would continue without the witness."""
    world = voting()
    world.hosts["b"].kube_sync.restart(after_ms=500, old=False)
    world.hosts["b"].power_off()
    world.run(1_000)
    assert world.hosts["b"].kube_sync.runs


@pytest.mark.rule("QUORUM-5")
def test_frozen_owner_that_continues_on_the_smaller_side_holds_nothing() -> None:
    world = voting("abc", Quorum.MAJORITY)
    since = world.now
    world.hosts["a"].freeze()
    cut(world, "a", "bc")
    world.run(SETTLED)
    assert world.holders() == {"b"}
    world.hosts["a"].thaw()
    world.run(SETTLED)
    assert world.holders() == {"b"}, transcript(world)
    assert world.overlap_ms(since) == 0


@pytest.mark.parametrize("lost", sampled(range(1, 9)))
def test_no_second_holder_with_any_number_of_lost_frames(lost: int) -> None:
    """No member hears the owner, which hears all others. It is killed, and its addresses expire in time."""
    world = voting("abc", Quorum.MAJORITY)
    since = world.now
    world.cut = {("a", "b"), ("a", "c")}
    world.run(lost * K)
    world.hosts["a"].kill()
    world.run(SETTLED)
    assert world.holders() == {"b"}, transcript(world)
    assert world.overlap_ms(since) == 0


# -- the witness


@pytest.mark.rule("QUORUM-10")
@pytest.mark.parametrize("members", sampled(["ab", "abcd"]))
def test_witness_is_not_asked_while_members_are_in_contact(members: str) -> None:
    world = voting(members, groups=[group("x", members=members), group("y", members=members[::-1], address=SECOND)])
    world.run(120_000)
    assert world.witness.writes == []
    assert {d.reason for h in world.hosts.values() for _, d in h.decisions} <= {Reason.LISTENED, Reason.FIRST_CLAIM}


@pytest.mark.rule("QUORUM-10")
def test_witness_is_asked_until_the_members_hear_each_other_again() -> None:
    world = voting()
    cut(world, "a", "b")
    world.run(60_000)
    assert len(world.witness.writes) >= 60_000 // W
    world.heal()
    world.run(2 * D)
    written = len(world.witness.writes)
    world.run(60_000)
    assert len(world.witness.writes) == written


def test_api_server_outage_does_not_affect_members_in_contact() -> None:
    world = voting()
    since = world.now
    world.witness.away = True
    world.run(60_000)
    assert moves(world, since) == []
    assert world.without_holder_ms(since) == 0


@pytest.mark.parametrize("fault", ["away", "deaf", "dumb"])
def test_isolated_owner_releases(fault: str) -> None:
    """The owner loses its peer and the API server. The other member, if it reaches that, takes the group."""
    world = voting()
    if fault == "away":
        world.witness.away = True
    else:
        getattr(world.witness, fault).add("a")
    since = cut(world, "a", "b")
    world.run(SETTLED + W)
    assert Reason.NO_QUORUM in reasons(world, "a", since)
    assert world.holders() == (set() if fault == "away" else {"b"}), transcript(world)
    assert world.overlap_ms(since) == 0


@pytest.mark.rule("QUORUM-9")
def test_vote_of_a_dead_holder_is_available_after_it_expires() -> None:
    """The owner has the vote of the witness, and loses power."""
    world = voting()
    cut(world, "a", "b")
    world.run(2 * W)
    since = world.now
    world.hosts["a"].power_off()
    world.run(W + 3_000)
    assert world.holders() == {"b"}, transcript(world)
    assert since + W * 2 // 3 <= moves(world, since)[0][0] <= since + W + 2_000


@pytest.mark.rule("QUORUM-11")
def test_late_grant_counts_from_the_time_of_its_request() -> None:
    """The owner freezes between its question and the answer. When it wakes, the vote is another member's."""
    world = voting()
    owner = world.hosts["a"]
    cut(world, "a", "b")
    while not world.witness.writes:
        world.run(1)
    since = world.now
    owner.freeze()
    world.run(SETTLED)
    assert world.holders() == {"b"}, transcript(world)
    owner.thaw()
    world.run(SETTLED)
    assert world.holders() == {"b"}, transcript(world)
    assert world.overlap_ms(since) == 0


def test_takeover_after_a_power_failure_needs_one_witness_answer() -> None:
    world = voting(seed=3)
    since = world.now
    world.hosts["a"].power_off()
    world.run(D + 200)
    assert world.holders() == {"b"}, transcript(world)
    assert world.without_holder_ms(since) <= D + 150


# -- an owner without a carrier, which still reaches the API server

OUTSIDE = Address("192.168.1.123", 24, "eth1")


def plug(world: World, names: str, *interfaces: str, up: bool) -> int:
    """Give these interfaces of these members a carrier, or take it away. Returns when that was."""
    world.quiet.may_move(None)
    world.network.note_cuts()
    for name in names:
        for interface in interfaces:
            if up:
                world.network.deaf.discard((name, interface))
            else:
                world.network.deaf.add((name, interface))
            world.hosts[name].kernel.set_carrier(interface, up=up)
    return world.now


@pytest.mark.rule("QUORUM-10")
@pytest.mark.parametrize(
    ("addresses", "heartbeat_link"), [((SHARED,), "eth0"), ((SHARED, OUTSIDE), "eth0"), ((SHARED, OUTSIDE), "eth2")]
)
def test_unplugged_owner_lets_its_grant_expire(addresses: tuple[Address, ...], heartbeat_link: str) -> None:
    """With a working eth1 and heartbeats on eth2, it would otherwise ask again as a standby, and get the vote first."""
    world = voting(groups=[msgspec.structs.replace(group(), addresses=addresses)], interfaces=(heartbeat_link,))
    since = plug(world, "a", "eth0", heartbeat_link, up=False)
    world.run(SETTLED)
    assert world.holders() == {"b"}, transcript(world)
    world.run(2 * W)
    plug(world, "a", "eth0", heartbeat_link, up=True)
    world.run(SETTLED)
    assert [name for _, name, _ in moves(world, since)] == ["b"], transcript(world)
    assert [world.overlap_ms(since, address) for address in addresses] == [0] * len(addresses)


@pytest.mark.rule("QUORUM-10")
@pytest.mark.parametrize("names", ["a", "ab"], ids=["cable", "switch"])
@pytest.mark.parametrize("can_hear", [True, False], ids=["forwarding", "blocked"])
@pytest.mark.parametrize("down_ms", sampled(range(D - 1_000, SETTLED + 1_000, 1_000)))
def test_no_second_holder_whenever_the_carrier_returns(names: str, can_hear: bool, down_ms: int) -> None:
    """The carrier returns before, while or after the vote changes hands. The switch may still block the heartbeats."""
    world = voting()
    since = plug(world, names, "eth0", up=False)
    world.run(down_ms)
    if not can_hear:
        cut(world, "a", "b")
    plug(world, names, "eth0", up=True)
    world.run(2 * SETTLED)
    assert len(world.holders()) == 1, transcript(world)
    assert world.overlap_ms(since) == 0


@pytest.mark.rule("QUORUM-10")
@pytest.mark.parametrize("has_unplugged_group", [False, True])
def test_owner_without_a_heartbeat_link_keeps_the_grant_while_it_serves_a_group(has_unplugged_group: bool) -> None:
    served = group("served", address=OUTSIDE)
    world = voting(groups=[group(), served] if has_unplugged_group else [served])
    since = plug(world, "a", "eth0", up=False)
    world.run(2 * SETTLED)
    assert world.holders(OUTSIDE) == {"a"}, transcript(world)
    assert moves(world, since) == []


@pytest.mark.rule("QUORUM-10")
def test_owner_with_a_heartbeat_link_keeps_the_grant_although_one_of_its_lans_is_unplugged() -> None:
    world = voting(groups=[msgspec.structs.replace(group(), addresses=(SHARED, OUTSIDE))])
    world.hosts["b"].power_off()
    since = plug(world, "a", "eth1", up=False)
    world.run(2 * SETTLED)
    assert world.without_holder_ms(since) == 0, transcript(world)


@pytest.mark.rule("LINK-8", "QUORUM-10")
@pytest.mark.parametrize(("is_peer_dead", "holder"), [(True, "a"), (False, "b")])
def test_previous_owner_with_one_of_two_heartbeat_lans_claims_only_a_vacant_group(
    is_peer_dead: bool, holder: str
) -> None:
    world = voting(groups=[msgspec.structs.replace(group(), addresses=(SHARED, OUTSIDE))], interfaces=("eth0", "eth1"))
    if is_peer_dead:
        world.hosts["b"].power_off()
    since = plug(world, "a", "eth0", "eth1", up=False)
    world.run(2 * SETTLED)
    cut(world, "a", "b")
    plug(world, "a", "eth0", up=True)
    world.run(2 * SETTLED)
    assert world.holders() == {holder}, transcript(world)
    assert world.overlap_ms(since) == 0


@pytest.mark.rule("LINK-8", "QUORUM-10")
def test_previous_owner_without_its_first_lan_does_not_compete_for_the_grant() -> None:
    world = voting(groups=[msgspec.structs.replace(group(), addresses=(SHARED, OUTSIDE))], interfaces=("eth0", "eth1"))
    plug(world, "a", "eth0", "eth1", up=False)
    world.run(2 * SETTLED)
    cut(world, "a", "b")
    plug(world, "a", "eth1", up=True)
    for without_api in ("", "b", ""):
        world.witness.deaf = set(without_api)
        world.run(2 * SETTLED)
    assert world.holders() == {"b"}, transcript(world)


@pytest.mark.rule("QUORUM-10")
def test_owner_that_is_suspended_after_a_stall_keeps_the_grant() -> None:
    world = voting()
    since = cut(world, "a", "b")
    while not world.witness.writes:
        world.run(10)
    world.run(100)
    world.hosts["a"].freeze()
    world.run(D + 2 * K)
    world.hosts["a"].thaw()
    world.run(SETTLED)
    assert reasons(world, "a", since) == [Reason.SLEPT, Reason.RESUMED], transcript(world)
    assert world.holders() == {"a"}


# -- votes


@pytest.mark.rule("QUORUM-6")
@pytest.mark.parametrize("wait_ms", [0, 1_000, 3_000])
def test_restarted_member_does_not_vote_twice(wait_ms: int) -> None:
    """Member c votes for the owner a, restarts without memory on the side of b, and must not elect b too early."""
    world = voting("abc", Quorum.MAJORITY, init_dead_ms=D)
    since = cut(world, "ac", "b")
    world.run(D)
    world.hosts["c"].kill()
    cut(world, "a", "bc")
    world.run(wait_ms)
    world.hosts["c"].start()
    world.run(SETTLED)
    assert world.holders() == {"b"}, transcript(world)
    assert world.overlap_ms(since) == 0


@pytest.mark.rule("QUORUM-3")
def test_voter_between_two_claiming_members_elects_one() -> None:
    """Members a and b hear c only. Both claim the group when its owner d is gone, and c votes for one of them."""
    world = voting("dabc", Quorum.WITNESS)
    since = world.now
    world.hosts["d"].power_off()
    world.cut = {("a", "b"), ("b", "a")}
    world.run(SETTLED)
    assert len(world.holders()) == 1, transcript(world)
    assert world.overlap_ms(since) == 0


@pytest.mark.parametrize("motive", ["sigterm", "force standby", "force active", "maintenance", "cordon"])
@pytest.mark.parametrize("members", ["ab", "abc"])
def test_planned_move_has_no_gap(members: str, motive: str) -> None:
    world = voting(members)
    since = world.now
    hand_over(world, motive)
    world.run(D)
    assert world.holders() == {"b"}, transcript(world)
    assert world.without_holder_ms(since) == 0
    assert world.witness.writes == [] or motive == "sigterm"


@pytest.mark.rule("QUORUM-8")
def test_old_owner_isolated_during_a_handover_holds_nothing() -> None:
    """The old owner cannot know that the target has claimed the group, and still has votes from before the handover."""
    world = voting("abc", Quorum.MAJORITY, dead_ms=4 * D, init_dead_ms=4 * D)
    hand_over(world, "force standby")
    while State.GIVING not in {d.after for _, d in world.hosts["a"].decisions}:
        world.run(1)
    since = world.now
    world.cut = {("b", "a"), ("c", "a")}
    world.run(4 * D)
    assert moves(world, since) == [(moves(world, since)[0][0], "b", Reason.HANDOVER_REQUESTED)], transcript(world)
    assert 100 < world.overlap_ms(since) <= 3_200


@pytest.mark.rule("HAND-7")
@pytest.mark.parametrize("keepalive_ms", [100, 500])
def test_handover_to_a_target_without_votes_leaves_no_gap(keepalive_ms: int) -> None:
    """Only the owner hears the target. With short intervals, a handover times out before a claim without votes does."""
    world = voting("abcd", Quorum.MAJORITY, keepalive_ms=keepalive_ms)
    since = world.now
    world.cut = {("b", "c"), ("b", "d")}
    hand_over(world, "force standby")
    world.run(D)
    assert Reason.NO_QUORUM in reasons(world, "b", since), transcript(world)
    assert world.without_holder_ms(since) == 0, transcript(world)


@pytest.mark.parametrize("cut_ms", [1, 25, 45, 70])
def test_partition_during_a_handover(cut_ms: int) -> None:
    world = voting("abc", Quorum.MAJORITY, dead_ms=4 * D, init_dead_ms=4 * D)
    hand_over(world, "force standby")
    world.run(cut_ms)
    since = cut(world, "a", "bc")
    world.run(5 * D)
    assert world.holders() == {"b"}, transcript(world)
    assert world.overlap_ms(since) <= 3_200


def test_rolling_restart_hands_the_group_over() -> None:
    world = voting()
    since = world.now
    for name in "ba":
        world.hosts[name].terminate()
        world.run(1_000)
        world.hosts[name].start()
        world.run(1_000)
    assert world.without_holder_ms(since) == 0, transcript(world)


@pytest.mark.parametrize("quorum", [Quorum.MAJORITY, Quorum.WITNESS])
def test_new_group_is_not_claimed_before_a_quorum_knows_it(quorum: Quorum) -> None:
    """The claim would get no vote, and would be given up and repeated every second, each time with a new epoch."""
    world = voting("ab", quorum)
    groups = (*world.hosts["a"].config.groups, group("new", address=SECOND))
    since = world.now
    reconfigure(world, "a", groups=groups)
    world.run(4 * D)
    assert not moves(world, since), transcript(world)
    reconfigure(world, "b", groups=groups)
    world.run(D)
    assert [(name, reason) for _, name, reason in moves(world, since)] == [("a", Reason.FIRST_CLAIM)]


# -- the list of members


@pytest.mark.rule("QUORUM-12")
@pytest.mark.parametrize("fresh", [False, True])
def test_added_member_does_not_create_a_second_quorum(fresh: bool) -> None:
    """Two members become three. The owner is cut off before it learns of that, and keeps the vote of the witness.

    `fresh`: the new member has never seen the list of two.
    """
    world = voting("abc", groups=[group(members="ab")], init_dead_ms=D)
    since = cut(world, "a", "bc")
    if fresh:
        world.hosts["c"].kill()
    world.run(D)
    written = len(world.witness.writes)
    while len(world.witness.writes) == written:
        world.run(10)
    for name in "bc":
        reconfigure(world, name, groups=(group(members="abc"),))
    if fresh:
        world.hosts["c"].start()
    world.run(SETTLED + W)
    assert len(world.holders()) <= 1, transcript(world)
    assert world.overlap_ms(since) == 0


@pytest.mark.rule("QUORUM-12")
@pytest.mark.parametrize("members", ["abcde", "acde"])
def test_member_that_returns_with_the_former_list_does_not_create_a_second_quorum(members: str) -> None:
    """The list changes while b is stopped. It returns on the side of c, which has the old list, too."""
    world = voting("abcde", Quorum.MAJORITY, groups=[group(members="abc")])
    world.hosts["b"].terminate()
    world.run(K)
    since = cut(world, "ade", "bc")
    for name in "ade":
        reconfigure(world, name, groups=(group(members=members),))
    world.run(SETTLED)
    world.hosts["b"].start()
    world.run(SETTLED)
    assert world.holders() == {"b"}, transcript(world)
    assert world.overlap_ms(since) == 0


@pytest.mark.rule("QUORUM-12")
def test_member_that_restarts_with_the_new_list_does_not_vote_for_one_with_the_former_list() -> None:
    """Three members become five. Member c does not learn of that, and is then cut off with b, which restarts."""
    world = voting("abcde", Quorum.MAJORITY, groups=[group(members="abc")])
    for name in "abde":
        reconfigure(world, name, groups=(group(members="abcde"),))
    world.run(2 * D)
    since = cut(world, "ade", "bc")
    world.hosts["b"].kill()
    world.hosts["b"].start()
    world.run(2 * SETTLED)
    assert world.holders() == {"a"}, transcript(world)
    assert world.overlap_ms(since) == 0


@pytest.mark.rule("QUORUM-12")
def test_removed_members_can_stop() -> None:
    """Before that, they report that they know the new list."""
    world = voting("abc", Quorum.MAJORITY)
    since = world.now
    for name in "abc":
        reconfigure(world, name, groups=(group(members="a"),))
    world.run(2 * D)
    for name in "bc":
        world.hosts[name].terminate()
    world.run(SETTLED)
    assert world.holders() == {"a"}, transcript(world)
    assert world.without_holder_ms(since) == 0


@pytest.mark.rule("QUORUM-12")
def test_dead_member_can_be_replaced() -> None:
    world = voting("abc", groups=[group(members="ab")])
    world.hosts["b"].power_off()
    world.run(SETTLED)
    for name in "ac":
        reconfigure(world, name, groups=(group(members="ac"),))
    world.run(SETTLED + W)
    since = world.now
    world.hosts["a"].power_off()
    world.run(SETTLED)
    assert world.holders() == {"c"}, transcript(world)
    assert world.overlap_ms(since) == 0


@pytest.mark.rule("QUORUM-12")
def test_members_vote_after_a_restore_of_the_api_server() -> None:
    """The list of voters changed in generation 3. Then the API server is restored from a backup with generation 2."""
    world = voting("abc", groups=[group(members="ab")])
    for generation, change in ((3, {"groups": (group(members="abc"),)}), (2, {})):
        for name in "abc":
            reconfigure(world, name, generation=generation, **change)
        world.run(SETTLED)
    since = world.now
    world.hosts["a"].power_off()
    world.run(SETTLED)
    assert world.holders() == {"b"}, transcript(world)
    assert world.overlap_ms(since) == 0


def test_quorum_can_be_enabled_at_runtime() -> None:
    """The group stays where it is, and the rule is in force as soon as the members hear each other."""
    world = cluster("ab", keepalive_ms=K, dead_ms=D, init_dead_ms=2 * D)
    since = world.now
    for name in "ab":
        reconfigure(world, name, quorum=Quorum.WITNESS)
        world.run(300)
    world.run(D)
    assert moves(world, since) == []
    assert world.without_holder_ms(since) == 0
    world.witness.away = True
    cut(world, "a", "b")
    world.run(SETTLED)
    assert world.holders() == set(), transcript(world)


def test_quorum_can_be_disabled_at_runtime() -> None:
    world = voting()
    since = world.now
    for name in "ab":
        reconfigure(world, name, quorum=Quorum.NONE)
    world.run(3 * D)
    assert moves(world, since) == []
    assert world.without_holder_ms(since) == 0


def test_frames_have_no_votes_without_a_quorum_rule() -> None:
    world = cluster("ab")
    world.tape = []
    world.run(2 * K)
    frames = [wire.unseal(data, CLUSTER_ID, KEYRING) for _, _, data in world.tape]
    assert {peer.votes for frame in frames for peer in frame.peers} == {0}  # type: ignore[union-attr]


@pytest.mark.rule("QUORUM-14")
def test_next_owner_gets_the_vote_of_a_leaving_holder() -> None:
    """Two agents are restarted one after the other, as in an upgrade, and the second one does not come back."""
    world = voting()
    world.hosts["b"].power_off()
    world.run(W)
    assert world.witness.lease.holder == "a"
    world.hosts["b"].start()
    while world.history.states["g"].get("b") is not State.STANDBY:
        world.run(10)
    since = world.now
    world.hosts["a"].terminate()
    world.run(SETTLED)
    assert world.holders() == {"b"}, transcript(world)
    assert world.without_holder_ms(since) == 0, transcript(world)
    assert world.overlap_ms(since) <= 100
    assert world.witness.lease.holder == "b"


@pytest.mark.parametrize("members", ["abcd", "abcde"])
def test_majority_gets_an_owner_if_one_of_its_members_still_hears_the_former_owner(members: str) -> None:
    """b reports that a is alive. The last frame that the others have of a says that it owns the group."""
    world = voting(members, Quorum.MAJORITY)
    cut(world, "a", members[2:])
    world.run(SETTLED)
    assert world.holders() == {"b"}, transcript(world)


@pytest.mark.rule("HAND-16")
def test_target_without_a_quorum_does_not_act_on_the_same_go_again() -> None:
    """Seed 1/53/quorum/fast: it claimed again in the step of its release, so the giver never learned of the failure."""
    world = cluster("abcde", quorum=Quorum.MAJORITY, dead_ms=5_000)
    since = world.now
    hand_over(world, "force standby")
    world.cut = {(voter, "b") for voter in "cde"}
    world.run(1_500)
    assert [who for _, who, _ in moves(world, since)] == ["b"], transcript(world)
    assert world.owners() == world.holders() == {"a"}, transcript(world)


@pytest.mark.rule("SKEW-10")
def test_claim_without_votes_adds_no_address_when_its_group_is_renamed() -> None:
    """Seed 1/85/quorum/fast: the member added the address for the new group, and another one claimed the old group."""
    world = voting("abc", Quorum.MAJORITY, delay_ms=(2, 2))
    world.hosts["a"].power_off()
    while world.owners() != {"b"}:
        world.run(1)
    assert world.holders() == set()
    since = world.now
    renamed = (group("renamed", members="abc"),)
    reconfigure(world, "b", groups=renamed)
    world.run(100)
    assert "b" not in world.holders(), transcript(world)
    reconfigure(world, "c", groups=renamed)
    world.run(SETTLED)
    assert world.holders() == {"b"}, transcript(world)
    assert world.overlap_ms(since) <= 100, transcript(world)
