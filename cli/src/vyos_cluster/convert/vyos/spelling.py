"""Words that are not what their author meant: damaged by an editor, abbreviated or misspelled."""

from __future__ import annotations

import difflib
import functools
import re
from collections.abc import Collection

from vyos_api import text_file
from vyos_cluster.convert.vyos.words import Word

_TYPOGRAPHIC_QUOTES = tuple("\u2018\u2019\u201a\u201c\u201d\u201e\u00ab\u00b4")
_TEMPLATE = re.compile(r"\{\{|\{%|<%[=-]?(?!\S)")
TEMPLATE = "this is a template, such as Ansible's or Puppet's; convert the file that it has produced on the router"
_KEYWORD_CHARACTERS_MOST = 40


def damage(word: Word) -> str:
    """Return why a word cannot be used as it is, or "". The result does not quote the word, which may be a secret."""
    if text_file.NOT_TEXT.search(word.text):
        return text_file.NOT_TEXT_PROBLEM
    if not word.text.isprintable() and (hidden := [c for c in word.text if not c.isprintable() and c != "\t"]):
        return f"this word has the invisible character U+{ord(hidden[0]):04X}; type it again"
    if not word.quoted and word.text.startswith(_TYPOGRAPHIC_QUOTES):
        return "this word begins with a typographic quote, as a word processor writes it; use straight quotes"
    if not word.quoted and _TEMPLATE.match(word.text):
        return TEMPLATE
    return ""


def mistake(text: str, keywords: Collection[str]) -> str:
    """Return a message if a word seems to stand for one of these keywords, which it is not. Otherwise, return ""."""
    if text in keywords or not 0 < len(text) <= _KEYWORD_CHARACTERS_MOST:
        return ""
    if any(keyword.startswith(text) for keyword in keywords):
        return f"{text!r} is abbreviated; write the whole word"
    similar = difflib.get_close_matches(text.lower(), keywords, n=1, cutoff=0.8)
    return f"{text!r} is not known; did you mean {similar[0]}?" if similar else ""


@functools.lru_cache(maxsize=256)
def node_mistake(node: str, nodes: tuple[str, ...]) -> str:
    """Return `mistake` for the first word of a path. The result is cached, because many lines begin alike."""
    return mistake(node, nodes)
