"""The words of a configuration, each with its position, and the splitting of VyOS's text into them."""

from __future__ import annotations

import dataclasses
import re
from collections.abc import Iterable, Iterator

from vyos_cluster.output.diagnostics import InvalidInput, Place

ConfigPath = tuple["Word", ...]

LINES_MOST = 100_000
LINE_WORDS_MOST = 1_000
LINE_CHARACTERS_MOST = 200_000
"""A certificate or a revocation list in a configuration of VyOS is a single word."""
WORDS_MOST = 100
"""Maximum number of words in a path. VyOS uses about ten."""
SETTERS = ("set", "delete", "del")

_BLANK = re.compile(r"(?:[^\S\n]|\N{BYTE ORDER MARK})+|\s")
_REMARK = re.compile(r"(//|#)[^\n]*")
WRAPPER = r"""(?:sudo[ \t]+)?"?(?:[\w/${}]{0,256}vyatta-cfg-cmd-wrapper|\$\{?\w+\}?)"?[ \t]+(?=[a-z])"""
"""The program that runs a configuration command in a script, or a variable with its path."""
_PREFIX = re.compile(rf"{WRAPPER}|\[edit\](?!\S)|\(END\)")
"""What may precede the words of a line. VyOS prints [edit] after each command, and its pager (END)."""
_SPECIAL = re.compile(r"""["'\\$`]""")
_EXPANSION = re.compile(r"\$[\w({@*#?$!-]|`")
"""The beginning of what a shell replaces: a variable, or the output of a command."""
# Atomic groups, because possessive quantifiers give wrong matches before Python 3.11.5 (CPython issue 106052).
_QUOTED = r"""\"(?>(?:[^"\\\n]+|\\["\\]?)*)\""""
QUOTED_LINES = r"""\"(?>(?:[^"\\]+|\\["\\]?)*)\""""
"""A quoted value in config.boot, which can span several lines."""
_WORD = re.compile(rf"{QUOTED_LINES}|'[^'\n]*'(?!\S)|(?!\")\S+")
"""A word in config.boot, which is quoted as a whole or not at all."""
_COMMAND_WORD = re.compile(rf"(?:{_QUOTED}|'[^'\n]*'|\\[^\n]|[^\s\"'\\])+")
"""A word in a command. As in a shell, any part of it can be quoted."""
_SETTING_WORD = re.compile(rf"(?:{_QUOTED}|'[^'\n]*'|\\[^\n]|>&|[^\s\"'\\;&|])+")
"""A word after `set` or `delete`. It also ends at an operator of the shell, which another command may follow."""
_PART = re.compile(rf"(?P<quoted>{QUOTED_LINES}|'[^'\n]*')|\\(?P<escaped>.)", re.DOTALL)

_WORD_AFTER = dict.fromkeys(SETTERS, _SETTING_WORD) | dict.fromkeys(("echo", "printf", "logger"), _COMMAND_WORD)


@dataclasses.dataclass(frozen=True, slots=True)
class Word:
    """A word and its position. A quoted brace is an ordinary word."""

    text: str
    at: Place
    quoted: bool = False
    expands: bool = False
    """Whether a shell would replace a part of this word of a command, as in "$SECRET", but not in '$SECRET'."""


def texts(words: Iterable[Word]) -> tuple[str, ...]:
    """Return words without their positions."""
    return tuple(word.text for word in words)


def check_line_lengths(text: str, file: str) -> None:
    """Raise InvalidInput if a line is so long that matching it with a pattern would need too much memory."""
    for start in range(0, len(text), LINE_CHARACTERS_MOST):  # such a line contains one of these positions
        end = text.find("\n", start)
        length = (len(text) if end < 0 else end) - text.rfind("\n", 0, start) - 1
        if length > LINE_CHARACTERS_MOST:
            at = Place(text.count("\n", 0, start) + 1, file=file)
            raise InvalidInput((at, f"this line has more than {LINE_CHARACTERS_MOST} characters"))


def check_line_count(text: str, file: str) -> None:
    """Raise InvalidInput if a file has too many lines."""
    if text.count("\n") > LINES_MOST:
        raise InvalidInput((Place(LINES_MOST + 1, file=file), f"the file has more than {LINES_MOST} lines"))


def lines(text: str, start: Place, comments: list[tuple[Place, str]]) -> Iterator[ConfigPath]:
    """Yield the words of each line that has any. Comments are appended to `comments`. Raises InvalidInput."""
    line: list[Word] = []
    i = 0
    line_number = start.line
    line_start = 1 - start.column
    while i < len(text):  # each round consumes text[i:end]
        at = Place(line_number, i - line_start + 1, file=start.file)
        char = text[i]
        pattern = _WORD_AFTER.get(line[0].text, _WORD) if line else _WORD
        may_begin_remark = not line or text.startswith(("# ", "// ") if pattern is _WORD else "# ", i)
        if match := _BLANK.match(text, i):
            end = match.end()
            if char == "\n" and line:
                yield tuple(line)
                line = []
        elif pattern is _SETTING_WORD and char in ";&|":
            yield tuple(line)
            line = []
            # The next command is read like a line of its own. After | or ||, it keeps that operator, and may not `set`.
            end = i + len(next((separator for separator in (";", "&&") if text.startswith(separator, i)), ""))
        elif text.startswith("/*", i):
            opened = i + len("/*")
            closed = text.find("*/", opened)
            if closed < 0:
                raise InvalidInput((at, "the comment is never closed: */ is missing"))
            comments.append((at, text[opened:closed].strip()))
            end = closed + len("*/")
        elif not line and (match := _PREFIX.match(text, i)):
            end = match.end()
        elif may_begin_remark and (match := _REMARK.match(text, i)):
            end = match.end()
            comments.append((at, match[0].removeprefix("//").removeprefix("#").strip()))
        else:
            word, end = _word(text, i, at, pattern)
            line.append(word)
            if len(line) > LINE_WORDS_MOST:
                raise InvalidInput((line[0].at, f"this line has more than {LINE_WORDS_MOST} words"))

        if breaks := text.count("\n", i, end):
            line_number += breaks
            line_start = text.rindex("\n", i, end) + 1
        i = end
    if line:
        yield tuple(line)


def _word(text: str, i: int, at: Place, pattern: re.Pattern[str]) -> tuple[Word, int]:
    """Return the word at index `i`, and the index after it. Only a command may quote a part of a word."""
    command = pattern is not _WORD
    match = pattern.match(text, i)
    end = match.end() if match else i
    at_operator = pattern is _SETTING_WORD and text.startswith((";", "&", "|"), end)
    if end < len(text) and not text[end].isspace() and not at_operator:
        *above, last = text[i:end].split("\n")
        after = dataclasses.replace(at, line=at.line + len(above), column=len(last) + (1 if above else at.column))
        if match and not command:
            raise InvalidInput((after, "a space must follow the closing quote"))
        if text[end] == "\\":
            raise InvalidInput((at, "a command cannot continue on the next line"))
        raise InvalidInput((after, f"the string is never closed: {text[end]} is missing"))

    is_quoted = end - i > 1 and text[i] in "\"'" and text[end - 1] == text[i]
    if not is_quoted and not (command and _SPECIAL.search(text, i, end)):
        return Word(text[i:end], at), end
    unquoted, quoted_parts = _PART.subn(lambda part: _unquoted(part, command=command), text[i:end])
    # A shell takes escaped characters and text in single quotes literally. $'...' becomes $-, so it counts.
    exposed = _PART.sub(lambda part: re.sub(r"\\.", " ", part[0]) if part[0].startswith('"') else "-", text[i:end])
    expands = command and bool(_EXPANSION.search(exposed))
    return Word(unquoted, at, quoted=quoted_parts > 0, expands=expands), end


def _unquoted(part: re.Match[str], *, command: bool) -> str:
    """Return the text of a quoted part, or of an escaped character. Single quotes have no escapes."""
    if part["quoted"] is None:
        return part["escaped"]
    content = part["quoted"][1:-1]
    if part["quoted"].startswith("'"):
        return content
    return re.sub(r'\\(["\\$`])' if command else r'\\(["\\])', r"\1", content)
