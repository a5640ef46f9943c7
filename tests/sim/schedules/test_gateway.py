"""How copies of the connections affect moves, and routes under random faults (docs/protocol.md, section 29)."""

from __future__ import annotations

import ipaddress
import itertools

import pytest
from msgspec import structs

from sim import episode
from sim.build import check
from sim.cluster import D, K, cluster, hand_over, moves, reconfigure, transcript
from sim.scenario import GATEWAY, Scenario
from sim.schedules import sampled
from sim.world import World
from vyos_api.agent.node_config import Address, ConnectionSync, Route
from vyos_api.states import Reason, State

LIMIT_MS = 5_000
DEFAULT = Route("0.0.0.0/0", "192.168.0.1")


def stall(world: World, *names: str) -> None:
    world.stalled_copies = set(names)
    world.run(2 * K)


def lost(world: World, name: str) -> bool:
    node = world.hosts[name].node
    assert node is not None
    return node.report().groups[0].connections_lost


@pytest.mark.rule("SYNC-1", "SYNC-2")
def test_takeover_prefers_a_member_that_was_in_sync_while_the_owner_lived() -> None:
    """c's copy falls behind, too, long before the dead interval ends."""
    world = cluster("abc", syncs=True)
    stall(world, "b")
    since = world.now
    world.hosts["a"].power_off()
    world.run(D + K)
    assert [(who, why) for _, who, why in moves(world, since)] == [("c", Reason.PEER_DEAD)], transcript(world)
    assert not lost(world, "c")


@pytest.mark.rule("SYNC-2")
def test_takeover_does_not_wait_for_a_copy_and_health_comes_first() -> None:
    world = cluster("abc", syncs=True, checks=[check()])
    world.hosts["c"].check("g", "web", passes=False)
    stall(world, "b")
    world.hosts["a"].power_off()
    world.run(D + 100)
    assert world.holders() == {"b"}, transcript(world)
    assert lost(world, "b")


def test_turning_connection_sync_on_reports_no_loss_for_an_earlier_move() -> None:
    world = cluster()
    hand_over(world, "force standby")
    world.run(D)
    (shared,) = world.hosts["a"].config.groups
    for name in "ab":
        reconfigure(world, name, groups=(structs.replace(shared, connection_sync=ConnectionSync(())),))
    world.run(D)
    assert (world.holders(), lost(world, "b")) == ({"b"}, False)


@pytest.mark.rule("SYNC-3")
@pytest.mark.parametrize("motive", ["sigterm", "maintenance", "cordon", "monitors"])
@pytest.mark.parametrize("copied_ms", [2_000, None])
def test_move_that_must_happen_waits_for_the_copy_for_a_limited_time(motive: str, copied_ms: int | None) -> None:
    world = cluster(syncs=True, monitors=["192.0.2.1"])
    stall(world, "b")
    since = world.now
    hand_over(world, motive, gap_ms=0)
    world.run(copied_ms or LIMIT_MS - 100)
    assert world.holders() == {"a"}, transcript(world)
    world.stalled_copies = set() if copied_ms else {"b"}
    world.run(3 * K)
    assert world.holders() == {"b"}, transcript(world)
    assert (world.without_holder_ms(since), lost(world, "b")) == (0, copied_ms is None)


@pytest.mark.rule("SYNC-4")
def test_failback_waits_without_limit_and_a_lost_copy_moves_nothing() -> None:
    world = cluster(syncs=True, auto_failback=True)
    stall(world, "a")
    assert moves(world, world.now - 2 * K) == []
    hand_over(world, "force standby")
    world.run(K)
    since = world.now
    world.run(20 * D)
    assert world.holders() == {"b"}
    assert not [d for at, d in world.hosts["b"].decisions if at > since], "it does not even ask"
    world.quiet.may_move(None)
    stall(world)
    world.run(K)
    assert [(who, why) for _, who, why in moves(world, since)] == [("a", Reason.FAILBACK)], transcript(world)


@pytest.mark.rule("CHECK-8")
def test_route_that_all_members_refuse_moves_the_group_through_all_with_a_back_off() -> None:
    world = cluster("abc", objects=[DEFAULT])
    since = world.now
    for host in world.hosts.values():
        host.kernel.refuses_objects = True
        host.kernel.flush_objects()
    world.quiet.may_move(None)
    world.run(30_000)
    assert [who for _, who, _ in moves(world, since)] == ["b", "c"], transcript(world)
    world.run(500_000)
    attempts_ms = [at_ms for at_ms, who, _ in moves(world, since) if who == "b"]
    pauses_ms = [later - earlier for earlier, later in itertools.pairwise(attempts_ms)]
    assert len(pauses_ms) >= 3, transcript(world)
    assert all(pause_ms >= 30_000 * 2**number for number, pause_ms in enumerate(pauses_ms))
    assert world.without_holder_ms(since) == 0


@pytest.mark.rule("CHECK-8")
@pytest.mark.parametrize(
    ("next_hop", "new_owners"), [("10.5.0.254", []), ("10.6.0.254", ["b"])], ids=["valid", "wrong"]
)
def test_route_may_wait_for_an_address_of_the_same_edit(next_hop: str, new_owners: list[str]) -> None:
    """b gets the edit late, so the new address waits ([SKEW-2]). The wrong next hop is in no subnet."""
    world = cluster(objects=[DEFAULT], init_dead_ms=30_000, check=False)
    owner = world.hosts["a"]
    owner.kernel.subnets = [ipaddress.ip_network("192.168.0.0/24")]
    (shared,) = owner.config.groups
    route = Route("10.9.0.0/16", next_hop)
    addresses = (*shared.addresses, Address("10.5.0.1", 24, "eth0"))
    edited = structs.replace(shared, addresses=addresses, objects=(DEFAULT, route))
    since = world.now
    reconfigure(world, "a", groups=(edited,))
    world.run(10_000)
    reconfigure(world, "b", groups=(edited,))
    world.run(10_000)
    assert [who for _, who, _ in moves(world, since)] == new_owners, transcript(world)
    assert (route.key in owner.kernel.tables.objects) == (not new_owners)


@pytest.mark.rule("CHECK-8")
def test_rejected_route_counts_once_its_waiting_address_is_removed() -> None:
    world = cluster(objects=[DEFAULT], init_dead_ms=30_000, check=False)
    owner = world.hosts["a"]
    owner.kernel.subnets = [ipaddress.ip_network("192.168.0.0/24")]
    (shared,) = owner.config.groups
    with_route = structs.replace(shared, objects=(DEFAULT, Route("10.9.0.0/16", "10.5.0.254")))
    with_address = structs.replace(with_route, addresses=(*shared.addresses, Address("10.5.0.1", 24, "eth0")))
    reconfigure(world, "a", groups=(with_address,))
    world.run(5_000)
    since = world.now
    reconfigure(world, "a", groups=(with_route,))
    for _ in range(2):  # b must reach the same generation
        reconfigure(world, "b", groups=(with_route,))
    world.run(10_000)
    assert [who for _, who, _ in moves(world, since)] == ["b"], transcript(world)


@pytest.mark.parametrize("seed", sampled([f"check/{number}{GATEWAY}any" for number in range(3)]))
def test_invariants_hold_for_gateways_with_random_faults(seed: str) -> None:
    outcome = episode.play(Scenario.drawn(seed), until_ms=600_000)
    if outcome.broken is not None:
        raise outcome.broken


def test_routes_of_a_former_run_are_removed_even_if_the_core_never_asks_for_them() -> None:
    """Seed 1/179/gateway/any: the kernel was searched only for the routes of the first request."""
    world = cluster(objects=[DEFAULT])
    a = world.hosts["a"]
    hand_over(world, "force standby")
    while world.history.states["g"]["a"] is not State.GIVING or world.holders() != {"a", "b"}:
        world.run(1)
    world.run(15)
    saved = a.snapshot()
    assert saved is not None
    assert saved.tables.objects
    world.run(K)
    a.roll_back(saved)
    world.run(2 * D)
    assert world.owners() == {"b"}, transcript(world)
    assert not a.kernel.tables.objects
