"""Durations as users write them: a whole number of milliseconds (as in VyOS) or a Go duration string.

Standard library only. All timers have a resolution of one millisecond, so a text that is not a whole number of
milliseconds is rejected and not rounded.

`parse` reads a duration in Python. The rest of this module builds the same checks in CEL, the language of the API
server's validation rules. There, `self` is the field's value, which is an int or a string.
"""

from __future__ import annotations

import dataclasses
import re

from vyos_api import limits
from vyos_api.schema.cel_rules import Rule

SYNTAX = r"^([0-9]+ms|[0-9]+(\.[0-9]{1,3})?[smh])+$"
"""Go's syntax, restricted to whole milliseconds. The expression works in RE2 and in Python."""
_CONVERTIBLE = r"^([0-9]{1,6}(\.[0-9]+)?[smh]|[0-9]{1,8}ms)+$"
"""Texts that CEL's duration() can convert: with DURATION_TEXT characters, they stay below its limit of 292 years. All
texts of SYNTAX up to LONGEST_MS match, except those with many leading zeros."""
_TOO_LONG = r"[0-9]{7}\D"
"""Detects a number with too many digits in a text that matches SYNTAX but not _CONVERTIBLE."""
HELP = "a duration such as 300ms, 20s or 1m30s, or a whole number of milliseconds (without quotes)"
LONGEST_MS = 86_400_000
"""A day. No interval needs to be longer."""
PATTERN = {"pattern": SYNTAX, "minimum": 0, "maximum": LONGEST_MS}
"""JSON schema of a duration: the syntax of a text, and the bounds of a number."""

_UNIT_MS = {"ms": 1, "s": 1_000, "m": 60_000, "h": 3_600_000}
_PART = re.compile(r"([0-9]+)(?:\.([0-9]+))?(ms|s|m|h)")


class DurationError(ValueError):
    """The text or number is not a duration."""


@dataclasses.dataclass(frozen=True, slots=True)
class Duration:
    """A duration as the user wrote it, so that messages and manifests keep the spelling."""

    ms: int
    given: int | str = dataclasses.field(compare=False)

    def __str__(self) -> str:
        return str(self.given)


def parse(value: object) -> Duration:
    """Parse a value of a manifest. Raises DurationError, whose text does not name the field."""
    if isinstance(value, Duration):
        return value
    if isinstance(value, int) and not isinstance(value, bool) and 0 <= value <= LONGEST_MS:
        return Duration(value, value)
    if isinstance(value, str) and len(value) <= limits.DURATION_TEXT and re.fullmatch(SYNTAX, value):
        total_ms = sum(_part_ms(*part.groups()) for part in _PART.finditer(value))
        return Duration(total_ms, value)
    raise DurationError(f"must be {HELP}")


def parse_ms(value: object) -> int:
    """Parse a value of a manifest into milliseconds. Raises DurationError."""
    return parse(value).ms


def _part_ms(whole: str, fraction: str | None, unit: str) -> int:
    """Return the milliseconds of one number with its unit: 1500 for ("1", "5", "s")."""
    unit_ms = _UNIT_MS[unit]
    thousandths = int((fraction or "").ljust(3, "0"))
    return int(whole) * unit_ms + thousandths * unit_ms // 1000


def _escaped(syntax: str) -> str:
    """Shorten a regular expression, because CEL's estimated cost grows with it, and escape it for a CEL literal."""
    return syntax.replace("[0-9]", r"\d").replace("\\", "\\\\")


def _cel_ok(value: str, syntax: str) -> str:
    number = f"{value} >= 0 && {value} <= {LONGEST_MS}"
    return f"(type({value}) == int ? {number} : {_cel_text_ok(value, syntax)})"


def _cel_text_ok(value: str, syntax: str) -> str:
    return f"{value}.size() <= {limits.DURATION_TEXT} && {value}.matches('{_escaped(syntax)}')"


def cel_ok(value: str) -> str:
    """Return a CEL expression for whether `value` is a valid duration. It must guard each `cel_duration`."""
    return _cel_ok(value, _CONVERTIBLE)


def cel_duration(value: str) -> str:
    """Return a CEL expression for `value` as a duration. It is valid only where `cel_ok` holds."""
    return f"(type({value}) == int ? duration(string({value}) + 'ms') : duration({value}))"


def rules(field: str, *, least: str = "", under: str = "", most: str = "", many: bool = False) -> tuple[Rule, ...]:
    """Return the rules of a duration field. In Python, `parse` does what the first rule does in CEL.

    `least`, `under` and `most` are bounds such as "10ms"; "" means none.

    `many` is for a field in a list, where these rules exceed Kubernetes' cost limit for CEL. There, `PATTERN`
    replaces the first rule, and only the operator checks the bounds.
    """
    syntax = Rule(cel=_cel_ok("self", SYNTAX), message=f"{field} must be {HELP}", holds=None)
    bounds = [_Bound("at least", ">=", least), _Bound("less than", "<", under), _Bound("at most", "<=", most)]
    bounds = [bound for bound in bounds if bound.text]
    all_rules = (syntax, _within(field, bounds)) if bounds else (syntax,)
    return tuple(dataclasses.replace(rule, cel="") for rule in all_rules) if many else all_rules


@dataclasses.dataclass(frozen=True, slots=True)
class _Bound:
    """A limit of a duration, such as ("at least", ">=", "10ms")."""

    words: str
    op: str
    text: str

    @property
    def cel_number(self) -> str:
        return f"self {self.op} {parse_ms(self.text)}"

    @property
    def cel_text(self) -> str:
        return f"duration(self) {self.op} duration('{self.text}')"

    def holds(self, value: Duration) -> bool:
        limit_ms = parse_ms(self.text)
        return {">=": value.ms >= limit_ms, "<": value.ms < limit_ms, "<=": value.ms <= limit_ms}[self.op]

    def __str__(self) -> str:
        return f"{self.words} {self.text}"


def _within(field: str, bounds: list[_Bound]) -> Rule:
    """Return one rule for all bounds, because separate rules would cost more. Its message names the broken bound."""
    numbers = " && ".join(bound.cel_number for bound in bounds)
    texts = " && ".join(bound.cel_text for bound in bounds)
    too_long = f"self.matches('{_escaped(_TOO_LONG)}')"

    # CEL for the words of the broken bound: if all other bounds hold, it is the last one.
    *others, last = bounds
    broken = f"'{last}'"
    for bound in others:
        holds = f"type(self) == int ? {bound.cel_number} : {too_long} || {bound.cel_text}"
        broken = f"(({holds}) ? {broken} : '{bound}')"

    def describe(value: Duration) -> str:
        broken_bound = next(bound for bound in bounds if not bound.holds(value))
        return f"{field} must be {broken_bound}, not {value}"

    # A value that is no duration at all is left to the syntax rule, so that it does not get two errors.
    return Rule(
        cel=f"type(self) == int ? self < 0 || self > {LONGEST_MS} || {numbers} : "
        f"{_cel_text_ok('self', _CONVERTIBLE)} ? {texts} : !{too_long}",
        message=f"{field} must be {' and '.join(str(bound) for bound in bounds)}",
        message_cel=f"'{field} must be ' + {broken} + ', not ' + string(self)",
        describe=describe,
        holds=lambda value: all(bound.holds(value) for bound in bounds),
    )
