"""The chart with `helm template`, Kustomize and a parent chart, and its policies for an uninstallation and a drain."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml

from chart import helm
from chart.helm import AGENT_NAMESPACE, CHART, NAME, RELEASE_NAMESPACE
from documents import reading
from testbed.apiserver import CLUSTERS, ApiServer
from testbed.apiserver import apiserver as run_apiserver
from testbed.product import group, manifest
from testbed.programs.bins import KUBERNETES, bins
from testbed.shell import TestbedError, run, wait
from vyos_operator.controllers.rollout import needed_label
from vyos_operator.kube.kube_client import MERGE

pytestmark = pytest.mark.apiserver


def write_example(name: str, directory: Path) -> None:
    """Write a file of the documentation beside a copy of the chart."""
    shutil.copytree(CHART, directory / "charts" / NAME)
    (example,) = (fence for fence in reading.fences("docs/helm.md") if fence.file == name)
    (directory / name).write_text(example.text)


def test_subchart_follows_its_condition(tmp_path: Path) -> None:
    write_example("Chart.yaml", tmp_path)
    command = ("template", str(tmp_path), f"--kube-version={KUBERNETES}")
    assert "kind: DaemonSet" in helm.helm(*command, "--set=vyos-cluster.enabled=true,global.a=b")
    assert not helm.helm(*command, "--set=vyos-cluster.enabled=false").strip()


def test_kustomize_keeps_both_namespaces_and_gets_no_hook(tmp_path: Path) -> None:
    write_example("kustomization.yaml", tmp_path)
    text = run(str(bins() / "kubectl"), "kustomize", "--enable-helm", f"--helm-command={bins()}/helm", str(tmp_path))
    objects = list(yaml.load_all(text, yaml.CSafeLoader))
    assert helm.one(objects, "DaemonSet")["metadata"]["namespace"] == AGENT_NAMESPACE
    assert helm.one(objects, "Deployment")["metadata"]["namespace"] == RELEASE_NAMESPACE
    assert helm.HOOK not in text


def target(api: ApiServer) -> tuple[str, str]:
    return f"--namespace={RELEASE_NAMESPACE}", f"--kubeconfig={api.kubeconfig}"


def is_uninstall_denied(api: ApiServer) -> bool:
    hook = ("configmap", f"{NAME}-uninstall-check", f"--namespace={RELEASE_NAMESPACE}")
    try:
        api.kubectl("create", *hook, "--dry-run=server", "--field-manager=helm")
    except TestbedError as error:
        return "ssh.service" in str(error)
    return False


@pytest.fixture(scope="module")
def api() -> Iterator[ApiServer]:
    """A release, and a cluster that has taken ssh over. Without crds.keep, no hook needs a kubelet."""
    values = ("--set=crds.keep=false", helm.WITH_SYSTEMD)
    with run_apiserver() as server:
        helm.helm("install", NAME, str(CHART), "--create-namespace", *values, *target(server))
        wait(lambda: helm.served(server), 30, "VyosClusters to be served")
        helm.apply(server, manifest("edge", group("cluster", ("node1", "node2"), "ssh")))
        entry = {"name": "node2", "takenOver": {"services": "ssh.service", "since": "2026-01-01T00:00:00Z"}}
        server.request("PATCH", f"{CLUSTERS}/edge/status", {"status": {"nodes": [entry]}}, MERGE)
        wait(lambda: is_uninstall_denied(server), 60, "the policy")
        yield server


def test_drain_of_the_last_working_member_warns_and_succeeds(api: ApiServer) -> None:
    pod = helm.pod("node1")
    pod["metadata"]["labels"] = {needed_label.NEEDED: "true"}
    nodes = ({"apiVersion": "v1", "kind": "Node", "metadata": {"name": name}} for name in ("node1", "node2"))
    helm.apply(api, *nodes, pod)

    def warns(node: str) -> bool:
        command = [str(bins() / "kubectl"), "drain", node, "--force", "--dry-run=server", *target(api)]
        result = subprocess.run(command, env=os.environ | {"NO_PROXY": "*"}, capture_output=True, text=True, check=True)
        return f"{helm.AGENT}-drain" in result.stderr

    wait(lambda: warns("node1"), 30, "the warning")
    assert not warns("node2")


def test_uninstall_hooks_do_nothing_outside_helm_and_prevent_a_lockout_within(api: ApiServer) -> None:
    rendered = filter(
        None, yaml.load_all(helm.template("--set=uninstallHooks=true", helm.WITH_SYSTEMD), yaml.CSafeLoader)
    )
    hooks = [body for body in rendered if "delete" in body["metadata"].get("annotations", {}).get(helm.HOOK, "")]
    before = api.get(f"{CLUSTERS}/edge")
    helm.apply(api, *hooks)
    (container,) = helm.one(hooks, "Job")["spec"]["template"]["spec"]["containers"]
    login = api.kubeconfig_with_token(helm.token(api, namespace=RELEASE_NAMESPACE, account=f"{NAME}-uninstall"))
    variables = {variable["name"]: variable["value"] for variable in container["env"]}
    run(
        sys.executable,
        *container["command"][1:],
        env=variables | {"KUBECONFIG": str(login), "PATH": os.environ["PATH"]},
    )
    assert api.get(f"{CLUSTERS}/edge") == before

    with pytest.raises(TestbedError, match=r"ssh\.service.*node2"):
        helm.helm("uninstall", NAME, *target(api))
    assert json.loads(helm.helm("status", NAME, "--output=json", *target(api)))["info"]["status"] == "deployed"

    api.kubectl("annotate", "vyoscluster", "edge", "cluster.vyos.io/allow-uninstall=true")
    wait(lambda: not is_uninstall_denied(api), 30, "the consent")
    helm.helm("uninstall", NAME, *target(api))
