"""Conversion of a line of keepalived's `virtual_routes` or `virtual_rules` to an item of `routes` or `rules`.

The lines have the syntax of ip-route(8) and ip-rule(8). For example, `default via 192.0.2.1 dev eth1` becomes
{"to": "0.0.0.0/0", "via": "192.0.2.1", "interface": "eth1"}.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from typing import Any

from pydantic import ValidationError

from vyos_api.agent.node_config import MAIN_TABLE
from vyos_api.models.routing import Route, RoutingRule
from vyos_api.schema.field_types import ApiModel

FIRST_PRIORITY = 16_384
"""keepalived numbers rules without a priority downwards from here, so a later rule is tried first."""

# The field for each keyword that takes a value.
_ROUTE = {"to": "to", "via": "via", "gw": "via", "dev": "interface", "oif": "interface", "src": "from"}
_ROUTE |= {"table": "table", "metric": "metric", "priority": "metric", "preference": "metric", "scope": "scope"}
_RULE = {"from": "from", "to": "to", "fwmark": "mark", "table": "table", "lookup": "table"}
_RULE |= dict.fromkeys(("priority", "preference", "pref", "order"), "priority")
_NUMBERS = ("table", "metric", "mark", "priority")
_TABLES = {"main": "254", "default": "253"}
_TYPES = ("unicast", "blackhole", "unreachable", "prohibit")


def route(words: Sequence[str]) -> dict[str, Any]:
    """Return an item of `routes`. Raises ValueError if the line cannot be converted."""
    item, rest = _options(words, _ROUTE)
    item.pop("scope", None)  # the agent derives it from `via`
    for word in rest:
        if word in _TYPES:
            item["type"] = word
        elif word == "onlink":
            item["onLink"] = True
        elif "to" not in item and re.fullmatch(r"default6?|any|all|[0-9a-fA-F]*[.:][0-9a-fA-F.:/]*", word):
            item["to"] = word
        else:
            raise ValueError(f"a route has no option {word}")
    if item.get("to") in ("default", "default6", "any", "all"):
        addresses = item.get("via", "") + item.get("from", "")
        ipv6 = item["to"] == "default6" or "inet6" in words or ":" in addresses
        item["to"] = "::/0" if ipv6 else "0.0.0.0/0"
    return _valid(Route, item)


def rule(words: Sequence[str], priority: int) -> dict[str, Any]:
    """Return an item of `rules`, by default with this priority. Raises ValueError if the line cannot be converted."""
    item, rest = _options(words, _RULE)
    if rest:
        raise ValueError(f"a rule has no option {rest[0]}")
    item = {field: value for field, value in item.items() if value != "all"}
    if not item.keys() & {"from", "to"}:  # avoid a rule for each IP version of the group's addresses
        item["from"] = "::/0" if "inet6" in words else "0.0.0.0/0"
    return _valid(RoutingRule, {"table": MAIN_TABLE, "priority": priority} | item)


def _options(words: Sequence[str], fields: Mapping[str, str]) -> tuple[dict[str, Any], list[str]]:
    """Return the option values by field name, and the remaining words."""
    item: dict[str, Any] = {}
    others = []
    rest = (word for word in words if word not in ("inet", "inet6", "no_track"))
    for word in rest:
        field = fields.get(word)
        if field is None:
            others.append(word)
        elif field in _NUMBERS:
            value = next(rest, "")
            try:
                item[field] = int(_TABLES.get(value, value), 0)
            except ValueError:
                raise ValueError(f"{word} must be a number, not {value!r}") from None
        else:
            item[field] = next(rest, "")
    return item, others


def _valid(model: type[ApiModel], item: dict[str, Any]) -> dict[str, Any]:
    """Return the item with its fields in the model's order. Raises ValueError if the model rejects it."""
    try:
        model.model_validate(item)
    except ValidationError as error:
        raise ValueError(error.errors()[0]["msg"].removeprefix("Value error, ")) from None
    names = (field.alias or name for name, field in model.model_fields.items())
    return {name: item[name] for name in names if name in item}
