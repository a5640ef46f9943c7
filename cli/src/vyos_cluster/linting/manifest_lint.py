"""Validation of manifests without a cluster: errors of the API's models, and advice, each with its position.

The operator uses the same models, so it rejects the same manifests. What depends on a cluster, such as its nodes and
other resources, is not checked.
"""

from __future__ import annotations

import contextlib
import dataclasses
import os
import re
import socket
import unicodedata
from collections.abc import Iterable, Iterator, Mapping
from typing import Any

from vyos_api import limits, names
from vyos_api.agent import collisions, node_config_render
from vyos_api.agent.node_config import Address, NodeConfig
from vyos_api.escaping import printable
from vyos_api.manifests import manifest_file
from vyos_api.models import services, v1alpha1
from vyos_api.models.v1alpha1 import Spec, VyosCluster
from vyos_api.schema.validation_errors import REQUIRED, UNKNOWN, WHOLE_OBJECT, FieldError, InvalidObject
from vyos_cluster.connect import options
from vyos_cluster.linting import advice
from vyos_cluster.linting.advice import AdviceRule
from vyos_cluster.output import reading
from vyos_cluster.output.diagnostics import InvalidInput, Place
from vyos_cluster.output.reading import ManifestObject

ERROR = "error"
ADVICE = "advice"
SECRET_AT = "spec.preSharedSecret.secretKeyRef"  # noqa: S105 - a field's path
NEIGHBORS_MOST = 256
"""With how many clusters on one node another is compared. A daemon serves no more, and the time stays linear."""


@dataclasses.dataclass(frozen=True, slots=True)
class LintFinding:
    """An error, or advice with the name of its rule."""

    at: Place
    document: str
    field: str
    text: str
    rule: AdviceRule | None = None

    @property
    def level(self) -> str:
        """The level: error or advice."""
        return ADVICE if self.rule else ERROR

    def line(self) -> str:
        """Return the finding in the format of compilers: FILE:LINE:COLUMN: level: document: field: text."""
        parts = [self.level, self.document, self.field, self.text]
        message = f"{self.at.text()}: {': '.join(p for p in parts if p)}"
        return printable(message + (f" ({self.rule})" if self.rule else ""))

    def row(self) -> dict[str, Any]:
        """Return the finding as a dict for JSON and YAML."""
        return {
            "file": self.at.file,
            "line": self.at.line,
            "column": self.at.column,
            "level": self.level,
            "rule": str(self.rule) if self.rule else None,
            "document": self.document,
            "field": self.field,
            "message": self.text,
        }


Checked = tuple[ManifestObject, VyosCluster]


def check(texts: Iterable[tuple[str, str]], gap_ms: int | None = None) -> list[LintFinding]:
    """Return the findings for these pairs of file name and text. All files are checked together.

    `gap_ms` is the longest measured gap between heartbeats.
    """
    findings: list[LintFinding] = []
    clusters: list[Checked] = []
    secrets: dict[str, list[ManifestObject]] = {}
    files = []
    has_cluster = False
    daemon_text = ""
    for file, text in texts:
        files.append(file)
        if _is_daemon_file(file):
            daemon_text = text
        try:
            items = reading.objects(text, file)
        except InvalidInput as error:
            findings += [LintFinding(at, "", "", text) for at, text in error.errors]
            continue
        for item in items:
            if not all(isinstance(item.raw.get(field), str) for field in ("apiVersion", "kind")):
                findings.append(LintFinding(item.place(), item.title, "", "must be an object with apiVersion and kind"))
            elif _is_cluster(item.raw):
                has_cluster = True
                cluster = _parsed(item, findings)
                if cluster:
                    clusters.append((item, cluster))
            elif (item.raw["apiVersion"], item.raw["kind"]) == ("v1", "Secret"):
                findings += _secret(item)
                secrets.setdefault(item.name, []).append(item)
            elif item.raw["apiVersion"] == "v1" and _resembles_secret(item.raw["kind"]):
                findings.append(_finding(item, "kind", "is not a kind of Kubernetes; write Secret"))
    if not has_cluster and not findings:
        findings.append(LintFinding(Place(file=files[0]), "", "", f"the files contain no {names.KIND}"))

    findings += _references(clusters, secrets)
    for item, cluster in clusters:
        of_spec = [
            *advice.of_spec(cluster.spec, cluster.metadata.name, gap_ms),
            *advice.stray_commas("spec", item.raw["spec"]),
        ]
        findings += [_finding(item, a.field, a.text, a.rule) for a in of_spec]
        findings += [_finding(item, *null, AdviceRule.NULL_FIELD) for null in manifest_file.null_fields(item.raw)]
        is_for_daemon = os.path.dirname(os.path.abspath(item.file)) == str(options.DEFAULT_CONFIG.parent)
        for shared in advice.shared_monitors(cluster.spec):  # an error only where it is rejected
            findings.append(_finding(item, shared.field, shared.text, shared.rule if is_for_daemon else None))
        if is_for_daemon:
            findings += [_finding(item, a.field, a.text, a.rule) for a in advice.without_kubernetes(cluster.spec)]
        if _is_daemon_file(item.file):
            on_host = advice.on_host(cluster.spec, socket.gethostname())
            findings += [_finding(item, a.field, a.text, a.rule) for a in on_host]
            if all(finding.level != ERROR for finding in findings):  # the daemon would repeat such an error
                findings += _daemon_errors(item, daemon_text)
    findings += _together(clusters)
    return sorted(findings, key=lambda f: (files.index(f.at.file), f.at, f.level == ADVICE, f.text))


def _finding(item: ManifestObject, field: str, text: str, rule: AdviceRule | None = None) -> LintFinding:
    return LintFinding(item.place(field), item.title, field, text, rule)


def _is_daemon_file(file: str) -> bool:
    """Return whether this machine's daemon reads the file. Any other manifest may be meant for other machines."""
    return os.path.abspath(file) == str(options.DEFAULT_CONFIG)


def _daemon_errors(item: ManifestObject, text: str) -> Iterator[LintFinding]:
    """Yield what Kubernetes accepts, but the daemon rejects in its file, such as a Secret that is elsewhere."""
    try:
        manifest_file.read(text)
    except manifest_file.ManifestError as error:
        for problem in error.problems:
            if problem.field.startswith("spec."):
                yield _finding(item, problem.field, problem.text)
            else:
                yield LintFinding(Place(file=item.file), "", "", str(problem))


def _is_cluster(raw: Mapping[str, Any]) -> bool:
    """Return whether the object is a VyosCluster, possibly with a misspelt kind. The API group has no other kind."""
    return bool(raw["kind"] == names.KIND or raw["apiVersion"].startswith(f"{names.GROUP}/"))


def _resembles_secret(kind: str) -> bool:
    """Return whether a kind of the core API group is probably a misspelt Secret."""
    return kind != "SecretList" and "secret" in unicodedata.normalize("NFKC", kind).lower()


def _parsed(item: ManifestObject, findings: list[LintFinding]) -> VyosCluster | None:
    """Return the cluster, or None after adding its errors to `findings`."""
    try:  # like the operator, ignore the status, which users do not write
        return v1alpha1.parse({key: value for key, value in item.raw.items() if key != "status"})
    except InvalidObject as error:
        for path, text in error.problems:
            field = "" if path == WHOLE_OBJECT else path
            findings.append(_finding(item, field, text + _fix(field, text)))
        return None


def _fix(field: str, text: str) -> str:
    """Return a hint on how to fix an error, if its message does not include a fix."""
    if text == REQUIRED:
        what = v1alpha1.description(field).rstrip(".")
        return f"; add it: {what[:1].lower()}{what[1:]}" if what else ""
    if text == UNKNOWN:
        parent, _, _ = field.rpartition(".")
        known = ", ".join(v1alpha1.field_names(parent))
        return f"; remove it ({parent} has {known})" if known and parent else "; remove it"
    return ""


def _secret(item: ManifestObject) -> Iterator[LintFinding]:
    """Yield errors for what the API server would reject in a Secret."""
    metadata = item.raw.get("metadata")
    if not isinstance(metadata, dict) or not isinstance(metadata.get("name"), str):
        yield _finding(
            item, "metadata.name", "is required; add it: the name by which a VyosCluster's secretKeyRef finds it"
        )
    elif not re.fullmatch(names.DNS_SUBDOMAIN, metadata["name"]) or len(metadata["name"]) > limits.NODE_NAME:
        yield _finding(item, "metadata.name", "must be lower-case letters, digits, '-' and '.'")

    problems: set[FieldError] = set()
    for field in ("stringData", "data"):
        values = item.raw.get(field) or {}
        keys = values if isinstance(values, dict) else [""]  # if it is no mapping, any key raises that error
        for key in keys:
            try:
                manifest_file.content(item.raw, key)
            except manifest_file.ManifestError as error:
                problems.update(error.problems)
    for problem in sorted(problems):
        yield _finding(item, problem.field, problem.text)


def _references(clusters: list[Checked], secrets: Mapping[str, list[ManifestObject]]) -> Iterator[LintFinding]:
    """Check the Secrets that the clusters name. If several have the same name, one of them must be valid."""
    if not secrets:  # Secrets are best kept out of manifests
        return
    users: dict[tuple[str, str], list[ManifestObject]] = {}
    for item, cluster in clusters:
        if ref := cluster.spec.pre_shared_secret.secret_key_ref:
            users.setdefault((ref.name, ref.key), []).append(item)

    for (name, key), items in users.items():
        problems = dict.fromkeys(_key_problems(name, key, secrets.get(name, [])))
        yield from (_finding(item, *problem) for item in items for problem in problems)
    for name in {name for name, _ in users}:
        for secret in secrets.get(name, ()):
            if not secret.raw["metadata"].get("namespace"):
                text = "is not set, so kubectl uses its current namespace; set the operator's (by default vyos-cluster)"
                yield _finding(secret, "metadata.namespace", text, AdviceRule.SECRET_NAMESPACE)


def _key_problems(name: str, key: str, secrets: list[ManifestObject]) -> Iterator[tuple[str, str, AdviceRule | None]]:
    """Yield the field, the text and the rule of each finding for a cluster that names this key of these Secrets."""
    if not secrets:
        text = f"the Secret {name} is not in these files; the cluster needs it, with the key {key}, in the "
        yield SECRET_AT, f"{text}operator's namespace", AdviceRule.MISSING_SECRET
        return
    errors = [_key_error(secret, key) for secret in secrets]
    if all(errors):
        yield f"{SECRET_AT}.key", f"key {key} of Secret {name} {errors[0]}", None
    for secret in secrets:
        with contextlib.suppress(manifest_file.ManifestError):  # `_secret` reports this error
            if content := manifest_file.content(secret.raw, key):
                yield from ((a.field, a.text, a.rule) for a in advice.of_secret(SECRET_AT, content))


def _key_error(secret: ManifestObject, key: str) -> str:
    try:
        content = manifest_file.content(secret.raw, key)
    except manifest_file.ManifestError:
        return ""  # `_secret` reports this error
    if content is None:
        return "does not exist; add it to the Secret, or correct this field"
    if not content:
        return "is empty; put the pre-shared secret there"
    if len(content) > limits.SECRET_BYTES:
        return f"holds {len(content)} bytes; a pre-shared secret has at most {limits.SECRET_BYTES}"
    return ""


def _together(clusters: list[Checked]) -> Iterator[LintFinding]:
    """Yield advice on clusters that are applied together."""
    by_name: dict[str, ManifestObject] = {}
    configs = {item: _node_configs(cluster) for item, cluster in clusters}
    numbers_by_node: dict[str, list[int]] = {}
    for number, (item, cluster) in enumerate(clusters):
        first = by_name.setdefault(item.name, item)
        if first is not item:
            text = f"is also used at {_where(first)}; the one that is applied later replaces the other"
            yield _finding(item, "metadata.name", text, AdviceRule.SAME_NAME)

        neighbors: set[int] = set()
        for node in configs[item]:
            on_node = numbers_by_node.setdefault(node, [])
            neighbors.update(on_node[:NEIGHBORS_MOST])
            on_node.append(number)
        for neighbor in sorted(neighbors):
            other, _ = clusters[neighbor]
            if other.name == item.name:
                continue
            # A collision usually occurs on several nodes. Report it once for each field, and list the nodes.
            by_field: dict[str, dict[str, collisions.Collision]] = {}
            for node in sorted(configs[item].keys() & configs[other].keys()):
                pair = (configs[item][node], configs[other][node])
                for collision in (*collisions.between(*pair), *collisions.shared_units(*pair)):
                    by_node = by_field.setdefault(_spec_field(cluster.spec, collision), {})
                    by_node.setdefault(node, collision)
            for field, by_node in by_field.items():
                collision = next(iter(by_node.values()))
                text = f"{collision.text} on {', '.join(by_node)} is also used by {other.title} ({_where(other)})"
                text += f", so one of the two is rejected: {collision.hint}"
                yield _finding(item, field, text, AdviceRule.ADDRESS_COLLISION)


def _node_configs(cluster: VyosCluster) -> dict[str, NodeConfig]:
    """Return the configuration that each member would get."""
    metadata = cluster.metadata.model_copy(update={"uid": names.FILE_UID, "generation": 1})
    applied = cluster.model_copy(update={"metadata": metadata})
    return {node: node_config_render.render(applied, node) for node in cluster.spec.members}


def _spec_field(spec: Spec, collision: collisions.Collision) -> str:
    """Return the path of the field from which the colliding item of a NodeConfig was rendered."""
    group = f"spec.groups[{collision.group}]"
    match collision.field:
        case "unicastAddresses":
            index = [entry.ip for entry in spec.unicast_addresses].index(collision.text)
            return f"spec.unicastAddresses[{index}].address"
        case "mac":
            return f"{group}.virtualMAC"
        case "uplinks":
            return f"{group}.uplinks[{collision.item}]"
        case "objects":
            fields = [f"{field}[{j}]" for (i, field, j), _ in spec.kernel_objects() if i == collision.group]
        case "addresses":
            parsed = map(services.parse, spec.groups[collision.group].services)
            fields = [f"services[{j}]" for j, service in enumerate(parsed) if isinstance(service, Address)]
        case "units":
            parsed = map(services.parse, spec.groups[collision.group].services)
            fields = [f"services[{j}]" for j, service in enumerate(parsed) if not isinstance(service, Address)]
    return f"{group}.{fields[collision.item]}"


def _where(item: ManifestObject) -> str:
    return f"{item.file}:{item.place().line}"
