"""YAML writer whose output kubectl, PyYAML (YAML 1.1) and readers of YAML 1.2 parse identically.

PyYAML quotes only the strings that PyYAML itself would read as another type. Other readers know more forms of numbers:
`0E0`, `1e5` and `0o17` are numbers for kubectl. This writer therefore omits the quotes only if a string has no other
meaning in any version of YAML.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Any

import yaml

_WORDS = frozenset({"y", "n", "yes", "no", "on", "off", "true", "false", "null"})
"""Booleans and null of YAML 1.1, in lower case. YAML 1.2 has some of them."""
_ESCAPED = re.compile("[^ -~\xa0-\u2027\u202a-\ud7ff\ue000-\ufefe\uff00-\ufffd]")
"""Characters that are written as escapes: line breaks, of which YAML 1.1 has more than YAML 1.2, and invisible ones."""
_PLAIN = re.compile(r"[A-Za-z/].*|[0-9][0-9A-Za-z.]*/[0-9A-Za-z./-]*")
"""Texts that are strings in every version of YAML, if they are not in _WORDS."""


class _Dumper(yaml.SafeDumper):
    """SafeDumper that quotes every string that a reader could take for another type, and writes no anchors."""

    def ignore_aliases(self, data: Any) -> bool:
        """Return True, so that a repeated value is written again and not as an alias."""
        return True

    def represent_text(self, text: str) -> yaml.ScalarNode:
        """Return the node of a string. PyYAML adds quotes if the syntax needs them."""
        plain = _PLAIN.fullmatch(text) is not None and text.lower() not in _WORDS
        if _ESCAPED.search(text):
            style = '"'  # only double quotes allow escapes
        elif plain:
            style = None
        else:
            style = "'"
        return self.represent_scalar("tag:yaml.org,2002:str", text, style=style)


_Dumper.add_representer(str, _Dumper.represent_text)


def dump(value: Any) -> str:
    """Return one document."""
    return dump_all([value])


def dump_all(values: Iterable[Any]) -> str:
    """Return several documents, separated by `---`."""
    text: str = yaml.dump_all(values, Dumper=_Dumper, sort_keys=False, width=1000, allow_unicode=True)
    return text
