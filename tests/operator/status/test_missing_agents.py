"""Conditions for agents that can no longer report, derived from Kubernetes' objects and their peers' reports."""

from __future__ import annotations

import dataclasses
import datetime
from typing import Any

import pytest

from vyos_operator.controllers.cluster.observed import Absence
from vyos_operator.controllers.cluster.spec.spec_fields import member as field
from vyos_operator.controllers.cluster.status import agent_pods

from ..worlds import (
    Golden,
    carried_out,
    cluster,
    conditions,
    group,
    message,
    missed_peer,
    node_entry,
    owned,
    plan_for,
    reported,
    world,
)

Json = dict[str, Any]
THREE = carried_out(world(cluster(group("cluster", "node1", "node2", "node3"))))
OWNER = node_entry("node1", cluster=("Owner", "node1"))
STANDBYS = (node_entry("node2", cluster=("Standby", "node1")), node_entry("node3", cluster=("Standby", "node1")))


def standby(node: str, *problems: tuple[str, str, str], owner: str = "node2") -> Json:
    return node_entry(node, problems=problems, cluster=("Standby", owner))


DEAD = Absence("has a heartbeat container that crashes", "read its log", dead=True)
MUTE = Absence("has a kube-sync container that crashes", "read its log", dead=False)


@pytest.mark.parametrize(
    ("lost", "agents", "expected"),
    [
        pytest.param("", "+++", ("True", "Available"), id="all run"),
        pytest.param("123", "+++", ("Unknown", "NoAgents"), id="all Nodes are silent"),
        pytest.param("12", "+++", ("True", "Available"), id="one Node is not silent"),
        pytest.param("4", "+++", ("True", "Available"), id="another cluster's Node is silent"),
        pytest.param("", "   ", ("Unknown", "NoAgents"), id="no pods at all"),
        pytest.param("", "xxx", ("Unknown", "NoAgents"), id="all are dead"),
        pytest.param("", "mmm", ("Unknown", "NoAgents"), id="no agent can report"),
        pytest.param("1", " xm", ("Unknown", "NoAgents"), id="each for a reason of its own"),
        pytest.param("1", "x+m", ("True", "Available"), id="one agent runs"),
    ],
)
def test_reports_are_ignored_when_no_agent_runs(lost: str, agents: str, expected: tuple[str, str]) -> None:
    absences = {"+": None, "x": DEAD, "m": MUTE}
    observed = reported(
        THREE,
        OWNER,
        *STANDBYS,
        groups=(owned("node1"),),
        lost=frozenset(f"node{n}" for n in lost),
        agents={f"node{i}": absences[a] for i, a in enumerate(agents, 1) if a != " "},
    )
    observed.cluster["status"].pop("conditions", None)
    assert conditions(plan_for(observed))["Available"] == expected


def test_missing_member_is_reported_with_the_reason(golden: Golden) -> None:
    agents = {"node1": DEAD, "node2": None}
    observed = reported(THREE, OWNER, lost=frozenset({"node2"}), agents=agents)
    golden(message(plan_for(observed), "Available"))
    back = plan_for(dataclasses.replace(carried_out(observed), lost=frozenset()))
    assert conditions(back)["Available"] == ("False", "NoOwner"), (
        "the condition must clear when the first agent is back"
    )


def test_new_cluster_without_agents_reports_them_immediately() -> None:
    assert conditions(plan_for(world(agents={})))["Available"] == ("Unknown", "NoAgents")
    assert conditions(plan_for(world()))["Available"] == ("False", "Pending")


@pytest.mark.parametrize(
    ("entries", "agents", "available", "members"),
    [
        pytest.param(
            [OWNER, *STANDBYS],
            {"node1": None, "node2": None},
            ("True", "Available"),
            "2/3",
            id="a standby has lost its pod",
        ),
        pytest.param(
            [OWNER, *STANDBYS],
            {"node1": DEAD, "node2": None, "node3": None},
            ("False", "NoOwner"),
            "2/3",
            id="the owner is dead, and its peers have not reported it yet",
        ),
        pytest.param(
            [OWNER, node_entry("node2", dead_for_s={"node1": 9}, cluster=("Owner", "node2"))],
            {"node1": DEAD, "node2": None},
            ("False", "NoOwner"),
            "1/3",
            id="one never had an agent, so has no entry that could be stale",
        ),
        pytest.param(
            [OWNER, *STANDBYS],
            {"node1": MUTE, "node2": None, "node3": None},
            ("True", "Available"),
            "3/3",
            id="the owner is alive and cannot report",
        ),
        pytest.param(
            [node_entry("node1", dead_for_s={"node3": 9}, cluster=("Owner", "node1")), *STANDBYS],
            {"node1": None, "node2": MUTE, "node3": DEAD},
            ("True", "Available"),
            "2/3",
            id="one is dead, and another cannot report",
        ),
        pytest.param(
            [node_entry("node1", dead_for_s={"node3": 9}, cluster=("Owner", "node1")), *STANDBYS],
            {"node1": None, "node2": None, "node3": MUTE},
            ("True", "Available"),
            "2/3",
            id="its peers report it as dead, and it cannot report",
        ),
        pytest.param(
            [node_entry("node1", dead_for_s={"node2": 9}, cluster=("Owner", "node1")), *STANDBYS],
            {"node1": DEAD, "node2": None, "node3": None},
            ("False", "NoOwner"),
            "2/3",
            id="the report of a dead member is ignored",
        ),
        pytest.param([OWNER, *STANDBYS], {"node9": None}, ("Unknown", "NoAgents"), "0/3", id="no agent is left"),
    ],
)
def test_status_entry_of_a_dead_agent_is_out_of_date(
    entries: list[Json], agents: dict[str, Absence | None], available: tuple[str, str], members: str, golden: Golden
) -> None:
    observed = reported(THREE, *entries, groups=(owned("node1"),), agents=agents)
    observed.cluster["status"].pop("conditions", None)
    done = plan_for(observed)
    assert done.status is not None
    assert (conditions(done)["Available"], done.status["members"]) == (available, members)
    golden(message(done, "Degraded"))
    well = reported(observed, OWNER, *STANDBYS, groups=(owned("node1"),), agents=THREE.agents)
    assert conditions(plan_for(well))["Degraded"] == ("False", "Healthy"), (
        "the condition must clear when the members report again"
    )


@pytest.mark.parametrize(
    "more",
    [
        pytest.param({"lost": frozenset({"node2"})}, id="silent"),
        pytest.param({"nodes": frozenset({"node1", "node3"})}, id="deleted"),
    ],
)
def test_member_heard_by_its_peers_is_alive_without_its_node(more: dict[str, Any], golden: Golden) -> None:
    observed = carried_out(reported(THREE, OWNER, *STANDBYS, groups=(owned("node1"),)))
    done = plan_for(dataclasses.replace(observed, **more))
    assert conditions(done)["Degraded"] == ("True", "MemberDown")
    golden(message(done, "Degraded"))
    assert conditions(done)["Available"] == ("True", "Available")
    assert done.status is not None
    assert done.status["members"] == "3/3"
    back = plan_for(dataclasses.replace(carried_out(observed, done), lost=THREE.lost, nodes=THREE.nodes))
    assert conditions(back)["Degraded"] == ("False", "Healthy")


def test_replacing_a_pod_sets_degraded_only_once() -> None:
    """Replacing a pod makes the cluster Degraded only once.

    During a rolling upgrade, kube-sync may be the first container to end and the last one to start.
    """
    completed = dataclasses.replace(MUTE, why="has a kube-sync container that ended")
    creating = dataclasses.replace(DEAD, why="has a heartbeat container that starts")
    left = [standby(n, missed_peer("node3", "Left"), owner="node1") for n in ("node1", "node2")]
    left[0]["groups"] = OWNER["groups"]
    ended = node_entry("node3", cluster=("Yielding", "node1"))
    phases: list[tuple[Absence | None, list[Json], bool, str]] = [
        (None, [OWNER, *STANDBYS], False, "3/3"),
        (completed, [OWNER, *STANDBYS], True, "3/3"),
        (DEAD, [*left, ended], True, "2/3"),
        (agent_pods.NO_POD, [*left, ended], True, "2/3"),
        (creating, [*left, ended], True, "2/3"),
        (completed, [OWNER, STANDBYS[0], ended], True, "2/3"),
        (None, [OWNER, STANDBYS[0], ended], False, "2/3"),
        (None, [OWNER, *STANDBYS], False, "3/3"),
    ]
    observed, since = THREE, set()
    for second, (absence, entries, degraded, members) in enumerate(phases):
        now = THREE.now + datetime.timedelta(seconds=second)
        agents = {**THREE.agents, "node3": absence}
        seen = reported(observed, *entries, groups=(owned("node1", seconds=3600),), agents=agents, now=now)
        done = plan_for(seen)
        assert done.events == (), second
        observed = carried_out(seen, done)
        says = {c["type"]: c for c in observed.cluster["status"]["conditions"]}
        assert (says["Degraded"]["status"] == "True", observed.cluster["status"]["members"]) == (degraded, members), (
            second
        )
        assert (says["Accepted"]["status"], says["Available"]["status"]) == ("True", "True"), second
        since.add(says["Degraded"]["lastTransitionTime"])
    assert len(since) == 3, "Degraded must change only at the beginning and at the end"


def test_missing_agent_that_reported_before_keeps_the_spec_accepted(golden: Golden) -> None:
    """A member whose agent is missing keeps the spec accepted if it has reported before.

    Otherwise a rolling upgrade, which briefly removes each pod, would change Accepted and create an Event.
    """
    observed = reported(THREE, OWNER, *STANDBYS, groups=(owned("node1"),), agents={"node1": None, "node2": None})
    assert conditions(plan_for(observed))["Accepted"] == ("True", "Accepted")
    never = reported(THREE, OWNER, STANDBYS[0], groups=(owned("node1"),), agents={"node1": None, "node2": None})
    assert conditions(plan_for(never))["Accepted"] == ("True", "NoAgent")
    golden(message(plan_for(never), "Accepted"))


def test_message_names_the_first_field_with_the_member() -> None:
    groups = [("a", "b"), ("b", "c", "d")]
    assert [field(groups, m) for m in "abdx"] == [
        "spec.groups[0].primary",
        "spec.groups[0].secondaries[0]",
        "spec.groups[1].secondaries[1]",
        "spec.groups",
    ]


FOUR = carried_out(
    world(
        cluster(group("cluster", "node1", "node2", "node3", "node4")),
        nodes=frozenset({"node1", "node2", "node3", "node4"}),
    )
)
VANISHED = missed_peer("node1", "Unheard")
OTHERS = tuple(missed_peer(name, "Unheard") for name in ("node2", "node3", "node4"))
SURVIVORS = (
    node_entry("node2", problems=(VANISHED,), cluster=("Owner", "node2")),
    standby("node3", VANISHED),
    standby("node4", VANISHED),
)


@pytest.mark.parametrize(
    ("entries", "lost", "available"),
    [
        pytest.param(
            [OWNER, *SURVIVORS], "", ("True", "Available"), id="the other members restarted after one had failed"
        ),
        pytest.param(
            [
                OWNER,
                node_entry("node2", problems=(VANISHED, missed_peer("node4", "Unheard")), cluster=("Owner", "node2")),
                standby("node3", VANISHED, missed_peer("node4", "Unheard")),
                node_entry("node4", cluster=("Standby", "node1")),
            ],
            "",
            ("True", "Available"),
            id="two members failed that had heard each other",
        ),
        pytest.param(
            [
                node_entry("node1", dead_for_s={"node2": 500, "node3": 500, "node4": 500}, cluster=("Owner", "node1")),
                *SURVIVORS,
            ],
            "1",
            ("True", "Available"),
            id="the last member failed with its Node after the others, which are back",
        ),
        pytest.param(
            [
                node_entry("node1", dead_for_s={"node2": 500, "node3": 500, "node4": 500}, cluster=("Owner", "node1")),
                *SURVIVORS,
            ],
            "",
            ("False", "SplitBrain"),
            id="a partition: its pod runs and its Node answers",
        ),
        pytest.param(
            [node_entry("node1", problems=OTHERS, cluster=("Owner", "node1")), *SURVIVORS],
            "",
            ("False", "SplitBrain"),
            id="a partition in which all members restarted",
        ),
        pytest.param(
            [
                node_entry("node1", dead_for_s={"node2": 12, "node3": 12, "node4": 12}, cluster=("Owner", "node1")),
                *SURVIVORS,
            ],
            "1",
            ("False", "SplitBrain"),
            id="a partition that also separates one Node from Kubernetes",
        ),
        pytest.param(
            [
                OWNER,
                node_entry("node2", problems=(VANISHED,), cluster=("Standby", "node1")),
                standby("node3", owner="node1"),
                standby("node4", owner="node1"),
            ],
            "",
            ("True", "Available"),
            id="a third member hears it",
        ),
    ],
)
def test_vanished_member_does_not_count_as_split_brain(
    entries: list[Json], lost: str, available: tuple[str, str], golden: Golden
) -> None:
    seen = next((s for e in entries for g in e["groups"] if (s := g.get("owner")) and e["name"] == "node2"), "node1")
    observed = reported(FOUR, *entries, groups=(owned(seen),), lost=frozenset(f"node{n}" for n in lost))
    observed.cluster["status"].pop("conditions", None)
    done = plan_for(observed)
    assert conditions(done)["Available"] == available
    golden(message(done, "Degraded"))
