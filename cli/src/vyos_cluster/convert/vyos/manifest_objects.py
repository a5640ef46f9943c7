"""The documents of a manifest other than the VyosCluster, for `exporter`.

VyOS can store only the value of the Secret. All other documents and fields are rejected by name,
so that nothing is lost silently.
"""

from __future__ import annotations

import dataclasses
import re
from collections.abc import Iterator

from vyos_api import names
from vyos_api.manifests import manifest_file, yaml_documents
from vyos_api.models.v1alpha1 import VyosCluster
from vyos_cluster.convert.vyos.importer import Names
from vyos_cluster.output.diagnostics import InvalidInput, Note, Place
from vyos_cluster.output.reading import ManifestObject

NO_OPTION = "VyOS has no option for it; remove it"
METADATA = ("name", "uid", "generation", "creationTimestamp", "resourceVersion", "managedFields", "selfLink")
"""The metadata fields that an export accepts: `name`, and those that the API server sets."""
_ORDINARY = (("apiVersion", "v1"), ("kind", "Secret"), ("type", "Opaque"), ("immutable", False))
"""The fields and values that a Secret has again after an import, so that the export does not lose them."""


@dataclasses.dataclass(frozen=True, slots=True)
class Secret:
    """The Secret that the VyosCluster names."""

    given: ManifestObject
    name: str
    key: str
    at: Place
    """The position of the VyosCluster's reference to the Secret."""

    @classmethod
    def find(cls, cluster: VyosCluster, given: ManifestObject, objects: list[ManifestObject]) -> Secret | None:
        """Return the first Secret with the name, or None. Raises InvalidInput if the VyosCluster names no Secret."""
        at = given.place("spec.preSharedSecret")
        ref = cluster.spec.pre_shared_secret.secret_key_ref
        if ref is None:
            raise InvalidInput((at, "spec.preSharedSecret.value: put it into a Secret and name that with secretKeyRef"))
        for item in objects:
            if (item.raw.get("apiVersion"), item.raw.get("kind"), item.name) == ("v1", "Secret", ref.name):
                return cls(item, ref.name, ref.key, at)
        return None

    @property
    def namespace(self) -> str:
        """The Secret's namespace, or by default that of the operator."""
        return str(self.given.raw["metadata"].get("namespace") or Names().namespace)

    @property
    def value(self) -> str:
        """The pre-shared secret. Raises InvalidInput if VyOS cannot store it as text."""
        try:
            content = manifest_file.content(self.given.raw, self.key)
        except manifest_file.ManifestError as error:
            at, problem = self.given.locate(error.problems[0])
            raise InvalidInput((at, f"{self.given.title}: {problem}")) from None
        try:
            value = (content or b"").decode()
        except UnicodeDecodeError:
            value = ""
        if not value or not value.isprintable():
            raise InvalidInput((self.at, f"the Secret's {self.key} must be printable text of one line for VyOS"))
        return value


def errors(objects: list[ManifestObject], cluster: ManifestObject, secret: Secret | None) -> list[tuple[Place, str]]:
    """Return errors for everything that VyOS cannot store, except the fields of the VyosCluster itself."""
    kept = (cluster, secret.given) if secret else (cluster,)
    problems = [
        (item.place(), f"{item.title}: VyOS cannot store this document; remove it")
        for item in objects
        if not any(item is used for used in kept)
    ]
    if secret is None:
        name = cluster.raw["spec"]["preSharedSecret"]["secretKeyRef"]["name"]
        what = f"the Secret {name} must be in the same file: VyOS stores the secret itself"
        return [*problems, (cluster.place("spec.preSharedSecret"), what)]
    problems += [
        (secret.given.place(field), f"{secret.given.title}: {field}: {text}") for field, text in _secret_errors(secret)
    ]
    try:
        assert secret.value  # the property raises the errors
    except InvalidInput as error:
        problems += error.errors
    return problems


def _secret_errors(secret: Secret) -> Iterator[tuple[str, str]]:
    for field, value in secret.given.raw.items():
        if field in ("data", "stringData") and isinstance(value, dict):
            yield from ((f"{field}.{key}", NO_OPTION) for key in value if key != secret.key)
        elif field == "metadata":
            yield from ((f"metadata.{key}", NO_OPTION) for key in value if key not in (*METADATA, "namespace"))
            namespace = value.get("namespace")
            if namespace is not None and not re.fullmatch(names.DNS_LABEL, str(namespace)):
                yield "metadata.namespace", "must be 1 to 63 lower-case letters, digits and '-'"
        elif value is not None and (field, value) not in _ORDINARY:
            yield str(field), NO_OPTION


def notes(text: str, secret: Secret) -> list[Note]:
    """Return notes about what the conversion loses or adds."""
    remarks = [Note.comments([Place(line, column) for line, column in yaml_documents.comments(text)])]
    if secret.given.raw["metadata"].get("namespace") is None:
        message = f"{secret.given.title}: metadata.namespace: is not given; {secret.namespace} is assumed"
        remarks.append(Note(secret.given.place("metadata"), message))
    return [note for note in remarks if note]
