"""Determine the clusters that the daemon must serve, from the API's objects and the running clusters.

`configure` sends the full set: the daemon releases every cluster that is not in it. Missing or unreadable objects must
therefore never remove a cluster. It is removed only if the API server reports that it was deleted or that this node is
no longer a member. Until that is known, it keeps running unchanged.

Only the daemon validates a NodeConfig and its KeySet. This process passes their JSON on as the operator wrote it, and
reads the few fields that it needs, so a new field needs no change here.
"""

from __future__ import annotations

import dataclasses
import json
from collections.abc import Collection, Mapping
from typing import Any, TypeVar

import msgspec

from vyos_agent.kube_sync.status import status_entries
from vyos_api import names
from vyos_api.keys import sealed_keys


class PartialGroup(msgspec.Struct, frozen=True):
    """A group in a NodeConfig."""

    name: str
    members: tuple[str, ...]


class PartialNodeConfig(msgspec.Struct, frozen=True):
    """A NodeConfig: the fields that this process needs, and its whole JSON."""

    cluster: str
    uid: str
    generation: int
    node: str
    groups: tuple[PartialGroup, ...]
    quorum: str = "None"
    raw: Any = None


class Keys(msgspec.Struct, frozen=True):
    """The whole JSON of a KeySet, which contains secrets."""

    raw: Any = None

    def __repr__(self) -> str:
        return "Keys()"


T = TypeVar("T", PartialNodeConfig, Keys)


@dataclasses.dataclass(frozen=True, slots=True)
class ClusterRequest:
    """One cluster as sent to the daemon. Without keys, the daemon leaves the cluster unchanged."""

    config: PartialNodeConfig
    keys: Keys | None


@dataclasses.dataclass(frozen=True, slots=True)
class Known:
    """A running cluster. `entry` is what this process sent for it, if anything."""

    uid: str
    entry: ClusterRequest | None


@dataclasses.dataclass(frozen=True, slots=True)
class Desired:
    """The clusters to send to the daemon, and the problems with their ConfigMaps."""

    entries: tuple[ClusterRequest, ...]
    ask: frozenset[tuple[str, str]]
    """The running clusters without a ConfigMap, as (cluster, uid). The caller must check whether they were deleted."""
    problems: Mapping[str, str]
    """Why a cluster is not served as configured in the API, by cluster."""


def config_of(labels: Mapping[str, str], data: Mapping[str, str], node: str) -> PartialNodeConfig | str:
    """Return the NodeConfig in a ConfigMap, or why it cannot be used."""
    if names.CONFIG_KEY not in data:
        return f"its ConfigMap has no {names.CONFIG_KEY}"
    config = _read(names.CONFIG_KEY, data[names.CONFIG_KEY], PartialNodeConfig)
    if isinstance(config, str):
        return config
    if config.node != node:
        return f"{names.CONFIG_KEY}: is for node {config.node!r}, and this is {node!r}"
    if config.cluster != (label := labels.get(names.LABEL_CLUSTER)):
        return f"{names.CONFIG_KEY}: belongs to cluster {config.cluster!r}, but is labeled {label!r}"
    return config


def keys_of(config: PartialNodeConfig, data: Mapping[str, str], private_key: bytes) -> Keys | str:
    """Return the KeySet in a ConfigMap, or why it cannot be used. The reason never quotes secret data."""
    if names.SEALED_KEYS_KEY not in data:
        return "the operator has not added the heartbeat keys to its ConfigMap yet"
    try:
        decrypted = sealed_keys.unseal(data[names.SEALED_KEYS_KEY], config.uid, config.node, private_key)
    except sealed_keys.SealedKeysError as error:
        return f"{names.SEALED_KEYS_KEY}: {error}"
    return _read(names.SEALED_KEYS_KEY, decrypted, Keys)


def desired(
    configs: Mapping[str, PartialNodeConfig | str],
    keys: Mapping[str, Keys | str],
    known: Mapping[str, Known],
    gone: Collection[tuple[str, str]],
) -> Desired:
    """Determine what the daemon must serve. `known` clusters are running; `gone` has (cluster, uid) of deleted ones.

    A string in `configs` or `keys` says why that part of the cluster's ConfigMap cannot be used.
    """
    entries: list[ClusterRequest] = []
    ask: set[tuple[str, str]] = set()
    problems: dict[str, str] = {}
    for cluster in sorted({*configs, *known}):
        config = configs.get(cluster)
        its_keys = keys.get(cluster, "")
        runs = known.get(cluster)
        if isinstance(config, PartialNodeConfig):
            if isinstance(its_keys, Keys):
                entries.append(ClusterRequest(config, its_keys))
            else:
                entries.append(ClusterRequest(config, None))
                problems[cluster] = its_keys
            continue

        # The ConfigMap is invalid or missing.
        if config is not None:
            problems[cluster] = config
        if runs is None or (cluster, runs.uid) in gone:
            continue
        if config is None:
            problems[cluster] = "its ConfigMap is missing"
            ask.add((cluster, runs.uid))
        entries.append(runs.entry or _unchanged(cluster, runs.uid))
    return Desired(tuple(entries), frozenset(ask), problems)


def _unchanged(cluster: str, uid: str) -> ClusterRequest:
    """Return a request to keep a cluster running unchanged, because its configuration is not known here."""
    config = PartialNodeConfig(cluster, uid, generation=0, node="", groups=(), raw={"cluster": cluster, "uid": uid})
    return ClusterRequest(config, keys=None)


def configure_fields(
    entries: Collection[ClusterRequest], claims: Mapping[str, Mapping[str, status_entries.RecordedClaim]]
) -> dict[str, Any]:
    """Return the fields of the `configure` request. They contain secrets."""
    return {
        "clusters": [
            {
                "config": entry.config.raw,
                "keys": entry.keys.raw if entry.keys is not None else None,
                "claims": {
                    group: dataclasses.asdict(claim) for group, claim in claims.get(entry.config.cluster, {}).items()
                },
            }
            for entry in entries
        ],
    }


def _read(key: str, text: str | bytes, kind: type[T]) -> T | str:
    """Return a NodeConfig or KeySet, or why it cannot be used. The reason never quotes `text`."""
    try:
        raw = json.loads(text)
        return msgspec.structs.replace(msgspec.convert(raw, kind), raw=raw)
    except msgspec.ValidationError as error:
        return f"{key}: {error}"
    except (ValueError, RecursionError):
        return f"{key}: the file is not valid JSON"
