"""The Kubernetes cluster in which `make install` installs the chart: that of kubectl's current context."""

import json
import os
from collections.abc import Mapping

import yaml

from hack.release import obstacles
from hack.release.oci import Json
from hack.release.registry import Registry
from testbed.product import CHART, NAME, NAMESPACE
from testbed.shell import TestbedError, progress, run, step

_VALUES = {"operator": "operator", "agent": "agents"}  # image: its section in values.yaml


def architectures(registry: Registry, values: list[str]) -> set[str]:
    """Return the architectures of the nodes that may run the chart's pods, from a dry run with these files of values.

    Raises TestbedError if there is no cluster, if Helm rejects the values, or if a nodeSelector matches no node.
    """
    try:
        listed = run("kubectl", "get", "nodes", "--output=json", "--request-timeout=10s")
    except TestbedError as error:
        fix = "run make without sudo, which hides your kubeconfig" if "SUDO_USER" in os.environ else "check KUBECONFIG"
        raise TestbedError(f"kubectl cannot list the nodes; {fix}\n{str(error).splitlines()[-1]}") from None
    nodes = [node["metadata"] for node in json.loads(listed)["items"]]
    needed = set()
    for workload in _workloads(_helm(registry, values, dict.fromkeys(_VALUES, ""), "--dry-run=server")):
        name, selector = workload["metadata"]["name"], workload["spec"]["template"]["spec"].get("nodeSelector") or {}
        selected = [node for node in nodes if selector.items() <= node.get("labels", {}).items()]
        if not selected:
            labels = " ".join(f"{key}={value}" for key, value in selector.items())
            raise TestbedError(f"no node matches the nodeSelector of {name}; run: kubectl label nodes NAME... {labels}")
        progress(f"{name} may run on {len(selected)} of {len(nodes)} nodes, such as {selected[0]['name']}")
        needed |= {node["labels"]["kubernetes.io/arch"] for node in selected}
    return needed


def install(registry: Registry, values: list[str], tags: Mapping[str, str]) -> None:
    """Install or upgrade the release with these tags of "operator" and "agent", and wait until its pods run."""
    release = _helm(registry, values, tags)
    workloads = _workloads(release)
    with obstacles.reporting(workloads):
        for workload in workloads:
            _await_rollout(workload)
    print(release["info"]["notes"])


def _await_rollout(workload: Json) -> None:
    name = f"{workload['kind'].lower()}/{workload['metadata']['name']}"
    namespace = f"--namespace={workload['metadata']['namespace']}"
    try:
        with step(f"rollout of {name}"):
            run("kubectl", namespace, "rollout", "status", name, "--timeout=5m")
    except TestbedError:
        causes = "; ".join(obstacle.text for obstacle in obstacles.find([workload]))
        hint = causes or f"see `kubectl {namespace} describe pods`"
        pods = run("kubectl", namespace, "get", "pods")
        raise TestbedError(f"the chart is installed, but {name} is not rolled out yet; {hint}\n{pods}") from None


def _helm(registry: Registry, values: list[str], tags: Mapping[str, str], *more: str) -> Json:
    options = [f"--namespace={NAMESPACE}", "--create-namespace", "--reset-then-reuse-values", "--output=json", *more]
    options += [f"--values={file}" for file in values]
    for name, tag in tags.items():
        image = {"repository": registry.repository(name), "tag": tag, "digest": ""}
        options += [f"--set-string={_VALUES[name]}.image.{key}={value}" for key, value in image.items()]
    return dict(json.loads(run("helm", "upgrade", "--install", NAME, str(CHART), *options)))


def _workloads(release: Json) -> list[Json]:
    manifests = filter(None, yaml.safe_load_all(release["manifest"]))
    return [manifest for manifest in manifests if manifest["kind"] in ("DaemonSet", "Deployment")]
