"""Each dependency group lists exactly what its part imports: an image lacks nothing and contains nothing unused."""

from __future__ import annotations

import ast
import re
import sys
from collections.abc import Iterator
from importlib.metadata import packages_distributions
from pathlib import Path

import pytest

from release.project import PROJECT, ROOT, pinned

OURS = {"vyos_api", "vyos_operator", "vyos_agent", "vyos_cluster"}
BROUGHT = {"pydantic_core": "pydantic"}
"""Imported packages that belong to the interface of another package, by which they are installed."""
OPTIONAL = ROOT / "api/src/vyos_api/keys/sealed_keys.py"
"""A shared module whose library only the operator and the agent need. It counts as a part of what imports it."""
PARTS = (
    ("api", "api/src/vyos_api"),
    ("operator", "operator/src/vyos_operator"),
    ("agent", "node-agent/src/vyos_agent"),
    ("cli", "cli/src/vyos_cluster"),
)


def imported(folder: str) -> Iterator[str]:
    """Return the top-level names of all imports, including those within functions."""
    for path in (ROOT / folder).rglob("*.py"):
        if path == OPTIONAL:
            continue
        for name in _imports(path):
            yield name.partition(".")[0]
            if name == "vyos_api.keys.sealed_keys":
                yield from (module.partition(".")[0] for module in _imports(OPTIONAL))


def _imports(path: Path) -> Iterator[str]:
    for node in ast.walk(ast.parse(path.read_text())):
        if isinstance(node, ast.Import):
            yield from (alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom) and node.module and not node.level:
            yield from (f"{node.module}.{alias.name}" for alias in node.names)


def declared(part: str) -> set[str]:
    """Return the distributions in the dependency group of a part."""
    return set(PROJECT["dependency-groups"][part])


@pytest.mark.parametrize(("part", "folder"), PARTS)
def test_declared_dependencies_match_the_imports(part: str, folder: str) -> None:
    wanted = declared(part) | declared("api")
    names = {BROUGHT.get(n, n) for n in imported(folder)} - set(sys.stdlib_module_names) - OURS
    needed, distributions = set(), packages_distributions()
    for name in names:
        brings = {b.lower().replace("_", "-") for b in distributions[name]}
        needed |= brings & wanted or brings
    assert needed - declared("api") == declared(part) - declared("api")
    if part == "api":
        assert needed == wanted


@pytest.mark.parametrize("part", ["build", "demo", *(part for part, _ in PARTS if part != "api")])
def test_released_versions_are_the_tested_versions(part: str) -> None:
    """Releases contain the tested versions.

    Tests use dev.lock; images, programs and builds have separate lock files.
    """
    assert pinned(part) <= pinned("dev")


def test_package_requires_what_its_parts_need() -> None:
    required = {re.split(r"[^\w.-]", line)[0] for line in PROJECT["project"]["dependencies"]}
    assert required == {name for part, _ in PARTS for name in declared(part)}


def test_build_backend_is_pinned() -> None:
    names = {pin.partition("==")[0] for pin in pinned("build")}
    assert {re.split(r"[^a-z]", line)[0] for line in PROJECT["build-system"]["requires"]} <= names
