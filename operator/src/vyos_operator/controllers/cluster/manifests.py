"""Builds the objects that the operator writes, reads them back, and compares them with existing ones. Pure."""

from __future__ import annotations

import base64
import datetime
import hashlib
import ipaddress
from collections.abc import Collection, Mapping
from typing import Any

from vyos_api import names
from vyos_api.agent.node_config import NodeConfig, from_json, to_json
from vyos_api.keys.key_set import KeySet
from vyos_api.runtime.times import micro_timestamp
from vyos_operator.kube import resources
from vyos_operator.kube.resources import Body

LABELED_GROUPS = f"{names.GROUP}/labeled-groups"
"""Annotation of a ConfigMap: the groups with labelOwner, separated by commas."""
ON_CORDON = f"{names.GROUP}/on-cordon"
"""Annotation of a ConfigMap: the value of spec.onCordon."""
REMOVED_AT = f"{names.GROUP}/removed-at"
"""Annotation of a departing node's ConfigMap: when it first got a configuration that does not list the node."""
EVENT_NOTE_BYTES = 1024
"""The API server's limit for the note of an Event."""


def config_map(config: NodeConfig, namespace: str) -> Body:
    """Build the ConfigMap with the configuration of a member."""
    labels = {names.LABEL_CLUSTER: config.cluster, names.LABEL_NODE: names.short(config.node)}
    meta = _child(names.config_map(config.cluster, config.node), namespace, config.cluster, config.uid, labels)
    meta["annotations"] = {names.ANNOTATION_NODE: config.node}
    data = {names.CONFIG_KEY: to_json(config)}
    return {**resources.CONFIG_MAPS.type_meta, "metadata": meta, "data": data}


def config_of(config_map: Body) -> NodeConfig | None:
    """Return the configuration in a ConfigMap; None if it is unreadable or has an invalid address."""
    try:
        config = from_json(NodeConfig, (config_map.get("data") or {}).get(names.CONFIG_KEY, ""))
        for group in config.groups:
            for address in group.addresses:
                ipaddress.ip_address(address.ip)
    except ValueError:  # includes ConfigError
        return None
    return config


def cluster_of(config_map: Body) -> str | None:
    """Return the cluster that the label of a ConfigMap names."""
    labels: Mapping[str, str] = config_map["metadata"].get("labels") or {}
    return labels.get(names.LABEL_CLUSTER)


def uid_of(body: Body) -> str:
    """Return the uid of an object."""
    return str(body["metadata"].get("uid", ""))


def with_spec_facts(config_map: Body, labeled: Collection[str], on_cordon: str) -> Body:
    """Annotate a member's ConfigMap with the fields that only the operator needs, after a rejected edit."""
    meta = config_map["metadata"]
    annotations = {**meta["annotations"], ON_CORDON: on_cordon}
    if labeled:
        annotations[LABELED_GROUPS] = ",".join(labeled)
    return {**config_map, "metadata": {**meta, "annotations": annotations}}


def removed_at(config_map: Body | None) -> str | None:
    """Return the annotation REMOVED_AT of a ConfigMap; None if it has none."""
    annotations: Mapping[str, str] = (config_map or {}).get("metadata", {}).get("annotations") or {}
    return annotations.get(REMOVED_AT)


def with_removed_at(config_map: Body, timestamp: str) -> Body:
    """Annotate the ConfigMap of a departing node with the time of its removal."""
    meta = config_map["metadata"]
    return {**config_map, "metadata": {**meta, "annotations": {**meta["annotations"], REMOVED_AT: timestamp}}}


def inherit(body: Body, cluster: Body) -> Body:
    """Return an object with the labels and annotations of its cluster.

    Keys with a prefix are omitted, because tools such as Argo CD, Flux and Helm use them to mark the objects that they
    manage, and delete marked objects that are not in Git.
    """
    meta = dict(body["metadata"])
    for kind in ("labels", "annotations"):
        copied = {key: text for key, text in (cluster["metadata"].get(kind) or {}).items() if "/" not in key}
        if copied:
            meta[kind] = copied | (meta.get(kind) or {})
    return {**body, "metadata": meta}


def with_sealed_keys(config_map: Body, text: str) -> Body:
    """Return a new or existing ConfigMap with the encrypted heartbeat keys of its member."""
    ours = ("name", "namespace", "labels", "annotations", "ownerReferences")
    meta = {key: value for key, value in config_map["metadata"].items() if key in ours}
    data = {**(config_map.get("data") or {}), names.SEALED_KEYS_KEY: text}
    return {**resources.CONFIG_MAPS.type_meta, "metadata": meta, "data": data}


def key_secret(cluster: str, keys: KeySet, namespace: str) -> Body:
    """Build the Secret with the heartbeat keys of a cluster, which only the operator reads."""
    meta = _child(names.key_secret(cluster), namespace, cluster, keys.uid, {names.LABEL_CLUSTER: cluster})
    data = {names.KEYS_KEY: base64.b64encode(to_json(keys).encode()).decode()}
    return {**resources.SECRETS.type_meta, "metadata": meta, "type": names.SECRET_TYPE, "data": data}


def witness_lease(config: NodeConfig, namespace: str) -> Body:
    """Build the witness Lease. The agents write its spec, and must not change its metadata."""
    name = names.witness_lease(config.cluster)
    meta = _child(name, namespace, config.cluster, config.uid, {names.LABEL_CLUSTER: config.cluster})
    meta["annotations"] = {
        names.ANNOTATION_MEMBERS: ",".join(config.members),
        names.ANNOTATION_GENERATION: str(config.generation),
    }
    return {**resources.LEASES.type_meta, "metadata": meta}


def agent_lease(node: str, node_uid: str, namespace: str) -> Body:
    """Build the Lease that only this node's agent may renew. It serves all clusters, and is deleted with the Node."""
    meta = {
        "name": names.agent_lease(node),
        "namespace": namespace,
        "labels": {names.LABEL_CLUSTER: "", names.LABEL_NODE: names.short(node)},
        "annotations": {names.ANNOTATION_MEMBERS: node},
        "ownerReferences": [{**resources.NODES.type_meta, "name": node, "uid": node_uid}],
    }
    return {**resources.LEASES.type_meta, "metadata": meta}


def node_of_lease(lease: Body) -> str | None:
    """Return the node of an agent's Lease; None for another Lease."""
    node: str = (lease["metadata"].get("annotations") or {}).get(names.ANNOTATION_MEMBERS, "")
    return node if lease["metadata"]["name"] == names.agent_lease(node) else None


def event_about(
    regarding: Mapping[str, str],
    *identity: str,
    now: datetime.datetime,
    instance: str,
    reason: str,
    note: str,
    warning: bool,
    action: str = "",
) -> Body:
    """Build an Event about an object. Its name is derived from `identity`, so that no Event is created twice."""
    digest = hashlib.sha256("\0".join((regarding["uid"], *identity)).encode()).hexdigest()[:16]
    truncated = note.encode()[:EVENT_NOTE_BYTES].decode(errors="ignore")
    namespace = regarding.get("namespace", resources.EVENT_NAMESPACE)
    return {
        **resources.EVENTS.type_meta,
        "metadata": {"name": f"{regarding['name']}.{digest}", "namespace": namespace},
        "eventTime": micro_timestamp(now),
        "reportingController": resources.EVENT_REPORTER,
        "reportingInstance": instance,
        "regarding": regarding,
        "type": "Warning" if warning else "Normal",
        "action": action or reason,
        "reason": reason,
        "note": truncated,
    }


def with_resource_version(wanted: Body, existing: Body | None) -> Body:
    """Add the version of the existing object, so that the API server does not overwrite a newer one.

    Another operator may have become the leader and changed the object before this process noticed.
    """
    version = existing["metadata"].get("resourceVersion") if existing is not None else None
    return wanted if version is None else {**wanted, "metadata": {**wanted["metadata"], "resourceVersion": version}}


def has_fields(wanted: Any, existing: Any) -> bool:
    """Return whether an object has all wanted fields. Additional ones are ignored."""
    if isinstance(wanted, Mapping):
        if not isinstance(existing, Mapping):
            return False
        return all(key in existing and has_fields(wanted[key], existing[key]) for key in wanted)
    if isinstance(wanted, list):  # ownerReferences is the only list
        if not isinstance(existing, list):
            return False
        return all(any(has_fields(reference, present) for present in existing) for reference in wanted)
    return bool(wanted == existing)


def _child(name: str, namespace: str, cluster: str, uid: str, labels: dict[str, str]) -> dict[str, Any]:
    """Return the metadata of an object that the garbage collector deletes with its VyosCluster."""
    identity = {"name": cluster, "uid": uid}
    owner = {**resources.CLUSTERS.type_meta, **identity, "controller": True, "blockOwnerDeletion": False}
    return {"name": name, "namespace": namespace, "labels": labels, "ownerReferences": [owner]}
