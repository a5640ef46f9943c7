"""Reading of input files and of standard input, and the objects of a manifest."""

from __future__ import annotations

import dataclasses
import sys
from collections.abc import Mapping
from typing import Any

from vyos_api import text_file
from vyos_api.manifests import yaml_documents
from vyos_api.models.v1alpha1 import VyosCluster, parse
from vyos_api.schema.validation_errors import FieldError, InvalidObject
from vyos_cluster.output.diagnostics import InvalidInput, Place


@dataclasses.dataclass(frozen=True, slots=True, eq=False)
class ManifestObject:
    """A document of a manifest, or an item of a list in it. `raw` is empty if it is not an object."""

    title: str
    raw: Mapping[str, Any] = dataclasses.field(repr=False)
    document: yaml_documents.Document = dataclasses.field(repr=False)
    file: str

    @property
    def name(self) -> str:
        """The name in the metadata; empty if there is none."""
        metadata = self.raw.get("metadata")
        return str(metadata.get("name", "")) if isinstance(metadata, dict) else ""

    def place(self, field: str = "") -> Place:
        """Return the position of a field."""
        line, column = self.document.place(field)
        return Place(line, column, file=self.file)

    def locate(self, problem: FieldError) -> tuple[Place, str]:
        """Return the position of an invalid field, and the message."""
        return self.place(problem.field), str(problem)

    def cluster(self) -> VyosCluster:
        """Parse the object as a VyosCluster. Raises InvalidInput."""
        try:
            return parse(self.raw)
        except InvalidObject as error:
            raise InvalidInput(*map(self.locate, error.problems)) from None


def objects(text: str, file: str = "") -> list[ManifestObject]:
    """Return the objects of a manifest. Raises InvalidInput."""
    try:
        documents = yaml_documents.read(text)
    except yaml_documents.DocumentsError as error:
        hint = "; a Helm template must be rendered first (helm template)" if "{{" in text else ""
        at = Place(error.line, error.column, file=file)
        raise InvalidInput((at, f"invalid YAML: {error.problem}{hint}")) from None
    return [_object(document, file) for document in documents]


def _object(document: yaml_documents.Document, file: str) -> ManifestObject:
    """Return an object with a title such as "Secret edge-psk", or that of its document if it has no kind and name."""
    item = ManifestObject(document.title, document.value if isinstance(document.value, dict) else {}, document, file)
    named = f"{item.raw.get('kind')} {item.name}"
    is_named = item.name and isinstance(item.raw.get("kind"), str) and named.isprintable()
    return dataclasses.replace(item, title=named) if is_named else item


def title(file: str) -> str:
    """Return the name of a file in messages."""
    return "<stdin>" if file == "-" else file


def read(file: str) -> str:
    """Return the text of a file, or of standard input for "-". Raises InvalidInput.

    The text may have bytes that are not text, which its parser must reject outside comments: see `text_file`.
    """
    try:
        return text_file.read(sys.stdin.buffer if file == "-" else file)
    except text_file.UnreadableFile as error:
        raise InvalidInput((Place(), str(error))) from None
