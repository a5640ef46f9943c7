"""The value that kubectl gives to a YAML scalar.

kubectl types a scalar by the rules of go.yaml.in/yaml/v2 (resolve.go), and sends it as JSON. These rules are neither
those of YAML 1.1 nor those of YAML 1.2: `y` is true, `010` and `0o10` are 8, `08` and `8.0` are 8, too, and `1:30` and
dates are strings.
"""

from __future__ import annotations

import base64
import math
import re

Scalar = str | int | float | bool | None

TAG = "tag:yaml.org,2002:"
"""The prefix for which `!!` stands."""

_WORDS: dict[str, Scalar] = {
    **dict.fromkeys(("y", "Y", "yes", "Yes", "YES", "true", "True", "TRUE", "on", "On", "ON"), True),
    **dict.fromkeys(("n", "N", "no", "No", "NO", "false", "False", "FALSE", "off", "Off", "OFF"), False),
    **dict.fromkeys(("", "~", "null", "Null", "NULL"), None),
    **dict.fromkeys((".nan", ".NaN", ".NAN"), math.nan),
    **dict.fromkeys((".inf", ".Inf", ".INF", "+.inf", "+.Inf", "+.INF"), math.inf),
    **dict.fromkeys(("-.inf", "-.Inf", "-.INF"), -math.inf),
}
_INTEGER = re.compile(
    r"[-+]?(?:0[bB](?P<binary>[01]+)|0[oO]?(?P<octal>[0-7]+)|0[xX](?P<hex>[0-9a-fA-F]+)|(?P<decimal>0|[1-9][0-9]*))"
)
_BASES = {"binary": 2, "octal": 8, "decimal": 10, "hex": 16}
_INTEGER_DIGITS = 64
"""No integer of Go has more digits, in any base."""
_FLOAT = re.compile(r"[-+]?(?:\.[0-9]+|[0-9]+(?:\.[0-9]*)?)(?:[eE][-+]?[0-9]+)?")
_FRACTION = re.compile(r"\.[0-9]+(?:_[0-9]+)*(?:[eE][-+]?[0-9]+(?:_[0-9]+)*)?")
"""A number that begins with its point may have underscores only between digits, and any other number anywhere."""
_TYPES_BY_TAG: dict[str, tuple[type, ...]] = {
    f"{TAG}null": (type(None),),
    f"{TAG}bool": (bool,),
    f"{TAG}int": (int,),
    f"{TAG}float": (int, float),
}


def plain(text: str) -> Scalar:
    """Return the value of a scalar that has neither quotes nor a tag."""
    return _as_sent(_resolved(text))


def tagged(text: str, tag: str) -> Scalar:
    """Return the value of a scalar with a tag. Raises ValueError, whose message quotes neither.

    kubectl drops a tag that it does not know. That is an error here: the password `!abc def` would become `def`.
    """
    if tag == f"{TAG}str" or (tag == "!" and isinstance(plain(text), str)):  # parsers disagree on `! 1`
        return text
    if tag == f"{TAG}binary":
        try:
            return base64_bytes(text).decode()
        except ValueError:
            raise ValueError("a value with the tag !!binary is not UTF-8 text in base64") from None
    if tag not in _TYPES_BY_TAG:
        raise ValueError("a tag is not supported; remove it, or quote a value that begins with !")
    value = _resolved(text)
    if type(value) not in _TYPES_BY_TAG[tag]:
        raise ValueError("a value does not fit its tag")
    return _as_sent(value)


def base64_bytes(text: str) -> bytes:
    """Decode base64 as Go does, which ignores line breaks. Raises ValueError."""
    return base64.b64decode(re.sub("[\r\n]", "", text), validate=True)


def _resolved(text: str) -> Scalar:
    if text in _WORDS:
        return _WORDS[text]
    if text[0] in "+-0123456789" or _FRACTION.fullmatch(text):
        number = _number(text.replace("_", ""))
        if number is not None:
            return number
    return text


def _number(text: str) -> int | float | None:
    """Return the number that a text without underscores stands for, or None if there is none."""
    if match := _INTEGER.fullmatch(text):
        notation = str(match.lastgroup)
        digits = match[notation].lstrip("0") or "0"
        if len(digits) <= _INTEGER_DIGITS:
            magnitude = int(digits, _BASES[notation])
            integer = -magnitude if text.startswith("-") else magnitude
            end = 2**63 if text.startswith("+") else 2**64  # Go's unsigned integers have no sign
            if -(2**63) <= integer < end:
                return integer
    if _FLOAT.fullmatch(text) and math.isfinite(number := float(text)):
        return number
    return None


def _as_sent(value: Scalar) -> Scalar:
    """Return the value as it arrives in JSON, where Go writes a whole number without a point."""
    if isinstance(value, float) and value.is_integer() and abs(value) < 2**63:
        return int(value)
    return value
