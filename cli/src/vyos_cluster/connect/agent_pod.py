"""Remote access to heartbeat daemons: `kubectl exec` in a node's agent pod sends requests to the control socket.

RBAC decides who may do this. The chart has roles for it, and a policy that allows their holders only these requests
(`remoteControl` in its values). Only the operation is on the command line. Its parameters are sent on standard input.
"""

from __future__ import annotations

import contextlib
import dataclasses
import json
import time
from pathlib import Path
from typing import TypeVar

import msgspec

from vyos_agent import control_client
from vyos_api import names
from vyos_api.agent.control_protocol import Answer, ForceRequest, ReportAnswer, ReportRequest, Request, RestartRequest
from vyos_cluster.connect import options
from vyos_cluster.connect.kubectl import Kubectl, KubectlError
from vyos_cluster.connect.target import Selection, select_in_resources, select_on_daemon
from vyos_cluster.output import waiting
from vyos_cluster.output.diagnostics import CommandError
from vyos_cluster.views import from_resource

CONTAINER = "heartbeat"
PROGRAM = ("python3", "-I", "-m", "vyos_agent.control_client")
SOCKET = "--control="
"""Option of the heartbeat daemon with the path of its control socket."""
UNREACHABLE = ("error dialing backend", "error sending request")
"""The API server's error messages for an unreachable kubelet, without the long URL that follows them."""
SETTLE_S = 5.0
"""How long to wait for the new owner's report after a handover; it usually takes less than a second."""
POLL_S = 0.2
_SLOW_REQUESTS: dict[type[Request], str] = {
    ForceRequest: "a member to become ready for the move",
    RestartRequest: "the daemon to restart",
}
"""What a request waits for if even a healthy daemon may delay its reply."""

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
        """Send a request, and return the reply. Raises KubectlError, or ControlError if the daemon rejects it."""
        fields = msgspec.to_builtins(request)
        awaited = _SLOW_REQUESTS.get(type(request), "")
        text = self.run(*PROGRAM, self.socket, fields.pop("op"), "-", stdin=json.dumps(fields), awaited=awaited)
        return control_client.decode(self, text, kind)

    def run_module(self, module: str, *arguments: str) -> str:
        """Run a Python module of the agent, and return its JSON. Raises KubectlError."""
        return self.run("python3", "-I", "-m", module, *arguments)

    def run(self, *command: str, stdin: str = "", awaited: str = "") -> str:
        """Run a program in the daemon's container, and return the JSON object that it prints. Raises KubectlError."""
        where = ("exec", "--stdin", f"--namespace={self.kubectl.namespace}", self.pod, f"--container={CONTAINER}", "--")
        awaited = awaited or f"{self}: its node is slow or unreachable, or its daemon hangs; check the pod {self.pod}"
        result = self.kubectl.run_unchecked(*where, *command, stdin=stdin, awaited=awaited)
        if result.stdout.startswith("{"):
            return result.stdout
        if any(text in result.stderr for text in UNREACHABLE):
            hint = "check the Node (kubectl get nodes) and its TCP port 10250, or use --socket there"
            raise KubectlError(f"the API server cannot reach the kubelet of {self.node}: {hint}")
        raise KubectlError(result.stderr or f"{self} did not return JSON")


def select_daemon(
    where: Path | Kubectl, node: str | None, target: str | None = None
) -> tuple[Path | AgentPod, Selection]:
    """Return the daemon to query, and the selected groups. Raises CommandError and ControlError.

    With a socket, the local daemon is used. Otherwise, it is the daemon on `node`, or by default on the groups' owner.
    """
    if isinstance(where, Kubectl) and node is None:
        return of_owner(where, target)
    try:
        daemon = where if isinstance(where, Path) else of_node(where, str(node))
        if target is None:
            return daemon, Selection()
        report = ask(daemon, ReportRequest(), ReportAnswer).report  # a spec may be invalid, or not applied yet
        return daemon, select_on_daemon(target, report)
    except CommandError:
        if isinstance(where, Path) or target is None:
            raise
        # The cause may be that `node` is not a member. The resources can tell, and name the members.
        _, views = _views(where, target)
        members = dict.fromkeys(member for view in views for member in view.spec.members)
        if not members or node in members:
            raise
    raise KubectlError(f"{node} is not a member of {target}: give --node with one of {', '.join(members)}")


def ask(where: Path | AgentPod, request: Request, kind: type[A]) -> A:
    """Send a request to the daemon of this router or to an agent, and return the reply.

    Raises KubectlError, or ControlError if the daemon is unreachable or rejects the request.
    """
    if isinstance(where, AgentPod):
        return where.ask(request, kind)
    awaited = _SLOW_REQUESTS.get(type(request))
    notice = waiting.for_request(awaited) if awaited else options.notice_if_slow(where)
    with options.advice_if_stopped(where), notice, contextlib.closing(control_client.Session(where)) as session:
        return session.ask(request, kind)


def of_node(kubectl: Kubectl, node: str) -> AgentPod:
    """Return the agent of a node. Raises KubectlError."""
    namespace = kubectl.namespace
    where = (f"--namespace={namespace}", f"--selector={names.AGENT_SELECTOR}", f"--field-selector=spec.nodeName={node}")
    pods = kubectl.get("pods", *where)["items"]
    running = [
        pod for pod in pods if "deletionTimestamp" not in pod["metadata"] and pod["status"].get("phase") == "Running"
    ]
    for pod in running:
        for container in pod["spec"]["containers"]:
            sockets = [option.removeprefix(SOCKET) for option in container.get("args", ()) if option.startswith(SOCKET)]
            if container["name"] == CONTAINER and sockets:
                return AgentPod(kubectl, node, pod["metadata"]["name"], sockets[0])
    hint = "check its static pod" if running else "check the name, or select another namespace with -n"
    raise KubectlError(f"node {node} has no running daemon in namespace {namespace}: {hint}")


def of_owner(kubectl: Kubectl, target: str | None) -> tuple[AgentPod, Selection]:
    """Return the agent of the owner according to the status, and the selected groups. Raises CommandError.

    After a handover, the status has no owner until the new one has reported. Wait for this report up to SETTLE_S.
    """
    end_s = time.monotonic() + SETTLE_S
    selection, views = _views(kubectl, target)
    while time.monotonic() < end_s and any(map(_may_be_moving, views)):
        time.sleep(POLL_S)
        selection, views = _views(kubectl, target)

    owners = {f"{view.cluster.metadata.name}/{view.spec.name}": view.owner for view in views}
    for name, owner in owners.items():
        if owner is None:
            raise KubectlError(f"{name} has no owner according to its status; give a router with --node")
    if len(set(owners.values())) > 1:
        placement = ", ".join(f"{name} is on {owner}" for name, owner in owners.items())
        raise KubectlError(f"{placement}: name one group, or give a router with --node")
    return of_node(kubectl, str(views[0].owner)), selection


def _may_be_moving(view: from_resource.ReportedGroup) -> bool:
    """Return whether no member reports that it owns a group, although the last owner is alive."""
    return view.owner is None and view.record is not None and view.record.owner in view.living


def _views(kubectl: Kubectl, target: str | None) -> tuple[Selection, list[from_resource.ReportedGroup]]:
    """Return the selected groups as the status reports them. Raises CommandError if several clusters match."""
    clusters, errors = kubectl.clusters()
    views = {(view.cluster.metadata.name, view.spec.name): view for view in from_resource.views(clusters, None)}
    selection = select_in_resources(target, clusters, errors)
    selected = [pair for pair in views if selection.has(*pair)]
    if errors and selection.cluster is None:
        raise KubectlError(
            f"write CLUSTER/{target}, because an invalid VyosCluster may also have that group: {'; '.join(errors)}"
        )
    if len({cluster for cluster, _ in selected}) > 1:
        raise KubectlError(f"there are several groups {target}: name one of {', '.join(map('/'.join, selected))}")
    cluster, _ = selected[0]
    return Selection(cluster, selection.group), [views[pair] for pair in selected]
