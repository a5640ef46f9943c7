"""`helm test`: its pod, the pod's rights, and its results with a real API server. No kubelet runs here."""

import json
import os
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from chart import helm
from chart.helm import AGENT, AGENT_NAMESPACE, CHART, HOOK, NAME, RELEASE_NAMESPACE, hooks, one, render
from testbed.apiserver import ApiServer
from testbed.apiserver import apiserver as run_apiserver
from testbed.shell import wait
from vyos_operator.helm_hooks import checks

pytestmark = pytest.mark.apiserver
TEST = "vyos-cluster-test"
OPERATOR = "vyos-cluster-operator"
WHO = f"--as=system:serviceaccount:{RELEASE_NAMESPACE}:{TEST}"
NOBODY = {"currentNumberScheduled": 0, "desiredNumberScheduled": 0, "numberMisscheduled": 0, "numberReady": 0}
"""The status of a DaemonSet that matches no node."""


@pytest.fixture(scope="module")
def api() -> Iterator[ApiServer]:
    """Install the release and the objects of `helm test` except its pod."""
    with run_apiserver() as server:
        where = (f"--namespace={RELEASE_NAMESPACE}", f"--kubeconfig={server.kubeconfig}")
        helm.helm("install", NAME, str(CHART), "--create-namespace", *where)
        server.kubectl("label", "namespace", RELEASE_NAMESPACE, "pod-security.kubernetes.io/enforce=restricted")
        helm.apply(server, *(o for o in hooks() if o["kind"] != "Pod"))
        yield server


@pytest.fixture(scope="module")
def account(api: ApiServer) -> Path:
    return api.kubeconfig_with_token(helm.token(api, namespace=RELEASE_NAMESPACE, account=TEST))


def run(kubeconfig: Path, *more: str, values: tuple[str, ...] = ()) -> subprocess.CompletedProcess[str]:
    """Run the command of the test's pod with these additional arguments. `values` are arguments of helm."""
    (container,) = one(hooks(*values), "Pod")["spec"]["containers"]
    command = [sys.executable, *container["command"][1:], *container["args"], *more]
    environment = {"PATH": os.environ["PATH"], "KUBECONFIG": str(kubeconfig)}
    return subprocess.run(command, env=environment, capture_output=True, text=True, check=False, timeout=90)


def set_status(api: ApiServer, namespace: str, thing: str, **status: int) -> None:
    """Write the status of a Deployment or DaemonSet, as its controller would with running pods."""
    where = ("patch", thing, f"--namespace={namespace}", "--subresource=status", "--type=merge")
    generation = json.loads(api.kubectl("get", thing, f"--namespace={namespace}", "-o", "json"))["metadata"][
        "generation"
    ]
    api.kubectl(*where, "-p", json.dumps({"status": {"observedGeneration": generation, **status}}))


class TestRendered:
    def test_objects_are_not_part_of_the_release(self) -> None:
        objects = hooks()
        kinds = "Pod Role Role RoleBinding RoleBinding ServiceAccount"
        assert sorted(o["kind"] for o in objects) == kinds.split()
        assert {o["metadata"]["annotations"][HOOK] for o in objects} == {"test"}
        assert {o["metadata"]["name"] for o in objects} == {TEST}
        assert TEST not in {o["metadata"]["name"] for o in render()}

    def test_pod_is_created_last(self) -> None:
        weights = {o["kind"]: o["metadata"]["annotations"].get("helm.sh/hook-weight", "0") for o in hooks()}
        assert weights.pop("Pod") == "0"
        assert set(weights.values()) == {"-1"}

    def test_permissions_of_the_test_pod(self) -> None:
        rules = {(o["metadata"]["namespace"], json.dumps(o["rules"])) for o in hooks() if o["kind"] == "Role"}
        rule: dict[str, Any] = {"apiGroups": ["apps"], "verbs": ["get"]}
        wanted = [
            (RELEASE_NAMESPACE, {"resources": ["deployments"], "resourceNames": [OPERATOR]}),
            (AGENT_NAMESPACE, {"resources": ["daemonsets"], "resourceNames": [AGENT]}),
        ]
        assert [(n, json.loads(r)) for n, r in sorted(rules)] == sorted(
            ((namespace, [rule | what]) for namespace, what in wanted), key=lambda pair: pair[0]
        )

    def test_pod_has_the_operators_pod_settings(self) -> None:
        values = (
            '--set-json=operator.nodeSelector={"role":"infra"},operator.image.tag="dev",imagePullSecrets=[{"name":"x"}]'
        )
        test, operator = (
            one(hooks(values), "Pod")["spec"],
            one(render(values), "Deployment")["spec"]["template"]["spec"],
        )
        for field in ("nodeSelector", "tolerations", "imagePullSecrets", "securityContext", "enableServiceLinks"):
            assert test[field] == operator[field], field
        for field in ("image", "imagePullPolicy", "securityContext", "resources"):
            assert test["containers"][0][field] == operator["containers"][0][field], field


class TestAtTheApiServer:
    def test_pod_meets_the_restricted_pod_security_standard(self, api: ApiServer) -> None:
        api.kubectl("create", "--dry-run=server", "-f", "-", stdin=json.dumps(one(hooks(), "Pod")))

    def test_missing_workloads_are_reported(self, api: ApiServer, account: Path) -> None:
        set_status(
            api, RELEASE_NAMESPACE, f"deployment/{OPERATOR}", replicas=1, updatedReplicas=1, unavailableReplicas=1
        )
        set_status(api, AGENT_NAMESPACE, f"daemonset/{AGENT}", **NOBODY)
        done = run(account, "--wait=0")
        assert (done.returncode, done.stdout) == (1, "")
        first, second = done.stderr.splitlines()
        assert f"{RELEASE_NAMESPACE}/{OPERATOR}" in first
        assert "agents.nodeSelector" in second

    @pytest.mark.e2e_long
    def test_kube_syncs_of_static_pods_count(self, api: ApiServer, account: Path) -> None:
        static_pods = "--set=agents.staticPods.enabled=true"
        sync = f"{AGENT}-sync"
        helm.apply(
            api, one(render(static_pods), "DaemonSet", sync), *(o for o in hooks(static_pods) if o["kind"] != "Pod")
        )
        operators = dict.fromkeys(("replicas", "updatedReplicas", "readyReplicas", "availableReplicas"), 2)
        set_status(api, RELEASE_NAMESPACE, f"deployment/{OPERATOR}", **operators)
        ready = NOBODY | {"desiredNumberScheduled": 2, "numberReady": 2, "updatedNumberScheduled": 2}

        def problems(whole_agents: dict[str, int], kube_syncs: dict[str, int]) -> str:
            set_status(api, AGENT_NAMESPACE, f"daemonset/{AGENT}", **whole_agents)
            set_status(api, AGENT_NAMESPACE, f"daemonset/{sync}", **kube_syncs)
            return run(account, "--wait=0", values=(static_pods,)).stderr

        assert sync in problems(ready, ready | {"numberReady": 1})
        assert not problems(NOBODY, ready)
        assert not problems(ready, NOBODY)
        assert "agents.nodeSelector" in problems(NOBODY, NOBODY)

    def test_missing_crd_is_reported(self, api: ApiServer, account: Path) -> None:
        api.kubectl("delete", "-f", str(helm.CRD))
        wait(lambda: "crds.enabled" in run(account, "--wait=0").stderr, 30, "the missing CRD", every_s=0.5)


def test_missing_api_server_is_reported_without_a_traceback(tmp_path: Path) -> None:
    done = run(tmp_path / "none", "--wait=0")
    assert done.returncode == 1
    assert "kubeconfig" in done.stderr
    assert "Traceback" not in done.stderr


READY = {"observedGeneration": 2, "desiredNumberScheduled": 3, "numberReady": 3, "updatedNumberScheduled": 3}


@pytest.mark.parametrize("change", [{}, {"observedGeneration": 1}, {"numberReady": 2}, {"updatedNumberScheduled": 1}])
def test_only_agents_of_the_newest_version_count(change: dict[str, int]) -> None:
    problems = checks.agent_problems({"metadata": {"generation": 2}, "status": READY | change}, "a/b")
    assert len(problems) == len(change)
