"""For one mistake, the column MESSAGE states the fact, and one condition has the advice."""

import dataclasses

import pytest

from vyos_api.models.v1alpha1 import parse
from vyos_cluster.views import from_resource, verdict
from vyos_operator.controllers.cluster.observed import World
from vyos_operator.controllers.cluster.status import advice, agent_pods

from ..worlds import Golden, carried_out, cluster, group, node_entry, owned, reported, stated, working, world

OWNER = node_entry("node1", cluster=("Owner", "node1"))
SURVIVOR = node_entry("node2", dead={"node1": 60}, cluster=("Owner", "node2"))
NO_LABEL = {"node1": ("router=true",), "node2": ("router=true",)}
BROKEN_PORT = stated("Port", "eth0", "Failed", "cluster", "eth0 of node2 fails: REPLACE IT", effect="RanksLower")


def alone(observed: World) -> World:
    """Return the world in which only node1 has ever reported."""
    return reported(carried_out(observed), OWNER, groups=(owned("node1"),))


def with_problem(problem: tuple[str, ...]) -> World:
    standby = node_entry("node2", problems=(problem,), cluster=("Standby", "node1"))
    return reported(working(), OWNER, standby, groups=(owned("node1"),))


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
    ],
)
def test_one_mistake_has_one_advice(observed: World, subject: str, fix: str, golden: Golden) -> None:
    body = carried_out(observed).cluster
    messages = {condition["type"]: condition["message"] for condition in body["status"]["conditions"]}
    assert subject in messages["Ready"]
    assert not [kind for kind in messages if kind in messages["Ready"]], "the column refers to another condition"
    assert sum(fix in message for message in messages.values()) == 1, messages

    resource = parse(body)
    status = verdict.of_resources([view.group() for view in from_resource.views([resource], None)], [resource])
    assert status.count(fix) == 1, status
    golden(messages["Ready"])


@pytest.mark.parametrize(
    ("message", "repeated"),
    [
        ("r1 is down: check it.", "r1 is down."),
        ("Group a, b and c: r1 is down: set `x: y`.", "Group a, b and c: r1 is down."),
        ("spec.a[0] and spec.b: r1 is off (e: f (g. h)): check it.", "spec.a[0] and spec.b: r1 is off (e: f (g. h))."),
        ("Group a: connection sync on r2: it has no NAT: load it.", "Group a: connection sync on r2: it has no NAT."),
        ("r1 waits for 10.0.0.1. If this lasts, check it.", "r1 waits for 10.0.0.1."),
        ("spec.deadInterval: must be longer.", "spec.deadInterval: must be longer."),
        ("Group a: fe80::1 does not reply.", "Group a: fe80::1 does not reply."),
    ],
)
def test_repeated_message_keeps_only_its_facts(message: str, repeated: str) -> None:
    other = "r2 is off: switch it on."
    assert list(advice.once([message, other, message])) == [message, other, repeated]


def test_event_gets_the_advice_back() -> None:
    message = "Group a: r1 is down (e: f): check it. Group a: r1 is down (e: f): fix it. Group a has no standby."
    _, brief = advice.once([message, message])
    assert advice.restored(brief, [message, brief]) == message != brief
