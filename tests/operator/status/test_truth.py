"""Conditions give the true reason when something is wrong around the agents, and maintenance always works."""

from __future__ import annotations

import dataclasses
from typing import Any

import pytest

from vyos_operator.controllers.cluster.observed import World
from vyos_operator.controllers.cluster.spec import last_known
from vyos_operator.controllers.cluster.status import agent_pods
from vyos_operator.controllers.cluster.status.agent_pods import HEARTBEAT, KUBE_SYNC, MISSING_CONTAINER

from ..worlds import (
    carried_out,
    cluster,
    edited,
    group,
    missed_peer,
    node_entry,
    owned,
    plan_for,
    reported,
    stated,
    working,
)


def condition(world: World, kind: str) -> dict[str, Any]:
    status = plan_for(world).status
    assert status is not None
    return next(dict(entry) for entry in status["conditions"] if entry["type"] == kind)


@pytest.mark.parametrize(
    ("services", "changes"), [(("192.168.0.9/24/eth0",), {"secret": None}), (("192.168.0.0/24/eth0",), {})]
)
def test_refused_spec_applies_its_maintenance_and_nothing_else(services: tuple[str], changes: dict[str, Any]) -> None:
    world = dataclasses.replace(working(), **changes)
    for resting in (("node1",), ()):
        world = carried_out(edited(world, cluster(group(services=services) | {"maintenance": list(resting)})))
        rendered = [
            (c.generation, g.maintenance, g.addresses[0].ip) for c in last_known.configs(world) for g in c.groups
        ]
        assert rendered == [(3, resting, "192.168.0.123")] * 2
        assert plan_for(world).apply == ()


def test_last_living_member_in_maintenance_is_named() -> None:
    world = carried_out(edited(working(), cluster(group() | {"maintenance": ["node1"]})))
    alone = node_entry("node1", 4, {"node2": 100}, cluster=("Standby", None))
    available = condition(reported(world, alone, groups=(owned("node1"),)), "Available")
    assert (available["reason"], "(node1) is in maintenance" in available["message"]) == ("NoOwner", True)


def test_advice_without_any_agent_is_not_about_tolerations() -> None:
    assert "tolerations" not in condition(dataclasses.replace(working(), agents={}), "Available")["message"]


@pytest.mark.parametrize("state", ["TaskFailed", "StateNotSaved", "Throttled", "NotRealTime", "DaemonOutdated"])
def test_problem_of_a_daemon_is_a_reason(state: str) -> None:
    weak = node_entry(
        "node1", problems=(stated("Agent", "", state, "", "why: the fix", effect="None"),), cluster=("Owner", "node1")
    )
    world = reported(working(), weak, node_entry("node2", cluster=("Standby", "node1")), groups=(owned("node1"),))
    degraded = condition(world, "Degraded")
    assert (degraded["reason"], "why: the fix" in degraded["message"]) == (state, True)


def test_last_report_of_a_missing_static_pod_is_no_second_owner() -> None:
    previous = node_entry("node1", cluster=("Owner", "node1"))
    owner = node_entry("node2", problems=(missed_peer("node1", "Left"),), cluster=("Owner", "node2"))
    agents = {"node1": MISSING_CONTAINER[HEARTBEAT], "node2": None}
    world = reported(working(), previous, owner, groups=(owned("node2"),), agents=agents)
    assert (condition(world, "Available")["status"], condition(world, "Degraded")["reason"]) == ("True", "MemberDown")


def test_static_pod_and_kube_sync_are_one_agent() -> None:
    def pod(name: str, state: str = "running") -> tuple[str | None, Any]:
        status = {"phase": "Running", "containerStatuses": [{"name": name, "state": {state: {}}}]}
        body = {"metadata": {}, "spec": {"containers": [{"name": name}]}, "status": status}
        return agent_pods.sole_container(body), agent_pods.of_pod(body)

    assert agent_pods.agents([pod(HEARTBEAT), pod(KUBE_SYNC)]) == [None]
    assert agent_pods.agents([pod(HEARTBEAT)]) == [MISSING_CONTAINER[KUBE_SYNC]]
    assert agent_pods.agents([pod(KUBE_SYNC)]) == [MISSING_CONTAINER[HEARTBEAT]]
    (crashing,) = agent_pods.agents([pod(HEARTBEAT, "waiting"), pod(KUBE_SYNC)])
    assert crashing is not None
    assert crashing.dead
