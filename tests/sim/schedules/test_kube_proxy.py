"""A member of a group with Services has no working kube-proxy (docs/protocol.md [CHECK-9])."""

from __future__ import annotations

import msgspec
import pytest

from sim.build import check, group
from sim.cluster import cordon, plug, reconfigure, transcript
from sim.ports import new_owners, smallest
from sim.world import World
from vyos_agent.core.events import Forced
from vyos_api import service_checks
from vyos_api.states import Force

pytestmark = pytest.mark.rule("CHECK-9")

PODS = check("Service default/web")


def pair(without_proxy: str = "", *, auto_failback: bool = False, is_old: str = "") -> World:
    """`is_old` is a member that ignores the check, as the previous version does."""
    plain = group(checks=[check(), PODS], auto_failback=auto_failback)
    world = smallest(groups=[msgspec.structs.replace(plain, proxy_check=check(service_checks.PROXY))], settle=False)
    if is_old:
        reconfigure(world, is_old, groups=(plain,), generation=world.hosts[is_old].config.generation)
    set_proxy(world, without_proxy, works=False)
    world.run(60_000)
    return world


def set_proxy(world: World, names: str, *, works: bool) -> None:
    for name in names:
        world.hosts[name].check("g", service_checks.PROXY, passes=works)


def run(world: World) -> tuple[str, dict[str, str]]:
    """Return the members that get the group within a minute, and the effect of each report of kube-proxy."""
    since_ms = world.now
    world.run(60_000)
    reports = {name: host.agent.report().clusters[0] for name, host in world.hosts.items() if host.runs}
    effects = {name: p.effect for name in reports for p in reports[name].problems if p.name == service_checks.PROXY}
    return new_owners(world, since_ms), effects


def test_standby_is_reported_until_its_repair() -> None:
    world = pair("b")
    assert run(world) == ("", {"b": "ImpairsService"})
    set_proxy(world, "b", works=True)
    assert run(world) == ("", {})


def test_owner_keeps_the_group() -> None:
    world = pair()
    set_proxy(world, "a", works=False)
    assert run(world) == ("", {"a": "RisksOutage"}), transcript(world)


@pytest.mark.parametrize("has_pod", [True, False])
def test_failback_waits_for_kube_proxy(has_pod: bool) -> None:
    world = pair(auto_failback=True)
    world.hosts["b"].check("g", PODS.name, passes=has_pod)
    world.hosts["a"].power_off()
    set_proxy(world, "a", works=False)
    assert run(world) == ("b", {})
    world.hosts["a"].start()
    assert run(world) == ("", {"a": "ImpairsService"}), transcript(world)
    set_proxy(world, "a", works=True)
    assert run(world) == ("a", {}), transcript(world)


def test_handover_for_a_cordon_waits_for_kube_proxy() -> None:
    world = cordon(pair("b"), "a")
    assert (run(world)[0], world.holders()) == ("", {"a"}), transcript(world)
    set_proxy(world, "b", works=True)
    assert run(world) == ("b", {}), transcript(world)


@pytest.mark.parametrize("event", ["power", "stop", "cable", "check", "force"])
def test_standby_still_takes_over_and_is_still_reported(event: str) -> None:
    world = pair("b")
    owner = world.hosts["a"]
    action = {
        "power": owner.power_off,
        "stop": owner.terminate,
        "cable": lambda: plug(world, "a", up=False),
        "check": lambda: owner.check("g", "web", passes=False),
        "force": lambda: owner.feed(Forced(Force.STANDBY)),
    }[event]
    world.at(world.now + 100, action)
    assert run(world) == ("b", {"b": "RisksOutage"}), transcript(world)


@pytest.mark.parametrize("is_old", ["", "a", "b"])
def test_cluster_without_kube_proxy_notices_nothing(is_old: str) -> None:
    world = pair("ab", auto_failback=True, is_old=is_old)
    assert (run(world), world.holders()) == (("", {}), {"a"})
    world.hosts["a"].terminate()
    assert run(world) == ("b", {})
    world.hosts["a"].start()
    assert run(world) == ("a", {}), transcript(world)
    assert cordon(world, "a").holders() == {"b"}


def test_report_ends_when_the_last_kube_proxy_is_removed() -> None:
    world = pair("b")
    set_proxy(world, "a", works=False)
    assert run(world) == ("", {})
