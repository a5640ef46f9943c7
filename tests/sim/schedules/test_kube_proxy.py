"""A member of a group with Services has no working kube-proxy (docs/protocol.md [CHECK-9])."""

from __future__ import annotations

import msgspec
import pytest

from sim.build import check, group
from sim.cluster import cordon, plug, transcript
from sim.ports import new_owners, smallest
from sim.world import World
from vyos_agent.core.events import Forced
from vyos_api import service_checks
from vyos_api.states import Force

pytestmark = pytest.mark.rule("CHECK-9")

PODS = check("Service default/web")


def pair(without_proxy: str = "", *, auto_failback: bool = False, is_local: bool = False) -> World:
    plain = group(checks=[check(), PODS] if is_local else [check()], auto_failback=auto_failback)
    world = smallest(groups=[msgspec.structs.replace(plain, proxy_check=check(service_checks.PROXY))], settle=False)
    world.run(60_000)
    set_proxy(world, without_proxy, works=False)
    world.run(60_000)
    return world


def set_proxy(world: World, names: str, *, works: bool) -> None:
    """A standby's checks of Services fail with kube-proxy, which serves them. The owner's outlast it for a while."""
    for name in names:
        world.hosts[name].check("g", service_checks.PROXY, passes=works)
        world.hosts[name].check("g", PODS.name, passes=works or name in world.holders())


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
    world = pair(auto_failback=True, is_local=not has_pod)
    world.hosts["a"].power_off()
    world.hosts["b"].check("g", PODS.name, passes=has_pod)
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


def test_cluster_without_kube_proxy_notices_nothing() -> None:
    world = pair("ab", auto_failback=True)
    assert (run(world), world.holders()) == (("", {}), {"a"})
    world.hosts["a"].terminate()
    assert run(world) == ("b", {})
    world.hosts["a"].start()
    assert run(world) == ("a", {}), transcript(world)
    assert cordon(world, "a").holders() == {"b"}


def test_group_follows_a_pod_to_a_kube_proxy_with_another_health_port() -> None:
    world = pair("b", is_local=True)
    world.hosts["b"].check("g", PODS.name, passes=True)
    world.hosts["a"].check("g", PODS.name, passes=False)
    assert run(world)[0] == "b", transcript(world)


@pytest.mark.parametrize(("without_proxy", "excused"), [("", {"a": {"g"}}), ("ab", {})])
def test_only_an_owner_whose_kube_proxy_would_be_reported_may_restart_it(without_proxy: str, excused: dict) -> None:
    world = pair(without_proxy, is_local=True)
    groups = {name: host.agent.checks.opened.proxy_may_restart for name, host in world.hosts.items()}
    assert {name: groups[name] for name in groups if groups[name]} == excused


def test_report_ends_when_the_last_kube_proxy_is_removed() -> None:
    world = pair("b")
    set_proxy(world, "a", works=False)
    assert run(world) == ("", {})
