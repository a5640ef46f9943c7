"""Members receive a new configuration at different times (docs/protocol.md section 19)."""

from __future__ import annotations

import dataclasses

import pytest
from msgspec import structs

from sim.build import group
from sim.cluster import D, K, cluster, moves, reasons, reconfigure, transcript
from vyos_agent.core.events import Hint, Hinted
from vyos_api.agent.node_config import Address
from vyos_api.states import Reason, State

LATE_MS = D - 2 * K
"""When the last member receives the new configuration: after two keepalives, but within the dead interval."""


@pytest.mark.parametrize(("members", "target"), [("bc", "b"), ("cb", "c")])
@pytest.mark.parametrize("first", ["a", "c"])
def test_removed_owner_waits_for_the_heir_of_the_new_configuration(members: str, target: str, first: str) -> None:
    """The target receives its configuration last. The other member already has it, but is not the target."""
    world = cluster("abc")
    since = world.now
    late = target
    for name in sorted(set("abc") - {late}, key=lambda n: n != first):
        reconfigure(world, name, groups=(group(members=members),))
        world.run(K // 2)
    world.run(LATE_MS - K)
    assert world.holders() == {"a"}, transcript(world)
    reconfigure(world, late, groups=(group(members=members),))
    world.run(2 * K)
    assert [who for _, who, _ in moves(world, since)] == [target], transcript(world)
    assert world.without_holder_ms(since) == 0
    assert Reason.REMOVED in reasons(world, "a", since)


def test_removed_owner_waits_only_for_the_heir() -> None:
    world = cluster("abc")
    since = world.now
    for name in "ba":
        reconfigure(world, name, groups=(group(members="bc"),))
    world.run(K)
    assert world.owners() == {"b"}, transcript(world)
    assert world.without_holder_ms(since) == 0


def test_removed_owner_waits_at_most_a_dead_interval() -> None:
    """The target cannot reach the API server. The group goes to the member that has the new configuration."""
    world = cluster("abc")
    since = world.now
    for name in "ac":
        reconfigure(world, name, groups=(group(members="bc"),))
    world.run(D - 100)
    assert world.holders() == {"a"}, transcript(world)
    world.run(100 + K)
    assert world.owners() == {"c"}, transcript(world)
    assert world.without_holder_ms(since) == 0


@pytest.mark.parametrize("knows", ["b", "c"])
def test_takeover_during_a_configuration_change_follows_the_ranks(knows: str) -> None:
    """The ranks in the old and the new configuration are 1 and 0 for b, and 2 and 1 for c."""
    world = cluster("abc")
    reconfigure(world, knows, groups=(group(members="bc"),))
    world.run(K)
    since = world.now
    world.hosts["a"].power_off()
    world.run(2 * D)
    assert [who for _, who, _ in moves(world, since)] == ["b"], transcript(world)


def test_two_best_candidates_settle_with_their_first_frames() -> None:
    """Only c knows the new order, in which it comes before b. Frames are slow at this moment."""
    world = cluster("abc", guarded=True)
    reconfigure(world, "c", groups=(group(members="acb"),))
    world.run(K)
    world.network.weather.reorder, world.network.weather.late_ms = 1.0, 100
    since = world.now
    world.hosts["a"].kill()
    world.run(2 * D)
    assert {who for _, who, _ in moves(world, since)} == {"b", "c"}, transcript(world)
    assert 0 < world.overlap_ms(since) <= 2 * 100, transcript(world)
    assert len(world.holders()) == 1


# -- an epoch that another member claims in the status


def test_old_owner_reads_the_new_one_in_the_status_before_it_hears_it() -> None:
    """After a partition, the old owner first reads the other side's epoch in the status, then hears its frames."""
    world = cluster("ab")
    world.partition("a", "b")
    world.quiet.may_move(None)
    world.run(2 * D)
    assert world.owners() == {"a", "b"}
    epoch = world.hosts["b"].disk["g"]
    world.hosts["a"].feed(Hinted({"g": Hint(epoch, "b")}))
    world.run(K // 2)
    assert world.hosts["a"].disk["g"] < epoch, "frames settle the ownership"
    since = world.now
    world.heal()
    world.quiet.may_move(None)
    world.run(D)
    assert world.owners() == world.holders() == {"b"}, transcript(world)
    assert moves(world, since) == []
    assert world.hosts["b"].disk["g"] == epoch


def test_owners_do_not_raise_their_epochs_alternately_during_a_partition() -> None:
    """Both sides reach the API server, and read each other's epoch in the status."""
    world = cluster("ab")
    world.partition("a", "b")
    world.quiet.may_move(None)
    world.run(2 * D)
    epoch = world.hosts["b"].disk["g"]
    world.hosts["a"].feed(Hinted({"g": Hint(epoch, "b")}))
    world.run(10 * D)
    assert world.hosts["a"].disk["g"] < epoch
    world.heal()
    world.quiet.may_move(None)
    world.run(D)
    assert world.owners() == {"b"}, transcript(world)


def test_epoch_is_raised_above_the_claim_of_a_dead_member_after_a_dead_interval() -> None:
    """The status still names an old owner, which this owner has never heard."""
    world = cluster("ab")
    world.hosts["b"].power_off()
    world.hosts["a"].power_off()
    world.run(D)
    world.hosts["a"].disk.clear()
    world.hosts["a"].start()
    world.run(4 * D)
    assert world.owners() == {"a"}
    world.hosts["a"].feed(Hinted({"g": Hint(40, "b")}))
    world.run(D - K)
    assert world.hosts["a"].disk["g"] < 40
    world.run(2 * K)
    assert world.hosts["a"].disk["g"] == 41, transcript(world)
    assert world.history.states["g"]["a"] is State.OWNER


def test_epoch_is_raised_above_a_released_claim_as_soon_as_its_member_is_heard() -> None:
    """The member that the status names is alive, and reports that it owns nothing."""
    world = cluster("ab")
    since = world.now
    world.hosts["a"].feed(Hinted({"g": Hint(40, "b")}))
    world.run(2 * K + 50)
    assert world.hosts["a"].disk["g"] == 41, transcript(world)
    assert moves(world, since) == []
    assert reasons(world, "a", since) == [Reason.EPOCH_RAISED]


@pytest.mark.parametrize("knows", ["b", "c"])
def test_leaving_owner_hands_over_to_the_best_member_of_any_generation(knows: str) -> None:
    """A member leaves during a change of the configuration that it has not received."""
    world = cluster("abc")
    since = world.now
    reconfigure(world, knows, groups=(group(members="bc"),))
    world.run(K)
    world.hosts["a"].terminate()
    world.quiet.may_move(None)
    world.run(3 * K)
    assert [who for _, who, _ in moves(world, since)] == ["b"], transcript(world)


def test_address_that_is_kept_during_a_hook_is_announced_after_it() -> None:
    """The group is renamed twice, the second time just after its address has moved ([SKEW-10], [ARP-7])."""
    world = cluster(settle=False)
    world.hosts["b"].hooks_ms = {"before-acquire": 1_900}
    world.run(10 * D)  # the invariant "the owner announces" applies only after the cluster has settled
    since = world.now
    for name in "ab":
        reconfigure(world, name, groups=(group("second", members="ba"),))
    while world.holders() != {"b"}:
        assert world.now < since + 2 * D, transcript(world)
        world.run(1)
    for name in "ab":
        reconfigure(world, name, groups=(group("third", members="ba"),))
    world.run(2 * D)
    assert world.holders() == {"b"}, transcript(world)
    assert world.without_holder_ms(since) == 0


@pytest.mark.rule("SKEW-2", "SKEW-11")
def test_moved_address_goes_on_waiting_when_a_second_edit_changes_its_prefix() -> None:
    first, second, moved = (Address(f"192.168.0.{number}", 24, "eth0") for number in (10, 11, 12))
    narrowed = dataclasses.replace(moved, prefix=25)
    source = group("source", "ab", address=first)
    target = group("target", "ba", address=second)
    world = cluster(groups=[structs.replace(source, addresses=(first, moved)), target], check=False)

    def move(name: str, address: Address) -> None:
        reconfigure(world, name, groups=(source, structs.replace(target, addresses=(second, address))))
        world.run(D)

    move("b", moved)
    move("b", narrowed)
    world.run(4 * D)
    assert (world.holders(moved), world.holders(narrowed)) == ({"a"}, set()), transcript(world)
    move("a", moved)
    move("a", narrowed)
    assert (world.holders(moved), world.holders(narrowed)) == (set(), {"b"}), transcript(world)
