"""Elections: relayed reports, ranking, different configurations, links (docs/protocol.md sections 7 to 11)."""

from __future__ import annotations

import itertools

import pytest

from sim.build import config, group
from sim.cluster import D, K, cluster, moves, reasons, reconfigure, transcript
from sim.schedules import sampled
from sim.world import World
from vyos_agent.core.events import Hint, Hinted
from vyos_api.states import Reason, State

pytestmark = pytest.mark.essential


@pytest.mark.parametrize("one_way", [False, True])
@pytest.mark.parametrize("pair", [("a", "c"), ("a", "b"), ("b", "c")])
@pytest.mark.parametrize("seed", sampled(range(3)))
def test_owner_is_unique_while_two_of_three_members_cannot_hear_each_other(
    pair: tuple[str, str], one_way: bool, seed: int
) -> None:
    """The third member hears both: docs/protocol.md [LIFE-2]."""
    world = cluster("abc", seed=seed)
    x, y = pair
    world.cut = {(x, y)} if one_way else {(x, y), (y, x)}
    since = world.now
    world.run(10 * D)
    assert moves(world, since) == [], transcript(world)
    assert world.owners() == {"a"}
    for host in world.hosts.values():
        assert host.node is not None
        assert {p.state for p in host.node.report().peers} == {"Alive"}, "a member that is silent only here is not dead"


@pytest.mark.parametrize("seed", sampled(range(12)))
def test_members_with_a_common_neighbour_have_one_owner(seed: int) -> None:
    """Reports are relayed once. Members with a common neighbour therefore have one owner: docs/protocol.md [LIFE-4]."""
    import random

    rng = random.Random(seed)
    world = cluster("abcde", seed=seed)
    since = world.now
    pairs = list(itertools.permutations("abcde", 2))
    for _ in range(6):
        cut: set[tuple[str, str]] = set()
        for pair in rng.sample(pairs, 10):
            world.network.cut = cut | {pair}
            if world.network.joined("abcde"):
                cut = cut | {pair}
        world.cut = cut
        world.run(rng.randint(K, 2 * D))
    assert moves(world, since) == [], transcript(world)


@pytest.mark.parametrize("orders", [("ab", "ba"), ("ba", "ab")])
@pytest.mark.parametrize("auto_failback", [False, True])
def test_different_member_orders_cause_at_most_one_move(orders: tuple[str, str], auto_failback: bool) -> None:
    """Members disagree about the order of preference: docs/protocol.md [SETTLE-2]."""
    a, b = (group(members=order, auto_failback=auto_failback) for order in orders)
    world = World([config("a", [a]), config("b", [b])], seed=3, delay_ms=(40, 40))
    world.start()
    world.partition("a", "b")
    world.run(3 * D)
    assert world.holders() == {"a", "b"}
    world.heal()
    since = world.now
    world.run(2 * K + 4 * 40)
    assert len(world.owners()) == 1
    world.run(10 * D)
    assert world.without_holder_ms(since) == 0, transcript(world)
    assert len(moves(world, since)) <= 1, transcript(world)
    assert len(world.holders()) == 1


def test_failback_with_different_configurations_does_not_repeat() -> None:
    """Each member's configuration prefers the other member, until b gets that of a: docs/protocol.md [MOVE-1]."""
    prefers_a = group(members="ab", auto_failback=True, delay_ms=0)
    prefers_b = group(members="ba", auto_failback=True, delay_ms=0)
    world = World([config("a", [prefers_b], generation=2), config("b", [prefers_a], generation=1)])
    world.hosts["a"].start()
    world.run(3 * D)
    assert world.owners() == {"a"}
    since = world.now
    world.hosts["b"].start()
    world.run(10 * D)
    assert moves(world, since) == [], transcript(world)
    reconfigure(world, "b", groups=(prefers_b,))
    world.run(D)
    assert [who for _, who, _ in moves(world, since)] == ["b"], transcript(world)


def test_settlement_keeps_the_higher_epoch_before_a_failback() -> None:
    """A settlement ignores autoFailback: docs/protocol.md [SETTLE-2] [EPOCH-3]."""
    world = cluster("abc", auto_failback=True)
    world.partition("a", "bc")
    world.run(2 * D)
    epoch = world.hosts["b"].disk["g"]
    world.heal()
    world.run(2 * K + 20)
    assert Reason.SETTLED in reasons(world, "a")
    since = world.now
    world.run(6 * D)
    assert world.holders() == {"a"}, transcript(world)
    assert world.hosts["a"].disk["g"] > epoch
    assert world.without_holder_ms(since) == 0


@pytest.mark.parametrize(
    ("order", "gap_ms"),
    [
        pytest.param("ab", 0, id="both at once"),
        pytest.param("ab", K, id="the owner one keepalive earlier"),
        pytest.param("ba", 10 * D, id="the standby long before"),
    ],
)
def test_tie_moves_no_group(order: str, gap_ms: int) -> None:
    """Both members lose the monitor, which may itself have failed: docs/protocol.md [MOVE-2]."""
    world = cluster("ab", monitors=("192.0.2.1",))
    since = world.now
    first, second = order
    world.hosts[first].reaches({"192.0.2.1": False})
    world.run(gap_ms)
    world.hosts[second].reaches({"192.0.2.1": False})
    world.run(10 * D)
    assert moves(world, since) == [], transcript(world)
    assert world.holders() == {"a"}


def test_different_monitor_lists_move_no_group() -> None:
    """Numbers of monitors are compared only between equal monitor lists: docs/protocol.md [ELECT-5]."""
    a = group(monitors=("192.0.2.1",))
    b = group(monitors=("192.0.2.1", "192.0.2.2"))
    world = World([config("a", [a]), config("b", [b])])
    world.start()
    world.run(2 * D)
    assert world.owners() == {"a"}, "the ranks decide"
    since = world.now
    world.hosts["a"].reaches({"192.0.2.1": False})
    world.run(10 * D)
    assert moves(world, since) == [], transcript(world)


@pytest.mark.rule("MOVE-12")
def test_failback_with_different_monitor_lists_does_not_repeat() -> None:
    """Member a reaches more monitors than b. Member c has another list, and its rank is between theirs."""
    new, old = (group(members="bca", auto_failback=True, monitors=listed) for listed in (["192.0.2.1"], []))
    world = World([config("a", [new]), config("b", [new]), config("c", [old])])
    world.start()
    world.run(2 * D)
    since = world.now
    world.hosts["b"].reaches({"192.0.2.1": False})
    world.run(10 * D)
    assert [who for _, who, _ in moves(world, since)] == ["a", "c"], transcript(world)


def test_flapping_monitor_moves_no_group() -> None:
    """Another member must reach more monitors without interruption: docs/protocol.md [MOVE-1]."""
    world = cluster("ab", monitors=("192.0.2.1",))
    since = world.now
    for i in range(40):
        world.hosts["a"].reaches({"192.0.2.1": bool(i % 2)})
        world.run(K)
    world.run(4 * D)
    assert moves(world, since) == [], transcript(world)


def test_removed_member_that_still_owns_the_group_counts_as_owner() -> None:
    """The owner does not receive the configuration that removes it: docs/protocol.md [LIFE-6]."""
    world = cluster("abc")
    for name in "bc":
        reconfigure(world, name, groups=(group(members="bc"),))
    since = world.now
    world.run(10 * D)
    assert moves(world, since) == [], transcript(world)
    assert world.holders() == {"a"}
    reconfigure(world, "a", groups=(group(members="bc"),))
    world.run(4 * D)
    assert world.holders() == {"b"}
    assert world.overlap_ms(since) <= 2 + 5 + 20 + 6 + 5


@pytest.mark.parametrize("seed", sampled(range(4)))
def test_switch_reboot_moves_no_group(seed: int) -> None:
    """All links fail, and return one after the other: docs/protocol.md [LINK-1] [LINK-2]."""
    world = cluster("abc", seed=seed)
    since = world.now
    for name in "abc":
        world.network.deaf.add((name, "eth0"))
        world.hosts[name].kernel.set_carrier("eth0", up=False)
    world.run(2 * D + seed * 100)
    for name in "cba":
        world.network.deaf.discard((name, "eth0"))
        world.hosts[name].kernel.set_carrier("eth0", up=True)
        world.run(50)
    world.run(3 * D)
    assert len(world.owners()) == 1
    assert world.holders() == world.owners(), transcript(world)
    assert len({who for _, who, _ in moves(world, since)} - {"a"}) == 0, transcript(world)
    assert Reason.LINK_LOST not in reasons(world, "a", since)


@pytest.mark.parametrize("seed", sampled(range(3)))
def test_simultaneous_candidates_claim_one_after_the_other(seed: int) -> None:
    """All members become candidates at the same time, and one claims the group: docs/protocol.md [ELECT-12]."""
    world = cluster("abc", maintenance="abc", seed=seed)
    assert world.holders() == set()
    since = world.now
    for name in "cab":
        reconfigure(world, name, groups=(group(members="abc"),))
    world.run(2 * D)
    assert [who for _, who, _ in moves(world, since)] == ["a"], transcript(world)
    assert world.holders() == {"a"}


@pytest.mark.parametrize("dead", ["a", "ab", "abc"])
def test_only_the_best_candidate_claims(dead: str) -> None:
    """The best candidate takes over, with one claim: docs/protocol.md [ELECT-6]."""
    world = cluster("abcde")
    since = world.now
    for name in dead:
        world.hosts[name].power_off()
    world.run(D + K + 5 * (K + 50))
    best = "abcde"[len(dead)]
    assert [who for _, who, _ in moves(world, since)] == [best], transcript(world)


def test_epoch_is_saved_with_each_claim() -> None:
    """The members are switched off in turn: docs/protocol.md [EPOCH-1]."""
    world = cluster("ab")
    for name in "abab":
        world.hosts[name].power_off()
        world.run(2 * D)
        world.hosts[name].start()
        world.run(2 * D)
    epoch = min(h.disk["g"] for h in world.hosts.values())
    assert epoch >= 4
    for host in world.hosts.values():
        host.power_off()
    world.run(D)
    world.start()
    world.run(2 * D)
    assert min(h.disk["g"] for h in world.hosts.values()) > epoch


def test_owner_raises_its_epoch_above_a_higher_one_without_a_move() -> None:
    """The epoch comes from a frame or from the status: docs/protocol.md [EPOCH-2]."""
    world = cluster("abc")
    since = world.now
    world.hosts["c"].feed(Hinted({"g": Hint(40)}))
    world.run(2 * K)
    assert world.hosts["a"].disk["g"] == 41, transcript(world)
    world.hosts["a"].feed(Hinted({"g": Hint(90)}))
    world.run(2 * K)
    assert {h.disk["g"] for h in world.hosts.values()} == {91}
    assert moves(world, since) == []
    assert world.without_holder_ms(since) == 0
    assert world.history.states["g"]["a"] is State.OWNER
