"""Why the pods of a workload do not start. `kubectl rollout status` says only that it waits."""

import contextlib
import json
import threading
from collections.abc import Iterator
from typing import NamedTuple

from hack.release.oci import Json
from testbed.shell import TestbedError, progress, run

POLL_S = 1.5
_STARTING = ("ContainerCreating", "PodInitializing")
"""The reasons for which a healthy container waits, also during a slow pull."""
_EVENTS = ("FailedCreate", "FailedMount", "FailedCreatePodSandBox", "NetworkNotReady")
"""The failures that only an Event shows."""
_PULL = (
    "if the registry needs a login, set imagePullSecrets in your values, and create that Secret in the namespace "
    "{namespace}; otherwise, check that the nodes reach and trust the registry (docs/install.md#registries)"
)
_DESCRIBE = "see `kubectl --namespace={namespace} describe {subject}`"
_FIXES = {
    "ErrImagePull": _PULL,
    "ImagePullBackOff": _PULL,
    "ErrImageNeverPull": "set {section}.image.pullPolicy to IfNotPresent",
    "CrashLoopBackOff": "see `kubectl --namespace={namespace} logs {subject} --all-containers --previous`",
    "Unschedulable": "check {section}.tolerations, {section}.nodeSelector, {section}.affinity and the free resources",
}
_AGENT_FIXES = _FIXES | {
    "FailedCreate": "admit these pods in the namespace {namespace}, or change agents.namespace or agents.priorityClass",
    "FailedMount": "check agents.paths and agents.hostServices, and these paths on the node",
}


class Obstacle(NamedTuple):
    """Why one pod of a workload does not start."""

    workload: str
    reason: str
    fact: str
    fix: str

    @property
    def text(self) -> str:
        """The line for the user."""
        return f"{self.fact}: {self.fix}"


@contextlib.contextmanager
def reporting(workloads: list[Json]) -> Iterator[None]:
    """Print each obstacle once during a `with` block. It must last for two polls, because many pass by themselves."""
    ended = threading.Event()

    def report() -> None:
        printed = set()
        previous: set[tuple[str, str]] = set()
        while not ended.wait(POLL_S):
            obstacles = find(workloads)
            for obstacle in obstacles:
                # The fix is compared, because a failing pull alternates between two reasons.
                has_lasted = (obstacle.workload, obstacle.fix) in previous
                if has_lasted and (obstacle.workload, obstacle.reason) not in printed and not ended.is_set():
                    printed.add((obstacle.workload, obstacle.reason))
                    progress(obstacle.text)
            previous = {(obstacle.workload, obstacle.fix) for obstacle in obstacles}

    threading.Thread(target=report, daemon=True).start()
    try:
        yield
    finally:
        ended.set()


def find(workloads: list[Json]) -> list[Obstacle]:
    """Return one obstacle for each workload and reason. Many nodes usually have the same."""
    obstacles: dict[tuple[str, str], Obstacle] = {}
    for workload in workloads:
        with contextlib.suppress(TestbedError):  # a failed request must not end the installation
            obstacles |= {(obstacle.workload, obstacle.reason): obstacle for obstacle in _of_workload(workload)}
    return list(obstacles.values())


def _of_workload(workload: Json) -> Iterator[Obstacle]:
    name = workload["metadata"]["name"]
    namespace = workload["metadata"]["namespace"]
    is_agent = workload["kind"] == "DaemonSet"
    common_labels = workload["spec"]["selector"]["matchLabels"].items() & workload["metadata"]["labels"].items()
    labels = ",".join(f"{key}={value}" for key, value in common_labels)
    objects = _get(namespace, "daemonsets,replicasets,pods", f"--selector={labels}")
    # Only an object's latest Event counts: after FailedMount, Pulling shows that the mount has worked.
    events = sorted(_get(namespace, "events"), key=lambda event: int(event["metadata"]["resourceVersion"]))
    latest_events = {event["involvedObject"].get("uid"): event for event in events}
    # A new pod of the operator may need the place of the one that it replaces.
    awaits_deletion = any("deletionTimestamp" in item["metadata"] for item in objects)

    for item in _of_newest_revision(name, objects):
        subject = f"{item['kind'].lower()}/{item['metadata']['name']}"
        for failure in _failures(item, latest_events.get(item["metadata"]["uid"], {})):
            reason = failure["reason"]
            if reason == "Unschedulable" and awaits_deletion:
                continue
            message = " ".join(failure.get("message", "").split())
            details = f"{reason}: {message}" if message else reason
            verb = "does not start" if item["kind"] == "Pod" else "cannot create its pods"
            fix = (_AGENT_FIXES if is_agent else _FIXES).get(reason, _DESCRIBE)
            fix = fix.format(namespace=namespace, subject=subject, section="agents" if is_agent else "operator")
            yield Obstacle(name, reason, f"{subject} {verb} ({details})", fix)


def _of_newest_revision(name: str, objects: list[Json]) -> Iterator[Json]:
    """Yield the DaemonSet or the newest ReplicaSet, and its pods. Older pods may have a fault that is now corrected."""
    controllers = [item for item in objects if item["kind"] == "ReplicaSet" or item["metadata"]["name"] == name]
    controllers.sort(key=lambda item: int(_annotation(item, "deployment.kubernetes.io/revision") or 0))
    newest = controllers[-1:]
    yield from newest

    uids = {controller["metadata"]["uid"] for controller in newest}
    # A ReplicaSet has pods of one revision, but a DaemonSet numbers its revisions in a label of the pods.
    generations = {"", *(_annotation(controller, "deprecated.daemonset.template.generation") for controller in newest)}
    for pod in (item for item in objects if item["kind"] == "Pod"):
        metadata = pod["metadata"]
        owners = {owner["uid"] for owner in metadata.get("ownerReferences", ())}
        is_newest = owners <= uids and metadata["labels"].get("pod-template-generation", "") in generations
        if is_newest and "deletionTimestamp" not in metadata:
            yield pod


def _failures(item: Json, latest_event: Json) -> Iterator[Json]:
    """Yield the conditions, container states and Events that keep pods from starting. Each has a reason."""
    status = item.get("status", {})
    if latest_event.get("reason") in _EVENTS and status.get("phase") != "Running":
        yield latest_event
    yield from (condition for condition in status.get("conditions", ()) if condition.get("reason") == "Unschedulable")
    for container in (*status.get("initContainerStatuses", ()), *status.get("containerStatuses", ())):
        waiting = container.get("state", {}).get("waiting", {})
        if waiting.get("reason") not in (None, *_STARTING):
            yield waiting


def _annotation(item: Json, key: str) -> str:
    return str(item["metadata"].get("annotations", {}).get(key, ""))


def _get(namespace: str, *arguments: str) -> list[Json]:
    listed = run("kubectl", f"--namespace={namespace}", "get", *arguments, "--output=json", "--request-timeout=10s")
    return list(json.loads(listed)["items"])
