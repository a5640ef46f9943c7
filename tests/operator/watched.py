"""The controllers with their cache, without an API server. A test shows them objects, and sees what they enqueue."""

from __future__ import annotations

from typing import Any

from vyos_operator.controllers.cluster import plan
from vyos_operator.controllers.cluster.observed import Plan, World
from vyos_operator.controllers.manager import Manager
from vyos_operator.kube import resources
from vyos_operator.kube.cache import Cache
from vyos_operator.kube.workqueue import WorkQueue
from vyos_operator.settings import Settings

from .worlds import NOW, Json, cluster, secret

OLD, YOUNG = "2026-11-24T10:00:00Z", "2026-11-24T11:00:00Z"


class _Recorder(WorkQueue):
    def __init__(self) -> None:
        super().__init__()
        self.names: set[str] = set()

    def enqueue(self, name: str, delay_s: float = 0) -> None:
        self.names.add(name)


class Watched(Cache):
    """The cache of an operator with these settings."""

    def __init__(self, operator_namespace: str = "release", agent_namespace: str = "agents", **settings: Any) -> None:
        super().__init__()
        self.manager = Manager(Settings(operator_namespace, agent_namespace, **settings), self, _Recorder)

    def news(self) -> set[str]:
        """Return what the controllers of clusters and of Services have enqueued since the last call."""
        names = set()
        for queue in (self.manager.clusters.queue, self.manager.services.queue):
            assert isinstance(queue, _Recorder)
            names |= queue.names
            queue.names.clear()
        return names

    def world(self, name: str) -> World:
        world = self.manager.clusters.world(name, NOW)
        assert world is not None
        return world

    def plan(self, name: str) -> Plan:
        """Plan a cluster, with the problems that the other controllers add."""
        assessment = plan.assess(self.world(name))
        return plan.plan_for(assessment, self.manager.clusters.review(assessment))


def body(name: str, *groups: Json, version: int = 1, created: str = OLD, uid: str = "", **more: Any) -> Json:
    """Return a VyosCluster as a watch shows it."""
    manifest = cluster(*groups, name=name, uid=uid or f"uid-of-{name}", **more)
    manifest["metadata"] |= {"resourceVersion": str(version), "creationTimestamp": created}
    return manifest


def child(of: Json, node: str, version: int = 1) -> Json:
    """Return the ConfigMap that the operator writes for a member."""
    other = Watched()
    other.put(resources.CLUSTERS, of)
    other.put(resources.SECRETS, secret(secret="x"))
    made = next(dict(b) for b in other.plan(of["metadata"]["name"]).apply if b["metadata"]["name"].endswith(f".{node}"))
    made["metadata"] |= {"uid": f"cm-{node}", "resourceVersion": str(version)}
    return made
