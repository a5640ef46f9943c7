"""What an agent may write to the Leases with the vote of the Kubernetes API (`quorum: Witness`)."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from lightkube.resources.coordination_v1 import Lease
from lightkube.types import PatchType

from chart import helm
from chart.helm import AGENT, AGENT_NAMESPACE, token
from testbed.apiserver import ApiServer
from testbed.shell import TestbedError, wait
from vyos_api import names

pytestmark = pytest.mark.apiserver
MISSING_OWNER = {"apiVersion": "v1", "kind": "Node", "name": "gone", "uid": "1"}
"""With this owner, the garbage collector would delete a Lease, and with it the record of who holds the vote."""


@pytest.fixture
def edge(apiserver: ApiServer, agents: dict[str, Path]) -> Iterator[str]:
    """Create the Leases edge (node1, node2) and other (node2, node3), as the operator does."""
    leases = f"/apis/coordination.k8s.io/v1/namespaces/{AGENT_NAMESPACE}/leases"
    for name, members in (("edge", "node1,node2"), ("other", "node2,node3")):
        meta = {
            "name": name,
            "namespace": AGENT_NAMESPACE,
            "labels": {names.LABEL_CLUSTER: name},
            "annotations": {names.ANNOTATION_MEMBERS: members, names.ANNOTATION_GENERATION: "1"},
        }
        manifest = {"apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": meta}
        apiserver.request("POST", leases, manifest)
    wait(lambda: in_force(apiserver, agents["node1"]), 30, "the policy to be in force")
    yield "edge"
    for name in ("edge", "other"):
        apiserver.request("DELETE", f"{leases}/{name}")


def patch(who: Path, change: dict[str, Any], name: str = "edge") -> None:
    helm.patch(who, Lease, name, change, patch_type=PatchType.MERGE, namespace=AGENT_NAMESPACE)


def in_force(api: ApiServer, who: Path) -> bool:
    try:
        patch(who, {"spec": {"holderIdentity": "node9"}})
    except TestbedError as error:
        return "may name only itself" in str(error)
    patch(api.kubeconfig, {"spec": {"holderIdentity": None}})
    return False


def held(holder: str, duration_s: int = 10) -> dict[str, Any]:
    return {"spec": {"holderIdentity": holder, "leaseDurationSeconds": duration_s}}


@pytest.mark.threat("AGENT-17")
@pytest.mark.usefixtures("edge")
def test_member_may_acquire_the_lease(apiserver: ApiServer, agents: dict[str, Path]) -> None:
    for node in ("node1", "node2"):
        patch(agents[node], held(node))
        lease = apiserver.get(f"/apis/coordination.k8s.io/v1/namespaces/{AGENT_NAMESPACE}/leases/edge")
        assert lease["spec"] == held(node)["spec"]


@pytest.mark.usefixtures("edge")
def test_only_the_holder_may_release_the_lease(agents: dict[str, Path]) -> None:
    patch(agents["node1"], held("node1"))
    with pytest.raises(TestbedError, match="the agent on node2 may name only itself"):
        patch(agents["node2"], held("", 1))
    patch(agents["node1"], held("", 1))


@pytest.mark.threat("AGENT-16")
@pytest.mark.parametrize(
    ("name", "change", "message"),
    [
        pytest.param("edge", held("node2"), "the agent on node1 may name only itself", id="for another"),
        pytest.param("edge", held(""), "the agent on node1 may name only itself", id="for nobody"),
        pytest.param("other", held("node1"), "node1 is not a member of that cluster", id="another cluster"),
        pytest.param("edge", held("node1", 61), "at most 60 s", id="too long"),
        pytest.param("edge", {"spec": {"holderIdentity": "node1"}}, "at most 60 s", id="without a duration"),
        pytest.param(
            "edge",
            held("node1") | {"metadata": {"annotations": {names.ANNOTATION_MEMBERS: "node1"}}},
            "may change only the spec",
            id="the members",
        ),
        pytest.param(
            "edge",
            held("node1") | {"metadata": {"annotations": {names.ANNOTATION_GENERATION: None}}},
            "may change only the spec",
            id="the generation",
        ),
        pytest.param(
            "edge", held("node1") | {"metadata": {"labels": None}}, "may change only the spec", id="the labels"
        ),
        pytest.param(
            "edge",
            held("node1") | {"metadata": {"ownerReferences": [MISSING_OWNER]}},
            "may change only the spec",
            id="the owner",
        ),
        pytest.param(
            "edge",
            held("node1") | {"metadata": {"finalizers": ["example.org/keep"]}},
            "may change only the spec",
            id="the finalizers",
        ),
    ],
)
@pytest.mark.usefixtures("edge")
def test_invalid_lease_updates_are_refused(
    apiserver: ApiServer, agents: dict[str, Path], name: str, change: dict[str, Any], message: str
) -> None:
    with pytest.raises(TestbedError, match=message):
        patch(agents["node1"], change, name)


@pytest.mark.usefixtures("edge")
def test_agent_may_not_create_or_delete_a_lease(apiserver: ApiServer) -> None:
    can_i = ("auth", "can-i", f"--as=system:serviceaccount:{AGENT_NAMESPACE}:{AGENT}", f"--namespace={AGENT_NAMESPACE}")
    assert "yes" in apiserver.kubectl(*can_i, "patch", "leases.coordination.k8s.io")
    for verb in ("create", "update", "delete"):
        with pytest.raises(TestbedError, match="exit code 1"):
            apiserver.kubectl(*can_i, verb, "leases.coordination.k8s.io")


@pytest.mark.usefixtures("edge")
def test_token_that_is_not_bound_to_a_node_is_refused(apiserver: ApiServer) -> None:
    with pytest.raises(TestbedError, match="the agent's token is not bound to a node"):
        patch(apiserver.kubeconfig_with_token(token(apiserver)), held("node1"))
