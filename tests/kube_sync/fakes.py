"""Fakes: an API in memory, and small configurations."""

from __future__ import annotations

import asyncio
import copy
import dataclasses
import itertools
import json
import re
from collections.abc import AsyncIterator, Mapping
from pathlib import Path
from typing import Any

from vyos_agent.kube_sync import desired
from vyos_agent.kube_sync.api.kube_client import (
    ApiProblem,
    ClusterEvent,
    Counts,
    NoSuchCluster,
    WatchedKind,
    WatchedObject,
)
from vyos_api import names
from vyos_api.agent import node_config
from vyos_api.keys import sealed_keys
from vyos_api.keys.key_set import KEY_BYTES, HeartbeatKey, KeySet

NODE = "node1"
PRIVATE_KEY = sealed_keys.new_private_key()
PUBLIC_KEY = sealed_keys.public_key(PRIVATE_KEY)
_versions = itertools.count(1)
CONTRACT = Path(__file__).parents[2] / "docs/control-socket.md"


def config(
    cluster: str = "edge",
    *,
    uid: str = "uid-1",
    generation: int = 1,
    node: str = NODE,
    groups: Mapping[str, tuple[str, ...]] | None = None,
) -> node_config.NodeConfig:
    """Return a NodeConfig. Groups are given as name: members."""
    return node_config.NodeConfig(
        cluster=cluster,
        uid=uid,
        generation=generation,
        node=node,
        interfaces=("eth0",),
        keepalive_ms=200,
        dead_ms=1000,
        monitor_dead_ms=1000,
        init_dead_ms=2000,
        mcast_group="239.251.252.253",
        port=694,
        ttl=1,
        announcements=node_config.Announcements(),
        groups=tuple(
            node_config.Group(
                name=name,
                members=members,
                auto_failback=False,
                failback_delay_ms=1000,
                addresses=(node_config.Address("192.168.0.123", 24, "eth0"),),
            )
            for name, members in (groups or {"g1": ("node1", "node2")}).items()
        ),
    )


def keys(uid: str = "uid-1", fill: int = 7) -> KeySet:
    """Return a KeySet with one key."""
    return KeySet(uid, (HeartbeatKey(1, "send", bytes([fill]) * KEY_BYTES),))


def config_map(member_config: node_config.NodeConfig) -> dict[str, Any]:
    """Return the ConfigMap that the operator writes for a NodeConfig."""
    return {
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "metadata": {
            "name": names.config_map(member_config.cluster, member_config.node),
            "labels": {names.LABEL_CLUSTER: member_config.cluster, names.LABEL_NODE: names.short(member_config.node)},
            "annotations": {names.ANNOTATION_NODE: member_config.node},
        },
        "data": {names.CONFIG_KEY: node_config.to_json(member_config)},
    }


def entry(member_config: node_config.NodeConfig, its_keys: KeySet) -> desired.ClusterRequest:
    """Return both as kube-sync reads them from the ConfigMap."""
    written = config_map(member_config)
    config = desired.config_of(written["metadata"]["labels"], written["data"], member_config.node)
    assert isinstance(config, desired.PartialNodeConfig), config
    sealed = {names.SEALED_KEYS_KEY: sealed_keys.seal(its_keys, member_config.node, PUBLIC_KEY, "1")}
    read = desired.keys_of(config, sealed, PRIVATE_KEY)
    assert isinstance(read, desired.Keys), read
    return desired.ClusterRequest(config, read)


def vyos_cluster(member_config: node_config.NodeConfig, status: Mapping[str, Any] | None = None) -> dict[str, Any]:
    """Return the VyosCluster that belongs to a NodeConfig."""
    return {
        "metadata": {
            "name": member_config.cluster,
            "uid": member_config.uid,
            "generation": member_config.generation,
            "resourceVersion": str(next(_versions)),
        },
        "spec": {
            "groups": [
                {"name": g.name, "primary": g.members[0], "secondaries": g.members[1:]} for g in member_config.groups
            ]
        },
        **({"status": dict(status)} if status else {}),
    }


def documented_metrics() -> dict[str, Any]:
    """Return the documented answer to a `metrics` request (docs/control-socket.md)."""
    text = CONTRACT.read_text().split("## metrics")[1].split("```text\n")[1].split("```")[0]
    metrics: dict[str, Any] = json.loads(re.sub(r"\s+# .*", "", text))
    return metrics


class FakeApi:
    """The part of `Api` that kube-sync's loops use, in memory.

    It validates nothing. `down` makes every request fail. Like the operator, it encrypts the heartbeat keys for the
    public key in a status entry.
    """

    def __init__(self) -> None:
        self.clusters: dict[str, dict[str, Any]] = {}
        self.down = False
        self.refuse: dict[str, ApiProblem] = {}
        """By field manager: the error with which its applies are refused."""
        self.applied: list[tuple[str, str, dict[str, Any]]] = []
        """Every successful apply: cluster, manager, entry."""
        self.requests = 0
        self.renewals = 0
        self.conflicts = 0
        self.version = "1"
        """The resource version of lists."""
        self.counts = Counts()
        self.cluster_events: asyncio.Queue[ClusterEvent] = asyncio.Queue()
        """What the watch of a cluster receives. Only tests add events."""
        self._keys: dict[str, KeySet] = {}
        self._objects: dict[WatchedKind, dict[str, WatchedObject]] = {k: {} for k in WatchedKind}
        self._events: dict[WatchedKind, list[asyncio.Queue[tuple[str, WatchedObject]]]] = {k: [] for k in WatchedKind}

    def put(self, manifest: Mapping[str, Any]) -> None:
        """Create or replace a ConfigMap."""
        kind = WatchedKind(manifest["kind"])
        meta = manifest["metadata"]
        owner = self.clusters.get(meta["labels"][names.LABEL_CLUSTER], {}).get("metadata", {}).get("uid", "")
        watched = WatchedObject(meta["name"], meta["labels"], manifest["data"], owner=owner)
        self._objects[kind][watched.name] = watched
        self._tell(kind, "MODIFIED", watched)
        self._seal(watched.labels[names.LABEL_CLUSTER])

    def delete(self, manifest: Mapping[str, Any]) -> None:
        """Delete a ConfigMap."""
        kind = WatchedKind(manifest["kind"])
        self._tell(kind, "DELETED", self._objects[kind].pop(manifest["metadata"]["name"]))

    def add(
        self, member_config: node_config.NodeConfig, status: Mapping[str, Any] | None = None, fill: int = 7
    ) -> None:
        """Create or edit a cluster: the resource, this node's ConfigMap, and the keys."""
        status = status or self.clusters.get(member_config.cluster, {}).get("status")
        self.clusters[member_config.cluster] = vyos_cluster(member_config, status)
        self.put(config_map(member_config))
        self.give_keys(member_config.cluster, keys(member_config.uid, fill))

    def give_keys(self, cluster: str, its_keys: KeySet) -> None:
        """Add keys to this node's ConfigMap, now or when its public key is in the status."""
        self._keys[cluster] = its_keys
        self._seal(cluster)

    def _seal(self, cluster: str) -> None:
        watched = self._objects[WatchedKind.CONFIG_MAP].get(names.config_map(cluster, NODE))
        status = self.clusters.get(cluster, {}).get("status", {})
        public_key = next((n.get("publicKey") for n in status.get("nodes", []) if n["name"] == NODE), None)
        if watched is not None and cluster in self._keys and public_key is not None:
            text = sealed_keys.seal(self._keys[cluster], NODE, public_key, "1")
            watched = dataclasses.replace(watched, data={**watched.data, names.SEALED_KEYS_KEY: text})
            self._objects[WatchedKind.CONFIG_MAP][watched.name] = watched
            self._tell(WatchedKind.CONFIG_MAP, "MODIFIED", watched)

    def remove(self, member_config: node_config.NodeConfig) -> None:
        """Delete a cluster with its children, as the garbage collector does."""
        del self.clusters[member_config.cluster]
        self.delete(config_map(member_config))

    def entries(self, manager: str) -> list[dict[str, Any]]:
        """Return the entries that a field manager applied."""
        return [entry for _, m, entry in self.applied if m == manager]

    def status(self, cluster: str) -> dict[str, Any]:
        """Return the status of a cluster."""
        status: dict[str, Any] = self.clusters[cluster].setdefault("status", {})
        return status

    async def list(self, kind: WatchedKind) -> tuple[str, dict[str, WatchedObject]]:
        self._check()
        return self.version, dict(self._objects[kind])

    async def watch(self, kind: WatchedKind, version: str, timeout_s: int) -> AsyncIterator[tuple[str, WatchedObject]]:
        queue: asyncio.Queue[tuple[str, WatchedObject]] = asyncio.Queue()
        self._events[kind].append(queue)
        try:
            while True:
                yield await queue.get()
                self._check()
        finally:
            self._events[kind].remove(queue)

    async def watch_cluster(self, name: str) -> AsyncIterator[ClusterEvent]:
        while True:
            yield await self.cluster_events.get()

    async def cluster(self, name: str) -> Mapping[str, Any]:
        self._check()
        if name not in self.clusters:
            raise NoSuchCluster(name)
        return copy.deepcopy(self.clusters[name])

    async def apply_status(self, name: str, manager: str, document: Mapping[str, Any]) -> Mapping[str, Any]:
        self._check()
        if name not in self.clusters:
            raise NoSuchCluster(name)
        if manager in self.refuse:
            raise self.refuse[manager]
        metadata = self.clusters[name]["metadata"]
        if document["metadata"].get("resourceVersion", metadata["resourceVersion"]) != metadata["resourceVersion"]:
            self.conflicts += 1
            raise ApiProblem("the object has been modified", 409)
        metadata["resourceVersion"] = str(next(_versions))
        ((field, (entry,)),) = copy.deepcopy(document["status"]).items()
        listed = self.status(name).setdefault(field, [])
        known = {e.get("publicKey") for e in listed}
        self.status(name)[field] = [*(e for e in listed if e["name"] != entry["name"]), entry]
        self.applied.append((name, manager, copy.deepcopy(entry)))
        if field == "nodes" and entry["publicKey"] not in known:
            self._seal(name)
        return copy.deepcopy(self.clusters[name])

    async def renew_agent_lease(self, node: str) -> None:
        self.renewals += 1

    def is_watched(self, kind: WatchedKind) -> bool:
        return bool(self._events[kind])

    def _tell(self, kind: WatchedKind, event: str, watched: WatchedObject) -> None:
        for queue in self._events[kind]:
            queue.put_nowait((event, watched))

    def _check(self) -> None:
        self.requests += 1
        if self.down:
            raise ApiProblem("down", None)
