"""For one mistake, the column MESSAGE and `vyos-cluster status` have the fact and the advice."""

import dataclasses

import pytest

from vyos_api import host_units
from vyos_api.models.v1alpha1 import parse
from vyos_cluster.views import from_resource, verdict
from vyos_operator.controllers.cluster.observed import World
from vyos_operator.controllers.cluster.status import agent_pods

from ..worlds import Golden, carried_out, cluster, edited, group, node_entry, owned, reported, stated, working, world

OWNER = node_entry("node1", cluster=("Owner", "node1"))
SURVIVOR = node_entry("node2", dead_for_s={"node1": 60}, cluster=("Owner", "node2"))
NO_LABEL = {"node1": ("router=true",), "node2": ("router=true",)}
BROKEN_PORT = stated("Port", "eth0", "Failed", "cluster", "eth0 of node2 fails: REPLACE IT", effect="RanksLower")
MONITOR = "fd00:0:0:7::"
LOST_MONITOR = stated(
    "Monitor",
    MONITOR,
    "Unreachable",
    "cluster",
    f"monitor {MONITOR} is unreachable from node2: CHECK THE ROUTE",
    effect="RanksLower",
    reason="MonitorUnreachable",
)
FORBIDDEN_UNIT = stated(
    "Service",
    "ssh.service",
    "NotAllowed",
    "cluster",
    f"ssh.service may not run on node2, because {host_units.NONE_ALLOWED}: {host_units.ENABLE_HINT}",
    effect="BlocksTakeover",
    reason="ServiceNotAllowed",
)


def alone(observed: World) -> World:
    """Return the world in which only node1 has ever reported."""
    return reported(carried_out(observed), OWNER, groups=(owned("node1"),))


def with_problem(problem: tuple[str, ...]) -> World:
    standby = node_entry("node2", problems=(problem,), cluster=("Standby", "node1"))
    return reported(working(), OWNER, standby, groups=(owned("node1"),))


def messages_of(observed: World) -> dict[str, str]:
    conditions = carried_out(observed).cluster["status"]["conditions"]
    return {condition["type"]: condition["message"] for condition in conditions}


def status_of(observed: World) -> str:
    """Return the beginning of `vyos-cluster status`."""
    resource = parse(carried_out(observed).cluster)
    return verdict.of_resources(from_resource.views([resource], None))


@pytest.mark.parametrize(
    ("observed", "subject", "fix"),
    [
        pytest.param(world(agents={}, missing_labels=NO_LABEL), "node2", "node2 router=true", id="no label at all"),
        pytest.param(
            alone(world(agents={"node1": None}, missing_labels=NO_LABEL)), "node2", "router=true", id="no label"
        ),
        pytest.param(alone(world(agents={"node1": None})), "node2", agent_pods.NO_POD.fix, id="taint"),
        pytest.param(
            alone(world(agents={}, pod_rejection="denied: a (b: c). d")), "node2", "admit", id="rejected pods"
        ),
        pytest.param(
            alone(world(cluster(group("cluster", "node1", "typo")))), "typo", agent_pods.NO_NODE.fix, id="no Node"
        ),
        pytest.param(world(secret=None), "release/psk", "create it", id="no Secret"),
        pytest.param(
            alone(world(agents={"node1": None, "node2": agent_pods.RESTARTING})),
            "node2",
            agent_pods.CHECK_POD,
            id="agent never starts",
        ),
        pytest.param(
            alone(world(lost=frozenset({"node2"}))), "node2", agent_pods.SILENT_NODE.fix, id="Node was always off"
        ),
        pytest.param(
            dataclasses.replace(working(), lost=frozenset({"node1"})),
            "node1",
            agent_pods.SILENT_NODE.fix,
            id="silent, but heard by its peer",
        ),
        pytest.param(
            reported(working(), OWNER, SURVIVOR, groups=(owned("node2"),)), "node1", "check the node", id="dead node"
        ),
        pytest.param(
            reported(
                carried_out(world(cluster(group() | {"maintenance": ["node2"]}))),
                OWNER,
                node_entry("node2", cluster=("Standby", "node1")),
                groups=(owned("node1"),),
            ),
            "node2",
            "remove it",
            id="maintenance",
        ),
        pytest.param(with_problem(BROKEN_PORT), "eth0 of node2", "REPLACE IT", id="an agent's problem"),
        pytest.param(with_problem(LOST_MONITOR), f"{MONITOR} ", "CHECK THE ROUTE", id="IPv6 address"),
        pytest.param(with_problem(FORBIDDEN_UNIT), "ssh.service", "agents.hostServices.enabled", id="chart value"),
    ],
)
def test_mistake_comes_with_its_advice(observed: World, subject: str, fix: str, golden: Golden) -> None:
    messages = messages_of(observed)
    assert subject in messages["Ready"]
    assert fix in messages["Ready"]

    status = status_of(observed)
    assert subject in status
    assert fix in status
    golden(messages["Ready"])


@pytest.mark.parametrize(
    ("observed", "fix"),
    [
        (reported(working(), OWNER, SURVIVOR, groups=(owned("node2"),)), "check the node"),
        (with_problem(BROKEN_PORT), "REPLACE IT"),
        (with_problem(LOST_MONITOR), "CHECK THE ROUTE"),
    ],
)
def test_status_gives_the_advice_for_one_fault_once(observed: World, fix: str) -> None:
    assert status_of(observed).count(fix) == 1


def test_status_names_a_second_cause_that_only_the_operator_knows() -> None:
    paused = edited(working(), cluster(paused=True, keepaliveInterval="1s"))
    status = status_of(reported(paused, OWNER, SURVIVOR, groups=(owned("node2"),)))
    assert "check the node" in status
    assert "spec.paused" in status


def test_status_says_how_to_end_maintenance_if_the_other_member_is_missing() -> None:
    in_maintenance = carried_out(world(cluster(group() | {"maintenance": ["node1"]})))
    observed = reported(in_maintenance, node_entry("node1", cluster=("Standby", None)))
    assert "remove" in messages_of(observed)["Available"]
    assert messages_of(observed)["Available"].removesuffix(".") in status_of(observed)
