"""A cordon never makes things worse (docs/protocol.md [MOVE-18])."""

from __future__ import annotations

import msgspec
import pytest

from sim.build import INTERNET, SHARED, check, group
from sim.cluster import UNITS, D, cordon, plug, transcript
from sim.ports import GUESTS, LIMIT_MS, new_owners, site, smallest, with_guests
from sim.site import PROVIDER, PUBLIC
from sim.world import World
from vyos_agent.core.events import Forced
from vyos_api.agent.node_config import Address, Route
from vyos_api.states import Force

MONITOR = "192.0.2.1"
PODS = check("Service default/web")
FAULTS = ["check", "monitor", "uplink", "second LAN", "pod"]


def pair() -> World:
    shared = group(checks=[check(), PODS], monitors=[MONITOR])
    uplink = Address(PUBLIC.ip, PUBLIC.prefix, "vlan1")
    return site(groups=[msgspec.structs.replace(shared, addresses=(SHARED, uplink, GUESTS))])


def set_fault(world: World, name: str, fault: str, *, is_present: bool = True) -> None:
    if fault == "check":
        world.hosts[name].check("g", "web", passes=not is_present)
    elif fault == "pod":
        world.hosts[name].check("g", PODS.name, passes=not is_present)
    elif fault == "monitor":
        world.hosts[name].reaches({MONITOR: not is_present})
    else:
        plug(world, name, up=not is_present, interface="vlan1" if fault == "uplink" else "eth2")


def break_service(world: World, name: str) -> None:
    systemd = world.hosts[name].systemd
    systemd.fails.add(UNITS[0])
    if UNITS[0] in systemd.running:
        systemd.crash(UNITS[0])


def gateway(**settings: object) -> World:
    """Return a pair whose first member has dropped forwarded packets, and has lost the group for that."""
    world = site(checks=[INTERNET], objects=[Route("0.0.0.0/0", PROVIDER)], **settings)
    world.dropping.add("a")
    world.run(60_000)
    assert world.holders() == {"b"}, transcript(world)
    return world


@pytest.mark.parametrize("fault", FAULTS)
@pytest.mark.rule("MOVE-18")
def test_cordoned_owner_keeps_the_group_until_the_standby_is_as_healthy(fault: str) -> None:
    world = pair()
    set_fault(world, "b", fault)
    world.run(LIMIT_MS)
    cordon(world, "a").run(LIMIT_MS)
    assert world.holders() == {"a"}, transcript(world)
    set_fault(world, "b", fault, is_present=False)
    world.run(60_000)
    assert world.holders() == {"b"}, transcript(world)


@pytest.mark.parametrize("fault", ["check", "monitor", "pod"])
def test_fault_of_both_members_does_not_block_a_drain(fault: str) -> None:
    world = pair()
    for name in "ab":
        set_fault(world, name, fault)
    world.run(LIMIT_MS)
    assert cordon(world, "a").holders() == {"b"}, transcript(world)


def test_drain_does_not_give_a_gateway_to_a_member_that_has_failed_to_forward() -> None:
    world = gateway()
    since_ms = world.now
    cordon(world).run(120_000)
    assert new_owners(world, since_ms) == "", transcript(world)


@pytest.mark.rule("MOVE-9")
def test_one_crash_of_a_service_does_not_do_that_either() -> None:
    world = gateway(units=UNITS[:1])
    since_ms = world.now
    world.hosts["b"].systemd.crash(UNITS[0])
    world.run(2_000)
    assert world.serving() == {"b"}, transcript(world)
    world.run(120_000)
    assert new_owners(world, since_ms) == "", transcript(world)


@pytest.mark.rule("MOVE-9")
def test_service_that_stays_down_for_10_s_does() -> None:
    world = gateway(units=UNITS[:1])
    world.dropping.clear()
    break_service(world, "b")
    world.run(12_000)
    assert world.serving() == {"a"}, transcript(world)


def test_group_follows_the_eviction_of_the_only_pod() -> None:
    world = pair()
    set_fault(world, "b", "pod")
    assert cordon(world, "a").holders() == {"a"}
    set_fault(world, "a", "pod")
    world.run(D)
    assert world.holders() == {"b"}, transcript(world)


def test_drained_standby_without_a_pod_replaces_an_owner_that_fails_a_check() -> None:
    world = cordon(pair())
    set_fault(world, "b", "pod")
    set_fault(world, "a", "check")
    world.run(LIMIT_MS)
    assert world.holders() == {"b"}, transcript(world)


def test_nothing_moves_if_both_are_cordoned() -> None:
    world = pair()
    since_ms = world.now
    cordon(world, "ab").run(4 * LIMIT_MS)
    assert new_owners(world, since_ms) == "", transcript(world)


@pytest.mark.rule("MOVE-9", "MOVE-18")
@pytest.mark.parametrize(("broken", "owners", "serving"), [("a", "b", {"b"}), ("ab", "b", set())])
def test_cordoned_standby_replaces_an_owner_whose_service_is_broken(
    broken: str, owners: str, serving: set[str]
) -> None:
    world = cordon(site(units=UNITS[:1]))
    since_ms = world.now
    for name in broken:
        break_service(world, name)
    world.run(25_000)
    assert (new_owners(world, since_ms), world.serving()) == (owners, serving), transcript(world)


def test_cordoned_standby_without_its_lan_does_not() -> None:
    world = cordon(site(units=UNITS[:1]))
    since_ms = world.now
    world.network.port_loss["b", "eth0"] = (1.0, 1.0)
    world.run(LIMIT_MS)
    break_service(world, "a")
    world.run(LIMIT_MS)
    assert new_owners(world, since_ms) == "", transcript(world)


def test_cordoned_standby_replaces_an_owner_that_fails_to_forward() -> None:
    world = cordon(site(checks=[INTERNET], objects=[Route("0.0.0.0/0", PROVIDER)]))
    since_ms = world.now
    world.dropping.add("a")
    world.run(60_000)
    assert new_owners(world, since_ms) == "b", transcript(world)


@pytest.mark.parametrize("fault", FAULTS)
def test_cordoned_standby_serves_for_as_long_as_it_is_healthier(fault: str) -> None:
    world = cordon(pair())
    since_ms = world.now
    set_fault(world, "a", fault)
    world.run(4 * LIMIT_MS)
    assert new_owners(world, since_ms) == "b", transcript(world)
    set_fault(world, "a", fault, is_present=False)
    world.run(4 * LIMIT_MS)
    assert new_owners(world, since_ms) == "ba", transcript(world)


@pytest.mark.parametrize("fault", FAULTS)
def test_cordoned_standby_with_the_same_fault_gets_nothing(fault: str) -> None:
    world = cordon(pair())
    since_ms = world.now
    for name in "ab":
        set_fault(world, name, fault)
    world.run(4 * LIMIT_MS)
    assert new_owners(world, since_ms) == "", transcript(world)


def test_command_outranks_the_health_of_a_cordoned_member() -> None:
    world = pair()
    set_fault(world, "b", "check")
    cordon(world, "a").run(LIMIT_MS)
    since_ms = world.now
    world.hosts["a"].feed(Forced(Force.STANDBY))
    world.run(4 * LIMIT_MS)
    assert new_owners(world, since_ms) == "b", transcript(world)


def test_cordon_does_not_return_the_group_in_each_pause_of_a_fault() -> None:
    world = cordon(with_guests(checks=[check()]))
    since_ms = world.now
    for is_present in 6 * (True, False):
        set_fault(world, "a", "check", is_present=is_present)
        world.run(LIMIT_MS)
    assert new_owners(world, since_ms) == "bab", transcript(world)
    world.run(300_000)
    assert world.holders() == {"a"}, transcript(world)


@pytest.mark.rule("GUARD-4")
@pytest.mark.parametrize("end", ["kill", "freeze"])
def test_guardian_releases_the_group_to_a_cordoned_standby(end: str) -> None:
    world = cordon(smallest())
    since_ms = world.now
    getattr(world.hosts["a"], end)()
    world.run(40_000)
    assert (world.holders(), world.overlap_ms(since_ms)) == ({"b"}, 0), transcript(world)


@pytest.mark.rule("GUARD-4")
def test_guardian_keeps_the_group_if_the_cordoned_standby_must_not_hold_it() -> None:
    world = cordon(smallest(checks=[check(releases=True)]))
    world.hosts["b"].check("g", "web", passes=False)
    world.run(D)
    world.hosts["a"].kill()
    world.run(D)
    assert world.holders() == {"a"}, transcript(world)
