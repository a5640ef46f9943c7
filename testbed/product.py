"""VyosCluster as an administrator uses it: the chart installed on the testbed, and clusters applied with kubectl.

The end-to-end tests and the demo use this module. Every wait has a timeout.
"""

from __future__ import annotations

import datetime
import json
import secrets
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import yaml

from testbed.api import Cluster, Testbed
from testbed.apiserver import CLUSTERS
from testbed.containers.images import VERSION
from testbed.instruments import timeline
from testbed.shell import TestbedError, progress

ROOT = Path(__file__).resolve().parents[1]
CHART = ROOT / "charts/vyos-cluster"
NAME = "vyos-cluster"
NAMESPACE = "vyos-cluster"
AGENTS_NAMESPACE = "vyos-cluster-agents"
OPERATOR = f"deployment/{NAME}-operator"
OPERATORS = "--selector=app.kubernetes.io/component=operator"
"""Selects the operator's pods, the leader and the standby."""
AGENT = f"{NAME}-agent"
HOST_SERVICES = "agents.hostServices.enabled"
"""The chart value that gives the agents access to systemd."""
OPTIONAL_FEATURES = f"--set=operator.services.enabled=true,remoteControl.enabled=true,{HOST_SERVICES}=true"
"""The tests share one release, because each `helm upgrade` that restarts the operator takes about ten seconds."""
SETTLE_S = 40
"""Timeout for a cluster until all its groups have an owner, also when the nodes have just booted."""

Manifest = dict[str, Any]


class Release:
    """A Helm release on any cluster."""

    def __init__(self, kubernetes: Cluster) -> None:
        self._kubernetes = kubernetes

    # -- the release

    def install(self, *more: str, chart: Path = CHART, tag: str = VERSION) -> str:
        """Install a chart, enforce "restricted" for the operator, wait until all runs, and return helm's output."""
        output = self._helm("install", chart, tag, "--create-namespace", *more)
        self._kubernetes.kubectl(
            "label", "namespace", NAMESPACE, "--overwrite", "pod-security.kubernetes.io/enforce=restricted"
        )
        self.wait_rollout()
        return output

    def installed(self) -> bool:
        """Return whether a namespace of the release exists."""
        namespaces = self._kubernetes.read("/api/v1/namespaces")["items"]
        return any(namespace["metadata"]["name"] in (NAMESPACE, AGENTS_NAMESPACE) for namespace in namespaces)

    def upgrade(self, *more: str) -> None:
        """Upgrade the installed release to the chart and images of these sources, and wait until everything runs."""
        self._helm("upgrade", CHART, VERSION, "--reset-then-reuse-values", *more)
        self.wait_rollout()

    def _helm(self, action: str, chart: Path, tag: str, *more: str) -> str:
        # Run both operators on a node that tests do not switch off, because they write a part of the status.
        place = f'--set-json=operator.nodeSelector={{"kubernetes.io/hostname": "{self._kubernetes.nodes[-1]}"}}'
        # An empty tag is the chart's default, under which the testbed has the current images.
        images = [f"--set-string={part}.image.tag={'' if tag == VERSION else tag}" for part in ("operator", "agents")]
        return self._kubernetes.helm(action, NAME, str(chart), f"--namespace={NAMESPACE}", *images, place, *more)

    def uninstall(self) -> None:
        """Uninstall the release, delete both namespaces, and wait until they are gone.

        All nodes must be on, because the agent's pod on one that is off keeps the agents' namespace.
        """
        self._kubernetes.helm("uninstall", NAME, f"--namespace={NAMESPACE}")
        self._kubernetes.kubectl("delete", "namespace", AGENTS_NAMESPACE, "--ignore-not-found", "--wait=false")
        self._kubernetes.kubectl("delete", "namespace", NAMESPACE, "--ignore-not-found", timeout_s=90)
        self._kubernetes.wait(lambda: not self.installed(), 90, "the release to go")

    def wait_rollout(self) -> None:
        """Wait until the operator and the agents run with the chart's current settings."""
        kubernetes = self._kubernetes
        with self.timeline_on_failure():
            kubernetes.kubectl(f"-n{NAMESPACE}", "rollout", "status", OPERATOR, timeout_s=90)
            kubernetes.kubectl(f"-n{AGENTS_NAMESPACE}", "rollout", "status", f"daemonset/{AGENT}", timeout_s=90)
            kubernetes.wait(lambda: self._replaced() and self._restarted(), 90, "all containers to be ready again")

    @contextmanager
    def timeline_on_failure(self) -> Iterator[None]:
        """Print the timeline of the release's pods if the `with` block fails, also by pytest's time limit."""
        try:
            yield
        except KeyboardInterrupt:
            raise
        except BaseException:
            try:
                lines = timeline.of_pods(self._kubernetes, (NAMESPACE, AGENTS_NAMESPACE))
            except TestbedError as error:
                lines = [f"not available: {error}"]
            progress("\n".join(["timeline of the pods:", *lines]))
            raise

    def _replaced(self) -> bool:
        """Return whether all deleted agents have successors. `rollout status` counts a terminating pod as available."""
        agents = self._kubernetes.read(f"/apis/apps/v1/namespaces/{AGENTS_NAMESPACE}/daemonsets/{AGENT}")
        pods = self._kubernetes.read(f"/api/v1/namespaces/{AGENTS_NAMESPACE}/pods")["items"]
        running = [
            p for p in pods if p["status"].get("phase") == "Running" and "deletionTimestamp" not in p["metadata"]
        ]
        return len(running) >= int(agents["status"]["desiredNumberScheduled"])

    def _restarted(self) -> bool:
        """Return whether all containers are ready, and have started since their node was switched on.

        After a short power failure, Kubernetes still shows the old containers as ready.
        """
        for namespace in (NAMESPACE, AGENTS_NAMESPACE):
            for pod in self._kubernetes.read(f"/api/v1/namespaces/{namespace}/pods")["items"]:
                on_s = self._kubernetes.on_since_s(pod["spec"].get("nodeName", ""))
                if on_s is None or pod["status"].get("phase") != "Running" or "deletionTimestamp" in pod["metadata"]:
                    continue
                for container in pod["status"].get("containerStatuses", ()):
                    start = container["state"].get("running", {}).get("startedAt")
                    if not container["ready"] or start is None:
                        return False
                    if datetime.datetime.fromisoformat(start).timestamp() < int(on_s):  # Kubernetes has whole seconds
                        return False
        return True

    def agent(self, node: str) -> str:
        """Return the name of the agent's pod on a node."""
        path = f"/api/v1/namespaces/{AGENTS_NAMESPACE}/pods"
        pods = self._kubernetes.read(path, fieldSelector=f"spec.nodeName={node}")["items"]
        living = [p["metadata"]["name"] for p in pods if "deletionTimestamp" not in p["metadata"]]
        if len(living) != 1:
            raise TestbedError(f"expected one agent pod on {node}, found {len(living)}")
        return str(living[0])

    def ask(self, node: str, request: Manifest) -> Manifest:
        """Send a request to the heartbeat daemon of a node over its control socket (docs/control-socket.md)."""
        fields = json.dumps({key: value for key, value in request.items() if key != "op"})
        words = (
            "python3",
            "-m",
            "vyos_agent.control_client",
            "/run/vyos-cluster/control.sock",
            str(request["op"]),
            fields,
        )
        where = ("exec", f"-n{AGENTS_NAMESPACE}", self.agent(node), "-c=heartbeat", "--")
        return dict(json.loads(self._kubernetes.kubectl(*where, *words)))

    def agent_report(self, node: str) -> Manifest:
        """Return the report of a node's heartbeat daemon."""
        return dict(self.ask(node, {"op": "report"})["report"])

    def wait_no_clusters(self, node: str) -> None:
        """Wait until a node's heartbeat daemon has left all clusters. Deleting a cluster does not wait for that."""
        self._kubernetes.wait(lambda: not self.agent_report(node)["clusters"], 30, f"{node} to leave all clusters")

    # -- clusters

    def apply(self, *objects: Manifest) -> None:
        """Apply manifests with `kubectl apply`."""
        self._kubernetes.kubectl("apply", "-f", "-", stdin=yaml.safe_dump_all(objects))

    def delete(self, name: str) -> None:
        """Delete a cluster, and wait until it is gone."""
        self._kubernetes.kubectl("delete", "vyoscluster", name, "--ignore-not-found", "--timeout=30s")

    def read(self, name: str) -> Manifest:
        """Return a cluster as the API server has it."""
        return dict(self._kubernetes.read(f"{CLUSTERS}/{name}"))

    def status(self, name: str) -> Manifest:
        return dict(self.read(name).get("status") or {})

    def condition(self, name: str, kind: str) -> Manifest:
        """Return a condition of a cluster, or an empty dict if there is none."""
        return next((dict(c) for c in self.status(name).get("conditions", ()) if c["type"] == kind), {})

    def wait_condition(
        self,
        name: str,
        kind: str,
        status: str = "True",
        timeout_s: float = SETTLE_S,
        *,
        reason: str | None = None,
        says: str = "",
    ) -> Manifest:
        """Wait until a condition has this status for the newest generation, and return it.

        Members report one after the other. To wait for a later report, give `reason`, or `says`, a name in the message.
        """

        def met() -> Manifest | None:
            cluster = self.read(name)
            for condition in cluster.get("status", {}).get("conditions", ()):
                new = condition.get("observedGeneration") == cluster["metadata"]["generation"]
                fits = condition["status"] == status and reason in (None, condition["reason"])
                if condition["type"] == kind and new and fits and says in condition["message"]:
                    return dict(condition)
            return None

        try:
            return self._kubernetes.wait(met, timeout_s, f"{kind}={status} ({reason or 'any reason'}) of {name}")
        except TestbedError as error:
            conditions = self.status(name).get("conditions", ())
            texts = (f"{c['type']}={c['status']} ({c['reason']}): {c['message']}" for c in conditions)
            raise TestbedError("\n".join((str(error), *texts))) from None

    def problem_states(self, name: str, node: str) -> set[str]:
        """Return the states of the problems that a member has reported in the status."""
        entries = (entry for entry in self.status(name).get("nodes", ()) if entry["name"] == node)
        return {problem["state"] for entry in entries for problem in entry.get("deviations", ())}

    def owner(self, name: str, group: str) -> str | None:
        """Return the owner of a group according to the status."""
        return next((str(g["owner"]) for g in self.status(name).get("groups", ()) if g["name"] == group), None)

    def wait_owner(self, name: str, group: str, node: str, timeout_s: float = SETTLE_S) -> None:
        """Wait until the status shows this node as the owner of a group."""
        self._kubernetes.wait(lambda: self.owner(name, group) == node, timeout_s, f"{node} to own {name}/{group}")

    def events(self, name: str) -> list[Manifest]:
        """Return all Events of a cluster, oldest first."""
        path = "/api/v1/namespaces/default/events"
        events = self._kubernetes.read(path, fieldSelector=f"involvedObject.name={name}")["items"]
        return sorted(events, key=lambda e: e.get("eventTime") or e.get("firstTimestamp") or "")


class Product(Release):
    """A Helm release on the testbed."""

    def __init__(self, testbed: Testbed) -> None:
        super().__init__(testbed)
        self.testbed = testbed

    def install_if_missing(self) -> None:
        """Install the chart at first use, or after a test has uninstalled it."""
        if not self.installed():
            progress("helm install")
            self.install(OPTIONAL_FEATURES)

    @contextmanager
    def cluster(self, manifest: Manifest, *, settle: bool = True) -> Iterator[str]:
        """Apply a cluster, wait until it is available, and delete it at the end of the `with` block."""
        name = manifest["metadata"]["name"]
        self.apply(manifest)
        try:
            if settle:
                self.wait_condition(name, "Programmed")
                self.wait_condition(name, "Available")
            yield name
        finally:
            if not self.testbed.api.ready():
                self.testbed.mend()
            self.delete(name)


def secret_for(cluster: Manifest) -> Manifest:
    """Return the Secret that a cluster refers to, with a random value."""
    reference = cluster["spec"]["preSharedSecret"]["secretKeyRef"]
    return {
        "apiVersion": "v1",
        "kind": "Secret",
        "metadata": {"name": reference["name"], "namespace": NAMESPACE},
        "stringData": {reference["key"]: secrets.token_urlsafe()},
    }


def group(name: str, members: tuple[str, ...], *services: str, auto_failback: bool = False, **more: object) -> Manifest:
    """Return a group for a spec. The first member is the primary."""
    return {
        "name": name,
        "primary": members[0],
        "secondaries": list(members[1:]),
        "autoFailback": auto_failback,
        "services": list(services),
        **more,
    }


def manifest(name: str, *groups: Manifest, **spec: object) -> Manifest:
    """Return a manifest with short intervals, which are still long enough for a busy machine."""
    settings = {"interfaces": ["eth0"], "keepaliveInterval": "200ms", "deadInterval": "3s", "initDeadInterval": "5s"}
    return {
        "apiVersion": "cluster.vyos.io/v1alpha1",
        "kind": "VyosCluster",
        "metadata": {"name": name},
        "spec": {
            **settings,
            "monitorDeadInterval": "3s",
            "preSharedSecret": {"value": f"the test secret of {name}"},
            **spec,
            "groups": list(groups),
        },
    }
