"""Which pods the operator protects from a rollout. Each pod is named like its Node."""

from __future__ import annotations

import dataclasses
import datetime

import pytest

from vyos_operator.controllers.cluster import plan
from vyos_operator.controllers.rollout import decision, pod_protection, pod_reader
from vyos_operator.controllers.rollout.decision import Decision
from vyos_operator.controllers.rollout.pod_protection import ObservedAgent, Protection

from ..worlds import (
    NOW,
    Json,
    at,
    carried_out,
    cluster,
    group,
    missed_peer,
    node_entry,
    owned,
    reported,
    world,
)

Faults = tuple[tuple[str, ...], ...]
OLD = ObservedAgent("pod", NOW - datetime.timedelta(hours=1), outdated=True)
KEPT = dataclasses.replace(OLD, protection=Protection.WORKING)
NEW = ObservedAgent("pod", NOW)
THREE = group("cluster", "node1", "node2", "node3")
SYNCED = cluster(group() | {"connectionSync": {}})


def problem(kind: str, name: str, state: str, effect: str) -> tuple[str, ...]:
    return kind, name, state, "cluster", f"the message of {state}", "", effect


UNPLUGGED = problem("Check", "uplink", "Failed", "RanksLower")
NOT_FORWARDED = problem("Gateway", "internet", "ForwardingFailed", "RanksLower")
OWNER_NOT_FORWARDED = problem("Gateway", "internet", "ForwardingFailed", "RisksOutage")
NO_NAT = problem("Gateway", "", "NoNAT", "RanksLower")
NO_COPY = problem("Connections", "", "NotInSync", "LosesConnections")
OTHER_RULESET = problem("Gateway", "node1", "RulesetDiffers", "ImpairsService")


def unready(pod: ObservedAgent) -> ObservedAgent:
    return dataclasses.replace(pod, ready_since=None)


def planned(
    *pods: ObservedAgent | None,
    body: Json | None = None,
    owner: str = "node1",
    beside: Decision | None = None,
    undecided: tuple[str, ...] = (),
    **faults: Faults,
) -> Decision:
    """Plan a cluster with these pods on node1, node2, and so on. No member has a result for `undecided` yet."""
    nodes = {f"node{number}": pod for number, pod in enumerate(pods, 1)}
    groups = [entry["name"] for entry in (body or cluster())["spec"]["groups"]]
    entries = []
    for node in nodes:
        states = dict.fromkeys(groups, ("Owner" if node == owner else "Standby", owner))
        entries.append(node_entry(node, 3, None, faults.get(node, ()), **states))
        entries[-1]["groups"][0]["inSync"] = NO_COPY not in faults.get(node, ())
        entries[-1]["groups"][0]["undecided"] = list(undecided)
    named = {node: dataclasses.replace(pod, name=pod.name and node) for node, pod in nodes.items() if pod}
    return decision.decide(
        plan.assess(reported(carried_out(world(body)), *entries, groups=(owned(owner),))),
        named,
        [beside] if beside else [],
    )


def outcome(result: Decision) -> str:
    """Return the protected pods, followed by `waits` if the rollout waits."""
    pods = " ".join(sorted(result.pods))
    return f"{pods} waits" if result.waiting else pods


@pytest.mark.parametrize(
    ("first", "second", "expected"),
    [
        pytest.param(NEW, NEW, "node1", id="at rest"),
        pytest.param(None, NEW, "node2", id="a member is down at rest"),
        pytest.param(KEPT, OLD, "node1", id="the rollout begins"),
        pytest.param(KEPT, None, "node1 waits", id="the standby is replaced"),
        pytest.param(unready(KEPT), unready(NEW), "node1 waits", id="bad image, and kube-sync restarts"),
        pytest.param(KEPT, NEW, "node2", id="the new standby works"),
        pytest.param(unready(KEPT), unready(KEPT), "node1 waits", id="both need a repair"),
        pytest.param(unready(KEPT), OLD, "node2 waits", id="the protected pod needs a repair"),
        pytest.param(KEPT, ObservedAgent(None, NOW), "", id="static pod"),
    ],
)
def test_one_member_is_protected(first: ObservedAgent | None, second: ObservedAgent | None, expected: str) -> None:
    assert outcome(planned(first, second)) == expected


@pytest.mark.parametrize("fault", [UNPLUGGED, NO_NAT, problem("Future", "", "Unknown", "NewEffect")], ids=str)
def test_fault_blocks_unless_all_members_have_it(fault: tuple[str, ...]) -> None:
    assert outcome(planned(KEPT, NEW, node2=(fault,))) == "node1 waits"
    assert outcome(planned(NEW, KEPT, node1=(fault,))) == "node2 waits"
    assert outcome(planned(KEPT, NEW, node1=(fault,), node2=(fault,))) == "node2"


def test_wait_is_reported_until_the_standby_is_repaired() -> None:
    assert {waiting.reason for waiting in planned(KEPT, NEW, node2=(UNPLUGGED,)).waiting} == {"RolloutWaiting"}
    assert planned(KEPT, NEW).waiting == ()


def test_problem_without_an_effect_does_not_block() -> None:
    assert outcome(planned(KEPT, NEW, node2=(problem("Check", "Service a/b", "Failed", "None"),))) == "node2"


@pytest.mark.parametrize("fault", [OTHER_RULESET, NO_COPY], ids=str)
def test_standby_that_is_worse_than_the_owner_blocks_and_can_be_replaced_itself(fault: tuple[str, ...]) -> None:
    waiting = planned(KEPT, NEW, body=SYNCED, node2=(fault,))
    assert outcome(waiting) == "node1 waits"
    assert fault[4] in [reason.message for reason in waiting.waiting]
    assert set(planned(NEW, KEPT, body=SYNCED, node2=(fault,)).pods) == {"node1"}


def test_owner_that_sends_no_copy_can_be_replaced() -> None:
    ended = problem("Connections", "", "NotRunning", "LosesConnections")
    assert outcome(planned(KEPT, NEW, body=SYNCED, node1=(ended,), node2=(NO_COPY,))) == "node2"


def test_fault_that_only_an_owner_can_find_does_not_block() -> None:
    body = cluster(group() | {"checks": [{"name": "web", "when": "Owner", "tcp": {"port": 80}}]})
    assert outcome(planned(NEW, KEPT, body=body, node1=(problem("Check", "web", "Failed", "RisksOutage"),))) == "node1"


@pytest.mark.parametrize(("undecided", "expected"), [("web", "node1 waits"), ("internet", "node2")])
def test_new_standby_needs_a_result_of_its_own_checks(undecided: str, expected: str) -> None:
    """The new agent may fail a check that the old one passes. A forwarding check tests only the owner."""
    checks = [{"name": "web", "tcp": {"port": 80}}, {"name": "internet", "forwarding": {"addresses": ["198.51.100.1"]}}]
    assert outcome(planned(KEPT, NEW, body=cluster(group() | {"checks": checks}), undecided=(undecided,))) == expected


def test_last_working_member_stays_protected_while_its_daemon_restarts() -> None:
    result = planned(unready(KEPT), NEW, owner="node2", node2=(UNPLUGGED, missed_peer("node1", "Dead")))
    assert outcome(result) == "node1 node2 waits"


def test_new_agent_has_30_s_to_find_the_fault_of_its_predecessor() -> None:
    kept = dataclasses.replace(OLD, protection=planned(KEPT, OLD, node2=(NO_NAT,)).pods["node1"])
    for successor in (None, unready(NEW), NEW):
        assert planned(kept, successor).pods == {"node1": kept.protection}
    assert planned(kept, NEW).requeue_s == 30
    assert planned(kept, dataclasses.replace(OLD, outdated=False)).pods == {"node2": Protection.WORKING}


def test_outage_of_the_provider_does_not_block() -> None:
    silent = ("Gateway", "203.0.113.1", "NextHopUnreachable")
    assert outcome(planned(NEW, KEPT, node1=(OWNER_NOT_FORWARDED, problem(*silent, "RisksOutage")))) == "node1"
    assert outcome(planned(KEPT, NEW, node2=(problem(*silent, "RanksLower"),))) == "node1 waits"


def test_restart_does_not_make_up_for_a_failed_forwarding_check() -> None:
    body = cluster(group() | {"checks": [{"name": "internet", "forwarding": {"addresses": ["198.51.100.1"]}}]})
    kept = dataclasses.replace(OLD, protection=planned(KEPT, OLD, body=body, node2=(NOT_FORWARDED,)).pods["node1"])
    after_move, before_move = (ObservedAgent("pod", NOW - datetime.timedelta(seconds=age_s)) for age_s in (50, 70))
    for successor in (None, after_move):
        assert planned(kept, successor, body=body).pods == {"node1": kept.protection}
    assert outcome(planned(kept, before_move, body=body)) == "node2"
    assert outcome(planned(kept, after_move, body=body, node1=(OWNER_NOT_FORWARDED,))) == "node2"


def test_member_in_maintenance_is_no_replacement() -> None:
    assert outcome(planned(KEPT, NEW, body=cluster(group() | {"maintenance": ["node2"]}))) == "node1 waits"


def test_groups_with_different_primaries_protect_the_same_member() -> None:
    body = cluster(group(), group("other", "node2", "node1", services=("192.168.0.124/24/eth0",)))
    assert outcome(planned(OLD, OLD, body=body)) == "node1"


def test_checks_of_the_same_name_in_two_groups_are_not_a_shared_fault() -> None:
    body = cluster(group("cluster"), group("b", services=("192.168.0.124/24/eth0",)))
    of_b = (*UNPLUGGED[:3], "b", *UNPLUGGED[4:])
    assert outcome(planned(KEPT, NEW, body=body, node1=(of_b,), node2=(UNPLUGGED,))) == "node1 node2 waits"


@pytest.mark.parametrize("fault", [OTHER_RULESET, NO_COPY, problem("Link", "eth1", "Unreachable", "ImpairsService")])
def test_mismatch_of_two_clusters_with_different_owners_protects_one_router(fault: tuple[str, ...]) -> None:
    first = planned(KEPT, KEPT, body=SYNCED, node2=(fault,))
    second = planned(KEPT, KEPT, body=SYNCED, owner="node2", beside=first, node1=(fault,))
    first = planned(KEPT, KEPT, body=SYNCED, beside=second, node2=(fault,))
    assert outcome(first) == outcome(second) == "node1"


def test_rollout_that_began_with_a_mutual_difference_ends_after_one_router_has_got_all_groups() -> None:
    first = planned(KEPT, KEPT, node2=(OTHER_RULESET,))
    second = planned(KEPT, KEPT, owner="node2", beside=first, node1=(OTHER_RULESET,))
    protection = planned(KEPT, KEPT, beside=second, node2=(OTHER_RULESET,)).pods["node1"]
    kept = dataclasses.replace(KEPT, protection=protection)
    assert planned(kept, None).pods == {"node1": protection}
    replaced = dataclasses.replace(OLD, outdated=False)
    assert planned(kept, replaced, body=SYNCED, node2=(OTHER_RULESET, NO_COPY)).pods == {"node1": protection}
    assert planned(kept, replaced, node2=(OTHER_RULESET,)).pods == {"node2": protection}
    successor = dataclasses.replace(replaced, protection=protection)
    assert outcome(planned(OLD, successor, node2=(OTHER_RULESET,))) == "node2"
    assert planned(NEW, successor, owner="node2", node1=(OTHER_RULESET,)).pods == {"node2": Protection.PEER_FAULTY}


def test_first_copies_after_a_restart_are_no_mismatch() -> None:
    restarted = dataclasses.replace(NEW, ready_since=NOW)
    second = planned(KEPT, restarted, body=SYNCED, owner="node2", node1=(NO_COPY,))
    assert outcome(planned(KEPT, restarted, body=SYNCED, beside=second, node2=(NO_COPY,))) == "node1 waits"


def test_mismatch_is_mutual_between_groups_with_different_members() -> None:
    of_three = planned(KEPT, KEPT, OLD, body=cluster(THREE), owner="node2", node1=(OTHER_RULESET,))
    assert outcome(planned(KEPT, KEPT, beside=of_three, node2=(OTHER_RULESET,))) == "node1"


def test_healthy_cluster_or_group_protects_the_router_that_another_one_needs() -> None:
    faulty = planned(OLD, OLD, owner="node2", node1=(UNPLUGGED,))
    assert outcome(planned(KEPT, KEPT, beside=faulty)) == "node2"
    body = cluster(group("healthy", services=("192.168.0.124/24/eth0",)), group("cluster"))
    assert outcome(planned(KEPT, KEPT, body=body, owner="node2", node1=(UNPLUGGED,))) == "node2 waits"


def test_remembered_failure_of_a_unit_blocks_unless_it_fails_on_the_owner_too() -> None:
    remembered = problem("Service", "", "Failed", "ImpairsService")
    assert outcome(planned(KEPT, NEW, node2=(remembered,))) == "node1 waits"
    failing = problem("Service", "", "Failed", "RisksOutage")
    assert outcome(planned(KEPT, NEW, node1=(failing,), node2=(remembered,))) == "node2"


def test_router_is_needed_until_its_peer_is_back_and_in_sync() -> None:
    assert planned(NEW, None).needed == planned(NEW, unready(NEW)).needed == {"node1"}
    assert planned(NEW, NEW, body=SYNCED, node2=(NO_COPY,)).needed == {"node1"}
    assert planned(NEW, NEW, body=SYNCED).needed == set()


def test_quorum_is_protected() -> None:
    body = cluster(THREE, quorum="Majority")
    assert outcome(planned(OLD, OLD, OLD, body=body)) == "node1 node2"
    assert outcome(planned(KEPT, KEPT, unready(NEW), body=body)) == "node1 node2 waits"
    assert outcome(planned(KEPT, unready(KEPT), unready(NEW), body=body)) == "node1 node2 waits"
    assert outcome(planned(KEPT, KEPT, NEW, body=body)) == "node1 node3"
    assert outcome(planned(KEPT, NEW, body=cluster(quorum="Witness"))) == "node2"


def test_pod_is_released_only_after_its_replacement_is_protected() -> None:
    pods = {name: {"metadata": {"namespace": "", "name": name, "resourceVersion": "1"}} for name in ("old", "new")}
    agents = [dataclasses.replace(KEPT, name="old"), dataclasses.replace(NEW, name="new")]

    def patched(*decisions: dict[str, Protection] | None) -> list[str]:
        return [patch["metadata"]["name"] for patch in pod_protection.plan(decisions, pods, agents, NOW).patches]

    assert patched({"new": Protection.WORKING}) == ["new", "old"]
    assert patched({"new": Protection.WORKING}, None) == ["new"]
    assert patched({"deleted": Protection.WORKING}) == []
    assert patched({"old": Protection.WORKING}) == []


@pytest.mark.parametrize(
    ("labels", "outdated"), [({"router": "yes"}, False), ({}, True), ({"router": "yes", "static": ""}, True)]
)
def test_pod_is_outdated_if_its_node_is_no_longer_selected(labels: dict[str, str], outdated: bool) -> None:
    meta = {"name": "pod", "labels": {pod_reader.REVISION: "1"}}
    terms = {"nodeSelectorTerms": [{"matchExpressions": [{"key": "static", "operator": "DoesNotExist"}]}]}
    affinity = {"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": terms}}
    template = {"spec": {"nodeSelector": {"router": "yes"}, "affinity": affinity}}
    revision = {"metadata": meta, "revision": 1, "data": {"spec": {"template": template}}}
    pod = {"metadata": meta, "sole_container": None, "conditions": {"Ready": {"lastTransitionTime": at(0)}}}
    assert pod_reader.of_node({"metadata": {"labels": labels}}, [pod], [revision]) == ObservedAgent(
        "pod", NOW, outdated
    )


def test_unverified_port_holds_the_rollout_back_only_while_it_lasts() -> None:
    waiting = planned(KEPT, NEW, node2=(problem("Failover", "eth0", "PortUnverified", "RisksOutage"),))
    assert (outcome(waiting), waiting.needed) == ("node1 waits", {"node1"})
    assert waiting.pods["node1"] is Protection.WORKING, "node2 need not prove itself afterwards"


@pytest.mark.parametrize("state", ["BackingOff", "Cordoned", "HandoverFailed", "Overridden"])
def test_other_obstacles_to_a_failover_hold_nothing_back(state: str) -> None:
    decided = planned(KEPT, NEW, node2=(problem("Failover", "", state, "RisksOutage"),))
    assert (outcome(decided), decided.needed) == ("node2", frozenset())
