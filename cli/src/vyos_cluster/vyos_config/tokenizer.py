"""Parser for both syntaxes of a VyOS configuration: config.boot (braces), and `set` commands.

`cluster { group a { primary n } }` and `set cluster group a primary n` both become the path (cluster, group, a,
primary, n). `importer` interprets the paths of `cluster`, and `vrrp.vyos` those of `high-availability`.
"""

from __future__ import annotations

import bisect
import dataclasses
import itertools
import re
from collections.abc import Collection, Iterable, Iterator

from vyos_cluster.output.diagnostics import InvalidInput, Place

ConfigPath = tuple["Word", ...]

_REMARK = re.compile(r"(//|#)[^\n]*")
PROMPT = r"[\w.-]{1,64}@[\w.-]{1,253}(?::[^\s$#]{0,256})?[$#][ \t]*"
"""The prompt of VyOS, in a text that was copied from a terminal."""
_TERMINAL = re.compile(rf"{PROMPT}(?:(?=(?:set|delete|edit|rename|copy|load|merge)\s)|[^\n]*)|\[edit\](?!\S)")
"""Matches prompts and other terminal output to skip. It does not match commands that change the configuration."""
WRAPPER = r"""(?:sudo[ \t]+)?"?(?:[\w/${}]{0,256}vyatta-cfg-cmd-wrapper|\$\{?\w+\}?)"?[ \t]+(?=[a-z])"""
"""The program that runs a configuration command in a script, or a variable with its path."""
_WRAPPER = re.compile(WRAPPER)
_SESSION = re.compile(
    r"(sudo )?(/[\w/]*/)?(configure|begin|end|commit|commit-confirm|confirm|compare|save|exit|source|\.|show|run"
    r"|comment|echo|printf|logger|sleep|export|cd|cp|mv|rm|mkdir|touch|chmod|chown|reboot|systemctl);?( .*)?"
    r"|exec .*\bvyattacfg\b.*|(readonly )?\w+=.*",
    re.DOTALL,
)
"""Matches script commands that change no setting. `vyattacfg` is the Unix group that may change the configuration."""
_CHANGE = re.compile(rf"(?:^|[;&|(] ?|\b(?:then|else|do) )(?:{WRAPPER})?(?:set|delete|edit|rename|copy|load|merge) \w")
"""A command that changes a setting, anywhere in a line."""
_ASSIGNMENT = re.compile(r"""(?:export |readonly )?(\w+)=(?:(["']?)([\w./:-]+)\2|.*)""")
_VARIABLE = re.compile(r"\$(?:(\w+)|\{(\w+)\})")
# Atomic groups, because possessive quantifiers give wrong matches before Python 3.11.5 (CPython issue 106052).
_QUOTED = r"""\"(?>(?:\\["\\]|[^"\n])*)\""""
_QUOTED_LINES = r"""\"(?>(?:\\["\\]|[^"])*)\""""
"""A quoted value in config.boot, which can span several lines."""
_WORD = re.compile(rf"{_QUOTED_LINES}|(?!\")\S+")
_COMMAND_WORD = re.compile(rf"(?:{_QUOTED}|'[^'\n]*'|\\[^\n]|[^\s\"'\\])+")
_PART = re.compile(rf"({_QUOTED_LINES}|'[^'\n]*')|\\(.)", re.DOTALL)


WORDS_MOST = 100
"""Maximum number of words in a path. VyOS uses about ten."""


@dataclasses.dataclass(frozen=True, slots=True)
class Word:
    """A word and its position. A quoted brace is an ordinary word."""

    text: str
    at: Place
    quoted: bool = False


@dataclasses.dataclass(frozen=True, slots=True)
class Comment:
    """A comment and its position. `ours` means that the next line belongs to a requested node."""

    text: str
    at: Place
    ours: bool


@dataclasses.dataclass(frozen=True, slots=True)
class _Line:
    """A line with words: its path (empty if it closes a block), its top-level node, and the position of its end."""

    path: ConfigPath
    node: str
    end: Place


@dataclasses.dataclass(frozen=True, slots=True)
class Source:
    """A parsed configuration: the paths below the requested nodes, and all comments."""

    paths: tuple[ConfigPath, ...]
    comments: tuple[Comment, ...]


def texts(words: Iterable[Word]) -> tuple[str, ...]:
    """Return words without their positions."""
    return tuple(word.text for word in words)


def read(text: str, nodes: Collection[str] = ("cluster",), file: str = "") -> Source:
    """Return the paths that begin with one of these top-level nodes. Others are ignored. Raises InvalidInput.

    `file` is the name of the file in all positions.
    """
    comments: list[tuple[Place, str]] = []
    lines = list(_lines(text, comments, file))
    commands = bool(lines) and not lines[0][0].quoted and lines[0][0].text in ("set", "delete", "edit")
    # Other text may come before the commands. In config.boot, only `{` can follow `set`.
    commands = commands or any(line[0].text == "set" and len(line) > 2 for line in lines)
    parsed = list(_commands(lines, nodes) if commands else _braces(lines))
    ends = [line.end for line in parsed]
    after = ((at, remark, bisect.bisect(ends, at)) for at, remark in comments)
    attached = tuple(
        Comment(remark, at, any(line.node in nodes for line in parsed[i : i + 1])) for at, remark, i in after
    )
    return Source(tuple(line.path for line in parsed if line.path and line.node in nodes), attached)


def _commands(lines: list[ConfigPath], nodes: Collection[str]) -> Iterator[_Line]:
    """Yield the `set` commands. Raises InvalidInput if another command may change the settings below `nodes`."""
    variables: dict[str, str | None] = {}
    blocks: list[Word] = []
    prefixes: set[tuple[str, ...]] = {()}
    for line in lines:
        first = line[0]
        text = " ".join(texts(line))
        path = tuple(_expanded(word, variables) for word in line[1:])
        if first.text in ("if", "for", "while", "until"):
            blocks.append(first)
        if assignment := _ASSIGNMENT.fullmatch(text):
            variables[assignment[1]] = None if blocks else assignment[3]
        if first.text == "set" and not path:
            raise InvalidInput((first.at, "`set` needs arguments"))
        if first.text == "set" and not (blocks and path[0].text in nodes):
            if path[0].text in nodes:
                _check_variables(path, variables)
                prefixes.update(texts(path[:end]) for end in range(min(len(path), WORDS_MOST) + 1))
            yield _Line(path, path[0].text, line[-1].at)
        elif first.text == "delete" and texts(path) not in prefixes:
            pass  # scripts clear a node before they set it
        elif _CHANGE.search(text) or not (blocks or _SESSION.fullmatch(text)):
            unsupported = [*blocks, first][0]
            fix = "remove it, or convert the output of `show configuration commands`"
            raise InvalidInput(
                (unsupported.at, f"only `set` commands can be read here, not {unsupported.text!r}; {fix}")
            )
        if blocks and re.search(r"(^|; ?)(fi|done)\b", text):
            blocks.pop()


def _expanded(word: Word, variables: dict[str, str | None]) -> Word:
    """Expand a script's variables in a word. Variables with an unknown value (None) are left unexpanded."""
    text = _VARIABLE.sub(lambda use: variables.get(use[1] or use[2]) or use[0], word.text)
    return dataclasses.replace(word, text=text)


def _check_variables(path: ConfigPath, assigned: Collection[str]) -> None:
    """Raise InvalidInput for an unexpanded variable in an option that would accept `$NAME` as a literal value."""
    for option, word in itertools.pairwise(path):
        use = _VARIABLE.match(word.text) if option.text in ("interface", "pre-shared-secret") else None
        if use and (not word.quoted or option.text == "interface" or (use[1] or use[2]) in assigned):
            raise InvalidInput(
                (word.at, f"{option.text}: the value of this variable is unknown; write it in single quotes")
            )


def _braces(lines: list[ConfigPath]) -> Iterator[_Line]:
    above: list[ConfigPath] = []
    for line in lines:
        first = line[0]
        last = line[-1]
        if _is(first, "}"):
            if len(line) > 1:
                raise InvalidInput((line[1].at, "nothing may follow } on its line"))
            if not above:
                raise InvalidInput((first.at, "} has no matching {"))
            yield _Line((), above.pop()[0].text, first.at)
            continue
        words = line[:-1] if _is(last, "{") else line
        if not words:
            raise InvalidInput((first.at, "{ needs a name before it"))
        for word in words:
            if _is(word, "{") or _is(word, "}"):
                raise InvalidInput((word.at, f"{word.text} must be the last word of its line, or quoted"))
        path = (*(above[-1] if above else ()), *words)
        if len(path) > WORDS_MOST:
            raise InvalidInput((first.at, f"this line and its enclosing blocks have more than {WORDS_MOST} words"))
        yield _Line(path, path[0].text, last.at)
        if _is(last, "{"):
            above.append(path)
    if above:
        raise InvalidInput((above[-1][-1].at, f"the block of {above[-1][-1].text!r} is never closed: a }} is missing"))


def _is(word: Word, text: str) -> bool:
    return not word.quoted and word.text == text


def _lines(text: str, comments: list[tuple[Place, str]], file: str) -> Iterator[ConfigPath]:
    """Yield the words of each line that has any. Comments are appended to `comments`."""
    line: list[Word] = []
    i = 0
    number = 1
    start = 0
    while i < len(text):
        at = Place(number, i - start + 1, file=file)
        char = text[i]
        command = bool(line) and line[0].text in ("set", "delete", "echo", "printf", "logger")
        if char.isspace() or char == "\ufeff":
            end = i + 1
            if char == "\n" and line:
                yield tuple(line)
                line = []
        elif text.startswith("/*", i):
            end = text.find("*/", i + 2) + 2
            if end == 1:
                raise InvalidInput((at, "the comment is never closed: */ is missing"))
            comments.append((at, text[i + 2 : end - 2].strip()))
        elif not line and (match := _TERMINAL.match(text, i) or _WRAPPER.match(text, i)):
            end = match.end()
        elif (not line or (command and text.startswith("# ", i))) and (match := _REMARK.match(text, i)):
            end = match.end()
            comments.append((at, match[0].removeprefix("//").removeprefix("#").strip()))
        else:
            word, end = _word(text, i, at, command=command)
            line.append(word)
        if breaks := text.count("\n", i, end):
            number = number + breaks
            start = text.rindex("\n", i, end) + 1
        i = end
    if line:
        yield tuple(line)


def _word(text: str, i: int, at: Place, *, command: bool) -> tuple[Word, int]:
    """Return the word at index `i`, and the index after it. Only a `command` may quote a part of a word."""
    match = (_COMMAND_WORD if command else _WORD).match(text, i)
    end = match.end() if match else i
    if end < len(text) and not text[end].isspace():
        *above, last = text[i:end].split("\n")
        after = dataclasses.replace(at, line=at.line + len(above), column=len(last) + (1 if above else at.column))
        if match and not command:
            raise InvalidInput((after, "a space must follow the closing quote"))
        if text[end] == "\\":
            raise InvalidInput((at, "a command cannot continue on the next line"))
        raise InvalidInput((after, f"the string is never closed: {text[end]} is missing"))
    unquoted, quoted = _PART.subn(_unquoted, text[i:end]) if command or text[i] == '"' else (text[i:end], 0)
    return Word(unquoted, at, bool(quoted)), end


def _unquoted(part: re.Match[str]) -> str:
    """Return the text of a quoted part, or of an escaped character. Single quotes have no escapes."""
    if part[1] is None:
        return part[2]
    return re.sub(r'\\(["\\])', r"\1", part[1][1:-1]) if part[1][0] == '"' else part[1][1:-1]
