"""The text of a keepalived.conf after includes, $MACROS, ~SEQ and ~LST loops and @conditions are resolved.

keepalived.conf(5), section "Advanced configuration", defines them. Each character keeps the position at which it was
written, so errors in the result point into the files.

An expansion may produce text that needs another one. So `Expander` keeps a stack of lines. It pops a line, resolves one
construct in it, and pushes the result back. On the router r1, the line `@r1 ~SEQ(N, 2) 10.0.${N}.1` first loses its
condition. The loop then becomes four lines: `$N=1`, `10.0.${N}.1`, `$N=2` and `10.0.${N}.1`. These are ordinary
definitions and uses of a macro, and yield `10.0.1.1` and `10.0.2.1`.
"""

from __future__ import annotations

import bisect
import dataclasses
import glob
import itertools
import os
import re
import stat
import string
from collections.abc import Iterable, Iterator

from vyos_api import text_file
from vyos_cluster.convert.vyos import spelling, words
from vyos_cluster.output import reading
from vyos_cluster.output.diagnostics import InvalidInput, Note, Place, Rank

LINES_MOST = 20_000
"""The maximum number of lines in a file, and of expansion steps in total. This limit stops a recursive macro.
"""
LINE_SIZE = 100
"""Number of characters that count as one line, so that a longer line counts as several."""
MACRO_LINES_MOST = 1_000
FILES_MOST = 64
"""The maximum number of included files. A pattern without a match counts as one."""
WILDCARD_LEVELS_MOST = 3
_EXECUTABLE = stat.S_IXUSR | stat.S_IXGRP | stat.S_IXOTH
_TOO_MUCH = "this expands to too much text; does a macro contain itself?"

_CODE = re.compile(r'(?:"(?:[^"\\]|\\.)*"|\\.|[^"\\!#]|\\$)*')
"""The part of a line before a comment."""
_CONDITION = re.compile(r"@(?P<negated>\^?)(?P<identity>\S+)\s+", re.ASCII)
_DEFINITION = re.compile(r"\$(?P<name>[A-Za-z_][A-Za-z0-9_]*)=[ \t]*")
_REFERENCE = re.compile(r"\$(?:\{(?P<braced>[A-Za-z_][A-Za-z0-9_]*)\}|(?P<bare>[A-Za-z_][A-Za-z0-9_]*)(?=\s|$))")
_SEQUENCE = re.compile(r"~SEQ(?P<hex>x?)\(\s*(?P<name>\w+)\s*(?P<numbers>(?:,\s*-?\w+\s*){1,3})\)\s*")
_LIST = re.compile(r"~LST\(\s*(?P<names>\w+|\{[\w\s,]+\})\s*,(?P<items>(?:[^(){}]|\{[^(){}]*\})*)\)\s*")
"""~LST(A, 1, 2), or with several variables ~LST({A, B}, {1, x}, {2, y})."""
_ITEM = re.compile(r"\{(?P<braced>[^{}]*)\}|(?P<bare>[^,{}]+)")
_BRACES = re.compile(r"\{([^{}]*)\}")
_PATH_MOST = 512
_INCLUDE = re.compile(r"include[rmwba]?\s+(?=\S)", re.ASCII)


@dataclasses.dataclass(frozen=True, slots=True)
class Line:
    """A text assembled from parts of files. Each mark has a part's index in the text and its source position."""

    text: str
    marks: tuple[tuple[int, Place], ...]

    def at(self, index: int) -> Place:
        """Return the position at which the character was written."""
        start, place = self.marks[max(bisect.bisect(self.marks, index, key=lambda mark: mark[0]) - 1, 0)]
        return dataclasses.replace(place, column=place.column + index - start)

    def cut(self, start: int, end: int | None = None) -> Line:
        """Return a part of the text."""
        text = self.text[start:end]
        inner = ((i - start, place) for i, place in self.marks if start < i < start + len(text))
        return Line(text, ((0, self.at(start)), *inner))

    @classmethod
    def joined(cls, parts: Iterable[Line]) -> Line:
        """Return a text that consists of these parts."""
        texts: list[str] = []
        marks: list[tuple[int, Place]] = []
        length = 0
        for part in parts:
            texts.append(part.text)
            marks += ((length + i, place) for i, place in part.marks)
            length += len(part.text)
        return cls("".join(texts), tuple(marks))

    def split(self) -> list[Line]:
        """Return the lines of a text that contains several."""
        lines = []
        start = 0
        for newline in re.finditer("\n", self.text):
            lines.append(self.cut(start, newline.start()))
            start = newline.end()
        return [*lines, self.cut(start)]


@dataclasses.dataclass(slots=True)
class Expander:
    """Resolves the text of one router. `identity` is what keepalived compares with conditions (its option -i)."""

    identity: str
    notes: list[Note] = dataclasses.field(default_factory=list)
    conditions: dict[str, Place] = dataclasses.field(default_factory=dict)
    """The identities in conditions, and the first position of each."""
    _macros: dict[str, Line] = dataclasses.field(default_factory=dict)
    _pending: list[Line] = dataclasses.field(default_factory=list)
    """The stack of unprocessed lines. The next line is at the end."""
    _files: int = 0
    _included_characters: int = 0

    def lines(self, text: str, file: str) -> Iterator[Line]:
        """Yield the lines of a file, without blank ones. Raises InvalidInput."""
        start = ((0, Place(file=file)),)
        self._macros = {"_INSTANCE": Line(self.identity, start), "_HASH": Line("#", start), "_BANG": Line("!", start)}
        self._push(list(_statements(text, file)))
        steps = 0
        while self._pending:
            line = self._pending.pop()
            steps += 1 + len(line.text) // LINE_SIZE
            if steps > LINES_MOST or len(line.text) > words.LINE_CHARACTERS_MOST:
                raise InvalidInput((line.at(0), _TOO_MUCH))
            indentation = len(line.text) - len(line.text.lstrip(" \t\f\r\v\N{BYTE ORDER MARK}"))
            line = line.cut(indentation)
            if line.text.strip() and (expanded := self._expand(line)):
                yield expanded

    def _push(self, lines: list[Line]) -> None:
        self._pending += reversed(lines)
        if len(self._pending) > LINES_MOST:
            raise InvalidInput((self._pending[-1].at(0), _TOO_MUCH))

    def _expand(self, line: Line) -> Line | None:
        """Return the line if nothing in it needs expansion. Otherwise, queue its expansion."""
        if line.text[0] == "@":
            self._condition(line)
        elif match := _DEFINITION.match(line.text):
            self._macros[match["name"]] = line.cut(match.end())
        elif line.text.startswith(("~SEQ", "~LST")):
            self._loop(line)
        elif reference := self._first_reference(line):
            value = self._macros[_without_braces(reference)]
            parts = (line.cut(0, reference.start()), value, line.cut(reference.end()))
            self._push(Line.joined(parts).split())
        elif match := _INCLUDE.match(line.text):
            self._include(line.cut(match.end()))
        else:
            return line
        return None

    def _first_reference(self, line: Line) -> re.Match[str] | None:
        """Return the first use of a macro that is defined."""
        return next((use for use in _REFERENCE.finditer(line.text) if _without_braces(use) in self._macros), None)

    def _condition(self, line: Line) -> None:
        """Queue the rest of the line if it applies to this router. `@r1` is for r1 only, and `@^r1` for all others."""
        if match := _CONDITION.match(line.text):
            self.conditions.setdefault(match["identity"], line.at(0))
            is_named = match["identity"] == self.identity
            applies = not is_named if match["negated"] else is_named
            if applies:
                self._push([line.cut(match.end())])
        else:
            text = "keepalived ignores this line: a condition has the form `@ID OPTION`, without a space after @"
            self.notes.append(Note(line.at(0), text, rank=Rank.OTHER_OWNER))

    def _loop(self, line: Line) -> None:
        """Queue the rest of the line once for each value, after definitions of the loop's variables."""
        if match := _SEQUENCE.match(line.text):
            names = [match["name"]]
            rounds = _sequence(line, match)
        elif match := _LIST.match(line.text):
            names = re.findall(r"\w+", match["names"])
            rounds = []
            for item in map(_without_braces, _ITEM.finditer(match["items"])):
                if item.strip():
                    rounds.append([value.strip() for value in item.split(",")])
        else:
            raise InvalidInput((line.at(0), "this is not a valid ~SEQ or ~LST; write the lines that it stands for"))

        rest = line.cut(match.end())
        queued = []
        for values in rounds:
            queued += [Line(f"${name}={value}", ((0, line.at(0)),)) for name, value in zip(names, values, strict=False)]
            queued.append(rest)
        self._push(queued)

    def _include(self, line: Line) -> None:
        at = line.at(0)
        pattern = line.text.strip(string.whitespace)  # a special space is a part of the name
        if text_file.NOT_TEXT.search(pattern):
            raise InvalidInput((at, text_file.NOT_TEXT_PROBLEM))
        if "{{" in pattern:
            raise InvalidInput((at, spelling.TEMPLATE))
        if pattern.startswith(("'", '"')):
            text = "keepalived takes the quotes for a part of the name, and includes nothing"
            self.notes.append(Note(at, f"{text}; to include the files, remove the quotes", rank=Rank.OTHER_OWNER))
            return

        paths = []
        for alternative in _alternatives(pattern):
            matches = self._matches(alternative, at, is_required=alternative == pattern and not glob.has_magic(pattern))
            paths += matches
            self._files += len(matches) or 1
            if self._files > FILES_MOST:
                raise InvalidInput((at, f"more than {FILES_MOST} files are included; does a file include itself?"))
        if paths and os.path.isabs(pattern):
            text = "is read from this machine; if it belongs to another router, copy it, and write a relative path here"
            self.notes.append(Note(at, f"{pattern} {text}"))

        for path in reversed(paths):
            if os.stat(path).st_mode & _EXECUTABLE:
                what = f"{path} is not included, because keepalived skips a file that is executable"
                fix = "if only this copy is, run chmod -x on it, and convert again"
                self.notes.append(Note(at, f"{what}; {fix}", rank=Rank.OTHER_OWNER))
            else:
                text = _read(path)
                self._included_characters += len(text)
                if self._included_characters > text_file.MIB_MOST * 2**20:
                    raise InvalidInput((at, f"the included files are larger than {text_file.MIB_MOST} MiB together"))
                self._push(list(_statements(text, path)))

    def _matches(self, pattern: str, at: Place, *, is_required: bool) -> list[str]:
        """Return the files that match a pattern without braces. If there are none, report that."""
        directory = os.path.dirname(at.file)
        if len(pattern) > _PATH_MOST or sum(map(glob.has_magic, pattern.split("/"))) > WILDCARD_LEVELS_MOST:
            limits = f"{_PATH_MOST} characters, and wildcards in {WILDCARD_LEVELS_MOST} of its parts"
            raise InvalidInput((at, f"an included path can have at most {limits}"))
        names = glob.iglob(pattern.replace("\0", ""), root_dir=directory or None)
        files = filter(os.path.isfile, (os.path.join(directory, name) for name in names))
        paths = sorted(itertools.islice(files, FILES_MOST + 1))

        wanted = os.path.join(directory, pattern)
        if not paths and is_required:
            text = f"there is no file {wanted}; copy it from the router, or remove this line if the router has none"
            raise InvalidInput((at, text))
        if not paths:
            text = f"no file matches {wanted}, so nothing is included; if the router has such files, copy them there"
            self.notes.append(Note(at, text, rank=Rank.OTHER_OWNER))
        return paths


def _alternatives(pattern: str) -> Iterator[str]:
    """Yield the patterns that one with braces stands for, in their order: `{b,a}.conf` is b.conf, and then a.conf."""
    pending = [pattern]
    seen = set()
    while pending:
        text = pending.pop()
        if text in seen:  # nested braces give duplicates
            continue
        seen.add(text)
        braces = _BRACES.search(text) if len(text) <= _PATH_MOST else None
        if braces is None:
            yield text
        else:
            pending += [text[: braces.start()] + item + text[braces.end() :] for item in reversed(braces[1].split(","))]


def _without_braces(match: re.Match[str]) -> str:
    """Return the name in a match of _REFERENCE, or the values in a match of _ITEM."""
    return match["braced"] or match["bare"] or ""


def _read(path: str) -> str:
    try:
        return reading.read(path)
    except InvalidInput as error:
        raise error.within(path) from None


def _sequence(line: Line, match: re.Match[str]) -> list[list[str]]:
    """Return the values of ~SEQ(VAR, [START, [STEP,]] END)."""
    try:
        numbers = [int(text, 0) for text in re.findall(r"-?\w+", match["numbers"])]
    except ValueError:
        raise InvalidInput((line.at(match.start("numbers")), "~SEQ takes numbers only")) from None

    if len(numbers) == 3:
        start, step, end = numbers
    else:
        end = numbers[-1]
        default_start = 1 if end > 0 else -1
        start = numbers[0] if len(numbers) == 2 else default_start
        step = 1 if end >= start else -1

    beyond_end = end + 1 if step > 0 else end - 1
    values = range(start, beyond_end, step) if step else range(0)
    if not values or values[LINES_MOST:]:  # len() would overflow for a huge range
        raise InvalidInput((line.at(0), f"~SEQ must stand for 1 to {LINES_MOST} lines"))
    return [[f"{value:x}" if match["hex"] else str(value)] for value in values]


def _statements(text: str, file: str) -> Iterator[Line]:
    """Yield the lines without comments. A macro that is continued with backslashes is yielded as a single `Line`."""
    macro: list[Line] = []
    words.check_line_lengths(text, file)
    if text.count("\n") >= LINES_MOST:
        raise InvalidInput(
            (Place(file=file), f"the file has more than {LINES_MOST} lines; remove what is not about VRRP")
        )

    for number, raw in enumerate(text.split("\n"), 1):
        line = _code(raw.rstrip("\r"), Place(number, file=file))
        continues = line.text.endswith("\\") and raw != ""
        if continues:
            line = line.cut(0, len(line.text) - 1)
        has_code = bool(line.text.strip())
        if macro:
            if has_code:
                newline = Line("\n", ((0, line.at(0)),))
                macro += [newline, line]
        elif continues and _DEFINITION.search(line.text):
            macro = [line]
        else:
            yield line

        if len(macro) > 2 * MACRO_LINES_MOST:  # each line adds two parts
            raise InvalidInput((macro[0].at(0), f"this macro has more than {MACRO_LINES_MOST} lines"))
        # An empty line ends a macro, but a line with only a comment does not.
        is_empty = not raw.strip("\r")
        if macro and (is_empty or (has_code and not continues)):
            yield Line.joined(macro)
            macro = []
    if macro:
        yield Line.joined(macro)


def _code(raw: str, at: Place) -> Line:
    """Return a line without its comment. Raises InvalidInput."""
    match = _CODE.match(raw)
    end = match.end() if match else 0
    line = Line(raw, ((0, at),))
    if raw[end : end + 1] == '"':
        raise InvalidInput((line.at(end), 'the string is never closed: a " is missing in this line'))
    return line.cut(0, end) if raw[end:] else line
