"""The controllers' watches: what they remember, which clusters a change affects, and which cluster gets an address."""

from typing import Any

import pytest

from vyos_api import names
from vyos_operator.controllers.cluster.spec.address_conflicts import AddressOnNode, conflicts
from vyos_operator.controllers.cluster.status import agent_pods
from vyos_operator.kube import resources
from vyos_operator.kube.resources import ResourceWatch

from .watched import OLD, YOUNG, Watched, body, child
from .worlds import NOW, claim, group, owned, plan_for, secret

Json = dict[str, Any]


@pytest.fixture
def watched() -> Watched:
    return Watched()


def pod(name: str, node: str = "node1") -> Json:
    """Return the pod of a running agent."""
    statuses = [{"name": c, "state": {"running": {}}} for c in (agent_pods.HEARTBEAT, agent_pods.KUBE_SYNC)]
    return {
        "metadata": {"name": name, "namespace": "agents", "uid": f"uid-of-{name}"},
        "spec": {"nodeName": node},
        "status": {"phase": "Running", "containerStatuses": statuses},
    }


def remembered(watched: Watched) -> str:
    """Return the cache, its tables and the controllers as text. No interface shows wasted memory."""
    tables = [table for tables in vars(watched)["_tables"].values() for table in tables]
    parts = (watched, *tables, watched.manager.clusters.watches, watched.manager.rollout, watched.manager.owner_labels)
    return repr([vars(part) for part in parts])


def test_cluster_is_reconciled_and_known_until_it_is_deleted(watched: Watched) -> None:
    watched.put(resources.CLUSTERS, body("edge"))
    assert watched.news() == {"edge"}
    world = watched.world("edge")
    assert (world.cluster["metadata"]["name"], world.created, world.secret) == ("edge", OLD, None)
    watched.drop(resources.CLUSTERS, None, "edge", "another life")
    assert watched.world("edge")
    watched.drop(resources.CLUSTERS, None, "edge", "uid-of-edge")
    assert watched.manager.clusters.world("edge", NOW) is None


def test_late_watch_event_does_not_undo_a_newer_write(watched: Watched) -> None:
    watched.put(resources.CLUSTERS, body("edge", version=10, generation=4))
    watched.put(resources.CLUSTERS, body("edge", version=9, generation=3))
    watched.put(resources.CLUSTERS, body("edge", version=8, uid="earlier life"))
    world = watched.world("edge")
    assert world.cluster["metadata"]["generation"] == 4


def test_managed_fields_and_node_bodies_are_not_stored(watched: Watched) -> None:
    edge = body("edge")
    edge["metadata"]["managedFields"] = ["much"]
    watched.put(resources.CLUSTERS, edge)
    world = watched.world("edge")
    assert "managedFields" not in world.cluster["metadata"]
    watched.put(resources.NODES, {"metadata": {"name": "node1", "uid": "n"}, "status": {"images": ["much"]}})
    assert "much" not in remembered(watched)


def test_secret_change_reconciles_the_clusters_that_use_it(watched: Watched) -> None:
    watched.put(resources.CLUSTERS, body("edge"))
    other = body("other", preSharedSecret={"secretKeyRef": {"name": "other-psk", "key": "k"}})
    watched.put(resources.CLUSTERS, other)
    watched.put(resources.CLUSTERS, body("lab", preSharedSecret={"value": "x"}))
    watched.news()
    watched.put(resources.SECRETS, secret(secret="x"))
    assert watched.news() == {"edge"}
    watched.put(resources.SECRETS, {"metadata": {"name": "unrelated", "namespace": "release", "uid": "u"}})
    assert watched.news() == set()
    watched.put(resources.SECRETS, {"metadata": {"name": "other", "namespace": "agents", "uid": "u"}})
    assert watched.news() == {"other"}
    world = watched.world("edge")
    assert world.secret is not None
    watched.drop(resources.SECRETS, "release", "psk", "s")
    assert watched.news() == {"edge"}


def test_lease_renewal_reconciles_no_cluster(watched: Watched) -> None:
    def lease(version: int, generation: str = "1") -> dict[str, Any]:
        meta = {"name": "edge", "namespace": "agents", "uid": "l", "resourceVersion": str(version)}
        return {"metadata": meta | {"annotations": {"generation": generation}}, "spec": {"renewTime": version}}

    watched.put(resources.CLUSTERS, body("edge"))
    watched.news()
    watched.put(resources.LEASES, lease(1))
    assert watched.news() == {"edge"}
    watched.put(resources.LEASES, lease(2))
    assert watched.news() == set()
    watched.put(resources.LEASES, lease(3, generation="2"))
    assert watched.news() == {"edge"}
    watched.drop(resources.LEASES, "agents", "edge", "l")
    assert watched.news() == {"edge"}


def test_operator_and_agents_in_one_namespace() -> None:
    watched = Watched("one", "one")
    assert [watch.kind for watch in watched.watches].count(resources.SECRETS) == 1
    watched.put(resources.CLUSTERS, body("psk"))
    watched.news()
    psk = secret(secret="x")
    psk["metadata"]["namespace"] = "one"
    watched.put(resources.SECRETS, psk)
    assert watched.news() == {"psk"}


def test_node_readiness_change_reconciles_its_clusters_but_heartbeats_do_not(watched: Watched) -> None:
    watched.put(resources.CLUSTERS, body("edge"))
    watched.put(resources.CLUSTERS, body("other", group("cluster", "node8", "node9")))
    watched.news()
    node = {"metadata": {"name": "node1", "uid": "n", "resourceVersion": "1"}}
    watched.put(resources.NODES, node)
    assert watched.news() == {"edge"}
    watched.put(resources.NODES, {"metadata": {**node["metadata"], "resourceVersion": "2"}})
    assert watched.news() == set()
    silent = {"conditions": [{"type": "MemoryPressure", "status": "Unknown"}, {"type": "Ready", "status": "Unknown"}]}
    watched.put(resources.NODES, {"metadata": {**node["metadata"], "resourceVersion": "3"}, "status": silent})
    assert watched.news() == {"edge"}
    world = watched.world("edge")
    assert (world.nodes, world.lost) == ({"node1"}, {"node1"})
    ready = {"conditions": [{"type": "Ready", "status": "False"}]}
    watched.put(resources.NODES, {"metadata": {**node["metadata"], "resourceVersion": "4"}, "status": ready})
    assert watched.news() == {"edge"}
    addressed = {
        **ready,
        "addresses": [
            {"type": "Hostname", "address": "node1"},
            {"type": "InternalIP", "address": "10.0.0.1"},
            {"type": "ExternalIP", "address": "192.0.2.1"},
            {"type": "InternalIP", "address": "2001:DB8::1"},
            {"type": "InternalIP", "address": "fe80::1"},
        ],
    }
    watched.put(resources.NODES, {"metadata": {**node["metadata"], "resourceVersion": "5"}, "status": addressed})
    assert watched.news() == {"edge"}
    world = watched.world("edge")
    assert world.addresses == {"node1": ("10.0.0.1", "2001:db8::1")}
    watched.put(resources.NODES, {"metadata": {**node["metadata"], "resourceVersion": "6"}, "status": addressed})
    assert watched.news() == set()
    watched.drop(resources.NODES, None, "node1", "n")
    assert watched.news() == {"edge"}


def test_agent_pod_change_reconciles_the_clusters_of_its_node(watched: Watched) -> None:
    watched.put(resources.CLUSTERS, body("edge"))
    watched.put(resources.CLUSTERS, body("other", group("cluster", "node8", "node9")))
    watched.news()

    def agents() -> dict[str, Any]:
        world = watched.world("edge")
        return dict(world.agents)

    first, second = pod("first"), pod("second")
    watched.put(resources.PODS, first | {"spec": {}})
    assert (watched.news(), agents()) == (set(), {}), "a pod without a node must change nothing"
    watched.put(resources.PODS, first)
    assert (watched.news(), agents()) == ({"edge", "other"}, {"node1": None}), "the first agent changes the advice"
    watched.put(resources.PODS, first | {"status": {**first["status"], "podIP": "10.0.0.1"}})
    assert watched.news() == set()
    watched.put(resources.PODS, second | {"status": {}})
    assert (watched.news(), agents()) == (set(), {"node1": None}), "one running pod is enough"
    watched.drop(resources.PODS, "agents", "first", "uid-of-first")
    assert watched.news() == {"edge"}
    assert agents()["node1"] == agent_pods.of_pod(second | {"status": {}})
    watched.put(resources.PODS, second)
    assert (watched.news(), agents()) == ({"edge"}, {"node1": None})
    watched.put(resources.PODS, pod("second", node="node9"))
    assert (watched.news(), agents()) == ({"edge", "other"}, {"node9": None}), (
        "a new pod of the same name on another node must affect both nodes' clusters"
    )
    watched.drop(resources.PODS, "agents", "second", "uid-of-second")
    assert (watched.news(), agents()) == ({"edge", "other"}, {})


def test_nothing_is_kept_about_a_deleted_node(watched: Watched) -> None:
    """Where Nodes are created and deleted automatically, each has a new name."""
    watched.put(resources.PODS, pod("first", node="node-5f2c"))
    watched.drop(resources.PODS, "agents", "first", "uid-of-first")
    assert "node-5f2c" not in remembered(watched)


def test_child_object_change_reconciles_its_cluster(watched: Watched) -> None:
    edge = body("edge")
    watched.put(resources.CLUSTERS, edge)
    watched.news()
    config_map = child(edge, "node1")
    watched.put(resources.CONFIG_MAPS, config_map)
    assert watched.news() == {"edge"}
    world = watched.world("edge")
    assert len(world.config_maps) == 1
    assert world.held == {AddressOnNode("node1", "192.168.0.123")}
    relabelled = {**config_map, "metadata": {**config_map["metadata"], "labels": {}, "resourceVersion": "5"}}
    watched.put(resources.CONFIG_MAPS, relabelled)
    assert watched.news() == {"edge"}
    world = watched.world("edge")
    assert world.config_maps == ()


def test_config_map_with_an_invalid_address_is_replaced(watched: Watched) -> None:
    """The cache must accept it: the operator manages no cluster until the watches have shown every object."""
    edge = body("edge", group())
    watched.put(resources.CLUSTERS, edge)
    watched.put(resources.SECRETS, secret(secret="x"))
    wanted = child(edge, "node1")
    assert "192.168.0.123" in wanted["data"][names.CONFIG_KEY]
    edited = wanted["data"][names.CONFIG_KEY].replace("192.168.0.123", "192.168.0.1234")
    watched.put(resources.CONFIG_MAPS, wanted | {"data": {names.CONFIG_KEY: edited}})
    world = watched.world("edge")
    assert wanted["data"] in [b.get("data") for b in plan_for(world).apply]


def test_the_former_owner_is_remembered(watched: Watched) -> None:
    watched.put(resources.CLUSTERS, body("edge") | {"status": {"groups": [owned("node1", epoch=1)]}})
    watched.put(resources.CLUSTERS, body("edge", version=2) | {"status": {"groups": [owned("node2", epoch=2)]}})
    watched.put(
        resources.CLUSTERS, body("edge", version=3, generation=9) | {"status": {"groups": [owned("node2", epoch=2)]}}
    )
    world = watched.world("edge")
    assert world.previous_owners == {"cluster": "node1"}


def test_a_former_owner_that_could_not_write_its_entry_is_unknown(watched: Watched) -> None:
    """Between the epochs 1 and 3, another member owned the group while it did not reach the API server."""
    for version, entry in enumerate([owned("node1", epoch=1), owned("node3", epoch=3)], 1):
        watched.put(resources.CLUSTERS, body("edge", version=version) | {"status": {"groups": [entry]}})
    world = watched.world("edge")
    assert world.previous_owners == {}


def test_resource_versions_are_tracked_by_watch(watched: Watched) -> None:
    watched.put(resources.CLUSTERS, body("edge", version=7))
    psk = secret(secret="x")
    psk["metadata"]["resourceVersion"] = "4"
    watched.put(resources.SECRETS, psk)
    assert watched.versions(ResourceWatch(resources.CLUSTERS, None)) == {"edge": ("uid-of-edge", "7")}
    assert watched.versions(ResourceWatch(resources.SECRETS, "release")) == {"psk": ("s", "4")}
    assert watched.versions(ResourceWatch(resources.SECRETS, "agents")) == {}


class TestAddresses:
    @pytest.fixture(autouse=True)
    def _secret(self, watched: Watched) -> None:
        watched.put(resources.SECRETS, secret(secret="x"))

    def test_clusters_that_wait_for_an_address_are_processed_when_it_is_free(self, watched: Watched) -> None:
        first = body("first")
        watched.put(resources.CLUSTERS, first)
        watched.put(resources.CLUSTERS, body("second", group("cluster", "node2", "node3"), created=YOUNG))
        watched.put(resources.CLUSTERS, body("third", group("cluster", "node5", "node6"), created=YOUNG))
        watched.news()
        assert self.winner(watched, "second") == "first"
        watched.put(resources.CONFIG_MAPS, child(first, "node2"))
        assert watched.news() == {"first", "second"}
        watched.put(resources.CLUSTERS, body("first", group(services=("10.0.0.1/8/eth0",)), version=2, generation=4))
        assert watched.news() == {"first", "second"}
        assert self.winner(watched, "second") == "first", (
            "node2 may still hold the address, because it still has its ConfigMap"
        )
        watched.drop(resources.CONFIG_MAPS, "agents", "first.node2", "cm-node2")
        assert watched.news() == {"first", "second"}
        assert self.winner(watched, "second") is None

    def test_deleted_cluster_reserves_addresses_until_its_config_maps_are_deleted(self, watched: Watched) -> None:
        first = body("first")
        watched.put(resources.CLUSTERS, first)
        watched.put(resources.CONFIG_MAPS, child(first, "node1"))
        watched.put(resources.CLUSTERS, body("second", created=YOUNG))
        watched.drop(resources.CLUSTERS, None, "first", "uid-of-first")
        watched.news()
        assert self.winner(watched, "second") == "first"
        watched.drop(resources.CONFIG_MAPS, "agents", "first.node1", "cm-node1")
        assert watched.news() == {"second"}
        assert self.winner(watched, "second") is None

    def test_addresses_about_to_be_written_are_reserved(self, watched: Watched) -> None:
        """Two workers must not give one address to two clusters, in whatever order their steps run."""
        watched.put(resources.CLUSTERS, body("young", created=YOUNG))
        watched.put(resources.SECRETS, secret(secret="x"))
        world = watched.world("young")
        holds = plan_for(world).holds
        assert holds is not None
        watched.manager.clusters.watches.reserve_addresses("young", holds)
        watched.put(resources.CLUSTERS, body("old", created=OLD))
        assert self.winner(watched, "old") == "young"
        watched.put(resources.CLUSTERS, body("young", created=YOUNG, version=2, generation=9))
        assert self.winner(watched, "old") == "young", "an edit must not free the address that is about to be written"
        watched.manager.clusters.watches.reserve_addresses("young", frozenset())
        assert self.winner(watched, "old") is None
        watched.manager.clusters.watches.reserve_addresses("young", holds)
        assert self.winner(watched, "old") == "young"
        watched.manager.clusters.begin_leading()
        assert self.winner(watched, "old") is None
        watched.manager.clusters.watches.reserve_addresses("never", holds)

    def test_cluster_that_is_being_deleted_requests_no_address(self, watched: Watched) -> None:
        leaving = body("leaving")
        leaving["metadata"]["deletionTimestamp"] = OLD
        watched.put(resources.CLUSTERS, leaving)
        watched.put(resources.CLUSTERS, body("second", created=YOUNG))
        assert self.winner(watched, "second") is None

    def test_invalid_cluster_requests_no_address(self, watched: Watched) -> None:
        watched.put(resources.CLUSTERS, body("broken", colour="red"))
        watched.put(resources.CLUSTERS, body("second", created=YOUNG))
        assert self.winner(watched, "second") is None

    @pytest.mark.parametrize("text", ["fe80::1/64/eth0", "FE80:0::1/64/eth0"])
    def test_link_local_addresses_conflict_only_on_the_same_interface(self, watched: Watched, text: str) -> None:
        watched.put(resources.CLUSTERS, body("first", group(services=("fe80::1/64/eth0",))))
        watched.put(resources.CLUSTERS, body("second", group(services=(text,)), created=YOUNG))
        watched.put(resources.CLUSTERS, body("third", group(services=("fe80::1/64/eth1",)), created=YOUNG))
        assert self.winner(watched, "second") == "first"
        assert self.winner(watched, "third") is None

    @staticmethod
    def winner(watched: Watched, name: str) -> str | None:
        """Return the cluster that has precedence over `name`, or None if `name` may have all its addresses."""
        world = watched.world(name)
        status = plan_for(world).status
        assert status is not None
        accepted = status["conditions"][0]
        if accepted["reason"] != "AddressConflict":
            return None
        return str(accepted["message"].split("VyosCluster ")[1].split(":")[0])


@pytest.mark.parametrize(
    ("mine", "others", "winners"),
    [
        pytest.param(claim("m", "a:1"), [], [], id="alone"),
        pytest.param(claim("m", "a:1", created="2"), [claim("o", "a:1", created="1")], ["o"], id="the older one"),
        pytest.param(claim("m", "a:1", created="1"), [claim("o", "a:1", created="2")], [], id="this cluster is older"),
        pytest.param(claim("m", "a:1"), [claim("l", "a:1"), claim("n", "a:1")], ["l"], id="same age: by name"),
        pytest.param(claim("m", "a:1"), [claim("o", "b:1 a:2")], [], id="another node, another address"),
        pytest.param(
            claim("m", "a:1", created="1"),
            [claim("o", "a:1", "a:1", created="2")],
            ["o"],
            id="the holder keeps the address",
        ),
        pytest.param(
            claim("m", "a:1", "a:1", created="2"), [claim("o", "a:1", created="1")], [], id="this cluster holds it"
        ),
        pytest.param(
            claim("m", "a:1", "a:1", created="2"), [claim("o", "a:1", "a:1", created="1")], ["o"], id="both hold"
        ),
        pytest.param(claim("m", "a:1"), [claim("o", "", "a:1")], ["o"], id="the holder has not released it yet"),
        pytest.param(
            claim("m", "a:1 a:2 b:1", created="3"),
            [claim("o", "a:1 b:1", created="2"), claim("p", "a:2", created="1")],
            ["o", "o", "p"],
            id="several at once",
        ),
    ],
)
def test_precedence_between_clusters(mine: Any, others: list[Any], winners: list[str]) -> None:
    assert [c.winner for c in conflicts(mine, others)] == winners
