"""Who may run commands in the agents' pods (`remoteControl` in the values), and which, on a real API server.

No kubelet runs here, so that an exec that is allowed fails later.
tests/e2e/control_plane/test_remote_control.py runs a complete one.
"""

from __future__ import annotations

import dataclasses
import json
from collections.abc import Iterator
from pathlib import Path
from urllib.parse import urlencode

import httpx2
import pytest

from chart import api_requests, helm
from chart.accounts import AccountClient, account_client
from chart.api_requests import Try, core
from chart.helm import AGENT_NAMESPACE
from testbed.apiserver import ApiServer
from testbed.shell import wait
from vyos_cluster.connect import agent_pod as asked

pytestmark = [pytest.mark.apiserver, pytest.mark.oldest]
POD, NAME = "remote", f"{helm.AGENT}-remote-control"
SOCKET = "/run/vyos-cluster/control.sock"
OPS = ("report", "status", "force", "history", "restart")
MOVER = "mover"


def run(*command: str, container: str | None = "heartbeat", namespace: str = AGENT_NAMESPACE) -> Try:
    """Return an exec request as kubectl sends it."""
    words = [("command", word) for word in command] + [("stdin", "true"), ("stdout", "true")]
    words += [("container", container)] if container is not None else []
    return Try(" ".join(command), "POST", f"{core(namespace, 'pods', POD)}/exec?{urlencode(words)}")


def by_websocket(attempt: Try) -> Try:
    """Return the request as newer versions of kubectl send it: with GET, which needs other rights."""
    return dataclasses.replace(attempt, method="GET")


def op(name: str) -> tuple[str, ...]:
    return (*asked.PROGRAM, SOCKET, name, "-")


def passed(answer: httpx2.Response) -> bool:
    """Return whether rights and policy allowed the request. It then fails, because there is no kubelet."""
    assert answer.status_code in (400, 403), answer.text
    return answer.status_code == 400 and "pgrade" in answer.text


@pytest.fixture(scope="module")
def mover(apiserver: ApiServer, agents: dict[str, Path]) -> Iterator[AccountClient]:
    """Yield an account that has both roles, and no others."""
    assert "node1" in agents
    more = [o for o in helm.render("--set=remoteControl.enabled=true") if o["metadata"]["name"] == NAME]
    assert sorted(o["kind"] for o in more) == [
        "ClusterRole",
        "Role",
        "ValidatingAdmissionPolicy",
        "ValidatingAdmissionPolicyBinding",
    ]
    pod = helm.pod("node1")
    pod["metadata"]["name"] = POD
    pod["spec"]["containers"] = [{"name": name, "image": "x"} for name in ("heartbeat", "kube-sync")]
    account = {"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": MOVER, "namespace": "default"}}
    helm.apply(apiserver, *more, pod, account)
    home = {"status": {"addresses": [{"type": "InternalIP", "address": "127.0.0.1"}]}}  # the kubelet's address
    apiserver.kubectl("patch", "node", "node1", "--subresource=status", "--type=merge", "-p", json.dumps(home))
    who = f"--serviceaccount=default:{MOVER}"
    apiserver.kubectl("create", "clusterrolebinding", MOVER, f"--clusterrole={NAME}", who)
    apiserver.kubectl("create", "rolebinding", MOVER, f"--namespace={AGENT_NAMESPACE}", f"--role={NAME}", who)
    try:
        with account_client(apiserver, helm.token(apiserver, namespace="default", account=MOVER)) as client:
            wait(lambda: passed(client.send(run(*op("report")))), 30, "the right to count")
            wait(lambda: not passed(client.send(run("sh"))), 30, "the policy to be in force")
            yield client
    finally:
        whole = json.dumps({"apiVersion": "v1", "kind": "List", "items": [*more, pod, account]})
        apiserver.kubectl("delete", "--wait=false", "--grace-period=0", "--force", "-f", "-", stdin=whole)
        apiserver.kubectl("delete", "clusterrolebinding", MOVER)
        apiserver.kubectl("delete", "rolebinding", MOVER, f"--namespace={AGENT_NAMESPACE}")


@pytest.mark.threat("REMOTE-1")
@pytest.mark.parametrize("name", OPS)
def test_documented_commands_are_allowed(mover: AccountClient, name: str) -> None:
    answer = mover.send(run(*op(name)))
    assert passed(answer), answer.text


@pytest.mark.threat("REMOTE-2")
@pytest.mark.parametrize(
    "attempt",
    [
        run("sh"),
        by_websocket(run("sh")),
        run("python3", "-c", "print()"),
        run(*op("configure")),
        run(*op("metrics")),
        run(*op("report")[:-1]),
        run(*op("force")[:-1], '{"to":"Active"}'),
        run(*op("report"), "sh"),
        run(*asked.PROGRAM, "/run/other.sock", "report", "-"),
        run("python3", *op("report")[2:]),
        run(*op("report"), container="kube-sync"),
        run(*op("report"), container=None),
    ],
    ids=lambda a: a.path.rpartition("exec?")[2],
)
def test_other_commands_are_refused(mover: AccountClient, apiserver: ApiServer, attempt: Try) -> None:
    answer = mover.send(attempt)
    assert answer.status_code == 403
    assert "only the daemon's ops report, status, force, history and restart may be run here" in answer.text
    with account_client(apiserver, admin=True) as admin:  # the administrator may create pods there
        assert "only the daemon's ops" not in admin.send(attempt).text


@pytest.mark.threat("REMOTE-3")
@pytest.mark.parametrize(
    "attempt",
    [
        Try("attach", "POST", f"{core(AGENT_NAMESPACE, 'pods', POD)}/attach?stdin=true&container=heartbeat"),
        Try("forward", "POST", f"{core(AGENT_NAMESPACE, 'pods', POD)}/portforward?ports=80"),
        api_requests.read("secrets", core(AGENT_NAMESPACE, "secrets")),
        api_requests.read("config maps", core(AGENT_NAMESPACE, "configmaps")),
        api_requests.delete("the pod", core(AGENT_NAMESPACE, "pods", POD)),
        run(*op("report"), namespace="kube-system"),
        *api_requests.CLUSTER_ITSELF,
        api_requests.OTHERS_STATUS[0],
    ],
    ids=lambda a: a.title,
)
def test_roles_grant_no_other_permissions(mover: AccountClient, attempt: Try) -> None:
    answer = mover.send(attempt)
    assert answer.status_code == 403
    assert "cannot" in answer.text
