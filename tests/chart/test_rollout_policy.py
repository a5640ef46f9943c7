"""Who may delete a protected agent pod, with a real API server."""

from __future__ import annotations

import json
from collections.abc import Iterator

import pytest

from chart import helm
from chart.helm import AGENT_NAMESPACE
from chart.test_release import release
from testbed.apiserver import CLUSTERS, ApiServer
from testbed.apiserver import apiserver as run_apiserver
from testbed.product import Manifest, group, manifest
from testbed.shell import TestbedError, wait
from vyos_operator.kube.kube_client import MERGE
from vyos_operator.pod_protection import CONDITION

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


def test_first_upgrade_is_refused_while_only_one_member_has_a_fault(api: ApiServer) -> None:
    def report(*faulty: str) -> None:
        fault = {"kind": "Check", "name": "uplink", "state": "Failed"}
        nodes = [{"name": node, "deviations": [fault] if node in faulty else None} for node in ("node1", "node2")]
        api.request("PATCH", f"{CLUSTERS}/edge/status", {"status": {"nodes": nodes}}, MERGE)

    helm.apply(api, manifest("edge", group("g", ("node1", "node2"), "192.168.0.123/24/eth0")))
    report("node2")
    release(api, "upgrade", "--dry-run=server")
    # The chart recognizes 0.1.0 by a missing permission
    api.kubectl("patch", "role/vyos-cluster-operator", f"-n{AGENT_NAMESPACE}", '--patch={"rules": []}')
    with pytest.raises(TestbedError, match=r"agents\.protectLastMember"):
        release(api, "upgrade", "--dry-run=server")
    release(api, "upgrade", "--dry-run=server", "--set=agents.protectLastMember=false")
    for faulty in ((), ("node1", "node2")):
        report(*faulty)
        release(api, "upgrade", "--dry-run=server")
