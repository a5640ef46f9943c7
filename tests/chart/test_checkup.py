"""`helm test`: its pod, the pod's rights, and its results with a real API server. No kubelet runs here."""

import asyncio
import json
import os
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from kubernetes.aio import client
from kubernetes.aio.config import kube_config

from chart import helm
from chart.helm import AGENT, AGENT_NAMESPACE, CHART, HOOK, NAME, RELEASE_NAMESPACE, hooks, one, render
from testbed.apiserver import ApiServer
from testbed.apiserver import apiserver as run_apiserver
from testbed.shell import TestbedError, wait
from vyos_operator.helm_hooks import checks, failover
from vyos_operator.helm_hooks.failover import Trial
from vyos_operator.kube.kube_client import ApiError, KubeClient, configuration

pytestmark = pytest.mark.apiserver
TEST = "vyos-cluster-test"
OPERATOR = "vyos-cluster-operator"
WHO = f"--as=system:serviceaccount:{RELEASE_NAMESPACE}:{TEST}"
OWN = {"resourceNames": [TEST], "verbs": ["get", "patch", "delete"]}
"""Rights of the test's account on its own VyosCluster."""
NOBODY = {"currentNumberScheduled": 0, "desiredNumberScheduled": 0, "numberMisscheduled": 0, "numberReady": 0}
"""The status of a DaemonSet that matches no node."""


@pytest.fixture(scope="module")
def api() -> Iterator[ApiServer]:
    """Install the release and the objects of `helm test` except its pod."""
    with run_apiserver(controller_manager=True) as found:
        where = (f"--namespace={RELEASE_NAMESPACE}", f"--kubeconfig={found.kubeconfig}")
        helm.helm("install", NAME, str(CHART), "--create-namespace", *where)
        found.kubectl("label", "namespace", RELEASE_NAMESPACE, "pod-security.kubernetes.io/enforce=restricted")
        helm.apply(found, *(o for o in hooks() if o["kind"] != "Pod"))
        yield found


@pytest.fixture(scope="module")
def account(api: ApiServer) -> Path:
    return api.kubeconfig_with_token(helm.token(api, namespace=RELEASE_NAMESPACE, account=TEST))


def run(kubeconfig: Path, *more: str) -> subprocess.CompletedProcess[str]:
    """Run the command of the test's pod with these additional arguments."""
    (container,) = one(hooks(), "Pod")["spec"]["containers"]
    command = [sys.executable, *container["command"][1:], *container["args"], *more]
    environment = {"PATH": os.environ["PATH"], "KUBECONFIG": str(kubeconfig)}
    return subprocess.run(command, env=environment, capture_output=True, text=True, check=False, timeout=90)


def may_create(api: ApiServer) -> bool:
    try:
        return "yes" in api.kubectl("auth", "can-i", "create", "vyosclusters", WHO)
    except TestbedError:  # kubectl exits with an error if the answer is no
        return False


def set_status(api: ApiServer, namespace: str, thing: str, **status: int) -> None:
    """Write the status of a Deployment or DaemonSet, as its controller would with running pods."""
    where = ("patch", thing, f"--namespace={namespace}", "--subresource=status", "--type=merge")
    generation = json.loads(api.kubectl("get", thing, f"--namespace={namespace}", "-o", "json"))["metadata"][
        "generation"
    ]
    api.kubectl(*where, "-p", json.dumps({"status": {"observedGeneration": generation, **status}}))


class TestRendered:
    def test_objects_are_not_part_of_the_release(self) -> None:
        found = hooks()
        kinds = "Pod Role Role RoleBinding RoleBinding ServiceAccount"
        assert sorted(o["kind"] for o in found) == kinds.split()
        assert {o["metadata"]["annotations"][HOOK] for o in found} == {"test"}
        assert {o["metadata"]["name"] for o in found} == {TEST}
        assert TEST not in {o["metadata"]["name"] for o in render()}

    def test_pod_is_created_last(self) -> None:
        weights = {o["kind"]: o["metadata"]["annotations"].get("helm.sh/hook-weight", "0") for o in hooks()}
        assert weights.pop("Pod") == "0"
        assert set(weights.values()) == {"-1"}

    def test_permissions_of_the_test_pod(self) -> None:
        found = {(o["metadata"]["namespace"], json.dumps(o["rules"])) for o in hooks() if o["kind"] == "Role"}
        rule: dict[str, Any] = {"apiGroups": ["apps"], "verbs": ["get"]}
        wanted = [
            (RELEASE_NAMESPACE, {"resources": ["deployments"], "resourceNames": [OPERATOR]}),
            (AGENT_NAMESPACE, {"resources": ["daemonsets"], "resourceNames": [AGENT]}),
        ]
        assert [(n, json.loads(r)) for n, r in sorted(found)] == sorted(
            ((namespace, [rule | what]) for namespace, what in wanted), key=lambda each: each[0]
        )

    def test_additional_permissions_for_the_address_test(self) -> None:
        roles = [(o["kind"], o["rules"]) for o in hooks("--set=test.interface=eth0") if o["kind"].endswith("Role")]
        mine = {"apiGroups": ["cluster.vyos.io"], "resources": ["vyosclusters"]}
        assert ("ClusterRole", [mine | {"verbs": ["create"]}, mine | OWN]) in roles
        pods = {"apiGroups": [""], "resources": ["pods"], "verbs": ["list"]}
        assert [pods in rules for _, rules in roles].count(True) == 1
        named = hooks("--set=test.interface=eth0,test.nodes={a,b}")
        assert not any(pods in o.get("rules", ()) for o in named)
        (container,) = one(named, "Pod")["spec"]["containers"]
        assert container["args"][2:] == [
            f"--move={TEST}",
            "--interface=eth0",
            "--address=192.0.2.123/32",
            "--node=a",
            "--node=b",
        ]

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
        assert first.startswith(f"problem: deployment {RELEASE_NAMESPACE}/{OPERATOR}: the operator does not run")
        assert second.startswith(f"problem: daemonset {AGENT_NAMESPACE}/{AGENT}: no node matches")

    def test_running_workloads_pass(self, api: ApiServer, account: Path) -> None:
        """Write the workloads' status repeatedly, because the controllers, which see no nodes, overwrite it."""
        running = {"replicas": 2, "updatedReplicas": 2, "availableReplicas": 1, "readyReplicas": 1}
        agents = NOBODY | {"currentNumberScheduled": 2, "desiredNumberScheduled": 2}

        def well() -> bool:
            set_status(api, RELEASE_NAMESPACE, f"deployment/{OPERATOR}", **running)
            set_status(
                api, AGENT_NAMESPACE, f"daemonset/{AGENT}", **agents | {"numberReady": 2, "updatedNumberScheduled": 2}
            )
            return run(account, "--wait=0").returncode == 0

        wait(well, 30, "the checkup to find all well", every_s=0.5)

    def test_address_that_does_not_move_is_reported_and_removed(self, api: ApiServer, account: Path) -> None:
        """No agent runs that could own the address."""
        helm.apply(api, *(o for o in hooks("--set=test.interface=eth0") if o["kind"].startswith("ClusterRole")))
        trial = Trial(TEST, "eth0", "192.0.2.123/32", ("node1", "node2"))
        leftover = json.dumps(trial.manifest())

        async def tried() -> str:
            with pytest.MonkeyPatch.context() as patch:
                # the module read KUBECONFIG when it was imported
                patch.setattr(kube_config, "KUBE_CONFIG_DEFAULT_LOCATION", str(account))
                server = KubeClient(client.ApiClient(await configuration()))
            try:
                with pytest.raises(failover.Failed) as caught:
                    await failover.move(server, trial, print, wait_s=1)
                with pytest.raises(ApiError, match="403"):
                    await failover.two_nodes(server, AGENT_NAMESPACE)
            finally:
                await server.close()
            return str(caught.value)

        api.kubectl("create", "-f", "-", stdin=leftover)
        wait(lambda: may_create(api), 30, "the right to count")
        assert asyncio.run(tried()).startswith("192.0.2.123/32/eth0 did not own within 1 s; ")
        assert api.kubectl("get", "vyosclusters", "-oname") == ""

    def test_account_has_no_other_permissions(self, api: ApiServer) -> None:
        assert "yes" in api.kubectl("auth", "can-i", "get", f"deployment/{OPERATOR}", f"-n{RELEASE_NAMESPACE}", WHO)
        for verb, what, namespace in (
            ("list", "deployments", RELEASE_NAMESPACE),
            ("patch", f"deployment/{OPERATOR}", RELEASE_NAMESPACE),
            ("get", "secrets", RELEASE_NAMESPACE),
            ("get", "secrets", AGENT_NAMESPACE),
            ("get", "daemonset/other", AGENT_NAMESPACE),
            ("get", "vyosclusters", "default"),
        ):
            with pytest.raises(TestbedError):
                api.kubectl("auth", "can-i", verb, what, f"-n{namespace}", WHO)

    def test_missing_crd_is_reported(self, api: ApiServer, account: Path) -> None:
        api.kubectl("delete", "-f", str(helm.CRD))
        problem = "problem: the API server does not serve VyosClusters: install the CRD (crds.enabled)"
        wait(lambda: problem in run(account, "--wait=0").stderr, 30, problem, every_s=0.5)


def test_missing_api_server_is_reported_without_a_traceback(tmp_path: Path) -> None:
    done = run(tmp_path / "none", "--wait=0")
    assert done.returncode == 1
    assert "problem: found neither a ServiceAccount nor a kubeconfig" in done.stderr
    assert "Traceback" not in done.stderr


READY = {"observedGeneration": 2, "desiredNumberScheduled": 3, "numberReady": 3, "updatedNumberScheduled": 3}


@pytest.mark.parametrize(
    ("change", "words"),
    [
        ({}, None),
        ({"observedGeneration": 1}, "has not been processed yet"),
        ({"numberReady": 2}, "2 of 3 agents are ready, 3 have the newest version"),
        ({"updatedNumberScheduled": 1}, "3 of 3 agents are ready, 1 have the newest version"),
    ],
)
def test_only_agents_of_the_newest_version_count(change: dict[str, int], words: str | None) -> None:
    found = checks.agent_problems({"metadata": {"generation": 2}, "status": READY | change}, "a/b")
    assert [words in problem for problem in found if words] == ([True] if words else [])
    assert bool(found) == bool(words)
