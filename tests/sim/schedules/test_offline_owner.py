"""An owner's default route does not work, and its firewall does not show a router (docs/protocol.md [MOVE-15])."""

from __future__ import annotations

import msgspec
import pytest

from sim.build import check, desired, group
from sim.cluster import plug, transcript
from sim.ports import new_owners, smallest
from sim.world import World
from testbed.matrix.status import Collector
from vyos_agent.core.events import Forced
from vyos_api.agent.node_config import LinkProbe, Route
from vyos_api.states import Force

pytestmark = pytest.mark.rule("MOVE-15")


def set_route(world: World, names: str, interface: str | None) -> None:
    for name in names:
        world.hosts[name].kernel.set_default_route(interface, has_source_nat=False)


def pair(routers: str = "ab", **fields: object) -> World:
    """Return a pair without NAT, in which these members have a default route on eth1."""
    world = smallest(groups=[msgspec.structs.replace(group(), **fields)], settle=False)
    set_route(world, "ab", None)
    set_route(world, routers, "eth1")
    world.run(45_000)
    return world


def reports(world: World, after_ms: int) -> list[str]:
    """Return each report of an uplink after this time, in which the group must stay."""
    since_ms = world.now
    world.run(after_ms)
    assert new_owners(world, since_ms) == "", transcript(world)
    problems = (problem for host in world.hosts.values() for problem in host.agent.report().clusters[0].problems)
    return [problem.message for problem in problems if problem.reason == "InterfaceDown" and problem.group]


def conditions(world: World) -> dict[str, str]:
    collector = Collector(desired(world.hosts["a"].config, 694, {}).config)
    collector.write(host.agent.report() for host in world.hosts.values())
    return {condition["type"]: condition["status"] for condition in collector.all_conditions("ab")}


def test_port_without_a_carrier_is_reported_after_10_s_until_it_has_one() -> None:
    world = pair()
    healthy = conditions(world)
    plug(world, "a", up=False, interface="eth1")
    assert reports(world, 9_500) == []
    (report,) = reports(world, 1_000)
    assert "link check of eth1" in report
    assert conditions(world) == healthy | {"Degraded": "True", "FailoverReady": "False"}
    assert reports(world, 300_000) == [report]
    plug(world, "a", up=True, interface="eth1")
    assert (reports(world, 1_000), conditions(world)) == ([], healthy)


def test_lost_route_is_reported_after_30_s_until_it_is_back() -> None:
    world = pair()
    set_route(world, "a", None)
    assert reports(world, 29_500) == []
    (report,) = reports(world, 1_000)
    assert "monitor" in report
    assert reports(world, 300_000) == [report]
    set_route(world, "a", "eth1")
    assert reports(world, 1_000) == []


def test_report_stays_if_the_carrier_returns_without_the_lease() -> None:
    world = pair()
    plug(world, "a", up=False, interface="eth1")
    set_route(world, "a", None)
    assert reports(world, 60_000)
    plug(world, "a", up=True, interface="eth1")
    assert reports(world, 1_000)


def test_route_is_missed_after_a_reboot() -> None:
    world = pair()
    for host in world.hosts.values():
        host.power_off()
    set_route(world, "a", None)
    world.start()
    world.run(20_000)
    assert reports(world, 30_000)


def test_command_moves_the_group_and_ends_the_report() -> None:
    world = pair()
    plug(world, "a", up=False, interface="eth1")
    assert reports(world, 15_000)
    world.hosts["a"].feed(Forced(Force.STANDBY))
    world.run(1_000)
    assert (reports(world, 60_000), list(world.holders())) == ([], ["b"])


def test_standby_is_not_green_while_the_owner_reports_its_uplink() -> None:
    world = pair()

    def of_peers() -> list[tuple[str, str]]:
        (seen,) = world.hosts["b"].agent.status().clusters[0].groups
        return [(problem.member, problem.reason) for problem in seen.standby_problems]

    plug(world, "a", up=False, interface="eth1")
    world.run(9_000)
    assert of_peers() == []
    world.run(7_000)
    assert of_peers() == [("a", "InterfaceDown")]
    plug(world, "a", up=True, interface="eth1")
    world.run(6_000)
    assert of_peers() == []


def test_standby_is_not_reported() -> None:
    world = pair()
    plug(world, "b", up=False, interface="eth1")
    assert reports(world, 60_000) == []


def test_server_is_reported_only_while_it_forwards() -> None:
    world = pair()
    plug(world, "a", up=False, interface="eth1")
    assert reports(world, 15_000)
    world.switch_forwarding_off({"a", "b"})
    assert reports(world, 1_000) + reports(world, 60_000) == []


def test_owner_that_has_never_had_a_default_route_is_not_reported() -> None:
    assert reports(pair("b"), 300_000) == []


def test_group_with_its_own_default_route_does_not_need_that_of_the_host() -> None:
    world = pair(objects=(Route("0.0.0.0/0", "192.168.0.254"),))
    set_route(world, "a", None)
    assert reports(world, 60_000) == []


def test_port_with_a_link_check_is_left_to_that_check() -> None:
    world = pair(checks=(msgspec.structs.replace(check(), probe=LinkProbe("eth1")),))
    for name in "ab":
        plug(world, name, up=False, interface="eth1")
    assert reports(world, 60_000) == []


def restart(world: World, *, forgets: bool = False, reboots: bool = False) -> None:
    """Restart both daemons, so that a stays the owner. With `forgets`, a's file expected-routes is deleted first."""
    if forgets:
        world.hosts["a"].expected_routes = {}
    for name in "ba":
        (world.hosts[name].power_off if reboots else world.hosts[name].terminate)()
        world.run(5_000)
    world.start()
    world.run(30_000)
    assert list(world.holders()) == ["a"]


@pytest.mark.parametrize("next_port", [None, "eth2"], ids=["temporary uplink", "moved cable"])
def test_advice_ends_the_report_of_an_unused_port_for_good(next_port: str | None) -> None:
    world = pair()
    plug(world, "a", up=False, interface="eth1")
    set_route(world, "a", next_port)
    (report,) = reports(world, 15_000)
    restart(world, forgets=True)
    assert reports(world, 60_000) == []
    restart(world, reboots=True)
    assert reports(world, 60_000) == []
    assert "expected-routes" in report


def test_unused_port_that_was_set_down_is_forgotten_when_a_reboot_sets_it_up() -> None:
    world = pair()
    plug(world, "a", up=False, interface="eth1")
    set_route(world, "a", None)
    kernel = world.hosts["a"].kernel
    kernel.set_enabled("eth1", is_enabled=False, is_negotiating=False)
    assert reports(world, 35_000)
    restart(world, forgets=True)
    assert reports(world, 60_000) == []
    kernel.set_enabled("eth1", is_enabled=True, is_negotiating=False)
    restart(world, reboots=True)
    assert reports(world, 60_000) == []


@pytest.mark.parametrize("has_carrier", [True, False])
def test_new_port_is_watched_after_the_old_one_is_forgotten(has_carrier: bool) -> None:
    world = pair()
    plug(world, "a", up=False, interface="eth1")
    set_route(world, "a", "eth2")
    world.run(15_000)
    restart(world, forgets=True)
    plug(world, "a", up=has_carrier, interface="eth2")
    set_route(world, "a", None)
    (report,) = reports(world, 35_000)
    assert "eth2" in report


def test_restart_alone_does_not_end_the_report_beside_a_management_route() -> None:
    world = pair()
    plug(world, "a", up=False, interface="eth1")
    set_route(world, "a", "eth2")
    (report,) = reports(world, 15_000)
    restart(world)
    assert reports(world, 15_000) == [report]
