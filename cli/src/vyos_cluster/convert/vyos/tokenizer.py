"""Parser for both syntaxes of a VyOS configuration: config.boot (braces), and `set` commands.

`cluster { group a { primary n } }` and `set cluster group a primary n` both become the path (cluster, group, a,
primary, n). `importer` interprets the paths of `cluster`, and `vrrp.vyos` those of `high-availability`.

Commands often come from a terminal session or a shell script. Commands such as `commit` are skipped, and
variables with a literal value are expanded. A command whose effect is known only by running the script, such as a `set`
in a loop, is an error. Skipping it would silently convert another configuration than the router has.
"""

from __future__ import annotations

import bisect
import collections
import dataclasses
import functools
import itertools
import re
from collections.abc import Collection, Iterable, Iterator

from vyos_cluster.convert.vyos import spelling, terminal, words
from vyos_cluster.convert.vyos.terminal import CHANGING_COMMAND, Part
from vyos_cluster.convert.vyos.words import SETTERS, WRAPPER, ConfigPath, Word, texts
from vyos_cluster.output.diagnostics import InvalidInput, Note, Place, Rank

_SESSION = re.compile(
    r"(sudo )?(/[\w/]*/)?(configure|begin|end|commit|commit-confirm|confirm|compare|save|exit|source|\.|show|run"
    r"|comment|echo|printf|logger|sleep|export|cd|cp|mv|rm|mkdir|touch|chmod|chown|reboot|systemctl);?( .*)?"
    r"|exec .*\bvyattacfg\b.*|(readonly )?\w+=.*|\|\|? .*"
    r"|Saving configuration to .*|Done|Nothing to delete.*|(Configuration path:|The specified) .* already exists",
    re.DOTALL,
)
"""Matches commands that change no setting, and harmless output. The Unix group `vyattacfg` may configure VyOS."""
_CHANGE = re.compile(rf"(?:^|[;&|(] ?|\b(?:then|else|do) )(?:{WRAPPER})?(?:{CHANGING_COMMAND}) [\w$]")
"""A command that changes a setting, anywhere in a line."""
_ASSIGNMENT = re.compile(
    r"""(?:export |readonly )?(?P<name>\w+)=(?:(?P<quote>["']?)(?P<literal>[\w./:-]+)(?P=quote)|.*)"""
)
_VARIABLE = re.compile(r"\$(?:(?P<bare>\w+)|\{(?P<braced>\w+)\})")
_BLOCK_NAME = re.compile(r"(?!function|then|else|do)[+>-]?[a-z][\w-]*|[+>-]")
_MARK = re.compile(r"[+>-](?=[a-z}]|$)")
"""What `show` prints before a line that is added, changed or deleted, but not committed."""
_PAGER = re.compile(r"(?::|--More--|.*[\x08\x1b](?:\[[0-9;?]*[A-Za-z])?)")
_KEYWORD = re.compile(r"[a-z-]+|rfc3768-compatibility")
_BEFORE_NAME = ("group", "sync-group", "member", "interface", "primary", "secondary")
_KEYWORDS_MOST = 100
"""No node of VyOS has more options. If there are more words below one, they are names."""
_SHOW_ALL = "convert the output of `show configuration commands`"
WORDS_MOST = 100
"""Maximum number of words in a path. VyOS uses about ten."""

_Tree = dict[str, "_Tree"]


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
    typed_lines: frozenset[int]
    """The numbers of the lines that were typed after a prompt."""
    hosts: tuple[Word, ...]
    """The router's name, wherever the text gives another one than before. Several mean that it has several routers."""
    is_script: bool
    """Whether all paths are from one script or one `configure`, so that one router has run them in their order."""
    notes: tuple[Note, ...]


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
    # If no host name stands between two settings, these are of one router, which was only renamed.
    configured_hosts = parser.configured_hosts if len(parser.sections) > 1 else {}
    hosts = max(parser.prompt_hosts, configured_hosts, key=len)
    unread = f"a file that is run, as by `source`, is not read; if this one changes a setting, {_SHOW_ALL}"
    return ParsedConfig(
        paths=tuple(parser.paths),
        comments=tuple(comments),
        typed_lines=frozenset(parser.typed_lines),
        hosts=tuple(hosts.values()),
        is_script=parser.sessions.is_single,
        notes=tuple(Note(at, unread, rank=Rank.OTHER_OWNER) for at in parser.files_run),
    )


class _Sessions:
    """Follows the commands that begin and end a configuration session, to tell one script from several."""

    def __init__(self) -> None:
        self._beginnings: collections.Counter[str] = collections.Counter()
        self._is_open = False
        self._has_setting_outside = False

    @property
    def is_single(self) -> bool:
        """Whether all settings are in one script, which may have several sessions, or else in one session."""
        count = self._beginnings["script"] or self._beginnings["session"]
        return count == 1 and not self._has_setting_outside

    def add_command(self, line: ConfigPath) -> None:
        """Take account of a command that is not in a condition or a loop."""
        command = line[0].text.removesuffix(";")
        if command in ("source", ".") and line[-1].text.endswith("script-template"):
            self._beginnings["script"] += 1
            self._is_open = True
        elif command in ("configure", "begin"):
            self._beginnings["session"] += 1
            self._is_open = True
        elif command in ("exit", "end"):
            self._is_open = False

    def add_setting(self) -> None:
        """Take account of a setting below a requested node."""
        if not self._is_open:
            self._has_setting_outside = True


class _Parser:
    """Collects the settings of all parts of a text."""

    def __init__(self, nodes: tuple[str, ...], options: Collection[str]) -> None:
        self.paths: list[ConfigPath] = []
        self.comments: list[tuple[Place, str]] = []
        self.ends: list[tuple[int, int]] = []
        """The line and the column of the last word of each setting and each block."""
        self.requested: list[bool] = []
        """For each of `ends`, whether it is below a requested node."""
        self.typed_lines: set[int] = set()
        self.prompt_hosts: dict[str, Word] = {}
        self.configured_hosts: dict[str, Word] = {}
        self.sections: set[int] = set()
        """For each of `paths`, the number of host names that are set before it."""
        self.sessions = _Sessions()
        self.files_run: list[Place] = []
        """The commands that run a file, since the router last showed its configuration."""
        self._host_names = 0
        self._nodes = nodes
        self._options = options
        self._new_names: dict[str, Word] = {}
        """The router's new name by the old one, which its prompt shows until the next login."""
        self._tree: _Tree = {}
        """The words of `paths`."""
        self._variables: dict[str, str | None] = {}
        """The variables of a script. A value is None if it is computed, or assigned in a block."""

    def add(self, part: Part) -> None:
        """Read a part. Raises InvalidInput."""
        lines = words.lines(part.text, part.start, self.comments)
        if part.runs_file:
            self.files_run.append(part.start)
        if part.is_typed:
            self.typed_lines.add(part.start.line)
        is_commands = part.is_commands or _has_commands(words.lines(part.text, part.start, []))
        below = _with_whole_node(part.below, self._nodes)
        files_before = len(self.files_run)
        paths_before = len(self.paths)
        for path, end in self._commands(lines, below) if is_commands else self._braces(lines, below):
            is_requested = path[0].text in self._nodes
            self.ends.append((end.at.line, end.at.column))
            self.requested.append(is_requested)
            if _is(end, "}") and not is_commands:
                continue
            self._check_top_level(path)
            if is_requested:
                self._keep(path, part)
            elif len(path) == 3 and texts(path[:2]) == ("system", "host-name"):
                if part.is_typed and part.host and not self._new_names:
                    self._new_names[part.host.text] = path[2]
                    self.prompt_hosts.clear()
                    self.configured_hosts.clear()
                self.configured_hosts.setdefault(path[2].text, path[2])
                self._host_names += 1

        is_whole_output = not part.is_commands and not part.below
        if is_whole_output and len(self.paths) > paths_before:  # it shows what those files have changed
            del self.files_run[:files_before]

    def _keep(self, path: ConfigPath, part: Part) -> None:
        self.paths.append(path)
        self.sections.add(self._host_names)
        self.sessions.add_setting()
        if part.host:
            host = self._new_names.get(part.host.text, part.host)
            self.prompt_hosts.setdefault(host.text, host)
        tree = self._tree
        for word in path[:WORDS_MOST]:
            tree = tree.setdefault(word.text, {})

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
        if node.text in self._options:
            what = f"{node.text!r} lacks its enclosing blocks, so this is not the whole configuration"
            raise InvalidInput((node.at, f"{what}; {_SHOW_ALL}"))
        if problem := _mistake(node.text, self._nodes):
            raise InvalidInput((node.at, problem))

    def _commands(self, lines: Iterable[ConfigPath], below: ConfigPath) -> Iterator[tuple[ConfigPath, Word]]:
        """Yield the path and the last word of each `set`. Raises InvalidInput if another command may change ours."""
        variables = self._variables
        blocks: list[Word] = []  # the keywords of the shell's open conditions and loops
        for line in lines:
            first = line[0]
            text = " ".join(texts(line))
            path = tuple(_expanded(word, variables) for word in line[1:])
            if first.text in ("if", "for", "while", "until"):
                blocks.append(first)
            if not blocks:
                self.sessions.add_command(line)
            if first.text not in SETTERS and terminal.runs_file(text):
                self.files_run.append(first.at)
            # A file may set any variable. An assignment that shares its line with other commands is not evaluated.
            if first.text in ("source", ".") and "script-template" not in text:
                variables.clear()
            if first.text not in SETTERS:
                variables.update(dict.fromkeys(re.findall(r"\b(\w+)=", text)))
            if assignment := _ASSIGNMENT.fullmatch(text):
                variables[assignment["name"]] = None if blocks else assignment["literal"]

            if first.text == "set" and not path:
                raise InvalidInput((first.at, "`set` needs arguments"))
            if first.text == "set":
                path = _completed(path, below)
            is_requested = bool(path) and path[0].text in self._nodes
            if first.text in SETTERS and path:
                _check_words(path, self._nodes)
            if first.text == "set" and not (blocks and is_requested):
                yield path, line[-1]
            elif first.text in ("delete", "del") and not _is_set(texts(path), self._tree):
                pass  # scripts clear a node before they set it
            elif _CHANGE.search(text) or text == "exit discard" or not (blocks or _SESSION.fullmatch(text)):
                unsupported = blocks[0] if blocks else first
                _, problem = _without_margin((unsupported,))
                what = f"only `set` commands can be read here, not {unsupported.text!r}"
                raise InvalidInput((unsupported.at, problem or f"{what}; remove it, or {_SHOW_ALL}"))

            if blocks and re.search(r"(^|; ?)(fi|done)\b", text):
                blocks.pop()

    def _braces(self, lines: Iterable[ConfigPath], below: ConfigPath) -> Iterator[tuple[ConfigPath, Word]]:
        """Yield the path and the last word of each line of a config.boot. The path of a } is that of its block."""
        above: list[ConfigPath] = []  # the paths of the open blocks, innermost last
        for printed in lines:
            line, problem = _without_margin(printed)
            outermost = above[0] if above else below or line
            if problem and (not outermost or outermost[0].text in self._nodes):
                raise InvalidInput((printed[0].at, problem))
            if line and not above and line[0].text in SETTERS and not _is(line[-1], "{"):
                raise InvalidInput((line[0].at, f"a command cannot follow a configuration with braces; {_SHOW_ALL}"))

            for names, brace in _statements(line):
                if names:
                    path = above[-1] + names if above else _completed(names, below)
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


@functools.lru_cache(maxsize=256)
def _mistake(node: str, nodes: tuple[str, ...]) -> str:
    return spelling.mistake(node, nodes)


def _has_commands(lines: Iterable[ConfigPath]) -> bool:
    """Return whether the lines are commands, and not a config.boot. Other text may come before both."""
    for number, line in enumerate(lines):
        first = line[0]
        if _is(line[-1], "{") and _BLOCK_NAME.fullmatch(first.text):
            return False
        if (number == 0 and first.text in ("set", "delete", "edit")) or (first.text in SETTERS and len(line) > 2):
            return True
    return False


def _without_margin(line: ConfigPath) -> tuple[ConfigPath, str]:
    """Remove what a terminal has printed before the words of a line. The second result says what that was, or is ""."""
    first = line[0]
    if first.quoted:
        return line, ""
    if margin := _MARK.match(first.text):
        problem = f"{margin[0]!r} marks a change that is not committed; commit or discard it, and {_SHOW_ALL}"
    elif margin := _PAGER.match(first.text):
        problem = f"a pager's prompt or a control code is here, so lines may be missing; {_SHOW_ALL} with `| no-more`"
    else:
        return line, ""
    rest = first.text[margin.end() :]
    return ((Word(rest, first.at), *line[1:]) if rest else line[1:]), problem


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


def _completed(path: ConfigPath, below: ConfigPath) -> ConfigPath:
    """Return the whole path of a line that `show BELOW` has printed. The line may repeat the end of BELOW."""
    shown = texts(below)
    return (below[: shown.index(path[0].text)] if path[0].text in shown else below) + path


def _expanded(word: Word, variables: dict[str, str | None]) -> Word:
    """Expand a script's variables in a word. The result still `expands` if a value is unknown (None)."""
    if not word.expands:
        return word
    text = _VARIABLE.sub(lambda use: variables.get(use["bare"] or use["braced"]) or use.group(), word.text)
    return dataclasses.replace(word, text=text, expands="$" in text or "`" in text)


def _check_words(path: ConfigPath, nodes: tuple[str, ...]) -> None:
    """Raise InvalidInput if a path may be below `nodes`, but does not show what the router has made of it."""
    node = path[0]
    if problem := _mistake(node.text, nodes):
        raise InvalidInput((node.at, problem))

    unknown = [node] if node.expands else []
    for option, word in itertools.pairwise(path if node.text in nodes else ()):
        # Few options of `interfaces` and `service` are converted, and only `interface` would accept any text.
        is_read = option.text == "interface" or node.text not in ("interfaces", "service")
        if word.expands and is_read and option.text not in ("description", "key", "password"):
            unknown.append(word)
    if unknown:  # the message omits the word, which may be a secret
        what = "a shell replaces a variable or a command in this word, and the result is unknown"
        raise InvalidInput((unknown[0].at, f"{what}; write the value itself, in single quotes"))


def _is_set(path: tuple[str, ...], tree: _Tree, parent: str = "") -> bool:
    """Return whether the tree has a path. As in a terminal, a keyword may be abbreviated, but not a name."""
    if not path:
        return True
    word = path[0]
    meant = [word] if word in tree else []
    if not meant and parent not in _BEFORE_NAME and len(tree) <= _KEYWORDS_MOST:
        meant = [keyword for keyword in tree if keyword.startswith(word) and _KEYWORD.fullmatch(keyword)]
    return any(_is_set(path[1:], tree[keyword], keyword) for keyword in meant)


def _is(word: Word, text: str) -> bool:
    return not word.quoted and word.text == text
