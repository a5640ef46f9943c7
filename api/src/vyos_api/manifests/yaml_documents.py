"""Parser for YAML documents. It accepts the same texts as kubectl, and knows the position of each field.

Every program that reads manifests uses it. `manifest_file` and `v1alpha1` validate the content.
"""

from __future__ import annotations

import dataclasses
import re
from collections.abc import Hashable
from typing import Any

import yaml

_LINE = re.compile(r"\r\n|[\r\n\x85\u2028\u2029]")
"""The line breaks that PyYAML counts in its line numbers."""

_COMMENT = re.compile(r"#[^\r\n\x85\u2028\u2029]*")
_SURROGATE = re.compile("[\ud800-\udfff]")
_NO_CHARACTER = "a character that YAML does not allow"


class DocumentsError(ValueError):
    """The text is not valid YAML for kubectl. The message quotes nothing that may be a secret."""

    def __init__(self, problem: str, line: int = 0, column: int = 0) -> None:
        """`line` and `column` count from 1. They are 0 if the position is unknown."""
        self.problem = problem
        self.line = line
        self.column = column
        position = f"line {line}: " if line else ""
        super().__init__(f"{position}invalid YAML: {problem}")


@dataclasses.dataclass(frozen=True, slots=True)
class Document:
    """A document that is not empty."""

    value: Any = dataclasses.field(repr=False)
    node: yaml.Node = dataclasses.field(repr=False)

    def place(self, field: str = "") -> tuple[int, int]:
        """Return the line and column, from 1, of a field such as spec.groups[0].name.

        If the document does not have the field, return the position of the nearest parent that it has.
        """
        node = self.node
        mark = self.node.start_mark
        rest = field
        while rest and (step := _step(node, rest)) is not None:
            node, mark, rest = step
        return mark.line + 1, mark.column + 1


def comments(text: str) -> list[tuple[int, int]]:
    """Return the line and column, from 1, of each comment, except comments after the | or > of a block scalar."""
    positions = []
    end = 0
    for token in yaml.scan(text, Loader):
        assert token.start_mark is not None, "the scanner marks every token"
        assert token.end_mark is not None
        between = text[end : token.start_mark.index]
        positions += [_position(text, end + match.start()) for match in _COMMENT.finditer(between)]
        end = token.end_mark.index
    return positions


def read(text: str) -> tuple[Document, ...]:
    """Return the documents of the text, without empty ones. Raises DocumentsError."""
    documents = []
    try:
        loader = Loader(text)
        while loader.check_node():
            node: Any = loader.get_node()
            value = loader.construct_document(node)
            if value is not None:
                documents.append(Document(value, node))
    except yaml.MarkedYAMLError as error:
        # PyYAML's message quotes the line, and `error.problem` quotes an alias or tag. Both may reveal a secret.
        problem = str(error.problem)
        if not isinstance(error, _SafeError):
            problem = re.sub(r"'.*'", "...", problem, flags=re.DOTALL)
        mark = error.problem_mark
        if mark is None:
            raise DocumentsError(problem) from None
        raise DocumentsError(problem, mark.line + 1, mark.column + 1) from None
    except yaml.reader.ReaderError as error:
        raise DocumentsError(_NO_CHARACTER, *_position(text, error.position)) from None
    except (ValueError, OverflowError):  # from PyYAML's scanner: a number in an escape or directive is out of range
        mark = loader.get_mark()
        raise DocumentsError("a number out of range", mark.line + 1, mark.column + 1) from None
    except RecursionError:
        raise DocumentsError("it is nested too deeply") from None
    return tuple(documents)


def _position(text: str, index: int) -> tuple[int, int]:
    """Return the line and column, from 1, of the character at `index`."""
    starts = [0, *(match.end() for match in _LINE.finditer(text, 0, index))]
    return len(starts), index - starts[-1] + 1


def _step(node: yaml.Node, rest: str) -> tuple[yaml.Node, yaml.Mark, str] | None:
    """Follow one step of the path. Return the child node, the position of its key or item, and the rest of the path."""
    if isinstance(node, yaml.SequenceNode):
        item = re.match(r"\[([0-9]{1,9})\]\.?", rest)
        if item is None or int(item[1]) >= len(node.value):
            return None
        child = node.value[int(item[1])]
        return child, child.start_mark, rest[item.end() :]
    if not isinstance(node, yaml.MappingNode):
        return None

    # A key may have dots in it, so several keys may match. The longest one wins.
    step = None
    longest = 0
    for key, value in node.value:
        if not isinstance(key, yaml.ScalarNode):
            continue
        name = key.value
        begins_path = rest == name or rest.startswith((f"{name}.", f"{name}["))
        if begins_path and len(name) > longest:
            longest = len(name)
            step = (value, key.start_mark, rest.removeprefix(name).removeprefix("."))
    return step


class _SafeError(yaml.constructor.ConstructorError):
    """An error with a message of this module, which quotes no value."""


class Loader(yaml.SafeLoader):
    """YAML loader that agrees with kubectl: it rejects duplicate keys, and keeps dates and base-60 numbers as text."""

    def construct_mapping(self, node: yaml.MappingNode, deep: bool = False) -> dict[Hashable, Any]:
        """Return a mapping. Reject duplicate keys."""
        seen = set()
        if isinstance(node, yaml.MappingNode):
            for key, _ in node.value:
                if isinstance(key, yaml.ScalarNode) and key.tag != _MERGE:
                    if key.value in seen:
                        raise _SafeError(None, None, f"key {key.value!r} occurs twice in one object", key.start_mark)
                    seen.add(key.value)
        return super().construct_mapping(node, deep=deep)

    def construct_scalar(self, node: yaml.ScalarNode | yaml.MappingNode) -> Any:
        """Return a scalar. Reject half a surrogate pair (`"\\ud800"`), which is not a character."""
        value = super().construct_scalar(node)
        if isinstance(value, str) and _SURROGATE.search(value):
            raise _SafeError(None, None, _NO_CHARACTER, node.start_mark)
        return value

    def construct_object(self, node: yaml.Node, deep: bool = False) -> Any:
        """Return a value. If it does not fit its tag (`!!int x`), raise an error with its position."""
        try:
            return super().construct_object(node, deep=deep)
        except (ValueError, LookupError, AttributeError, TypeError, ArithmeticError):
            raise _SafeError(None, None, "a value does not fit its tag", node.start_mark) from None


_TAG = "tag:yaml.org,2002:"
_MERGE = _TAG + "merge"
# A resolver gives an unquoted scalar its type. Keep three of PyYAML's, and add numbers without base 60 (1:30).
Loader.yaml_implicit_resolvers = {
    first: [(tag, syntax) for tag, syntax in resolvers if tag.removeprefix(_TAG) in ("null", "bool", "merge")]
    for first, resolvers in yaml.SafeLoader.yaml_implicit_resolvers.items()
}
Loader.add_implicit_resolver(
    _TAG + "float",
    re.compile(
        r"^[-+]?(?:[0-9][0-9_]*\.[0-9_]*|\.[0-9][0-9_]*|[0-9]+(?=[eE]))(?:[eE][-+]?[0-9]+)?$|^[-+]?\.inf$|^\.nan$"
    ),
    list("-+0123456789."),
)
Loader.add_implicit_resolver(
    _TAG + "int",
    re.compile(r"^[-+]?(?:0b[0-1_]+|0[0-7_]+|0x[0-9a-fA-F_]+|0|[1-9][0-9_]*)$"),
    list("-+0123456789"),
)
