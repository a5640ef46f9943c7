"""Parser for manifests. It gives a text the meaning that kubectl gives it, and knows the position of each field.

Every program that reads manifests uses it. `manifest_file` and `v1alpha1` validate the content.

libyaml parses the syntax, because kubectl's parser is a port of it. This module builds the values from its events.
PyYAML's loaders cannot do that: they differ from kubectl in anchors and merge keys, have no limits, and overflow the C
stack on deep nesting.

Where kubectl would silently drop a value, such as the first of two equal keys, the text is rejected.
"""

from __future__ import annotations

import bisect
import dataclasses
import json
import re
from collections.abc import Callable, Iterator
from typing import Any

import yaml

from vyos_api import text_file
from vyos_api.manifests import yaml_scalars

DEPTH_MOST = 100
"""The maximum nesting of lists and objects. The CRD, the deepest manifest of this project, has about 20 levels."""
VALUES_MOST = 100_000
"""The maximum number of keys and values in a text. Like all limits, it counts an alias as a copy of its anchor."""

_TOO_DEEP = f"lists and objects are nested more than {DEPTH_MOST} levels deep"
_LINE_BREAKS = "\r\n\x85\u2028\u2029"
"""The characters that libyaml counts in its line numbers."""
_LINE_BREAK = re.compile(f"\r\n|[{_LINE_BREAKS}]")
_IN_LINE = f"[^{_LINE_BREAKS}]"
_COMMENT = re.compile(f"#{_IN_LINE}*")
_FORBIDDEN = {
    "[^\t\n\r -~\x85\xa0-\ud7ff\ue000-\ufffd\U00010000-\U0010ffff]": (
        "a character that YAML does not allow; remove it, and save the file in UTF-8"
    ),
    # libyaml would skip it, but kubectl takes it for a letter.
    f"\ufeff(?<!{_IN_LINE}\ufeff)": "a byte order mark begins this line, as if files were joined; remove it",
    # libyaml needs quadratic time for these directives.
    f"%TAG(?<!{_IN_LINE}%TAG)": "kubectl does not support %TAG; remove this line",
}
"""Patterns that libyaml must not get, each with its error."""
_DOCUMENT_BOM = re.compile("(\\A|^---.*\n)\ufeff", re.MULTILINE)
"""A byte order mark that begins a document, as in files that were joined. kubectl parses each document on its own."""
_FALSE_SPACE = re.compile("^[^#'\"\n]*?(?P<space>[\xa0\u2000-\u200b\u202f\u3000])", re.MULTILINE)
"""A space from a web page or a word processor, before any quote or comment in its line."""
_REPLACEMENT = "\N{REPLACEMENT CHARACTER}"
_PATH_STEP = re.compile(r"\[(?P<index>[0-9]{1,9})\]\.?")
_KEY_END = re.compile(r"[.\[]|\Z")
_KEY_LONGEST = 1024
"""YAML's limit for a key that is not marked with `?`."""


class DocumentsError(ValueError):
    """The text is not valid YAML for kubectl, or exceeds a limit. The message quotes nothing that may be a secret."""

    def __init__(self, problem: str, line: int, column: int) -> None:
        """`line` and `column` count from 1."""
        self.problem = problem
        self.line = line
        self.column = column
        super().__init__(f"line {line}: invalid YAML: {problem}")


@dataclasses.dataclass(slots=True)
class _Node:
    """A value with its position, from 1. A field has the position of its key."""

    value: Any
    line: int
    column: int
    children: dict[str, _Node] | list[_Node] | None = None

    def error(self, problem: str) -> DocumentsError:
        return DocumentsError(problem, self.line, self.column)


@dataclasses.dataclass(frozen=True, slots=True)
class Document:
    """A document that is not empty, or an item of a List."""

    title: str
    """Its place in the text, such as "document 2" or "document 1 item 3"."""
    value: Any = dataclasses.field(repr=False)
    _node: _Node = dataclasses.field(repr=False)

    def place(self, field: str = "") -> tuple[int, int]:
        """Return the line and column, from 1, of a field such as spec.groups[0].name.

        If the document does not have the field, return the position of the nearest parent that it has.
        """
        node = self._node
        rest = field
        while rest and (step := _step(node, rest)) is not None:
            node, rest = step
        return node.line, node.column


def read(text: str, *, end_last_line: bool = True) -> tuple[Document, ...]:
    """Return the documents of the text, without empty ones, and with each List replaced by its items.

    kubectl adds a line break to a last line that has none, which changes a block scalar (`|`) there. Without
    `end_last_line`, the text is read as other programs do. Raises DocumentsError.
    """
    source = _for_libyaml(text)
    if end_last_line and not source.endswith("\n"):
        source += "\n"
    for pattern, problem in _FORBIDDEN.items():
        if forbidden := re.search(pattern, source):
            raise DocumentsError(problem, *_position(source, forbidden.start()))
    builder = _Builder(source, has_stray_bytes=bool(text_file.NOT_TEXT.search(text)))
    try:
        roots = [root for root in builder.roots() if root.value is not None]
    except yaml.MarkedYAMLError as error:
        raise _syntax_error(error, source) from None
    return tuple(item for number, root in enumerate(roots, 1) for item in _items(f"document {number}", root, {}))


def comments(text: str) -> list[tuple[int, int]]:
    """Return the line and column, from 1, of each comment in a text that `read` accepts.

    A comment after the | or > of a block scalar is not found.
    """
    source = _for_libyaml(text)
    line_starts = [0, *(match.end() for match in _LINE_BREAK.finditer(source))]
    positions = []
    end = 0
    for token in yaml.scan(source, yaml.CSafeLoader):
        assert token.start_mark is not None, "the scanner marks every token"
        assert token.end_mark is not None
        for comment in _COMMENT.finditer(source, end, token.start_mark.index):
            line = bisect.bisect(line_starts, comment.start())
            positions.append((line, comment.start() - line_starts[line - 1] + 1))
        end = token.end_mark.index
    return positions


def _for_libyaml(text: str) -> str:
    return _DOCUMENT_BOM.sub(r"\1", text_file.NOT_TEXT.sub(_REPLACEMENT, text))


def _position(text: str, index: int) -> tuple[int, int]:
    """Return the line and column, from 1, of the character at `index`."""
    before = text[:index].replace("\r\n", "\n")
    line_start = max(map(before.rfind, _LINE_BREAKS)) + 1
    return sum(map(before.count, _LINE_BREAKS)) + 1, len(before) - line_start + 1


def _syntax_error(error: yaml.MarkedYAMLError, source: str) -> DocumentsError:
    """Return libyaml's error, with the cause where its message hides it. Its messages never quote the text."""
    mark = error.problem_mark
    assert mark is not None, "libyaml marks every error"
    problem = " ".join(filter(None, (error.problem, error.context)))
    character = source[mark.index : mark.index + 1]
    if character == "\t":
        problem = "a tab is not allowed here; indent with spaces"
    elif "nesting depth" in problem:  # libyaml looks ahead, and may reach its own, higher limit first
        problem = _TOO_DEEP
    elif "unexpected ':'" in problem:
        problem = "a value inside [] or {} ends with a colon; quote it"
    elif character == "{" and "<document start>" in problem:
        problem = "a second object begins here; put a line with --- before it"
    else:
        # After `key:` and a false space, libyaml reads on, and fails in the next line.
        line_start = source.rfind("\n", 0, mark.index)
        previous_line_start = source.rfind("\n", 0, max(line_start, 0)) + 1
        if space := _FALSE_SPACE.search(source, previous_line_start, mark.index + 1):
            problem = f"a no-break space or the like (U+{ord(space['space']):04X}) is no space for YAML; type a space"
            return DocumentsError(problem, *_position(source, space.start("space")))
    return DocumentsError(problem, mark.line + 1, mark.column + 1)


def _items(title: str, node: _Node, defaults: dict[str, Any]) -> Iterator[Document]:
    """Yield a document, or the items of a List. Those of a list such as SecretList may omit apiVersion and kind."""
    if not isinstance(node.children, dict):
        yield Document(title, node.value, node)
        return
    kind = node.value.get("kind")
    items = node.children.get("items")
    if not (isinstance(kind, str) and kind.endswith("List") and items and isinstance(items.children, list)):
        yield Document(title, defaults | node.value, node)
        return
    of_items = {} if kind == "List" else {"apiVersion": node.value.get("apiVersion"), "kind": kind.removesuffix("List")}
    for number, item in enumerate(items.children, 1):
        yield from _items(f"{title} item {number}", item, of_items)


def _step(node: _Node, rest: str) -> tuple[_Node, str] | None:
    """Follow one step of a path. Return the child, and the rest of the path."""
    if isinstance(node.children, list):
        item = _PATH_STEP.match(rest)
        if item and int(item["index"]) < len(node.children):
            return node.children[int(item["index"])], rest[item.end() :]
    elif node.children:
        # A key may have dots in it, so several keys may match. The longest one wins.
        for end in reversed(list(_KEY_END.finditer(rest, 0, _KEY_LONGEST))):
            if child := node.children.get(rest[: end.start()]):
                return child, rest[end.start() :].removeprefix(".")
    return None


@dataclasses.dataclass(frozen=True, slots=True)
class _Anchor:
    """An anchored node, and what each alias of it adds to the limits."""

    node: _Node
    values: int
    characters: int
    levels: int


class _Builder:
    """Builds the nodes of a text from libyaml's events, and stops at the first one that exceeds a limit."""

    def __init__(self, source: str, *, has_stray_bytes: bool) -> None:
        """With `has_stray_bytes`, replacement characters in the source stand for bytes that are not text."""
        self._next_event: Callable[[], Any] = yaml.CSafeLoader(source).get_event
        self._has_stray_bytes = has_stray_bytes
        self._anchors: dict[str, _Anchor | None] = {}
        """An anchor is None until its node is complete."""
        self._is_in_brackets = False
        self._values = 0
        self._characters = 0
        self._deepest = 0
        """The deepest level that has been reached within the innermost open anchor."""

    def roots(self) -> Iterator[_Node]:
        """Yield the top node of each document."""
        while not isinstance(event := self._next_event(), yaml.StreamEndEvent):
            if isinstance(event, yaml.DocumentStartEvent):
                self._anchors.clear()
                yield self._node(self._next_event(), 0)

    def _node(self, event: Any, depth: int) -> _Node:
        """Return the node that begins with this event, inside `depth` lists and objects."""
        mark = event.start_mark
        node = _Node(None, mark.line + 1, mark.column + 1)
        if isinstance(event, yaml.AliasEvent):
            self._fill_from_anchor(node, str(event.anchor), depth)
        elif event.anchor is None:
            self._fill(node, event, depth)
        else:
            self._fill_anchor(node, event, depth)
        return node

    def _fill_anchor(self, node: _Node, event: Any, depth: int) -> None:
        values_before = self._values
        characters_before = self._characters
        deepest_before = self._deepest
        self._deepest = depth
        self._anchors[event.anchor] = None
        self._fill(node, event, depth)
        if self._anchors[event.anchor] is None:  # otherwise a child has the same anchor, and the later one counts
            values = self._values - values_before
            characters = self._characters - characters_before
            self._anchors[event.anchor] = _Anchor(node, values, characters, self._deepest - depth)
        self._deepest = max(self._deepest, deepest_before)

    def _fill_from_anchor(self, node: _Node, name: str, depth: int) -> None:
        if name not in self._anchors:
            raise node.error("an alias has no anchor before it in its document; quote a value that begins with *")
        anchor = self._anchors[name]
        if anchor is None:
            raise node.error("an alias is inside its own anchor")
        self._count(node, anchor.values, anchor.characters, depth + anchor.levels)
        node.value = anchor.node.value
        node.children = anchor.node.children

    def _fill(self, node: _Node, event: Any, depth: int) -> None:
        if isinstance(event, yaml.ScalarEvent):
            self._count(node, 1, len(event.value), depth)
            node.value = self._scalar(node, event)
            return
        self._count(node, 1, 0, depth + 1)
        was_in_brackets = self._is_in_brackets
        self._is_in_brackets = event.flow_style
        if isinstance(event, yaml.MappingStartEvent):
            node.children = self._fields(depth + 1)
            node.value = {key: field.value for key, field in node.children.items()}
        else:
            node.children = []
            while not isinstance(item := self._next_event(), yaml.SequenceEndEvent):
                node.children.append(self._node(item, depth + 1))
            node.value = [child.value for child in node.children]
        self._is_in_brackets = was_in_brackets

    def _count(self, node: _Node, values: int, characters: int, depth: int) -> None:
        self._values += values
        self._characters += characters
        if self._values > VALUES_MOST:
            raise node.error(f"the file has more than {VALUES_MOST:,} keys and values, with its aliases expanded")
        if self._characters > text_file.MIB_MOST * 2**20:
            raise node.error(f"the file is larger than {text_file.MIB_MOST} MiB, with its aliases expanded")
        if depth > self._deepest:
            self._deepest = depth
            if depth > DEPTH_MOST:
                raise node.error(_TOO_DEEP)

    def _scalar(self, node: _Node, event: Any) -> yaml_scalars.Scalar:
        text: str = event.value
        if self._has_stray_bytes and _REPLACEMENT in text:
            raise node.error(text_file.NOT_TEXT_PROBLEM)
        if self._is_in_brackets and not event.style and "?" in text:  # only newer versions of libyaml allow it
            raise node.error("kubectl allows no ? in a value inside [] or {}; quote the value")
        if event.tag is None:
            return text if event.style else yaml_scalars.plain(text)
        try:
            return yaml_scalars.tagged(text, event.tag)
        except ValueError as error:
            raise node.error(str(error)) from None

    def _fields(self, depth: int) -> dict[str, _Node]:
        """Return the fields of the object that has just begun."""
        own: dict[str, _Node] = {}
        merged: dict[str, _Node] = {}
        while not isinstance(event := self._next_event(), yaml.MappingEndEvent):
            if _is_merge_key(event):
                source = self._node(self._next_event(), depth)
                merged |= _merged_fields(source, own)
                continue
            key = self._node(event, depth)
            if key.value is None or key.children is not None:
                raise key.error("a key is empty, or is a list or an object")
            name = key.value if isinstance(key.value, str) else json.dumps(key.value)
            if name in own:
                raise key.error(f"key {name!r} occurs twice in one object")
            field = self._node(self._next_event(), depth)
            field.line = key.line
            field.column = key.column
            own[name] = field
        return merged | own if merged else own


def _is_merge_key(event: Any) -> bool:
    if not isinstance(event, yaml.ScalarEvent) or event.value != "<<":
        return False
    has_no_quotes_or_tag, _ = event.implicit
    return bool(has_no_quotes_or_tag or event.tag == f"{yaml_scalars.TAG}merge")


def _merged_fields(source: _Node, earlier: dict[str, _Node]) -> dict[str, _Node]:
    """Return the fields that `<<: source` adds to an object, which has the `earlier` fields above that line.

    For kubectl, `{a: 1, <<: {a: 2}}` is `{a: 2}`. For YAML's specification and most other programs, it is `{a: 1}`.
    """
    fields: dict[str, _Node] = {}
    for part in reversed(source.children) if isinstance(source.children, list) else (source,):
        if not isinstance(part.children, dict):
            raise source.error("<< needs an object, or a list of objects")
        fields |= part.children
    for name, field in fields.items():
        if name in earlier and repr(earlier[name].value) != repr(field.value):  # for ==, true equals 1
            raise source.error(f"kubectl lets << replace the key {name!r} above it; move << before that key")
    return fields
