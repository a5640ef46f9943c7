"""Run the testbed's helm with directories of its own, and use the service accounts of an installed release."""

from __future__ import annotations

import functools
import json
import os
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import lightkube
import yaml

from testbed.apiserver import CLUSTERS, ApiServer, Refused
from testbed.programs.bins import KUBERNETES, bins
from testbed.shell import TestbedError, run, wait

ROOT = Path(__file__).parents[2]
CHART = ROOT / "charts/vyos-cluster"
VALUES = {name: (f"--values={Path(__file__).parent}/values/{name}.yaml",) for name in ("full", "minimal")}
"""Arguments to enable every feature (full), or to disable every optional one (minimal)."""
WITH_SYSTEMD = "--set=agents.hostServices.enabled=true"
CRD = ROOT / "crds/vyosclusters.cluster.vyos.io.yaml"
NAME = "vyos-cluster"
RELEASE_NAMESPACE = "vyos-cluster"
AGENT_NAMESPACE = "vyos-cluster-agents"
AGENT = "vyos-cluster-agent"
HOOK = "helm.sh/hook"

Manifest = dict[str, Any]


def helm(*arguments: str) -> str:
    """Run helm. Raise TestbedError with its error output if it fails."""
    with tempfile.TemporaryDirectory(prefix="vyos-cluster-helm-") as home:
        places = {f"HELM_{kind}_HOME": f"{home}/{kind}" for kind in ("CACHE", "CONFIG", "DATA")}
        return run(str(bins() / "helm"), *arguments, env=os.environ | places, timeout_s=60)


@functools.cache
def template(*arguments: str, namespace: str = RELEASE_NAMESPACE) -> str:
    """Return the rendered chart as text."""
    return helm("template", NAME, str(CHART), f"--namespace={namespace}", f"--kube-version={KUBERNETES}", *arguments)


def render(*arguments: str) -> list[Manifest]:
    """Return the rendered objects without the hooks, such as those of `helm test`. For these, see `hooks`."""
    return [manifest for manifest in _objects(*arguments) if HOOK not in manifest["metadata"].get("annotations", {})]


def hooks(*arguments: str, event: str = "test") -> list[Manifest]:
    """Return the objects that helm creates at an event, by default for `helm test`."""
    return [
        manifest for manifest in _objects(*arguments) if manifest["metadata"].get("annotations", {}).get(HOOK) == event
    ]


def _objects(*arguments: str) -> list[Manifest]:
    # libyaml takes a tenth of the time of yaml.safe_load_all
    return [manifest for manifest in yaml.load_all(template(*arguments), yaml.CSafeLoader) if manifest]


def one(objects: list[Manifest], kind: str, name: str = "") -> Manifest:
    """Return the only object of this kind, and of this name if one is given."""
    (manifest,) = (o for o in objects if o["kind"] == kind and name in ("", o["metadata"]["name"]))
    return manifest


def apply(api: ApiServer, *objects: Manifest) -> None:
    """Apply objects server-side, as `kubectl apply --server-side` does."""
    whole = {"apiVersion": "v1", "kind": "List", "items": list(objects)}
    api.kubectl("apply", "--server-side", "--force-conflicts", "-f", "-", stdin=json.dumps(whole))


def patch(who: Path, resource: Any, name: str, change: Any, **options: Any) -> None:
    """Patch an object as the user of a kubeconfig. Raises TestbedError with the API server's reason and message."""
    client = lightkube.Client(lightkube.KubeConfig.from_file(who))
    try:
        client.patch(resource, name, change, **options)
    except lightkube.ApiError as error:
        raise TestbedError(f"({error.status.reason}) {error.status.message}") from None
    finally:
        client.close()


@contextmanager
def agents(api: ApiServer, *nodes: str) -> Iterator[dict[str, Path]]:
    """Install the release without workloads, and yield a kubeconfig with a pod-bound agent token for each node."""
    namespaces = [{"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": RELEASE_NAMESPACE}}]
    running = ("Deployment", "DaemonSet")
    release = [o for o in render("--set=crds.enabled=false") if o["kind"] not in running]
    first = [o for o in release if o["kind"] == "Namespace"]
    rest = [o for o in release if o["kind"] != "Namespace"]
    api.kubectl("apply", "--server-side", "--force-conflicts", "-f", str(CRD))
    wait(lambda: served(api), 30, "VyosClusters to be served")
    apply(api, *namespaces, *first)
    apply(api, *rest)
    pods = [pod(node) for node in nodes]
    apply(api, *({"apiVersion": "v1", "kind": "Node", "metadata": {"name": node}} for node in nodes), *pods)
    try:
        yield {node: api.kubeconfig_with_token(token(api, f"agent-{node}")) for node in nodes}
    finally:
        for things in (pods, rest):
            whole = {"apiVersion": "v1", "kind": "List", "items": things}
            api.kubectl("delete", "--wait=false", "--grace-period=0", "--force", "-f", "-", stdin=json.dumps(whole))
        for node in nodes:
            api.request("DELETE", f"/api/v1/nodes/{node}")


def served(api: ApiServer) -> bool:
    """Return whether the API server has the CRD."""
    try:
        return bool(api.get(CLUSTERS))
    except Refused:
        return False


def pod(node: str) -> Manifest:
    """Return a pod of the agents' account on a node. It never runs; tokens are bound to it."""
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": f"agent-{node}", "namespace": AGENT_NAMESPACE},
        "spec": {
            "nodeName": node,
            "serviceAccountName": AGENT,
            "automountServiceAccountToken": False,
            "terminationGracePeriodSeconds": 0,
            "containers": [{"name": "x", "image": "x"}],
        },
    }


def token(api: ApiServer, bound_to: str = "", *, namespace: str = AGENT_NAMESPACE, account: str = AGENT) -> str:
    """Return a token of a ServiceAccount, bound to a pod if one is named."""
    bound = {"boundObjectRef": {"apiVersion": "v1", "kind": "Pod", "name": bound_to}} if bound_to else {}
    path = f"/api/v1/namespaces/{namespace}/serviceaccounts/{account}/token"
    return str(json.loads(api.request("POST", path, {"spec": bound}))["status"]["token"])


def release(api: ApiServer, verb: str, *more: str) -> str:
    return helm(verb, NAME, str(CHART), f"--namespace={RELEASE_NAMESPACE}", f"--kubeconfig={api.kubeconfig}", *more)
