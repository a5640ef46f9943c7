"""Validation rules, each defined in CEL for the API server and in Python for all other programs.

The API server cannot run Python, and a heartbeat daemon without Kubernetes has no CEL. Both must reject the same
manifests with the same messages, and tests/api checks that they do. Standard library only: `field_types` applies the
rules to pydantic models.
"""

from __future__ import annotations

import dataclasses
import ipaddress
import re
from collections.abc import Callable
from typing import Any


@dataclasses.dataclass(frozen=True)
class Rule:
    """A validation rule in CEL (`self`) and in Python, with the message for a value that violates it.

    `cel` is "" if CEL cannot express the rule within its cost limit. `holds` is None if the rule is about a change
    (`oldSelf`), which only the API server sees. Messages name the field, because CEL's own error text does not show the
    value.
    """

    cel: str
    message: str
    holds: Callable[[Any], bool] | None
    message_cel: str = ""
    """The messageExpression, which puts the invalid value into the message. `describe` is its Python equivalent."""
    describe: Callable[[Any], str] | None = None
    at: str = ""
    """The child field that the error names, such as ".deadInterval"."""
    at_in_python: str = ""
    """The field that the Python error names, if CEL's fieldPath cannot name it (metadata)."""
    forbidden: bool = False
    """Report FieldValueForbidden instead of FieldValueInvalid. (FieldValueDuplicate would drop the message.)"""

    @property
    def loc(self) -> tuple[str, ...]:
        """The path of the field that the error names, relative to the value."""
        return tuple((self.at_in_python or self.at).split(".")[1:])

    def text(self, value: Any) -> str:
        """Return the message for a value that violates the rule."""
        return self.describe(value) if self.describe else self.message

    def kubernetes(self) -> dict[str, str]:
        """Return the entry for x-kubernetes-validations."""
        entry = {
            "rule": self.cel,
            "message": self.message,
            "messageExpression": self.message_cel,
            "fieldPath": self.at,
            "reason": "FieldValueForbidden" if self.forbidden else "FieldValueInvalid",
        }
        return {key: value for key, value in entry.items() if value}


def is_ip(text: str) -> bool:
    """Return the result of CEL's isIP(): false for addresses with a zone or leading zeros, and for IPv4-mapped ones."""
    return parse_ip(text) is not None


def parse_ip(text: str) -> ipaddress.IPv4Address | ipaddress.IPv6Address | None:
    """Return the address that CEL's ip() returns, or None if CEL rejects the text."""
    try:
        address = ipaddress.ip_address(text)
    except ValueError:
        return None
    if address.version == 6 and (address.scope_id is not None or address.ipv4_mapped is not None):
        return None
    return address


def parse_network(text: str) -> ipaddress.IPv4Interface | ipaddress.IPv6Interface | None:
    """Return what CEL's cidr() returns for ADDRESS/PREFIX, or None: leading zeros and netmasks are rejected."""
    address, _, prefix = text.partition("/")
    if not (is_ip(address) and re.fullmatch(r"0|[1-9][0-9]{0,2}", prefix)):
        return None
    try:
        return ipaddress.ip_interface(text)
    except ValueError:
        return None


def unique(field: str) -> Rule:
    """Return a rule that a list has no duplicates. (Server-side apply would lose the order of a `set` list.)"""
    return Rule(
        cel="self.all(x, self.exists_one(y, x == y))",
        message=f"{field} must not repeat",
        message_cel=f"'{field} must not repeat: ' + self.filter(x, !self.exists_one(y, x == y))[0] + ' occurs twice'",
        describe=lambda items: f"{field} must not repeat: {next(x for x in items if items.count(x) > 1)} occurs twice",
        holds=lambda items: len(set(items)) == len(items),
    )
