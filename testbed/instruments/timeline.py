"""What happened to pods, in the order of time. It shows at which pod and step a rollout has stopped."""

from collections.abc import Iterable, Iterator
from typing import Any

from testbed.api import Cluster

LAST_EVENTS = 40
"""Events for each namespace: enough for a rollout on three nodes. Older ones belong to earlier tests."""


def of_pods(kubernetes: Cluster, namespaces: Iterable[str]) -> list[str]:
    """Return lines with a time (UTC), an object and what happened. Raises TestbedError.

    Deleted pods appear only with their Events.
    """
    entries: list[tuple[str, str, str]] = []
    for namespace in namespaces:
        for pod in kubernetes.read(f"/api/v1/namespaces/{namespace}/pods")["items"]:
            name = f"{pod['metadata']['name']} on {pod['spec'].get('nodeName', 'no node')}"
            entries += [(time, name, what) for time, what in _steps(pod) if time]
        events = kubernetes.read(f"/api/v1/namespaces/{namespace}/events")["items"]
        entries += sorted(map(_event, events))[-LAST_EVENTS:]
    return [f"{time} {name}: {what}" for time, name, what in sorted(entries, key=lambda entry: entry[0])]


def _steps(pod: dict[str, Any]) -> Iterator[tuple[str | None, str]]:
    """Yield the times in a pod, each with its meaning. The time is None for what has not happened."""
    created = pod["metadata"]["creationTimestamp"]
    yield created, "created"
    yield pod["metadata"].get("deletionTimestamp"), "is being deleted; its grace period ends"
    for condition in pod["status"].get("conditions", ()):
        if condition["type"] == "Ready":
            yield condition["lastTransitionTime"], f"Ready={condition['status']} {condition.get('message', '')}"
    for container in (*pod["status"].get("initContainerStatuses", ()), *pod["status"].get("containerStatuses", ())):
        name = container["name"]
        for kind, state in (*container["lastState"].items(), *container["state"].items()):
            yield state.get("startedAt"), f"{name} started"
            yield state.get("finishedAt"), f"{name} ended with exit code {state.get('exitCode')}"
            if kind == "waiting":  # this state has no time
                yield created, f"{name} is still waiting: {state.get('reason')}"


def _event(event: dict[str, Any]) -> tuple[str, str, str]:
    time = event.get("lastTimestamp") or event["metadata"]["creationTimestamp"]
    return time, event["involvedObject"]["name"], f"{event.get('reason')}: {event.get('message')}"
