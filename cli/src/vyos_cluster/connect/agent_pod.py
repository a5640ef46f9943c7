"""Remote access to heartbeat daemons: `kubectl exec` in a node's agent pod sends requests to the control socket.

RBAC decides who may do this. The chart has roles for it, and a policy that allows their holders only these requests
(`remoteControl` in its values). Only the operation is on the command line. Its parameters are sent on standard input.
"""

from __future__ import annotations

import dataclasses
import json
import time
from pathlib import Path
from typing import TypeVar

import msgspec

from vyos_agent import control_client
from vyos_api.control_protocol import Answer, Request
from vyos_cluster.connect.kubectl import Kubectl, KubectlError
from vyos_cluster.views import from_resource

SELECTOR = "app.kubernetes.io/part-of=vyos-cluster,app.kubernetes.io/component=agent"
"""Labels of the agents' pods, which do not depend on the name of the Helm release."""
CONTAINER = "heartbeat"
PROGRAM = ("python3", "-I", "-m", "vyos_agent.control_client")
SOCKET = "--control="
"""Option of the heartbeat daemon with the path of its control socket."""
SETTLE_S = 5.0
"""How long to wait for the new owner's report after a handover; it usually takes less than a second."""
POLL_S = 0.2

A = TypeVar("A", bound=Answer)


@dataclasses.dataclass(frozen=True, slots=True)
class AgentPod:
    """The heartbeat daemon of one node, reached through its pod."""

    kubectl: Kubectl
    node: str
    pod: str
    socket: str

    def __str__(self) -> str:
        return f"the agent of {self.node}"

    def ask(self, request: Request, kind: type[A]) -> A:
        """Send a request, and return its answer of this type. Raises KubectlError, and ControlError for a refusal."""
        where = ("exec", "--stdin", f"--namespace={self.kubectl.namespace}", self.pod, f"--container={CONTAINER}", "--")
        fields = msgspec.to_builtins(request)
        done = self.kubectl.done(*where, *PROGRAM, self.socket, fields.pop("op"), "-", stdin=json.dumps(fields))
        if not done.text.startswith("{"):
            raise KubectlError(done.words or f"{self} did not return JSON")
        return control_client.decode(self, done.text, kind)


def chosen(
    where: Path | Kubectl, node: str | None, cluster: str | None = None, group: str | None = None
) -> tuple[Path | AgentPod, str | None]:
    """Return the daemon to query, and the name of the cluster if it is known.

    The daemon is the one of this router, of `node`, or of the group's owner. Raises KubectlError.
    """
    if isinstance(where, Path):
        return where, cluster
    if node is not None:
        return of_node(where, node), cluster
    return of_owner(where, cluster, group)


def of_node(kubectl: Kubectl, node: str) -> AgentPod:
    """Return the agent of a node. Raises KubectlError."""
    namespace = kubectl.namespace
    where = (f"--namespace={namespace}", f"--selector={SELECTOR}", f"--field-selector=spec.nodeName={node}")
    pods = kubectl.get("pods", *where)["items"]
    living = [p for p in pods if "deletionTimestamp" not in p["metadata"] and p["status"].get("phase") == "Running"]
    if not living:
        raise KubectlError(f"node {node} has no running agent in namespace {namespace}; -n selects another namespace")
    for container in living[0]["spec"]["containers"]:
        sockets = [a.removeprefix(SOCKET) for a in container.get("args", ()) if a.startswith(SOCKET)]
        if container["name"] == CONTAINER and sockets:
            return AgentPod(kubectl, node, living[0]["metadata"]["name"], sockets[0])
    raise KubectlError(
        f"the pod {living[0]['metadata']['name']} of {node} is not an agent of this release: it has no {SOCKET}"
    )


def of_owner(kubectl: Kubectl, cluster: str | None, group: str | None) -> tuple[AgentPod, str]:
    """Return the agent of the owner according to the status, and the name of the group's cluster. Raises KubectlError.

    After a handover, the status has no owner until the new one has reported. Wait for this report up to SETTLE_S.
    """
    end = time.monotonic() + SETTLE_S
    view = _view(kubectl, cluster, group)
    while (
        view.owner is None and view.record is not None and view.record.owner in view.living and time.monotonic() < end
    ):
        time.sleep(POLL_S)
        view = _view(kubectl, cluster, group)
    name = view.cluster.metadata.name
    if view.owner is None:
        raise KubectlError(f"{name}/{view.spec.name} has no owner according to its status; give a router with --node")
    return of_node(kubectl, view.owner), name


def _view(kubectl: Kubectl, cluster: str | None, group: str | None) -> from_resource.ReportedGroup:
    """Return what the status says about the group. Raises KubectlError if no group or several groups have this name."""
    clusters, errors = kubectl.clusters()
    if errors and cluster is None:
        raise KubectlError(f"another cluster may also have a group {group}: name CLUSTER/{group}; {'; '.join(errors)}")
    views = from_resource.views(clusters, None)
    found = [v for v in views if v.spec.name == group and cluster in (None, v.cluster.metadata.name)]
    if not found:
        known = ", ".join(f"{v.cluster.metadata.name}/{v.spec.name}" for v in views)
        missing = f"no VyosCluster has a group {_name(cluster, group)}; it is one of: {known or 'none'}"
        raise KubectlError("; ".join([missing, *errors]))
    if len(found) > 1:
        names = ", ".join(f"{v.cluster.metadata.name}/{v.spec.name}" for v in found)
        raise KubectlError(f"there are several groups {group}: name one of {names}")
    return found[0]


def _name(cluster: str | None, group: str | None) -> str:
    return f"{cluster}/{group}" if cluster else str(group)
