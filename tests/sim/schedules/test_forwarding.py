"""How forwarding checks and profiles move a gateway (docs/protocol.md, section 30)."""

from __future__ import annotations

import itertools
from typing import Any

import msgspec
import pytest

from sim import episode
from sim.build import INTERNET, SHARED, group
from sim.cluster import UNITS, D, cluster, hand_over, moves, transcript
from sim.scenario import FORWARDING, Scenario
from sim.world import World
from vyos_agent.core.events import Forced
from vyos_agent.core.ownership.waits import NoMove
from vyos_api.agent.node_config import Address, Check, LinkProbe, Route
from vyos_api.states import Force

MINUTE_MS = 60_000


def gateway(members: str = "ab", **settings: Any) -> World:
    return cluster(members, checks=[INTERNET], keepalive_ms=2_000, dead_ms=8_000, init_dead_ms=8_000, **settings)


def drop(world: World, names: str, for_ms: int) -> str:
    """Let exactly these members drop traffic. Returns the members that have got the group in this time."""
    since, world.dropping = world.now, set(names)
    world.run(for_ms)
    return "".join(name for _, name, _ in moves(world, since))


def blamed(world: World) -> str:
    return "".join(name for name, h in world.hosts.items() if h.node and h.node.report().groups[0].failed_forwarding)


@pytest.mark.rule("GATEWAY-1", "GATEWAY-3")
def test_failing_owner_hands_over_and_gets_the_group_back_only_from_a_worse_one() -> None:
    world = gateway(auto_failback=True)
    assert drop(world, "a", 8_000) == "b", transcript(world)
    assert (drop(world, "a", 11 * MINUTE_MS), blamed(world)) == ("", "a")
    assert (drop(world, "b", 10_000), blamed(world)) == ("a", "b")
    world.hosts["a"].power_off()
    assert drop(world, "b", MINUTE_MS) == "b"


@pytest.mark.rule("GATEWAY-4", "GATEWAY-5")
@pytest.mark.parametrize(
    ("members", "round_trip"), [("ab", "ba"), pytest.param("abc", "bca", marks=pytest.mark.e2e_long)]
)
def test_outage_of_the_provider_causes_one_round_in_ten_minutes(members: str, round_trip: str) -> None:
    world = gateway(members)
    assert drop(world, members, 10 * MINUTE_MS) == round_trip
    assert drop(world, members, 2 * MINUTE_MS) == round_trip
    assert [drop(world, names, 20_000) for names in ("", members) * 2] == [""] * 4, "it flaps"
    assert (drop(world, "", 40_000), blamed(world)) == ("", "")
    assert drop(world, "a", 8_000) == "b"


@pytest.mark.rule("GATEWAY-5")
@pytest.mark.parametrize("outage_ms", [8_000, 10_000, 12_000, 14_000])
def test_short_outage_of_the_provider_is_blamed_on_no_member(outage_ms: int) -> None:
    world = gateway()
    assert drop(world, "ab", outage_ms)
    drop(world, "", MINUTE_MS)
    assert not blamed(world)


@pytest.mark.rule("GATEWAY-5")
def test_broken_standby_returns_the_group_and_is_blamed_until_it_passes() -> None:
    world = gateway()
    hand_over(world, "force active")
    assert drop(world, "b", MINUTE_MS) == "ba"
    assert drop(world, "ab", MINUTE_MS) == "ba"
    assert (drop(world, "b", MINUTE_MS), blamed(world)) == ("", "b")
    hand_over(world, "force active")
    assert (drop(world, "", MINUTE_MS), blamed(world)) == ("b", "")


@pytest.mark.rule("GATEWAY-2")
def test_verdict_on_an_earlier_owner_does_not_count() -> None:
    """When b takes the group, the newest frame of c still says that the check fails."""
    world = gateway("abc")
    assert (drop(world, "a", MINUTE_MS), blamed(world)) == ("b", "a")


@pytest.mark.rule("GATEWAY-6")
def test_member_that_cannot_forward_owns_the_group_only_while_it_is_alone() -> None:
    world = cluster(syncs=True, auto_failback=True)
    world.not_forwarding = {"a"}
    assert drop(world, "", 30_000) == "b"
    world.hosts["b"].power_off()
    assert drop(world, "", 2 * D) == "a"
    world.hosts["b"].start()
    assert drop(world, "", 3 * D) == "b"
    world.not_forwarding = set()
    assert drop(world, "", 10_000) == "a"


@pytest.mark.rule("GATEWAY-3")
def test_failed_check_does_not_move_the_group_to_a_member_that_is_known_to_be_broken() -> None:
    world = gateway()
    world.not_forwarding = {"b"}
    assert drop(world, "", 10_000) + drop(world, "ab", MINUTE_MS) == ""


def troubled(trouble: str, members: str = "ab", *, not_forwarding: str = "b") -> World:
    """Return a gateway 20 s after its owner, a, was cordoned or its host service began to fail."""
    world = cluster(members, syncs=True, units=UNITS[:1])  # without a forwarding check, which would move the group back
    world.not_forwarding = set(not_forwarding)
    world.run(10_000)
    if trouble == "cordon":
        hand_over(world, "cordon")
    else:
        world.quiet.may_move(None)
        world.hosts["a"].systemd.fails.add(UNITS[0])
        world.hosts["a"].systemd.crash(UNITS[0])
    world.run(20_000)
    return world


@pytest.mark.rule("GATEWAY-3")
@pytest.mark.parametrize("trouble", ["cordon", "service"])
def test_cordon_or_failed_service_waits_until_the_standby_forwards(trouble: str) -> None:
    world = troubled(trouble)
    assert [name for _, name, _ in moves(world)] == ["a"], transcript(world)
    assert world.holders() == {"a"}
    if trouble == "service":
        assert (owner := world.hosts["a"].node) is not None
        assert owner.report().groups[0].wait is NoMove.CANNOT_FORWARD
    world.not_forwarding = set()
    assert drop(world, "", 10_000) == "b", transcript(world)


@pytest.mark.rule("GATEWAY-3")
@pytest.mark.parametrize("trouble", ["cordon", "service"])
@pytest.mark.parametrize(("members", "not_forwarding", "owner"), [("ab", "", "b"), ("abc", "b", "c")])
def test_cordon_or_failed_service_moves_the_group_to_a_standby_that_forwards(
    trouble: str, members: str, not_forwarding: str, owner: str
) -> None:
    world = troubled(trouble, members, not_forwarding=not_forwarding)
    assert [name for _, name, _ in moves(world)] == ["a", owner], transcript(world)


@pytest.mark.rule("GATEWAY-3")
@pytest.mark.parametrize("trouble", ["cordon", "service"])
@pytest.mark.parametrize("motive", ["sigterm", "maintenance", "force standby", "force active"])
def test_stop_maintenance_and_force_move_the_group_to_a_standby_that_does_not_forward(
    trouble: str, motive: str
) -> None:
    world = troubled(trouble)
    since = world.now
    hand_over(world, motive)
    world.run(D)
    assert world.holders() == {"b"}, transcript(world)
    assert world.without_holder_ms(since) == 0


@pytest.mark.rule("GATEWAY-3")
def test_failed_service_gives_a_standby_that_has_dropped_all_traffic_only_one_trial() -> None:
    world = cluster("ab", checks=[INTERNET], units=UNITS[:1], check=False)
    world.run(20_000)
    world.dropping.add("b")
    world.hosts["b"].feed(Forced(Force.ACTIVE, "g"))
    world.run(MINUTE_MS)
    since = world.now
    world.hosts["a"].systemd.fails.add(UNITS[0])
    world.hosts["a"].systemd.crash(UNITS[0])
    world.run(3 * MINUTE_MS)
    assert [name for _, name, _ in moves(world, since)] == ["b", "a"], transcript(world)


@pytest.mark.rule("GATEWAY-3")
def test_failed_service_moves_the_group_if_neither_member_has_its_uplink() -> None:
    """The clients lose nothing by the move, and get a service of the LAN back, such as DNS."""
    uplink = Address("203.0.113.2", 30, "eth1")
    shared = msgspec.structs.replace(
        group(units=UNITS[:1]), addresses=(SHARED, uplink), objects=(Route("0.0.0.0/0", "203.0.113.1"),)
    )
    world = cluster("ab", groups=[shared], check=False)
    for host in world.hosts.values():
        host.kernel.set_carrier("eth1", up=False)
    world.run(10_000)
    (owner,) = world.owners()
    world.hosts[owner].systemd.fails.add(UNITS[0])
    world.hosts[owner].systemd.crash(UNITS[0])
    world.run(10_000)
    assert world.running(UNITS[0]) == {"a", "b"} - {owner}, transcript(world)


@pytest.mark.rule("GATEWAY-3", "MOVE-14")
def test_override_away_from_a_failed_service_stays_on_a_standby_that_does_not_forward() -> None:
    world = troubled("service")
    world.hosts["b"].feed(Forced(Force.ACTIVE, override=True))
    world.hosts["a"].systemd.fails.clear()
    assert drop(world, "", 2 * MINUTE_MS) == "b", transcript(world)


@pytest.mark.slow
def test_random_faults_with_forwarding_checks() -> None:
    scenario = Scenario.drawn(f"1{FORWARDING}any")
    outcome = episode.play(scenario, itertools.islice(scenario.bursts(), 8))
    assert outcome.broken is None, "\n".join(outcome.log[-60:])
    assert outcome.done["traffic-dropped"]


def test_mandatory_link_check_keeps_the_group_from_an_unplugged_router_while_the_other_dials() -> None:
    """The advice of docs/uplinks.md for a provider that ends the old session only after 90 s."""
    modem = Check("modem", LinkProbe("eth1"), 2_000, 1_000, fall=3, rise=2, on_failure="Release")
    world = cluster(checks=[modem, INTERNET], check=False)
    since = world.now
    world.path = lambda owner: owner == "b" and world.now >= since + 90_000
    world.hosts["a"].kernel.set_carrier("eth1", up=False)
    world.run(100_000)
    assert [who for _, who, _ in moves(world, since)] == ["b"], transcript(world)
