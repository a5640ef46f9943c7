"""What `make install` says while a pod does not start, with real Helm and controllers. The tests act as the kubelet."""

import json
import os
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from chart.helm import AGENT_NAMESPACE, RELEASE_NAMESPACE, ROOT
from hack.release import obstacles
from testbed.apiserver import ApiServer
from testbed.apiserver import apiserver as run_apiserver
from testbed.control_plane import controlplane
from testbed.programs.bins import bins
from testbed.shell import wait

pytestmark = [pytest.mark.apiserver, pytest.mark.e2e_long]
WAIT_S = 60
INSTALL = """
import sys
from hack.release import cluster
from hack.release.registry import Registry
cluster.install(Registry("registry.example.org/routers", False), sys.argv[1:], {"operator": "1", "agent": "1"})
"""
NODE = {"apiVersion": "v1", "kind": "Node", "metadata": {"name": "node1", "labels": {"kubernetes.io/os": "linux"}}}


class Installation:
    """A running `cluster.install`, and its API server with one Node."""

    def __init__(self, api: ApiServer, process: subprocess.Popen[bytes], output: Path) -> None:
        self.api = api
        self.process = process
        self._output = output

    def said(self) -> list[str]:
        """Return the lines so far, without those that only show the progress."""
        return [line for line in self._output.read_text().splitlines() if "rollout of" not in line]

    def says(self, *values: str) -> None:
        wait(lambda: any(all(value in line for value in values) for line in self.said()), WAIT_S, str(values))

    def stays_silent(self) -> None:
        before = self.said()
        time.sleep(4 * obstacles.POLL_S)
        assert self.said() == before

    def pod(self, namespace: str) -> Any:
        (pod,) = wait(lambda: self.api.get(f"/api/v1/namespaces/{namespace}/pods")["items"], WAIT_S, "a pod")
        return pod

    def set_status(self, namespace: str, **status: object) -> None:
        path = f"/api/v1/namespaces/{namespace}/pods/{self.pod(namespace)['metadata']['name']}/status"
        self.api.request("PATCH", path, {"status": status}, "application/merge-patch+json")

    def set_waiting(self, namespace: str, reason: str, message: str = "") -> None:
        container = self.pod(namespace)["spec"]["containers"][0]
        state = {"waiting": {"reason": reason, "message": message}}
        self.set_status(namespace, containerStatuses=[{"name": container["name"], "state": state}])

    def add_event(self, namespace: str, reason: str) -> None:
        metadata = self.pod(namespace)["metadata"]
        pod = {"kind": "Pod", "namespace": namespace, "name": metadata["name"], "uid": metadata["uid"]}
        event = {"metadata": {"generateName": "test-"}, "involvedObject": pod, "reason": reason, "message": "text"}
        self.api.request("POST", f"/api/v1/namespaces/{namespace}/events", event)


@pytest.fixture
def installation(request: pytest.FixtureRequest, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Any]:
    """Start an installation. The optional parameter is the chart's values."""
    controllers = f"{controlplane.WITHOUT_NODES},daemonset-controller,deployment-controller,replicaset-controller"
    monkeypatch.setattr(controlplane, "WITHOUT_NODES", controllers)
    values = tmp_path / "values.yaml"
    values.write_text(json.dumps(getattr(request, "param", {})))
    with run_apiserver(controller_manager=True) as api, (tmp_path / "output").open("wb") as output:
        api.request("POST", "/api/v1/nodes", NODE)
        environment = {
            "PATH": f"{bins()}:{os.environ['PATH']}",
            "KUBECONFIG": str(api.kubeconfig),
            "HOME": str(tmp_path),
        }
        command = [sys.executable, "-c", INSTALL, str(values)]
        process = subprocess.Popen(command, cwd=ROOT, env=environment, stdout=output, stderr=output, process_group=0)
        try:
            yield Installation(api, process, tmp_path / "output")
        finally:
            if process.poll() is None:
                os.killpg(process.pid, signal.SIGKILL)
            process.wait()
            print((tmp_path / "output").read_text())


def test_cause_is_named_once_while_the_installation_waits(installation: Installation) -> None:
    for namespace in (RELEASE_NAMESPACE, AGENT_NAMESPACE):
        installation.set_waiting(namespace, "ErrImagePull", "401 Unauthorized")
        installation.says("ErrImagePull", "401 Unauthorized", "imagePullSecrets", f"namespace {namespace};")
    installation.stays_silent()

    for reason, fix in (
        ("ImagePullBackOff", "imagePullSecrets"),
        ("CrashLoopBackOff", "--previous"),
        ("CreateContainerConfigError", "describe"),
    ):
        installation.set_waiting(AGENT_NAMESPACE, reason)
        installation.says(reason, fix)

    installation.set_waiting(AGENT_NAMESPACE, "ContainerCreating")
    installation.add_event(AGENT_NAMESPACE, "FailedMount")
    installation.says("FailedMount", "agents.paths")

    unschedulable = {"type": "PodScheduled", "status": "False", "reason": "Unschedulable", "message": "a taint"}
    installation.set_status(RELEASE_NAMESPACE, conditions=[unschedulable], containerStatuses=[])
    installation.says("a taint", "operator.tolerations")
    assert installation.process.poll() is None


@pytest.mark.parametrize("installation", [{"agents": {"priorityClass": {"name": "missing"}}}], indirect=True)
def test_rejected_pods_are_named(installation: Installation) -> None:
    installation.says("FailedCreate", "missing", "agents.priorityClass")


def test_slow_pull_is_no_fault(installation: Installation) -> None:
    for namespace in (RELEASE_NAMESPACE, AGENT_NAMESPACE):
        installation.set_waiting(namespace, "ContainerCreating")
        installation.add_event(namespace, "FailedMount")  # common while the kubelet fills its cache
        installation.add_event(namespace, "Pulling")
    installation.stays_silent()
    assert installation.said() == []

    for namespace in (RELEASE_NAMESPACE, AGENT_NAMESPACE):
        ready = {"type": "Ready", "status": "True", "lastTransitionTime": "2020-01-01T00:00:00Z"}
        installation.set_status(namespace, phase="Running", conditions=[ready], containerStatuses=[])
    assert installation.process.wait(WAIT_S) == 0


def test_pod_of_the_previous_revision_is_not_named(installation: Installation) -> None:
    """It stays for a while after the values were corrected."""
    name = installation.pod(AGENT_NAMESPACE)["metadata"]["name"]
    installation.api.kubectl("label", f"-n{AGENT_NAMESPACE}", "--overwrite", "pod", name, "pod-template-generation=0")
    installation.set_waiting(AGENT_NAMESPACE, "ImagePullBackOff")
    installation.stays_silent()
    assert installation.said() == []
