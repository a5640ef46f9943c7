"""Reading of input files and of standard input, and the objects of a manifest."""

from __future__ import annotations

import dataclasses
import sys
from collections.abc import Mapping
from typing import Any

from vyos_api.manifests import yaml_documents
from vyos_api.models.v1alpha1 import VyosCluster, parse
from vyos_api.schema.validation_errors import InvalidObject
from vyos_cluster.output.diagnostics import Place, Refused

MIB_MOST = 4
"""Maximum size of an input. A large configuration of a router has a few hundred kilobytes."""


@dataclasses.dataclass(frozen=True, slots=True, eq=False)
class ManifestObject:
    """A document of a manifest, or an item of a list in it. `raw` is empty if it is not an object."""

    title: str
    raw: Mapping[str, Any] = dataclasses.field(repr=False)
    document: yaml_documents.Document = dataclasses.field(repr=False)
    file: str
    below: str
    """The path of the list item in its document."""

    @property
    def name(self) -> str:
        """The name in the metadata; empty if there is none."""
        metadata = self.raw.get("metadata")
        return str(metadata.get("name", "")) if isinstance(metadata, dict) else ""

    def place(self, field: str = "") -> Place:
        """Return the position of a field."""
        return Place(*self.document.place(".".join(filter(None, (self.below, field)))), file=self.file)

    def fault(self, problem: str) -> tuple[Place, str]:
        """Return a message that begins with the path of a field, together with the position of that field."""
        return self.place(problem.partition(": ")[0]), problem

    def cluster(self) -> VyosCluster:
        """Parse the object as a VyosCluster. Raises Refused."""
        try:
            return parse(self.raw)
        except InvalidObject as error:
            raise Refused(*map(self.fault, error.problems)) from None


def objects(text: str, file: str = "") -> list[ManifestObject]:
    """Return the objects of a manifest. Raises Refused."""
    try:
        documents = yaml_documents.read(text)
    except yaml_documents.DocumentsError as error:
        hint = "; a Helm template must be rendered first (helm template)" if "{{" in text else ""
        at = Place(max(error.line, 1), max(error.column, 1), file=file)
        raise Refused((at, f"not YAML as kubectl takes it: {error.problem}{hint}")) from None
    found = []
    for number, document in enumerate(documents, 1):
        raw, name = document.value, f"document {number}"
        items = raw.get("items") if isinstance(raw, dict) and str(raw.get("kind", "")).endswith("List") else None
        if isinstance(items, list):
            found += [_object(f"{name} item {i + 1}", o, document, file, f"items[{i}]") for i, o in enumerate(items)]
        else:
            found.append(_object(name, raw, document, file))
    return found


def _object(title: str, raw: Any, document: yaml_documents.Document, file: str, below: str = "") -> ManifestObject:
    found = ManifestObject(title, raw if isinstance(raw, dict) else {}, document, file, below)
    named = f"{found.raw.get('kind')} {found.name}"
    is_named = found.name and isinstance(found.raw.get("kind"), str) and named.isprintable()
    return dataclasses.replace(found, title=named) if is_named else found


def title(file: str) -> str:
    """Return the name of a file in messages."""
    return "<stdin>" if file == "-" else file


def read(file: str) -> str:
    """Return the text of a file, or of standard input for "-". Raises Refused."""
    data = _read_bytes(file, MIB_MOST * 2**20 + 1)
    if len(data) > MIB_MOST * 2**20:
        raise Refused((Place(), f"this is larger than {MIB_MOST} MiB; split it, or remove what is not needed"))
    try:
        return data.decode("utf-8-sig")
    except UnicodeDecodeError as error:
        line = error.object[: error.start].count(b"\n") + 1
        column = error.start - error.object.rfind(b"\n", 0, error.start)
        raise Refused((Place(line, column), "this is not UTF-8 text; save it in UTF-8")) from None


def _read_bytes(file: str, most: int) -> bytes:
    try:
        if file == "-":
            return sys.stdin.buffer.read(most)
        with open(file, "rb") as opened:
            return opened.read(most)
    except OSError as error:
        raise Refused((Place(), f"cannot be read: {error.strerror}")) from None
    except ValueError:  # a NUL character in the file name
        raise Refused((Place(), "cannot be read: this is not a valid file name")) from None
