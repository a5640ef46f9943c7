"""Ordinary events in a cluster, one test for each."""

from __future__ import annotations

import pytest

from sim.build import SHARED, config, group
from sim.cluster import D, K, cluster
from sim.world import World
from vyos_api.states import Reason

pytestmark = pytest.mark.essential


def test_address_refused_by_the_kernel_moves_to_the_other_member() -> None:
    world = cluster("ab", settle=False)
    world.hosts["a"].kernel.refuses.add(SHARED)
    world.run(10_000)
    assert world.holders() == world.owners() == {"b"}
    assert any(d.reason is Reason.ADD_FAILED for _, d in world.hosts["a"].decisions)


def test_no_failback_to_a_member_whose_kernel_has_just_refused_the_address() -> None:
    world = cluster("ab", groups=[group(auto_failback=True)], settle=False)
    world.hosts["a"].kernel.refuses.add(SHARED)
    world.run(25_000)
    assert world.holders() == {"b"}
    assert sum(d.reason in (Reason.FIRST_CLAIM, Reason.FAILBACK) for _, d in world.hosts["a"].decisions) == 1


@pytest.mark.threat("LAN-3")
def test_replayed_frames_do_not_revive_a_dead_owner() -> None:
    world = cluster("ab", settle=False)
    world.tape = []
    world.run(8000)
    tape, world.tape = world.tape, None
    world.hosts["a"].power_off()
    at = world.now
    for i, (source, interface, data) in enumerate(tape * 3):
        if source == "a":
            world.at(world.now + i * 7, lambda d=data, i=interface: world.deliver("b", i, d))  # type: ignore[misc]
    world.run(2 * D)
    assert world.holders() == {"b"}
    assert D - K - 10 <= world.without_holder_ms(at) <= D + 10
    assert world.hosts["b"].decisions[-1][1].reason is Reason.PEER_DEAD


def test_services_start_after_the_addresses_were_added() -> None:
    """Services start when the addresses are held, and stop in reverse order: docs/protocol.md [SERVICE-2]."""
    groups = [group(units=("named.service", "ssh.service"))]
    world = World([config(m, groups) for m in "ab"])
    world.netlink_ms = (300, 300)
    world.hosts["a"].systemd.job_ms = (50, 50)
    world.start()
    while not world.owners():
        world.run(1)
    claimed = world.now
    while not world.serving():
        world.run(1)
        assert world.now < claimed + 2000
    assert world.holders() == {"a"}
    assert world.hosts["a"].systemd.running == ["named.service"]


def test_no_takeover_while_the_owner_releases() -> None:
    """The owner's kernel removes the addresses slowly, and the new owner waits for it."""
    groups = [group()]
    world = World([config(m, groups, interfaces=("eth0", "eth1")) for m in "ab"])
    world.start()
    world.run(5000)
    at = world.now
    world.hosts["a"].netlink_ms = (250, 250)
    world.links_without_carrier.add(("a", "eth0"))
    world.hosts["a"].kernel.set_carrier("eth0", False)
    world.run(1000)
    assert world.holders() == {"b"}
    assert world.overlap_ms(at) == 0
