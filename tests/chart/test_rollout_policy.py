"""Who may delete a protected agent pod, with a real API server."""

from __future__ import annotations

import json
from collections.abc import Iterator

import pytest

from chart import helm
from chart.helm import AGENT_NAMESPACE, release
from testbed.apiserver import ApiServer
from testbed.apiserver import apiserver as run_apiserver
from testbed.product import Manifest
from testbed.shell import TestbedError, wait
from vyos_operator.controllers.rollout.pod_protection import CONDITION
from vyos_operator.kube.kube_client import MERGE

pytestmark = [pytest.mark.apiserver, pytest.mark.e2e_long]

POD = f"/api/v1/namespaces/{AGENT_NAMESPACE}/pods/agent-node1"
CONTROLLER, MANAGER = "system:serviceaccount:kube-system:daemon-set-controller", "system:kube-controller-manager"


@pytest.fixture(scope="module")
def api() -> Iterator[ApiServer]:
    with run_apiserver() as server:
        release(server, "install", "--create-namespace")
        pod = helm.pod("node1")
        del pod["spec"]["terminationGracePeriodSeconds"]
        helm.apply(server, pod)
        protect(server, {"running": {}})
        wait(lambda: not may_delete(server, CONTROLLER), 30, "the policy")
        yield server


def protect(api: ApiServer, state: Manifest, restarts: int = 0) -> None:
    container = {"name": "heartbeat", "state": state, "restartCount": restarts}
    status = {"conditions": [{"type": CONDITION, "status": "True"}], "containerStatuses": [container]}
    api.request("PATCH", f"{POD}/status", {"status": status}, MERGE)


def may_delete(api: ApiServer, user: str, **options: object) -> bool:
    body, login = json.dumps({"dryRun": ["All"], **options}), api.kubeconfig_as(user, "system:masters")
    try:
        return bool(api.kubectl("delete", f"--raw={POD}", "-f-", stdin=body, kubeconfig=login))
    except TestbedError as error:
        if f"{helm.AGENT}-rollout" not in str(error):
            raise
        return False


@pytest.mark.threat("OPERATOR-5")
def test_only_the_daemonset_controller_is_denied(api: ApiServer) -> None:
    protect(api, {"running": {}})
    assert not may_delete(api, CONTROLLER)
    assert not may_delete(api, MANAGER)
    assert may_delete(api, "admin")
    assert may_delete(api, MANAGER, propagationPolicy="Background"), "the garbage collector"
    assert may_delete(api, MANAGER, gracePeriodSeconds=0), "the Node was deleted"


@pytest.mark.parametrize(
    ("state", "restarts", "broken"),
    [
        ({"terminated": {"exitCode": 137}}, 0, False),
        ({"waiting": {"reason": "ContainerCreating"}}, 0, False),
        ({"waiting": {"reason": "CrashLoopBackOff"}}, 1, False),
        ({"waiting": {"reason": "CrashLoopBackOff"}}, 2, True),
        ({"waiting": {"reason": "ImagePullBackOff"}}, 0, True),
    ],
)
def test_broken_pod_is_replaced_without_the_operator(
    api: ApiServer, state: Manifest, restarts: int, broken: bool
) -> None:
    protect(api, state, restarts)
    assert may_delete(api, CONTROLLER) == broken
