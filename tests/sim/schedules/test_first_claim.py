"""The first claim of a group, with links that carry no frames and with permanently configured addresses."""

from __future__ import annotations

from typing import Any

import msgspec
import pytest

from sim.build import SHARED, group
from sim.cluster import D, K, cluster, hand_over, moves, reasons, transcript
from sim.schedules import sampled
from sim.world import World
from vyos_agent.core.events import Forced
from vyos_api.agent.node_config import Address
from vyos_api.states import Force, Reason, State

INIT = 6_000
OTHER = Address("192.168.0.124", 24, "eth0")


@pytest.mark.parametrize("seed", sampled(range(3)))
def test_no_first_claim_without_a_working_heartbeat_link(seed: int) -> None:
    """The name of the heartbeat interface is wrong on all members: docs/protocol.md [ELECT-14]."""
    world = cluster("abc", interfaces=("eth1",), settle=False, seed=seed)
    for name in "abc":
        world.network.deaf.add((name, "eth1"))
        world.hosts[name].kernel.set_carrier("eth1", up=False)
    world.run(20 * D)
    assert world.holders() == set(), transcript(world)
    for name in "cba":
        world.network.deaf.discard((name, "eth1"))
        world.hosts[name].kernel.set_carrier("eth1", up=True)
        world.run(50)
    world.run(2 * D)
    assert world.holders() == {"a"}, transcript(world)
    assert len(moves(world)) == 1, transcript(world)


@pytest.mark.parametrize("late", ["a", "b"])
def test_member_listens_first_on_a_link_that_comes_up_later(late: str) -> None:
    """One member gets an address of the multicast group's family later than the other: docs/protocol.md [ELECT-14]."""
    world = cluster("ab", interfaces=("eth1",), settle=False)
    other = "b" if late == "a" else "a"
    for name in "ab":
        world.network.mute.add((name, "eth1"))
        world.hosts[name].kernel.set_mute("eth1", mute=True)
    world.run(10 * D)
    assert world.holders() == set(), transcript(world)
    world.network.mute.discard((other, "eth1"))
    world.hosts[other].kernel.set_mute("eth1", mute=False)
    world.run(D)
    assert world.holders() == set(), "initDeadInterval must begin again"
    world.run(9 * D)
    assert world.holders() == {other}, "it listened for initDeadInterval, and heard no member"
    world.network.mute.discard((late, "eth1"))
    world.hosts[late].kernel.set_mute("eth1", mute=False)
    world.run(2 * D)
    assert world.holders() == {other}, transcript(world)
    assert len(moves(world)) == 1, transcript(world)
    assert world.overlap_ms(0) == 0


def test_existing_owner_continues_when_all_links_fail() -> None:
    """The owner keeps the group, and the standby knows that the silence is its own: docs/protocol.md [LINK-5]."""
    world = cluster("ab", interfaces=("eth1",))
    for name in "ab":
        world.network.mute.add((name, "eth1"))
        world.hosts[name].kernel.set_mute("eth1", mute=True)
    world.run(2 * D)
    assert world.holders() == {"a"}


@pytest.mark.parametrize("member", ["a", "b", "c"])
def test_no_first_claim_of_an_address_that_a_member_has_permanently(member: str) -> None:
    """A member has a shared address configured permanently: docs/protocol.md [ELECT-15] [ELECT-16]."""
    world = cluster("abc", settle=False)
    world.hosts[member].kernel.occupy(SHARED.ip)
    world.run(10 * D)
    assert world.holders() == set(), transcript(world)
    world.hosts[member].kernel.occupy()
    world.run(3 * K)
    assert world.holders() == {"a"}, transcript(world)
    assert len(moves(world)) == 1, transcript(world)


def test_member_with_a_permanent_address_is_not_a_handover_target() -> None:
    """Another member takes the group over: docs/protocol.md [ELECT-15]."""
    world = cluster("abc")
    world.hosts["b"].kernel.occupy(SHARED.ip)
    world.run(100)  # the daemon reads the node's addresses 50 ms after a change
    since = world.now
    world.hosts["a"].terminate()
    world.run(D)
    assert [who for _, who, _ in moves(world, since)] == ["c"], transcript(world)
    assert world.without_holder_ms(since) == 0
    world.hosts["c"].power_off()
    world.run(3 * D)
    assert world.holders() == set(), "b has the address from its administrator"
    assert world.history.states["g"]["b"] is State.STANDBY


# -- addresses that no member has held


def pair(address: Address = SHARED, other: Address = OTHER, **settings: Any) -> World:
    """Return a cluster of three whose group has two addresses. A host outside the cluster has the first one."""
    shared = [msgspec.structs.replace(group(members="abc", **settings), addresses=(address, other))]
    world = cluster("abc", groups=shared, settle=False, asks_first=True)
    world.strangers.add(address)
    return world


@pytest.mark.parametrize("motive", ["power", "kill", "restart", "all restart", "sigterm", "force standby"])
def test_address_in_use_by_another_host_is_not_added_by_any_owner(motive: str) -> None:
    """The next owner does not add the address either: docs/protocol.md [ELECT-17] to [ELECT-19]."""
    world = pair()
    world.run(2 * D + INIT)
    assert (world.holders(), world.holders(OTHER)) == (set(), {"a"}), transcript(world)
    since = world.now
    match motive:
        case "power":
            world.hosts["a"].power_off()
        case "kill":
            world.hosts["a"].kill()
        case "restart":
            world.hosts["a"].kill()
            world.hosts["a"].start()
        case "all restart":
            for host in world.hosts.values():
                host.power_off()
                host.start()
        case _:
            hand_over(world, motive)
    world.run(2 * D + INIT)
    assert len(world.holders(OTHER)) == 1, transcript(world)
    if motive in ("power", "kill"):
        assert world.without_holder_ms(since, OTHER) <= D + 20, "the takeover must not wait"
    assert world.without_holder_ms(0) == world.now, "no member may have held the address"
    world.strangers.clear()
    world.run(10_500)
    assert world.holders() == world.holders(OTHER), transcript(world)


def test_only_the_first_claim_is_delayed_by_address_probes() -> None:
    """No address waits after that, neither in a takeover nor in a handover: docs/protocol.md [ELECT-17] [ELECT-18]."""
    without_holder_ms = {}
    for asks_first in (False, True):
        world = cluster("abc", settle=False, asks_first=asks_first)
        world.run(2 * D + INIT)
        without_holder_ms[asks_first] = world.without_holder_ms(0)
        since = world.now
        world.hosts["a"].power_off()
        world.run(D + 10)
        assert world.holders() == {"b"}
        assert world.without_holder_ms(since) <= D + 10
        since = world.now
        world.hosts["b"].feed(Forced(Force.STANDBY))
        world.run(D)
        assert world.holders() == {"c"}
        assert world.without_holder_ms(since) == 0
    assert 0 < without_holder_ms[True] - without_holder_ms[False] <= 500


def test_first_claim_does_not_take_the_address_of_a_member_that_is_not_heard() -> None:
    """A member starts while only the heartbeats are cut. There is no second holder: docs/protocol.md [ELECT-20]."""
    world = cluster("ab", settle=False, asks_first=True)
    world.hosts["b"].power_off()
    world.run(2 * D + INIT)
    assert world.holders() == {"a"}
    world.network.mute.add(("a", "eth0"))  # b hears nothing of a, but their switch carries everything else
    world.hosts["b"].start()
    world.run(2 * INIT)
    assert world.holders() == {"a"}, transcript(world)


@pytest.mark.parametrize("down_ms", sampled(range(0, D, 100)))
def test_owner_is_reported_if_the_kernel_answers_before_the_lan(down_ms: int) -> None:
    """The restarted owner is too late to adopt its address, but knows that it had it, and adds it without asking."""
    world = pair()
    world.run(2 * D + INIT)
    world.hosts["a"].kill()
    world.run(down_ms)
    world.hosts["a"].start()
    world.run(2 * D)
    (owner,) = world.owners()
    node = world.hosts[owner].node
    assert node is not None
    assert node.report().groups[0].owner == owner, transcript(world)


def test_owner_stays_reported_when_its_only_address_becomes_free() -> None:
    world = cluster("ab", settle=False, asks_first=True)
    world.strangers.add(SHARED)
    world.run(2 * D + INIT)
    world.strangers.clear()
    node = world.hosts["a"].node
    assert node is not None
    for _ in range(10_500):
        assert node.report().groups[0].owner == "a", transcript(world)
        world.run(1)
    assert world.holders() == {"a"}


def test_restarted_owner_does_not_add_the_address_of_another_host() -> None:
    """It adopts the other address of the group, which does not show that this one was ever held ([ELECT-18])."""
    both = msgspec.structs.replace(group(), addresses=(SHARED, OTHER))
    world = cluster(groups=[both], asks_first=True, dead_ms=8_000, settle=False)
    world.strangers.add(OTHER)
    world.run(D)
    world.hosts["a"].kill()
    world.hosts["a"].start()
    world.run(D)
    assert reasons(world, "a")[-1] is Reason.ADOPTED, transcript(world)
    assert (world.holders(SHARED), world.holders(OTHER)) == ({"a"}, set())
