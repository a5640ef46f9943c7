"""Firewalls drop the heartbeats of a pair with one link, but not ARP (docs/protocol.md [LINK-10])."""

from __future__ import annotations

from unittest import mock

import pytest

from sim.build import SHARED, check, group
from sim.cluster import UNITS, reconfigure, transcript
from sim.ports import DEFAULT_DEAD_MS, FAULTS, new_owners, smallest
from sim.world import World
from vyos_agent.core.events import AddressUsed, Forced
from vyos_api.states import Force

pytestmark = pytest.mark.rule("LINK-10")

HOLD_MS = 10_000
MONITOR = "192.0.2.1"


def blocked(names: str = "ab", **settings: object) -> World:
    world = smallest(**settings)
    since_ms = world.now
    world.network.dropping_heartbeats = set(names)
    world.run(4 * DEFAULT_DEAD_MS)
    assert (new_owners(world, since_ms), world.holders()) == ("", {"a"}), transcript(world)
    return world


@pytest.mark.parametrize("intervals", [{}, {"keepalive_ms": 500, "dead_ms": 3_000}], ids=["5s/20s", "500ms/3s"])
@pytest.mark.parametrize("names", ["ab", "b"])
def test_owner_keeps_the_group_alone_until_the_repair(names: str, intervals: dict[str, int]) -> None:
    world = blocked(names, **intervals)
    since_ms = world.now
    world.network.dropping_heartbeats = set()
    world.run(2 * DEFAULT_DEAD_MS)
    assert new_owners(world, since_ms) == "", transcript(world)


@pytest.mark.parametrize("is_deaf", [False, True])
def test_standby_that_says_that_it_receives_nothing_gets_no_beacons(
    is_deaf: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    """They would fill the port's budget, for which the answers to its announcements wait ([PORT-8])."""
    world = blocked("b", keepalive_ms=500, dead_ms=3_000)
    if is_deaf:
        world.network.port_loss["b", "eth0"] = FAULTS["no-rx"]
    world.run(HOLD_MS)
    announced_to = mock.Mock(wraps=world.neighbors.announced_to)
    monkeypatch.setattr(world.neighbors, "announced_to", announced_to)
    world.run(HOLD_MS)
    assert announced_to.called is not is_deaf


@pytest.mark.parametrize("fault", ["power", "all programs hang", "daemon hangs", "check", "service", "port"])
def test_standby_takes_over_if_the_owner_fails_meanwhile(fault: str) -> None:
    world = blocked(checks=[check()], units=UNITS[:1])
    owner = world.hosts["a"]
    match fault:
        case "power":
            owner.power_off()
        case "all programs hang":
            owner.shut_down()
        case "daemon hangs":
            owner.freeze()
        case "check":
            owner.check("g", "web", passes=False)
        case "service":
            owner.systemd.fails.add(UNITS[0])
            owner.systemd.crash(UNITS[0])
        case "port":
            world.network.port_loss["a", "eth0"] = FAULTS["no-rx"]
    world.run(HOLD_MS + 5_000)
    assert "b" in world.holders(), transcript(world)


def test_faulty_owner_leaves_the_group_to_its_successor_until_that_dies() -> None:
    world = blocked(checks=[check()], units=UNITS[:1])
    world.hosts["a"].check("g", "web", passes=False)
    world.run(3 * DEFAULT_DEAD_MS)
    assert (world.holders(), world.serving()) == ({"b"}, {"b"}), transcript(world)
    world.hosts["b"].power_off()
    world.run(5_000)
    assert (world.holders(), world.serving()) == ({"a"}, {"a"}), transcript(world)


@pytest.mark.threat("ARP-4")
@pytest.mark.parametrize(("passes", "claims"), [(True, ""), (False, "a")])
def test_only_a_faulty_owner_steps_down_and_only_while_the_successor_replies(passes: bool, claims: str) -> None:
    world = smallest(checks=[check()])
    world.hosts["b"].power_off()
    world.hosts["a"].check("g", "web", passes=passes)
    world.run(2 * DEFAULT_DEAD_MS)
    since_ms = world.now
    for _ in range(5):
        world.hosts["a"].feed(AddressUsed(SHARED, world.hosts["b"].mac, is_announcement=True))
        world.run(1_000)
    assert (new_owners(world, since_ms), world.holders()) == (claims, {"a"}), transcript(world)


@pytest.mark.parametrize(
    ("standby_faults", "holder"),
    [((), "b"), (("monitor",), "a"), (("check",), "a")],
    ids=["healthier", "the same", "worse"],
)
def test_owner_yields_only_to_a_standby_whose_last_frame_was_healthier(
    standby_faults: tuple[str, ...], holder: str
) -> None:
    world = smallest(checks=[check()], monitors=[MONITOR])
    world.hosts["b"].check("g", "web", passes="check" not in standby_faults)
    world.hosts["b"].reaches({MONITOR: "monitor" not in standby_faults})
    world.run(1_000)
    world.network.dropping_heartbeats = set("ab")
    world.hosts["a"].reaches({MONITOR: False})
    world.run(3 * DEFAULT_DEAD_MS)
    assert world.holders() == {holder}, transcript(world)


@pytest.mark.parametrize(("passes", "holder"), [(False, "b"), (True, "a")])
def test_owner_with_a_fault_yields_after_an_edit_of_the_checks(passes: bool, holder: str) -> None:
    """The standby's last frame counts other checks, so it cannot be compared."""
    world = blocked(checks=[check()])
    for name in "ab":
        reconfigure(world, name, groups=(group(checks=[check(), check("dns")]),))
    world.run(DEFAULT_DEAD_MS)
    world.hosts["a"].check("g", "web", passes=passes)
    world.run(2 * DEFAULT_DEAD_MS)
    assert world.holders() == {holder}, transcript(world)


def test_owner_whose_service_is_broken_yields_even_to_a_worse_standby() -> None:
    world = smallest(monitors=[MONITOR], units=UNITS[:1])
    world.hosts["b"].reaches({MONITOR: False})
    world.run(1_000)
    world.network.dropping_heartbeats = set("ab")
    world.hosts["a"].systemd.fails.add(UNITS[0])
    world.hosts["a"].systemd.crash(UNITS[0])
    world.run(2 * DEFAULT_DEAD_MS)
    assert (world.holders(), world.serving()) == ({"b"}, {"b"}), transcript(world)


def test_member_that_has_missed_a_handover_believes_the_new_owner_while_it_lives() -> None:
    world = blocked("c", members="abc")
    since_ms = world.now
    world.hosts["a"].feed(Forced(Force.STANDBY))
    world.run(3 * DEFAULT_DEAD_MS)
    assert new_owners(world, since_ms) == "b", transcript(world)
    for name in "ab":
        world.hosts[name].power_off()
    world.run(HOLD_MS + 100)
    assert world.holders() == {"c"}, transcript(world)


def test_standby_reports_that_it_is_held_back() -> None:
    (cluster,) = blocked().hosts["b"].agent.report().clusters
    assert [problem.state for problem in cluster.problems if problem.endangers_failover] == ["OwnerUnheard"]


def test_override_ends_the_wait() -> None:
    world = blocked()
    world.hosts["b"].feed(Forced(Force.ACTIVE, "g", override=True))
    world.run(1_000)
    assert "b" in world.holders(), transcript(world)


@pytest.mark.threat("ARP-3")
@pytest.mark.rule("ARP-3")
@pytest.mark.parametrize(
    ("is_from_owner", "is_beacon", "holders"), [(True, True, set()), (False, True, {"b"}), (True, False, {"b"})]
)
def test_only_a_beacon_from_the_owners_mac_address_delays_a_takeover(
    is_from_owner: bool, is_beacon: bool, holders: set[str]
) -> None:
    world = smallest()
    mac = world.hosts["a"].mac if is_from_owner else bytes.fromhex("020000000099")
    world.hosts["a"].power_off()
    for _ in range(DEFAULT_DEAD_MS // 1_000):
        world.hosts["b"].feed(AddressUsed(SHARED, mac, is_announcement=True, is_beacon=is_beacon))
        world.run(1_005)
    assert world.holders() == holders
    world.run(HOLD_MS)
    assert world.holders() == {"b"}
