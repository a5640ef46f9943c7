"""Generator of docs/fields.md, with one table for each object of the API server's schema.

All texts about fields come from the models. This module has only the introduction, and the rules that the schema cannot
express. `generate` writes the file. The manual page has the same `fields`.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from typing import Any, NamedTuple

from vyos_api import limits, names
from vyos_api.schema import durations
from vyos_api.schema.field_types import CEL_KEY

_HEAD = f"""\
# API reference: the fields of the CRD

<!-- Generated from api/src/vyos_api by `make generate`; do not edit. -->

`kubectl explain vyoscluster.spec` shows the same descriptions. Each bullet is a rule, with the message for a value that
breaks it.

* **duration**: {durations.HELP.removeprefix("a duration ")}. Fractions of a millisecond are refused.
* **required**: the field has no default and must be set. A dash means that the field is unset by default.
* **Experimental**: a later minor version [may change it](stability.md#what-is-experimental).
* `null` means that the field is absent.

The API server cannot check these rules within the cost limit for CEL, so the operator does (Accepted=False,
InvalidSpec): an address or unit must not occur twice in a cluster, except [a link-local address on different
interfaces](gateway-options.md#one-gateway-address-on-every-vlan); an address must be a valid unicast address of a
host, unlike `192.168.0.0/24` or `127.0.0.1/8`; [the totals of a cluster](limits.md#sizes), such as {limits.MEMBERS}
members; and the bounds of `failbackDelay`, and of `interval` and `timeout` of a check.
"""
_COMMON = ("a node name must", "an interface name must have", "a network must be")
"""How the rules begin that many fields have. The page states them once."""

Node = Mapping[str, Any]


class FieldText(NamedTuple):
    """What the reference says about a field. `summary` has its type and its default."""

    path: str
    summary: str
    description: str
    rules: list[str]


def fields(path: str, node: Node, *, required: bool = True) -> Iterator[FieldText]:
    """Yield a field and all fields in it, without links."""
    summary = re.sub(r"\[(\w+)\]\(#.*\)", r"\1", _kind(path, node))
    if required:
        summary += "; required"
    elif "default" in node:
        summary += f"; default: {_default(node)}"
    yield FieldText(path, summary, node["description"], [*_rules(node), *_rules(node.get("items", {}))])
    at, body = _object(path, node)
    if body is not None:
        for name, inner in body["properties"].items():
            yield from fields(f"{at}.{name}", inner, required=name in body.get("required", ()))


def page(schema: Node) -> str:
    """Return the page for the structural schema of a VyosCluster."""
    whole = f"`apiVersion: {names.GROUP}/{names.VERSION}`, `kind: {names.KIND}`, and `metadata.name`."
    common = "".join(f"* {rule}\n" for rule in sorted(set(_common_rules(schema))))
    parts = [_HEAD, f"## The object\n\n{whole} These rules apply to the whole object:\n\n{_refusals(schema)}{common}"]
    for name in ("spec", "status"):
        parts += _sections(name, schema["properties"][name])
    return "\n".join(parts)


def _common_rules(node: Node) -> Iterator[str]:
    node = node.get("items", node)
    yield from (rule for rule in _rules(node) if rule.startswith(_COMMON))
    for inner in node.get("properties", {}).values():
        yield from _common_rules(inner)


def _sections(path: str, node: Node, said: str = "") -> Iterator[str]:
    """Yield the section of an object, and then those of the objects in it. `said` is its text in the parent's table."""
    head = f"## {path}\n\n" + ("" if node["description"] == said else f"{node['description']}\n\n")
    rows = [_row(name, inner, f"{path}.{name}", node.get("required", ())) for name, inner in node["properties"].items()]
    table = "| field | type | default | meaning |\n| --- | --- | --- | --- |\n" + "".join(rows)
    refusals = _refusals(node)
    yield head + table + (f"\n{refusals}" if refusals else "")
    for name, inner in node["properties"].items():
        at, body = _object(f"{path}.{name}", inner)
        if body is not None:
            yield from _sections(at, body, inner["description"])


def _row(name: str, node: Node, path: str, required: Any) -> str:
    default = "required" if name in required else _default(node)
    alone = _object(path, node)[1] is None  # the rules of an object are in its own section
    rules = [*_rules(node), *_rules(node.get("items", {}))] if alone else []
    meaning = "<br>".join([node["description"], *(f"• {rule}" for rule in rules if not rule.startswith(_COMMON))])
    return f"| `{name}` | {_kind(path, node)} | {default} | {_cell(meaning)} |\n"


def _kind(path: str, node: Node) -> str:
    at, body = _object(path, node)
    if node.get("type") == "array":
        least, most = node.get("minItems", 0), node["maxItems"]
        what = "objects" if body is not None else f"{_plain(node['items'])}s"
        count = f"{least} to {most}" if least else f"up to {most}"
        return f"list of {count} [{what}](#{_anchor(at)})" if body is not None else f"list of {count} {what}"
    return f"[object](#{_anchor(at)})" if body is not None else _plain(node)


def _plain(node: Node) -> str:
    if "enum" in node:
        return " or ".join(f"`{word}`" for word in node["enum"])
    if "anyOf" in node and "type" not in node:
        return "duration"
    if node["type"] == "integer" and "maximum" in node:
        return f"integer, {node['minimum']} to {node['maximum']}"
    return "time" if node.get("format") == "date-time" else str(node["type"])


def _default(node: Node) -> str:
    given = node.get("default")
    if given in (None, {}):
        return "–" if given is None else "as below"
    return "none" if given == [] else f"`{str(given).lower() if isinstance(given, bool) else given}`"


def _object(path: str, node: Node) -> tuple[str, Node | None]:
    """Return the path and schema of the object that a field contains or lists. The schema is None for other types."""
    if node.get("type") == "array":
        path, node = f"{path}[]", node["items"]
    return path, node if "properties" in node else None


def _refusals(node: Node) -> str:
    return "".join(f"* {rule}\n" for rule in _rules(node))


def _rules(node: Node) -> list[str]:
    """Return the messages of a node's rules, except the one about the syntax of durations (see the introduction)."""
    return [rule["message"] for rule in node.get(CEL_KEY, ()) if not rule["message"].endswith(durations.HELP)]


def _cell(text: str) -> str:
    return text.replace("|", "\\|")


def _anchor(path: str) -> str:
    """Return the anchor that GitHub and mkdocs generate for a heading."""
    return re.sub(r"[^\w-]", "", path.lower())
