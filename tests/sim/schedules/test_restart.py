"""The restart of the only living member (docs/protocol.md [ADOPT-8])."""

from __future__ import annotations

import pytest

from sim.build import SHARED
from sim.cluster import D, K, cluster, moves
from sim.world import World

INIT = 30_000


def survivor() -> World:
    world = cluster(init_dead_ms=INIT)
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
def test_sole_owner_waits_one_dead_interval(end: str) -> None:
    world = survivor()
    getattr(world.hosts["a"], end)()
    world.run(2 * D)
    assert D <= wait_after_start(world) < D + K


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
