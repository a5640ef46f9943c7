"""What the default policies admit. Agents are tested with pod-bound tokens like those of real agents."""

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from lightkube.types import PatchType

from chart import helm
from chart.api_requests import OPERATOR
from chart.helm import AGENT, AGENT_NAMESPACE, RELEASE_NAMESPACE, token
from testbed.apiserver import CLUSTERS, ApiServer, Refused
from testbed.shell import TestbedError, wait
from vyos_agent.kube_sync.api.kube_client import VyosCluster
from vyos_api import names

pytestmark = [pytest.mark.apiserver, pytest.mark.oldest]
SINCE = "2026-01-01T00:00:00Z"
FORBIDDEN = r"\(Forbidden\)|is forbidden"


@pytest.fixture
def edge(apiserver: ApiServer, agents: dict[str, Path]) -> Iterator[str]:
    """Create a cluster with the groups g1 (node1, node2; owner node1, epoch 7) and g2 (node2, node3; node2, 1)."""
    manifest = {
        "apiVersion": "cluster.vyos.io/v1alpha1",
        "kind": "VyosCluster",
        "metadata": {"name": "edge"},
        "spec": {
            "interfaces": ["eth0"],
            "preSharedSecret": {"value": "x"},
            "groups": [
                {"name": "g1", "primary": "node1", "secondaries": ["node2"], "services": ["192.168.0.123/24/eth0"]},
                {"name": "g2", "primary": "node2", "secondaries": ["node3"], "services": ["192.168.0.124/24/eth0"]},
            ],
        },
    }
    apiserver.request("POST", CLUSTERS, manifest)
    operator = {"observedGeneration": 1, "owners": "g1=node1", "conditions": [condition()]}
    apply(apiserver, apiserver.kubeconfig, names.OPERATOR_MANAGER, **operator)
    apply(apiserver, agents["node1"], names.group_manager("g1"), groups=[group("node1", 7)])
    apply(apiserver, agents["node2"], names.group_manager("g2"), groups=[group("node2", 1, name="g2")])
    for node in ("node1", "node2"):
        apply(apiserver, agents[node], names.node_manager(node), nodes=[{"name": node, "peers": "1/1"}])
    wait(lambda: in_force(apiserver, agents["node1"]), 30, "the policy to be in force")
    yield "edge"
    apiserver.request("DELETE", f"{CLUSTERS}/edge")


def condition() -> dict[str, Any]:
    return {"type": "Accepted", "status": "True", "reason": "Accepted", "message": "", "lastTransitionTime": SINCE}


def group(owner: str, epoch: int, *, name: str = "g1", **more: Any) -> dict[str, Any]:
    return {"name": name, "owner": owner, "epoch": epoch, "since": SINCE, **more}


def apply(api: ApiServer, who: Path, manager: str, **status: Any) -> None:
    document = {
        "apiVersion": "cluster.vyos.io/v1alpha1",
        "kind": "VyosCluster",
        "metadata": {"name": "edge"},
        **({"status": status} if status else {}),
    }
    patch(api, who, document, kind=PatchType.APPLY, manager=manager)


def patch(
    api: ApiServer,
    who: Path,
    change: Any,
    *,
    kind: PatchType = PatchType.MERGE,
    subresource: bool = True,
    manager: str | None = None,
) -> None:
    """Patch directly, because kubectl needs the right to read, and before 1.32 cannot apply a status."""
    resource = VyosCluster.Status if subresource else VyosCluster
    helm.patch(who, resource, "edge", change, patch_type=kind, field_manager=manager, force=True)


def in_force(api: ApiServer, who: Path) -> bool:
    try:
        patch(api, who, {"status": {"owners": "mine"}})
    except TestbedError as error:
        return "an agent may change only status.nodes and status.groups" in str(error)
    patch(api, api.kubeconfig, {"status": {"owners": "g1=node1"}})
    return False


def shown(api: ApiServer) -> dict[str, Any]:
    status: dict[str, Any] = api.get(f"{CLUSTERS}/edge")["status"]
    return status


@pytest.mark.usefixtures("edge")
class TestMay:
    @pytest.mark.threat("AGENT-14")
    def test_agent_may_write_its_own_entry(self, apiserver: ApiServer, agents: dict[str, Path]) -> None:
        apply(apiserver, agents["node2"], names.node_manager("node2"), nodes=[{"name": "node2", "peers": "0/1"}])
        assert {n["name"]: n["peers"] for n in shown(apiserver)["nodes"]} == {"node1": "1/1", "node2": "0/1"}

    @pytest.mark.threat("AGENT-15")
    def test_agent_may_take_a_group_with_a_higher_epoch(self, apiserver: ApiServer, agents: dict[str, Path]) -> None:
        apply(apiserver, agents["node2"], names.group_manager("g1"), groups=[group("node2", 8, reason="PeerDead")])
        assert shown(apiserver)["groups"][0] == group("node2", 8, reason="PeerDead")

    def test_agent_may_change_the_entry_of_its_group(self, apiserver: ApiServer, agents: dict[str, Path]) -> None:
        apply(apiserver, agents["node1"], names.group_manager("g1"), groups=[group("node1", 7, addresses=["a"])])

    def test_agent_may_raise_an_epoch_by_1000(self, apiserver: ApiServer, agents: dict[str, Path]) -> None:
        apply(apiserver, agents["node1"], names.group_manager("g1"), groups=[group("node1", 1007)])

    @pytest.mark.parametrize("node", ["n" * 63, "n" * 64, "n" * 50 + "--" + "n" * 9 + ".example.org"])
    def test_agent_with_a_long_name_may_use_only_its_own_field_manager(self, apiserver: ApiServer, node: str) -> None:
        pods = f"/api/v1/namespaces/{AGENT_NAMESPACE}/pods"
        apiserver.request("POST", pods, helm.pod(node))
        agent = apiserver.kubeconfig_with_token(token(apiserver, f"agent-{node}"))
        apply(apiserver, agent, names.node_manager(node), nodes=[{"name": node}])
        with pytest.raises(TestbedError, match="field manager"):
            apply(apiserver, agent, names.node_manager("node2"), nodes=[{"name": "node2", "peers": "1/1"}])
        apiserver.request("DELETE", f"{pods}/agent-{node}")

    def test_agent_may_repeat_a_write(self, apiserver: ApiServer, agents: dict[str, Path]) -> None:
        apply(apiserver, agents["node1"], names.group_manager("g1"), groups=[group("node1", 7)])


@pytest.mark.usefixtures("edge")
class TestMayNot:
    @pytest.mark.threat("AGENT-1", "AGENT-4")
    @pytest.mark.parametrize(
        ("manager", "status", "message"),
        [
            pytest.param(
                names.node_manager("node2"),
                {"nodes": [{"name": "node2", "peers": "0/1"}]},
                "the agent on node1 may change only status.nodes",
                id="another's entry",
            ),
            pytest.param(
                "anything",
                {"nodes": [{"name": "node9"}]},
                "the agent on node1 may change only status.nodes",
                id="an invented entry",
            ),
            pytest.param(
                names.node_manager("node2"), {}, "the agent on node1 may change only status.nodes", id="another's away"
            ),
            pytest.param(
                names.group_manager("g1"), {"groups": [group("node2", 8)]}, "only groups that it owns", id="for another"
            ),
            pytest.param(
                names.group_manager("g2"),
                {"groups": [group("node2", 1, name="g2", reason="Mine")]},
                "only groups that it owns itself",
                id="another's reason",
            ),
            pytest.param(
                names.group_manager("g2"),
                {"groups": [group("node1", 2, name="g2")]},
                "node1 is not a member of that group",
                id="a group it is not a member of",
            ),
            pytest.param(
                names.group_manager("g1"),
                {"groups": [group("node1", 1008)]},
                "an epoch may rise by at most 1000 in one write",
                id="a huge epoch",
            ),
            pytest.param(
                names.OPERATOR_MANAGER, {"owners": "g1=me"}, "only status.nodes and status.groups", id="owners"
            ),
            pytest.param(
                names.OPERATOR_MANAGER,
                {"conditions": [condition() | {"status": "False"}]},
                "only status.nodes and status.groups",
                id="a condition",
            ),
            pytest.param(names.OPERATOR_MANAGER, {}, "only status.nodes and status.groups", id="the operator's away"),
        ],
    )
    def test_agent_may_not_write_other_fields_or_entries(
        self, apiserver: ApiServer, agents: dict[str, Path], manager: str, status: dict[str, Any], message: str
    ) -> None:
        before = shown(apiserver)
        with pytest.raises(TestbedError, match=message):
            apply(apiserver, agents["node1"], manager, **status)
        assert shown(apiserver) == before

    @pytest.mark.threat("AGENT-2")
    @pytest.mark.parametrize(
        ("manager", "status"),
        [
            (names.node_manager("node2"), {"nodes": [{"name": "node2", "peers": "1/1"}, {"name": "node3"}]}),
            (names.group_manager("g1"), {"groups": [group("node1", 7)], "nodes": [{"name": "node3"}]}),
            (names.group_manager("g1"), {"groups": [group("node1", 7), group("node2", 1, name="g2")]}),
            (names.group_manager("g1"), {"groups": [group("node1", 7)], "owners": "g1=node1"}),
            ("invented", {"nodes": [{"name": "node3"}]}),
        ],
        ids=[
            "a node's",
            "a group's for a node",
            "a group's for another group",
            "a group's for a column",
            "an invented one",
        ],
    )
    def test_agent_may_not_give_an_entry_to_another_field_manager(
        self, apiserver: ApiServer, agents: dict[str, Path], manager: str, status: dict[str, Any]
    ) -> None:
        """The next write of that manager would remove the entry, and be rejected for it."""
        with pytest.raises(TestbedError, match="field manager"):
            apply(apiserver, agents["node3"], manager, **status)

    def test_pruning_an_agent_does_not_remove_another_entry(
        self, apiserver: ApiServer, agents: dict[str, Path]
    ) -> None:
        """The agent shares the entry of node2, and tries to become its only field manager."""
        before = shown(apiserver)
        apply(apiserver, agents["node3"], names.node_manager("node3"), nodes=[{"name": "node2", "peers": "1/1"}])
        with pytest.raises(TestbedError, match="field manager"):
            apply(apiserver, agents["node3"], names.node_manager("node2"))
        apply(apiserver, apiserver.kubeconfig, names.node_manager("node3"))
        assert shown(apiserver) == before

    @pytest.mark.threat("AGENT-4")
    def test_agent_may_not_create_a_group_entry_with_a_huge_epoch(
        self, apiserver: ApiServer, agents: dict[str, Path]
    ) -> None:
        third = {"name": "g3", "primary": "node1", "secondaries": ["node2"], "services": ["192.168.0.125/24/eth0"]}
        add = [{"op": "add", "path": "/spec/groups/-", "value": third}]
        apiserver.kubectl("patch", "vyoscluster", "edge", "--type=json", "-p", json.dumps(add))
        with pytest.raises(TestbedError, match="an epoch may rise by at most 1000 in one write"):
            apply(apiserver, agents["node1"], names.group_manager("g3"), groups=[group("node1", 1001, name="g3")])
        apply(apiserver, agents["node1"], names.group_manager("g3"), groups=[group("node1", 1000, name="g3")])

    @pytest.mark.threat("AGENT-3")
    def test_agent_may_not_remove_entries(self, apiserver: ApiServer, agents: dict[str, Path]) -> None:
        changes: list[tuple[PatchType, Any]] = [
            (PatchType.MERGE, {"status": {"nodes": []}}),
            (PatchType.MERGE, {"status": {"nodes": None}}),
            (PatchType.MERGE, {"status": None}),
            (PatchType.MERGE, {"status": {"groups": []}}),
            (PatchType.JSON, [{"op": "remove", "path": "/status/groups/0"}]),
        ]
        before = shown(apiserver)
        for kind, change in changes:
            with pytest.raises(TestbedError, match=rf"{FORBIDDEN}|must keep its entry"):
                patch(apiserver, agents["node1"], change, kind=kind)
        assert shown(apiserver) == before

    @pytest.mark.threat("AGENT-8", "OPERATOR-7")
    def test_token_that_is_not_bound_to_a_pod_is_refused(self, apiserver: ApiServer) -> None:
        unbound = apiserver.kubeconfig_with_token(token(apiserver))
        with pytest.raises(TestbedError, match="the agent's token is not bound to a node"):
            apply(apiserver, unbound, names.node_manager("node1"), nodes=[{"name": "node1", "peers": "0/1"}])


@pytest.mark.threat("OPERATOR-3")
@pytest.mark.parametrize(
    ("account", "denied"),
    [
        (f"{AGENT_NAMESPACE}:{AGENT}", "update vyosclusters.cluster.vyos.io --subresource=status"),
        (f"{RELEASE_NAMESPACE}:{OPERATOR}", "update vyosclusters.cluster.vyos.io --subresource=status"),
        (f"{RELEASE_NAMESPACE}:{OPERATOR}", f"get pods --subresource=log -n{AGENT_NAMESPACE}"),
        (f"{RELEASE_NAMESPACE}:{OPERATOR}", f"create pods --subresource=exec -n{AGENT_NAMESPACE}"),
        (f"{RELEASE_NAMESPACE}:{OPERATOR}", f"create pods --subresource=eviction -n{AGENT_NAMESPACE}"),
    ],
)
@pytest.mark.usefixtures("agents")
def test_other_subresources_are_refused(apiserver: ApiServer, account: str, denied: str) -> None:
    """These are not in test_fences.py, because an administrator's dry run of them fails too."""
    can_i = ("auth", "can-i", f"--as=system:serviceaccount:{account}")
    assert "yes" in apiserver.kubectl(*can_i, *["patch", "vyosclusters.cluster.vyos.io", "--subresource=status"])
    with pytest.raises(TestbedError, match="exit code 1"):
        apiserver.kubectl(*can_i, *denied.split())


@pytest.mark.threat("TENANT-2")
@pytest.mark.usefixtures("edge")
def test_service_may_not_intercept_connection_sync(apiserver: ApiServer) -> None:
    def is_admitted(port: int, protocol: str, *external_ips: str) -> bool:
        spec = {"ports": [{"port": port, "protocol": protocol}], "externalIPs": external_ips}
        service = {"metadata": {"name": "tenant"}, "spec": spec}
        try:
            apiserver.request("POST", "/api/v1/namespaces/default/services?dryRun=All", service)
        except Refused as error:
            if "vyos-cluster-external-ips" not in str(error):
                raise
            return False
        return True

    router = "192.168.0.11"
    # The policy applies once the API server's own watch shows the VyosCluster.
    wait(lambda: not is_admitted(694, "TCP", router), 60, "the Service to be rejected")
    assert is_admitted(694, "UDP", router)
    assert is_admitted(695, "TCP", router)
    assert is_admitted(694, "TCP")


@pytest.mark.threat("TENANT-2")
@pytest.mark.usefixtures("edge")
def test_deleted_service_may_lose_its_finalizer_but_not_gain_the_sync_port(apiserver: ApiServer) -> None:
    path = "/api/v1/namespaces/default/services/lingering"

    def is_admitted(change: dict[str, Any], query: str = "?dryRun=All") -> bool:
        try:
            apiserver.request("PATCH", path + query, change, PatchType.MERGE.value)
        except Refused as error:
            if "vyos-cluster-external-ips" not in str(error):
                raise
            return False
        return True

    spec = {"ports": [{"port": 695}], "externalIPs": ["192.168.0.11"]}
    service = {"metadata": {"name": "lingering", "finalizers": ["example.org/keep"]}, "spec": spec}
    apiserver.request("POST", "/api/v1/namespaces/default/services", service)
    to_port_694 = {"spec": {"ports": [{"port": 694}]}}
    wait(lambda: not is_admitted(to_port_694), 60, "the policy to see the VyosCluster")
    apiserver.request("DELETE", path)
    assert not is_admitted(to_port_694)

    apiserver.request("PATCH", f"{CLUSTERS}/edge", {"spec": {"port": 695}}, PatchType.MERGE.value)
    wait(lambda: is_admitted(to_port_694), 60, "the policy to see the new port")
    assert not is_admitted({"spec": {"externalIPs": ["192.168.0.12"]}})
    assert is_admitted({"metadata": {"finalizers": None}}, query="")
