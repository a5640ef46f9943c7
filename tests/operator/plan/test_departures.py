"""A node that is removed from the spec: its ConfigMap is deleted after it has handed over its groups."""

import dataclasses

import pytest

from vyos_api.agent.node_config import NodeConfig, from_json
from vyos_api.names import ANNOTATION_NODE
from vyos_operator.controllers.cluster.observed import Absence, World

from ..worlds import (
    carried_out,
    cluster,
    edited,
    group,
    names,
    node_entry,
    owned,
    plan_for,
    reported,
    stated,
    world,
)

THREE = frozenset({"node1", "node2", "node3"})
BEFORE = cluster(group("cluster", "node1", "node2", "node3"))
AFTER = cluster(group("cluster", "node3", "node2"))


def owning(state: str = "Owner", **more: object) -> World:
    """Return a world in which node1 owned the group when the spec removed it."""
    ran = reported(
        carried_out(world(BEFORE, nodes=THREE)),
        node_entry("node1", cluster=(state, "node1")),
        node_entry("node2", cluster=("Standby", "node1")),
        node_entry("node3", cluster=("Standby", "node1")),
        groups=(owned("node1"),),
    )
    return dataclasses.replace(edited(ran, AFTER), **more)


@pytest.mark.parametrize("state", ["Owner", "Asking", "Giving", "Suspended", "Yielding"])
def test_removed_owner_gets_the_configuration_with_its_successors(state: str) -> None:
    done = plan_for(owning(state))
    assert done.delete == ()
    assert done.prune == ()
    configs = {(b["metadata"]["name"]): from_json(NodeConfig, b["data"]["config.json"]) for b in done.apply}
    assert len(configs) == 3
    config = next(c for c in configs.values() if c.node == "node1")
    assert config.generation == 4
    assert config.groups[0].members == ("node3", "node2")
    assert config.members == ("node2", "node3")


def test_config_map_is_deleted_after_the_removed_owner_released_its_groups() -> None:
    later = reported(
        carried_out(owning()),
        node_entry("node1", 4),
        node_entry("node2", 4, cluster=("Standby", "node3")),
        node_entry("node3", 4, cluster=("Owner", "node3")),
        groups=(owned("node3", epoch=8, reason="PeerReleased"),),
    )
    done = plan_for(later)
    assert [ref.name for ref in done.delete] == names_of("node1", later)
    assert done.prune == ("vyos-cluster-node-node1",)
    assert names(done.apply) == []


def names_of(node: str, observed: World) -> list[str]:
    """Return the names of a node's ConfigMaps."""
    return [
        b["metadata"]["name"] for b in observed.config_maps if b["metadata"]["annotations"][ANNOTATION_NODE] == node
    ]


@pytest.mark.parametrize(
    "gone",
    [
        {"nodes": THREE - {"node1"}},
        {"lost": frozenset({"node1"})},
        {"agents": {"node2": None, "node3": None}},
        {
            "agents": {
                "node1": Absence("has an agent pod that ended", "start it", dead=True),
                "node2": None,
                "node3": None,
            }
        },
    ],
    ids=["no Node", "silent Node", "no agent", "dead agent"],
)
def test_config_map_of_a_removed_node_without_running_agent_is_deleted(gone: dict[str, object]) -> None:
    observed = owning(**gone)
    assert [ref.name for ref in plan_for(observed).delete] == names_of("node1", observed)


@pytest.mark.parametrize("state", ["Standby", "Listening", "None"])
def test_config_map_of_a_removed_standby_is_deleted(state: str) -> None:
    observed = owning(state)
    assert [ref.name for ref in plan_for(observed).delete] == names_of("node1", observed)


def test_config_map_is_deleted_if_the_removed_owner_refuses_the_configuration() -> None:
    observed = owning()
    refusing = node_entry(
        "node1", 3, problems=(stated("Configuration", "", "Refused", effect="ImpairsService"),), cluster=("Owner", "x")
    )
    status = {**observed.cluster["status"], "nodes": [refusing]}
    observed = dataclasses.replace(observed, cluster={**observed.cluster, "status": status})
    assert [ref.name for ref in plan_for(observed).delete] == names_of("node1", observed)


def test_configuration_has_the_unicast_address_of_a_removed_owner() -> None:
    spec = cluster(group("cluster", "node3", "node2"), unicast=True)
    addresses = {node: (f"192.0.2.{node[-1]}",) for node in THREE}
    done = plan_for(dataclasses.replace(edited(owning(), spec), addresses=addresses))
    for body in done.apply:
        assert from_json(NodeConfig, body["data"]["config.json"]).nodes.keys() == THREE


def test_member_whose_node_was_deleted_keeps_its_address_and_its_cordon() -> None:
    addresses = {node: (f"192.0.2.{node[-1]}",) for node in THREE}
    spec = cluster(group("cluster", "node1", "node2", "node3"), unicast=True, onCordon="Standby")
    before = carried_out(world(spec, nodes=THREE, addresses=addresses, cordoned=frozenset({"node1"})))
    rest = {node: addresses[node] for node in ("node2", "node3")}
    deleted = dataclasses.replace(before, nodes=frozenset(rest), addresses=rest, cordoned=frozenset())
    assert plan_for(deleted).apply == ()
    back = dataclasses.replace(deleted, nodes=THREE, addresses=rest | {"node1": ("192.0.2.9",)})
    configs = [from_json(NodeConfig, body["data"]["config.json"]) for body in plan_for(back).apply]
    assert [(c.nodes["node1"], c.standby) for c in configs] == [(("192.0.2.9",), False)] * 3
