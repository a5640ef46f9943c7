"""Clusters on the same Nodes: their routes, rules and heartbeat targets."""

import functools
from collections.abc import Callable
from contextlib import AbstractContextManager

import pytest

from ..harness import Api, Json, Make, Operator, spec, until

pytestmark = pytest.mark.apiserver
Run = Callable[..., AbstractContextManager[Operator]]

PUBLIC, NEXT_PUBLIC, PUBLIC6 = "203.0.113.2", "203.0.113.6", "2001:db8::2"
FLANNEL = "flannel.alpha.coreos.com/public-ip"
DEFAULT, DEFAULT6 = {"to": "0.0.0.0/0", "via": "203.0.113.1"}, {"to": "::/0", "via": "2001:db8::1", "table": 7}


def with_group(base: Json, **fields: object) -> Json:
    return base | {"groups": [base["groups"][0] | fields]}


def sending_to(address: str) -> Json:
    entries = {"node1": address, "node2": "10.0.0.2"}
    return spec(unicastAddresses=[{"node": node, "interface": "eth0", "address": ip} for node, ip in entries.items()])


def report_addresses(api: Api, *addresses: str) -> None:
    status = {"addresses": [{"type": "InternalIP", "address": address} for address in addresses]}
    api.request("PATCH", "/api/v1/nodes/node1/status", {"status": status}, "application/merge-patch+json")


def annotate(api: Api, node: str, key: str, value: str | None) -> None:
    patch = {"metadata": {"annotations": {key: value}}}
    api.request("PATCH", f"/api/v1/nodes/{node}", patch, "application/merge-patch+json")


def heartbeat_targets(api: Api, cluster: str, reason: str) -> set[str]:
    """Wait for a reason of Accepted, and return where node2 sends its heartbeats for node1."""
    api.says(cluster, "Accepted", "True", reason)
    return set(api.config(cluster, "node2")["nodes"].get("node1", ()))


def test_cluster_cannot_take_what_another_one_uses(api: Api, make: Make, run_operator: Run) -> None:
    """The older cluster is edited, so its age must not count."""
    rules = [{"from": "10.1.0.0/16", "table": 7}]
    first = with_group(sending_to("10.0.0.1"), services=[f"{PUBLIC}/30/eth1"], routes=[DEFAULT, DEFAULT6], rules=rules)
    with run_operator():
        make("edited")
        make("gateway", first)
        api.says("gateway", "Accepted", "True", "Accepted")
        for edit, field in (
            (with_group(spec(), routes=[DEFAULT | {"metric": 5}]), None),
            (with_group(spec(), rules=[{"from": "10.2.0.0/16", "table": 7}]), None),
            (with_group(spec(), rules=[{"mark": 1, "table": 7}]), "spec.groups[0].rules[0]"),
            (sending_to("10.0.0.1"), None),
            (sending_to(PUBLIC), "spec.unicastAddresses[0].address"),
            (spec(address="10.0.0.1/24/eth0"), "spec.groups[0].services[0]"),
            (with_group(spec(), routes=[DEFAULT6 | {"metric": 1024}]), "spec.groups[0].routes[0]"),
            (with_group(spec(), routes=[DEFAULT | {"via": "192.168.0.1"}]), "spec.groups[0].routes[0]"),
        ):
            make("edited", edit)
            if field is None:
                api.says("edited", "Accepted", "True", "Accepted")
            else:
                assert api.says("edited", "Accepted", "False", "AddressConflict").startswith(field)
                assert api.config("edited", "node1")["generation"] < api.cluster("edited")["metadata"]["generation"]
            assert api.condition("gateway", "Accepted")["status"] == "True"
        make("gateway", with_group(first, routes=[DEFAULT | {"via": "203.0.113.9"}]))
        api.says("gateway", "Accepted", "True", "Accepted")
        make("gateway", with_group(first, routes=[]))
        api.says("edited", "Accepted", "True", "Accepted")


def test_node_that_reports_a_shared_address_keeps_its_heartbeat_targets(
    api: Api, make: Make, run_operator: Run, request: pytest.FixtureRequest
) -> None:
    own = {"192.168.0.11", "fd00::11"}

    report, targets = functools.partial(report_addresses, api), functools.partial(heartbeat_targets, api)

    def share(public: str) -> None:
        make("gateway", with_group(spec(unicast=True), services=[f"{public}/30/eth1", f"{PUBLIC6}/64/eth1"]))

    request.addfinalizer(report)
    report(*own)
    with run_operator():
        make("mistyped", spec(address="192.168.0.11/24/eth0"))
        api.says("mistyped", "Accepted", "False", "AddressConflict")
        share(PUBLIC)
        make("other", spec(unicast=True))
        assert targets("gateway", "Accepted") == targets("other", "Accepted") == own
        report(PUBLIC, "fd00::11")
        assert targets("gateway", "NodeHasAddress") == targets("other", "NodeHasAddress") == own
    with run_operator():
        make("new", spec(address="192.168.0.124/24/eth0", unicast=True))
        assert targets("new", "NodeHasAddress") == targets("other", "NodeHasAddress") == own
        share(NEXT_PUBLIC)  # the kubelet notices that later
        assert targets("gateway", "Accepted") & targets("other", "Accepted") >= own
        report(NEXT_PUBLIC, PUBLIC6)
        assert targets("gateway", "NodeHasAddress") == targets("other", "NodeHasAddress") == own
        report("192.168.0.21")
        until(lambda: targets("gateway", "Accepted") == {"192.168.0.21"}, "the Node's new address")


def test_shared_address_of_a_network_plugin_is_reported_with_its_setting(
    api: Api, make: Make, run_operator: Run, request: pytest.FixtureRequest
) -> None:
    with run_operator():
        make("gateway", with_group(spec(), services=[f"{PUBLIC}/30/eth1", f"{PUBLIC6}/64/eth1"]))
        api.says("gateway", "Accepted", "True", "Accepted")
        for node, key, shared, own, setting in (
            ("node1", FLANNEL, PUBLIC, "10.0.0.1", "flannel-iface"),
            ("node1", f"{FLANNEL}v6", PUBLIC6, "<nil>", "--public-ipv6"),
            ("node2", "projectcalico.org/IPv4Address", f"{PUBLIC}/30", "10.0.0.2/24", "IP_AUTODETECTION_METHOD"),
            ("node3", "projectcalico.org/IPv6Address", "2001:DB8:0::2/64", None, "IP6_AUTODETECTION_METHOD"),
        ):
            request.addfinalizer(functools.partial(annotate, api, node, key, None))
            annotate(api, node, key, shared)
            message = api.says("gateway", "Accepted", "True", "NodeHasAddress")
            assert all(word in message for word in (node, key, setting)), message
            annotate(api, node, key, own)
            api.says("gateway", "Accepted", "True", "Accepted")
        make("mistyped", spec(address="10.0.0.1/24/eth0"))
        assert "flannel-iface" in api.says("mistyped", "Accepted", "False", "AddressConflict")


@pytest.mark.e2e_long
def test_address_from_the_provider_counts_as_shared(
    api: Api, make: Make, run_operator: Run, request: pytest.FixtureRequest
) -> None:
    own = {"192.168.0.11"}
    report, targets = functools.partial(report_addresses, api), functools.partial(heartbeat_targets, api)
    request.addfinalizer(report)
    request.addfinalizer(functools.partial(annotate, api, "node1", FLANNEL, None))
    report(*own)
    with run_operator():
        agents = make("gateway", with_group(spec(unicast=True), uplinks=["ppp0"]))
        make("other", spec(address="192.168.0.124/24/eth0", unicast=True))
        assert targets("gateway", "Accepted") == targets("other", "Accepted") == own
        report(PUBLIC)  # the kubelet is faster than the agent
        until(lambda: PUBLIC in targets("gateway", "Accepted") & targets("other", "Accepted"), "the Node's address")
        assert targets("gateway", "Accepted") > own
        agents.owns("node1", "cluster", 1, "Initial", uplinks=[f"{PUBLIC}/32/ppp0"])
        assert targets("gateway", "NodeHasAddress") == targets("other", "NodeHasAddress") == own
        report(*own)
        assert targets("gateway", "Accepted") == own
        annotate(api, "node1", FLANNEL, PUBLIC)
        assert api.says("gateway", "Accepted", "True", "NodeHasAddress").startswith("spec.groups[0].uplinks")
