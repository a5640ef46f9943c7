"""A command outranks the configuration, and that outranks what we infer about ports."""

from __future__ import annotations

import itertools
from collections.abc import Callable

import pytest

from sim.build import INTERNET, check
from sim.cluster import UNITS, D, K, moves, reconfigure, transcript
from sim.ports import (
    HOSTS,
    LIMIT_MS,
    connect,
    damaged,
    run,
    silence,
    site,
    with_guests,
)
from sim.world import World
from vyos_agent.core.events import Forced
from vyos_api.states import Force, Quorum

MONITOR = "192.168.0.60"
FAILURES: dict[str, Callable[[World, str], object]] = {
    "check": lambda world, name: world.hosts[name].check("g", "web", passes=False),
    "monitor": lambda world, name: world.hosts[name].reaches({MONITOR: False}),
    "forwarding": lambda world, name: world.dropping.add(name),
    "host service": lambda world, name: world.hosts[name].systemd.crash(UNITS[0]),
}


def checked_pair() -> World:
    return with_guests(checks=[INTERNET, check()], monitors=[MONITOR], units=UNITS)


def unplug(world: World, name: str, interface: str) -> None:
    world.links_without_carrier.add((name, interface))
    world.hosts[name].kernel.set_carrier(interface, up=False)
    world.run(K)


def force(world: World, name: str, command: Force = Force.ACTIVE, *, override: bool = True) -> set[str]:
    """Give a member a command, and return the owners a little later."""
    world.hosts[name].feed(Forced(command, override=override))
    world.run(D)
    return world.owners()


def overridden(world: World) -> str:
    """Return the members that report an override."""
    return "".join(name for name, host in world.hosts.items() if host.node and host.node.report().groups[0].overridden)


def split(world: World, near_a: list[str], near_b: list[str]) -> None:
    """Split the LAN between the members. The hosts near a are the first in its neighbor table."""
    connect(world, near_a + near_b)
    for near, far in itertools.product(("a", *near_a), ("b", *near_b)):
        world.network.cut_on |= {(near, far, "eth0"), (far, near, "eth0")}


@pytest.mark.rule("PORT-10")
@pytest.mark.parametrize("failure", FAILURES)
def test_member_that_lacks_a_minor_lan_replaces_an_owner_that_fails_a_check(failure: str) -> None:
    world = checked_pair()
    assert (silence(world, "b", 30_000), damaged(world)) == ("", "b")
    FAILURES[failure](world, "a")
    trial = "ab" if failure == "forwarding" else ""  # [GATEWAY-9]
    assert silence(world, "b", LIMIT_MS) == "b" + trial, transcript(world)


@pytest.mark.rule("PORT-10")
def test_member_that_lacks_the_main_lan_does_not() -> None:
    world = checked_pair()
    run(world, b="silent")
    FAILURES["check"](world, "a")
    assert run(world, b="silent") == ""


@pytest.mark.rule("PORT-10", "LINK-1")
def test_owner_that_loses_a_minor_lan_waits_until_the_standby_passes_its_checks() -> None:
    world = checked_pair()
    FAILURES["check"](world, "b")
    unplug(world, "a", "eth2")
    assert (run(world, D), len(moves(world))) == ("", 1)
    world.hosts["b"].check("g", "web", passes=True)
    assert run(world, D) == "b"


def test_cordon_does_not_cost_a_lan() -> None:
    world = with_guests()
    unplug(world, "b", "eth2")
    for name in "ab":
        reconfigure(world, name, standby=name == "a")
    assert run(world, 2 * D) == ""


@pytest.mark.rule("MOVE-1")
def test_failed_check_moves_the_group_although_a_member_has_missed_an_edit() -> None:
    world = checked_pair()
    reconfigure(world, "b")
    FAILURES["check"](world, "a")
    assert run(world, D) == "b"


@pytest.mark.rule("PORT-2")
@pytest.mark.parametrize(
    ("near_a", "near_b", "new_owners"),
    [
        pytest.param(HOSTS[:4], [MONITOR], "b", id="only the standby reaches one"),
        pytest.param([*HOSTS[:4], "192.168.0.61"], [MONITOR], "", id="each reaches one, and a the clients"),
        pytest.param(["192.168.0.61"], [*HOSTS[:4], MONITOR], "b", id="each reaches one, and b the clients"),
        pytest.param([], HOSTS[:4], "b", id="both are down"),
    ],
)
def test_monitors_decide_before_hosts_that_we_picked(near_a: list[str], near_b: list[str], new_owners: str) -> None:
    world = site(neighbors=0, monitors=["198.51.100.7", MONITOR, "192.168.0.61"])
    split(world, near_a, near_b)
    assert run(world) == new_owners
    assert (run(world), damaged(world)) == ("", "a" if new_owners else "b")


def test_monitor_that_returns_overrules_the_verdict() -> None:
    world = site(neighbors=0, monitors=[MONITOR])
    split(world, HOSTS[:4], [])
    for host in world.hosts.values():
        host.reaches({MONITOR: False})
    assert (run(world), damaged(world)) == ("", "b")
    split(world, HOSTS[:4], [MONITOR])
    world.hosts["b"].reaches({MONITOR: True})
    assert run(world) == "b"


@pytest.mark.rule("MOVE-14")
@pytest.mark.parametrize(("name", "command"), [("b", Force.ACTIVE), ("a", Force.STANDBY)])
def test_override_outranks_ports_checks_and_failback_until_the_next_command(name: str, command: Force) -> None:
    world = with_guests(checks=[check()], auto_failback=True)
    FAILURES["check"](world, "b")
    unplug(world, "b", "eth2")
    assert force(world, name, command, override=False) == {"a"}
    assert force(world, name, command) == {"b"}
    assert (run(world, b="silent"), overridden(world)) == ("", "ab")
    assert (force(world, "b", override=False), overridden(world)) == ({"a"}, "")


@pytest.mark.rule("MOVE-14")
@pytest.mark.parametrize("event", [*FAILURES, "carrier", "death", "command", "cordon"])
def test_new_fault_ends_an_override(event: str) -> None:
    world = checked_pair()
    assert (force(world, "a"), overridden(world)) == ({"a"}, "ab")
    match event:
        case "carrier":
            unplug(world, "a", "eth2")
        case "death":
            world.hosts["a"].power_off()
        case "command":
            force(world, "b", override=False)
        case "cordon":
            for name in "ab":
                reconfigure(world, name, standby=name == "a")
        case _:
            FAILURES[event](world, "a")
    world.run(10_000)
    assert (world.owners(), overridden(world)) == ({"b"}, "")


@pytest.mark.rule("MOVE-14")
@pytest.mark.parametrize("obstacle", ["maintenance", "required check", "quorum"])
def test_override_does_not_outrank(obstacle: str) -> None:
    world = site(
        "abc",
        checks=[check(releases=True)],
        maintenance="b" if obstacle == "maintenance" else "",
        quorum=Quorum.MAJORITY,
    )
    if obstacle == "required check":
        FAILURES["check"](world, "b")
    if obstacle == "quorum":
        world.partition("ac", "b")
    world.run(2 * D)
    assert force(world, "b") == {"a"}


def test_rejected_command_does_not_end_an_override() -> None:
    world = with_guests()
    unplug(world, "b", "eth2")
    force(world, "a")
    assert (force(world, "a", Force.STANDBY, override=False), overridden(world)) == ({"a"}, "ab")
