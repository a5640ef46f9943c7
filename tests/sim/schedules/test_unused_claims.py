"""A switch passes nothing for half a minute, with its carriers up. The pair has a single link."""

from __future__ import annotations

import pytest

from sim.build import SHARED
from sim.cluster import cluster, transcript
from sim.ports import HOSTS, connect, run, smallest
from sim.world import World

BLOCKED_MS = 30_000
CLIENT = HOSTS[0]


@pytest.fixture(params=[(5_000, 20_000), (1_000, 3_000)], ids=["5s/20s", "1s/3s"])
def world(request: pytest.FixtureRequest) -> World:
    keepalive_ms, dead_ms = request.param
    # The invariants allow no move without a fault that they know.
    world = cluster("ab", keepalive_ms=keepalive_ms, dead_ms=dead_ms, check=False)
    connect(world, [CLIENT])
    world.neighbors.known["b", "eth0"][CLIENT] = None
    return world


@pytest.mark.parametrize("blocked", ["b", "ab"])
@pytest.mark.parametrize("longer_ms", [0, 1_300, 2_600])
@pytest.mark.rule("PORT-13")
def test_standby_that_reached_nobody_draws_no_client(world: World, blocked: str, longer_ms: int) -> None:
    if "a" in blocked:  # otherwise, the member to which a neighbor replies first may stay
        world.neighbors.known["b", "eth0"].clear()
    assert run(world, BLOCKED_MS + longer_ms, **dict.fromkeys(blocked, "silent")) == "b"
    for _ in range(3_000):
        run(world, 2)
        assert world.neighbors.caches[CLIENT, SHARED] == "a", transcript(world)
    assert world.holders() == {"a"}, transcript(world)


@pytest.mark.rule("PORT-13")
@pytest.mark.parametrize("longer_ms", range(400, 4_400, 800))
def test_standby_draws_no_client_if_multicast_returns_a_second_after_arp(world: World, longer_ms: int) -> None:
    """The port does not open in the 30 ms between the standby's request and its repeat (docs/limits.md)."""
    run(world, BLOCKED_MS + longer_ms, b="silent")
    world.network.mute = {("b", "eth0")}
    for _ in range(500):
        run(world, 2)
        assert world.neighbors.caches[CLIENT, SHARED] == "a", transcript(world)
    world.network.mute = set()
    run(world)
    assert world.holders() == {"a"}, transcript(world)


@pytest.mark.rule("PORT-13")
@pytest.mark.parametrize("fault", ["silent", "no-tx"])
def test_standby_that_has_served_the_clients_keeps_them(world: World, fault: str) -> None:
    run(world, BLOCKED_MS, a="silent", b="silent")
    run(world, a=fault)
    run(world)
    assert world.holders() == {"b"}, transcript(world)


@pytest.mark.rule("PORT-13")
def test_only_a_used_claim_answers_an_address_conflict(world: World) -> None:
    node = world.hosts["b"].node
    assert node is not None
    run(world, BLOCKED_MS, b="silent")
    assert not node.may_defend(SHARED, world.hosts["a"].mac)
    run(world, a="silent")
    assert node.may_defend(SHARED, world.hosts["a"].mac)


@pytest.mark.rule("PORT-13")
@pytest.mark.parametrize("unplugged_ms", [8_000, 9_500, 11_000])
def test_standby_claims_nothing_if_its_port_forwards_just_in_time(unplugged_ms: int) -> None:
    """After the carrier's return, it waits for 37 s ([LINK-4]). The owner's next frame may come later than that."""
    world = cluster("ab", keepalive_ms=5_000, dead_ms=20_000, init_dead_ms=30_000, check=False)
    world.hosts["b"].kernel.set_carrier("eth0", up=False)
    run(world, unplugged_ms, b="silent")
    world.hosts["b"].kernel.set_carrier("eth0", up=True)
    assert run(world, 36_900, b="silent") == ""
    assert run(world) == "", transcript(world)


@pytest.mark.rule("PORT-13")
def test_owner_whose_port_returns_just_after_the_takeover_does_not_get_the_clients_back(world: World) -> None:
    world.neighbors.known["b", "eth0"].clear()
    while not run(world, 100, a="silent"):
        assert world.now < 10 * BLOCKED_MS
    run(world, 100, a="silent")
    connect(world, [CLIENT])
    run(world, 1_200, a="silent")
    run(world)
    assert world.holders() == {"b"}, transcript(world)


@pytest.mark.rule("PORT-1", "PORT-13")
def test_owner_keeps_its_clients_if_the_standby_boots_behind_a_blocked_port() -> None:
    world = smallest()
    world.hosts["b"].terminate()
    run(world, 10_000, b="silent")
    world.hosts["b"].start()
    assert run(world, 50_000, b="silent") == "b"
    for _ in range(300):
        run(world, 50)
        assert world.neighbors.caches[CLIENT, SHARED] == "a", transcript(world)
    assert world.holders() == {"a"}, transcript(world)


@pytest.mark.rule("PORT-1")
def test_owner_of_an_idle_lan_keeps_the_group_while_the_standby_is_stopped() -> None:
    world = smallest(neighbors=0)
    since_ms = world.now
    world.hosts["b"].terminate()
    run(world, 90_000)
    world.hosts["b"].start()
    assert (run(world, 60_000), world.without_holder_ms(since_ms)) == ("", 0), transcript(world)
