"""Finds the modules that programs may import, so that the Debian package compiles only those.

It reads the sources and runs nothing. So it works for any architecture, and finds the imports inside functions, too.
If in doubt, it includes a module: a user who is not root cannot save bytecode, and would compile it at each start.
"""

import ast
from collections.abc import Iterable, Iterator
from pathlib import Path

_IMPORT_FUNCTIONS = ("import_module", "__import__")
_UNUSED_PLUGINS = "pygments.lexers"
"""rich imports this package, whose plugins are a fifth of all sources. It loads one only to highlight source code."""


def reachable(packages: Path, programs: Iterable[str]) -> list[Path]:
    """Return the source files in the directory `packages` that the modules `programs` may need."""
    sources = {_name(path.relative_to(packages)): path for path in packages.rglob("*.py")}
    extensions = {_name(path.relative_to(packages)) for path in packages.rglob("*.so")}
    visited: set[str] = set()
    pending = {f"{program}.__main__" for program in programs}  # each name leads to its parent, too
    while pending:
        name = pending.pop()
        visited.add(name)
        parent, _, leaf = name.rpartition(".")
        needed = {parent}
        if leaf == "**" and parent != _UNUSED_PLUGINS:
            needed.update(module for module in sources if module.startswith(f"{parent}."))
        elif name in sources:
            package = name if sources[name].stem == "__init__" else parent
            needed.update(_imports(ast.parse(sources[name].read_bytes()), package))
        elif name in extensions:  # without a source, it may import any module of its library
            needed.add(f"{name.partition('.')[0]}.**")
        pending |= needed - visited
    return sorted(sources[name] for name in visited & sources.keys())


def _name(path: Path) -> str:
    return ".".join((*path.parent.parts, path.name.partition(".")[0])).removesuffix(".__init__")


def _imports(node: ast.AST, package: str) -> Iterator[str]:
    """Yield the names that code in `package` imports, and some that are no modules. `a.**` is all modules below `a`."""
    children: Iterable[ast.AST] = ast.iter_child_nodes(node)
    match node:
        case ast.If(test=ast.Name(id="TYPE_CHECKING")):
            children = node.orelse
        case ast.Import(names=aliases):
            yield from (alias.name for alias in aliases)
        case ast.ImportFrom(module=module, names=aliases, level=level):
            base = package.rsplit(".", level - 1)[0] if level else None
            yield from (".".join(filter(None, (base, module, alias.name))) for alias in aliases)
        case ast.Call(func=ast.Name(id=function) | ast.Attribute(attr=function), args=[name, *_]):
            if function in _IMPORT_FUNCTIONS:
                is_absolute = isinstance(name, ast.Constant) and not str(name.value).startswith(".")
                yield ast.literal_eval(name) if is_absolute else f"{package}.**"
        case ast.List(elts=[ast.Attribute(attr="executable"), *words]):  # [sys.executable, "-m", "a.b"]
            yield from (f"{word.value!s}.__main__" for word in words if isinstance(word, ast.Constant))
    for child in children:
        yield from _imports(child, package)
