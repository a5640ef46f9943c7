"""Determines from the pods and Nodes whether the agent of each member runs. Pure.

This adds what agents cannot report: the death of the last agent, and Nodes without an agent. Reports of agents
(`vyos_api.status.member_liveness`) take precedence, because Kubernetes notices a power failure only after
--node-monitor-grace-period (40 s), and because an agent that Kubernetes cannot see may still be running.

An agent is usually one pod with two containers. If the daemon runs in a static pod, kube-sync has a pod of its own, and
each has only one container. Results are an `Absence`, or None if the agent works. An absence is `dead` if the daemon
cannot be running. Otherwise, the member may still own groups.
"""

from __future__ import annotations

import dataclasses
import datetime
from collections.abc import Collection, Iterable, Mapping

from vyos_api import names
from vyos_operator.controllers.cluster.observed import Absence, World
from vyos_operator.kube.resources import Body

HEARTBEAT = "heartbeat"
"""The container that sends heartbeats and owns groups."""
KUBE_SYNC = "kube-sync"
"""The container that reports to the API server. Without it, the agent still owns groups."""
CHECK_POD = "check its pod with kubectl describe and kubectl logs"
CRASH_LOOP_WINDOW = datetime.timedelta(minutes=10)
"""The kubelet delays the restart of a container that ran for less than this (twice its longest delay)."""
NODE_FAILURE_REASONS = ("Unknown", "ContainerStatusUnknown")
"""The reasons that containerd and the kubelet give for a container that ended with its node, as in a loss of power."""
NO_NODE = Absence("is not a Node of this Kubernetes cluster", "correct the name, or add the Node", dead=False)
SILENT_NODE = Absence(
    "has a kubelet that does not report", "check the Node and its connection to the API server", dead=False
)
EXPIRED_LEASE = Absence(
    "has an agent that has stopped reporting",
    "see the log of its kube-sync container, which needs the rules of kube-proxy unless agents.apiServer is set",
    dead=False,
)
UNREADABLE_ENTRY = Absence(
    "has an entry in status.nodes that cannot be read", "check its clock and the version of its agent", dead=False
)
NO_POD = Absence(
    "has no agent pod",
    "check the nodeSelector, tolerations and Events of the agents' DaemonSet (kubectl describe), or name another Node",
    dead=True,
)
NO_DAEMON_SET = Absence(
    "has no agent pod, and neither has any other Node",
    "see the Events of the agents' DaemonSet (kubectl describe); if it does not exist, helm upgrade restores it",
    dead=True,
)
RESTARTING = Absence("has an agent that is starting or restarting", f"if this lasts, {CHECK_POD}", dead=True)
STARTING_REASONS = ("Pending", "ContainerCreating", "PodInitializing")
MISSING_CONTAINER = {
    HEARTBEAT: Absence("has no static pod with the daemon", "put its file into the kubelet's directory", dead=True),
    KUBE_SYNC: Absence(
        "has a static pod, but no kube-sync",
        f"set agents.staticPods.enabled in the chart, and label the Node {names.LABEL_HEARTBEAT}=static",
        dead=False,
    ),
}
"""What to report if a Node with a static pod lacks one of its two agent pods, by the missing container."""


def sole_container(pod: Body) -> str | None:
    """Return the agent's only container in a pod: HEARTBEAT (a static pod) or KUBE_SYNC; None if it has both."""
    containers = [container.get("name") for container in (pod.get("spec") or {}).get("containers") or ()]
    parts = [name for name in (HEARTBEAT, KUBE_SYNC) if name in containers]
    return parts[0] if len(parts) == 1 else None


def agents(pods: Collection[tuple[str | None, Absence | None]]) -> list[Absence | None]:
    """Return why each agent on a Node is unavailable, or None. A static pod and its kube-sync are one agent.

    `pods` has the results of `sole_container` and `of_pod` for each pod on the Node.
    """
    whole = [absence for part, absence in pods if part is None]
    if len(whole) == len(pods):
        return whole
    for name, missing in MISSING_CONTAINER.items():
        of_container = [absence for part, absence in pods if part == name]
        absence = of_node(of_container) if of_container else missing
        if absence is not None:
            return [*whole, absence]
    return [*whole, None]


def of_pod(pod: Body) -> Absence | None:
    """Return why the agent in a pod does not run or cannot report; None if its containers are running."""
    status = pod.get("status") or {}
    phase = status.get("phase") or "Pending"
    restarts = "deletionTimestamp" not in pod["metadata"]
    if phase in ("Failed", "Succeeded"):
        why = f"has an agent pod that ended ({status.get('reason') or phase})"
        return Absence(why, CHECK_POD, dead=True) if restarts else RESTARTING

    containers = {entry.get("name"): entry for entry in status.get("containerStatuses") or ()}
    only = sole_container(pod)
    expected = [only] if only else [HEARTBEAT, KUBE_SYNC]
    for container in expected:
        container_status = containers.get(container, {})
        state = container_status.get("state") or {}
        # The daemon's first restart is immediate. In a crash loop, its last report is old until it is ready again.
        may_loop = container == KUBE_SYNC or container_status.get("restartCount", 0) > 1
        if may_loop and restarts and (end := _crash(container_status, status)) is not None:
            why = end.get("reason") or f"exit code {end.get('exitCode')}"
            text = f"has an agent whose {container} container crashes ({why})"
            return Absence(text, CHECK_POD, dead=container == HEARTBEAT)
        # A container that has ended is restarted immediately, or is soon reported as waiting.
        counts_as_running = "running" in state or ("terminated" in state and restarts)
        if not counts_as_running:
            why = next((details["reason"] for details in state.values() if details and details.get("reason")), phase)
            if why in STARTING_REASONS or "terminated" in state:
                return dataclasses.replace(RESTARTING, dead=container == HEARTBEAT)
            text = f"has an agent whose {container} container is not running ({why})"
            return Absence(text, CHECK_POD, dead=container == HEARTBEAT)
    return None


def of_node(pods: Collection[Absence | None]) -> Absence | None:
    """Return why a Node's agent is unavailable, or None. Use the healthiest pod, as an old pod may be terminating."""
    absent = [absence for absence in pods if absence is not None]
    if len(absent) < len(pods):
        return None
    return min(absent, key=lambda absence: absence.dead, default=NO_POD)  # False sorts first


def absences(members: Iterable[str], world: World) -> dict[str, Absence]:
    """Return the members whose agent does not run or cannot report."""
    without_pod = NO_POD if world.agents else NO_DAEMON_SET
    if world.pod_rejection:
        why = f"has no agent pod, and the API server rejects the DaemonSet's pods ({world.pod_rejection})"
        without_pod = Absence(why, "admit them in the agents' namespace", dead=True)
    by_member: dict[str, Absence] = {}
    for member in members:
        if member not in world.nodes:
            by_member[member] = NO_NODE
        elif member in world.lost:
            by_member[member] = SILENT_NODE
        elif member not in world.agents and (labels := " ".join(world.missing_labels.get(member, ()))):
            fix = f"to match the agents' nodeSelector, run `kubectl label --overwrite node {member} {labels}`"
            by_member[member] = Absence(NO_POD.why, fix, dead=True)
        elif absence := world.agents.get(member, without_pod):
            by_member[member] = absence
    return by_member


def ignored(members: Collection[str], absent: Mapping[str, Absence]) -> dict[str, str]:
    """Return the members whose last report is ignored, with the reason.

    The last report of an agent that may be running is used as long as any member's agent can report.
    """
    nobody = len(absent) == len(members)
    return {member: absence.sentence(member) for member, absence in absent.items() if absence.dead or nobody}


def _crash(container: Body, pod_status: Body) -> Body | None:
    """Return the termination of a container that crashed soon after its start and has not been ready since.

    This makes a crash loop one continuous absence, instead of a new one after each restart.
    """
    states = (container.get(key) or {} for key in ("state", "lastState"))
    ended = next((state["terminated"] for state in states if state.get("terminated")), None)
    if ended is None or container.get("ready"):
        return None
    # The kubelet shows a termination for ever. If the readiness has changed since the restart, the container was ready.
    restarted_at = ((container.get("state") or {}).get("running") or {}).get("startedAt")
    conditions = {condition["type"]: condition for condition in pod_status.get("conditions") or ()}
    changed_at = conditions.get("ContainersReady", {}).get("lastTransitionTime") or ""
    if restarted_at and changed_at > restarted_at:  # the fixed format makes times comparable as text
        return None
    if not ended.get("exitCode") or ended.get("reason") in NODE_FAILURE_REASONS:
        return None
    try:
        started = datetime.datetime.fromisoformat(ended.get("startedAt") or "")
        finished = datetime.datetime.fromisoformat(ended.get("finishedAt") or "")
    except ValueError:
        return None
    return ended if finished - started < CRASH_LOOP_WINDOW else None
