"""A new configuration changes the addresses of owned groups (docs/protocol.md section 19)."""

from __future__ import annotations

import dataclasses

import msgspec
import pytest

from sim.build import SHARED, group
from sim.cluster import D, K, cluster, moves, reconfigure, transcript
from sim.schedules import sampled
from sim.world import World
from vyos_agent.core.events import Forced
from vyos_api.agent.node_config import Address, Group
from vyos_api.states import Force, Quorum, State

HANDED_MS = 20 + 2 + 2 * 3 + 5
"""20 ms after the new owner reported that it holds the address, plus the frame's delay and two netlink calls."""
SECOND, THIRD = Address("192.168.0.124", 24, "eth0"), Address("192.168.0.125", 24, "eth0")


def groups(
    g: tuple[Address, ...], h: tuple[Address, ...], *, first: str = "abc", second: str = "bac"
) -> tuple[Group, ...]:
    """Return two groups: `g`, which a owns, and `h`, which b owns."""
    return (
        msgspec.structs.replace(group("g", members=first), addresses=g),
        msgspec.structs.replace(group("h", members=second), addresses=h),
    )


def started(*, check: bool = True) -> World:
    world = cluster("abc", groups=groups((SHARED, SECOND), (THIRD,)), check=check)
    assert (world.owners("g"), world.owners("h")) == ({"a"}, {"b"}), transcript(world)
    return world


def reported(world: World) -> list[list[tuple[str, str | None]]]:
    """Return the groups and their owners that each member reports."""
    nodes = [host.node for host in world.hosts.values()]
    return [[(g.name, g.owner) for g in node.report().groups] for node in nodes if node is not None]


@pytest.mark.parametrize("order", sampled(["abc", "cab", "acb", "bca"]))
@pytest.mark.parametrize("late_ms", [0, K, D - K])
@pytest.mark.parametrize("numbered", [True, False])
def test_address_moves_to_a_group_of_another_owner_without_a_gap(order: str, late_ms: int, numbered: bool) -> None:
    """Some member always holds the address. Without a generation (manifest files) all members change at once."""
    world = started(check=numbered)  # the invariants use the newest generation
    since = world.now
    for name in order:
        change = {} if numbered else {"generation": 1}
        reconfigure(world, name, groups=groups((SHARED,), (THIRD, SECOND)), **change)
        world.run(late_ms if numbered else 100)
    world.run(2 * D)
    assert world.holders(SECOND) == {"b"}, transcript(world)
    assert world.without_holder_ms(since, SECOND) == 0, transcript(world)
    assert world.overlap_ms(since, SECOND) <= (HANDED_MS if numbered else 200 + 500 + HANDED_MS)
    assert world.holders(SHARED) == {"a"}
    assert moves(world, since) == []


def test_moved_address_is_released_if_its_new_owner_never_adds_it() -> None:
    world = started()
    world.hosts["b"].kernel.refuses.add(SECOND)
    world.hosts["c"].kernel.refuses.add(SECOND)
    for name in "abc":
        reconfigure(world, name, groups=groups((SHARED,), (THIRD, SECOND), second="bc"))
    world.run(world.hosts["a"].config.init_dead_ms + 2 * D)
    assert world.holders(SECOND) == set(), transcript(world)


def test_moved_address_that_its_former_owner_cannot_keep() -> None:
    """The kernel of its holder refuses it during the move, so there may be a moment without a holder."""
    world = started()
    for target in "ab":
        world.hosts[target].feed(Forced(Force.ACTIVE, "h"))
        world.run(D)
    world.hosts["a"].kernel.refuses.update((SHARED, SECOND))
    for name in "abc":
        reconfigure(world, name, groups=groups((SHARED,), (THIRD, SECOND)))
        world.run(2 * K)
    world.run(2 * D)
    assert world.holders(SECOND) == {"b"}, transcript(world)


def test_address_moved_back_during_the_move_is_kept() -> None:
    world = started()
    since = world.now
    reconfigure(world, "a", groups=groups((SHARED,), (THIRD, SECOND)))
    world.run(K)
    for name in "abc":
        reconfigure(world, name, groups=groups((SHARED, SECOND), (THIRD,)), generation=3)
    world.run(2 * D)
    assert world.holders(SECOND) == {"a"}
    assert world.without_holder_ms(since, SECOND) == 0, transcript(world)
    assert world.overlap_ms(since, SECOND) == 0


@pytest.mark.parametrize("removed", ["group", "address"])
def test_address_removed_from_the_configuration_during_a_move_is_released(removed: str) -> None:
    world = started()
    reconfigure(world, "a", groups=groups((SHARED,), (THIRD, SECOND)))
    world.run(K)
    assert world.holders(SECOND) == {"a"}
    left = groups((SHARED,), (THIRD,))[: 1 if removed == "group" else 2]
    for name in "abc":
        reconfigure(world, name, groups=left, generation=3)
    world.run(K)
    assert world.holders(SECOND) == set(), transcript(world)


def test_address_moved_to_a_third_group_during_a_move_is_kept_until_it_is_added() -> None:
    world = started()
    since = world.now
    reconfigure(world, "a", groups=groups((SHARED,), (THIRD, SECOND)))
    world.run(K)
    third = msgspec.structs.replace(group("i", members="cab"), addresses=(SECOND,))
    for name in "abc":
        reconfigure(world, name, groups=(*groups((SHARED,), (THIRD,)), third), generation=3)
    world.run(2 * D)
    assert world.holders(SECOND) == {"c"}, transcript(world)
    assert world.without_holder_ms(since, SECOND) == 0, transcript(world)


@pytest.mark.parametrize("primary", ["abc", "bac"])
def test_renamed_group_keeps_its_addresses(primary: str) -> None:
    """A renamed group keeps its addresses even if it also gets another primary."""
    world = cluster("abc")
    since = world.now
    for name in "abc":
        reconfigure(world, name, groups=(group("renamed", members=primary),))
        world.run(K // 2)
    world.run(2 * D)
    assert world.holders() == world.owners("renamed") == {primary[0]}, transcript(world)
    assert world.without_holder_ms(since) == 0, transcript(world)
    assert world.overlap_ms(since) <= HANDED_MS
    assert reported(world) == [[("renamed", primary[0])]] * 3


@pytest.mark.rule("SKEW-10")
def test_address_is_kept_if_the_new_owners_claim_arrives_through_a_neighbor_first() -> None:
    """Seed 1/209/aligned/any: the old owner took the new one for a member that it does not hear."""
    world = cluster("abc")
    since, renamed = world.now, (group("renamed", members="bca"),)
    for name in "ac":
        reconfigure(world, name, groups=renamed)
    world.run(K)
    world.cut = {("b", "a")}
    reconfigure(world, "b", groups=renamed)
    world.run(80)
    assert world.owners("renamed") == {"b"}, transcript(world)
    assert "a" in world.holders(), transcript(world)
    world.heal()
    world.run(D)
    assert world.holders() == {"b"}, transcript(world)
    assert world.without_holder_ms(since) == 0, transcript(world)


def test_removed_group_ends_although_another_group_of_its_owner_has_its_address() -> None:
    world = started()
    since = world.now
    for name in "abc":
        reconfigure(world, name, groups=groups((SHARED,), (THIRD, SECOND))[1:])
    world.run(2 * D)
    for name in "abc":
        reconfigure(world, name, groups=(msgspec.structs.replace(group("i", members="bac"), addresses=(SECOND,)),))
    world.run(2 * D)
    assert world.without_holder_ms(since, SECOND) == 0, transcript(world)
    assert reported(world) == [[("i", "b")]] * 3


@pytest.mark.parametrize("numbered", [True, False])
def test_late_member_does_not_claim_a_renamed_group_by_its_former_name(numbered: bool) -> None:
    world = cluster("abc", check=False)  # the invariants expect every member to have the change by now
    since = world.now
    for name in "ab":
        reconfigure(world, name, groups=(group("renamed", members="abc"),), generation=2 if numbered else 1)
    world.run(world.hosts["a"].config.init_dead_ms + 3 * D)
    assert world.overlap_ms(since) == world.without_holder_ms(since) == 0, transcript(world)


def test_member_that_was_off_does_not_claim_a_renamed_group_by_its_former_name() -> None:
    world = cluster("abc", check=False)  # the invariants expect every member to have the change by now
    world.hosts["c"].power_off()
    world.run(D)
    since = world.now
    for name in "ab":
        reconfigure(world, name, groups=(group("renamed", members="abc"),))
    world.run(5 * D)
    world.hosts["c"].start()
    world.run(7 * D)
    assert world.overlap_ms(since) == 0, transcript(world)
    reconfigure(world, "c", groups=(group("renamed", members="abc"),))
    world.run(2 * D)
    assert reported(world) == [[("renamed", "a")]] * 3


def test_minority_does_not_keep_the_addresses_of_a_group_that_comes_back() -> None:
    world = cluster("abc", check=False, quorum=Quorum.MAJORITY)
    since, former = world.now, world.hosts["a"].config.groups
    reconfigure(world, "a", groups=(group("renamed", members="abc"),))
    world.run(K)
    for name in "abc":
        reconfigure(world, name, groups=former, generation=3)
    world.partition("a", "bc")
    world.run(7 * D)
    assert world.holders() == {"b"}
    assert world.overlap_ms(since) == 0, transcript(world)


@pytest.mark.parametrize("after_ms", [0, 2, K, 2 * D])
@pytest.mark.parametrize("informed", ["a", "ab", "abc"])
def test_group_that_gets_its_former_name_back_keeps_its_addresses(informed: str, after_ms: int) -> None:
    world = cluster("abc")
    since, former = world.now, world.hosts["a"].config.groups
    for name in informed:
        reconfigure(world, name, groups=(group("renamed", members="abc"),))
    world.run(after_ms)
    for name in "abc":
        reconfigure(world, name, groups=former, generation=3)
    world.run(world.hosts["a"].config.init_dead_ms + 3 * D)
    assert world.without_holder_ms(since) == 0, transcript(world)
    assert world.overlap_ms(since) <= HANDED_MS
    assert reported(world) == [[(former[0].name, *world.holders())]] * 3


@pytest.mark.parametrize("change", [{"prefix": 16}, {"broadcast": "192.168.0.254"}, {"interface": "eth1"}])
def test_changed_form_of_an_address_is_not_a_new_address(change: dict[str, object]) -> None:
    """The owner changes the address at once, because no other member can hold it."""
    world = cluster("abc", interfaces=("eth0", "eth1"))
    new = dataclasses.replace(SHARED, **change)  # type: ignore[arg-type]
    reconfigure(world, "a", groups=(msgspec.structs.replace(group(members="abc"), addresses=(new,)),))
    world.run(K + 50)
    assert world.holders(new) == {"a"}, transcript(world)


def test_killed_former_owner_leaves_a_moved_address_only_for_its_lifetime() -> None:
    world = started()
    reconfigure(world, "a", groups=groups((SHARED,), (THIRD, SECOND)))
    reconfigure(world, "b", groups=groups((SHARED,), (THIRD, SECOND)))
    world.run(2 * K)
    world.hosts["a"].kill()
    since = world.now
    reconfigure(world, "c", groups=groups((SHARED,), (THIRD, SECOND)))
    world.run(2 * D)
    assert world.holders(SECOND) == {"b"}, transcript(world)
    assert world.overlap_ms(since, SECOND) <= 1_000 + 1_100 + 50


def test_former_owner_that_loses_its_link_releases_a_moved_address() -> None:
    """The old owner stands by for the group that the address belongs to now, and its kernel needs a moment."""
    world = started()
    world.hosts["a"].netlink_ms = (20, 20)
    for name in "ab":
        reconfigure(world, name, groups=groups((SHARED,), (THIRD, SECOND)))
    world.run(K)
    assert world.holders(SECOND) == {"a"}, "c does not know the configuration yet"
    world.network.deaf.add(("a", "eth0"))
    world.quiet.may_move(None)
    world.hosts["a"].kernel.set_carrier("eth0", up=False)
    world.run(2 * D)
    assert "a" not in world.holders(SECOND), transcript(world)


@pytest.mark.parametrize("late_ms", sampled(range(0, K, 20)))
def test_former_owner_with_a_slow_kernel_can_be_standby_with_a_moved_address(late_ms: int) -> None:
    """The old owner kept the address for the owner of its new group, which has added it."""
    world = started()
    world.hosts["a"].netlink_ms = (20, 20)
    world.hosts["a"].netlink_bounds_ms.append(20)
    for name in "abc":
        reconfigure(world, name, groups=groups((SHARED,), (THIRD, SECOND)))
        world.run(late_ms)
    world.run(D)
    assert world.holders(SECOND) == {"b"}, transcript(world)


def test_owner_with_the_old_configuration_announces_a_moved_address() -> None:
    """In the old configuration, the address belongs to the group of this owner (docs/protocol.md [ARP-2])."""
    world = started()
    for name in "bc":
        reconfigure(world, name, groups=groups((SHARED,), (THIRD, SECOND)))
    world.hosts["c"].power_off()
    world.run(D)
    since = world.now
    world.hosts["c"].start()
    world.quiet.may_move(None)
    world.run(K)
    assert world.arp[SECOND] == "a", transcript(world)
    assert world.without_holder_ms(since, SECOND) == 0


@pytest.mark.parametrize("late_ms", sampled(range(0, 200, 20)))
def test_two_groups_exchange_addresses(late_ms: int) -> None:
    """Each owner keeps its former address until the other one holds it (docs/protocol.md [SKEW-10])."""
    world = started()
    world.network.delay_ms = (20, 20)
    since = world.now
    for name in "bac":
        reconfigure(world, name, groups=groups((SHARED, THIRD), (SECOND,)))
        world.run(late_ms)
    world.run(D)
    assert (world.holders(SECOND), world.holders(THIRD)) == ({"b"}, {"a"}), transcript(world)
    assert world.without_holder_ms(since, SECOND) == world.without_holder_ms(since, THIRD) == 0


def test_moved_address_is_released_although_the_new_owner_lacks_a_later_configuration() -> None:
    world = started()
    for name in "bac":
        reconfigure(world, name, groups=groups((SHARED,), (THIRD, SECOND)))
    since = world.now
    reconfigure(world, "a", announce_count=4)
    world.run(D)
    assert world.holders(SECOND) == {"b"}, transcript(world)
    assert world.overlap_ms(since, SECOND) <= K + 20 + 5


@pytest.mark.parametrize("second", ["bac", "bc"])
@pytest.mark.parametrize("trap", [None, "Hold"])
def test_address_moves_while_its_holder_does_not_hear_the_new_owner(second: str, trap: str | None) -> None:
    """The holder gives it up at once, and its next frame can come before the kernel's answer ([SKEW-10])."""
    world = cluster("abc", groups=groups((SHARED, SECOND), (THIRD,), second=second))
    host = world.hosts["a"]
    world.network.deaf.add(("a", "eth0"))
    world.quiet.may_move(None)
    host.kernel.set_carrier("eth0", up=False)
    host.trap, host.on_trap = trap, lambda: world.at(world.now + 300, host.thaw)
    reconfigure(world, "a", groups=groups((SHARED, THIRD), (SECOND,)))
    world.run(K)
    assert world.holders(SECOND) == set(), transcript(world)


def test_address_moves_after_a_handover_while_a_switch_is_down() -> None:
    """The earlier handover of the new group does not explain why no member holds the address."""
    world = cluster("abc", groups=groups((SHARED, SECOND), (THIRD,), second="abc"))
    world.hosts["a"].feed(Forced(Force.STANDBY, "h"))
    world.run(D)
    assert (world.owners("g"), world.owners("h")) == ({"a"}, {"b"}), transcript(world)
    for name, host in world.hosts.items():
        world.network.deaf.add((name, "eth0"))
        host.kernel.set_carrier("eth0", up=False)
    reconfigure(world, "a", groups=groups((SHARED, THIRD), (SECOND,), second="abc"))
    world.run(K)
    assert world.holders(SECOND) == set(), transcript(world)


@pytest.mark.parametrize("effect", ["Send", "AnnounceAgain"])
def test_configuration_arrives_before_an_effect_of_the_former_one(effect: str) -> None:
    """What a member says and announces agrees with the configuration that it uses."""
    world = started()
    host = world.hosts["a"]

    def arrive() -> None:
        reconfigure(world, "a", groups=groups((SHARED,), (THIRD, SECOND)))
        host.thaw()

    host.trap, host.on_trap = effect, lambda: world.at(world.now, arrive)
    world.run(host.config.announce_refresh_ms + K)
    assert host.seen_generation == 2, transcript(world)


def test_address_moves_to_another_group_during_a_handover() -> None:
    """The old owner's kernel is slow, and still has the address when its new group has another owner."""
    world = started()
    host = world.hosts["a"]
    host.netlink_ms = (20, 20)
    host.netlink_bounds_ms.append(20)
    host.feed(Forced(Force.STANDBY, "g"))
    while world.history.states["g"]["a"] is not State.YIELDING:
        world.run(1)
        assert world.now < 10 * D, transcript(world)
    reconfigure(world, "a", groups=groups((SHARED, THIRD), (SECOND,)))
    world.run(K)
    assert "a" not in world.holders(SECOND), transcript(world)
