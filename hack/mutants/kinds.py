"""The two kinds of mutants. Each has a change of the product, the removed safeguard, and the test that detects it."""

from __future__ import annotations

import ast
import dataclasses
import functools
import pathlib
from collections.abc import Iterator

ROOT = pathlib.Path(__file__).resolve().parents[2]
SOURCES = ("api/src", "cli/src", "node-agent/src", "operator/src")
CORE = (
    "node-agent/src/vyos_agent/core/**/*.py",
    "node-agent/src/vyos_agent/conntrack/**/*.py",
    "node-agent/src/vyos_agent/guardian/*.py",
    "node-agent/src/vyos_agent/daemon/health/owner_pings.py",
    "node-agent/src/vyos_agent/kube_sync/witness.py",
    "api/src/vyos_api/lease_timing.py",
)
"""The files in which a `Mutant` finds its scope."""


@dataclasses.dataclass(frozen=True, slots=True)
class Mutant:
    """A change of the core's code, located by syntax tree, so that moved or reformatted code still matches."""

    name: str
    defence: str
    scope: str
    """The function, method or constant to change: `PlannedMove.not_taken`, or `not_taken` if that name is unique."""
    old: str
    """The expression or statement to replace. It must occur exactly once in `scope`. `...` matches any expression."""
    new: str
    """The replacement. A statement may be replaced by several."""
    killer: str
    """`file::name`: a test in this file (below `tests/`) whose name contains `name` must fail."""

    def apply(self) -> tuple[str, str]:
        """Return the path below ROOT and the new text of the changed file. Raises LookupError if it does not apply."""
        sources = _core_sources()
        every = [(module, name) for module, text in sources.items() for name in _names(text)]
        same = [candidate for candidate in every if candidate[1] == self.scope]
        same = same or [candidate for candidate in every if candidate[1].endswith(f".{self.scope}")]
        if len(same) != 1:
            raise LookupError(f"{self.name}: the core defines `{self.scope}` {len(same)} times")
        module, scope = same[0]
        tree = ast.parse(sources[module])
        edit = _Edit(self.old, self.new)
        edit.generic_visit(next(node for name, node in _definitions(tree) if name == scope))
        if edit.found != 1:
            raise LookupError(f"{self.name}: `{self.old}` occurs {edit.found} times in `{scope}` ({module})")
        return module, ast.unparse(ast.fix_missing_locations(tree))


@dataclasses.dataclass(frozen=True, slots=True)
class BrokenPromise:
    """A change of one line of any file, such as a template of the chart, that breaks a promise of the documents."""

    name: str
    defence: str
    """The promise, after the name of its page: `security.md: the control socket has mode 0660`."""
    path: str
    """The file to change, below ROOT."""
    old: str
    """The text to replace. It must occur exactly once in the file."""
    new: str
    killer: str
    """As for a `Mutant`."""

    def apply(self) -> tuple[str, str]:
        """Return the path below ROOT and the new text of the changed file. Raises LookupError if it does not apply."""
        try:
            text = (ROOT / self.path).read_text()
        except FileNotFoundError:
            raise LookupError(f"{self.name}: there is no {self.path}") from None
        if text.count(self.old) != 1:
            raise LookupError(f"{self.name}: `{self.old}` occurs {text.count(self.old)} times in {self.path}")
        changed = text.replace(self.old, self.new)
        if self.path.endswith(".py"):
            ast.parse(changed, self.name)  # any test would detect a syntax error
        return self.path, changed


@functools.cache
def _core_sources() -> dict[str, str]:
    return {str(path.relative_to(ROOT)): path.read_text() for pattern in CORE for path in sorted(ROOT.glob(pattern))}


@functools.cache
def _names(text: str) -> tuple[str, ...]:
    return tuple(name for name, _ in _definitions(ast.parse(text)))


def _definitions(node: ast.AST, prefix: str = "") -> Iterator[tuple[str, ast.AST]]:
    """Yield every definition below a node, with its qualified name."""
    for child in ast.iter_child_nodes(node):
        match child:
            case ast.FunctionDef(name=name) | ast.AsyncFunctionDef(name=name) | ast.ClassDef(name=name):
                yield prefix + name, child
                yield from _definitions(child, f"{prefix}{name}.")
            case ast.Assign(targets=[ast.Name(id=name)]) | ast.AnnAssign(target=ast.Name(id=name)):
                yield prefix + name, child


class _Edit(ast.NodeTransformer):
    """Replaces the nodes that match `old`, and counts them."""

    def __init__(self, old: str, new: str) -> None:
        self.found = 0
        self._old: ast.AST = ast.parse(old).body[0]
        self._new: ast.AST | list[ast.stmt] = ast.parse(new).body
        match self._old, self._new:
            case ast.Expr(value=before), [ast.Expr(value=after)]:
                self._old, self._new = before, after

    def visit(self, node: ast.AST) -> ast.AST | list[ast.stmt]:
        if _matches(self._old, node):
            self.found += 1
            return self._new
        return self.generic_visit(node)


def _matches(pattern: object, node: object) -> bool:
    match pattern:
        case ast.Constant(value=value) if value is ...:
            return isinstance(node, ast.expr) and not isinstance(getattr(node, "ctx", None), ast.Store)
        case ast.AST():
            return type(node) is type(pattern) and all(
                _matches(getattr(pattern, field), getattr(node, field)) for field in pattern._fields
            )
        case list():
            return isinstance(node, list) and len(node) == len(pattern) and all(map(_matches, pattern, node))
    return type(node) is type(pattern) and node == pattern
