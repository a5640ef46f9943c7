"""The restart of the only living member (docs/protocol.md [ADOPT-8])."""

from __future__ import annotations

import pytest

from sim.build import SHARED
from sim.cluster import D, K, cluster, moves
from sim.ports import DEFAULT_DEAD_MS, HOSTS, connect, smallest
from sim.world import World

INIT = 30_000


def survivor(neighbors: int = 1) -> World:
    world = cluster(init_dead_ms=INIT)
    connect(world, HOSTS[:neighbors])
    world.hosts["b"].power_off()
    world.run(INIT + 2 * D)
    return world


def wait_after_start(world: World) -> int:
    """Start a, and return after how many milliseconds it claims the group."""
    since_ms = world.now
    world.hosts["a"].start()
    world.run(INIT + 2 * D)
    ((at_ms, _, _),) = moves(world, since_ms)
    return at_ms - since_ms


@pytest.mark.rule("ADOPT-8")
@pytest.mark.parametrize("end", ["terminate", "kill"])
@pytest.mark.parametrize(("neighbors", "wait_ms"), [(1, 1_000), (0, D)], ids=["port works", "port may be deaf"])
def test_sole_owner_listens_only_briefly(end: str, neighbors: int, wait_ms: int) -> None:
    world = survivor(neighbors)
    getattr(world.hosts["a"], end)()
    world.run(2 * D)
    assert wait_ms <= wait_after_start(world) < wait_ms + K


@pytest.mark.rule("ADOPT-8")
def test_sole_owner_listens_only_briefly_soon_after_its_peer_was_stopped() -> None:
    world = smallest(neighbors=0)
    for name in "ba":
        world.hosts[name].terminate()
        world.run(5_000)
    assert wait_after_start(world) < 1_500


@pytest.mark.rule("ADOPT-8")
@pytest.mark.parametrize("later_ms", [-1_500, 0, 900, 1_100])
def test_sole_owner_and_a_peer_that_start_together_never_both_hold(later_ms: int) -> None:
    world = survivor()
    world.hosts["a"].terminate()
    world.run(D)
    since_ms = world.now
    world.at(since_ms + 2_000, world.hosts["a"].start)
    world.at(since_ms + 2_000 + later_ms, world.hosts["b"].start)
    world.run(4 * D)
    assert (len(moves(world, since_ms)), world.overlap_ms(since_ms)) == (1, 0)


@pytest.mark.rule("ADOPT-8")
def test_sole_owner_leaves_the_group_to_a_peer_that_has_claimed_it_meanwhile() -> None:
    world = smallest(init_dead_ms=DEFAULT_DEAD_MS)
    world.hosts["b"].power_off()
    world.run(3 * DEFAULT_DEAD_MS)
    world.hosts["a"].freeze()
    world.hosts["b"].start()
    world.run(DEFAULT_DEAD_MS - 1_000)
    world.hosts["a"].kill()
    world.run(2_000)
    assert world.owners() == {"b"}
    world.hosts["a"].start()
    since_ms = world.now
    world.run(DEFAULT_DEAD_MS)
    assert moves(world, since_ms) == []


@pytest.mark.rule("ADOPT-8")
@pytest.mark.parametrize("case", ["reboot", "carrier", "late", "peer was alive"])
def test_other_starts_wait_for_the_initial_dead_interval(case: str) -> None:
    world = survivor()
    host = world.hosts["a"]
    if case == "peer was alive":
        world.hosts["b"].start()
        world.run(D)
    host.terminate()
    world.run(INIT + D if case == "late" else D)
    world.hosts["b"].power_off()
    if case == "reboot":
        host.power_off()
    if case == "carrier":
        host.kernel.set_carrier("eth0", up=False)
        host.kernel.set_carrier("eth0", up=True)
    assert wait_after_start(world) >= INIT


def test_member_announces_nothing_after_a_short_power_cut() -> None:
    """`make sim SEED=373721928` found that the model passed a peer's announcement to the daemon from before the cut."""
    world = cluster(asks_first=True)
    world.partition("a", "b")
    world.run(D + 100)
    world.hosts["b"].power_off()
    world.run(K)
    world.hosts["b"].start()
    world.heal()
    world.neighbors.announced(world.hosts["a"], SHARED)
    world.run(D)
    assert world.holders() == {"a"}
