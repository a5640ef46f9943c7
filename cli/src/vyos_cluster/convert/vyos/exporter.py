"""Conversion of a VyosCluster and its Secret to a VyOS configuration, in braces or as `set` commands.

Fields for which VyOS has no option are rejected. Several groups or secondaries are written, because the syntax allows
them, although VyOS's own daemon accepts only one of each.
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Mapping
from typing import Any

from vyos_api import names
from vyos_api.models.v1alpha1 import Group, Spec, VyosCluster
from vyos_api.schema.validation_errors import FieldError
from vyos_cluster.convert.vyos import conntrack_sync, manifest_objects
from vyos_cluster.convert.vyos.manifest_objects import METADATA, NO_OPTION
from vyos_cluster.output import reading
from vyos_cluster.output.diagnostics import InvalidInput, Note, Place

Lines = list[tuple[str, ...]]
"""Settings below a top-level node, each as its words, such as ("group", "lan", "primary", "r1")."""

# The minimum intervals of VyOS (vyatta-cluster, Config.pm).
KEEPALIVE_LEAST_MS = 100
DEAD_LEAST_MS = 300

_CONVERTED = {  # VyOS has no option for other fields, so they must have their default
    Spec: (
        "interfaces",
        "keepalive_interval",
        "dead_interval",
        "monitor_dead_interval",
        "mcast_group",
        "pre_shared_secret",
        "groups",
    ),
    Group: ("name", "primary", "secondaries", "auto_failback", "monitors", "services", "connection_sync"),
}
_SERVICE = """service {{
    conntrack-sync {{
        failover-mechanism {{
            cluster {{
                group {}
            }}
        }}
        interface {}
    }}
}}
"""
_BARE = re.compile(r"[-A-Za-z0-9_.:/@#%+=,$!&*~^?|;<>()\[\]]+")
"""A word that needs no quotes in config.boot."""


def export(text: str, commands: bool) -> tuple[str, list[Note]]:
    """Return the VyOS configuration for the VyosCluster in this YAML, and notes on losses. Raises InvalidInput."""
    objects = reading.objects(text)
    clusters = [o for o in objects if o.raw.get("kind") == names.KIND]
    if len(clusters) != 1:
        raise InvalidInput((Place(), f"exactly one VyosCluster must be given, not {len(clusters)}"))
    given = clusters[0]
    cluster = given.cluster()

    errors = [given.locate(problem) for problem in _unsupported_fields(given.raw, cluster)]
    secret = manifest_objects.Secret.find(cluster, given, objects)
    errors += manifest_objects.errors(objects, given, secret)
    if errors or secret is None:
        raise InvalidInput(*errors)

    lines = _options(given.raw["spec"], cluster.spec, secret.value)
    head = f"VyosCluster {cluster.metadata.name}, secret {secret.namespace}/{secret.name} {secret.key}"
    notes = manifest_objects.notes(text, secret)
    sync = _conntrack_sync(cluster.spec)
    if commands:
        paths = [*(("cluster", *line) for line in lines), *(("service", "conntrack-sync", *line) for line in sync)]
        return f"# {head}\n" + "".join(f"set {shlex.join(path)}\n" for path in paths), notes
    service = _SERVICE.format(*(_quote(line[-1]) for line in sync)) if sync else ""
    return f"/* {head} */\n" + _braces(lines) + service, notes


def _conntrack_sync(spec: Spec) -> Lines:
    """Return the options of `service conntrack-sync`, which needs an interface."""
    first = _controlling(spec) or 0
    for group in spec.groups[first:]:
        if group.connection_sync:
            interface = group.connection_sync.interface or spec.interfaces[0]
            return [("failover-mechanism", "cluster", "group", group.name), ("interface", interface)]
    return []


def _controlling(spec: Spec) -> int | None:
    """Return the index of the group for conntrack-sync to follow; None if no choice matches the spec.

    A choice matches if importing it would give each group the `connectionSync` that it has now.
    """
    syncs = [g.connection_sync and g.connection_sync.model_dump(mode="json", exclude_none=True) for g in spec.groups]
    groups: list[dict[str, Any]] = [{"name": group.name, "services": group.services} for group in spec.groups]
    for index, sync in enumerate(syncs):
        if sync:
            conntrack_sync.copy_all(groups, index, {key: value for key, value in sync.items() if key != "networks"})
            if [group.get("connectionSync") for group in groups] == syncs:
                return index
    return None


def _options(raw: dict[str, Any], spec: Spec, secret: str) -> Lines:
    lines: Lines = [("interface", i) for i in spec.interfaces]
    for name, field, value in (
        ("keepalive-interval", "keepaliveInterval", spec.keepalive_interval.ms),
        ("dead-interval", "deadInterval", spec.dead_interval.ms),
        ("monitor-dead-interval", "monitorDeadInterval", spec.monitor_dead_interval.ms),
        ("mcast-group", "mcastGroup", spec.mcast_group),
    ):
        if field in raw:
            lines.append((name, str(value)))
    lines.append(("pre-shared-secret", secret))

    for raw_group, group in zip(raw["groups"], spec.groups, strict=True):
        at = ("group", group.name)
        if "autoFailback" in raw_group:
            lines.append((*at, "auto-failback", "true" if group.auto_failback else "false"))
        lines.append((*at, "primary", group.primary))
        for option, values in (
            ("secondary", group.secondaries),
            ("monitor", group.monitors),
            ("service", group.services),
        ):
            lines += [(*at, option, text) for text in values]
    return lines


def _braces(lines: Lines) -> str:
    """Return the `cluster` block of config.boot."""
    text = "cluster {\n"
    group_bodies: dict[str, str] = {}
    for line in lines:
        match line:
            case ["group", group, option, value]:
                group_bodies.setdefault(group, "")
                group_bodies[group] += f"        {option} {_quote(value)}\n"
            case [option, value]:
                text += f"    {option} {_quote(value)}\n"
    for group, body in group_bodies.items():
        text += f"    group {_quote(group)} {{\n{body}    }}\n"
    return text + "}\n"


def _quote(word: str) -> str:
    if _BARE.fullmatch(word) and not word.startswith(("/*", "//", "#")):
        return word
    return '"' + word.replace("\\", "\\\\").replace('"', '\\"') + '"'


def _unsupported_fields(raw: Mapping[str, Any], cluster: VyosCluster) -> list[FieldError]:
    errors = [FieldError(f"metadata.{key}", NO_OPTION) for key in raw["metadata"] if key not in METADATA]
    parts: list[tuple[str, Spec | Group]] = [("spec", cluster.spec)]
    parts += [(f"spec.groups[{i}]", g) for i, g in enumerate(cluster.spec.groups)]
    for at, part in parts:
        for name, field in type(part).model_fields.items():
            if name not in _CONVERTED[type(part)] and getattr(part, name) != field.default:
                errors.append(FieldError(f"{at}.{field.alias or name}", NO_OPTION))

    spec = cluster.spec
    syncs = [
        (f"spec.groups[{i}].connectionSync", g.connection_sync) for i, g in enumerate(spec.groups) if g.connection_sync
    ]
    if _controlling(spec) is None:
        errors += [FieldError(f"{at}.networks", NO_OPTION) for at, sync in syncs if sync.networks]
        errors += [FieldError(at, "conntrack-sync of VyOS follows one group only; remove it") for at, _ in syncs[1:]]

    if spec.keepalive_interval.ms < KEEPALIVE_LEAST_MS:
        errors.append(FieldError("spec.keepaliveInterval", f"VyOS requires at least {KEEPALIVE_LEAST_MS} ms"))
    if spec.dead_interval.ms < DEAD_LEAST_MS:
        errors.append(FieldError("spec.deadInterval", f"VyOS requires at least {DEAD_LEAST_MS} ms"))
    if ":" in spec.mcast_group:
        errors.append(FieldError("spec.mcastGroup", "VyOS accepts only an IPv4 group in 239.0.0.0/8"))
    return errors
