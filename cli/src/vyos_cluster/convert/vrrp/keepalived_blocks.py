"""The statements and blocks of a keepalived.conf, as a tree."""

from __future__ import annotations

import dataclasses
import re
from collections.abc import Iterable, Iterator, Sequence

from vyos_cluster.convert.vrrp.keepalived_text import Line
from vyos_cluster.convert.vyos import spelling
from vyos_cluster.convert.vyos.words import Word
from vyos_cluster.output.diagnostics import InvalidInput

DEPTH_MOST = 32
_TOKEN = re.compile(r"""(?:"(?:[^"\\]|\\.)*"?|'[^']*'|\$\{[^{}]*\}|\\.|[^\s{}"'\\]|['\\])+|[{}]""")
"""A brace, or a word. A word may contain quoted parts, ${MACROS} and escaped characters."""
_PART = re.compile(r""""((?:[^"\\]|\\.)*)"?|'([^']*)'|\\(.)""")
"""A quoted part of a word, or an escaped character."""
_TEMPLATE = re.compile(r"\{\{|\{%|<%[=-]?\s")
_ODD_SPACE = re.compile(r"[^\S \t\f\r\v]")
"""White space that keepalived takes for a part of a word."""
_ONE_VALUE = re.compile(
    r"(?:state|interface|virtual_router_id|priority|advert_int|preempt_delay|interval|timeout|rise|fall)[ \t]+\S+"
)
"""An option after whose value keepalived reads no further."""
_ADDRESS_BLOCKS = ("virtual_ipaddress", "virtual_ipaddress_excluded")
"""Blocks in which keepalived skips a word that it does not know, and keeps the line."""
_PROMPT = re.compile(r"\[?[\w.-]{1,64}@[\w.-]{1,253}(?::[~/]| \S+\])")
"""The prompt of a shell, in a file that was copied from a terminal."""
_SINGLE_QUOTED = re.compile(r"(?:priority|state|weight|advert_int|preempt_delay)\s+'")
"""An option for which keepalived uses the default, because it knows single quotes only in commands."""
_NOT_READ = ("virtual_server", "virtual_server_group", "SSL", "notification_email")
"""Blocks in which any character is harmless."""


@dataclasses.dataclass(slots=True)
class Statement:
    """An option with its values, and with its block if it has one."""

    words: list[Word]
    block: list[Statement] | None = None

    @property
    def option(self) -> Word:
        """The name of the option."""
        return self.words[0]

    @property
    def values(self) -> list[Word]:
        """The words after the name."""
        return self.words[1:]

    @property
    def inner(self) -> list[Statement]:
        """The statements of the block."""
        return self.block or []


def parse(lines: Iterable[Line]) -> list[Statement]:
    """Return the top-level statements. Raises InvalidInput."""
    top: list[Statement] = []
    levels = [top]  # the statements of each open block, innermost last
    opened: list[Word] = []  # the names of the open blocks
    for word, begins_line, problem in _words(lines, opened):
        if problem and not any(name.text in _NOT_READ for name in opened):
            raise InvalidInput((word.at, problem))
        level = levels[-1]
        can_continue = bool(level) and level[-1].block is None  # a statement ends with its block
        if word.quoted or word.text not in ("{", "}"):
            if begins_line or not can_continue:
                level.append(Statement([word]))
            else:
                level[-1].words.append(word)
        elif word.text == "}":
            if not opened:
                raise InvalidInput((word.at, "} has no matching {"))
            levels.pop()
            opened.pop()
        else:
            if not can_continue:
                raise InvalidInput((word.at, "{ needs a name before it"))
            if len(levels) > DEPTH_MOST:
                raise InvalidInput((word.at, f"blocks can be nested {DEPTH_MOST} deep at most"))
            block: list[Statement] = []
            level[-1].block = block
            levels.append(block)
            opened.append(level[-1].option)
    if opened:
        raise InvalidInput((opened[-1].at, f"the block of {opened[-1].text!r} is never closed: a }} is missing"))
    return top


def _words(lines: Iterable[Line], opened: Sequence[Word]) -> Iterator[tuple[Word, bool, str]]:
    """Yield each word, whether it is the first of its line, and why it cannot be converted, or "".

    A quoted brace is an ordinary word. The caller keeps the names of the open blocks in `opened`.
    """
    for line in lines:
        if _PROMPT.match(line.text):
            continue
        unquoted = _PART.sub(lambda part: "-" * len(part[0]), line.text)
        if template := _TEMPLATE.search(unquoted):
            raise InvalidInput((line.at(template.start()), spelling.TEMPLATE))
        problem = ""
        if _SINGLE_QUOTED.match(line.text):
            problem = "keepalived ignores a value in single quotes; remove the quotes if it should count, or the line"
        if space := _ODD_SPACE.search(_without_harmless_end(unquoted, opened[-1].text if opened else "")):
            what = f"this line has U+{ord(space[0]):04X}, a no-break or other special space, so keepalived misreads it"
            problem = f"{what}; if only this copy has it, replace it by a space, or else remove the line"
        for i, token in enumerate(_TOKEN.finditer(line.text)):
            text, quoted = _PART.subn(_unquoted, token[0])
            word = Word(text, line.at(token.start()), bool(quoted))
            yield word, i == 0, problem or spelling.damage(word)


def _without_harmless_end(text: str, block: str) -> str:
    """Remove the white space at the end of a line in this block, if keepalived is known to skip it.

    After an ordinary space, keepalived reads special spaces as one more word. In most lines, that word matters: it
    makes keepalived ignore an item of `track_script`, and is the user of a `notify_master`.
    """
    code = text.rstrip()
    is_skipped = block in _ADDRESS_BLOCKS or _ONE_VALUE.fullmatch(code)
    return code if is_skipped and text.startswith((" ", "\t"), len(code)) else text


def _unquoted(part: re.Match[str]) -> str:
    double_quoted, single_quoted, escaped = part.groups()
    if double_quoted is not None:
        return re.sub(r"\\(.)", r"\1", double_quoted)
    return single_quoted if single_quoted is not None else escaped
