"""What would prevent or delay a failover is reported on each member ([MOVE-17], [PORT-14])."""

from __future__ import annotations

import msgspec
import pytest

from sim import ports
from sim.cluster import cluster, moves, reconfigure
from sim.readiness import MONITOR, dangers
from sim.world import World
from vyos_agent.core.events import Forced
from vyos_api.states import Force

UNVERIFIED = "PortUnverified"


def reporters(world: World, reason: str) -> str:
    return "".join(name for name in world.hosts if reason in dangers(world, name))


def return_of_b(how: str, interface: str, *, is_blocked: bool) -> World:
    """Return a pair, a moment after the standby has booted or has got a carrier again."""
    world = ports.with_guests()
    standby = world.hosts["b"]
    if how == "boot":
        standby.power_off()
    else:
        standby.kernel.set_carrier(interface, up=False)
    world.network.port_loss["b", interface] = ports.FAULTS["silent"]
    world.run(4_000)
    if not is_blocked:
        world.network.port_loss.clear()
    if how == "boot":
        standby.start()
    else:
        standby.kernel.set_carrier(interface, up=True)
    world.run(1_500)
    return world


@pytest.mark.rule("PORT-14")
@pytest.mark.parametrize("interface", ["eth0", "eth2"], ids=["with heartbeats", "without"])
@pytest.mark.parametrize("how", ["boot", "carrier"])
def test_standby_is_unready_only_until_its_port_passes_traffic(how: str, interface: str) -> None:
    assert reporters(return_of_b(how, interface, is_blocked=False), UNVERIFIED) == ""

    world = return_of_b(how, interface, is_blocked=True)
    assert reporters(world, UNVERIFIED) == "ab"
    world.run(15_000)
    assert reporters(world, UNVERIFIED) == "ab"
    world.network.port_loss.clear()
    world.run(3_000)
    assert reporters(world, UNVERIFIED) == ""


@pytest.mark.rule("PORT-14")
def test_port_keeps_a_new_pod_unready_for_at_most_a_minute() -> None:
    world = return_of_b("boot", "eth2", is_blocked=True)
    agent = world.hosts["b"].agent
    assert agent is not None
    world.run(57_000)
    assert agent.report().clusters[0].catching_up
    world.run(3_000)
    assert not agent.report().clusters[0].catching_up
    assert reporters(world, UNVERIFIED) == ""


@pytest.mark.rule("PORT-14")
@pytest.mark.parametrize("motive", ["force", "death"])
def test_no_move_waits_for_an_unverified_port(motive: str) -> None:
    world = return_of_b("boot", "eth0", is_blocked=True)
    since_ms = world.now
    if motive == "force":
        world.hosts["a"].feed(Forced(Force.STANDBY))
    else:
        world.hosts["a"].power_off()
    world.run(3_500)
    assert moves(world, since_ms)[0][1] == "b"


@pytest.mark.rule("MOVE-17")
def test_override_is_reported_while_it_lasts() -> None:
    world = cluster()
    for override, expected in ((True, "ab"), (False, "")):
        world.hosts["a"].feed(Forced(Force.ACTIVE, override=override))
        world.run(1_000)
        assert reporters(world, "Overridden") == expected


@pytest.mark.rule("MOVE-17")
@pytest.mark.parametrize(("members", "expected"), [("ab", "ab"), ("abc", "")])
def test_cordon_is_reported_if_it_leaves_no_candidate(members: str, expected: str) -> None:
    world = cluster(members)
    reconfigure(world, "b", standby=True, generation=1)
    world.run(1_000)
    assert reporters(world, "Cordoned") == expected


def test_standby_without_results_is_reported() -> None:
    world = cluster(monitors=[MONITOR])
    world.hosts["b"].monitored_after_ms = 5_000
    world.hosts["b"].start()
    world.run(3_000)
    assert reporters(world, "Checking") == "ab"
    world.run(3_000)
    assert dangers(world, "a") == dangers(world, "b") == set()


def test_other_monitors_are_reported_unless_the_edit_soon_reaches_all_members() -> None:
    world = cluster(check=False)
    groups = (msgspec.structs.replace(world.hosts["a"].config.groups[0], monitors=(MONITOR,)),)
    reconfigure(world, "b", groups=groups)
    world.run(15_000)
    assert reporters(world, "ConfigurationDiffers") == ""
    world.run(5_000)
    assert reporters(world, "ConfigurationDiffers") == "ab"
    reconfigure(world, "a", groups=groups)
    world.run(1_000)
    assert reporters(world, "ConfigurationDiffers") == ""
