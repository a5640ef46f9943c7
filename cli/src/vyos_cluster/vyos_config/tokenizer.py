"""Parser for both syntaxes of a VyOS configuration: config.boot (braces), and `set` commands.

`cluster { group a { primary n } }` and `set cluster group a primary n` both become the path (cluster, group, a,
primary, n). `importer` interprets the paths of `cluster`, and `vrrp.vyos` those of `high-availability`.

Commands often come from a terminal session or a shell script. Prompts and commands such as `commit` are skipped, and
variables with a literal value are expanded. A command whose effect is known only by running the script, such as a `set`
in a loop, is an error. Skipping it would silently convert another configuration than the router has.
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
_CHANGING = ("set", "delete", "edit", "rename", "copy", "load", "merge", "discard", "rollback")
_TYPED = "|".join(command[:end] for command in _CHANGING for end in range(2, len(command) + 1))
"""The commands that change the configuration, with the abbreviations that a terminal accepts, such as `del`."""
_TERMINAL = re.compile(rf"{PROMPT}(?:(?=(?:[^\n]*[;&][ \t]*)?(?:{_TYPED})(?!\S))|[^\n]*)|\[edit\](?!\S)")
"""Matches prompts and other terminal output to skip. It does not match commands that change the configuration."""
WRAPPER = r"""(?:sudo[ \t]+)?"?(?:[\w/${}]{0,256}vyatta-cfg-cmd-wrapper|\$\{?\w+\}?)"?[ \t]+(?=[a-z])"""
"""The program that runs a configuration command in a script, or a variable with its path."""
_WRAPPER = re.compile(WRAPPER)
_SESSION = re.compile(
    r"(sudo )?(/[\w/]*/)?(configure|begin|end|commit|commit-confirm|confirm|compare|save|exit|source|\.|show|run"
    r"|comment|echo|printf|logger|sleep|export|cd|cp|mv|rm|mkdir|touch|chmod|chown|reboot|systemctl);?( .*)?"
    r"|exec .*\bvyattacfg\b.*|(readonly )?\w+=.*|\|\|? .*",
    re.DOTALL,
)
"""Matches script commands that change no setting. `vyattacfg` is the Unix group that may change the configuration."""
_CHANGE = re.compile(rf"(?:^|[;&|(] ?|\b(?:then|else|do) )(?:{WRAPPER})?(?:{_TYPED}) [\w$]")
"""A command that changes a setting, anywhere in a line."""
_ASSIGNMENT = re.compile(
    r"""(?:export |readonly )?(?P<name>\w+)=(?:(?P<quote>["']?)(?P<literal>[\w./:-]+)(?P=quote)|.*)"""
)
_VARIABLE = re.compile(r"\$(?:(?P<bare>\w+)|\{(?P<braced>\w+)\})")
_EXPANSION = re.compile(r"\$[\w({@*#?$!-]|`")
"""The beginning of what a shell replaces: a variable, or the output of a command."""
# Atomic groups, because possessive quantifiers give wrong matches before Python 3.11.5 (CPython issue 106052).
_QUOTED = r"""\"(?>(?:\\["\\]|[^"\n])*)\""""
_QUOTED_LINES = r"""\"(?>(?:\\["\\]|[^"])*)\""""
"""A quoted value in config.boot, which can span several lines."""
_WORD = re.compile(rf"{_QUOTED_LINES}|(?!\")\S+")
"""A word in config.boot, which is quoted as a whole or not at all."""
_COMMAND_WORD = re.compile(rf"(?:{_QUOTED}|'[^'\n]*'|\\[^\n]|[^\s\"'\\])+")
"""A word in a command. As in a shell, any part of it can be quoted."""
_SETTING_WORD = re.compile(rf"(?:{_QUOTED}|'[^'\n]*'|\\[^\n]|>&|[^\s\"'\\;&|])+")
"""A word after `set` or `delete`. It also ends at an operator of the shell, which another command may follow."""
_PART = re.compile(rf"(?P<quoted>{_QUOTED_LINES}|'[^'\n]*')|\\(?P<escaped>.)", re.DOTALL)

_SETTERS = ("set", "delete", "del")
_WORD_AFTER = dict.fromkeys(_SETTERS, _SETTING_WORD) | dict.fromkeys(("echo", "printf", "logger"), _COMMAND_WORD)
WORDS_MOST = 100
"""Maximum number of words in a path. VyOS uses about ten."""


@dataclasses.dataclass(frozen=True, slots=True)
class Word:
    """A word and its position. A quoted brace is an ordinary word."""

    text: str
    at: Place
    quoted: bool = False
    expands: bool = False
    """Whether a shell would replace a part of this word of a command, as in "$SECRET", but not in '$SECRET'."""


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
    parsed = list(_commands(lines, nodes) if _has_commands(lines) else _braces(lines))
    paths = tuple(line.path for line in parsed if line.path and line.node in nodes)

    # A comment belongs to the first line that ends after it.
    ends = [line.end for line in parsed]
    attached = []
    for at, remark in comments:
        following = bisect.bisect(ends, at)
        ours = following < len(parsed) and parsed[following].node in nodes
        attached.append(Comment(remark, at, ours))
    return Source(paths, tuple(attached))


def _has_commands(lines: list[ConfigPath]) -> bool:
    """Return whether the lines are commands, and not a config.boot."""
    if not lines:
        return False
    first_word, *_ = lines[0]
    if not first_word.quoted and first_word.text in ("set", "delete", "edit"):
        return True
    # Other text may come before the commands. In config.boot, only `{` can follow `set`.
    return any(line[0].text in _SETTERS and len(line) > 2 for line in lines)


def _commands(lines: list[ConfigPath], nodes: Collection[str]) -> Iterator[_Line]:
    """Yield the `set` commands. Raises InvalidInput if another command may change the settings below `nodes`."""
    variables: dict[str, str | None] = {}  # None if the value is computed, or assigned in a block
    blocks: list[Word] = []  # the keywords of the shell's open conditions and loops
    prefixes: set[tuple[str, ...]] = {()}  # the paths whose deletion would undo an earlier `set`
    for line in lines:
        first = line[0]
        text = " ".join(texts(line))
        path = tuple(_expanded(word, variables) for word in line[1:])
        if first.text in ("if", "for", "while", "until"):
            blocks.append(first)
        # A file may set any variable. An assignment that shares its line with other commands is not evaluated.
        if first.text in ("source", ".") and "script-template" not in text:
            variables.clear()
        if first.text not in _SETTERS:
            variables.update(dict.fromkeys(re.findall(r"\b(\w+)=", text)))
        if assignment := _ASSIGNMENT.fullmatch(text):
            variables[assignment["name"]] = None if blocks else assignment["literal"]

        if first.text == "set" and not path:
            raise InvalidInput((first.at, "`set` needs arguments"))
        is_requested = bool(path) and path[0].text in nodes
        if first.text in _SETTERS and path:
            _check_words(path, nodes)
        if first.text == "set" and not (blocks and is_requested):
            if is_requested:
                prefixes.update(texts(path[:end]) for end in range(min(len(path), WORDS_MOST) + 1))
            yield _Line(path, path[0].text, line[-1].at)
        elif first.text in ("delete", "del") and not any(_abbreviates(path, prefix) for prefix in prefixes):
            pass  # scripts clear a node before they set it
        elif _CHANGE.search(text) or not (blocks or _SESSION.fullmatch(text)):
            unsupported = blocks[0] if blocks else first
            fix = "remove it, or convert the output of `show configuration commands`"
            raise InvalidInput(
                (unsupported.at, f"only `set` commands can be read here, not {unsupported.text!r}; {fix}")
            )

        if blocks and re.search(r"(^|; ?)(fi|done)\b", text):
            blocks.pop()


def _expanded(word: Word, variables: dict[str, str | None]) -> Word:
    """Expand a script's variables in a word. The result still `expands` if a value is unknown (None)."""
    if not word.expands:
        return word
    text = _VARIABLE.sub(lambda use: variables.get(use["bare"] or use["braced"]) or use.group(), word.text)
    return dataclasses.replace(word, text=text, expands="$" in text or "`" in text)


def _check_words(path: ConfigPath, nodes: Collection[str]) -> None:
    """Raise InvalidInput if a path may be below `nodes`, but does not show what the router has made of it."""
    node = path[0]
    if node.text not in nodes and any(name.startswith(node.text) for name in nodes):
        raise InvalidInput((node.at, f"{node.text!r} is abbreviated; write the whole word"))

    unknown = [node] if node.expands else []
    for option, word in itertools.pairwise(path if node.text in nodes else ()):
        # Few options of `interfaces` and `service` are converted, and only `interface` would accept any text.
        is_read = option.text == "interface" or node.text not in ("interfaces", "service")
        if word.expands and is_read and option.text not in ("description", "key", "password"):
            unknown.append(word)
    if unknown:  # the message omits the word, which may be a secret
        what = "a shell replaces a variable or a command in this word, and the result is unknown"
        raise InvalidInput((unknown[0].at, f"{what}; write the value itself, in single quotes"))


def _abbreviates(path: ConfigPath, full: tuple[str, ...]) -> bool:
    """Return whether a path means `full`. A name with a digit or a capital letter, like `lan2`, is not abbreviated."""
    words = texts(path)
    return len(words) == len(full) and all(
        word == whole or (whole.startswith(word) and not re.search(r"[\dA-Z]", whole))
        for word, whole in zip(words, full, strict=True)
    )


def _braces(lines: list[ConfigPath]) -> Iterator[_Line]:
    """Yield the lines of a config.boot, each with the words of its enclosing blocks. Raises InvalidInput."""
    above: list[ConfigPath] = []  # the paths of the open blocks, innermost last
    for line in lines:
        first = line[0]
        last = line[-1]
        if _is(first, "}"):
            if len(line) > 1:
                raise InvalidInput((line[1].at, "nothing may follow } on its line"))
            if not above:
                raise InvalidInput((first.at, "} has no matching {"))
            top_node, *_ = above.pop()
            yield _Line((), top_node.text, first.at)
            continue

        words = line[:-1] if _is(last, "{") else line
        if not words:
            raise InvalidInput((first.at, "{ needs a name before it"))
        for word in words:
            if _is(word, "{") or _is(word, "}"):
                raise InvalidInput((word.at, f"{word.text} must be the last word of its line, or quoted"))

        path = above[-1] + words if above else words
        if len(path) > WORDS_MOST:
            raise InvalidInput((first.at, f"this line and its enclosing blocks have more than {WORDS_MOST} words"))
        yield _Line(path, path[0].text, last.at)
        if _is(last, "{"):
            above.append(path)
    if above:
        *_, name = above[-1]
        raise InvalidInput((name.at, f"the block of {name.text!r} is never closed: a }} is missing"))


def _is(word: Word, text: str) -> bool:
    return not word.quoted and word.text == text


def _lines(text: str, comments: list[tuple[Place, str]], file: str) -> Iterator[ConfigPath]:
    """Yield the words of each line that has any. Comments are appended to `comments`."""
    line: list[Word] = []
    i = 0
    line_number = 1
    line_start = 0
    while i < len(text):  # each round consumes text[i:end]
        at = Place(line_number, i - line_start + 1, file=file)
        char = text[i]
        pattern = _WORD_AFTER.get(line[0].text, _WORD) if line else _WORD
        may_begin_remark = not line or (pattern is not _WORD and text.startswith("# ", i))
        if char.isspace() or char == "\N{BYTE ORDER MARK}":
            end = i + 1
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
        elif not line and (match := _TERMINAL.match(text, i) or _WRAPPER.match(text, i)):
            end = match.end()
        elif may_begin_remark and (match := _REMARK.match(text, i)):
            end = match.end()
            comments.append((at, match[0].removeprefix("//").removeprefix("#").strip()))
        else:
            word, end = _word(text, i, at, pattern)
            line.append(word)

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

    if not command and text[i] != '"':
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
