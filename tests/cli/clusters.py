"""Build VyosClusters with a status, as agents and the operator would write it."""

from __future__ import annotations

from typing import Any

from vyos_api.models import v1alpha1
from vyos_api.models.v1alpha1 import VyosCluster

MONITOR = "192.0.2.254"
SINCE = "2026-01-02T03:04:05Z"


def spec(*members: str, name: str = "cluster", **more: Any) -> dict[str, Any]:
    """Return one group of a spec."""
    built = {
        "name": name,
        "primary": members[0],
        "secondaries": list(members[1:]),
        "monitors": [MONITOR],
        "services": ["192.168.0.123/24/eth0", "ipsec"],
    }
    return built | more


def entry(name: str, state: str | None, owner: str | None, *problems: dict[str, str], **more: Any) -> dict[str, Any]:
    """Return a node's status entry, with its state in one group."""
    seen = {"owner": owner} if owner else {}
    groups = [] if state is None else [{"name": "cluster", "state": state, **seen}]
    lost = sum(d["kind"] == "Monitor" for d in problems)
    return {"name": name, "groups": groups, "monitors": f"{1 - lost}/1", "deviations": list(problems), **more}


def problem(kind: str, name: str, state: str, **more: str) -> dict[str, str]:
    return {"kind": kind, "name": name, "state": state, "since": SINCE, **more}


def record(owner: str, **more: Any) -> dict[str, Any]:
    """Return a group's status entry."""
    return {"name": "cluster", "owner": owner, "epoch": 7, "since": SINCE, "reason": "PeerDead", **more}


def condition(kind: str, status: str, reason: str, message: str) -> dict[str, Any]:
    return {"type": kind, "status": status, "reason": reason, "message": message, "lastTransitionTime": SINCE}


def manifest(wanted: list[dict[str, Any]], /, name: str = "edge", **status: Any) -> dict[str, Any]:
    """Return a resource as the API shows it."""
    return {
        "apiVersion": "cluster.vyos.io/v1alpha1",
        "kind": "VyosCluster",
        "metadata": {"name": name},
        "spec": {"interfaces": ["eth0"], "preSharedSecret": {"value": "S3cr#t-S3cr#t"}, "groups": wanted},
        "status": status,
    }


def cluster(wanted: list[dict[str, Any]], /, **status: Any) -> VyosCluster:
    """Return the same resource as the commands use it."""
    return v1alpha1.parse(manifest(wanted, **status))


def two(owner: str | None, one: Any, two: Any, recorded: str | None = None, **group: Any) -> VyosCluster:
    """Return a cluster with the primary r1 and the secondary r2.

    `one` and `two` are their states, optionally with problems.
    """
    entries = []
    for name, message in (("r1", one), ("r2", two)):
        if message is not None:
            state, *problems = message if isinstance(message, tuple) else (message,)
            entries.append(entry(name, state, owner, *problems))
    last_owner = recorded or owner
    return cluster([spec("r1", "r2", **group)], groups=[record(last_owner)] if last_owner else [], nodes=entries)
