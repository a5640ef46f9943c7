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
