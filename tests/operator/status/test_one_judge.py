"""Every reader of a status gives the same answers: who owns the group, does it serve, could a standby take over."""

import dataclasses
from typing import NamedTuple

import pytest

from vyos_api.models.v1alpha1 import parse
from vyos_cluster.views import daemon_table, from_resource, verdict
from vyos_operator.controllers.cluster import plan
from vyos_operator.controllers.rollout import decision
from vyos_operator.controllers.rollout.pod_protection import ObservedAgent

from ..worlds import NOW, Json, carried_out, cluster, edited, group, node_entry, owned, reported, stated, world

ADDRESS = "192.168.0.123/24/eth0"
CHECKED = {"checks": [{"name": "web", "tcp": {"port": 80}}]}
NO_INTERFACE = stated("Interface", "eth1", "Down", "cluster", "it is down", effect="BlocksTakeover")
BAD_PORT = stated("Gateway", "eth0", "PortFailed", "cluster", "it is broken", effect="RanksLower")
LOST_HEARTBEATS = stated("Link", "eth0", "Silent", "", "it is silent", effect="RisksOutage")


def entry(node: str, state: str, owner: str | None, *problems, misses: str = "", **of_group) -> Json:
    reported_entry = node_entry(
        node, dead_for_s={misses: 5} if misses else None, problems=problems, cluster=(state, owner)
    )
    reported_entry["groups"][0] |= of_group
    return reported_entry


OWNER = entry("node1", "Owner", "node1")
STANDBY = entry("node2", "Standby", "node1")
THIRD = entry("node3", "Standby", "node1")


class Case(NamedTuple):
    entries: tuple[Json, ...]
    owner: str | None = "node1"
    serves: bool = True
    could_take_over: bool = True
    is_split: bool = False
    record: Json = owned("node1") | {"addresses": [ADDRESS], "services": []}
    fields: Json | None = None


CASES = {
    "healthy": Case((OWNER, STANDBY)),
    "late entry after a handover": Case(
        (OWNER, entry("node2", "Owner", "node2")), "node2", serves=False, could_take_over=False, record=owned("node2")
    ),
    "split brain": Case(
        (entry("node1", "Owner", "node1", misses="node2"), entry("node2", "Owner", "node2", misses="node1")),
        serves=False,
        could_take_over=False,
        is_split=True,
    ),
    "owner yields": Case(
        (entry("node1", "Yielding", None), entry("node2", "Standby", None)), None, serves=False, could_take_over=False
    ),
    "owner yields soon after its claim": Case(
        (entry("node1", "Yielding", None), entry("node2", "Standby", None)),
        None,
        serves=False,
        could_take_over=False,
        record=owned("node1", seconds=1),
    ),
    "dead owner": Case((OWNER, entry("node2", "Standby", None, misses="node1")), None, False, False),
    "takeover": Case(
        (OWNER, entry("node2", "Owner", "node2", misses="node1")), "node2", could_take_over=False, record=owned("node2")
    ),
    "takeover that is not recorded": Case(
        (OWNER, entry("node2", "Owner", "node2", misses="node1")), "node2", False, False
    ),
    "owner without its address": Case((OWNER, STANDBY), serves=False, record=owned("node1") | {"addresses": []}),
    "owner without its unit": Case((OWNER, STANDBY), serves=False, fields={"services": [ADDRESS, "dnsmasq"]}),
    "owner with a fault": Case((entry("node1", "Owner", "node1", BAD_PORT), STANDBY), "node1", False, False),
    "owner awaits a check": Case(
        (entry("node1", "Owner", "node1", undecided=["web"]), STANDBY), "node1", False, False, fields=CHECKED
    ),
    "standby awaits a check": Case(
        (OWNER, entry("node2", "Standby", "node1", undecided=["web"])), could_take_over=False, fields=CHECKED
    ),
    "standby starts": Case((OWNER, entry("node2", "Listening", None)), could_take_over=False),
    "standby has never reported": Case((OWNER,), could_take_over=False),
    "standby with a fault": Case((OWNER, entry("node2", "Standby", "node1", NO_INTERFACE)), could_take_over=False),
    "standby is not in sync": Case(
        (OWNER, entry("node2", "Standby", "node1", inSync=False)), could_take_over=False, fields={"connectionSync": {}}
    ),
    "standby is in sync": Case((OWNER, entry("node2", "Standby", "node1", inSync=True)), fields={"connectionSync": {}}),
    "standby in maintenance": Case((OWNER, STANDBY), could_take_over=False, fields={"maintenance": ["node2"]}),
    "third member in maintenance with a fault of its own": Case(
        (OWNER, STANDBY, entry("node3", "Standby", "node1", NO_INTERFACE)),
        fields={"secondaries": ["node2", "node3"], "maintenance": ["node3"]},
    ),
    "third member in maintenance with a fault that may be shared": Case(
        (OWNER, STANDBY, entry("node3", "Standby", "node1", LOST_HEARTBEATS)),
        could_take_over=False,
        fields={"secondaries": ["node2", "node3"], "maintenance": ["node3"]},
    ),
    "owner is no longer a member": Case(
        (entry("node3", "Owner", "node3"), entry("node1", "Standby", "node3"), entry("node2", "Standby", "node3")),
        "node3",
        serves=False,
        could_take_over=False,
        record=owned("node3"),
    ),
}


def observed_for(case: Case):
    before = carried_out(world(cluster(group() | (case.fields or {}))))
    return reported(before, *case.entries, groups=(case.record,))


@pytest.mark.parametrize("case", CASES.values(), ids=CASES)
def test_operator(case: Case) -> None:
    status = carried_out(observed_for(case)).cluster["status"]
    conditions = {condition["type"]: condition for condition in status["conditions"]}
    assert status["owners"] == f"cluster={case.owner or '<none>'}"
    assert (conditions["Available"]["reason"] == "SplitBrain") is case.is_split
    assert (conditions["Ready"]["status"] == "True") is case.serves
    assert (conditions["FailoverReady"]["status"] == "True") is case.could_take_over


@pytest.mark.parametrize("node", [None, "node1"])
@pytest.mark.parametrize("case", CASES.values(), ids=CASES)
def test_status_without_the_conditions(case: Case, node: str | None) -> None:
    observed = observed_for(case).cluster
    resource = parse({**observed, "status": {field: observed["status"][field] for field in ("nodes", "groups")}})
    sentence, *_ = verdict.of_resources(from_resource.views([resource], node)).splitlines()
    assert ("split brain" in sentence) is case.is_split
    assert (f"{case.owner} serves" in sentence) is case.serves
    assert ("could take over" in sentence and "no standby" not in sentence) is case.could_take_over


@pytest.mark.parametrize("case", CASES.values(), ids=CASES)
def test_watch_force_and_drill(case: Case) -> None:
    (view,) = from_resource.views([parse(carried_out(observed_for(case)).cluster)], None)
    assert view.owner == case.owner  # `force standby` and `drill` go to this router
    assert (daemon_table.owner_cell(view.group()).style == "green") is case.serves


@pytest.mark.parametrize("name", [name for name in CASES if name == "healthy" or name.startswith("standby")])
def test_rollout_replaces_the_owner_only_if_the_standby_could_take_over(name: str) -> None:
    updated = ObservedAgent("node2", NOW)
    pods = {"node1": dataclasses.replace(updated, name="node1", outdated=True), "node2": updated}
    protected = decision.decide(plan.assess(observed_for(CASES[name])), pods).pods
    assert ("node1" not in protected) is CASES[name].could_take_over


@pytest.mark.parametrize("name", ["healthy", "standby in maintenance"])
def test_status_of_a_paused_cluster_counts_the_maintenance_that_only_the_operator_knows(name: str) -> None:
    paused = edited(observed_for(CASES[name]), cluster(paused=True))
    resource = parse(carried_out(paused).cluster)
    text = verdict.of_resources(from_resource.views([resource], None))
    assert ("node2 could take over" in text) is CASES[name].could_take_over
