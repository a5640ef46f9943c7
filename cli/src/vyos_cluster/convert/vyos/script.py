"""The settings that a list of commands makes, whether they were typed, printed by `show`, or written as a shell script.

Nothing is run. Commands such as `commit` are skipped, and variables with a literal value are expanded. A command whose
effect is known only by running the script, such as a `set` in a loop, is an error. Skipping it would silently convert
another configuration than the router has.
"""

from __future__ import annotations

import dataclasses
import itertools
import re
from collections.abc import Iterable, Iterator

from vyos_cluster.convert.vyos import spelling, terminal
from vyos_cluster.convert.vyos.session import Session
from vyos_cluster.convert.vyos.terminal import CHANGING_COMMAND, SHOW_ALL
from vyos_cluster.convert.vyos.words import SETTERS, WORDS_MOST, WRAPPER, ConfigPath, Word, texts
from vyos_cluster.output.diagnostics import InvalidInput

_HARMLESS = re.compile(
    r"(sudo )?(/[\w/]*/)?(configure|begin|end|commit|commit-confirm|confirm|compare|save|exit|source|\.|show|run"
    r"|comment|echo|printf|logger|sleep|export|cd|cp|mv|rm|mkdir|touch|chmod|chown|reboot|systemctl)([; ].*)?"
    r"|exec .*\bvyattacfg\b.*|(readonly )?\w+=.*|\|\|? .*"
    r"|Saving configuration to .*|Done|Nothing to delete.*|(Configuration path:|The specified) .* already exists",
    re.DOTALL,
)
"""Matches commands that change no setting, and harmless output. The Unix group `vyattacfg` may configure VyOS."""
_NETWORK_TOOL = re.compile(r"(sudo )?((/usr)?/s?bin/)?(ping6?|traceroute6?|ip(?!.* e(x|xe|xec)? ))( [\w .:/%$-]*)?")
"""Matches a line without an operator of the shell. `ip vrf exec` is left out, because it runs another command."""
_ERROR_CHECKS = re.compile(r"^(\|\| |(configure|commit|save|source)\b[^;&|]*(&&|\|\|) ?)+")
"""Conditions that only test for an error, as in `commit || exit`. A script is assumed to succeed."""
_CHANGE = re.compile(rf"(?:^|[;&|(] ?|\b(?:then|else|do) )(?:{WRAPPER})?(?:{CHANGING_COMMAND}) [\w$]")
"""A command that changes a setting, anywhere in a line."""
_ASSIGNMENT = re.compile(
    r"""(?:export |readonly )?(?P<name>\w+)=(?:(?P<quote>["']?)(?P<literal>[\w./:-]+)(?P=quote)|.*)"""
)
_VARIABLE = re.compile(r"\$(?:(?P<bare>\w+)|\{(?P<braced>\w+)\})")
_KEYWORD = re.compile(r"[a-z-]+|rfc3768-compatibility")
_BEFORE_NAME = ("group", "sync-group", "member", "interface", "primary", "secondary")
_KEYWORDS_MOST = 100
"""No node of VyOS has more options. If there are more words below one, they are names."""

_Tree = dict[str, "_Tree"]


class Script:
    """Reads the commands of one text. `nodes` are the top-level nodes whose settings are converted."""

    def __init__(self, nodes: tuple[str, ...], session: Session) -> None:
        self._nodes = nodes
        self._session = session
        self._tree: _Tree = {}
        """The words of the settings so far."""
        self._variables: dict[str, str | None] = {}
        """The variables of the script. A value is None if it is computed, or assigned in a block."""
        self._previous: ConfigPath = ()
        """The line before the current one. It may be in an earlier part of a terminal's text."""

    def protect(self, path: ConfigPath) -> None:
        """Make a later `delete` of this setting an error."""
        tree = self._tree
        for word in path[:WORDS_MOST]:
            tree = tree.setdefault(word.text, {})

    def settings(self, lines: Iterable[ConfigPath], below: ConfigPath) -> Iterator[tuple[ConfigPath, Word]]:
        """Yield the path and the last word of each `set`. Raises InvalidInput if another command may change ours."""
        blocks: list[Word] = []  # the keywords of the shell's open conditions and loops
        for line in lines:
            first = line[0]
            text = " ".join(texts(line))
            path = tuple(_expanded(word, self._variables) for word in line[1:])
            if first.text in ("if", "for", "while", "until"):
                blocks.append(first)
            if not blocks:
                self._session.add_command(line)
            if first.text not in SETTERS:
                self._assign(first, text, is_conditional=bool(blocks))
                if terminal.runs_file(text):
                    self._session.add_file(first.at)
                if re.search(r"\bexit\b" if blocks else r"(&&|\|\|).*\bexit\b", _ERROR_CHECKS.sub("", text)):
                    self._session.add_conditional_exit(first.at)

            if first.text == "set" and not path:
                raise InvalidInput((first.at, "`set` needs arguments"))
            if first.text == "set":
                path = terminal.whole_path(path, below)
            is_requested = bool(path) and path[0].text in self._nodes
            if first.text in SETTERS and path:
                _check_words(path, self._nodes)
            self._check_continuation(line, is_requested=is_requested)
            is_harmless = _HARMLESS.fullmatch(text) or _NETWORK_TOOL.fullmatch(text)
            if first.text == "set" and not (blocks and is_requested):
                yield path, line[-1]
            elif first.text in ("delete", "del") and not _is_set(texts(path), self._tree):
                pass  # scripts clear a node before they set it
            elif _CHANGE.search(text) or text == "exit discard" or not (blocks or is_harmless):
                unsupported = blocks[0] if blocks else first
                _, problem = terminal.without_margin((unsupported,))
                what = f"only `set` commands can be read here, not {unsupported.text!r}"
                raise InvalidInput((unsupported.at, problem or f"{what}; remove it, or {SHOW_ALL}"))

            if blocks and re.search(r"(^|; ?)(fi|done)\b", text):
                blocks.pop()
            self._previous = line

    def _check_continuation(self, line: ConfigPath, *, is_requested: bool) -> None:
        """Raise InvalidInput if a line may belong to the line before it."""
        command = self._previous[0].text if self._previous else ""
        if command in SETTERS and _NETWORK_TOOL.fullmatch(" ".join(texts(line))):
            what = f"this may be the end of the `{command}` before it, which a terminal has wrapped"
            raise InvalidInput((line[0].at, f"{what}; join the two lines, or remove this one if it is a command"))
        conditions = "" if command in SETTERS else _ERROR_CHECKS.sub("", " ".join(texts(self._previous)))
        if is_requested and conditions.rstrip(" \\").endswith(("&&", "||")):
            what = "this line is a condition for the next one, and its result is unknown"
            raise InvalidInput((self._previous[0].at, f"{what}; remove it, or {SHOW_ALL}"))

    def _assign(self, command: Word, line: str, *, is_conditional: bool) -> None:
        """Update the variables for a line that is not a `set` or a `delete`."""
        if command.text in ("source", ".") and "script-template" not in line:  # a file may set any variable
            self._variables.clear()
        # An assignment that shares its line with other commands is not evaluated.
        self._variables.update(dict.fromkeys(re.findall(r"\b(\w+)=", line)))
        if assignment := _ASSIGNMENT.fullmatch(line):
            self._variables[assignment["name"]] = None if is_conditional else assignment["literal"]


def _expanded(word: Word, variables: dict[str, str | None]) -> Word:
    """Expand a script's variables in a word. The result still `expands` if a value is unknown (None)."""
    if not word.expands:
        return word
    text = _VARIABLE.sub(lambda use: variables.get(use["bare"] or use["braced"]) or use.group(), word.text)
    return dataclasses.replace(word, text=text, expands="$" in text or "`" in text)


def _check_words(path: ConfigPath, nodes: tuple[str, ...]) -> None:
    """Raise InvalidInput if a path may be below `nodes`, but does not show what the router has made of it."""
    node = path[0]
    if problem := spelling.node_mistake(node.text, nodes):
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
