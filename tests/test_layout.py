"""Check the layout of the repository."""

import graphlib
from pathlib import Path

import grimp

ROOT = Path(__file__).resolve().parents[1]


def test_no_package_shadows_the_standard_library() -> None:
    """With an __init__.py in operator/, every Python started in the root would fail to import `collections`."""
    assert not (ROOT / "operator/__init__.py").exists()


def test_modules_have_no_import_cycles() -> None:
    """import-linter cannot check this: `acyclic_siblings` also refuses folders that use each other's modules."""
    graph = grimp.build_graph("vyos_api", "vyos_operator", "vyos_agent", "vyos_cluster", cache_dir=None)
    imports = {module: graph.find_modules_directly_imported_by(module) for module in graph.modules}
    graphlib.TopologicalSorter(imports).prepare()  # raises CycleError, which names the modules


def test_tools_import_no_tests_and_the_testbed_imports_no_tools() -> None:
    graph = grimp.build_graph("testbed", "hack", "benchmarks", include_external_packages=True, cache_dir=None)
    tests = {path.name for path in (ROOT / "tests").iterdir()} - {"operator"}  # also a module of the standard library
    assert not graph.modules & tests
    for tool in ("hack", "benchmarks"):
        assert not graph.direct_import_exists(importer="testbed", imported=tool, as_packages=True)
