"""Parser for both syntaxes of a VyOS configuration: config.boot (braces), and `set` commands.

`cluster { group a { primary n } }` and `set cluster group a primary n` both become the path (cluster, group, a,
primary, n). `importer` interprets the paths of `cluster`, and `vrrp.vyos` those of `high-availability`.

The text may be a copy of a terminal, which `terminal` splits into parts. This module reads the parts with braces, and
`script` those with commands. Whether the settings are those of one router is a question for `session`.
"""

from __future__ import annotations

import bisect
import dataclasses
import itertools
import re
from collections.abc import Collection, Iterable, Iterator

from vyos_cluster.convert.vyos import spelling, terminal, words
from vyos_cluster.convert.vyos.script import Script
from vyos_cluster.convert.vyos.session import Session
from vyos_cluster.convert.vyos.terminal import SHOW_ALL, Part
from vyos_cluster.convert.vyos.words import SETTERS, WORDS_MOST, ConfigPath, Word, texts
from vyos_cluster.output.diagnostics import InvalidInput, Place

_BLOCK_NAME = re.compile(r"(?!function|then|else|do)[+>-]?[a-z][\w-]*|[+>-]")


@dataclasses.dataclass(frozen=True, slots=True)
class Comment:
    """A comment and its position. `ours` means that the next line belongs to a requested node."""

    text: str
    at: Place
    ours: bool


@dataclasses.dataclass(frozen=True, slots=True)
class ParsedConfig:
    """A parsed configuration: the paths below the requested nodes, and all comments."""

    paths: tuple[ConfigPath, ...]
    comments: tuple[Comment, ...]
    session: Session


def read(
    text: str, nodes: Collection[str] = ("cluster",), file: str = "", options: Collection[str] = ()
) -> ParsedConfig:
    """Return the paths that begin with one of these top-level nodes. Others are ignored. Raises InvalidInput.

    `file` is the name of the file in all positions. `options` are words that belong below the nodes. At the top level,
    they show that the text is only a part of a configuration.
    """
    words.check_line_lengths(text, file)
    words.check_line_count(text, file)
    parser = _Parser(tuple(nodes), options)
    for part in terminal.parts(text, file):
        parser.add(part)

    # A comment belongs to the first line that ends after it.
    comments = []
    for at, remark in parser.comments:
        following = bisect.bisect(parser.ends, (at.line, at.column))
        comments.append(Comment(remark, at, following < len(parser.ends) and parser.requested[following]))
    return ParsedConfig(tuple(parser.paths), tuple(comments), parser.session)


class _Parser:
    """Collects the settings of all parts of a text."""

    def __init__(self, nodes: tuple[str, ...], options: Collection[str]) -> None:
        self.paths: list[ConfigPath] = []
        self.comments: list[tuple[Place, str]] = []
        self.ends: list[tuple[int, int]] = []
        """The line and the column of the last word of each setting and each block."""
        self.requested: list[bool] = []
        """For each of `ends`, whether it is below a requested node."""
        self.session = Session()
        self._nodes = nodes
        self._options = options
        self._script = Script(nodes, self.session)

    def add(self, part: Part) -> None:
        """Read a part. Raises InvalidInput."""
        self.session.begin_part(part)
        lines = words.lines(part.text, part.start, self.comments)
        is_commands = part.is_commands or _has_commands(words.lines(part.text, part.start, []))
        below = _with_whole_node(part.below, self._nodes)
        for path, end in self._script.settings(lines, below) if is_commands else self._braces(lines, below):
            is_requested = path[0].text in self._nodes
            self.ends.append((end.at.line, end.at.column))
            self.requested.append(is_requested)
            if _is(end, "}") and not is_commands:
                continue
            self._check_top_level(path)
            if is_requested:
                self.paths.append(path)
                self._script.protect(path)
                self.session.add_setting(path)
            elif len(path) == 3 and texts(path[:2]) == ("system", "host-name"):
                self.session.add_host_name(path[2])
        self.session.end_part()

    def _check_top_level(self, path: ConfigPath) -> None:
        """Raise InvalidInput if a path is meant to be below a requested node, but would not be read as one."""
        node = path[0]
        for word, following in itertools.pairwise(path[1:]):
            if _is(word, "high-availability") and following.text == "vrrp" and "vrrp" in self._nodes:
                raise InvalidInput((word.at, f"high-availability is below {node.text!r}; is a line break missing?"))
            if _is(word, "set") and following.text in self._nodes:
                raise InvalidInput((word.at, "a command begins inside another one; is a line break missing?"))
        if node.text in self._nodes:
            return
        # The option is `interface NAME [peer ADDRESS]`, whereas the node `interfaces` has a type before the name.
        if node.text == "interface" and len(path) > 2 and path[2].text != "peer":
            raise InvalidInput((node.at, spelling.mistake(node.text, ("interfaces",))))
        if node.text in self._options:
            what = f"{node.text!r} lacks its enclosing blocks, so this is not the whole configuration"
            raise InvalidInput((node.at, f"{what}; {SHOW_ALL}"))
        if problem := spelling.node_mistake(node.text, self._nodes):
            raise InvalidInput((node.at, problem))

    def _braces(self, lines: Iterable[ConfigPath], below: ConfigPath) -> Iterator[tuple[ConfigPath, Word]]:
        """Yield the path and the last word of each line of a config.boot. The path of a } is that of its block."""
        above: list[ConfigPath] = []  # the paths of the open blocks, innermost last
        for printed in lines:
            line, problem = terminal.without_margin(printed)
            outermost = above[0] if above else below or line
            if problem and (not outermost or outermost[0].text in self._nodes):
                raise InvalidInput((printed[0].at, problem))
            if line and not above and line[0].text in SETTERS and not _is(line[-1], "{"):
                raise InvalidInput((line[0].at, f"a command cannot follow a configuration with braces; {SHOW_ALL}"))

            for names, brace in _statements(line):
                if names:
                    path = above[-1] + names if above else terminal.whole_path(names, below)
                    if len(path) > WORDS_MOST:
                        text = f"this line and its enclosing blocks have more than {WORDS_MOST} words"
                        raise InvalidInput((names[0].at, text))
                    yield path, names[-1]
                if brace and brace.text == "{":
                    if not names:
                        raise InvalidInput((brace.at, "{ needs a name before it"))
                    above.append(path)
                elif brace:
                    if not above:
                        raise InvalidInput((brace.at, "} has no matching {"))
                    yield above.pop(), brace
        if above:
            *_, name = above[-1]
            raise InvalidInput((name.at, f"the block of {name.text!r} is never closed: a }} is missing"))


def _has_commands(lines: Iterable[ConfigPath]) -> bool:
    """Return whether the lines are commands, and not a config.boot. Other text may come before both."""
    for number, line in enumerate(lines):
        first = line[0]
        if _is(line[-1], "{") and _BLOCK_NAME.fullmatch(first.text):
            return False
        if (number == 0 and first.text in ("set", "delete", "edit")) or (first.text in SETTERS and len(line) > 2):
            return True
    return False


def _statements(line: ConfigPath) -> Iterator[tuple[ConfigPath, Word | None]]:
    """Split a line at its braces. Yield the words before each brace with that brace, and then the remaining words."""
    start = 0
    for index, word in enumerate(line):
        if _is(word, "{") or _is(word, "}"):
            yield line[start:index], word
            start = index + 1
    yield line[start:], None


def _with_whole_node(shown: ConfigPath, nodes: tuple[str, ...]) -> ConfigPath:
    """Write out the first word of a path such as that of `sh int`. VyOS has accepted it, so it is not ambiguous."""
    for node in nodes:
        if shown and node.startswith(shown[0].text):
            return Word(node, shown[0].at), *shown[1:]
    return shown


def _is(word: Word, text: str) -> bool:
    return not word.quoted and word.text == text
