"""Parser for the manifest files of routers without Kubernetes. It validates as the API server and the operator do.

A file has one VyosCluster, and the Secret that its secretKeyRef names, if any. It is the same manifest as for kubectl.
Any other document is rejected, because nothing would apply it.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Iterable, Iterator, Mapping
from typing import Any

from vyos_api import names
from vyos_api.escaping import printable
from vyos_api.manifests import yaml_documents, yaml_scalars
from vyos_api.models import v1alpha1
from vyos_api.models.v1alpha1 import VyosCluster
from vyos_api.schema import validation_errors
from vyos_api.schema.validation_errors import FieldError

FIRST_GENERATION = 1


class ManifestError(ValueError):
    """The file cannot be used. The message has one line for each invalid field, and quotes no secret."""

    def __init__(self, *problems: FieldError | str) -> None:
        """A plain text is a problem that concerns no single field."""
        self.problems = [FieldError("", problem) if isinstance(problem, str) else problem for problem in problems]
        super().__init__("\n".join(printable(str(problem)) for problem in problems))


@dataclasses.dataclass(frozen=True, slots=True)
class Manifest:
    """Content of a manifest file: the cluster, with UID and generation filled in, and its pre-shared secret."""

    cluster: VyosCluster
    secret: bytes = dataclasses.field(repr=False)
    warnings: tuple[str, ...] = ()
    """Each warning begins with the path of a field."""


def read(text: str, default_secret: bytes | None = None) -> Manifest:
    """Parse a manifest file. It may omit its Secret if there is a `default_secret`. Raises ManifestError."""
    manifest = _manifest(_documents(text), default_secret)
    if not text.endswith("\n") and manifest != _manifest(_documents(text, end_last_line=False), default_secret):
        raise ManifestError(
            "the last line is in a block (| or >) and has no line break, so its value ends with one for kubectl, but "
            "not for other programs; write |- or >- for a value without it, or end the line for a value with it"
        )
    return manifest


def _manifest(documents: Iterable[yaml_documents.Document], default_secret: bytes | None) -> Manifest:
    clusters, secrets = _split_by_kind(documents)
    if len(clusters) != 1:
        raise ManifestError(f"the file must hold exactly one VyosCluster, not {len(clusters)}")
    try:
        cluster = v1alpha1.parse(clusters[0])
    except validation_errors.InvalidObject as error:
        raise ManifestError(*error.problems) from None
    generation = cluster.metadata.generation or FIRST_GENERATION
    metadata = cluster.metadata.model_copy(update={"uid": names.FILE_UID, "generation": generation})
    secret = _secret(cluster, secrets, default_secret)
    warnings = tuple(f"{path}: {warning}" for path, warning in null_fields(clusters[0]))
    return Manifest(cluster.model_copy(update={"metadata": metadata}), secret, warnings)


def null_fields(cluster: Mapping[str, Any]) -> Iterator[tuple[str, str]]:
    """Yield the path and a warning for each feature of a valid VyosCluster that is off, because its value is null."""
    spec = cluster["spec"]
    features = [("spec", spec, "fastTakeover")]
    for i, group in enumerate(spec["groups"]):
        features += [(f"spec.groups[{i}]", group, field) for field in ("connectionSync", "virtualMAC")]
    for path, parent, field in features:
        if field in parent and parent[field] is None:
            yield f"{path}.{field}", f"has no value, so it is off; write `{field}: {{}}`, or remove it"


def _secret(cluster: VyosCluster, secrets: dict[str, dict[str, Any]], default: bytes | None) -> bytes:
    source = cluster.spec.pre_shared_secret
    wanted = source.secret_key_ref.name if source.secret_key_ref else ""
    for name in secrets:
        if name != wanted:
            raise ManifestError(f"Secret {name}: is not named in spec.preSharedSecret.secretKeyRef; remove it")
    if source.value is not None:
        return source.value.get_secret_value().encode()
    assert source.secret_key_ref is not None
    path = "spec.preSharedSecret.secretKeyRef"
    key = source.secret_key_ref.key
    if wanted not in secrets:
        if default is not None:
            return default
        raise ManifestError(
            FieldError(f"{path}.name", f"the file holds no Secret {wanted!r}; add it as a second document")
        )
    try:
        secret = content(secrets[wanted], key)
    except ManifestError as error:
        raise ManifestError(f"Secret {wanted}: {error}") from None
    if secret is None:
        raise ManifestError(FieldError(f"{path}.key", f"Secret {wanted!r} has no key {key!r}"))
    if not secret:
        raise ManifestError(FieldError(f"{path}.key", f"key {key!r} of Secret {wanted!r} is empty"))
    return secret


def content(secret: Mapping[str, Any], key: str) -> bytes | None:
    """Return the value of a Secret's key, or None if there is none. As in the API server, stringData overrides data.

    Raises ManifestError, with one problem.
    """
    for field in ("stringData", "data"):
        values = secret.get(field) or {}
        if not isinstance(values, dict):
            raise ManifestError(FieldError(field, "must be an object"))
        if key not in values:
            continue
        if not isinstance(values[key], str):
            raise ManifestError(FieldError(f"{field}.{key}", "must be a string (quote it)"))
        if field == "stringData":
            return str(values[key]).encode()
        try:
            return yaml_scalars.base64_bytes(values[key])
        except ValueError:
            problem = "is not base64; plain text goes into stringData"
            raise ManifestError(FieldError(f"{field}.{key}", problem)) from None
    return None


def _split_by_kind(
    documents: Iterable[yaml_documents.Document],
) -> tuple[list[dict[str, Any]], dict[str, dict[str, Any]]]:
    """Return the VyosClusters, and the Secrets by name. Raises ManifestError for any other document."""
    clusters = []
    secrets = {}
    for document in documents:
        raw = document.value if isinstance(document.value, dict) else {}
        metadata = raw.get("metadata")
        match raw.get("apiVersion"), raw.get("kind"):
            case _, names.KIND:
                clusters.append(raw)
            case "v1", "Secret" if isinstance(metadata, dict) and isinstance(metadata.get("name"), str):
                secrets[metadata["name"]] = raw
            case "v1", "Secret":
                raise ManifestError(f"{document.title}: Secret: metadata.name: is required, as a string")
            case str(version), str(kind):
                raise ManifestError(
                    f"{document.title}: {version}/{kind} is not used here; keep the VyosCluster and its Secret"
                )
            case _:
                raise ManifestError(f"{document.title}: must be an object with apiVersion and kind")
    return clusters, secrets


def _documents(text: str, *, end_last_line: bool = True) -> tuple[yaml_documents.Document, ...]:
    try:
        return yaml_documents.read(text, end_last_line=end_last_line)
    except yaml_documents.DocumentsError as error:
        raise ManifestError(str(error)) from None
