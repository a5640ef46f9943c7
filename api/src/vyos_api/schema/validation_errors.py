"""Error messages for invalid manifests: the path of the field, what is wrong, and the fix.

This translates the error types of pydantic that the models of this package produce. For any other type it uses
pydantic's message. A value that may be a secret is not quoted.
"""

from __future__ import annotations

import difflib
from collections.abc import Callable, Iterable, Mapping
from typing import Any, NamedTuple

from pydantic import ValidationError

from vyos_api.schema.field_types import RULE_ERROR

_MUST_BE = {
    "string_type": "a string",
    "int_type": "a whole number",
    "bool_type": "true or false",
    "tuple_type": "a list",
    "model_type": "an object",
    "model_attributes_type": "an object",
    "dict_type": "an object",
}
_NEVER_SHOWN = "preSharedSecret"
"""The field whose content is never quoted, even if it is in the wrong place."""
_COMPARED_CHARACTERS = 100
"""No field has a longer name. difflib needs 40 bytes for each character of an unknown one."""
WHOLE_OBJECT = "the object"
"""The path of an object that is wrong as a whole."""
REQUIRED = "is required"
UNKNOWN = "is not a known field"
"""The texts of the two errors that do not include their fix."""


class FieldError(NamedTuple):
    """What is wrong with one field. `field` is a path such as spec.groups[0].name, or "" if no field is at fault."""

    field: str
    text: str

    def __str__(self) -> str:
        return f"{self.field}: {self.text}" if self.field else self.text


class InvalidObject(ValueError):
    """An invalid manifest. `problems` has one entry for each invalid field."""

    def __init__(self, problems: Iterable[FieldError]) -> None:
        self.problems = tuple(problems)
        super().__init__("; ".join(map(str, self.problems)))


def problems(error: ValidationError, known: Callable[[str], Iterable[str]]) -> tuple[FieldError, ...]:
    """Return one error for each invalid field. `known(path)` returns an object's field names, for suggestions."""
    errors = error.errors(include_url=False)
    parents: set[tuple[int | str, ...]] = set()  # the paths of all lists and objects that contain an invalid field
    for details in errors:
        loc = details["loc"]
        parents.update(loc[:length] for length in range(len(loc)))

    field_errors = []
    for details in errors:
        # pydantic counts only the valid items of a list, and may therefore also report it as too short.
        is_side_effect = details["type"] == "too_short" and details["loc"] in parents
        if not is_side_effect:
            field_errors.append(_field_error(details, known))
    return tuple(field_errors)


def path(loc: Iterable[int | str]) -> str:
    """Return the path of a field as kubectl shows it: spec.groups[0].services[1]."""
    text = ""
    for part in loc:
        if isinstance(part, int):
            text += f"[{part}]"
        elif text:
            text += f".{part}"
        else:
            text = part
    return text or WHOLE_OBJECT


def _field_error(error: Any, known: Callable[[str], Iterable[str]]) -> FieldError:
    loc = error["loc"]
    parent = loc[:-1]
    if _NEVER_SHOWN in parent and error["type"] in ("extra_forbidden", "invalid_key"):
        # In {value:abc} and {value: a,bc}, YAML takes the secret or a part of it for the name of a field.
        return FieldError(
            path(parent),
            f"has a field other than {' and '.join(known(path(parent)))}; "
            "check the spelling, put a space after the colon, and quote the value",
        )
    return FieldError(path(loc), _message(error, loc, known))


def _message(error: Any, loc: tuple[int | str, ...], known: Callable[[str], Iterable[str]]) -> str:
    kind = error["type"]
    context = error.get("ctx", {})
    value = error.get("input")
    shown = "" if _NEVER_SHOWN in loc else f", not {_show(value)}"
    match kind:
        case _ if kind == RULE_ERROR:
            return str(error["msg"])
        case "string_type" if isinstance(value, bool):
            return f"must be a string{shown}; quote it, because y, n, yes, no, on and off mean true or false in YAML"
        case "string_type" if isinstance(value, int | float):
            return f"must be a string{shown}; quote it"
        case _ if kind in _MUST_BE:
            return f"must be {_MUST_BE[kind]}{shown}"
        case "missing":
            return REQUIRED
        case "extra_forbidden":
            *parent, field = loc
            known_fields = known(path(parent) if parent else "")
            similar = difflib.get_close_matches(str(field)[:_COMPARED_CHARACTERS], known_fields, n=1)
            if similar:
                return f"{UNKNOWN}; did you mean {similar[0]}?"
            return UNKNOWN
        case "literal_error":
            expected = context["expected"].replace("'", "")
            return f"must be {expected}{shown}"
        case "greater_than_equal":
            return f"must be at least {context['ge']}{shown}"
        case "less_than_equal":
            return f"must be at most {context['le']}{shown}"
        case "string_pattern_mismatch":
            return f"must match {context['pattern']}{shown}"
        case "string_too_short" | "string_too_long":
            return _length("characters", context)
        case "too_short" | "too_long":
            return _length("characters" if _NEVER_SHOWN in loc else "items", context)
        case _:
            return f"{error['msg'][:1].lower()}{error['msg'][1:]}"


def _length(unit: str, context: Mapping[str, Any]) -> str:
    if "min_length" in context:
        least = context["min_length"]
        return f"must have at least {least} {unit if least != 1 else unit.removesuffix('s')}"
    return f"must have at most {context['max_length']} {unit}"


def _show(value: object) -> str:
    if isinstance(value, bool | None):
        return {True: "true", False: "false", None: "null"}[value]
    if isinstance(value, dict | list | tuple):
        return "an object" if isinstance(value, dict) else "a list"
    text = repr(value)
    return text if len(text) <= 80 else f"{text[:77]}..."
