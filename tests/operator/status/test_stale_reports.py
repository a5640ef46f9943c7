"""Reports that are out of date cause neither a green status nor a false alarm."""

from __future__ import annotations

import dataclasses
import time
from types import SimpleNamespace

import pytest

from vyos_api.models.v1alpha1 import parse
from vyos_cluster.views import from_resource, status_report
from vyos_operator.controllers.cluster.observed import World
from vyos_operator.controllers.cluster.status import agent_leases
from vyos_operator.controllers.cluster.status.agent_leases import AgentLeases, LeaseState

from ..worlds import (
    carried_out,
    cluster,
    group,
    missed_peer,
    node_entry,
    owned,
    plan_for,
    reported,
    working,
    world,
)

RENEWS = {"renewsLease": True}
OWNER = node_entry("node1", cluster=("Owner", "node1")) | RENEWS
STANDBY = node_entry("node2", cluster=("Standby", "node1")) | RENEWS
PAIR = reported(working(body=cluster(group() | {"connectionSync": {}})), OWNER, STANDBY, groups=(owned("node1"),))


def shown(before: World, **leases: LeaseState) -> tuple[str, str, list[str]]:
    """Return Available, the owners and the unknown members after a reconciliation."""
    status = carried_out(dataclasses.replace(before, leases=leases)).cluster["status"]
    available = next(c["status"] for c in status["conditions"] if c["type"] == "Available")
    return available, status["owners"], status.get("unknownMembers", [])


@pytest.mark.parametrize(
    ("expired", "available", "owner"),
    [(["node1"], "Unknown", "<unknown>"), (["node2"], "True", "node1"), (["node1", "node2"], "Unknown", "<unknown>")],
)
def test_member_with_an_expired_lease_is_unknown_until_it_renews(
    expired: list[str], available: str, owner: str
) -> None:
    after = carried_out(dataclasses.replace(PAIR, leases=dict.fromkeys(expired, LeaseState.EXPIRED)))
    conditions = {c["type"]: c["status"] for c in after.cluster["status"]["conditions"]}
    assert (conditions["FailoverReady"], conditions["Degraded"]) == ("Unknown", "True")
    for state in (LeaseState.EXPIRED, LeaseState.UNDECIDED):
        assert shown(after, **dict.fromkeys(expired, state)) == (available, f"cluster={owner}", expired)
    assert shown(after, **dict.fromkeys(expired, LeaseState.RENEWED)) == ("True", "cluster=node1", [])


def test_entry_that_announces_no_lease_needs_none() -> None:
    """An agent announces none while it has only published its key."""
    assert shown(working(), node1=LeaseState.EXPIRED) == ("True", "cluster=node1", [])


def test_lease_that_is_never_renewed_expires_but_not_right_after_an_outage(monkeypatch: pytest.MonkeyPatch) -> None:
    now_s = 0
    leases = AgentLeases()
    monkeypatch.setattr(agent_leases, "time", SimpleNamespace(monotonic=lambda: now_s, time=time.time))
    for node in ("silent", "wrong-clock"):
        leases.observe(node, None)
    now_s += 40
    leases.extend()
    assert leases.expire() == []
    leases.observe("wrong-clock", "2001-01-01T00:00:00Z")
    now_s += 19
    assert leases.expire() == []
    now_s += 1
    assert (leases.expire(), leases.state("wrong-clock")) == (["silent"], LeaseState.RENEWED)


def test_lease_expires_40_s_after_its_renewal(monkeypatch: pytest.MonkeyPatch) -> None:
    now_s = 0
    leases = AgentLeases()
    monkeypatch.setattr(agent_leases, "time", SimpleNamespace(monotonic=lambda: now_s, time=time.time))
    leases.observe("node1", "2001-01-01T00:00:00Z")
    now_s += 10
    leases.observe("node1", "2001-01-01T00:00:10Z")
    now_s += 39
    assert leases.expire() == []
    now_s += 1
    assert leases.expire() == ["node1"]


def test_owner_that_has_left_is_no_second_owner() -> None:
    successor = node_entry("node2", problems=(missed_peer("node1", "Left"),), cluster=("Owner", "node2"))
    assert shown(reported(PAIR, OWNER, successor, groups=(owned("node2"),))) == ("True", "cluster=node2", [])


def test_missing_owner_is_reported_only_if_it_lasts_5_s() -> None:
    released = node_entry("node1", cluster=("Standby", None))
    moving = reported(carried_out(PAIR), released, STANDBY, groups=(owned("node1"),), contradicted_s=0)
    waiting = plan_for(moving)
    assert waiting.status is None
    assert waiting.requeue_s == 5
    assert shown(dataclasses.replace(moving, contradicted_s=waiting.requeue_s)) == ("False", "cluster=<none>", [])


@pytest.mark.parametrize("node", [None, "node1"])
def test_command_line_names_no_owner_without_agents(node: str | None) -> None:
    resource = parse(carried_out(dataclasses.replace(PAIR, agents={})).cluster)
    (row,) = status_report.rows([view.group() for view in from_resource.views([resource], node)])
    assert (row["owner"], row["status"]) == (None, status_report.UNKNOWN)


def test_cluster_adopts_orphaned_config_maps_and_deletes_those_of_other_nodes() -> None:
    orphans = tuple({**body, "metadata": body["metadata"] | {"ownerReferences": []}} for body in PAIR.config_maps)
    after = carried_out(world(cluster(group("cluster", "node1", "node3"), uid="new"), config_maps=orphans))
    owners = {body["metadata"]["name"]: body["metadata"]["ownerReferences"][0]["uid"] for body in after.config_maps}
    assert owners == {"edge.node1": "new", "edge.node3": "new"}
