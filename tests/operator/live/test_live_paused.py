"""`spec.paused` with a running operator and a real API server."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from .. import harness
from ..harness import Agents, Api, Operator, spec, until

pytestmark = pytest.mark.apiserver


def test_paused_cluster_reports_owners_and_can_be_deleted(
    api: Api, running: Operator, make: Callable[..., Agents]
) -> None:
    agents = make("edge")
    until(lambda: api.config_map("edge", "node2") and api.key_secret("edge"), "the children")
    agents.owns("node1", "cluster", 1, "FirstClaim")
    agents.rests("node1", "node2")
    api.says("edge", "Available", "True", "Available")
    assert "vyos_cluster_operator_paused_clusters 0.0" in running.metrics()
    before = api.config_map("edge", "node1"), api.key_secret("edge")

    make("edge", spec(paused=True, keepaliveInterval="500ms"))
    note = "Generation 2 is not applied, because spec.paused is true. The members keep generation 1."
    assert api.says("edge", "Programmed", "False", "Paused") == note
    assert api.condition("edge", "Reconciling") == {}
    assert "vyos_cluster_operator_paused_clusters 1.0" in running.metrics()
    until(lambda: note in [e["note"] for e in api.events("edge") if e["reason"] == "Paused"], "the Event")
    agents.owns("node2", "cluster", 2, "PeerDead")
    agents.says("node1", 1, {"cluster": ("Standby", "node2")})
    agents.says("node2", 1, {"cluster": ("Owner", "node2")})
    until(lambda: api.cluster("edge")["status"]["owners"] == "cluster=node2", "the new owner")
    assert (api.config_map("edge", "node1"), api.key_secret("edge")) == before

    make("edge", spec(keepaliveInterval="500ms"))
    until(lambda: api.config("edge", "node1")["generation"] == 3, "the edit to be applied")
    make("edge", spec(paused=True))
    api.says("edge", "Programmed", "False", "Paused")
    api.request("DELETE", f"{harness.CLUSTERS}/edge")
    assert api.get(f"{harness.CLUSTERS}/edge") is None, "nothing may delay the deletion"
