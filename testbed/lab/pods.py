"""The lab's stand-in for the kubelet and the workload controllers.

It writes the Node and Pod objects, and runs each container as a process: with the chart's command and environment, and
with a token of the pod's ServiceAccount. There are no images, probes, restarts, resource limits or security contexts.
"""

from __future__ import annotations

import json
import re
from pathlib import Path

from testbed import gateway, layout
from testbed.apiserver import ApiServer
from testbed.lab import processes
from testbed.product import Manifest
from vyos_cluster.lab.namespaces import Lab

TOKEN_S = 365 * 24 * 3600
"""The lifetime of a token. Nothing renews it."""


def directory_of(node: str) -> Path:
    """Return the directory of a node's volumes. `vyos-cluster` looks for control sockets there."""
    return Lab("demo").directory / node


def register(api: ApiServer, node: str, *, is_ready: bool) -> None:
    """Create or update a Node."""
    labels = {"kubernetes.io/os": "linux", "kubernetes.io/hostname": node}
    if node in gateway.ROUTERS:
        labels["cluster.vyos.io/router"] = "true"
    status = {
        "addresses": [{"type": "InternalIP", "address": layout.address(node)}],
        "conditions": [{"type": "Ready", "status": "True" if is_ready else "Unknown"}],
        "nodeInfo": {"kubeletVersion": "no-kubelet"},
    }
    _write(api, f"/api/v1/nodes/{node}", {"metadata": {"labels": labels}}, status)


def start(api: ApiServer, namespace: str, workload: str, node: str) -> None:
    """Run the pod of a workload, such as daemonsets/NAME, on a node."""
    owner = api.get(f"/apis/apps/v1/namespaces/{namespace}/{workload}")
    template = owner["spec"]["template"]
    template["spec"]["nodeName"] = node
    template["spec"]["terminationGracePeriodSeconds"] = 0  # no kubelet would confirm a deletion
    containers = template["spec"]["containers"]
    status = {
        "phase": "Running",
        "conditions": [{"type": "Ready", "status": "True"}],
        "containerStatuses": [{"name": c["name"], "ready": True, "state": {"running": {}}} for c in containers],
    }
    path = f"/api/v1/namespaces/{namespace}/pods/{owner['metadata']['name']}-{node}"
    pod = _write(api, path, template, status)
    kubeconfig = _kubeconfig(api, pod)
    for container in containers:
        _run(pod, container, kubeconfig)


def _write(api: ApiServer, path: str, manifest: Manifest, status: Manifest) -> Manifest:
    """Create an object unless it exists, set its status, and return it."""
    collection, _, name = path.rpartition("/")
    if not api.get(collection, fieldSelector=f"metadata.name={name}")["items"]:
        api.request("POST", collection, manifest | {"metadata": manifest["metadata"] | {"name": name}})
    return dict(json.loads(api.request("PATCH", f"{path}/status", {"status": status}, "application/merge-patch+json")))


def _kubeconfig(api: ApiServer, pod: Manifest) -> str:
    """Return the path of a kubeconfig. Its token is bound to the pod, because the policies read the node from it."""
    account = f"/api/v1/namespaces/{pod['metadata']['namespace']}/serviceaccounts/{pod['spec']['serviceAccountName']}"
    reference = {"apiVersion": "v1", "kind": "Pod", "name": pod["metadata"]["name"]}
    request = {"spec": {"boundObjectRef": reference, "expirationSeconds": TOKEN_S}}
    path = api.kubeconfig_with_token(json.loads(api.request("POST", f"{account}/token", request))["status"]["token"])
    path.write_text(path.read_text().replace(layout.API_ADDRESS, layout.CTL_ADDRESS))
    return str(path)


def _run(pod: Manifest, container: Manifest, kubeconfig: str) -> None:
    node = pod["spec"]["nodeName"]
    directory = directory_of(node)
    directory.mkdir(parents=True, exist_ok=True)
    volumes = {"/run/vyos-cluster": directory, "/var/lib/vyos-cluster": directory / "state"}
    variables = {"KUBECONFIG": kubeconfig}

    def expanded(text: str) -> str:
        text = re.sub("|".join(volumes), lambda mount: str(volumes[mount[0]]), text)
        return re.sub(r"\$\((\w+)\)", lambda reference: variables[reference[1]], text)

    for variable in container["env"]:
        if "valueFrom" in variable:
            part, field = variable["valueFrom"]["fieldRef"]["fieldPath"].split(".")
            variables[variable["name"]] = pod[part][field]
        else:
            variables[variable["name"]] = expanded(variable.get("value", ""))
    # A user namespace has only one group
    arguments = [expanded(word) for word in container.get("args", ()) if not word.startswith("--control-gid")]
    processes.start(node, container["name"], [*container["command"], *arguments], variables)
