"""A shared address that a Node, a pod, the API server or a monitor has is refused. Running clusters continue."""

import dataclasses
import ipaddress

import pytest

from vyos_api.agent import node_config_render
from vyos_api.models import v1alpha1
from vyos_operator.controllers.cluster.spec import address_conflicts, node_addresses
from vyos_operator.controllers.cluster.spec.node_addresses import UsedAddresses
from vyos_operator.kube import resources

from ..watched import Watched
from ..worlds import Golden, cluster, conditions, group, message, plan_for, working, world

SHARED = "192.168.0.123"


def node(name: str, *addresses: tuple[str, str], version: int = 1, pods: tuple[str, ...] = ()) -> dict[str, object]:
    entries = [{"type": kind, "address": address} for kind, address in addresses]
    meta = {"name": name, "uid": name, "resourceVersion": str(version)}
    return {"metadata": meta, "spec": {"podCIDRs": list(pods)}, "status": {"addresses": entries}}


@pytest.mark.parametrize(
    "taken",
    [
        UsedAddresses({SHARED: "the InternalIP of node2"}),
        UsedAddresses({SHARED: "the ExternalIP of node9"}),
        UsedAddresses({SHARED: "the address of the API server"}),
        UsedAddresses(networks={ipaddress.ip_network("192.168.0.64/26"): "node3"}),
    ],
)
def test_address_in_use_by_kubernetes_is_refused(taken: UsedAddresses, golden: Golden) -> None:
    done = plan_for(world(used_addresses=taken))
    assert conditions(done)["Accepted"] == ("False", "AddressConflict")
    golden(message(done, "Accepted"))
    assert done.apply == ()
    assert [e["reason"] for e in done.events] == ["AddressConflict"]


def test_addresses_of_different_families_do_not_conflict() -> None:
    done = plan_for(world(used_addresses=UsedAddresses({"fd00::1": "x"}, {ipaddress.ip_network("fd00::/8"): "node3"})))
    assert conditions(done)["Accepted"][0] == "True"


def test_shared_address_that_is_also_a_monitor_is_refused(golden: Golden) -> None:
    body = cluster({**group(), "monitors": [SHARED]})
    done = plan_for(world(body))
    assert conditions(done)["Accepted"] == ("False", "AddressConflict")
    golden(message(done, "Accepted"))


def test_conflict_with_a_new_node_is_reported_and_the_address_kept(golden: Golden) -> None:
    ran = dataclasses.replace(working(), used_addresses=UsedAddresses({SHARED: "the InternalIP of node3"}))
    done = plan_for(ran)
    assert conditions(done)["Accepted"] == ("True", "NodeHasAddress")
    golden(message(done, "Accepted"))
    assert (done.apply, done.delete, done.prune) == ((), (), ())


def test_addresses_of_a_node() -> None:
    body = node(
        "node2",
        ("InternalIP", "192.168.0.12"),
        ("ExternalIP", "FD00::0012"),
        ("Hostname", "node2"),
        ("InternalIP", "x"),
    )
    assert node_addresses.of_node(body) == (("InternalIP", "192.168.0.12"), ("ExternalIP", "fd00::12"))
    assert node_addresses.pod_networks(node("n", pods=("10.1.0.0/24", "10.1.0.1/24", "x"))) == ("10.1.0.0/24",)


def test_node_address_change_reconciles_the_clusters_that_request_it() -> None:
    watched = Watched(api_address="10.96.0.1")

    watched.put(resources.CLUSTERS, {**cluster(), "metadata": {**cluster()["metadata"], "resourceVersion": "5"}})
    watched.news()
    watched.put(resources.NODES, node("node9", ("InternalIP", "192.168.0.99")))
    assert not watched.news(), "no cluster uses the address, so none must be checked"
    watched.put(resources.NODES, node("node9", ("InternalIP", SHARED), version=2, pods=("10.1.0.0/24",)))
    assert watched.news() == {"edge"}
    observed = watched.world("edge")
    assert observed.used_addresses.owner(SHARED) == "the InternalIP of node9"
    assert observed.used_addresses.owner("10.1.0.7") == "in the pod network of node9"
    assert observed.used_addresses.owner("10.96.0.1") == "the address of the API server"
    assert observed.used_addresses.owner("192.0.2.1") is None
    watched.news()
    watched.drop(resources.NODES, None, "node9", "node9")
    assert watched.news() == {"edge"}


def test_virtual_mac_of_an_older_cluster_is_refused() -> None:
    def with_mac(name: str, address: str) -> dict[str, object]:
        body = cluster({**group(), "services": [address], "virtualMAC": {"vrid": 7}})
        return {**body, "metadata": {**body["metadata"], "name": name}}

    theirs = address_conflicts.places(
        node_config_render.render(v1alpha1.parse(with_mac("old", "10.0.0.1/24/eth0")), "node1")
    )
    older = (address_conflicts.AddressRequest("old", "2000", theirs, theirs),)
    done = plan_for(world(with_mac("edge", "10.0.0.2/24/eth0"), other_claims=older))
    assert conditions(done)["Accepted"] == ("False", "AddressConflict")
    assert message(done, "Accepted").startswith("spec.groups[0].virtualMAC: ")
    done = plan_for(world(with_mac("edge", "10.0.0.2/24/eth1"), other_claims=older))
    assert conditions(done)["Accepted"][0] == "True"


def test_new_node_reconciles_the_right_cluster_beside_one_with_a_virtual_mac() -> None:
    watched = Watched()
    for name, more in (("mac", {"services": ["10.0.0.1/24/eth0"], "virtualMAC": {}}), ("edge", {})):
        body = cluster({**group(), **more})
        watched.put(resources.CLUSTERS, {**body, "metadata": {**body["metadata"], "name": name}})
    watched.news()
    watched.put(resources.NODES, node("node9", ("InternalIP", SHARED)))
    assert watched.news() == {"edge"}
