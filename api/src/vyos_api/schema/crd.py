"""Generator of the CustomResourceDefinition from the models.

`python -m vyos_api.schema.crd --print | kubectl apply --server-side -f -` installs the definition.

This module defines only what does not belong to a single field: names, printer columns and the status subresource.
"""

from __future__ import annotations

import argparse
from typing import Any

from pydantic import BaseModel
from pydantic.json_schema import GenerateJsonSchema, JsonSchemaValue
from pydantic_core import core_schema

from vyos_api import names
from vyos_api.manifests import yaml_writer
from vyos_api.models.v1alpha1 import VyosCluster
from vyos_api.runtime import env_settings
from vyos_api.schema.durations import Duration

NAME = f"{names.PLURAL}.{names.GROUP}"
HEADER = "# Generated from api/src/vyos_api by `make generate`; do not edit.\n"

_READY = '.status.conditions[?(@.type=="Ready")]'
_AVAILABLE = '.status.conditions[?(@.type=="Available")].status'
_FAILOVER_READY = '.status.conditions[?(@.type=="FailoverReady")]'
COLUMNS = (
    ("Owners", "string", ".status.owners", 0, "group=owner"),
    ("Ready", "string", f"{_READY}.status", 0, "each group's owner serves it with the newest spec"),
    ("Failover-Ready", "string", f"{_FAILOVER_READY}.status", 0, "each standby could take over"),
    ("Members", "string", ".status.members", 0, "ready/all"),
    ("Reason", "string", f"{_READY}.reason", 0, "the most important reason of all conditions"),
    ("Available", "string", _AVAILABLE, 1, "every group has exactly one owner, seen by every living member"),
    ("Addresses", "string", ".status.addresses", 1, "the shared addresses; +N counts those that are left out"),
    ("Keepalive", "string", ".spec.keepaliveInterval", 1, "keepaliveInterval"),
    ("Dead", "string", ".spec.deadInterval", 1, "deadInterval"),
    ("Interfaces", "string", ".spec.interfaces", 1, "interfaces that carry heartbeats"),
    ("Age", "date", ".metadata.creationTimestamp", 0, ""),
    ("Message", "string", f"{_READY}.message", 1, "the cause and the fix"),
)
"""Columns of `kubectl get`: name, type, JSONPath, priority and description. Priority 1 is shown only with `-o wide`."""

_OBJECT = {
    "apiVersion": {"type": "string", "description": names.API_VERSION},
    "kind": {"type": "string", "description": names.KIND},
    "metadata": {"type": "object"},
}
"""Fields that the API server defines. A CRD's schema must not restrict them further."""
_NOT_KUBERNETES = ("title", "writeOnly", "$defs", "$ref")
"""Keywords of JSON schema that a structural schema does not allow."""
_NO_EFFECT = (("additionalProperties", False), ("format", "password"))
"""Keywords that are left out because the API server ignores them."""


class _Schema(GenerateJsonSchema):
    """Pydantic's JSON schema, with defaults as users write them, and without null, which means an absent field."""

    def nullable_schema(self, schema: core_schema.NullableSchema) -> JsonSchemaValue:
        return self.generate_inner(schema["schema"])

    def encode_default(self, dft: Any) -> Any:
        if isinstance(dft, Duration):
            return dft.given
        return {} if isinstance(dft, BaseModel) else super().encode_default(dft)


def schema() -> dict[str, Any]:
    """Return the structural schema of a VyosCluster."""
    raw = VyosCluster.model_json_schema(by_alias=True, schema_generator=_Schema, mode="validation")
    root: dict[str, Any] = _structural(raw, raw["$defs"])
    root["properties"] |= _OBJECT
    root["required"] = ["spec"]
    _drop_defaults(root["properties"]["status"])
    # With this default, kstatus (Flux, Helm) considers the resource in progress until the operator writes the status
    root["properties"]["status"]["default"] = {"observedGeneration": 0}
    return root


def definition() -> dict[str, Any]:
    """Return the CustomResourceDefinition."""
    columns = []
    for name, kind, path, priority, description in COLUMNS:
        column = {"name": name, "type": kind, "jsonPath": path, "priority": priority, "description": description}
        columns.append({key: value for key, value in column.items() if value})
    version = {
        "name": names.VERSION,
        "served": True,
        "storage": True,
        "subresources": {"status": {}},
        "additionalPrinterColumns": columns,
        "schema": {"openAPIV3Schema": schema()},
    }
    return {
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {"name": NAME},
        "spec": {
            "group": names.GROUP,
            "scope": "Cluster",
            "names": {
                "plural": names.PLURAL,
                "singular": names.KIND.lower(),
                "kind": names.KIND,
                "listKind": f"{names.KIND}List",
                "shortNames": ["vyc"],
            },
            "versions": [version],
        },
    }


def plain() -> str:
    """Return the manifest for kubectl."""
    return HEADER + yaml_writer.dump(definition())


def main(arguments: list[str] | None = None) -> None:
    """Print the definition, for `kubectl apply`."""
    parser = argparse.ArgumentParser(prog="python -m vyos_api.schema.crd", description=main.__doc__)
    parser.add_argument("--print", action="store_true", required=True, help="print to standard output")
    parser.parse_args(arguments)
    with env_settings.quiet_broken_pipe():
        print(plain(), end="")


def _structural(node: Any, definitions: dict[str, Any]) -> Any:
    """Resolve references, remove keywords that Kubernetes does not know, and put each description on one line."""
    if isinstance(node, list):
        return [_structural(item, definitions) for item in node]
    if not isinstance(node, dict):
        return node
    if "$ref" in node:
        model_name = node["$ref"].removeprefix("#/$defs/")
        node = definitions[model_name] | node
    structural: dict[str, Any] = {}
    for key, value in node.items():
        if key == "properties":
            structural[key] = {name: _structural(inner, definitions) for name, inner in value.items()}
        elif key == "description":
            structural[key] = " ".join(value.split())
        elif key in ("default", "enum", "required"):
            if value is not None:
                structural[key] = value
        elif key not in _NOT_KUBERNETES and (key, value) not in _NO_EFFECT:
            structural[key] = _structural(value, definitions)
    return structural


def _drop_defaults(node: dict[str, Any]) -> None:
    """Remove all defaults: the status must contain only what a program reported."""
    for inner in node.get("properties", {}).values():
        inner.pop("default", None)
        _drop_defaults(inner)
    if "items" in node:
        _drop_defaults(node["items"])


if __name__ == "__main__":
    main()
