"""Run the operator as a real process with a real API server, and write the agents' reports without agents."""

from __future__ import annotations

import base64
import contextlib
import datetime
import json
import os
import signal
import subprocess
import sys
import time
import urllib.error
import urllib.request
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, TypeVar

from testbed.apiserver import CLUSTERS, ApiServer, Refused
from testbed.ports import reserve_port
from vyos_api import names
from vyos_operator import metrics

T = TypeVar("T")
Json = dict[str, Any]
OPERATOR_NS = "op-release"
AGENT_NS = "op-agents"
ACCOUNT = "op-operator"
AGENT = "op-agent"
SECRET = "S3cr#t-never-to-be-shown"
NODES = ("node1", "node2", "node3")
WAIT_S = 30.0

RBAC = f"""
apiVersion: v1
kind: List
items:
- {{apiVersion: v1, kind: Namespace, metadata: {{name: {OPERATOR_NS}}}}}
- {{apiVersion: v1, kind: Namespace, metadata: {{name: {AGENT_NS}}}}}
- {{apiVersion: v1, kind: ServiceAccount, metadata: {{name: {ACCOUNT}, namespace: {OPERATOR_NS}}}}}
- {{apiVersion: v1, kind: ServiceAccount, metadata: {{name: {AGENT}, namespace: {AGENT_NS}}}}}
- apiVersion: rbac.authorization.k8s.io/v1
  kind: ClusterRole
  metadata: {{name: {ACCOUNT}}}
  rules:
  - {{apiGroups: [cluster.vyos.io], resources: [vyosclusters], verbs: [get, list, watch]}}
  - {{apiGroups: [cluster.vyos.io], resources: [vyosclusters/status], verbs: [patch]}}
  - {{apiGroups: [""], resources: [nodes], verbs: [get, list, watch]}}
- apiVersion: rbac.authorization.k8s.io/v1
  kind: ClusterRoleBinding
  metadata: {{name: {ACCOUNT}}}
  roleRef: {{apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {ACCOUNT}}}
  subjects: &who [{{kind: ServiceAccount, name: {ACCOUNT}, namespace: {OPERATOR_NS}}}]
- apiVersion: rbac.authorization.k8s.io/v1
  kind: Role
  metadata: {{name: {ACCOUNT}, namespace: {AGENT_NS}}}
  rules:
  - {{apiGroups: [""], resources: [configmaps, secrets], verbs: [get, list, watch, create, patch, delete]}}
  - {{apiGroups: [coordination.k8s.io], resources: [leases], verbs: [get, list, watch, create, patch]}}
  - {{apiGroups: [""], resources: [pods], verbs: [get, list, watch]}}
- apiVersion: rbac.authorization.k8s.io/v1
  kind: RoleBinding
  metadata: {{name: {ACCOUNT}, namespace: {AGENT_NS}}}
  roleRef: &role {{apiGroup: rbac.authorization.k8s.io, kind: Role, name: {ACCOUNT}}}
  subjects: *who
- apiVersion: rbac.authorization.k8s.io/v1
  kind: Role
  metadata: {{name: {ACCOUNT}, namespace: {OPERATOR_NS}}}
  rules:
  - {{apiGroups: [""], resources: [secrets], verbs: [get, list, watch]}}
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    resourceNames: [vyos-cluster-operator]
    verbs: [get, create, update]
- apiVersion: rbac.authorization.k8s.io/v1
  kind: RoleBinding
  metadata: {{name: {ACCOUNT}, namespace: {OPERATOR_NS}}}
  roleRef: *role
  subjects: *who
- apiVersion: rbac.authorization.k8s.io/v1
  kind: Role
  metadata: {{name: {ACCOUNT}-events, namespace: default}}
  rules:
  - {{apiGroups: [events.k8s.io], resources: [events], verbs: [create, list]}}
- apiVersion: rbac.authorization.k8s.io/v1
  kind: RoleBinding
  metadata: {{name: {ACCOUNT}-events, namespace: default}}
  roleRef: {{apiGroup: rbac.authorization.k8s.io, kind: Role, name: {ACCOUNT}-events}}
  subjects: *who
"""
"""The permissions that the operator needs for clusters. The tests of Services add their own."""


class Api:
    """The API server, used by an administrator."""

    def __init__(self, server: ApiServer) -> None:
        self.server = server

    def request(self, method: str, path: str, body: object = None, content_type: str = "application/json") -> Json:
        response: Json = json.loads(self.server.request(method, path, body, content_type))
        return response

    def get(self, path: str) -> Json | None:
        try:
            return self.request("GET", path)
        except Refused as error:
            if error.code in (404, 429):  # 429: the storage of a new CRD is not ready yet
                return None
            raise

    def version(self, path: str) -> str:
        """Return the present resourceVersion of a collection, for `history`."""
        return str(self.request("GET", path)["metadata"]["resourceVersion"])

    def history(self, path: str, since: str) -> list[Json]:
        """Return each version of the objects of a collection since a resourceVersion, except deletions."""
        return [event["object"] for event in self.server.changes(path, since) if event["type"] != "DELETED"]

    def apply(self, path: str, body: Json, manager: str = "test") -> Json:
        query = f"?fieldManager={manager}&force=true"
        return self.request("PATCH", path + query, body, "application/apply-patch+yaml")

    def cluster(self, name: str) -> Json:
        return self.request("GET", f"{CLUSTERS}/{name}")

    def condition(self, name: str, kind: str) -> Json:
        conditions = self.cluster(name).get("status", {}).get("conditions", [])
        return next((c for c in conditions if c["type"] == kind), {})

    def says(self, name: str, kind: str, status: str, reason: str) -> str:
        """Wait until a condition has this status and reason for the present generation, and return its message."""
        condition: Json = {}

        def there() -> bool:
            nonlocal condition
            body = self.cluster(name)
            condition = next((c for c in body.get("status", {}).get("conditions", []) if c["type"] == kind), {})
            return (condition.get("status"), condition.get("reason")) == (status, reason) and condition[
                "observedGeneration"
            ] == body["metadata"]["generation"]

        try:
            until(there, f"{name}: {kind} {status} {reason}")
        except AssertionError as error:
            raise AssertionError(f"{error}; it is {condition}") from None
        return str(condition["message"])

    def config_map(self, cluster: str, node: str) -> Json | None:
        name = names.config_map(cluster, node)
        return self.get(f"/api/v1/namespaces/{AGENT_NS}/configmaps/{name}")

    def config(self, cluster: str, node: str) -> Json:
        body = self.config_map(cluster, node)
        assert body is not None
        config: Json = json.loads(body["data"]["config.json"])
        return config

    def key_secret(self, cluster: str) -> Json | None:
        return self.get(f"/api/v1/namespaces/{AGENT_NS}/secrets/{names.key_secret(cluster)}")

    def key_numbers(self, cluster: str) -> dict[int, str]:
        """Return the use of each key of a cluster, by its number."""
        data = (self.key_secret(cluster) or {}).get("data", {}).get(names.KEYS_KEY, "")
        return {key["id"]: key["use"] for key in json.loads(base64.b64decode(data) or '{"keys": []}')["keys"]}

    def psk(self, name: str, **keys: str) -> None:
        body = {
            "apiVersion": "v1",
            "kind": "Secret",
            "metadata": {"name": name},
            "data": {key: base64.b64encode(value.encode()).decode() for key, value in keys.items()},
        }
        self.apply(f"/api/v1/namespaces/{OPERATOR_NS}/secrets/{name}", body)

    def collect(self, cluster: str) -> None:
        """Delete a cluster's children, as the garbage collector does. It looks for new kinds only every half minute."""
        path = f"/api/v1/namespaces/{AGENT_NS}"
        for kind in ("configmaps", "secrets"):
            self.request("DELETE", f"{path}/{kind}?labelSelector={names.LABEL_CLUSTER}%3D{cluster}")
        leases = f"/apis/coordination.k8s.io/v1/namespaces/{AGENT_NS}/leases"
        self.request("DELETE", f"{leases}?labelSelector={names.LABEL_CLUSTER}%3D{cluster}")

    def events(self, cluster: str) -> list[Json]:
        events = self.request("GET", "/apis/events.k8s.io/v1/namespaces/default/events")["items"]
        return [e for e in events if e["regarding"]["name"] == cluster and e["regarding"]["kind"] == "VyosCluster"]

    def agent(self, node: str, **containers: Json) -> None:
        """Create the agent's pod on a Node, with these container states. By default both containers run."""
        path = f"/api/v1/namespaces/{AGENT_NS}/pods/agent-{node}"
        pod = agent(node, **containers)
        self.apply(path, {key: value for key, value in pod.items() if key != "status"})
        self.request("PATCH", f"{path}/status", {"status": pod["status"]}, "application/merge-patch+json")

    def ready(self, node: str, status: str) -> None:
        """Set the Ready condition of a Node.

        The kubelet reports True and False, the node controller reports Unknown.
        """
        ready_condition = {"type": "Ready", "status": status, "reason": "Test", "message": ""}
        patch = {"status": {"conditions": [ready_condition]}}
        self.request("PATCH", f"/api/v1/nodes/{node}/status", patch, "application/strategic-merge-patch+json")

    def no_agent(self, node: str) -> None:
        """Delete the agent's pod of a Node."""
        path = f"/api/v1/namespaces/{AGENT_NS}/pods/agent-{node}?gracePeriodSeconds=0"
        self.request("DELETE", path)

    def versions(self) -> dict[str, str]:
        """Return the resourceVersion of every object that the operator may write."""
        paths = (
            CLUSTERS,
            f"/api/v1/namespaces/{AGENT_NS}/configmaps",
            f"/api/v1/namespaces/{AGENT_NS}/secrets",
            f"/apis/coordination.k8s.io/v1/namespaces/{AGENT_NS}/leases",
            "/apis/events.k8s.io/v1/namespaces/default/events",
        )
        return {
            f"{path}/{item['metadata']['name']}": item["metadata"]["resourceVersion"]
            for path in paths
            for item in self.request("GET", path)["items"]
        }


def spec(*, nodes: tuple[str, ...] = ("node1", "node2"), address: str = "192.168.0.123/24/eth0", **more: Any) -> Json:
    group = {"name": "cluster", "primary": nodes[0], "secondaries": list(nodes[1:]), "services": [address]}
    return {
        "interfaces": ["eth0"],
        "keepaliveInterval": "1s",
        "deadInterval": "5s",
        "preSharedSecret": {"secretKeyRef": {"name": "psk", "key": "secret"}},
        "groups": [group],
    } | more


def cluster(name: str, spec: Json) -> Json:
    return {"apiVersion": "cluster.vyos.io/v1alpha1", "kind": "VyosCluster", "metadata": {"name": name}, "spec": spec}


def agent(node: str, **containers: Json) -> Json:
    """Return an agent's pod as the chart's DaemonSet creates it, with the status that a kubelet reports."""
    states = {name: {"running": {}} for name in ("heartbeat", "kube-sync")} | containers
    statuses = [
        {"name": name, "state": state, "ready": True, "restartCount": 0, "image": "x", "imageID": "x"}
        for name, state in states.items()
    ]
    labels = {"app.kubernetes.io/part-of": "vyos-cluster", "app.kubernetes.io/component": "agent"}
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": f"agent-{node}", "namespace": AGENT_NS, "labels": labels},
        "spec": {
            "nodeName": node,
            "serviceAccountName": AGENT,
            "automountServiceAccountToken": False,
            "containers": [{"name": name, "image": "x"} for name in states],
        },
        "status": {"phase": "Running", "containerStatuses": statuses},
    }


class Agents:
    """Writes the status entries that the members' kube-sync would write."""

    def __init__(self, api: Api, name: str) -> None:
        self.api = api
        self.name = name
        self.keys: tuple[int, tuple[int, ...]] = (1, (1,))
        """The key with which the members send, and the keys that they accept."""

    def rests(self, *nodes: str) -> None:
        """Report that nothing is wrong for these members: node1 owns the group, the others are standbys."""
        for node in nodes:
            self.says(node, 1, {"cluster": ("Owner" if node == "node1" else "Standby", "node1")})

    def says(
        self,
        node: str,
        generation: int,
        groups: dict[str, tuple[str, str | None]],
        dead: dict[str, str] | None = None,
        state: str = "Dead",
    ) -> None:
        """Write a node's entry: its generation, its state and owner by group, and since when peers are dead."""
        entry = {
            "name": node,
            "configGeneration": generation,
            "sendKey": self.keys[0],
            "acceptKeys": list(self.keys[1]),
            "agentVersion": "0.1.0",
            "groups": [
                {"name": g, "state": own} | ({"owner": owner} if owner else {}) for g, (own, owner) in groups.items()
            ],
            "peers": "1/1",
            "monitors": "0/0",
            "interfaces": "1/1",
            "deviations": [
                {"kind": "Peer", "name": peer, "state": state, "effect": "None", "since": since}
                for peer, since in (dead or {}).items()
            ],
        }
        self._apply(names.node_manager(node), {"nodes": [entry]})

    def owns(self, node: str, group: str, epoch: int, reason: str, since: str | None = None, **more: object) -> None:
        """Write a group's record in status.groups, as its new owner would."""
        entry = {"name": group, "owner": node, "epoch": epoch, "since": since or ago(0), "reason": reason}
        self._apply(names.group_manager(group), {"groups": [entry | more]})

    def _apply(self, manager: str, status: Json) -> None:
        body = cluster(self.name, {}) | {"status": status}
        del body["spec"]
        self.api.apply(f"{CLUSTERS}/{self.name}/status", body, manager)


def ago(seconds: float) -> str:
    moment = datetime.datetime.now(datetime.UTC) - datetime.timedelta(seconds=seconds)
    return moment.strftime("%Y-%m-%dT%H:%M:%SZ")


def until(true: Callable[[], object], what: str, timeout_s: float = WAIT_S) -> None:
    end = time.monotonic() + timeout_s
    while not true():
        if time.monotonic() > end:
            raise AssertionError(f"waited {timeout_s:.0f} s for: {what}")
        time.sleep(0.1)


class Operator:
    """One run of the operator's process."""

    def __init__(self, process: subprocess.Popen[bytes], log: Path, port: int) -> None:
        self.process = process
        self.log = log
        self.port = port

    def metrics(self) -> str:
        """Return the operator's /metrics page."""
        with urllib.request.urlopen(f"http://127.0.0.1:{self.port}/metrics", timeout=5) as answer:
            return str(answer.read().decode())

    def health(self, path: str = "/healthz") -> tuple[int, str]:
        try:
            with urllib.request.urlopen(f"http://127.0.0.1:{self.port}{path}", timeout=5) as answer:
                return answer.status, answer.read().decode()
        except urllib.error.HTTPError as error:
            return error.code, error.read().decode()

    def wait_for_reconciliation(self) -> None:
        """Wait until this operator is the leader and has finished its first reconciliation."""
        until(lambda: self.logged("this operator is the leader"), "the operator to lead")
        until(lambda: f"{metrics.SECONDS}_count 0.0" not in self.metrics(), "the first reconciliation")

    def stop(self) -> float:
        """Stop the operator with SIGTERM, and return how many seconds that took."""
        until(lambda: self.logged("agents in namespace"), "the start: before it, SIGTERM kills the process")
        begin = time.monotonic()
        self.process.send_signal(signal.SIGTERM)
        assert self.process.wait(timeout=20) == 0, self.log.read_text()[-3000:]
        return time.monotonic() - begin

    def logged(self, text: str) -> bool:
        return text in self.log.read_text()


@contextlib.contextmanager
def operator(
    kubeconfig: Path, folder: Path, program: tuple[str, ...] = ("-m", "vyos_operator"), **environment: str
) -> Iterator[Operator]:
    """Run the operator as the chart does while the context is active."""
    port = reserve_port()
    log = folder / f"operator-{port}.log"
    settings = {
        "KUBECONFIG": str(kubeconfig),
        "OPERATOR_NAMESPACE": OPERATOR_NS,
        "AGENT_NAMESPACE": AGENT_NS,
        "LIVENESS_PORT": str(port),
        "POD_NAME": "op-0",
        "PATH": os.environ["PATH"],
    }
    with open(log, "wb") as out:
        command = ["setpriv", "--pdeathsig=KILL", "--", sys.executable, "-W", "error", *program]
        process = subprocess.Popen(
            command, env=settings | environment, stdin=subprocess.DEVNULL, stdout=out, stderr=out, cwd="/"
        )
    running = Operator(process, log, port)
    try:
        yield running
        if process.poll() is None:
            running.stop()
    finally:
        process.kill()
        process.wait()
        print(log.read_text()[-8000:])


Make = Callable[..., Agents]
"""The type of the fixture `make`, which creates a VyosCluster and returns its agents."""
