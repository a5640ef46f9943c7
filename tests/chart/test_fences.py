"""What the API server refuses to each of the product's accounts, and to requests without a login.

The administrator first makes each request as a dry run, which must succeed. A refusal is therefore caused by missing
rights only. At the end the objects must be unchanged.
"""

from __future__ import annotations

import base64
from collections.abc import Iterator
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from chart import api_requests, helm
from chart.accounts import AccountClient, account_client
from chart.api_requests import CLUSTER, STATUS, Try, core, group
from chart.helm import AGENT_NAMESPACE, RELEASE_NAMESPACE
from testbed.apiserver import ApiServer
from testbed.shell import wait

pytestmark = [pytest.mark.apiserver, pytest.mark.oldest]

OBJECTS = (
    core(AGENT_NAMESPACE, "configmaps", "fenced.node1"),
    core(AGENT_NAMESPACE, "configmaps", "fenced.node2"),
    core(AGENT_NAMESPACE, "secrets", "fenced"),
    core(AGENT_NAMESPACE, "secrets", "other"),
    core(RELEASE_NAMESPACE, "secrets", "psk"),
)
"""Objects that these tests create in addition to the cluster."""
WATCHED = (
    *OBJECTS,
    CLUSTER,
    api_requests.POLICY,
    api_requests.BINDING,
    f"{api_requests.RBAC}/clusterroles/{helm.AGENT}",
    *(f"/api/v1/nodes/{n}" for n in ("node1", "node2")),
)
"""Resources that the requests must leave unchanged."""
STATUS_BEFORE = {
    "observedGeneration": 1,
    "owners": "g1=node1",
    "members": "2/2",
    "conditions": [api_requests.condition()],
    "groups": [group("g1", "node1", 7), group("g2", "node2", 1)],
    "nodes": [{"name": "node1", "peers": "1/1"}, {"name": "node2", "peers": "2/2"}],
}


@dataclass(frozen=True)
class Clients:
    """The administrator, and the clients whose requests must be refused."""

    admin: AccountClient
    agent: AccountClient
    """The agent of node1."""
    operator: AccountClient
    no_roles: AccountClient
    """An account that can log in and has no rights."""
    anonymous: AccountClient

    def contents(self) -> dict[str, Any]:
        """Return the stored objects without the metadata that the API server maintains."""
        bodies = {path: self.admin.send(api_requests.read("", path)).raise_for_status().json() for path in WATCHED}
        for thing in bodies.values():
            for account in ("managedFields", "resourceVersion"):
                thing["metadata"].pop(account, None)
        return bodies


@pytest.fixture(scope="module")
def subjects(apiserver: ApiServer, agents: dict[str, Path]) -> Iterator[Clients]:
    """Yield a client for each account."""
    assert "node1" in agents
    account = {"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": "no-roles", "namespace": "default"}}
    helm.apply(apiserver, account)
    tokens = (
        helm.token(apiserver, "agent-node1"),
        helm.token(apiserver, namespace=RELEASE_NAMESPACE, account=api_requests.OPERATOR),
        helm.token(apiserver, namespace="default", account="no-roles"),
        "",
    )
    with ExitStack() as stack:
        admin = stack.enter_context(account_client(apiserver, admin=True))
        yield Clients(admin, *(stack.enter_context(account_client(apiserver, token)) for token in tokens))
    apiserver.kubectl("delete", "serviceaccount", "no-roles")


@pytest.fixture(scope="module")
def fence(subjects: Clients) -> Iterator[Clients]:
    """Yield the clients, after creating the objects that their requests aim at."""
    bound_subjects = subjects
    for path in OBJECTS:
        folder, _, name = path.rpartition("/")
        kind = "ConfigMap" if "configmaps" in path else "Secret"
        made = api_requests.create("", folder, kind, metadata={"name": name})
        if kind == "Secret":
            made.body["data"] = {"k": base64.b64encode(b"kept").decode()}
        bound_subjects.admin.send(made).raise_for_status()
    body = {"apiVersion": "cluster.vyos.io/v1alpha1", "metadata": {"name": "fenced"}, "spec": api_requests.spec()}
    bound_subjects.admin.send(api_requests.create("", api_requests.CLUSTERS, "VyosCluster", **body)).raise_for_status()
    bound_subjects.admin.send(api_requests.patch("", STATUS, {"status": STATUS_BEFORE})).raise_for_status()
    forbidden = api_requests.OTHERS_STATUS[0]
    wait(lambda: bound_subjects.agent.send(forbidden, dryRun="All").status_code == 403, 30, "the policy to be in force")
    before = bound_subjects.contents()
    yield bound_subjects
    after = bound_subjects.contents()
    for path in (*OBJECTS, CLUSTER):
        bound_subjects.admin.send(api_requests.delete("", path)).raise_for_status()
    assert after == before


def refused(fence: Clients, who: AccountClient, attempt: Try, codes: tuple[int, ...] = (403,)) -> None:
    could = fence.admin.send(attempt, dryRun="All")
    assert could.is_success, f"the request itself is invalid: {could.text}"
    answer = who.send(attempt)
    assert answer.status_code in codes, f"{answer.status_code}: {answer.text}"


def names(attempts: tuple[Try, ...]) -> Any:
    return pytest.mark.parametrize("attempt", attempts, ids=lambda a: a.title)


@pytest.mark.threat("AGENT-1", "AGENT-5", "AGENT-6", "AGENT-7", "AGENT-9")
@names(api_requests.AGENT_TRIES)
def test_agent_is_refused_other_requests(fence: Clients, attempt: Try) -> None:
    refused(fence, fence.agent, attempt)


@pytest.mark.threat("OPERATOR-4", "OPERATOR-6")
@names(api_requests.OPERATOR_TRIES)
def test_operator_is_refused_other_requests(fence: Clients, attempt: Try) -> None:
    refused(fence, fence.operator, attempt)


@pytest.mark.threat("POD-1", "POD-2")
@names(api_requests.STRANGER_TRIES)
def test_account_without_roles_is_refused(fence: Clients, attempt: Try) -> None:
    refused(fence, fence.no_roles, attempt)


@pytest.mark.threat("POD-1")
@names(api_requests.STRANGER_TRIES)
def test_anonymous_user_is_refused(fence: Clients, attempt: Try) -> None:
    """A request without a login gets 401 if the server allows no anonymous users, otherwise 403."""
    refused(fence, fence.anonymous, attempt, (401, 403))


@pytest.mark.threat("POD-2")
def test_no_account_may_impersonate(fence: Clients) -> None:
    borrowed = {"Impersonate-User": "system:admin", "Impersonate-Group": "system:masters"}
    assert fence.admin.client.get(CLUSTER, headers=borrowed).is_success
    for who in (fence.agent, fence.operator, fence.no_roles):
        assert who.client.get(CLUSTER, headers=borrowed).status_code == 403


@pytest.mark.threat("AGENT-5")
def test_status_write_changes_only_the_status(fence: Clients) -> None:
    """The API server ignores finalizers, labels and specs in a write to the status."""
    before = fence.admin.send(api_requests.read("", CLUSTER)).json()
    smuggled = {"metadata": {"finalizers": ["example.com/wedge"]} | api_requests.LABEL["metadata"]} | {
        "spec": {"groups": []}
    }
    for who in (fence.agent, fence.operator):
        answer = who.send(api_requests.patch("", STATUS, smuggled))
        assert answer.status_code in (200, 403), answer.text
        after = fence.admin.send(api_requests.read("", CLUSTER)).json()
        assert after["spec"] == before["spec"]
        assert {"finalizers", "labels"}.isdisjoint(after["metadata"])


@pytest.mark.threat("AGENT-13", "OPERATOR-1", "OPERATOR-2", "OPERATOR-3")
def test_accounts_have_the_permissions_that_they_need(fence: Clients) -> None:
    """The same clients can do what they need. An agent can read the configurations of all members."""
    for name in ("fenced.node1", "fenced.node2"):
        assert fence.agent.send(api_requests.read("", core(AGENT_NAMESPACE, "configmaps", name))).status_code == 200
    assert fence.agent.send(api_requests.read("", CLUSTER)).status_code == 200
    entry = [{"op": "replace", "path": "/status/nodes/0/peers", "value": "0/1"}]
    own = fence.agent.send(api_requests.patch("", STATUS, entry, api_requests.JSON_PATCH), dryRun="All")
    assert own.status_code == 200, own.text
    made = api_requests.CHILDREN[2]
    assert fence.operator.send(made, dryRun="All").status_code == 201
    assert fence.operator.send(api_requests.read("", core(RELEASE_NAMESPACE, "secrets", "psk"))).status_code == 200
    assert fence.operator.send(api_requests.read("", core(AGENT_NAMESPACE, "pods"))).status_code == 200
    assert fence.operator.send(api_requests.event("default"), dryRun="All").status_code == 201
    assert fence.operator.send(api_requests.OTHERS_STATUS[0], dryRun="All").status_code == 200


@pytest.mark.threat("EDITOR-3")
def test_editing_clusters_does_not_reveal_secrets(fence: Clients, apiserver: ApiServer) -> None:
    """An account with all rights on VyosClusters, and no others, cannot read Secrets through them."""
    role = ("editor", "--verb=*", "--resource=vyosclusters.cluster.vyos.io")
    apiserver.kubectl("create", "clusterrole", *role)
    bound = ("--clusterrole=editor", "--serviceaccount=default:editor")
    apiserver.kubectl("create", "clusterrolebinding", "editor", *bound)
    apiserver.kubectl("create", "serviceaccount", "editor")
    try:
        token = helm.token(apiserver, namespace="default", account="editor")
        with account_client(apiserver, token) as editor:
            label = api_requests.patch("", CLUSTER)
            wait(lambda: editor.send(label, dryRun="All").status_code == 200, 30, "the right to count")
            for attempt in (*api_requests.CHILDREN, *api_requests.EVERYTHING_ELSE, api_requests.OTHERS_STATUS[0]):
                assert editor.send(attempt, dryRun="All").status_code == 403, attempt.title
            for path in OBJECTS:
                assert editor.send(api_requests.read("", path)).status_code == 403
    finally:
        apiserver.kubectl("delete", "clusterrole,clusterrolebinding,serviceaccount", "editor", "--ignore-not-found")
