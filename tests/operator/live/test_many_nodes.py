"""The operator's memory in a large Kubernetes cluster. With -s, the test prints what it has measured."""

import hashlib
import re
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from chart.helm import CRD, one, render
from testbed.apiserver import apiserver as run_apiserver

from .. import harness
from ..harness import AGENT_NS, Json, until

pytestmark = [pytest.mark.apiserver, pytest.mark.e2e_long]
NODES = 2_000
IMAGES = 50
"""The most images that a kubelet lists by default. They make up most of a Node."""


def node(number: int) -> Json:
    images = []
    for image in range(IMAGES):
        name = f"images.example/team/app{image}"
        digest = hashlib.sha256(name.encode()).hexdigest()
        images.append({"names": [f"{name}@sha256:{digest}", f"{name}:1.0"], "sizeBytes": 10**8})
    status = {
        "addresses": [{"type": "InternalIP", "address": f"10.1.{number // 256}.{number % 256}"}],
        "conditions": [{"type": "Ready", "status": "True"}],
        "images": images,
    }
    labels = {f"example.org/label-{label}": "value" for label in range(10)}
    return {"metadata": {"name": f"n{number}", "labels": labels}, "status": status}


def test_first_lists_leave_a_third_of_the_memory_limit(tmp_path: Path) -> None:
    chart = render()
    (container,) = one(chart, "Deployment")["spec"]["template"]["spec"]["containers"]
    limit_mib = int(container["resources"]["limits"]["memory"].removesuffix("Mi"))
    template = one(chart, "DaemonSet")["spec"]["template"]
    pod_spec = template["spec"] | {"serviceAccountName": harness.AGENT, "priorityClassName": ""}

    with run_apiserver() as server:
        server.kubectl("apply", "--server-side", "-f", str(CRD))
        server.kubectl("apply", "-f", "-", stdin=harness.RBAC)

        def add_node(number: int) -> None:
            server.request("POST", "/api/v1/nodes", node(number))
            metadata = template["metadata"] | {"name": f"agent-n{number}"}
            pod = {"metadata": metadata, "spec": pod_spec | {"nodeName": f"n{number}"}}
            server.request("POST", f"/api/v1/namespaces/{AGENT_NS}/pods", pod)

        with ThreadPoolExecutor(4) as threads:
            list(threads.map(add_node, range(NODES)))
        with harness.operator(server.kubeconfig, tmp_path) as operator:
            until(lambda: operator.logged("all watches are complete"), "the first lists", 120)
            status = Path(f"/proc/{operator.process.pid}/status").read_text()

    (peak_kib,) = re.findall(r"VmHWM:\s*(\d+)", status)
    peak_mib = int(peak_kib) // 1024
    print(f"with {NODES} Nodes and agent pods, the operator's peak is {peak_mib} MiB")
    assert peak_mib < limit_mib * 2 / 3
