"""A NAT router lacks its default route, in either role (docs/protocol.md [MOVE-15])."""

from __future__ import annotations

from typing import Any

import pytest

from sim.build import group
from sim.cluster import UNITS, plug, reconfigure, transcript
from sim.machine.kernel import NEXT_HOP
from sim.ports import new_owners, smallest
from sim.world import World
from vyos_agent.core.events import Forced
from vyos_api.agent.node_config import Address, Route
from vyos_api.states import Force

pytestmark = pytest.mark.rule("MOVE-15")

UNIT = UNITS[0]
with_and_without_service = pytest.mark.parametrize("units", [(), (UNIT,)], ids=["plain", "DNS service"])


def set_route(world: World, names: str, *, has_route: bool) -> None:
    for name in names:
        world.hosts[name].kernel.set_default_route("eth1" if has_route else None, has_source_nat=True)


def pair(routers: str = "ab", *, units: tuple[str, ...] = (), auto_failback: bool = False) -> World:
    """Return a pair in which these members have had a default route since before their start."""
    world = smallest(groups=[group(units=units, auto_failback=auto_failback, delay_ms=20_000)], settle=False)
    world.neighbors.hosts["eth1"] = [NEXT_HOP]
    set_route(world, "ab", has_route=False)
    set_route(world, routers, has_route=True)
    world.run(45_000)
    return world


def raised(*, late_ms: int = 500, lingers_ms: int = 0, routers: str = "", auto_failback: bool = False) -> World:
    """Return a pair whose host service adds the route some time after its start. It goes some time after the end."""
    world = pair(routers, units=(UNIT,), auto_failback=auto_failback)
    seen_running_ms = dict.fromkeys("ab", 0)
    started_ms: dict[str, int] = {}

    def follow_service() -> None:
        world.at(world.now + 100, follow_service)
        for name, host in world.hosts.items():
            if name not in world.running(UNIT):
                started_ms.pop(name, None)
                if host.kernel.default_route and world.now > seen_running_ms[name] + lingers_ms:
                    set_route(world, name, has_route=False)
                continue
            seen_running_ms[name] = world.now
            if world.now == started_ms.setdefault(name, world.now) + late_ms:
                set_route(world, name, has_route=True)

    follow_service()
    world.run(late_ms + 15_000)
    return world


def run(world: World, for_ms: int) -> str:
    """Return the members that get the group in this time."""
    since_ms = world.now
    world.run(for_ms)
    return new_owners(world, since_ms)


def red(world: World) -> str:
    """Return the members that report their uplink."""
    reports = {name: host.agent.report().clusters[0] for name, host in world.hosts.items() if host.runs}
    return "".join(name for name in reports if any(problem.state == "UplinkDown" for problem in reports[name].problems))


@with_and_without_service
def test_group_does_not_move_to_a_standby_without_its_route(units: tuple[str, ...]) -> None:
    world = pair(units=units)
    set_route(world, "b", has_route=False)
    plug(world, "a", up=False, interface="eth1")
    assert (run(world, 30_000), red(world)) == ("", "ab"), transcript(world)
    set_route(world, "b", has_route=True)
    assert (run(world, 12_000), red(world)) == ("b", "a"), transcript(world)


def test_standby_without_its_route_replaces_a_dead_owner() -> None:
    world = pair()
    set_route(world, "b", has_route=False)
    world.hosts["a"].power_off()
    assert (run(world, 20_100), red(world)) == ("b", "b"), transcript(world)


@with_and_without_service
@pytest.mark.parametrize(("first", "later_ms", "owners"), [("a", 20_000, ""), ("b", 5_000, ""), ("b", 20_000, "b")])
def test_restart_of_the_modem_moves_the_group_only_to_a_much_earlier_lease(
    units: tuple[str, ...], first: str, later_ms: int, owners: str
) -> None:
    world = pair(units=units)
    since_ms = world.now
    for is_up, for_ms in ((False, 4_000), (True, 16_000)):
        for name in "ab":
            plug(world, name, up=is_up, interface="eth1")
        set_route(world, "ab", has_route=False)
        world.run(for_ms)
    for names, for_ms in ((first, later_ms), ("ab", 30_000)):
        set_route(world, names, has_route=True)
        world.run(for_ms)
    assert (new_owners(world, since_ms), red(world)) == (owners, ""), transcript(world)


@with_and_without_service
@pytest.mark.parametrize("event", ["modem", "power cut", "restart"])
def test_failback_waits_for_the_lease(units: tuple[str, ...], event: str) -> None:
    world = pair(units=units, auto_failback=True)
    primary = world.hosts["a"]
    if event == "modem":
        plug(world, "a", up=False, interface="eth1")
    elif event == "power cut":
        primary.power_off()
    set_route(world, "a", has_route=False)
    assert run(world, 21_000) == "b"
    if event == "modem":
        plug(world, "a", up=True, interface="eth1")
    else:
        primary.start()
    assert (run(world, 90_000), red(world)) == ("", "a"), transcript(world)
    set_route(world, "a", has_route=True)
    assert (run(world, 25_000), red(world)) == ("a", ""), transcript(world)


def test_restart_of_the_modem_just_after_a_move_is_not_taken_for_the_end_of_a_host_service() -> None:
    world = pair(units=(UNIT,))
    world.hosts["a"].feed(Forced(Force.STANDBY))
    assert run(world, 5_000) == "b"
    for is_up in (False, True):
        plug(world, "a", up=is_up, interface="eth1")
        set_route(world, "a", has_route=False)
        world.run(2_000)
    assert (run(world, 60_000), red(world)) == ("", "a"), transcript(world)


def test_route_that_goes_just_after_a_move_is_lost_without_a_host_service_or_a_hook() -> None:
    world = pair()
    world.hosts["a"].feed(Forced(Force.STANDBY))
    assert run(world, 5_000) == "b"
    set_route(world, "a", has_route=False)
    assert (run(world, 60_000), red(world)) == ("", "a"), transcript(world)


def test_router_that_never_had_a_default_route_is_green() -> None:
    """It may route its clients by rules."""
    world = pair("a")
    assert (run(world, 30_000), red(world)) == ("", "")


@pytest.mark.parametrize("forgets", [True, False])
def test_deleting_expected_routes_ends_the_report_of_an_unplugged_uplink(forgets: bool) -> None:
    world = pair()
    plug(world, "b", up=False, interface="eth1")
    set_route(world, "b", has_route=False)
    assert (run(world, 15_000), red(world)) == ("", "b")
    if forgets:
        world.hosts["b"].expected_routes = {}
    world.hosts["b"].start()
    assert (run(world, 60_000), red(world)) == ("", "" if forgets else "b")


def test_hook_standby_may_remove_the_route_of_the_boot() -> None:
    world = pair()
    standby = world.hosts["b"]
    standby.hooks_ms = {"standby": 100}
    standby.start()
    world.run(8_000)
    set_route(world, "b", has_route=False)
    assert (run(world, 60_000), red(world)) == ("", "")
    standby.start()
    assert (run(world, 30_000), red(world)) == ("", "")


def test_route_may_become_that_of_a_new_host_service() -> None:
    world = pair()
    for name in "ab":
        reconfigure(world, name, groups=(group(units=[UNIT]),))
    world.run(1_000)
    set_route(world, "b", has_route=False)
    assert (run(world, 60_000), red(world)) == ("", "")


@pytest.mark.parametrize(
    "settings",
    [{}, {"late_ms": 15_000}, {"lingers_ms": 45_000}, {"routers": "a"}],
    ids=["prompt", "slow", "lease outlasts the service", "up at the first start"],
)
def test_standby_is_green_without_the_route_of_its_host_service(settings: dict[str, Any]) -> None:
    world = raised(**settings)
    for owner, successor in ("ab", "ba"):
        world.hosts[owner].feed(Forced(Force.STANDBY))
        assert (run(world, 60_000), red(world)) == (successor, ""), transcript(world)


@pytest.mark.parametrize("fault", ["power", "stop", "freeze", "eth0", "eth1"])
def test_group_fails_back_to_a_member_whose_host_service_raises_the_route(fault: str) -> None:
    world = raised(auto_failback=True)
    since_ms = world.now
    primary = world.hosts["a"]
    cause, repair = {
        "power": (primary.power_off, primary.start),
        "stop": (primary.terminate, primary.start),
        "freeze": (primary.freeze, primary.thaw),
    }.get(fault) or [lambda up=up: plug(world, "a", up=up, interface=fault) for up in (False, True)]
    cause()
    world.run(60_000)
    repair()
    world.run(60_000)
    assert (new_owners(world, since_ms), red(world)) == ("ba", ""), transcript(world)


@pytest.mark.parametrize("moves", [0, 2])
def test_route_may_follow_the_address_without_a_host_service_or_a_hook(moves: int) -> None:
    """A routing daemon, or a pod on the owner, may add it."""
    world = pair("")

    def follow_address() -> None:
        world.at(world.now + 2_000, follow_address)
        for name, host in world.hosts.items():
            if bool(host.kernel.default_route) != (name in world.holders()):
                set_route(world, name, has_route=name in world.holders())

    follow_address()
    world.run(10_000)
    for owner, successor in ("ab", "ba")[:moves]:
        world.hosts[owner].feed(Forced(Force.STANDBY))
        assert (run(world, 60_000), red(world)) == (successor, ""), transcript(world)
    plug(world, "a", up=False, interface="eth1")
    assert run(world, 15_000) == "b", transcript(world)


@pytest.mark.parametrize(("to", "is_missed"), [("0.0.0.0/0", False), ("10.9.0.0/16", True)])
def test_default_route_of_another_group_may_replace_that_of_the_host(to: str, is_missed: bool) -> None:
    world = pair(auto_failback=True)
    wan = group("h", address=Address("203.0.113.2", 24, "eth1"), objects=[Route(to, "203.0.113.1", interface="eth1")])
    for name, host in world.hosts.items():
        reconfigure(world, name, groups=(*host.config.groups, wan))
    world.run(45_000)
    set_route(world, "b", has_route=False)
    assert (run(world, 15_000), red(world)) == ("", "b" if is_missed else ""), transcript(world)


def test_lease_that_outlasts_a_restart_of_the_daemon_may_still_expire() -> None:
    world = raised(lingers_ms=90_000)
    world.hosts["a"].terminate()
    world.run(2_000)
    world.hosts["a"].start()
    world.run(120_000)
    assert (world.hosts["a"].kernel.default_route, red(world)) == (None, "")


@pytest.mark.parametrize("restarts", [False, True])
def test_force_corrects_a_route_that_was_taken_for_a_permanent_one(restarts: bool) -> None:
    world = raised(routers="a", lingers_ms=45_000)
    world.hosts["a"].feed(Forced(Force.STANDBY))
    assert (run(world, 60_000), red(world)) == ("b", "a")
    if restarts:
        world.hosts["a"].start()
        world.run(40_000)
    world.hosts["a"].feed(Forced(Force.ACTIVE))
    assert (run(world, 60_000), red(world)) == ("a", "")
    world.hosts["a"].feed(Forced(Force.STANDBY))
    assert (run(world, 60_000), red(world)) == ("b", "")


def test_crash_of_a_service_does_not_hide_a_lost_route() -> None:
    world = pair("b", units=(UNIT,), auto_failback=True)
    set_route(world, "a", has_route=True)
    world.run(60_000)
    set_route(world, "a", has_route=False)
    world.run(500)
    world.hosts["a"].systemd.crash(UNIT)
    assert (run(world, 120_000), red(world)) == ("b", "a"), transcript(world)


def test_move_of_another_group_does_not_hide_the_owners_lost_route() -> None:
    world = pair(units=(UNIT,))
    other = group("h", "ba", address=Address("192.168.0.99", 24, "eth0"), units=UNITS[1:])
    for name, host in world.hosts.items():
        reconfigure(world, name, groups=(*host.config.groups, other))
    world.run(15_000)
    set_route(world, "a", has_route=False)
    assert (run(world, 15_000), red(world)) == ("b", "a"), transcript(world)


def test_route_of_the_hook_before_acquire_is_not_expected_after_a_power_cut() -> None:
    world = pair("")
    standby = world.hosts["b"]
    standby.hooks_ms = {"before-acquire": 1_000}
    standby.start()
    world.run(40_000)
    world.hosts["a"].feed(Forced(Force.STANDBY))
    world.at(world.now + 200, lambda: set_route(world, "b", has_route=True))
    assert run(world, 10_000) == "b"
    standby.power_off()
    set_route(world, "b", has_route=False)
    standby.start()
    world.run(30_000)
    assert red(world) == ""


def test_group_leaves_an_owner_whose_nat_rule_has_gone_with_the_route() -> None:
    world = pair()
    primary = world.hosts["a"]
    primary.kernel.set_default_route(None, has_source_nat=False)
    for listener in primary.agent.daemon._shared.ruleset.listeners:  # noqa: SLF001 (no firewall is simulated)
        primary.agent.call(listener, {})
    assert (run(world, 30_000), red(world)) == ("b", "a"), transcript(world)


def test_group_leaves_an_owner_whose_host_service_has_lost_the_route() -> None:
    world = raised(auto_failback=True)
    set_route(world, "a", has_route=False)
    assert (run(world, 120_000), red(world)) == ("b", "a"), transcript(world)


class Modems:
    """A pair whose host service gets the route `dial_ms` after its start. Each member has had the route once."""

    def __init__(self) -> None:
        self.world = pair("", units=(UNIT,))
        self.dial_ms = 2_000
        self._dialing_since_ms: dict[str, int] = {}
        self._follow_service()
        for name in "aba":
            self.force(name, 40_000)

    def force(self, name: str, for_ms: int) -> str:
        self.world.hosts[name].feed(Forced(Force.ACTIVE))
        return run(self.world, for_ms)

    def _follow_service(self) -> None:
        world = self.world
        world.at(world.now + 500, self._follow_service)
        since_ms = {name: self._dialing_since_ms.get(name, world.now) for name in world.running(UNIT)}
        self._dialing_since_ms = since_ms
        for name, host in world.hosts.items():
            is_online = name in since_ms and world.now >= since_ms[name] + self.dial_ms
            if bool(host.kernel.default_route) != is_online:
                set_route(world, name, has_route=is_online)


NEVER_MS = 10**9


def reasons(world: World, name: str) -> list[str]:
    return [problem.reason or problem.state for problem in world.hosts[name].agent.report().clusters[0].problems]


def test_owner_that_does_not_get_its_route_is_reported_after_30_s_and_leaves_after_120_s() -> None:
    modems = Modems()
    world = modems.world
    modems.dial_ms = NEVER_MS
    assert (modems.force("b", 29_000), reasons(world, "b")) == ("b", [])
    assert (run(world, 3_000), reasons(world, "b")) == ("", ["InterfaceDown"])
    assert (run(world, 86_000), reasons(world, "b")) == ("", ["InterfaceDown"])
    assert (run(world, 4_000), reasons(world, "b")) == ("", ["UplinkDown"])
    assert run(world, 12_000) == "a", transcript(world)
    assert (run(world, 280_000), red(world)) == ("ba", "ab"), transcript(world)


def test_slow_modem_keeps_the_group() -> None:
    modems = Modems()
    modems.dial_ms = 110_000
    assert (modems.force("b", 300_000), reasons(modems.world, "b")) == ("b", []), transcript(modems.world)


def test_force_gives_a_slow_modem_another_try() -> None:
    modems = Modems()
    modems.dial_ms = NEVER_MS
    assert modems.force("b", 140_000) == "ba"
    modems.dial_ms = 45_000
    assert (run(modems.world, 60_000), red(modems.world)) == ("", "b")
    assert (modems.force("b", 200_000), red(modems.world)) == ("b", ""), transcript(modems.world)


def test_owner_needs_a_raised_route_after_a_reboot() -> None:
    modems = Modems()
    world = modems.world
    modems.dial_ms = NEVER_MS
    for host in world.hosts.values():
        host.power_off()
    world.run(5_000)
    world.start()
    assert run(world, 200_000) == "ab", transcript(world)


def test_route_that_only_another_group_raises_moves_nothing() -> None:
    world = Modems().world
    other = group("h", "ba", address=Address("192.168.0.99", 24, "eth0"), auto_failback=True, delay_ms=20_000)
    for name, host in world.hosts.items():
        reconfigure(world, name, groups=(*host.config.groups, other))
    world.run(60_000)
    assert (run(world, 300_000), red(world)) == ("", ""), transcript(world)


def test_owner_has_not_lost_a_route_while_its_uplink_comes_up() -> None:
    """The port gets its carrier some seconds after the claim, and the lease needs longer than a move waits."""
    modems = Modems()
    world = modems.world
    modems.dial_ms = NEVER_MS
    plug(world, "a", up=False, interface="eth1")
    assert run(world, 15_000) == "b"
    modems.dial_ms = 25_000
    world.run(30_000)
    assert modems.force("a", 3_000) == "a"
    plug(world, "a", up=True, interface="eth1")
    assert (run(world, 60_000), red(world)) == ("", ""), transcript(world)


def test_lease_just_before_a_claim_is_not_taken_for_the_work_of_the_hook_acquire() -> None:
    world = pair()
    standby = world.hosts["b"]
    standby.hooks_ms = {"acquire": 100}
    set_route(world, "b", has_route=False)
    standby.start()
    world.run(40_000)
    set_route(world, "b", has_route=True)
    world.run(500)
    standby.feed(Forced(Force.ACTIVE))
    assert run(world, 60_000) == "b"
    standby.power_off()
    set_route(world, "b", has_route=False)
    standby.start()
    world.run(60_000)
    assert red(world) == "b"


def test_late_lease_after_a_power_cut_of_the_site_is_not_taken_for_a_raised_route() -> None:
    world = pair()
    for name, host in world.hosts.items():
        host.power_off()
        plug(world, name, up=False, interface="eth1")
    set_route(world, "ab", has_route=False)
    world.hosts["a"].start()
    world.run(2_000)
    for name in "ab":
        plug(world, name, up=True, interface="eth1")
    world.run(2_000)
    world.hosts["b"].start()
    world.run(15_000)
    assert list(world.holders()) == ["a"]
    set_route(world, "ab", has_route=True)
    world.run(3_000)
    world.hosts["a"].feed(Forced(Force.STANDBY))
    assert run(world, 60_000) == "b"
    set_route(world, "a", has_route=False)
    assert (run(world, 5_000), red(world)) == ("", "a")


def test_standby_that_did_not_get_its_route_still_replaces_an_owner_without_a_carrier() -> None:
    modems = Modems()
    world = modems.world
    modems.dial_ms = NEVER_MS
    assert modems.force("b", 140_000) == "ba"
    modems.dial_ms = 20_000
    assert (run(world, 60_000), red(world)) == ("", "b")
    plug(world, "a", up=False, interface="eth1")
    assert (run(world, 200_000), red(world)) == ("b", "a"), transcript(world)


def test_force_does_not_hide_that_a_route_has_failed_on_the_owner() -> None:
    modems = Modems()
    world = modems.world
    modems.dial_ms = NEVER_MS
    assert run(world, 15_000) == "b"
    assert (modems.force("a", 5_000), red(world)) == ("a", "a"), transcript(world)


def test_owner_of_many_minutes_gets_its_group_back_after_a_pulled_lan_cable() -> None:
    world = raised(auto_failback=True)
    world.run(130_000)
    since_ms = world.now
    for is_up in (False, True):
        plug(world, "a", up=is_up)
        world.run(60_000)
    assert (new_owners(world, since_ms), red(world)) == ("ba", ""), transcript(world)


def test_short_trial_does_not_clear_a_standby_whose_route_never_came() -> None:
    modems = Modems()
    modems.dial_ms = NEVER_MS
    assert modems.force("b", 140_000) == "ba"
    modems.dial_ms = 10_000
    assert modems.force("b", 3_000) + modems.force("a", 30_000) == "ba"
    assert red(modems.world) == "b"


def test_restart_of_the_switch_does_not_end_another_try() -> None:
    modems = Modems()
    world = modems.world
    modems.dial_ms = NEVER_MS
    assert modems.force("b", 140_000) == "ba"
    modems.dial_ms = 60_000
    assert modems.force("b", 5_000) == "b"
    for is_up in (False, True):
        plug(world, "b", up=is_up)
        plug(world, "a", up=is_up)
        world.run(7_000)
    world.run(20_000)
    assert (list(world.holders()), red(world)) == (["b"], ""), transcript(world)
