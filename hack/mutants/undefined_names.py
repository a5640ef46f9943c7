"""Find the names in a mutant that are defined nowhere, as after a rename in the product.

Such a mutant raises NameError or AttributeError. Any test then fails, so the mutant would count as detected.
"""

from __future__ import annotations

import ast
import builtins
import functools
import symtable
import sys
from collections.abc import Iterator

from hack.mutants.kinds import ROOT, SOURCES

_BUILTIN_TYPES = (bytes, dict, float, int, list, set, str)


def find(original: str, mutated: str) -> list[str]:
    """Return the names that only the mutated source of a module uses, and that cannot be resolved.

    A variable must be in scope. The type of an object is not known here, so an attribute or a keyword argument only has
    to occur somewhere in the product, in a builtin type, or on a standard module.
    """
    variables = _unbound_variables(mutated) - _unbound_variables(original)
    attributes = _identifiers(mutated, used_only=True) - _identifiers(original)
    return sorted(variables | {name for name in attributes if name not in _known_identifiers()})


@functools.cache
def _unbound_variables(source: str) -> frozenset[str]:
    module = symtable.symtable(source, "mutant", "exec")
    bound = {symbol.get_name() for symbol in module.get_symbols() if symbol.is_local()}
    looked_up = {symbol.get_name() for scope in _scopes(module) for symbol in scope.get_symbols() if symbol.is_global()}
    return frozenset(looked_up - bound - set(dir(builtins)))


def _scopes(table: symtable.SymbolTable) -> Iterator[symtable.SymbolTable]:
    yield table
    for child in table.get_children():
        yield from _scopes(child)


@functools.cache
def _identifiers(source: str, *, used_only: bool = False) -> frozenset[str]:
    """Return the attributes and keyword arguments in a source and, unless `used_only`, all names that it defines."""
    identifiers = set()
    for node in ast.walk(ast.parse(source)):
        match node:
            case ast.Attribute() if used_only and _is_of_standard_library(node):
                pass
            case ast.Attribute(attr=name) | ast.keyword(arg=str(name)):
                identifiers.add(name)
            case ast.FunctionDef(name=name) | ast.AsyncFunctionDef(name=name) | ast.ClassDef(name=name) if (
                not used_only
            ):
                identifiers.add(name)
            case ast.arg(arg=name) | ast.Name(id=name, ctx=ast.Store()) if not used_only:
                identifiers.add(name)
    return frozenset(identifiers)


def _is_of_standard_library(node: ast.expr) -> bool:
    """Return whether a dotted name begins with a standard module, as ssl.TLSVersion.TLSv1_2 does."""
    while isinstance(node, ast.Attribute):
        node = node.value
    return isinstance(node, ast.Name) and node.id in sys.stdlib_module_names


@functools.cache
def _known_identifiers() -> frozenset[str]:
    sources = (path.read_text() for directory in SOURCES for path in (ROOT / directory).rglob("*.py"))
    return frozenset[str]().union(*map(_identifiers, sources), *map(dir, _BUILTIN_TYPES))
