"""Find pre-shared secrets that look like another one. Standard library only.

`echo` and a block scalar (`|`) end a secret with a line break, and Windows begins it with a byte order mark. Such
characters are part of the key, so members whose secrets look the same do not hear each other. Removing them here would
change the key of a running cluster.
"""

from __future__ import annotations

import codecs
import re
import unicodedata

_CONTROL = re.compile(rb"[\x00-\x08\x0e-\x1f\x7f]")
"""Bytes that text does not have, but nearly every random secret of 32 bytes."""
_BOM = "a byte order mark"
_NAMES = {"\n": "a line break", "\r": "a line break", " ": "a space", "\t": "a tab", "\N{BYTE ORDER MARK}": _BOM}


def describe(secret: bytes) -> str:
    """Return a text such as "ends with a line break", or "" if nothing is hidden. It shows nothing else of a secret."""
    if secret.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)):
        return f"begins with {_BOM}"
    if not secret or _CONTROL.search(secret):  # nobody types or compares a binary secret
        return ""
    text = secret.decode(errors="replace")
    names = {"begins": _name(text[0]), "ends": _name(text[-1])}
    return " and ".join(f"{verb} with {name}" for verb, name in names.items() if name)


def warning(secret: bytes) -> str | None:
    """Return what is hidden at the ends of a secret, and the fix; None if nothing is."""
    if description := describe(secret):
        return (
            f"the pre-shared secret {description}, which is part of the key, so a member without it is not heard; "
            "keep it on all members, or remove it on all, which changes the secret"
        )
    return None


def _name(character: str) -> str:
    """Return the name of an invisible character, or "" for any other."""
    if character in _NAMES:
        return _NAMES[character]
    if character.isspace() or unicodedata.category(character) == "Cf":
        return f"invisible white space (U+{ord(character):04X})"
    return ""
